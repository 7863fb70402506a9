//! Implementation of the file system traits for the operating system.
//!
//! Only the user of the broker can read what it creates, because that holds the data and the keys of all users. What exists
//! keeps its permissions.

use std::fs;
use std::io::{self, IoSlice, IoSliceMut, Read};
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, UNIX_EPOCH};

use nix::sys::time::TimeSpec;
use ottla_protocol::ids::Timestamp;
use rustix::fs::{AtFlags, CWD, XattrFlags, fgetxattr, fsetxattr};
use rustix::io::Errno;

use super::FILE_MODE;
use super::cached_read;
use super::error::at_path;
use super::loaded::Loaded;
use super::open_files::making_room;
use super::{Entry, EntryKind, File, Fs, LockError, LockGuard, OpenMode, Stat, WholeFs, lock};
use crate::lock::lock;
use crate::platform::{self, FileSystem};

/// Permissions of new directories.
const DIR_MODE: u32 = 0o700;

/// A longer file is copied in pieces of this size, each of which is written to disk and dropped from the page cache.
/// Otherwise it would displace data that is in use, and other writes would wait for it.
const COPY_CHUNK: u64 = 32 << 20;

/// The file system of the operating system.
#[derive(Clone, Copy, Debug, Default)]
pub struct OsFs;

/// Call `open`, which needs a descriptor for `path`.
fn opening<T>(path: &Path, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
    making_room(open).map_err(|error| at_path(error, path))
}

fn open_direct(options: &fs::OpenOptions, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
    let file = opening(path, || platform::current().open_direct(options, path))?;
    Ok(file.map(|file| wrap(file, Some(path))))
}

impl Fs for OsFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options
            .read(true)
            .write(mode != OpenMode::Read)
            .create(matches!(mode, OpenMode::Create | OpenMode::Truncate))
            .truncate(mode == OpenMode::Truncate)
            .mode(FILE_MODE);
        opening(path, || options.open(path)).map(|file| wrap(file, Some(path)))
    }

    fn open_direct(&self, path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        open_direct(fs::OpenOptions::new().write(true), path)
    }

    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let direct = open_direct(fs::OpenOptions::new().read(true), path)?;
        direct.map_or_else(|| self.open(path, OpenMode::Read), Ok)
    }

    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        let metadata = match fs::metadata(path) {
            Ok(metadata) => metadata,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(at_path(error, path)),
        };
        let modified = metadata.modified()?.duration_since(UNIX_EPOCH);
        Ok(Some(Stat {
            is_dir: metadata.is_dir(),
            len: metadata.len(),
            modified: Timestamp(modified.map_or(0, |since| since.as_millis() as i64)),
        }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        let mut entries = Vec::new();
        for entry in opening(dir, || fs::read_dir(dir))? {
            let entry = entry?;
            if let Ok(name) = entry.file_name().into_string() {
                let kind = entry.file_type()?;
                let is_link = kind.is_symlink();
                let kind = if is_link {
                    target_kind(&entry.path())
                } else if kind.is_dir() {
                    EntryKind::Dir
                } else {
                    EntryKind::File
                };
                entries.push(Entry {
                    name,
                    kind,
                    is_link,
                });
            }
        }
        Ok(entries)
    }

    fn read_link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        match fs::read_link(path) {
            Ok(target) => Ok(Some(target)),
            // The file is not a symbolic link.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => Ok(None),
            Err(error) => Err(at_path(error, path)),
        }
    }

    fn symlink(&self, target: &Path, link: &Path) -> io::Result<()> {
        std::os::unix::fs::symlink(target, link).map_err(|error| at_path(error, link))
    }

    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        fs::canonicalize(path).map_err(|error| at_path(error, path))
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        let linked = rustix::fs::linkat(CWD, from, CWD, to, AtFlags::SYMLINK_FOLLOW);
        linked.map_err(|errno| match errno {
            // The answers of file systems without hard links.
            Errno::PERM | Errno::NOTSUP => io::ErrorKind::Unsupported.into(),
            errno => at_path(errno.into(), to),
        })
    }

    fn has_hard_links(&self, path: &Path) -> io::Result<bool> {
        match fs::metadata(path) {
            Ok(metadata) => Ok(metadata.nlink() > 1),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(at_path(error, path)),
        }
    }

    fn copy(&self, from: &Path, to: &Path, len: u64) -> io::Result<()> {
        let source = opening(from, || fs::File::open(from))?;
        let modified = source.metadata()?.modified()?;
        let mut options = fs::OpenOptions::new();
        options.write(true).create_new(true).mode(FILE_MODE);
        let mut copy = opening(to, || options.open(to))?;
        let mut copied = 0;
        while copied < len {
            // The kernel copies the data, or shares it if the file system can.
            let mut chunk = (&source).take(COPY_CHUNK.min(len - copied));
            match io::copy(&mut chunk, &mut copy).map_err(|error| at_path(error, to))? {
                0 => return Err(at_path(io::ErrorKind::UnexpectedEof.into(), from)),
                bytes => copied += bytes,
            }
            if len > COPY_CHUNK {
                platform::sync_data(&copy).map_err(|error| at_path(error, to))?;
                platform::current().drop_pages(copy.as_fd(), 0, None);
            }
        }
        copy.set_modified(modified)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to).map_err(|error| at_path(error, from))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path).map_err(|error| at_path(error, path))
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let mut builder = fs::DirBuilder::new();
        builder.recursive(true).mode(DIR_MODE);
        builder.create(dir).map_err(|error| at_path(error, dir))
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        fs::remove_dir_all(dir).map_err(|error| at_path(error, dir))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let dir = if dir.as_os_str().is_empty() {
            Path::new(".")
        } else {
            dir
        };
        let opened = opening(dir, || fs::File::open(dir))?;
        platform::sync_all(&opened)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        Ok(Box::new(lock::take(path)?))
    }

    fn available(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path).map_err(|error| at_path(error.into(), path))?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn whole(&self, path: &Path) -> io::Result<Option<Box<dyn WholeFs>>> {
        let dir = opening(path, || fs::File::open(path))?;
        let known = platform::current().syncs_file_system(&dir);
        Ok(known.then(|| Box::new(OsWholeFs(dir)) as _))
    }

    fn total(&self, path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path).map_err(|error| at_path(error.into(), path))?;
        Ok(stat.f_blocks.saturating_mul(stat.f_frsize))
    }
}

