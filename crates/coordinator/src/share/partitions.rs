//! The partitions whose progress the share coordinator stores: whether they exist, and their current leader epochs.

use ottla_metadata::cache::MetadataCache;
use ottla_protocol::ids::{LeaderEpoch, PartitionIndex};

use super::message::SharePartitionKey;

/// Looks up partitions.
pub trait Partitions: Send + Sync {
    /// The leader epoch of a partition; `None` if it does not exist.
    fn leader_epoch(&self, key: &SharePartitionKey) -> Option<LeaderEpoch>;
}

impl Partitions for MetadataCache {
    fn leader_epoch(&self, key: &SharePartitionKey) -> Option<LeaderEpoch> {
        let image = self.load();
        let partition = (image.topics).partition(key.topic_id, PartitionIndex(key.partition))?;
        Some(partition.leader_epoch)
    }
}
