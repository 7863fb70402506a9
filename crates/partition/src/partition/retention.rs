//! Advances the log start offset: by retention (`retention.ms`, `retention.bytes`) and by DeleteRecords (KIP-107). The
//! new offset is checkpointed before any file is deleted and before DeleteRecords returns. Both block on disk I/O, so
//! they must not be called on async threads. `retention/check.rs` decides what retention deletes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, Timestamp};
use ottla_storage::checkpoint::retention_checkpoint::RetentionEntry;
use ottla_storage::error::{AppendError, ReadError};
use ottla_storage::fs::Source;
use ottla_storage::retention::{Expiry, LocalLog, RetainedLog};

use crate::lock::lock;
use crate::partition::Partition;
use crate::partition::manager::PartitionManager;

mod check;
pub(super) mod rules;
pub(super) mod state;

/// Why DeleteRecords failed for a partition.
#[derive(Debug, thiserror::Error)]
pub enum DeleteRecordsError {
    /// `cleanup.policy` does not include `delete`, or the topic is a mirror.
    #[error(
        "cannot delete records of a mirror, or of a topic whose cleanup.policy is only compact"
    )]
    Policy,
    /// The offset is negative or above the high watermark.
    #[error("offset {0} is out of range: the high watermark is {1}")]
    OutOfRange(Offset, Offset),
    /// This broker does not lead the partition.
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    /// The new log start offset could not be checkpointed, or the log is offline.
    #[error("cannot change the log start offset: {0}")]
    Storage(String),
}

impl DeleteRecordsError {
    /// The Kafka error code.
    pub fn code(&self) -> ResponseError {
        match self {
            Self::Policy => ResponseError::PolicyViolation,
            Self::OutOfRange(..) => ResponseError::OffsetOutOfRange,
            Self::NotLeader => ResponseError::NotLeaderOrFollower,
            Self::Storage(_) => ResponseError::KafkaStorageError,
        }
    }
}

/// Requests deletion up to the high watermark (`DeleteRecordsRequest.HIGH_WATERMARK`).
const HIGH_WATERMARK: Offset = Offset(-1);

impl Partition {
    /// The offset at which a new reader is to begin. It stays readable for the grace period.
    pub fn offer_earliest_offset(&self, now: Timestamp) -> Offset {
        let grace_ms = rules::grace_ms(self.rules().retention_limits().ms);
        let mut state = lock(&self.retention);
        let earliest = self.reader().earliest_offset();
        state.record_answer(earliest, grace_ms, now);
        earliest
    }

    /// The log start offset of the leader, as far as this replica knows it.
    pub fn leader_start_offset(&self) -> Offset {
        match self.assignment().is_leader() {
            true => self.reader().log_start_offset(),
            false => Offset(self.replication.leader_start.load(Ordering::Relaxed)),
        }
    }

    /// Note that [`Self::leader_start_offset`] may have risen.
    pub(super) fn count_deletion(&self) {
        self.context().deletions.fetch_add(1, Ordering::Release);
    }

    /// Apply the retention to the local segments, unless the log begins in the remote tier, whose manager then does that.
    fn expire(&self, now: Timestamp) -> Result<(), ExpireError> {
        if self.lacks_first_records() {
            return Ok(());
        }
        let reader = self.reader();
        // This comes first, so that it notices segments that leave for the tier after the next line.
        let records = LocalLog::new(reader, self.offsets().high_watermark, now);
        if self.is_remote(reader.log_start_offset()) {
            // The leader applies a change, and this replica must not do so again when it is elected much later.
            if !self.assignment().is_leader() {
                lock(&self.retention).record_check(self.rules().log.retention_ms);
            }
            return Ok(());
        }
        let applied = self.apply_retention(&records, now);
        if records.has_read_files() {
            self.lock_log().close_idle_files();
        }
        applied
    }

    /// Apply the retention to `records`, which are those of this partition. If the log start offset changes, the caller must
    /// checkpoint it.
    pub fn apply_retention(
        &self,
        records: &dyn RetainedLog,
        now: Timestamp,
    ) -> Result<(), ExpireError> {
        let check = check::Check {
            partition: self,
            rules: &self.rules.load_full(),
            records,
            now,
        };
        check.run()
    }

    fn set_earliest_offset(&self, offset: Offset) {
        if offset != self.reader().earliest_offset() {
            let _no_truncation = lock(&self.replication.role_change);
            let mut log = self.lock_log();
            log.set_earliest_offset(offset.min(self.offsets().high_watermark));
        }
    }

    /// Note whether the leader that this replica follows from now on is a broker of Apache Kafka.
    pub(super) fn set_follows_kafka(&self, follows_kafka: bool) {
        lock(&self.retention).follows_kafka = follows_kafka;
        self.update_inheritance();
    }

    /// Note whether the next records are inherited, after the rules or the leader have changed.
    pub(super) fn update_inheritance(&self) {
        let mut state = lock(&self.retention);
        let rules = self.rules();
        let is_inheriting = state.follows_kafka || rules.retention.is_up_to_source;
        state.set_inheriting(
            is_inheriting,
            self.reader().log_end_offset(),
            rules.log.retention_ms,
        );
    }

