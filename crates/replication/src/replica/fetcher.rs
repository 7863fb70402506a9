//! The partitions that this broker fetches from one leader (`AbstractFetcherThread`): builds the requests. `response.rs`
//! applies the responses to the logs.
//!
//! Each request tells the leader where the log ends, and the epoch of its last record. If the leader's log differs, it
//! answers with the point up to which the logs may be equal instead of records; the follower truncates its log there and
//! asks again, until the rest is equal.
//!
//! The requests are those of a fetch session, so that they have only partitions that have changed. Between a response and
//! the next request, [`Fetcher::sync`] writes to disk what that request is going to report. The task of a fetcher waits only for
//! the records, and has log start offsets written in the background (`unsaved_starts.rs`). If the records take too long, the
//! fetcher [goes ahead](Fetcher::go_ahead) of the disk. With a backlog, it sends the next request before it appends (`read_ahead.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_config::ReplicationSettings;
use ottla_partition::Partition;
use ottla_partition::follower::flush_followers;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use ottla_protocol::messages::fetch_request::{
    FetchPartition, FetchTopic, ForgottenTopic, ReplicaState,
};
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_protocol::messages::{BrokerId as WireId, FetchRequest, FetchResponse};
use ottla_protocol::replica_fields::FollowerProgress;

use self::unsaved_starts::UnsavedStarts;
use crate::replica::fetch_session_handler::{FetchPosition, FetchSessionHandler};

pub(super) use crate::replica::fetch_session_handler::PartitionKey;

mod read_ahead;
mod response;
mod truncation;
mod unsaved_starts;

/// The first Fetch version in which the follower's id has its own structure.
const REPLICA_STATE_FROM: i16 = 15;
/// How soon the leader learns of a log start offset that has changed while nothing was fetched.
const COMPARE_ALL_INTERVAL: Duration = Duration::from_secs(5);

/// While the disk is late, a request waits at most this long for records. The next one can report that the disk is done,
/// for which commits wait if another disk is late too.
const LOOK_AT_DISK: Duration = Duration::from_millis(5);

/// Replicates partitions from one leader. It does no network I/O itself.
pub(super) struct Fetcher {
    settings: FetchSettings,
    partitions: BTreeMap<PartitionKey, Followed>,
    session: FetchSessionHandler,
    /// Partitions that may want something other than in the last request. Only these cost time, however many are idle.
    changed: BTreeSet<PartitionKey>,
    /// When all partitions are next considered: retention moves the start of a log without any record being fetched.
    compare_all_at: Duration,
    /// The partitions in the state [`FetchState::Delayed`], by time.
    delayed: BTreeSet<(Duration, PartitionKey)>,
    /// The partitions in the state [`FetchState::OutOfRange`].
    out_of_range: BTreeSet<PartitionKey>,
    /// Partitions that are not known to have all committed records.
    behind: BTreeSet<PartitionKey>,
    /// Partitions that were left out of the last request because of the quota for throttled replicas.
    throttled: BTreeSet<PartitionKey>,
    /// Partitions that cannot be part of a request before [`Self::sync`].
    unsynced: BTreeSet<PartitionKey>,
    flush: Flush,
    /// The pending request was sent before the last response was applied.
    is_reading_ahead: bool,
    starts: UnsavedStarts,
    /// Topics that were reported to use tiered storage.
    tiered: BTreeSet<TopicId>,
    /// Partitions whose next records are only in the remote tier.
    moved: BTreeSet<PartitionKey>,
    /// Set after a request without an answer.
    pause_until: Option<Duration>,
    /// Number of partitions that have received records, for their order in a request that lists all.
    turns: u64,
    manager: Arc<PartitionManager>,
}

/// How a follower fetches.
#[derive(Clone, Copy, Debug)]
pub(super) struct FetchSettings {
    /// This broker.
    pub broker: BrokerId,
    /// `replica.fetch.wait.max.ms`
    pub max_wait_ms: i32,
    /// `replica.fetch.min.bytes`
    pub min_bytes: i32,
    /// `replica.fetch.response.max.bytes`
    pub max_bytes: i32,
    /// `replica.fetch.max.bytes`
    pub partition_max_bytes: i32,
    /// `replica.fetch.backoff.ms`
    pub backoff: Duration,
}

