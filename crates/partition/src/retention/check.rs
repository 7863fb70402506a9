//! One retention check of a replica: what is deleted, and whether the active segment is rolled.

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_storage::retention::{Expiry, RetainedLog, Retention};

use super::ExpireError;
use crate::Partition;
use crate::retention_rules::RetentionMode;
use crate::topic_rules::TopicRules;

pub(super) struct Check<'a> {
    pub(super) partition: &'a Partition,
    pub(super) rules: &'a TopicRules,
    pub(super) records: &'a dyn RetainedLog,
    pub(super) now: Timestamp,
}

impl Check<'_> {
    pub(super) fn run(&self) -> Result<(), ExpireError> {
        let limits = &self.rules.retention_limits();
        match self.rules.retention.mode {
            RetentionMode::Kafka => self.delete_segments(limits),
            RetentionMode::Strict => self.delete_batches(limits),
        }
    }

    /// As `UnifiedLog.deleteOldSegments`.
    fn delete_segments(&self, limits: &Retention) -> Result<(), ExpireError> {
        let (partition, reader) = (self.partition, self.partition.reader());
        let start = self.records.first_segment(limits)?;
        // An emptied segment goes at once if the disk is full, or if the source of a mirror has deleted its own.
        if self.rules.retention.is_up_to_source || partition.space.load().is_full() {
            return self.delete_below(start, false);
        }
        // Otherwise the active segment is rolled only if it has expired, and not because DeleteRecords has emptied the log.
        let committed = partition.offsets().high_watermark;
        let roll = start >= reader.log_end_offset()
            && reader.expired_segments(limits, committed, self.now)?.roll;
        self.advance(start, roll)?;
        partition.look_for_expired_remote_records(self.records, limits.ms);
        Ok(())
    }

    fn delete_batches(&self, limits: &Retention) -> Result<(), ExpireError> {
        // Whole segments come first, because they also expire while the remote tier is unreachable.
        self.delete_below(self.records.first_segment(limits)?, false)?;
        let start = self.records.first_batch(limits)?;
        let roll = self.rules.log.delete && self.partition.reader().is_roll_due(start)?;
        self.delete_below(start, roll)
    }

    /// Advance the log start offset. The active segment is rolled on request, or if all its records are deleted.
    fn delete_below(&self, start: Offset, roll: bool) -> Result<(), ExpireError> {
        let reader = self.partition.reader();
        let end = reader.log_end_offset();
        let (_, active) = reader.first_and_active_base();
        let roll = (roll || self.rules.log.delete && start >= end) && active < end;
        self.advance(start, roll)
    }

    fn advance(&self, start: Offset, roll: bool) -> Result<(), ExpireError> {
        let before = self.partition.reader().log_start_offset();
        if start > before || roll {
            let looked = false;
            self.partition.apply_expiry(
                Expiry {
                    start,
                    roll,
                    looked,
                },
                self.now,
            )?;
            ottla_runtime::debug!(partition = %self.partition.id, from = %before, to = %start, roll, "applied retention");
            self.partition.waiters().wake_all();
        }
        Ok(())
    }
}
