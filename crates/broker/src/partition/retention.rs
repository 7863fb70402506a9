//! Advances the log start offset: by retention (`retention.ms`, `retention.bytes`) and by DeleteRecords (KIP-107). The
//! new offset is checkpointed before any file is deleted and before DeleteRecords returns. Both block on disk I/O, so
//! they must not be called on async threads.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, Timestamp};
use ottla_storage::error::{AppendError, ReadError};
use ottla_storage::fs::Source;
use ottla_storage::retention::{Expiry, Retention};

use crate::lock::lock;
use crate::partition::Partition;
use crate::partition::manager::PartitionManager;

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
    /// Advance the log start offset past the records that have expired at `now`. True if it has changed or a segment
    /// was rolled: the caller must then checkpoint the log start offset.
    ///
    /// # Errors
    /// The log cannot be read, or a segment cannot be rolled.
    fn expire(&self, now: Timestamp) -> Result<bool, ExpireError> {
        let (log, high_watermark) = (&self.rules().log, self.offsets().high_watermark);
        // The retention of a log that begins in the remote tier is up to that.
        if !log.delete || self.is_remote(self.reader().log_start_offset()) {
            return Ok(false);
        }
        let policy = Retention {
            ms: log.retention_ms,
            bytes: log.retention_bytes,
        };
        let reader = self.reader();
        let expiry = reader.expired(&policy, high_watermark, now)?;
        if expiry.looked {
            self.lock_log().close_idle_files();
        }
        // Segments may have left for the tier meanwhile, and then the result is not about the first records.
        let is_local = !self.is_remote(reader.log_start_offset());
        if !is_local || expiry.start <= reader.log_start_offset() && !expiry.roll {
            return Ok(false);
        }
        let before = reader.log_start_offset();
        self.apply_expiry(expiry, now)?;
        tracing::debug!(partition = %self.id, from = %before, to = %expiry.start, "deleted expired records");
        self.waiters().wake_all();
        Ok(true)
    }

    /// Delete what was found to have expired. That was done without the log's lock: a follower may have truncated its log
    /// since, and fetched other records that are not committed yet.
    pub(super) fn apply_expiry(&self, expiry: Expiry, now: Timestamp) -> Result<(), AppendError> {
        let _no_truncation = lock(&self.replication.role_change);
        let mut log = self.lock_log();
        let start = expiry.start.min(self.offsets().high_watermark);
        log.expire(&Expiry { start, ..expiry }, now)?;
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
            self.assert_offsets(&log);
        }
        self.waiters().wake_all();
        Ok(self.reader().log_start_offset())
    }
}

/// Why retention failed for a log.
#[derive(Debug, thiserror::Error)]
enum ExpireError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Roll(#[from] AppendError),
}

impl PartitionManager {
    /// Delete expired records in all partitions.
    pub fn apply_retention(&self) {
        let now = self.clock.now();
        let mut changed = Vec::new();
        for topic in self.topics() {
            for partition in topic.partitions() {
                match partition.expire(now) {
                    Ok(true) => changed.push(Arc::clone(&partition.log)),
                    Ok(false) => {}
                    Err(error) => {
                        tracing::warn!(partition = %partition.id, %error, "cannot apply retention");
                    }
                }
            }
        }
        if let Err(error) = self.logs().release(&changed) {
            tracing::error!(%error, "cannot checkpoint log start offsets: expired segments are not deleted");
        }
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
            tracing::error!(%error, "cannot checkpoint log start offsets");
            for result in results.iter_mut().filter(|result| result.is_ok()) {
                *result = Err(DeleteRecordsError::Storage(error.to_string()));
            }
        }
        results
    }
}
