//! The follower's side of replication: appends what was fetched from the leader, and truncates the log where it differs
//! from the leader's.
//!
//! The role may change at any time, even between a request and its response. Everything here therefore names the leader
//! epoch in which this broker follows, and does nothing once that has ended.
//!
//! A fetch tells the leader what the follower has, and the leader answers clients on that ground. So what they must find
//! after a power failure is on disk before it is reported (`flush_followers`, `save_starts`): the log start offset,
//! and with `ottla.flush.on.acks.all` all records, because consumers may store their position in any committed one.
//! Fetching goes on while a log start offset is checkpointed, and reports the earlier one until then. It can also go on
//! while the disk is late (`ahead_of_disk.rs`), and then reports how much is on disk.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_config::topic_name;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::BatchHeader;
use ottla_protocol::record::batch::MAGIC_V2;
use ottla_storage::error::AppendError;
use ottla_storage::lock::order::Rank;
use ottla_storage::{Log, RemoteEnd};
use ottla_telemetry::log::Repeats;

use crate::Partition;
use crate::flushed_offset::CommitWait;
use crate::flusher::Pools;
use crate::manager::PartitionManager;
use crate::replication::Replication;
use crate::role::{Assignment, Role};

/// The checkpoint is tried again after each backoff.
static FAILED_CHECKPOINTS: Repeats = Repeats::new(10_000);

/// Where a follower's log ends, for its next fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogPosition {
    /// Log start offset.
    pub start: Offset,
    /// Log end offset: the next offset to fetch.
    pub end: Offset,
    /// The latest leader epoch with records, or -1.
    pub latest_epoch: LeaderEpoch,
}

/// What the leader has sent for a partition.
#[derive(Clone, Copy, Debug)]
pub struct FetchedFromLeader<'a> {
    /// The leader epoch in which this broker asked for it.
    pub leader_epoch: LeaderEpoch,
    /// The offset that it asked for.
    pub fetch_offset: Offset,
    /// Batches, of which the last one may be cut.
    pub records: &'a [u8],
    /// The leader's high watermark.
    pub high_watermark: Offset,
    /// The leader's log start offset.
    pub log_start: Offset,
}

/// How to make a follower's log match the leader's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Truncation {
    /// Remove everything from this offset on.
    To(Offset),
    /// Remove everything, and continue at this offset.
    Fully(Offset),
}

/// Why a follower could not use what the leader sent.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    /// This broker does not follow the leader of that epoch any more, or the log has changed since the request.
    #[error("the role or the log has changed since the request")]
    Outdated,
    /// Only the disk space reserved by `ottla.disk.reserve.bytes` is left.
    #[error("the disk is full")]
    DiskFull,
    /// The log cannot be changed.
    #[error(transparent)]
    Log(#[from] AppendError),
}

impl Partition {
    /// Where the log ends, if this broker follows the leader of epoch `epoch` and may report it: the log has not failed, and
    /// has no records that must be flushed first.
    pub fn position_as_follower(&self, epoch: LeaderEpoch) -> Option<LogPosition> {
        let log = self.lock_log();
        (self.can_follow(epoch) && !self.has_unsynced(&log)).then(|| self.position(&log))
    }

    /// As [`Self::position_as_follower`], for a follower that does not wait for its disk. If the log has records that must
    /// be flushed, this requests the flush, and also returns the offset below which they are on disk.
    pub fn position_ahead_of_disk(
        self: &Arc<Self>,
        epoch: LeaderEpoch,
    ) -> Option<(LogPosition, Option<Offset>)> {
        let log = self.lock_log();
        if !self.can_follow(epoch) {
            return None;
        }
        let position = self.position(&log);
        if !self.has_unsynced(&log) {
            return Some((position, None));
        }
        self.flush_soon(position.end);
        self.replication
            .ahead
            .can_ack_before_fsync(&log, self.context())
            .then(|| {
                self.replication
                    .ahead
                    .ack_before_fsync(&log, self.context(), true);
                (position, Some(log.durable_offset()))
            })
    }

    fn position(&self, log: &Log) -> LogPosition {
        let start = log.log_start_offset();
        LogPosition {
            start: Rank::Leaf
                .lock(&self.replication.reported_start)
                .map_or(start, |earlier| earlier.min(start)),
            end: log.log_end_offset(),
            latest_epoch: (log.epochs().latest()).map_or(LeaderEpoch::NONE, |latest| latest.epoch),
        }
    }

    /// Whether the next fetch from the leader of epoch `epoch` has to wait for [`flush_followers`].
    pub fn needs_flush(&self, epoch: LeaderEpoch) -> bool {
        let log = self.lock_log();
        self.can_follow(epoch) && self.has_unsynced(&log)
    }

    /// Whether the log has records that count for a commit only once they are on disk.
    fn has_unsynced(&self, log: &Log) -> bool {
        log.durable_offset() < log.log_end_offset()
            && (self.rules().flush_on_acks_all || log.flush_messages_reached())
    }

