//! The lag of consumer groups, for metrics and the status page: every shard returns its groups with their committed
//! offsets, and the leaders of the partitions tell how much is behind them. The logs of this broker are read on the spot;
//! what other leaders have said is in `lag/remote_lags.rs`.
//!
//! The time is proportional to the number of groups and of partitions with committed offsets. All shards are asked at
//! once. Shards that are loading, or too busy to respond in time, are skipped.

mod leaders;
mod missed_offsets;
mod polling;
mod remote_lags;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp};
use ottla_storage::fs::Source;
use tokio::time::Instant;

pub use self::leaders::{Leaders, Position};
use super::coordinator::GroupCoordinator;
use super::message::{GroupRequest, GroupResponse};
use super::sample::{SampleScope, ShardSample};
use ottla_metadata::image::MetadataImage;
use ottla_partition::Partition;
use ottla_partition::error_code;
use ottla_partition::record_count::MarkerSearch;
use ottla_partition::topic::Topic;
use ottla_telemetry::sample::group::{Lag, age_ms};

/// Maximum time to wait for all shards together.
pub const TIMEOUT: Duration = Duration::from_millis(500);

/// The groups of all shards; `None` for shards that do not respond in time.
pub async fn sample_shards(groups: &GroupCoordinator) -> Vec<Option<ShardSample>> {
    let deadline = Instant::now() + TIMEOUT;
    let shards = 0..groups.shard_count();
    join_all(shards.map(|shard| sample(groups, shard, SampleScope::default(), deadline))).await
}

/// The groups of one shard that are in `scope`; `None` if it does not respond in time.
pub async fn sample_shard(
    groups: &GroupCoordinator,
    shard: usize,
    scope: SampleScope,
) -> Option<ShardSample> {
    sample(groups, shard, scope, Instant::now() + TIMEOUT).await
}

async fn sample(
    groups: &GroupCoordinator,
    shard: usize,
    scope: SampleScope,
    deadline: Instant,
) -> Option<ShardSample> {
    let response = groups.ask_shard(shard, GroupRequest::Sample(scope));
    match tokio::time::timeout_at(deadline, response).await {
        Ok(Ok(GroupResponse::Sample(sample))) => Some(sample),
        Ok(_) => None,
        Err(_) => {
            ottla_runtime::debug!(
                shard,
                "group coordinator shard did not respond in time for the metrics"
            );
            None
        }
    }
}

/// Computes the lags of the groups that this broker coordinates. It may wait for the disk, but never for another node.
pub struct GroupLags<'a> {
    leaders: &'a Leaders,
    image: Arc<MetadataImage>,
    now: Timestamp,
    search: MarkerSearch<'a>,
    /// Each topic is looked up once.
    topics: HashMap<Arc<str>, Option<Arc<Topic>>>,
}

/// The lag of a group in one partition.
#[derive(Clone, Debug)]
pub struct PartitionLag {
    age: Age,
    /// The log start offset.
    pub start: Offset,
    /// The high watermark, as consumers see it.
    pub end: Offset,
    /// The records that the group has not consumed.
    pub lag: Lag,
    /// Whether the committed offset was beyond `end`. A later commit can be beyond it only because `end` is outdated.
    pub is_beyond_end: bool,
}

/// Where the age of a lag comes from.
#[derive(Clone, Debug)]
enum Age {
    /// It is read from this log when it is needed.
    InLog(Arc<Partition>),
    /// The leader has reported it, in milliseconds, or does not know it.
    Reported(Option<i64>),
}

impl<'a> GroupLags<'a> {
    /// Lags in the partitions of these leaders.
    pub fn new(leaders: &'a Leaders) -> Self {
        Self {
            leaders,
            image: leaders.metadata.cache.image(),
            now: leaders.partitions.now(),
            search: MarkerSearch::new(&*leaders.clock),
            topics: HashMap::new(),
        }
    }

