//! Applies retention and DeleteRecords to the partitions of a broker, and checkpoints their new log start offsets.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_telemetry::problem::Subject;

use super::PartitionManager;
use crate::Partition;
use crate::retention::DeleteRecordsError;
use crate::retention_rules::RetentionMode;
use crate::topic::Topic;

impl PartitionManager {
    /// Delete expired records in all partitions.
    pub fn apply_retention(&self) {
        self.expire_topics(&|_| true);
        let now = self.cluster_clock().deletion_time();
        if let Err(error) = self.logs().erase_side_files(now) {
            ottla_runtime::warn!(%error, "cannot delete the files that have copies of deleted records");
        }
    }

    /// Roll the active segments that have outlasted `max.compaction.lag.ms`. In an idle partition no append does that, and
    /// its last tombstones would never take effect.
    pub fn roll_for_compaction(&self) {
        let now = self.cluster_clock().deletion_time();
        let has_limit = |topic: &&Arc<Topic>| topic.rules().log.max_compaction_lag_ms < i64::MAX;
        for topic in self.compacted_topics().iter().filter(has_limit) {
            for partition in topic.partitions() {
                let mut log = partition.lock_log();
                // The cleaner reports a segment that it cannot read.
                if log.is_overdue_for_compaction(now).unwrap_or(false)
                    && let Err(error) = log.roll(now)
                {
                    ottla_runtime::warn!(partition = %partition.id, %error, "cannot roll the active segment for compaction");
                }
            }
        }
    }

    /// Delete expired segments of the topics with `cleanup.policy=compact,delete`. In Apache Kafka the cleaner does that after
    /// each pass, and so far more often than for other topics.
    pub fn apply_retention_to_compacted(&self) {
        self.expire_topics(&|topic| {
            let rules = topic.rules();
            rules.compact && rules.log.delete && rules.retention.mode == RetentionMode::Kafka
        });
    }

    fn expire_topics(&self, is_wanted: &dyn Fn(&Topic) -> bool) {
        let now = self.cluster_clock().deletion_time();
        let mut changed = Vec::new();
        for topic in self.topics().iter().filter(|topic| is_wanted(topic)) {
            for partition in topic.partitions() {
                let reader = partition.reader();
                let offsets = || (reader.log_start_offset(), reader.first_and_active_base());
                let before = offsets();
                if let Err(error) = partition.expire(now) {
                    ottla_runtime::warn!(partition = %partition.id, %error, "cannot apply retention");
                    self.note_failed_retention(
                        Subject::Partition(partition.id.to_string()),
                        &error,
                    );
                    partition.suspect(reader.local_start_offset());
                }
                self.check_future_timestamp(partition, now);
                let end = partition.offsets().high_watermark;
                let has_grown = partition.checked_end.swap(end.0, Ordering::Relaxed) < end.0;
                let is_emptied = before.0 < end && reader.log_start_offset() >= end;
                if has_grown && is_emptied && partition.assignment().is_leader() {
                    self.note_immediate_retention(topic);
                }
                if offsets() != before {
                    changed.push(Arc::clone(&partition.log));
                }
            }
        }
        if let Err(error) = self.logs().release(&changed) {
            ottla_runtime::error!(%error, "cannot checkpoint log start offsets: expired segments are not deleted");
            self.note_failed_retention(Subject::Node, &error);
        }
    }

    /// Delete the records below the given offsets in partitions that this broker has led since the given epochs; -1 is the
    /// high watermark. Returns the new log start offset of each partition, which is already checkpointed.
    pub fn delete_records(
        &self,
        wanted: &[(Arc<Partition>, Offset, LeaderEpoch)],
    ) -> Vec<Result<Offset, DeleteRecordsError>> {
        let now = self.clock.now();
        let mut results: Vec<_> = (wanted.iter())
            .map(|(partition, offset, epoch)| partition.delete_before(*offset, *epoch, now))
            .collect();
        let done = wanted
            .iter()
            .zip(&results)
            .filter(|(_, result)| result.is_ok());
        let logs: Vec<_> = done
            .map(|((partition, ..), _)| Arc::clone(&partition.log))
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
