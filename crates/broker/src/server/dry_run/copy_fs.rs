//! A file system in a temporary directory that has copies of some data directories under their own paths. Nothing that
//! is done with it reaches the originals.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use ottla_metadata::format::METADATA_DIR;
use ottla_storage::fs::{Entry, EntryKind, File, Fs, LockError, LockGuard, OpenMode, OsFs, Stat};
use ottla_storage::log_dir::LOCK_FILE;
use tempfile::TempDir;

/// Larger files in a data directory, such as the journal, are only read together with the logs of the partitions.
const MAX_SMALL_FILE: u64 = 1 << 20;

pub(super) struct CopyFs {
    root: TempDir,
}

impl CopyFs {
    /// Copies the small files and the metadata log of each directory that exists. Partitions get empty directories.
    pub(super) fn from_dirs(data_dirs: &[PathBuf]) -> io::Result<Self> {
        // The metadata has secrets.
        let private = fs::Permissions::from_mode(0o700);
        let root = tempfile::Builder::new().permissions(private).tempdir()?;
        let copy = Self { root };
        for dir in BTreeSet::from_iter(data_dirs) {
            if OsFs.stat(dir)?.is_some() {
                copy.copy_data_dir(dir)?;
            }
        }
        Ok(copy)
    }

    fn copy_data_dir(&self, dir: &Path) -> io::Result<()> {
        self.create_dir(dir)?;
        for entry in OsFs.list(dir)? {
            let path = dir.join(&entry.name);
            match entry.kind {
                EntryKind::Dir if entry.name == METADATA_DIR => self.copy_log(&path)?,
                EntryKind::Dir => self.create_dir(&path)?,
                EntryKind::File if entry.name != LOCK_FILE => {
                    self.copy_file(&path, MAX_SMALL_FILE)?
                }
                EntryKind::File | EntryKind::BrokenLink => {}
            }
        }
        Ok(())
    }

    /// Indexes are left out, because those of a running broker are large, and opening the log rebuilds them.
    fn copy_log(&self, dir: &Path) -> io::Result<()> {
        self.create_dir(dir)?;
        for entry in OsFs.list(dir)? {
            let path = dir.join(&entry.name);
            match entry.kind {
                EntryKind::Dir if !entry.is_link => self.copy_log(&path)?,
                EntryKind::File if !entry.name.ends_with("index") => {
                    self.copy_file(&path, u64::MAX)?
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn copy_file(&self, path: &Path, max_len: u64) -> io::Result<()> {
        let copied = fs::metadata(path).and_then(|found| {
            if found.is_file() && found.len() <= max_len {
                let to = self.inside(path)?;
                to.parent().map_or(Ok(()), fs::create_dir_all)?;
                fs::copy(path, to)?;
            }
            Ok(())
        });
        match copied {
            // The running broker has deleted it.
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(io::Error::new(
                error.kind(),
                format!("{}: {error}", path.display()),
            )),
            Ok(()) => Ok(()),
        }
    }

    /// The place of the copy of `path`. Links are resolved, so two names of a directory have one copy.
    fn inside(&self, path: &Path) -> io::Result<PathBuf> {
        let mut resolved = PathBuf::new();
        for part in std::path::absolute(Path::new(".").join(path))?.components() {
            if part == Component::ParentDir {
                resolved.pop();
            } else {
                resolved.push(part);
                resolved = resolved.canonicalize().unwrap_or(resolved);
            }
        }
        let relative = resolved.strip_prefix("/").map_err(io::Error::other)?;
        Ok(self.root.path().join(relative))
    }
}

impl Fs for CopyFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        OsFs.open(&self.inside(path)?, mode)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        OsFs.stat(&self.inside(path)?)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        OsFs.list(&self.inside(dir)?)
    }

    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        OsFs.canonicalize(path)
    }

    fn copy(&self, from: &Path, to: &Path, len: u64) -> io::Result<()> {
        OsFs.copy(&self.inside(from)?, &self.inside(to)?, len)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        OsFs.rename(&self.inside(from)?, &self.inside(to)?)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        OsFs.remove_file(&self.inside(path)?)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        OsFs.create_dir(&self.inside(dir)?)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        OsFs.remove_dir(&self.inside(dir)?)
    }

    fn sync_dir(&self, _dir: &Path) -> io::Result<()> {
        Ok(())
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        OsFs.lock(&self.inside(path)?)
    }

    fn available(&self, _path: &Path) -> io::Result<u64> {
        OsFs.available(self.root.path())
    }
}

#[cfg(test)]
mod tests {
    use ottla_storage::fs::{read_small, write_atomically};

    use super::*;

    #[test]
    fn no_name_of_a_file_leads_to_the_original() {
        let home = tempfile::tempdir().unwrap();
        let data = home.path().join("data");
        let link = home.path().join("link");
        let original = data.join(METADATA_DIR).join("quorum-state");
        fs::create_dir_all(data.join(METADATA_DIR)).unwrap();
        fs::write(&original, "old").unwrap();
        std::os::unix::fs::symlink(&data, &link).unwrap();
        let upwards = PathBuf::from("/missing/../../../..").join(data.strip_prefix("/").unwrap());
        for name in [&data, &link, &upwards] {
            let copy = CopyFs::from_dirs(std::slice::from_ref(&link)).unwrap();
            let read = || read_small(&copy, &original, 10).unwrap().unwrap();
            assert_eq!(read(), b"old");
            write_atomically(&copy, &name.join(METADATA_DIR).join("quorum-state"), b"new").unwrap();
            assert_eq!(read(), b"new");
            copy.remove_dir(name).unwrap();
            assert_eq!(fs::read(&original).unwrap(), b"old");
        }
    }
}