impl FetchSettings {
    /// The settings of `broker`.
    pub(super) fn new(broker: BrokerId, config: &ReplicationSettings) -> Self {
        Self {
            broker,
            max_wait_ms: config.replica_fetch_wait_max_ms,
            min_bytes: config.replica_fetch_min_bytes,
            max_bytes: config.replica_fetch_response_max_bytes,
            partition_max_bytes: config.replica_fetch_max_bytes,
            backoff: Duration::from_millis(
                u64::try_from(config.replica_fetch_backoff_ms).unwrap_or(0),
            ),
        }
    }
}

/// Whether a thread waits for the flush of the records that the next request reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flush {
    None,
    /// The next request waits for it.
    Awaited,
    /// Requests go on without it.
    Late,
}

/// A partition that is followed.
struct Followed {
    partition: Arc<Partition>,
    leader_epoch: LeaderEpoch,
    state: FetchState,
    /// When it last received records. Those that have waited for longest come first in a request, because the leader fills
    /// the response in this order.
    turn: u64,
    /// The number of errors that the leader has answered in this epoch.
    errors: u32,
    /// The last response for it was applied without a failure.
    is_appending: bool,
}

/// A response that the session has counted, and that is not applied to the logs yet.
pub(super) struct Accepted {
    /// What each of its partitions was asked for, with the end of the log that its records continue. Empty if the response
    /// is of no use.
    asked: Vec<Option<FetchPosition>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FetchState {
    /// It is part of the next request.
    Ready,
    /// It is left out until this time.
    Delayed(Duration),
    /// The leader's offsets are needed first.
    OutOfRange,
    /// It is left out until the metadata names a new leader epoch.
    Parked,
}

/// The offsets of a leader's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaderLog {
    /// Log start offset.
    pub start: Offset,
    /// Log end offset.
    pub end: Offset,
}

/// A partition whose next offset is not in the leader's log.
pub(super) struct OutOfRange {
    /// The partition.
    pub partition: Arc<Partition>,
    /// The leader epoch in which this broker follows.
    pub leader_epoch: LeaderEpoch,
}

impl Fetcher {
    /// A fetcher without partitions.
    pub(super) fn new(settings: FetchSettings, manager: Arc<PartitionManager>) -> Self {
        Self {
            settings,
            partitions: BTreeMap::new(),
            session: FetchSessionHandler::new(),
            changed: BTreeSet::new(),
            compare_all_at: Duration::ZERO,
            delayed: BTreeSet::new(),
            out_of_range: BTreeSet::new(),
            behind: BTreeSet::new(),
            throttled: BTreeSet::new(),
            unsynced: BTreeSet::new(),
            flush: Flush::None,
            is_reading_ahead: false,
            starts: UnsavedStarts::default(),
            tiered: BTreeSet::new(),
            moved: BTreeSet::new(),
            pause_until: None,
            turns: 0,
            manager,
        }
    }

    /// Fetch a partition from now on, whose leader has the epoch `leader_epoch`.
    pub(super) fn follow(&mut self, partition: Arc<Partition>, leader_epoch: LeaderEpoch) {
        self.stop_following(&partition);
        let key = key(&partition);
        let followed = Followed {
            partition,
            leader_epoch,
            state: FetchState::Ready,
            turn: self.turns,
            errors: 0,
            is_appending: false,
        };
        self.partitions.insert(key, followed);
        self.behind.insert(key);
        // After a restart, or after it has led the partition, this broker has records that are only in the page cache.
        self.check_synced(key);
    }

    /// Stop fetching a partition.
    pub(crate) fn stop_following(&mut self, partition: &Partition) {
        let key = key(partition);
        self.manager.note_replicated(&partition.id);
        self.set_state(key, FetchState::Ready);
        self.partitions.remove(&key);
        self.behind.remove(&key);
        self.throttled.remove(&key);
        self.unsynced.remove(&key);
        self.starts.remove(key);
    }