    /// The lag of `group`, which has committed `committed`; `None` if it is unknown. If another broker leads the partition,
    /// it is the lag that the group had when that broker was last asked.
    pub fn partition_lag(
        &mut self,
        group: &Arc<str>,
        topic: &Arc<str>,
        index: i32,
        committed: Offset,
    ) -> Option<PartitionLag> {
        let (leaders, index) = (self.leaders, PartitionIndex(index));
        let topic = (self.topics.entry(topic.clone()))
            .or_insert_with_key(|name| leaders.partitions.topic(name))
            .as_ref()?;
        let own = topic.partition(index).and_then(|partition| {
            PartitionLag::read(leaders, partition, committed, self.now, &mut self.search)
        });
        own.ok().or_else(|| {
            let partition = self.image.topics.partition(topic.id, index)?;
            let key = (Arc::clone(group), topic.id, index);
            (leaders.remote.get(&key, Instant::now())).filter(|_| partition.has_leader())
        })
    }

    /// Whether the cluster has the partition. The offsets of a deleted topic may stay for a while, and have no lag.
    pub fn exists(&self, topic: &str, index: i32) -> bool {
        let topic = self.image.topics.by_name(topic);
        topic.is_some_and(|topic| topic.partition(PartitionIndex(index)).is_some())
    }
}

impl PartitionLag {
    /// The lag at offset `committed` of a partition that this broker leads.
    fn read(
        leaders: &Leaders,
        partition: &Arc<Partition>,
        committed: Offset,
        now: Timestamp,
        search: &mut MarkerSearch<'_>,
    ) -> Result<Self, ResponseError> {
        // In both cases, consumers may have seen more than this log tells.
        if partition.is_behind_previous_leader() || leaders.may_be_deposed(partition) {
            return Err(ResponseError::OffsetNotAvailable);
        }
        Self::in_log(partition, committed, now, search)
    }

    /// The lag at offset `committed` according to the log of a partition.
    fn in_log(
        partition: &Arc<Partition>,
        committed: Offset,
        now: Timestamp,
        search: &mut MarkerSearch<'_>,
    ) -> Result<Self, ResponseError> {
        let unreadable = |error| {
            partition.report_damage(committed, &error);
            error_code::for_read_error(&error)
        };
        let visible = partition.visible_via(Source::Disk, now);
        let offsets = visible.map_err(unreadable)?.offsets;
        let (start, end) = (offsets.log_start, offsets.high_watermark);
        let records = partition.count_records(committed.max(start), end, search);
        Ok(Self {
            age: Age::InLog(Arc::clone(partition)),
            start,
            end,
            lag: Lag::from_offsets(committed, start, end)
                .with_records(records.map_err(unreadable)?),
            is_beyond_end: committed > end,
        })
    }

    /// The lag at offset `committed`, if every offset up to `end` has a record.
    fn reported(committed: Offset, start: Offset, end: Offset, age_ms: Option<i64>) -> Self {
        Self {
            age: Age::Reported(age_ms),
            start,
            end,
            lag: Lag::from_offsets(committed, start, end),
            is_beyond_end: committed > end,
        }
    }

    /// The same with its age at `now`, so that the log is not needed any more.
    fn with_age_at(self, now: Timestamp) -> Self {
        let age = Age::Reported(self.age_ms(now));
        Self { age, ..self }
    }

    /// How long the oldest record that is not consumed has waited, ms: its age, less the delay of the topic. May read the
    /// header of its batch. `None` if the log cannot be read, the records have no timestamp, or the leader cannot tell.
    pub fn age_ms(&self, now: Timestamp) -> Option<i64> {
        let Some(oldest) = self.lag.oldest else {
            return Some(0);
        };
        let partition = match &self.age {
            Age::InLog(partition) => partition,
            Age::Reported(ms) => return *ms,
        };
        match partition.timestamp_at(oldest) {
            Ok(Some(written)) if written.0 >= 0 => {
                Some((age_ms(written, now) - partition.delivery_delay_ms()).max(0))
            }
            // Compaction may have removed all records after the offset.
            Ok(None) => Some(0),
            Ok(Some(_)) => None,
            Err(error) => {
                ottla_runtime::debug!(partition = %partition.id, %error, "cannot read the log for the lag in seconds");
                None
            }
        }
    }
}
