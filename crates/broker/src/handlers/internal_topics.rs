//! Starts the coordinators, and creates their topics when they are first needed.

use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_topics_request::CreatableTopic;

use crate::broker::Broker;
use crate::coordinator::internal_topic::{self, config};
use crate::metadata::topic_name::TRANSACTIONS_TOPIC;

/// Start the group coordinator, and create its topic if necessary.
///
/// # Errors
/// COORDINATOR_NOT_AVAILABLE when the topic cannot be created.
pub(super) async fn start_groups(broker: &Broker) -> Result<(), ResponseError> {
    broker
        .groups()
        .start_or_create(broker.metadata(), broker.now())
        .await
}

/// Start the transaction coordinator, and create its topic if necessary.
///
/// # Errors
/// COORDINATOR_NOT_AVAILABLE when the topic cannot be created.
pub(super) async fn start_transactions(broker: &Broker) -> Result<(), ResponseError> {
    if broker.transactions().start() {
        return Ok(());
    }
    let settings = &broker.config().transactions;
    let topic = CreatableTopic::default()
        .with_name(StrBytes::from_static_str(TRANSACTIONS_TOPIC).into())
        .with_num_partitions(settings.transaction_state_log_num_partitions)
        .with_replication_factor(settings.transaction_state_log_replication_factor)
        .with_configs(vec![
            config("unclean.leader.election.enable", "false"),
            config("compression.type", "uncompressed"),
            config("cleanup.policy", "compact"),
            config(
                "min.insync.replicas",
                settings.transaction_state_log_min_isr,
            ),
            config(
                "segment.bytes",
                settings.transaction_state_log_segment_bytes,
            ),
        ]);
    internal_topic::create(broker.metadata(), broker.now(), topic).await?;
    match broker.transactions().start() {
        true => Ok(()),
        false => Err(ResponseError::CoordinatorNotAvailable),
    }
}
