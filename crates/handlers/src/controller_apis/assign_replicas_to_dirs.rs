//! AssignReplicasToDirs, version 0: a broker names the data directories of its replicas (KIP-858). It needs ClusterAction.

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};

use super::{NOT_CONTROLLER, cluster_action};
use crate::outcomes::{NO_MESSAGE, by_id};
use crate::{Errors, Handler, ThrottleTime};

/// The AssignReplicasToDirs API.
#[derive(Debug)]
pub(super) struct AssignReplicasToDirs;

impl Handler for AssignReplicasToDirs {
    type Request = AssignReplicasToDirsRequest;
    const NAME: &'static str = "AssignReplicasToDirs";
    const VERSIONS: RangeInclusive<i16> = 0..=0;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add(response.error_code);
        for directory in &response.directories {
            errors.uncounted(|errors| {
                for topic in &directory.topics {
                    for it in &topic.partitions {
                        errors.partition(
                            by_id(topic.topic_id),
                            it.partition_index,
                            it.error_code,
                            NO_MESSAGE,
                        );
                    }
                }
            });
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        _: i16,
        request: AssignReplicasToDirsRequest,
    ) -> AssignReplicasToDirsResponse {
        let refused = |code| AssignReplicasToDirsResponse::default().with_error_code(code);
        if let Err(code) = cluster_action(broker, context) {
            return refused(code);
        }
        let response = broker
            .metadata()
            .controller
            .assign_replicas_to_dirs(request)
            .await;
        response.unwrap_or_else(|_| refused(NOT_CONTROLLER))
    }
}
