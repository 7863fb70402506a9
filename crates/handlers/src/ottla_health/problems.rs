//! OttlaHealth, from version 1 on: asks for the problems of this broker, which needs Describe or ClusterAction on the cluster.
//! The problems of groups and clients are, like the events, only for those with ClusterAction or Alter. Asking about
//! stalled partitions needs ClusterAction.

use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_config::topic_name::is_internal;
use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_diagnosis::{OttlaDiagnosisRequest, OttlaDiagnosisResponse};
use ottla_protocol::declared::ottla_problems::{AbsentBroker, NodeRelease};
use ottla_runtime::computation::run_long;
use ottla_security::{Operation, Resource};
use ottla_storage::lock::lock;
use ottla_telemetry::problem::audience::Audience;
use ottla_telemetry::problem::{Purpose, wire};
use ottla_telemetry::version::VERSION;

use crate::{Errors, Handler, ThrottleTime};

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
            let list = move || telemetry.problems(Purpose::Report);
            let Some(mut problems) = broker.telemetry().status_reporter.in_turn(list).await else {
                response.error_code = ResponseError::BrokerNotAvailable.code();
                return response;
            };
            let is_node = has(Operation::ClusterAction);
            let oversees = is_node || has(Operation::Alter);
            let sees = |topic: &str| {
                is_node
                    || broker.authorize_quietly(
                        context,
                        Operation::Describe,
                        Resource::Topic(topic),
                    )
            };
            let image = broker.metadata().image();
            let mut topics = image.topics.iter().map(|it| it.name());
            let audience = Audience {
                sees_applications: oversees,
                sees_principals: oversees,
                sees_all_topics: oversees && topics.all(|it| is_internal(it) || sees(it)),
                may_describe_topic: &sees,
            };
            audience.filter(&mut problems);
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
