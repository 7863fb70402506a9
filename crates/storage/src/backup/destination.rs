//! The directory that holds the backups of a broker, each under the time when it was taken.
//!
//! A backup is written to `.unfinished` and renamed when it is complete and on disk. With one data directory, a backup is
//! a data directory itself; with several, it contains them as `1`, `2` and so on.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::Image;
use super::files::is_backup;
use super::store::{Store, Stored};
use crate::fs::{EntryKind, FileSystemSync, Fs, LockError, LockGuard, OpenMode};

pub(super) const UNFINISHED: &str = ".unfinished";
const LOCK_FILE: &str = ".lock";

/// Why a directory cannot hold backups.
#[derive(Debug, thiserror::Error)]
pub enum DestinationError {
    /// It does not exist. It is not created, because its disk may not be mounted.
    #[error("{0} does not exist: create it, or mount its disk")]
    Missing(PathBuf),
    /// It is a file.
    #[error("{0} is not a directory")]
    NotADirectory(PathBuf),
    /// It is in a data directory.
    #[error("{dir} is in the data directory {data_dir}: choose a directory outside of it")]
    InDataDir {
        /// The directory.
        dir: PathBuf,
        /// The data directory.
        data_dir: PathBuf,
    },
    /// Another backup is being written to it.
    #[error("another backup to {dir} is running{}", .pid.map_or(String::new(), |pid| format!(" in process {pid}")))]
    Busy {
        /// The directory.
        dir: PathBuf,
        /// The other process, if known.
        pid: Option<u32>,
    },
    /// It cannot be read or written.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// A directory for backups, locked by this process.
pub struct Destination {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) dir: PathBuf,
    previous: Option<PathBuf>,
    _lock: Box<dyn LockGuard>,
}

impl Destination {
    /// Check that `dir` is a directory outside of `data_dirs`. Nothing is written.
    pub fn check(fs: &dyn Fs, dir: &Path, data_dirs: &[PathBuf]) -> Result<(), DestinationError> {
        let stat = fs
            .stat(dir)?
            .ok_or_else(|| DestinationError::Missing(dir.to_owned()))?;
        if !stat.is_dir {
            return Err(DestinationError::NotADirectory(dir.to_owned()));
        }
        let real = fs.canonicalize(dir)?;
        let holds = |data: &&PathBuf| {
            fs.canonicalize(data)
                .is_ok_and(|data| real.starts_with(data))
        };
        if let Some(data_dir) = data_dirs.iter().find(holds) {
            return Err(DestinationError::InDataDir {
                dir: dir.to_owned(),
                data_dir: data_dir.clone(),
            });
        }
        Ok(())
    }

    /// Lock `dir` for a backup of `data_dirs`, and remove what an interrupted backup has left.
    pub fn open(
        fs: &Arc<dyn Fs>,
        dir: &Path,
        data_dirs: &[PathBuf],
    ) -> Result<Self, DestinationError> {
        Self::check(&**fs, dir, data_dirs)?;
        let lock = fs.lock(&dir.join(LOCK_FILE)).map_err(|error| match error {
            LockError::Held(pid) => DestinationError::Busy {
                dir: dir.to_owned(),
                pid,
            },
            LockError::Io(error) => error.into(),
        })?;
        let entries = fs.list(dir)?;
        let backups = entries.iter().filter(|entry| is_backup(&entry.name));
        let destination = Self {
            fs: Arc::clone(fs),
            dir: dir.to_owned(),
            previous: backups.map(|entry| dir.join(&entry.name)).max(),
            _lock: lock,
        };
        destination.discard()?;
        Ok(destination)
    }

    /// Write a backup named `name` and return its path. `progress` is called after each log.
    ///
    /// # Errors
    /// Nothing is left of the backup, unless the error also prevents that.
    pub fn store(
        &self,
        image: &Image,
        name: &str,
        progress: &mut dyn FnMut(&Stored),
    ) -> io::Result<(PathBuf, Stored)> {
        let stored = self.write(image, name, progress);
        if stored.is_err() {
            // The next backup tries again.
            let _left = self.discard();
        }
        stored
    }

    fn write(
        &self,
        image: &Image,
        name: &str,
        progress: &mut dyn FnMut(&Stored),
    ) -> io::Result<(PathBuf, Stored)> {
        let unfinished = self.dir.join(UNFINISHED);
        self.fs.create_dir(&unfinished)?;
        let file_system = FileSystemSync::open(&*self.fs, &unfinished);
        let mut store = Store::new(&self.fs, progress);
        for (index, dir) in image.dirs.iter().enumerate() {
            let place = |backup: &Path| match image.dirs.len() {
                1 => backup.to_owned(),
                _ => backup.join((index + 1).to_string()),
            };
            let previous = self.previous.as_deref().map(place);
            store.dir(dir, &place(&unfinished), previous.as_deref())?;
        }
        let stored = store.stored;
        sync_all(&*self.fs, &file_system, &unfinished, stored.new_files)?;
        let path = self.free_path(name)?;
        self.fs.rename(&unfinished, &path)?;
        if let Err(error) = self.fs.sync_dir(&self.dir) {
            self.fs.rename(&path, &unfinished)?;
            return Err(error);
        }
        Ok((path, stored))
    }

    /// The path for a backup. Those of the same second are numbered.
    fn free_path(&self, name: &str) -> io::Result<PathBuf> {
        let mut path = self.dir.join(name);
        let mut number = 2;
        while self.fs.stat(&path)?.is_some() {
            path = self.dir.join(format!("{name}-{number}"));
            number += 1;
        }
        Ok(path)
    }

    /// Remove an unfinished backup.
    pub(super) fn discard(&self) -> io::Result<()> {
        match self.fs.remove_dir(&self.dir.join(UNFINISHED)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }
}

/// Sync a directory tree, including files that it shares with another one. `file_system` was opened before the writes.
pub(super) fn sync_all(
    fs: &dyn Fs,
    file_system: &FileSystemSync,
    dir: &Path,
    new_files: usize,
) -> io::Result<()> {
    if !file_system.is_worth(new_files) {
        return sync_tree(fs, dir);
    }
    // The kernel has reported the failed write now, so the syncs of single files could succeed.
    let failed = || io::Error::other(format!("cannot sync the file system of {}", dir.display()));
    file_system.sync().then_some(()).ok_or_else(failed)
}

fn sync_tree(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    for entry in fs.list(dir)? {
        let path = dir.join(&entry.name);
        match entry.kind {
            EntryKind::Dir => sync_tree(fs, &path)?,
            _ => fs.open(&path, OpenMode::Read)?.sync_data()?,
        }
    }
    fs.sync_dir(dir)
}
