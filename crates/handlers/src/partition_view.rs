//! Partitions as seen by the clients of one listener; shared by Metadata and DescribeTopicPartitions.

use ottla_metadata::image::{MetadataImage, PartitionRegistration};
use ottla_metadata::record::{DIRECTORY_LOST, NO_LEADER};
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_protocol::messages::describe_topic_partitions_response::DescribeTopicPartitionsResponsePartition;
use ottla_protocol::messages::metadata_response::MetadataResponsePartition;
use ottla_protocol::{ResponseError, messages};
use uuid::Uuid;

use super::nodes::Node;

/// The leader of a partition that clients of the listener can reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaderView {
    /// The leader, or `NO_LEADER`.
    pub(super) leader: messages::BrokerId,
    /// Error code of the partition; 0 when it has a leader.
    pub(super) error_code: i16,
}

/// The leader of `partition` for clients that can reach `nodes`. If the leader is up but does not have their listener,
/// the error is LISTENER_NOT_FOUND, provided that the request version supports it.
pub(super) fn leader(
    image: &MetadataImage,
    nodes: &[Node],
    partition: &PartitionRegistration,
    knows_listener_error: bool,
) -> LeaderView {
    if is_up(nodes, partition.leader) {
        return LeaderView {
            leader: messages::BrokerId(partition.leader.0),
            error_code: 0,
        };
    }
    let error = if knows_listener_error && image.cluster.is_active(partition.leader) {
        ResponseError::ListenerNotFound
    } else {
        ResponseError::LeaderNotAvailable
    };
    LeaderView {
        leader: messages::BrokerId(NO_LEADER.0),
        error_code: error.code(),
    }
}

/// The replicas of `partition` on brokers that are offline, and those that their brokers cannot write.
pub(super) fn offline(
    nodes: &[Node],
    partition: &PartitionRegistration,
) -> Vec<messages::BrokerId> {
    let offline = partition.replicas.iter().filter(|broker| {
        !is_up(nodes, **broker) || partition.directory(**broker) == Some(DIRECTORY_LOST)
    });
    offline.map(|broker| messages::BrokerId(broker.0)).collect()
}

/// Convert broker ids to the type used in messages.
pub(super) fn wire(brokers: &[BrokerId]) -> Vec<messages::BrokerId> {
    brokers
        .iter()
        .map(|broker| messages::BrokerId(broker.0))
        .collect()
}

fn is_up(nodes: &[Node], broker: BrokerId) -> bool {
    nodes.iter().any(|node| node.id == broker)
}

/// A partition in a response.
pub(super) trait DescribedPartition {
    /// The partition index.
    fn index(&self) -> i32;
    /// Report the replica on `node` as offline and the partition as leaderless. Clients then retry.
    fn mark_offline(&mut self, node: BrokerId);
}

macro_rules! described_partition {
    ($($partition:ty),*) => {$(
        impl DescribedPartition for $partition {
            fn index(&self) -> i32 {
                self.partition_index
            }

            fn mark_offline(&mut self, node: BrokerId) {
                let node = messages::BrokerId(node.0);
                self.error_code = ResponseError::LeaderNotAvailable.code();
                self.leader_id = messages::BrokerId(NO_LEADER.0);
                if !self.offline_replicas.contains(&node) {
                    self.offline_replicas.push(node);
                }
            }
        }
    )*};
}

described_partition!(
    MetadataResponsePartition,
    DescribeTopicPartitionsResponsePartition
);

/// Correct the response for partitions that this broker, `node`, leads according to the metadata but cannot serve,
/// because their logs are not open or are on a failed disk.
pub(super) fn mark_unavailable_offline<'a, P: DescribedPartition + 'a>(
    partitions: &PartitionManager,
    node: BrokerId,
    topics: impl Iterator<Item = (Uuid, &'a mut Vec<P>)>,
) {
    if partitions.is_all_available() {
        return;
    }
    for (id, described) in topics {
        let Some(topic) = partitions.topic_by_id(TopicId(id)) else {
            continue;
        };
        let is_unavailable =
            |partition: &&mut P| topic.is_unavailable(PartitionIndex(partition.index()));
        (described.iter_mut().filter(is_unavailable))
            .for_each(|partition| partition.mark_offline(node));
    }
}