    /// End the backoff of a partition.
    pub(super) fn resume(&mut self, partition: &Partition) {
        let key = key(partition);
        if let Some(FetchState::Delayed(_)) =
            self.partitions.get(&key).map(|followed| followed.state)
        {
            self.set_state(key, FetchState::Ready);
        }
    }

    /// Note a partition for [`Self::sync`], if it needs that.
    fn check_synced(&mut self, key: PartitionKey) {
        let Some(followed) = self.partitions.get(&key) else {
            return;
        };
        if followed.partition.needs_flush(followed.leader_epoch) {
            self.unsynced.insert(key);
        }
        self.starts.check(key, &followed.partition);
    }

    /// Whether requests leave something out until [`Self::sync`] is called.
    #[cfg(test)]
    pub(crate) fn needs_sync(&self) -> bool {
        self.needs_flush() || !self.starts.is_empty()
    }

    /// Whether some partitions are left out of requests until [`Self::begin_flush`] is called.
    pub(super) fn needs_flush(&self) -> bool {
        !self.unsynced.is_empty() && self.flush == Flush::None
    }

    /// Write to disk what the next request reports, for all partitions together. This waits for the disk.
    #[cfg(test)]
    pub(super) fn sync(&mut self, now: Duration) {
        if let Some(flush) = self.begin_flush() {
            flush();
            self.end_flush(now);
        }
        self.starts.stop_gathering();
        if let Some(save) = self.next_checkpoint(now) {
            save();
        }
    }

    /// The work that checkpoints new log start offsets, if it is due. Requests can go on while it runs.
    pub(super) fn next_checkpoint(
        &mut self,
        now: Duration,
    ) -> Option<impl FnOnce() + Send + use<>> {
        self.note_saved_starts(now);
        self.starts.begin(&self.manager, now)
    }

    /// The next request reports the log start offsets that a checkpoint has saved.
    fn note_saved_starts(&mut self, now: Duration) {
        let saved = self.starts.take_saved(now + self.settings.backoff);
        self.changed.extend(saved);
    }

    /// The part of [`Self::sync`] for the records, if it is due. It waits for the disk, and [`Self::end_flush`] follows it.
    pub(super) fn begin_flush(&mut self) -> Option<impl FnOnce() + Send + use<>> {
        if !self.needs_flush() {
            return None;
        }
        self.flush = Flush::Awaited;
        let followed = (self.unsynced.iter()).filter_map(|key| self.partitions.get(key));
        let partitions: Vec<_> = followed
            .map(|followed| (Arc::clone(&followed.partition), followed.leader_epoch))
            .collect();
        Some(move || flush_followers(&partitions))
    }

    /// Let requests go on until [`Self::end_flush`]. False if no flush is running, or no partition may be ahead of its disk.
    pub(super) fn go_ahead(&mut self) -> bool {
        let can = self.flush == Flush::Awaited
            && (self.partitions.values()).any(|followed| followed.partition.may_be_ahead());
        if can {
            self.flush = Flush::Late;
        }
        can
    }

    /// The work of [`Self::begin_flush`] has ended.
    pub(super) fn end_flush(&mut self, now: Duration) {
        if std::mem::replace(&mut self.flush, Flush::None) == Flush::Late {
            // More records have come since, for which the next request waits.
            return;
        }
        for key in std::mem::take(&mut self.unsynced) {
            self.changed.insert(key);
            if self.partitions.get(&key).is_some_and(|followed| {
                followed.state == FetchState::Ready
                    && followed.partition.needs_flush(followed.leader_epoch)
            }) {
                self.set_state(key, FetchState::Delayed(now + self.settings.backoff));
            }
        }
    }

    /// Whether there is nothing to fetch.
    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Change the state of a partition, and have the next request consider it.
    fn set_state(&mut self, key: PartitionKey, state: FetchState) {
        self.changed.insert(key);
        let Some(followed) = self.partitions.get_mut(&key) else {
            return;
        };
        match std::mem::replace(&mut followed.state, state) {
            FetchState::Delayed(until) => _ = self.delayed.remove(&(until, key)),
            FetchState::OutOfRange => _ = self.out_of_range.remove(&key),
            FetchState::Ready | FetchState::Parked => {}
        }
        match state {
            FetchState::Delayed(until) => _ = self.delayed.insert((until, key)),
            FetchState::OutOfRange => _ = self.out_of_range.insert(key),
            FetchState::Ready | FetchState::Parked => {}
        }
    }

