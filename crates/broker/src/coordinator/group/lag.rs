//! The lag of consumer groups, for metrics and the status page: every shard returns its groups with their committed
//! offsets, and the partitions tell how much is behind them.
//!
//! The time is proportional to the number of groups and of partitions with committed offsets. All shards are asked at
//! once. Shards that are loading, or too busy to respond in time, are skipped.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp};
use ottla_storage::fs::Source;
use tokio::time::Instant;

use super::coordinator::GroupCoordinator;
use super::message::{GroupRequest, GroupResponse};
use super::sample::{GroupView, ShardSample};
use crate::partition::Partition;
use crate::partition::manager::PartitionManager;
use crate::partition::topic::Topic;
use crate::telemetry::sample::group::{Lag, age_ms};

/// Maximum time to wait for all shards together.
pub const TIMEOUT: Duration = Duration::from_millis(500);

/// The groups of all shards; `None` for shards that do not respond in time.
pub async fn sample_shards(groups: &GroupCoordinator) -> Vec<Option<ShardSample>> {
    let deadline = Instant::now() + TIMEOUT;
    let shards = 0..groups.shard_count();
    join_all(shards.map(|shard| sample(groups, shard, deadline))).await
}

/// The group with this id; `None` if it does not exist or its shard does not respond in time.
pub async fn sample_group(groups: &GroupCoordinator, id: &str) -> Option<GroupView> {
    let shard = groups.shard_of(id)?;
    let sample = sample(groups, shard, Instant::now() + TIMEOUT).await?;
    sample.groups.into_iter().find(|group| &*group.id == id)
}

async fn sample(groups: &GroupCoordinator, shard: usize, deadline: Instant) -> Option<ShardSample> {
    let response = groups.ask_shard(shard, GroupRequest::Sample);
    match tokio::time::timeout_at(deadline, response).await {
        Ok(Ok(GroupResponse::Sample(sample))) => Some(sample),
        Ok(_) => None,
        Err(_) => {
            tracing::debug!(
                shard,
                "group coordinator shard did not respond in time for the metrics"
            );
            None
        }
    }
}

/// Computes lags. Each topic is looked up once.
#[derive(Debug)]
pub struct Lags<'a> {
    partitions: &'a PartitionManager,
    now: Timestamp,
    topics: HashMap<Arc<str>, Option<Arc<Topic>>>,
}

/// The lag of a group in one partition.
#[derive(Clone, Debug)]
pub struct PartitionLag {
    partition: Arc<Partition>,
    /// The high watermark, as consumers see it.
    pub end: Offset,
    /// The records that the group has not consumed.
    pub lag: Lag,
}

impl<'a> Lags<'a> {
    /// Lags in these partitions.
    pub fn new(partitions: &'a PartitionManager) -> Self {
        Self {
            partitions,
            now: partitions.now(),
            topics: HashMap::new(),
        }
    }

    /// The lag of a group that has committed `committed`; `None` if this broker does not serve the partition.
    pub fn of(&mut self, topic: &Arc<str>, index: i32, committed: Offset) -> Option<PartitionLag> {
        let topic = (self.topics.entry(topic.clone()))
            .or_insert_with_key(|name| self.partitions.topic(name));
        let partition = topic.as_ref()?.partition(PartitionIndex(index)).ok()?;
        let offsets = partition.visible_via(Source::Disk, self.now).ok()?.offsets;
        Some(PartitionLag {
            partition: Arc::clone(partition),
            end: offsets.high_watermark,
            lag: Lag::of(committed, offsets.log_start, offsets.high_watermark),
        })
    }
}

impl PartitionLag {
    /// How long the oldest record that is not consumed has waited, ms: its age, less the delay of the topic. Reads the
    /// header of its batch. `None` if the log cannot be read or the records have no timestamp.
    pub fn age_ms(&self, now: Timestamp) -> Option<i64> {
        let Some(oldest) = self.lag.oldest else {
            return Some(0);
        };
        match self.partition.timestamp_at(oldest) {
            Ok(Some(written)) if written.0 >= 0 => {
                Some((age_ms(written, now) - self.partition.delivery_delay_ms()).max(0))
            }
            // Compaction may have removed all records after the offset.
            Ok(None) => Some(0),
            Ok(Some(_)) => None,
            Err(error) => {
                tracing::debug!(partition = %self.partition.id, %error, "cannot read the log for the lag in seconds");
                None
            }
        }
    }
}
