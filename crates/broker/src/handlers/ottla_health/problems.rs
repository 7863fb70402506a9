//! OttlaHealth, from version 1 on: asks for the problems of this broker, which needs Describe or ClusterAction on the cluster.
//! The problems of groups and clients are, like the events, only for those with ClusterAction or Alter. Asking about
//! stalled partitions needs ClusterAction.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_diagnosis::{OttlaDiagnosisRequest, OttlaDiagnosisResponse};
use ottla_protocol::declared::ottla_problems::{AbsentBroker, NodeRelease};

use crate::broker::Broker;
use crate::computation::run_long;
use crate::handlers::{Errors, Handler, ThrottleTime};
use crate::lock::lock;
use crate::request::RequestContext;
use crate::security::{Operation, Resource};
use crate::telemetry::problem::fact::Diagnosed;
use crate::telemetry::problem::{Kind, Problem, Subject, wire};
use crate::version::VERSION;

/// Versions 1 and 2 of the OttlaHealth API.
#[derive(Debug)]
pub(super) struct OttlaProblems;

impl Handler for OttlaProblems {
    type Request = OttlaDiagnosisRequest;
    const NAME: &'static str = "OttlaHealth";
    const VERSIONS: RangeInclusive<i16> = 1..=2;
    const ERRORS: Errors<Self> = |response, errors| errors.add(response.error_code);
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        request: OttlaDiagnosisRequest,
    ) -> OttlaDiagnosisResponse {
        let mut response = OttlaDiagnosisResponse {
            node_id: broker.metadata().node_id().0,
            ..OttlaDiagnosisResponse::default()
        };
        let has = |operation| broker.authorize_quietly(context, operation, Resource::Cluster);
        let is_of_broker = !request.stalls.is_empty();
        let needed = if !is_of_broker && !has(Operation::ClusterAction) {
            Operation::Describe
        } else {
            Operation::ClusterAction
        };
        if !broker.authorize(context, needed, Resource::Cluster) {
            response.error_code = ResponseError::ClusterAuthorizationFailed.code();
            return response;
        }
        response.release = VERSION.to_owned();
        response.is_single_node = version >= 2 && broker.config().is_single_node();
        let is_broker = broker.controller_server().is_none();
        if is_broker && !request.stalls.is_empty() {
            response.partitions = run_long(|| broker.stalled_partitions(&request.stalls));
            response.consumers = run_long(|| broker.stalled_consumers(&request.stalls));
            response.transactions = broker.open_transactions(&request.stalls).await;
        }
        if request.lists_problems {
            let telemetry = Arc::clone(broker.telemetry());
            let list = move || telemetry.diagnosis();
            let Some(mut problems) = broker.telemetry().status_reporter.in_turn(list).await else {
                response.error_code = ResponseError::BrokerNotAvailable.code();
                return response;
            };
            if !has(Operation::ClusterAction) && !has(Operation::Alter) {
                hide_applications(&mut problems);
            }
            if !has(Operation::ClusterAction) {
                hide_failing_topics(&mut problems, |topic| {
                    broker.authorize_quietly(context, Operation::Describe, Resource::Topic(topic))
                });
            }
            (response.problems, response.facts) = wire::encode(problems, version);
        }
        if is_broker && request.lists_problems {
            let slow = broker
                .partitions()
                .replica_context()
                .slow_brokers
                .problems();
            let absent = slow.into_iter().map(|(id, reason)| AbsentBroker {
                node_id: id.0,
                reason,
            });
            response.absent = absent.collect();
            let versions = lock(&broker.controller_versions).clone().into_iter();
            let releases = versions.map(|(node_id, release)| NodeRelease { node_id, release });
            response.controller_releases = releases.collect();
            if version >= 2 {
                let image = broker.metadata().cache.image();
                response.cluster_id = broker.cluster_id().to_owned();
                response.registered_brokers = image.cluster.brokers().map(|it| it.id().0).collect();
            }
        }
        response
    }
}

fn hide_applications(problems: &mut Vec<Diagnosed>) {
    for Diagnosed { problem, .. } in problems.iter_mut() {
        if matches!(problem.kind, Kind::WritesFailing | Kind::ReadsFailing) {
            // It names the clients.
            problem.evidence.clear();
        }
    }
    let all = problems.len();
    problems.retain(|it| !it.problem.subject.is_private() && it.problem.principal.is_none());
    if problems.len() < all {
        let text = "not shown: warnings about groups or clients, which need Alter on the cluster";
        problems.push(Problem::new(Kind::Unchecked, Subject::Node, text).into());
    }
}

/// Every reader learns that writes or reads fail, but the topic and the reason only with the right to describe it.
fn hide_failing_topics(problems: &mut [Diagnosed], may_describe: impl Fn(&str) -> bool) {
    for one in problems {
        let (kind, what) = match one.problem.kind {
            kind @ Kind::WritesFailing => (kind, "writes to"),
            kind @ Kind::ReadsFailing => (kind, "reads from"),
            _ => continue,
        };
        if matches!(&one.problem.subject, Subject::Topic(name) if !may_describe(name)) {
            let text = format!("{what} a topic that this user may not describe keep failing");
            // No topic can have this name.
            let subject = Subject::Topic("a hidden topic".to_owned());
            *one = Problem::new(kind, subject, text).into();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_topic_is_named_only_to_those_who_may_describe_it() {
        let mut problems = ["payroll", "orders"].map(|name| {
            let problem = Problem::new(Kind::WritesFailing, Subject::Topic(name.to_owned()), name);
            Diagnosed::from(problem.with_detail(format!("{name}-0 has no leader")))
        });
        hide_failing_topics(&mut problems, |name| name == "orders");
        let [hidden, shown] = problems.map(|it| it.problem);
        assert_eq!(hidden.kind, Kind::WritesFailing);
        assert!(!format!("{hidden:?}").contains("payroll"));
        assert_eq!(shown.line(), "orders: orders-0 has no leader");
    }
}