    /// Whether it needs [`PartitionManager::save_starts`].
    pub fn has_unsaved_start(&self) -> bool {
        Rank::Leaf.lock(&self.replication.reported_start).is_some() && self.log.failure().is_none()
    }

    /// The checkpoint of this [`Self::start_to_save`] was written. Meanwhile the start may have moved on, another fetcher
    /// may have saved a later one, or a truncation may have lowered the checkpoint.
    fn start_saved(&self, (saved, truncations_before): (Offset, u64)) {
        let log = self.lock_log();
        let (start, truncations) = self.replication.start_to_save(&log);
        if truncations == truncations_before {
            let mut reported = Rank::Leaf.lock(&self.replication.reported_start);
            *reported = reported
                .map(|earlier| earlier.max(saved))
                .filter(|it| *it < start);
        }
    }

    /// Add the flush to `wait` that the next fetch needs, if any. True if the caller must queue it.
    fn request_flush_to_report(&self, epoch: LeaderEpoch, wait: &CommitWait) -> bool {
        // With the lock held, so that a change of the role ends the wait before the log can be truncated.
        let log = self.lock_log();
        self.can_follow(epoch)
            && self.has_unsynced(&log)
            && self.flushed_offset.wait_for(log.log_end_offset(), wait)
    }

    fn can_follow(&self, epoch: LeaderEpoch) -> bool {
        self.follows(epoch) && self.log.failure().is_none()
    }

    fn follows(&self, epoch: LeaderEpoch) -> bool {
        self.assignment()
            == Assignment {
                role: Role::Follower,
                leader_epoch: epoch,
            }
    }

    /// Append what the leader has sent, and take over its high watermark and log start offset. Returns the number of bytes
    /// that were appended.
    ///
    /// # Errors
    /// See [`FollowError`]. If the log cannot be written, some batches may have been appended. The offsets are taken over
    /// on a full disk, too: deleting records is the way out.
    pub fn append_as_follower(
        &self,
        fetched: &FetchedFromLeader<'_>,
        now: Timestamp,
    ) -> Result<usize, FollowError> {
        let mut log = self.lock_log();
        if !self.follows(fetched.leader_epoch) || log.log_end_offset() != fetched.fetch_offset {
            return Err(FollowError::Outdated);
        }
        let appended = self.append_fetched(&mut log, fetched, now);
        let end = log.log_end_offset();
        self.replication.set_lag(fetched.high_watermark, end);
        if (self.replication.leader_start).swap(fetched.log_start.0, Ordering::Relaxed)
            < fetched.log_start.0
        {
            self.context().count_deletion();
        }
        if let Err(FollowError::Log(error)) = &appended
            && !matches!(error, AppendError::NoSpace(_))
        {
            return appended;
        }
        let committed = fetched.high_watermark.min(end);
        let mut has_changed = self.raise_high_watermark(&mut log, committed);
        // Records that this follower has not received are not deleted, but never fetched.
        let start = fetched.log_start.min(self.offsets().high_watermark);
        let before = log.log_start_offset();
        // The offset is within the log.
        if start > before && log.advance_start(start).is_ok() {
            let mut reported = Rank::Leaf.lock(&self.replication.reported_start);
            *reported = Some(reported.map_or(before, |earlier| earlier.min(before)));
            has_changed = true;
            self.assert_offsets(&log);
        }
        drop(log);
        if has_changed {
            self.waiters.wake_all();
        }
        appended
    }

    /// Append the batches for which there is space. What a leader may write into the reserve of its disk, its followers may
    /// as well: the records of coordinators and of the remote tier, and transaction markers.
    fn append_fetched(
        &self,
        log: &mut Log,
        fetched: &FetchedFromLeader<'_>,
        now: Timestamp,
    ) -> Result<usize, FollowError> {
        let mut records = fetched.records;
        let topic = &self.id.topic;
        let is_own = topic_name::is_internal(topic) || topic == ottla_tiering::record::TOPIC;
        let is_free = records.is_empty() || is_own;
        if !is_free && !self.take_space(records.len()) {
            records = leading_markers(records);
            if records.is_empty() {
                return Err(FollowError::DiskFull);
            }
        }
        let appended = log.append_as_follower(records, fetched.leader_epoch, now);
        Ok(appended.inspect_err(|error| self.write_failed(error))?)
    }

    /// The number of committed records that it does not have yet, if this broker is a follower.
    pub(super) fn lag(&self) -> u64 {
        match self.assignment().role {
            Role::Follower => self.replication.lag.load(Ordering::Relaxed),
            Role::Leader | Role::None => 0,
        }
    }