/// A file that is open already.
pub fn from_std(file: fs::File) -> Arc<dyn File> {
    wrap(file, None)
}

fn wrap(file: fs::File, path: Option<&Path>) -> Arc<dyn File> {
    Arc::new(OsFile {
        file,
        path: path.map(Box::from),
        without_nowait: OnceLock::new(),
        has_unsynced_writes: AtomicBool::new(false),
        unreported: Mutex::default(),
        loaded: Loaded::default(),
    })
}

/// Type of the target of a symbolic link.
fn target_kind(link: &Path) -> EntryKind {
    match fs::metadata(link) {
        Ok(target) if target.is_dir() => EntryKind::Dir,
        Ok(_) => EntryKind::File,
        Err(_) => EntryKind::BrokenLink,
    }
}

/// A whole file system, represented by any open file on it.
struct OsWholeFs(fs::File);

impl WholeFs for OsWholeFs {
    fn sync_all(&self) -> io::Result<()> {
        let platform = platform::current();
        platform.sync_file_system(&self.0)?;
        if !platform.reports_failed_commits() {
            // A file system that could not commit its log takes no further change, so one more shows the failure.
            nix::sys::stat::futimens(&self.0, &TimeSpec::UTIME_NOW, &TimeSpec::UTIME_NOW)?;
        }
        // An ext4 without a journal of its own writes the last inodes after it has flushed the cache of the disk.
        platform::sync_all(&self.0)
    }

    fn holds(&self, path: &Path) -> io::Result<bool> {
        let file = fs::metadata(path).map_err(|error| at_path(error, path))?;
        Ok(file.dev() == self.0.metadata()?.dev())
    }
}

struct OsFile {
    file: fs::File,
    /// Its name when it was opened, for the errors of reads.
    path: Option<Box<Path>>,
    /// Set if reads from the page cache only are not supported, as on overlayfs, tmpfs and macOS: whether it is an
    /// in-memory file system.
    without_nowait: OnceLock<bool>,
    has_unsynced_writes: AtomicBool,
    /// The error of [`File::sync_to_close`], which holds this lock while it syncs. The kernel reports a failed write once.
    unreported: Mutex<Option<io::Error>>,
    loaded: Loaded,
}

