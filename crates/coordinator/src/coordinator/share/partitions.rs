//! The partitions whose progress the share coordinator stores: whether they exist, and where their current leader epochs
//! begin.

use std::sync::Arc;

use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex};

use super::message::SharePartitionKey;
use crate::metadata::cache::MetadataCache;
use crate::metadata::record::NO_LEADER;
use crate::partition::manager::PartitionManager;

/// The log of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SharedLog {
    /// Another broker leads the partition.
    Elsewhere,
    /// It is not open yet.
    Opening,
    /// It is here.
    Here {
        /// The current leader epoch.
        epoch: LeaderEpoch,
        /// The first offset of this epoch.
        epoch_start: Offset,
    },
}

/// Looks up partitions.
pub trait Partitions: Send + Sync {
    /// The leader epoch of a partition; `None` if it does not exist.
    fn leader_epoch(&self, key: &SharePartitionKey) -> Option<LeaderEpoch>;
    /// The log of a partition.
    fn log(&self, key: &SharePartitionKey) -> SharedLog;
}

/// The partitions of the cluster, and the logs of this broker.
pub struct ClusterPartitions {
    pub(super) node: BrokerId,
    pub(super) metadata: Arc<MetadataCache>,
    pub(super) partitions: Arc<PartitionManager>,
}

impl Partitions for ClusterPartitions {
    fn leader_epoch(&self, key: &SharePartitionKey) -> Option<LeaderEpoch> {
        let (image, index) = (self.metadata.load(), PartitionIndex(key.partition));
        let partition = image.topics.partition(key.topic_id, index)?;
        Some(partition.leader_epoch)
    }

    fn log(&self, key: &SharePartitionKey) -> SharedLog {
        let (image, index) = (self.metadata.load(), PartitionIndex(key.partition));
        match image.topics.partition(key.topic_id, index) {
            Some(partition) if [NO_LEADER, self.node].contains(&partition.leader) => {}
            _ => return SharedLog::Elsewhere,
        }
        let topic = self.partitions.topic_by_id(key.topic_id);
        let Some(Ok(partition)) = topic.as_ref().map(|topic| topic.partition(index)) else {
            return SharedLog::Opening;
        };
        let epoch = partition.leader_epoch();
        let before = partition.end_offset_for_epoch(LeaderEpoch(epoch.0 - 1));
        let log_end = || partition.reader().log_end_offset();
        SharedLog::Here {
            epoch,
            epoch_start: before.map_or_else(log_end, |(_, end)| end),
        }
    }
}
