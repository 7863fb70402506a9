//! Puts what a killed process has left in the page cache on disk, for many logs at once.
//!
//! A flush of each recovered log takes longer than its recovery. So if many logs of a data directory need one, its whole
//! file system is synced instead. The recovery points stay where they are until the next checkpoint.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::{LogManager, PartitionLog};

#[derive(Default)]
pub(super) struct RecoverySync {
    logs: AtomicUsize,
    has_succeeded: OnceLock<bool>,
}

impl LogManager {
    /// Count a log that was just recovered, and whose records have to be on disk. This may wait for the disk.
    pub fn request_recovery_sync(&self, log: &PartitionLog) {
        let dir = &self.dirs[log.dir_index()];
        let is_flushed = log.lock().recovery_point() == log.reader().log_end_offset();
        let (count, file_system) = (&dir.recovery_sync.logs, self.file_system(log.dir_index()));
        if !is_flushed && file_system.is_worth(count.fetch_add(1, Ordering::Relaxed) + 1) {
            dir.recovery_sync
                .has_succeeded
                .get_or_init(|| file_system.sync());
        }
    }

    /// Whether [`Self::request_recovery_sync`] has put on disk what earlier processes wrote to this log.
    pub fn has_recovery_sync(&self, log: &PartitionLog) -> bool {
        let (dir, log) = (log.dir_index(), log.lock());
        self.dirs[dir].recovery_sync.has_succeeded.get() == Some(&true)
            && !log.has_links()
            && self.file_system(dir).holds(&log.dir())
    }
}