impl OsFile {
    /// A write is noted when it has ended, because a sync that has begun meanwhile may not cover it.
    fn after_write<T>(&self, result: io::Result<T>) -> io::Result<T> {
        self.has_unsynced_writes.store(true, Ordering::Relaxed);
        result
    }

    fn sync(&self) -> io::Result<()> {
        self.has_unsynced_writes.store(false, Ordering::Relaxed);
        platform::sync_data(&self.file).or_else(|error| {
            // Linux keeps the pages that it could not write, as if they were on disk. A restarted broker would append
            // behind them, and lose those records too.
            platform::current().drop_pages(self.file.as_fd(), 0, None);
            self.after_write(Err(error))
        })
    }

    fn read_without_nowait(
        &self,
        in_memory: bool,
        bufs: &mut [IoSliceMut<'_>],
        at: u64,
    ) -> io::Result<usize> {
        match in_memory {
            true => Ok(rustix::io::preadv(&self.file, bufs, at)?),
            false => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn is_in_memory(&self) -> bool {
        platform::current().file_system(&self.file) == FileSystem::Memory
    }
}

impl File for OsFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        loop {
            match (self.file.read_at(buf, at), &self.path) {
                (Err(error), _) if error.kind() == io::ErrorKind::Interrupted => {}
                (Err(error), Some(path)) => return Err(at_path(error, path)),
                (result, _) => return result,
            }
        }
    }

    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.read_cached_vectored_at(&mut [IoSliceMut::new(buf)], at)
    }

