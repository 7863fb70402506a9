//! OttlaLag, version 0: the coordinator of groups asks for their lag in the partitions that this broker leads. It needs
//! ClusterAction.

use std::ops::RangeInclusive;

use ottla_coordinator::group::lag::Position;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_lag::{
    MAX_OFFSETS, OttlaLagRequest, OttlaLagResponse, OttlaLagResult,
};
use ottla_security::{Operation, Resource};

use super::{Errors, Handler, ThrottleTime};

/// The OttlaLag API.
#[derive(Debug)]
pub(super) struct OttlaLag;

impl Handler for OttlaLag {
    type Request = OttlaLagRequest;
    const NAME: &'static str = "OttlaLag";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add(response.error_code);
        errors.uncounted(|errors| {
            errors.add_all(response.results.iter().map(|it| it.error_code));
        });
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: OttlaLagRequest,
    ) -> OttlaLagResponse {
        let refused = |error: ResponseError| OttlaLagResponse {
            error_code: error.code(),
            results: Vec::new(),
        };
        if !broker.authorize(context, Operation::ClusterAction, Resource::Cluster) {
            return refused(ResponseError::ClusterAuthorizationFailed);
        }
        if request.offsets.len() > MAX_OFFSETS {
            return refused(ResponseError::InvalidRequest);
        }
        let positions = request.offsets.iter().map(|asked| Position {
            topic: asked.topic_id,
            partition: asked.partition,
            offset: asked.offset,
        });
        let positions: Vec<_> = positions.collect();
        let node = broker.metadata().node_id();
        let answers = broker.leaders().ask(node, &positions).await;
        let now = broker.now();
        let results = answers.into_iter().map(|answer| match answer {
            Ok(found) => OttlaLagResult {
                error_code: 0,
                start_offset: found.start,
                end_offset: found.end,
                records: found.lag.records,
                age_ms: found.age_ms(now).unwrap_or(-1),
            },
            Err(error) => OttlaLagResult {
                error_code: error.code(),
                ..Default::default()
            },
        });
        OttlaLagResponse {
            error_code: 0,
            results: results.collect(),
        }
    }
}
