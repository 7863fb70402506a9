//! OttlaStatus, version 0: another broker asks for this one's part of a status page. It needs ClusterAction.
//! With Describe on the cluster, `ottla cluster status` of the last release gets the urgent problems of the node, and nothing else.

use std::ops::RangeInclusive;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_status::{NodeStatus, OttlaStatusRequest, OttlaStatusResponse};

use super::{Errors, Handler, ThrottleTime};
use crate::broker::Broker;
use crate::request::RequestContext;
use crate::security::{Operation, Resource};

/// The OttlaStatus API.
#[derive(Debug)]
pub(super) struct OttlaStatus;

impl Handler for OttlaStatus {
    type Request = OttlaStatusRequest;
    const NAME: &'static str = "OttlaStatus";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaStatusRequest,
    ) -> OttlaStatusResponse {
        let refused = |error: ResponseError| OttlaStatusResponse {
            error_code: error.code(),
            ..OttlaStatusResponse::default()
        };
        let only_node = OttlaStatusRequest {
            node: true,
            ..OttlaStatusRequest::default()
        };
        let gets_only_problems = request == only_node
            && !broker.authorize_quietly(context, Operation::ClusterAction, Resource::Cluster);
        let operation = match gets_only_problems {
            true => Operation::Describe,
            false => Operation::ClusterAction,
        };
        if !broker.authorize(context, operation, Resource::Cluster) {
            return refused(ResponseError::ClusterAuthorizationFailed);
        }
        let report = broker.telemetry().status_reporter.report(request).await;
        match report {
            Some(report) if gets_only_problems => urgent_problems(report),
            Some(report) => report,
            None => refused(ResponseError::BrokerNotAvailable),
        }
    }
}

fn urgent_problems(report: OttlaStatusResponse) -> OttlaStatusResponse {
    let mut problems = report.node.unwrap_or_default().problems;
    problems.retain(|problem| problem.is_urgent);
    OttlaStatusResponse {
        node: Some(NodeStatus {
            problems,
            ..NodeStatus::default()
        }),
        ..OttlaStatusResponse::default()
    }
}
