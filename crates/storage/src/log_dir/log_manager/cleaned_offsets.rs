//! Writes `cleaner-offset-checkpoint`, and keeps a new log from inheriting the entry of an earlier one with its name.
//! Compaction would take the new records for clean, and could remove a tombstone without the values before it.

use std::io;

use ottla_protocol::ids::{Offset, TopicPartition};

use super::{Dir, LogManager};
use crate::checkpoint::{CLEANER_FILE, Offsets};
use crate::lock::lock;

impl LogManager {
    /// Replace the checkpoint of a data directory. No log is created between the call of `offsets` and the write.
    pub(crate) fn checkpoint_cleaned_offsets(
        &self,
        dir: usize,
        offsets: impl FnOnce() -> Offsets,
    ) -> io::Result<()> {
        let dir = &self.dirs[dir];
        let mut known = lock(&dir.cleaned_offsets);
        *known = None;
        dir.log_dir.write_checkpoint(CLEANER_FILE, &offsets())
    }
}

impl Dir {
    /// Where the last compaction of a log before the start of the broker ended.
    pub(super) fn compacted_below(&self, partition: &TopicPartition) -> Offset {
        *self.compacted_at_start.get(partition).unwrap_or(&Offset(0))
    }

    /// The offset below which compaction may have left gaps in a log that is being opened. The cleaner checkpoints the
    /// recovery point first, so without that checkpoint any gap may be one of its own.
    pub(super) fn gaps_below(&self, partition: &TopicPartition) -> Offset {
        match self.had_recovery_points {
            true => self.compacted_below(partition),
            false => Offset(i64::MAX),
        }
    }

    /// If `partition` has an entry, remove the entries of all logs that no longer exist.
    pub(super) fn forget_cleaned_offset(
        &self,
        partition: &TopicPartition,
        exists: impl Fn(&TopicPartition) -> bool,
    ) -> io::Result<()> {
        let mut known = lock(&self.cleaned_offsets);
        // The cleaner ignores a file that it cannot read, too.
        let read = || self.log_dir.read_checkpoint(CLEANER_FILE);
        let known = known.get_or_insert_with(|| read().unwrap_or_default());
        if known.contains_key(partition) {
            self.log_dir
                .retain_in_checkpoint(CLEANER_FILE, known, exists)?;
        }
        Ok(())
    }
}