    /// What to fetch of a partition now.
    fn wanted(&mut self, key: PartitionKey, now: Duration) -> Option<FetchPosition> {
        let followed = self.partitions.get(&key)?;
        if followed.state != FetchState::Ready {
            return None;
        }
        if self.behind.contains(&key) && followed.partition.must_pause(now) {
            self.throttled.insert(key);
            return None;
        }
        let leader_epoch = followed.leader_epoch;
        let position = if self.flush == Flush::Late {
            followed.partition.position_ahead_of_disk(leader_epoch)
        } else {
            let position = followed.partition.position_as_follower(leader_epoch);
            position.map(|position| (position, None))
        };
        let Some((position, synced)) = position else {
            // Unless it needs a sync, the log has failed, or `follow` or `stop_following` will be called for a new role.
            self.check_synced(key);
            return None;
        };
        let progress = FollowerProgress {
            synced,
            read_from: None,
        };
        if synced.is_none() {
            self.unsynced.remove(&key);
        } else {
            self.unsynced.insert(key);
        }
        Some(FetchPosition {
            leader_epoch,
            position,
            progress,
        })
    }

    /// Find the partitions that may want something other than in the last request.
    fn take_changed(&mut self, now: Duration) -> Vec<PartitionKey> {
        while let Some((until, key)) = self.delayed.first().copied()
            && until <= now
        {
            self.set_state(key, FetchState::Ready);
        }
        self.changed.append(&mut self.throttled);
        if self.flush == Flush::Late {
            self.changed.extend(&self.unsynced);
        }
        self.note_saved_starts(now);
        if self.compare_all_at <= now {
            self.compare_all_at = now + COMPARE_ALL_INTERVAL;
            self.changed.extend(self.partitions.keys());
        }
        if self.manager.replication_quotas().follower.is_limited() {
            self.changed.extend(&self.behind);
        }
        if !self.session.is_new() {
            return std::mem::take(&mut self.changed).into_iter().collect();
        }
        self.changed.clear();
        let mut all: Vec<_> = (self.partitions.iter())
            .map(|(key, followed)| (followed.turn, *key))
            .collect();
        all.sort_unstable();
        all.into_iter().map(|(_, key)| key).collect()
    }

    /// The next request, for Fetch of `version`. `None` if no partition can be fetched at `now`.
    pub(super) fn next_request(
        &mut self,
        version: i16,
        broker_epoch: i64,
        now: Duration,
    ) -> Option<FetchRequest> {
        self.request_after(&BTreeMap::new(), version, broker_epoch, now)
    }

