//! AlterPartition: the leader of partitions changes their ISRs. It needs ClusterAction.
//!
//! Versions 2-3. v3: the broker epochs of the members (KIP-903).

use std::ops::RangeInclusive;

use ottla_node::broker::Broker;
use ottla_node::request::RequestContext;
use ottla_protocol::messages::alter_partition_request::BrokerState;
use ottla_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

use super::{NOT_CONTROLLER, cluster_action};
use crate::outcomes::{NO_MESSAGE, by_id};
use crate::{Errors, Handler, ThrottleTime};

/// The AlterPartition API.
#[derive(Debug)]
pub(super) struct AlterPartition;

impl Handler for AlterPartition {
    type Request = AlterPartitionRequest;
    const NAME: &'static str = "AlterPartition";
    const VERSIONS: RangeInclusive<i16> = 2..=3;
    const ERRORS: Errors<Self> = |response, errors| {
        errors.add(response.error_code);
        for topic in &response.topics {
            for it in &topic.partitions {
                errors.partition(
                    by_id(topic.topic_id),
                    it.partition_index,
                    it.error_code,
                    NO_MESSAGE,
                );
            }
        }
    };
    const THROTTLE_TIME: ThrottleTime<Self> = |_, _| {};
    const IS_EXEMPT: bool = true;

    async fn handle(
        broker: &Broker,
        context: &RequestContext<'_>,
        version: i16,
        mut request: AlterPartitionRequest,
    ) -> AlterPartitionResponse {
        let refused = |code| AlterPartitionResponse::default().with_error_code(code);
        if let Err(code) = cluster_action(broker, context) {
            return refused(code);
        }
        if version < 3 {
            for partition in request
                .topics
                .iter_mut()
                .flat_map(|topic| &mut topic.partitions)
            {
                let members = partition
                    .new_isr
                    .iter()
                    .map(|id| BrokerState::default().with_broker_id(*id));
                partition.new_isr_with_epochs = members.collect();
            }
        }
        let response = broker.metadata().controller.alter_partition(request).await;
        response.unwrap_or_else(|_| refused(NOT_CONTROLLER))
    }
}
