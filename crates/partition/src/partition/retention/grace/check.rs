//! One retention check in the mode `grace`.
//!
//! A check moves the *earliest offset* to the first batch that has not expired, and the log start offset follows later, by
//! whole segments. An earliest offset that a reader was told stays readable for the grace period:
//!
//! - Its batch had not expired at the last check. So a segment is kept until it has been expired for the grace period and one
//!   check interval. This needs no state, and so holds on every replica and after a restart.
//! - That is not enough for records that arrive expired, or expire while the broker is down. So the leader also keeps what it
//!   has answered, and a follower what it would have answered.
//!
//! Retention by size deletes the same segments as Apache Kafka, and new readers see all others.

use ottla_protocol::ids::Offset;
use ottla_storage::retention::Retention;

use super::state::{Change, grace_ms};
use crate::lock::lock;
use crate::partition::retention::ExpireError;
use crate::partition::retention::check::Check;

impl Check<'_> {
    pub(in crate::partition::retention) fn run_with_grace(
        &self,
        limits: &Retention,
    ) -> Result<(), ExpireError> {
        self.hide_and_delete(limits)?;
        // A promotion during this check must not look like a lowered retention to the next one.
        if !self.rules.retention.is_up_to_source {
            lock(&self.partition.grace).record_check(self.rules.log.retention_ms);
        }
        Ok(())
    }

    fn hide_and_delete(&self, limits: &Retention) -> Result<(), ExpireError> {
        self.delete_by_size(limits)?;
        let limits = &Retention {
            bytes: -1,
            ..*limits
        };
        let (reader, state) = (self.partition.reader(), &self.partition.grace);
        let end = reader.log_end_offset();
        // A topic that only gets the policy `delete` has no lower retention than before.
        let change = lock(state).change(self.rules.log.retention_ms);
        match change {
            Change::Purge if limits.ms < 0 => {}
            Change::Purge => {
                lock(state).begin_purge(end, self.now);
                self.purge(limits)?;
            }
            Change::Longer => self.finish_purge(reader.earliest_offset())?,
            Change::Slight => {}
        }
        // A follower does not know what its leader has answered, and may have to stand in for it.
        if !self.partition.assignment().is_leader() {
            self.partition.offer_earliest_offset(self.now);
        }
        let first_segment = self.records.first_segment(limits)?;
        let inherited_below = lock(state).inherited_below;
        let is_inherited = first_segment < inherited_below;
        // If the remote tier is unreachable, whole segments are deleted before this error is returned.
        let first_batch = match is_inherited {
            true => Ok(first_segment),
            false => self.records.first_batch(limits),
        };
        let earliest = *first_batch.as_ref().unwrap_or(&first_segment);
        if earliest >= end {
            self.finish_purge(earliest)?;
        }
        // This comes before the answers are read, so that no later answer names a record that is deleted now.
        self.partition.set_earliest_offset(earliest);
        if earliest > reader.log_start_offset() {
            self.delete_by_time(limits, earliest, is_inherited)?;
        }
        if self.rules.log.delete && (earliest >= end || self.is_early_roll_due(inherited_below)?) {
            self.delete_below(reader.log_start_offset(), true)?;
        }
        Ok(first_batch.map(drop)?)
    }

    fn delete_by_size(&self, limits: &Retention) -> Result<(), ExpireError> {
        let start = self
            .records
            .first_segment(&Retention { ms: -1, ..*limits })?;
        let start = self
            .partition
            .reader()
            .last_regular_roll(&self.rules.log, start)?;
        self.delete_below(start, false)
    }

    fn delete_by_time(
        &self,
        limits: &Retention,
        earliest: Offset,
        is_inherited: bool,
    ) -> Result<(), ExpireError> {
        let grace_ms = grace_ms(limits.ms);
        let longer = longer_by(
            limits,
            grace_ms.saturating_add(self.rules.retention.check_interval_ms),
        );
        let mut start = self.records.first_segment(&longer)?;
        // Compaction merges old segments with new ones, so the first segment might never expire as a whole.
        if self.rules.compact && !is_inherited {
            start = start.max(
                self.records
                    .first_batch(&longer_by(&longer, limits.ms / 10))?,
            );
        }
        let answered = lock(&self.partition.grace).lowest_answer(grace_ms, self.now);
        self.delete_below(start.min(earliest).min(answered), false)
    }

    /// Delete the batches that a lowered retention does not keep, without waiting for the rest of their segment.
    fn purge(&self, limits: &Retention) -> Result<(), ExpireError> {
        let longer = longer_by(limits, grace_ms(limits.ms));
        self.delete_below(self.records.first_segment(&longer)?, false)?;
        self.delete_below(self.records.first_batch(&longer)?, false)
    }

    /// Whoever empties a topic by a short retention restores the old one when the records seem gone. They must not return.
    fn finish_purge(&self, earliest: Offset) -> Result<(), ExpireError> {
        let purged = lock(&self.partition.grace).purged_below(earliest, self.now);
        purged.map_or(Ok(()), |below| self.delete_below(below, false))
    }

    fn is_early_roll_due(&self, inherited_below: Offset) -> Result<bool, ExpireError> {
        let (reader, config) = (self.partition.reader(), &self.rules.log);
        let start = reader.log_start_offset();
        let (first, active) = reader.first_and_active_base();
        if active.max(start) < inherited_below {
            return Ok(false);
        }
        let has_deleted_records = start > first;
        if has_deleted_records && config.retention_bytes < 0 && reader.is_roll_due(start)? {
            return Ok(true);
        }
        // A roll lets compaction remove records that consumers of Apache Kafka would still get. And in the tier, small
        // segments would not count as one for `retention.bytes`.
        let may_roll = match self.rules.compact {
            true => start > active,
            false => !reader.is_tiered() || config.retention_bytes < 0,
        };
        Ok(may_roll && reader.is_early_roll_due(config, self.now)?)
    }
}

/// Retention by time alone, for `ms` longer than in `limits`.
fn longer_by(limits: &Retention, ms: i64) -> Retention {
    Retention {
        ms: if limits.ms < 0 {
            -1
        } else {
            limits.ms.saturating_add(ms)
        },
        bytes: -1,
    }
}