    fn read_cached_vectored_at(&self, bufs: &mut [IoSliceMut<'_>], at: u64) -> io::Result<usize> {
        if let Some(in_memory) = self.without_nowait.get() {
            return self.read_without_nowait(*in_memory, bufs, at);
        }
        match platform::current().read_cached(&self.file, bufs, at) {
            Err(error) if error.kind() == io::ErrorKind::Unsupported => {
                let in_memory = *self.without_nowait.get_or_init(|| self.is_in_memory());
                self.read_without_nowait(in_memory, bufs, at)
            }
            read => cached_read::checked(self, at, bufs.iter().map(|buf| buf.len()).sum(), read?),
        }
    }

    fn tells_cached(&self) -> bool {
        self.without_nowait.get().is_none_or(|in_memory| *in_memory)
    }

    fn write_vectored_at(&self, bufs: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
        loop {
            match rustix::io::pwritev(&self.file, bufs, at) {
                Err(Errno::INTR) => {}
                result => return self.after_write(result.map_err(io::Error::from)),
            }
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        let synced = self.sync();
        let unreported = lock(&self.unreported).take();
        unreported.map_or(synced, |error| self.after_write(Err(error)))
    }

    fn sync_to_close(&self) {
        let mut unreported = lock(&self.unreported);
        if unreported.is_none() {
            *unreported = self.sync().err();
        }
    }

    fn may_have_unsynced_writes(&self) -> bool {
        self.has_unsynced_writes.load(Ordering::Relaxed)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.after_write(self.file.set_len(len))
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_modified(&self, at: Timestamp) -> io::Result<()> {
        let since = Duration::from_millis(u64::try_from(at.0).unwrap_or(0));
        self.file.set_modified(UNIX_EPOCH + since)
    }

    fn reserve(&self, at: u64, len: u64) -> io::Result<()> {
        platform::current().reserve(&self.file, at, len)
    }

    fn note_loaded(&self, bytes: Range<u64>) {
        self.loaded.note(bytes);
    }

    fn take_loaded(&self, bytes: Range<u64>) -> bool {
        self.loaded.take(bytes)
    }

    fn read_attribute(&self, name: &str, value: &mut [u8]) -> io::Result<usize> {
        Ok(fgetxattr(&self.file, name, value)?)
    }

    fn write_attribute(&self, name: &str, value: &[u8]) -> io::Result<()> {
        Ok(fsetxattr(&self.file, name, value, XattrFlags::empty())?)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.file.as_fd())
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::skip;

    use super::*;

    #[test]
    fn cached_reads_do_not_block_if_the_file_system_does_not_support_them() {
        // Like overlayfs, procfs does not support `RWF_NOWAIT`.
        let path = match platform::is_portable() {
            true => "/etc/hosts",
            false => "/proc/self/stat",
        };
        let file = OsFs.open(Path::new(path), OpenMode::Read).unwrap();
        for _ in 0..2 {
            let error = file.read_cached_at(&mut [0], 0).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
            assert!(!file.tells_cached());
        }
        assert_eq!(file.read_at(&mut [0], 0).unwrap(), 1);
    }

    #[test]
    fn a_failed_read_names_its_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = OsFs.open(dir.path(), OpenMode::Read).unwrap();
        let error = file.read_at(&mut [0], 0).unwrap_err().to_string();
        assert!(error.starts_with(dir.path().to_str().unwrap()), "{error}");
    }

    #[test]
    fn the_next_sync_reports_that_a_sync_to_close_has_failed() {
        // A pipe cannot be synced.
        let (_, pipe) = io::pipe().unwrap();
        let mut file = OsFile {
            file: std::os::fd::OwnedFd::from(pipe).into(),
            path: None,
            without_nowait: OnceLock::new(),
            has_unsynced_writes: AtomicBool::new(true),
            unreported: Mutex::default(),
            loaded: Loaded::default(),
        };
        file.sync_to_close();
        file.file = tempfile::tempfile().unwrap();
        file.sync_to_close();
        assert!(file.may_have_unsynced_writes());
        assert!(file.sync_data().is_err());
        assert!(file.may_have_unsynced_writes());
    }

    #[test]
    fn only_new_files_and_directories_are_made_private() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        let mode = |name| fs::metadata(path(name)).unwrap().mode() & 0o777;
        OsFs.create_dir(&path("new/inner")).unwrap();
        OsFs.open(&path("new/file"), OpenMode::Create).unwrap();
        drop(OsFs.lock(&path("new/.lock")));
        assert_eq!(["new", "new/inner"].map(mode), [0o700; 2]);
        assert_eq!(["new/file", "new/.lock"].map(mode), [0o600; 2]);

        for (name, mode) in [("new/inner", 0o750), ("new/file", 0o640)] {
            let open = std::os::unix::fs::PermissionsExt::from_mode(mode);
            fs::set_permissions(path(name), open).unwrap();
        }
        OsFs.create_dir(&path("new/inner")).unwrap();
        OsFs.open(&path("new/file"), OpenMode::Truncate).unwrap();
        assert_eq!(["new/inner", "new/file"].map(mode), [0o750, 0o640]);
    }

    #[test]
    fn files_of_a_tmpfs_are_in_memory() {
        let (Ok(dir), false) = (tempfile::tempdir_in("/dev/shm"), platform::is_portable()) else {
            return skip("Linux with a tmpfs at /dev/shm");
        };
        let file = OsFs.open(&dir.path().join("f"), OpenMode::Create).unwrap();
        file.write_vectored_at(&[IoSlice::new(b"abc")], 0).unwrap();
        let mut read = [0; 3];
        assert_eq!(file.read_cached_at(&mut read, 0).unwrap(), 3);
        assert!(file.tells_cached());
        assert_eq!(&read, b"abc");
    }

    #[test]
    fn a_preallocation_that_does_not_fit_takes_nothing() {
        let dir = tempfile::tempdir().unwrap();
        let file = OsFs.open(&dir.path().join("f"), OpenMode::Create).unwrap();
        let too_much = 2 * OsFs.total(dir.path()).unwrap();
        assert!(file.reserve(0, too_much).is_err());
        assert_eq!(fs::metadata(dir.path().join("f")).unwrap().blocks(), 0);
    }

    #[test]
    fn space_preallocated_after_the_end_is_released() {
        let dir = tempfile::tempdir().unwrap();
        let file = OsFs.open(&dir.path().join("f"), OpenMode::Create).unwrap();
        if file.reserve(0, 1 << 20).is_err() {
            return skip("a file system that preallocates");
        }
        assert_eq!(file.len().unwrap(), 0);
        file.set_len(0).unwrap();
        let blocks = fs::metadata(dir.path().join("f")).unwrap().blocks();
        assert_eq!(blocks, 0);
    }
}
