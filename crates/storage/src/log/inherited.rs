//! Repairs the indexes and producer snapshots that an earlier process has left damaged, while the log is open.
//!
//! A start checks only the files that the last process may not have synced. Older ones can be damaged too, because older
//! releases went on with what a power cut had left. These are checked when they are used, and a few at each checkpoint.

use std::io;

use crate::error::ReadError;
use crate::log::Log;
use crate::log::recovery::{load_or_delete, replace_indexes};

impl Log {
    /// Rebuild the indexes that a check has found to be wrong.
    pub(crate) fn rebuild_wrong_indexes(&mut self) -> Result<(), ReadError> {
        let set = self.reader.segments.load_full();
        for segment in set.all() {
            // Compaction is about to replace a pinned segment.
            if segment.has_wrong_indexes() && !segment.is_pinned() && self.failure().is_none() {
                replace_indexes(segment, self.config.index_interval_bytes)?;
            }
        }
        Ok(())
    }

    /// Check the latest producer snapshot that was not checked yet, and delete it if it is corrupt. False if none is left.
    pub(crate) fn check_next_snapshot(&mut self) -> io::Result<bool> {
        let next = self.unchecked_snapshots.pop();
        let Some(at) = next.filter(|_| self.failure().is_none()) else {
            return Ok(false);
        };
        if self.snapshots.contains(&at) && load_or_delete(&*self.fs, &self.dir.get(), at)?.is_none()
        {
            self.snapshots.remove(&at);
            self.disk.dir_changes += 1;
        }
        Ok(true)
    }
}
