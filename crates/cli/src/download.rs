//! The directory to which `ottla restore` downloads a backup from a store.
//!
//! In a container, the data directory is often the only place that can be written and has room. A whole restore also links
//! the segments from there instead of copying them.

use std::io;
use std::path::{Path, PathBuf};

use ottla_storage::backup::DOWNLOAD;
use ottla_storage::fs::{LockError, LockGuard};
use ottla_storage::{Fs, OsFs};

/// An empty directory, which is removed with its content when this is dropped.
pub(super) struct Download {
    /// It has the lock file and `path`.
    outer: PathBuf,
    path: PathBuf,
    _lock: Box<dyn LockGuard>,
}

impl Download {
    /// The first place that can be written among: in `data_dir`, beside it, and the temporary directory. If the broker
    /// may be running on `data_dir`, as when a single topic is restored, that is tried last.
    pub(super) fn near(data_dir: Option<&Path>, may_be_running: bool) -> io::Result<Self> {
        let inside = data_dir
            .filter(|dir| dir.is_dir())
            .map(|dir| dir.join(DOWNLOAD));
        let temporary = |parent: &Path| {
            let dir = tempfile::Builder::new()
                .prefix("ottla-restore-")
                .tempdir_in(parent)?;
            Self::at(dir.keep())
        };
        let outside = || match data_dir.and_then(Path::parent).map(temporary) {
            Some(Ok(beside)) => Ok(beside),
            _ => temporary(&std::env::temp_dir()),
        };
        match inside {
            None => outside(),
            Some(inside) if may_be_running => outside().or_else(|_| Self::at(inside)),
            Some(inside) => Self::at(inside).or_else(|error| match error.kind() {
                io::ErrorKind::ResourceBusy => Err(error),
                _ => outside(),
            }),
        }
    }

    /// Lock `outer`, and remove what an interrupted download has left there.
    fn at(outer: PathBuf) -> io::Result<Self> {
        OsFs.create_dir(&outer)?;
        let lock = OsFs
            .lock(&outer.join(".lock"))
            .map_err(|error| match error {
                LockError::Held(_) => {
                    io::Error::new(io::ErrorKind::ResourceBusy, "another restore is running")
                }
                LockError::Io(error) => error,
            })?;
        let path = outer.join("backup");
        if OsFs.stat(&path)?.is_some() {
            OsFs.remove_dir(&path)?;
        }
        OsFs.create_dir(&path)?;
        Ok(Self {
            outer,
            path,
            _lock: lock,
        })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        // Brokers leave it alone, and the next restore tries again.
        let _left = OsFs.remove_dir(&self.outer);
    }
}
