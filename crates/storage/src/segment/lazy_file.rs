//! A file that is opened on first use and can be closed in between, so that ten thousand idle partitions need no file
//! descriptors.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use ottla_protocol::ids::Timestamp;

use crate::fs::open_files::{Slot, are_descriptors_scarce};
use crate::fs::{File, Fs, OpenMode, Source, write_atomically};

/// The directory of one log, shared by its segments. It changes when the directory is renamed for deletion.
pub(crate) struct LogPath(ArcSwap<PathBuf>);

impl LogPath {
    pub(crate) fn new(dir: &Path) -> Arc<Self> {
        Arc::new(Self(ArcSwap::from_pointee(dir.to_owned())))
    }

    pub(crate) fn get(&self) -> Arc<PathBuf> {
        self.0.load_full()
    }

    pub(crate) fn set(&self, dir: &Path) {
        self.0.store(Arc::new(dir.to_owned()));
    }

    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.0.load().join(name)
    }
}

/// A file of a log.
pub(crate) struct LazyFile {
    fs: Arc<dyn Fs>,
    dir: Arc<LogPath>,
    name: String,
    slot: Arc<Slot>,
}

impl LazyFile {
    pub(crate) fn new(fs: Arc<dyn Fs>, dir: Arc<LogPath>, name: String) -> Self {
        Self {
            fs,
            dir,
            name,
            slot: Arc::default(),
        }
    }

    pub(crate) fn path(&self) -> PathBuf {
        self.dir.join(&self.name)
    }

    /// Open the file if needed; it must exist.
    pub(crate) fn get(&self) -> io::Result<Arc<dyn File>> {
        self.get_or_open(OpenMode::Write)
    }

    /// As [`Self::get`], but opens the file only if `source` allows disk access.
    pub(crate) fn get_via(&self, source: Source) -> io::Result<Arc<dyn File>> {
        if let Some(file) = self.slot.get() {
            return Ok(file);
        }
        source.needs_disk()?;
        self.get()
    }

    pub(crate) fn get_if_open(&self) -> Option<Arc<dyn File>> {
        self.slot.peek()
    }

    /// Whether the file is closed, and should stay so unless it is really needed.
    pub(crate) fn needs_scarce_descriptor(&self) -> bool {
        !self.slot.is_open() && are_descriptors_scarce()
    }

    /// As [`Self::get`], but creates the file if it does not exist.
    pub(crate) fn get_or_create(&self) -> io::Result<Arc<dyn File>> {
        self.get_or_open(OpenMode::Create)
    }

    /// As [`Self::get`], but a file that was closed stays open only for the caller.
    pub(crate) fn get_once(&self) -> io::Result<Arc<dyn File>> {
        if let Some(file) = self.slot.get() {
            return Ok(file);
        }
        let file = self.fs.open(&self.path(), OpenMode::Read)?;
        // As in `get_or_open`, the file may have been pinned in the meantime.
        Ok(self.slot.get().unwrap_or(file))
    }

    fn get_or_open(&self, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        if let Some(file) = self.slot.get() {
            return Ok(file);
        }
        let file = self.fs.open(&self.path(), mode)?;
        // If another thread has pinned the file in the meantime, use that one: the name may now refer to another file.
        Ok(self.slot.keep(&file))
    }

    /// Use `file`, which has another name, until [`Self::unpin`].
    pub(crate) fn install(&self, file: Arc<dyn File>) {
        self.slot.set_pinned(true);
        self.slot.replace(&file);
    }

    /// Keep the file open until [`Self::unpin`], or forever, because another file is about to get its name. The caller
    /// ensures that it is not closed concurrently.
    pub(crate) fn pin(&self) -> io::Result<()> {
        self.slot.set_pinned(true);
        self.get().map(drop)
    }

    /// Allow the file to be closed again, because it can be reopened by name.
    pub(crate) fn unpin(&self) {
        self.slot.set_pinned(false);
    }

    /// Replace the file atomically by one with this content. A backup that shares the old file keeps it. The file must not
    /// be pinned.
    pub(crate) fn replace(&self, bytes: &[u8]) -> io::Result<()> {
        let replaced = write_atomically(&*self.fs, &self.path(), bytes);
        self.close();
        replaced
    }

    /// Whether it is open, and `file` is its descriptor.
    pub(crate) fn is(&self, file: &Arc<dyn File>) -> bool {
        self.slot
            .peek()
            .is_some_and(|open| Arc::ptr_eq(&open, file))
    }

    /// Length of the file, without opening it; 0 if it does not exist.
    pub(crate) fn len(&self) -> io::Result<u64> {
        match self.slot.peek() {
            Some(file) => file.len(),
            None => self.len_by_name(),
        }
    }

    /// Length of the file that has its name now; 0 if there is none.
    pub(crate) fn len_by_name(&self) -> io::Result<u64> {
        Ok(self.fs.stat(&self.path())?.map_or(0, |stat| stat.len))
    }

    /// Modification time.
    pub(crate) fn modified(&self) -> io::Result<Timestamp> {
        let stat = self.fs.stat(&self.path())?;
        stat.map(|stat| stat.modified)
            .ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    /// Close the file unless it is pinned. The next use reopens it.
    pub(crate) fn close(&self) {
        self.slot.close();
    }
}
