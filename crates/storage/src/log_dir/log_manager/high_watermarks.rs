//! Checkpoints the high watermarks of partitions with several replicas in `replication-offset-checkpoint`. A follower that
//! restarts, or that becomes the leader before it has fetched again, continues from there.
//!
//! A checkpointed high watermark may be too low, but must never be too high: all records below it count as committed.

use std::io;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, TopicPartition};

use super::{Dir, LogManager, PartitionLog};
use crate::checkpoint::{HIGH_WATERMARK_FILE, Offsets};
use crate::lock::lock;

impl LogManager {
    /// The checkpointed high watermark of a log, within its offsets. The log start offset if there is none.
    pub fn high_watermark(&self, log: &PartitionLog) -> Offset {
        let reader = log.reader();
        let (start, end) = (reader.log_start_offset(), reader.log_end_offset());
        let checkpointed =
            self.dirs[log.dir_index()].checkpointed_high_watermark(log.topic_partition());
        checkpointed.unwrap_or(start).clamp(start, end.max(start))
    }

    /// Checkpoint the high watermarks of these logs, which are all open ones that have a high watermark of their own.
    /// Files are only written if they change.
    pub fn checkpoint_high_watermarks(
        &self,
        high_watermarks: &[(Arc<PartitionLog>, Offset)],
    ) -> io::Result<()> {
        for (index, dir) in self.dirs.iter().enumerate() {
            if dir.failure.error().is_some() {
                continue;
            }
            let here = high_watermarks
                .iter()
                .filter(|(log, _)| log.dir_index() == index);
            if here.clone().next().is_none() {
                continue;
            }
            let unopened = lock(&dir.checkpoints).unopened.clone();
            let mut known = lock(&dir.high_watermarks);
            let known = known.get_or_insert_with(|| dir.read_high_watermarks());
            let mut listed = here.clone();
            if known.len() == here.clone().count()
                && listed.all(|(log, offset)| known.get(log.topic_partition()) == Some(offset))
            {
                continue;
            }
            let here = here.filter(|(log, _)| self.is_current(log));
            // Logs that are being opened are not listed yet.
            let kept =
                (known.iter()).filter(|(tp, _)| unopened.contains(*tp) || self.get(tp).is_some());
            let mut offsets: Offsets = kept.map(|(tp, offset)| (tp.clone(), *offset)).collect();
            offsets.extend(here.map(|(log, offset)| (log.topic_partition().clone(), *offset)));
            if offsets != *known {
                let written = dir.log_dir.write_checkpoint(HIGH_WATERMARK_FILE, &offsets);
                written.map_err(|error| dir.failure.report_error(error))?;
                *known = offsets;
            }
        }
        Ok(())
    }

    /// Checkpoint the high watermark of a log also in the data directory `to`, to which it is about to move.
    pub(super) fn copy_high_watermark(
        &self,
        partition: &TopicPartition,
        from: usize,
        to: usize,
    ) -> io::Result<()> {
        let dir = &self.dirs[to];
        let Some(offset) = self.dirs[from].checkpointed_high_watermark(partition) else {
            return dir.forget_high_watermark(partition);
        };
        let mut known = lock(&dir.high_watermarks);
        let known = known.get_or_insert_with(|| dir.read_high_watermarks());
        let mut offsets = known.clone();
        if offsets.insert(partition.clone(), offset) != Some(offset) {
            (dir.log_dir).write_checkpoint(HIGH_WATERMARK_FILE, &offsets)?;
            *known = offsets;
        }
        Ok(())
    }
}

impl Dir {
    /// Delete the high watermark of an earlier log with the same name before a log is created.
    pub(super) fn forget_high_watermark(&self, partition: &TopicPartition) -> io::Result<()> {
        let mut known = lock(&self.high_watermarks);
        let known = known.get_or_insert_with(|| self.read_high_watermarks());
        if !known.contains_key(partition) {
            return Ok(());
        }
        self.log_dir
            .retain_in_checkpoint(HIGH_WATERMARK_FILE, known, |other| other != partition)
    }

    pub(super) fn checkpointed_high_watermark(&self, partition: &TopicPartition) -> Option<Offset> {
        let mut known = lock(&self.high_watermarks);
        let known = known.get_or_insert_with(|| self.read_high_watermarks());
        known.get(partition).copied()
    }

    /// Without the file, nothing counts as committed until the leader says so.
    fn read_high_watermarks(&self) -> Offsets {
        self.log_dir
            .read_checkpoint(HIGH_WATERMARK_FILE)
            .unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the checkpointed high watermarks, continuing without");
                Offsets::new()
            })
    }
}
