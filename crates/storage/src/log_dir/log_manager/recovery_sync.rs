//! Puts what a killed process has left in the page cache on disk, for many logs at once.
//!
//! A flush of each recovered log takes longer than its recovery. So if many logs of a data directory need one, its whole
//! file system is synced instead. The recovery points stay where they are until the next checkpoint.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::{LogManager, PartitionLog};

/// Fewer logs are flushed one by one, because a sync of the file system also waits for the writes of other programs.
const MANY: usize = 32;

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
        if is_flushed || dir.recovery_sync.logs.fetch_add(1, Ordering::Relaxed) < MANY {
            return;
        }
        // It is opened anew, because each handle reports a failed write only once.
        let sync = || match self.fs.whole(dir.log_dir.path()) {
            Ok(Some(whole_fs)) => whole_fs.sync_all().is_ok(),
            _ => false,
        };
        dir.recovery_sync.has_succeeded.get_or_init(sync);
    }

    /// Whether [`Self::request_recovery_sync`] has put on disk what earlier processes wrote to this log.
    pub fn has_recovery_sync(&self, log: &PartitionLog) -> bool {
        let (dir, log) = (&self.dirs[log.dir_index()], log.lock());
        dir.recovery_sync.has_succeeded.get() == Some(&true)
            && !log.has_links()
            && (dir.whole_fs.as_ref()).is_some_and(|it| it.holds(&log.dir()).unwrap_or(false))
    }
}
