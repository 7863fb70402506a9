//! Hands the partitions of a topic to their preferred leaders, which a reassignment alone does not.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_protocol::messages::ElectLeadersRequest;
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;

use super::TIMEOUT_MS;
use crate::cli::connect::CommandError;
use crate::client::{Client, Retry, topic_name};

/// How long new replicas may take to catch up before the rest is left to the controllers.
const CATCH_UP: Duration = Duration::from_secs(10);

/// Elect the preferred leader of each partition as soon as it is in sync. `assigned` has the new replicas, which the
/// metadata of a broker may not show yet.
pub(super) async fn elect_preferred(
    client: &Client,
    name: &str,
    assigned: &BTreeMap<i32, Vec<i32>>,
) -> Result<(), CommandError> {
    let preferred = |partition: &MetadataResponsePartition| {
        let new = assigned.get(&partition.partition_index);
        let new = new.and_then(|brokers| brokers.first().copied());
        new.or(partition.replica_nodes.first().map(|broker| broker.0))
    };
    let (topics, mut retry) = ([name.to_owned()], Retry::within(CATCH_UP));
    loop {
        let metadata = client.metadata(Some(&topics), false).await?;
        let partitions = metadata.topics.iter().flat_map(|topic| &topic.partitions);
        let others = partitions.filter(|one| preferred(one) != Some(one.leader_id.0));
        let others: Vec<i32> = others.map(|one| one.partition_index).collect();
        if others.is_empty() {
            return Ok(());
        }
        if !retry.wait().await {
            eprintln!(
                "ottla: {} partitions of {name} get their new leader when it is in sync: from the controllers within leader.imbalance.check.interval.seconds, or when this command is repeated",
                others.len()
            );
            return Ok(());
        }
        let topic = TopicPartitions::default()
            .with_topic(topic_name(name))
            .with_partitions(others);
        let request = ElectLeadersRequest::default()
            .with_topic_partitions(Some(vec![topic]))
            .with_timeout_ms(TIMEOUT_MS);
        // Elections fail while a replica catches up. The next metadata show which ones have succeeded.
        client.to_controller(&request, 2).await?;
    }
}
