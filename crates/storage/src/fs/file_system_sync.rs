//! Decides when one sync of a whole file system takes the place of many syncs of files.
//!
//! Such a sync also waits for what other programs have written, so it is worth it only for many files. It only ever saves
//! syncs: where it is missing or has failed, the caller syncs each file.

use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::{Fs, WholeFs};
use crate::lock::lock;

/// Fewer logs or files are synced one by one.
const MANY: usize = 32;

/// The file system that contains a directory.
pub(crate) struct FileSystemSync {
    /// `None` if it cannot be synced as a whole, or if that sync would not report all errors.
    whole: Option<Box<dyn WholeFs>>,
    /// Held during a sync. The kernel reports a failed write once, so the second of two syncs could succeed.
    syncing: Mutex<()>,
    has_failed: AtomicBool,
    many: AtomicUsize,
}

impl FileSystemSync {
    /// Open it before the writes that it has to cover, so that it learns if they fail.
    pub(crate) fn open(fs: &dyn Fs, dir: &Path) -> Self {
        let whole = fs.whole(dir).unwrap_or_default();
        Self {
            whole: whole.filter(|it| it.reports_all_errors()),
            syncing: Mutex::default(),
            has_failed: AtomicBool::new(false),
            many: AtomicUsize::new(MANY),
        }
    }

    /// Let `count` or more logs or files share a sync.
    pub(crate) fn set_threshold(&self, count: usize) {
        self.many.store(count, Ordering::Relaxed);
    }

    /// Whether this many logs or files should share a sync.
    pub(crate) fn is_worth(&self, count: usize) -> bool {
        count >= self.many.load(Ordering::Relaxed)
            && self.whole.is_some()
            && !self.has_failed.load(Ordering::Relaxed)
    }

    /// Whether `path` is on this file system, as far as that can be told. Links and mount points may lead to another one.
    pub(crate) fn holds(&self, path: &Path) -> bool {
        (self.whole.as_ref()).is_none_or(|it| it.holds(path).unwrap_or(false))
    }

    /// False unless everything that was written before is on disk.
    #[must_use]
    pub(crate) fn sync(&self) -> bool {
        let _one_at_a_time = lock(&self.syncing);
        let Some(whole) = self
            .whole
            .as_ref()
            .filter(|_| !self.has_failed.load(Ordering::Relaxed))
        else {
            return false;
        };
        let synced = whole.sync_all().inspect_err(|error| {
            tracing::warn!(%error, "cannot sync the whole file system, syncing each file separately");
            self.has_failed.store(true, Ordering::Relaxed);
        });
        synced.is_ok()
    }
}