    /// Lower everything that was beyond the end of a truncated log.
    fn after_truncation(&self, log: &mut Log) {
        self.replication.truncations.fetch_add(1, Ordering::Relaxed);
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        self.flushed_offset.truncate(log.durable_offset());
        // A flush of the removed records would never be done.
        self.flushed_offset.release();
        let before = Offset(self.high_watermark.load(Ordering::Acquire));
        let high_watermark = before.clamp(start, end.max(start));
        self.high_watermark
            .store(high_watermark.0, Ordering::Release);
        log.on_high_watermark(high_watermark);
        self.assert_offsets(log);
        self.delivery_delay.forget();
    }
}

/// The whole control batches at the start of `records`.
fn leading_markers(records: &[u8]) -> &[u8] {
    let mut end = 0;
    while let Some(header) = BatchHeader::read(&records[end..])
        && header.magic() == MAGIC_V2
        && header.is_control()
        && let Some(size) = header.size().filter(|size| *size <= records.len() - end)
    {
        end += size;
    }
    &records[..end]
}

/// Make the records durable that these partitions are about to report to the leaders of these epochs, and wait for it.
pub fn flush_followers(partitions: &[(Arc<Partition>, LeaderEpoch)]) {
    let wait = CommitWait::default();
    let mut pools = Pools::default();
    for (partition, epoch) in partitions {
        pools |= if partition.request_flush_to_report(*epoch, &wait) {
            partition.flusher.queue(Arc::clone(partition))
        } else {
            partition.flusher.pool_of(partition)
        };
    }
    if let Some((any, _)) = partitions.first() {
        any.flusher.help(pools, &wait);
    }
    wait.block();
}

impl PartitionManager {
    /// Checkpoint the log start offsets that were taken over from leaders, and delete the segments below them. False if that
    /// has failed.
    pub fn save_starts<'a>(&self, partitions: impl Iterator<Item = &'a Arc<Partition>>) -> bool {
        let moved = partitions.filter(|partition| partition.has_unsaved_start());
        let moved: Vec<_> = moved
            .map(|partition| {
                (
                    partition,
                    partition.replication.start_to_save(&partition.log.lock()),
                )
            })
            .collect();
        let logs: Vec<_> = moved
            .iter()
            .map(|(partition, _)| Arc::clone(&partition.log))
            .collect();
        if let Err(error) = self.logs().release(&logs) {
            if let Some(suppressed) = FAILED_CHECKPOINTS.pass(self.now()) {
                ottla_runtime::error!(%error, suppressed, "cannot checkpoint the log start offsets of followers");
            }
            return false;
        }
        for (partition, start) in moved {
            partition.start_saved(start);
        }
        true
    }

    /// Replace the log of a partition whose leader of epoch `epoch` this broker follows by one that starts at `log_start`,
    /// and has its records up to `remote` in the remote tier.
    pub fn continue_follower(
        &self,
        partition: &Partition,
        epoch: LeaderEpoch,
        log_start: Offset,
        remote: &RemoteEnd,
    ) -> Result<(), FollowError> {
        let _same_role = Rank::Role.lock(&partition.replication.role_change);
        let (log, reader) = (partition.log(), partition.reader());
        if !partition.follows(epoch)
            || !reader.is_tiered()
            || reader.log_end_offset() >= remote.offset
        {
            return Err(FollowError::Outdated);
        }
        (self.logs()).continue_after_remote(log, log_start, remote, self.now())?;
        let mut log = log.lock();
        partition.after_truncation(&mut log);
        // Only committed records are copied to the tier.
        partition.raise_high_watermark(&mut log, remote.offset);
        drop(log);
        partition.waiters().wake_all();
        Ok(())
    }

    /// Truncate the log of a partition whose leader of epoch `epoch` this broker follows.
    ///
    /// # Errors
    /// See [`FollowError`].
    pub fn truncate_follower(
        &self,
        partition: &Arc<Partition>,
        epoch: LeaderEpoch,
        truncation: Truncation,
    ) -> Result<(), FollowError> {
        let _same_role = Rank::Role.lock(&partition.replication.role_change);
        if !partition.follows(epoch) {
            return Err(FollowError::Outdated);
        }
        let (log, now) = (partition.log(), self.now());
        match truncation {
            Truncation::To(offset) => {
                let is_cut = offset < partition.reader().log_end_offset();
                self.truncate_tail(partition, epoch, offset)?;
                if is_cut {
                    self.logs().truncate_to_last_batch(log, now)?;
                }
            }
            Truncation::Fully(offset) => self.logs().truncate_fully(log, offset, now)?,
        }
        partition.after_truncation(&mut log.lock());
        partition.waiters().wake_all();
        Ok(())
    }
}

impl Replication {
    fn set_lag(&self, committed: Offset, end: Offset) {
        let lag = u64::try_from(committed.0 - end.0).unwrap_or(0);
        self.lag.store(lag, Ordering::Relaxed);
    }

    /// The log start offset, and the number of truncations so far.
    fn start_to_save(&self, log: &Log) -> (Offset, u64) {
        (
            log.log_start_offset(),
            self.truncations.load(Ordering::Relaxed),
        )
    }
}