    /// What retention has to remember over a restart.
    pub(super) fn retention_entry(&self) -> RetentionEntry {
        let state = lock(&self.retention);
        let mut entry = RetentionEntry::default();
        entry.inherited_below = state.inherited_below;
        entry.retention_ms = state.checked_ms;
        // The log start offset has a checkpoint of its own.
        let earliest = self.reader().earliest_offset();
        if earliest > self.reader().log_start_offset() {
            entry.earliest = earliest;
        }
        // A follower notes the current offset at each check, and will do so again.
        let leads = self.assignment().is_leader();
        entry.answer = (state.oldest_answer()).filter(|(offset, _)| leads || *offset < earliest);
        entry
    }

    /// Continue with a result of [`Self::retention_entry`], before the partition has a role.
    pub(super) fn restore_retention(&self, entry: &RetentionEntry) {
        // Otherwise the log is not the one that the entry describes.
        if entry.earliest <= self.reader().log_end_offset() {
            self.lock_log().set_earliest_offset(entry.earliest);
        }
        let mut state = lock(&self.retention);
        state.inherited_below = entry.inherited_below;
        state.checked_ms = entry.retention_ms;
        if let Some((offset, time)) = entry.answer {
            state.record_answer(offset, 0, time);
        }
    }

    /// Delete what was found to have expired. That was done without the log's lock: a follower may have truncated its log
    /// since, and fetched other records that are not committed yet.
    pub(super) fn apply_expiry(&self, expiry: Expiry, now: Timestamp) -> Result<(), AppendError> {
        let _no_truncation = lock(&self.replication.role_change);
        let mut log = self.lock_log();
        let start = expiry.start.min(self.offsets().high_watermark);
        log.expire(&Expiry { start, ..expiry }, now)?;
        self.count_deletion();
        self.assert_offsets(&log);
        Ok(())
    }

    /// Advance the log start offset to `offset` and return the resulting one. It is not checkpointed yet.
    fn delete_before(&self, offset: Offset, now: Timestamp) -> Result<Offset, DeleteRecordsError> {
        let rules = self.rules();
        if rules.log.compact && !rules.log.delete || rules.mirror.is_some() {
            return Err(DeleteRecordsError::Policy);
        }
        let visible = self.visible_via(Source::Disk, now);
        let visible = visible.map_err(|error| DeleteRecordsError::Storage(error.to_string()))?;
        let end = visible.offsets.high_watermark;
        let offset = if offset == HIGH_WATERMARK {
            end
        } else {
            offset
        };
        if offset < Offset(0) || offset > end {
            return Err(DeleteRecordsError::OutOfRange(offset, end));
        }
        {
            let mut log = self.lock_log();
            if !self.assignment().is_leader() {
                return Err(DeleteRecordsError::NotLeader);
            }
            if let Some(error) = log.failure() {
                return Err(DeleteRecordsError::Storage(error.to_string()));
            }
            // This broker may have followed another leader in the meantime, and truncated its log.
            let committed = self.offsets().high_watermark;
            if offset > committed {
                return Err(DeleteRecordsError::OutOfRange(offset, committed));
            }
            let advanced = log.advance_start(offset);
            advanced.map_err(|error| DeleteRecordsError::Storage(error.to_string()))?;
            self.count_deletion();
            self.assert_offsets(&log);
        }
        self.waiters().wake_all();
        Ok(self.reader().log_start_offset())
    }
}

/// Why retention failed for a log.
#[derive(Debug, thiserror::Error)]
pub enum ExpireError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Roll(#[from] AppendError),
}

impl PartitionManager {
    /// Delete expired records in all partitions.
    pub fn apply_retention(&self) {
        let now = self.cluster_clock().deletion_time();
        let mut changed = Vec::new();
        for topic in self.topics() {
            for partition in topic.partitions() {
                let reader = partition.reader();
                let offsets = || (reader.log_start_offset(), reader.first_and_active_base());
                let before = offsets();
                if let Err(error) = partition.expire(now) {
                    ottla_runtime::warn!(partition = %partition.id, %error, "cannot apply retention");
                    partition.suspect(reader.local_start_offset());
                }
                if offsets() != before {
                    changed.push(Arc::clone(&partition.log));
                }
            }
        }
        if let Err(error) = self.logs().release(&changed) {
            ottla_runtime::error!(%error, "cannot checkpoint log start offsets: expired segments are not deleted");
        }
        self.checkpoint_retention();
    }

    /// Delete the records below the given offsets; -1 is the high watermark. Returns the new log start offset of each
    /// partition, which is already checkpointed.
    pub fn delete_records(
        &self,
        wanted: &[(Arc<Partition>, Offset)],
    ) -> Vec<Result<Offset, DeleteRecordsError>> {
        let now = self.clock.now();
        let delete =
            |(partition, offset): &(Arc<Partition>, Offset)| partition.delete_before(*offset, now);
        let mut results: Vec<_> = wanted.iter().map(delete).collect();
        let done = wanted
            .iter()
            .zip(&results)
            .filter(|(_, result)| result.is_ok());
        let logs: Vec<_> = done
            .map(|((partition, _), _)| Arc::clone(&partition.log))
            .collect();
        // This first flushes a log if its new start, or the snapshot of its producers, is not on disk yet.
        if let Err(error) = self.logs().release(&logs) {
            ottla_runtime::error!(%error, "cannot checkpoint log start offsets");
            for result in results.iter_mut().filter(|result| result.is_ok()) {
                *result = Err(DeleteRecordsError::Storage(error.to_string()));
            }
        }
        results
    }
}
