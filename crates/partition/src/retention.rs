//! Advances the log start offset: by retention (`retention.ms`, `retention.bytes`) and by DeleteRecords (KIP-107). The
//! new offset is checkpointed before any file is deleted and before DeleteRecords returns. Both block on disk I/O, so
//! they must not be called on async threads. `retention/check.rs` decides what retention deletes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_storage::error::{AppendError, ReadError};
use ottla_storage::fs::Source;
use ottla_storage::lock::order::Rank;
use ottla_storage::retention::{Expiry, LocalLog, RetainedLog};

use crate::Partition;

mod check;
pub(super) mod expired_records;
mod uncommitted;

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
    /// The log start offset of the leader, as far as this replica knows it.
    pub fn leader_start_offset(&self) -> Offset {
        match self.assignment().is_leader() {
            true => self.reader().log_start_offset(),
            false => Offset(self.replication.leader_start.load(Ordering::Relaxed)),
        }
    }

    /// Apply the retention to the local segments, unless the log begins in the remote tier, whose manager then does that.
    pub(super) fn expire(self: &Arc<Self>, now: Timestamp) -> Result<(), ExpireError> {
        if self.lacks_first_records() {
            return Ok(());
        }
        self.commit_expired(now)?;
        let reader = self.reader();
        // This comes first, so that it notices segments that leave for the tier after the next line.
        let records = LocalLog::new(reader, self.offsets().high_watermark, now);
        if self.is_remote(reader.log_start_offset()) {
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

    /// Delete what was found to have expired. That was done without the log's lock: a follower may have truncated its log
    /// since, and fetched other records that are not committed yet.
    pub(super) fn apply_expiry(&self, expiry: Expiry, now: Timestamp) -> Result<(), AppendError> {
        let _no_truncation = Rank::Role.lock(&self.replication.role_change);
        let mut log = self.lock_log();
        let start = expiry.start.min(self.offsets().high_watermark);
        log.expire(&Expiry { start, ..expiry }, now)?;
        self.context().count_deletion();
        self.assert_offsets(&log);
        Ok(())
    }

    /// Advance the log start offset to `offset` if this broker has led since `epoch`, and return the resulting one. It is not
    /// checkpointed yet.
    pub(super) fn delete_before(
        &self,
        offset: Offset,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Offset, DeleteRecordsError> {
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
        {
            let mut log = self.lock_log();
            if !self.is_leader_since(epoch) {
                return Err(DeleteRecordsError::NotLeader);
            }
            if offset < Offset(0) || offset > end {
                return Err(DeleteRecordsError::OutOfRange(offset, end));
            }
            if let Some(error) = log.failure() {
                return Err(DeleteRecordsError::Storage(error.to_string()));
            }
            let advanced = log.advance_start(offset);
            advanced.map_err(|error| DeleteRecordsError::Storage(error.to_string()))?;
            self.context().count_deletion();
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