    /// As [`Self::next_request`], if some partitions have `received` records up to these offsets that are not appended yet.
    fn request_after(
        &mut self,
        received: &BTreeMap<PartitionKey, Offset>,
        version: i16,
        broker_epoch: i64,
        now: Duration,
    ) -> Option<FetchRequest> {
        if self.pause_until.is_some_and(|until| now < until) {
            return None;
        }
        self.pause_until = None;
        self.changed.extend(received.keys());
        let wanted = self.take_changed(now).into_iter().map(|key| {
            let mut wanted = self.wanted(key, now);
            if let Some(wanted) = &mut wanted {
                wanted.progress.read_from = received.get(&key).copied();
            }
            (key, wanted)
        });
        let wanted: Vec<_> = wanted.collect();
        let changes = self.session.next(wanted)?;
        let mut topics: Vec<FetchTopic> = Vec::new();
        for ((topic, index), wanted) in changes.wanted {
            let partition = (wanted.progress.add_to(FetchPartition::default()))
                .with_partition(index.0)
                .with_current_leader_epoch(wanted.leader_epoch.0)
                .with_fetch_offset(wanted.position.end.0)
                .with_last_fetched_epoch(wanted.position.latest_epoch.0)
                .with_log_start_offset(wanted.position.start.0)
                .with_partition_max_bytes(self.settings.partition_max_bytes);
            match topics.last_mut().filter(|last| last.topic_id == topic.0) {
                Some(last) => last.partitions.push(partition),
                None => topics.push(
                    FetchTopic::default()
                        .with_topic_id(topic.0)
                        .with_partitions(vec![partition]),
                ),
            }
        }
        let mut forgotten: Vec<ForgottenTopic> = Vec::new();
        for (topic, index) in changes.forgotten {
            match (forgotten.last_mut()).filter(|last| last.topic_id == topic.0) {
                Some(last) => last.partitions.push(index.0),
                None => forgotten.push(
                    ForgottenTopic::default()
                        .with_topic_id(topic.0)
                        .with_partitions(vec![index.0]),
                ),
            }
        }
        // A request that waits for other partitions must not hold up the retry of a delayed one, or a new log start offset.
        let retry_ms = self
            .next_due(now)
            .and_then(|until| i32::try_from(until.saturating_sub(now).as_millis() + 1).ok());
        let request = FetchRequest::default()
            .with_max_wait_ms(self.settings.max_wait_ms.min(retry_ms.unwrap_or(i32::MAX)))
            .with_min_bytes(self.settings.min_bytes)
            .with_max_bytes(self.settings.max_bytes)
            .with_session_id(changes.id)
            .with_session_epoch(changes.epoch)
            .with_topics(topics)
            .with_forgotten_topics_data(forgotten);
        let broker = WireId(self.settings.broker.0);
        Some(match version < REPLICA_STATE_FROM {
            true => request.with_replica_id(broker),
            false => request.with_replica_state(
                ReplicaState::default()
                    .with_replica_id(broker)
                    .with_replica_epoch(broker_epoch),
            ),
        })
    }

    /// When a delay ends, or there may be a log start offset or a flush to report.
    fn next_due(&self, now: Duration) -> Option<Duration> {
        let delayed = self.delayed.first().map(|(until, _)| *until);
        let flushed = (!self.unsynced.is_empty()).then(|| now + LOOK_AT_DISK);
        let looks = self.starts.next_look(now).into_iter().chain(flushed);
        looks.chain(delayed).min()
    }

    /// When a partition can be fetched again that cannot be at `now`.
    pub(crate) fn next_retry(&self, now: Duration) -> Option<Duration> {
        let delayed = self.next_due(now);
        let throttled = (!self.throttled.is_empty()).then(|| now + self.settings.backoff);
        let unsynced = self.needs_flush().then_some(now);
        let first = delayed.into_iter().chain(throttled).chain(unsynced).min();
        // After a pause there may be something to fetch, whatever is delayed.
        self.pause_until.or(first)
    }

    /// The partitions for which the leader's offsets are needed.
    pub(super) fn out_of_range(&self) -> Vec<OutOfRange> {
        self.followed(&self.out_of_range)
    }

    /// The partitions that have to start from the remote tier.
    pub(super) fn take_moved(&mut self) -> Vec<OutOfRange> {
        let moved = std::mem::take(&mut self.moved);
        self.followed(&moved)
    }

    pub(super) fn manager(&self) -> Arc<PartitionManager> {
        Arc::clone(&self.manager)
    }

    fn followed(&self, keys: &BTreeSet<PartitionKey>) -> Vec<OutOfRange> {
        let partitions = keys.iter().filter_map(|key| self.partitions.get(key));
        let partitions = partitions.map(|followed| OutOfRange {
            partition: Arc::clone(&followed.partition),
            leader_epoch: followed.leader_epoch,
        });
        partitions.collect()
    }
}

/// The partitions of a response, in its order.
fn partitions_of(response: &FetchResponse) -> impl Iterator<Item = (PartitionKey, &PartitionData)> {
    response.responses.iter().flat_map(|topic| {
        let key = |index| (TopicId(topic.topic_id), PartitionIndex(index));
        (topic.partitions.iter()).map(move |data| (key(data.partition_index), data))
    })
}

fn key(partition: &Partition) -> PartitionKey {
    (partition.topic_id, partition.id.partition)
}
