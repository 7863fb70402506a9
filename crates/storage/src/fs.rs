//! File system abstraction. Tests use other implementations to simulate power failures, full disks and I/O errors.
//!
//! Data is durable only after an explicit sync: written bytes after [`File::sync_data`], and the creation, renaming or
//! deletion of a file after [`Fs::sync_dir`] of its directory. Nothing is buffered in the process.

use std::io::{self, IoSlice, IoSliceMut};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::Timestamp;

mod cached_read;
pub mod crash;
mod error;
pub mod fault;
mod file_system_sync;
mod loaded;
pub(crate) mod lock;
pub(crate) mod open_files;
pub mod os;
mod source;

pub use error::is_no_space;
pub(crate) use error::{is_out_of_descriptors, is_unreadable, unreachable_link};
pub(crate) use file_system_sync::FileSystemSync;
pub use os::OsFs;
pub use source::Source;

/// Permissions of new files.
const FILE_MODE: u32 = 0o600;

/// Maximum number of bytes in one write call. Larger writes are slower, because allocating large folios in the page
/// cache is expensive.
const MAX_WRITE: usize = 256 * 1024;

/// A file system.
pub trait Fs: Send + Sync {
    /// Open a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;
    /// Open an existing file for writes that bypass the page cache and are on disk when they return. Their position,
    /// length and address must be multiples of the disk's block size, or they fail with `InvalidInput`. `None` if the
    /// file system has no such writes.
    fn open_direct(&self, _path: &Path) -> io::Result<Option<Arc<dyn File>>> {
        Ok(None)
    }
    /// Open an existing file for reads that bypass the page cache, if the file system has such reads. Their position,
    /// length and address must be multiples of the disk's block size.
    fn open_uncached(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.open(path, OpenMode::Read)
    }
    /// Metadata of a file or directory, or `None` if it does not exist.
    fn stat(&self, path: &Path) -> io::Result<Option<Stat>>;
    /// List a directory, in no particular order. Names that are not UTF-8 are skipped, because the broker creates none.
    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>>;
    /// The target of the symbolic link at `path`, or `None` if it is not a symbolic link.
    fn read_link(&self, _path: &Path) -> io::Result<Option<PathBuf>> {
        Ok(None)
    }
    /// Create a symbolic link to `target`, which need not exist.
    fn symlink(&self, _target: &Path, _link: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// The absolute path without symbolic links. Two paths name the same existing file if these are equal.
    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        Ok(path.to_owned())
    }
    /// Give the file at `from` a second name. Symbolic links are followed.
    ///
    /// # Errors
    /// `CrossesDevices` if `to` is on another file system, `Unsupported` if this one has no hard links.
    fn hard_link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Whether the file at `path` exists and has a second name.
    fn has_hard_links(&self, _path: &Path) -> io::Result<bool> {
        Ok(false)
    }
    /// Copy the first `len` bytes of a file to a new one that has the same modification time.
    fn copy(&self, _from: &Path, _to: &Path, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Rename a file or directory atomically, replacing an existing one.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Delete a file.
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    /// Create a directory and its missing parents.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;
    /// Delete a directory and its contents. Symbolic links are deleted, but not their targets.
    fn remove_dir(&self, dir: &Path) -> io::Result<()>;
    /// Sync the entries of a directory.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Lock the lock file at `path` for this process. The lock is released when the guard is dropped or the process
    /// ends.
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError>;
    /// Free space on the file system that contains `path`, in bytes.
    fn available(&self, path: &Path) -> io::Result<u64>;
    /// Open the whole file system that contains `path`. `None` if it cannot be synced as a whole, or if such a sync
    /// does not report failed writes.
    fn whole(&self, _path: &Path) -> io::Result<Option<Box<dyn WholeFs>>> {
        Ok(None)
    }
    /// Size of the file system that contains `path`, in bytes.
    fn total(&self, _path: &Path) -> io::Result<u64> {
        Ok(u64::MAX)
    }
}

/// A whole file system.
pub trait WholeFs: Send + Sync {
    /// Sync all files and directories. Returns an error if any write to the file system, from any process, has failed
    /// since it was opened.
    fn sync_all(&self) -> io::Result<()>;
    /// Whether [`Self::sync_all`] also fails if the file system cannot write its own log, with the names and sizes of files.
    fn reports_all_errors(&self) -> bool {
        true
    }
    /// Whether the file at `path` is on this file system. Symbolic links and mount points may lead to another one.
    fn holds(&self, _path: &Path) -> io::Result<bool> {
        Ok(true)
    }
}

/// An open file. All methods are thread-safe.
pub trait File: Send + Sync {
    /// Read at most `buf.len()` bytes at position `at`. Returns the number of bytes read, which is 0 at the end of the
    /// file.
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize>;
    /// As [`Self::read_at`], but from the page cache only. Fails with `WouldBlock` if the thread would have to wait for
    /// the disk. It may read fewer bytes than the file has, but 0 only at its end.
    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize>;
    /// As [`Self::read_cached_at`], but fills `bufs` one after the other.
    fn read_cached_vectored_at(&self, bufs: &mut [IoSliceMut<'_>], at: u64) -> io::Result<usize> {
        let mut total = 0;
        for buf in bufs {
            match self.read_cached_at(buf, at + total as u64) {
                Ok(read) => {
                    total += read;
                    if read < buf.len() {
                        break;
                    }
                }
                Err(error) if total == 0 => return Err(error),
                Err(_) => break,
            }
        }
        Ok(total)
    }
    /// False if the file system does not support reads from the page cache only, so that [`Self::read_cached_at`]
    /// always fails with `WouldBlock`.
    fn tells_cached(&self) -> bool {
        true
    }
    /// Write the concatenated slices at position `at`. Returns the number of bytes written, which may be smaller than
    /// their length.
    fn write_vectored_at(&self, bufs: &[IoSlice<'_>], at: u64) -> io::Result<usize>;
    /// Sync the written data and the length.
    fn sync_data(&self) -> io::Result<()>;
    /// Sync the file for a caller that only wants to close it. If that fails, the file still has unsynced writes, and the
    /// next [`Self::sync_data`] returns the error.
    fn sync_to_close(&self) {}
    /// False if nothing was written through this descriptor since its last sync.
    fn may_have_unsynced_writes(&self) -> bool {
        true
    }
    /// Truncate the file, or extend it with zeros. Space preallocated after the end is released.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
    /// Whether the length is 0.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Preallocate disk space for `len` bytes at position `at`, without changing the length. If this fails, it keeps
    /// none, and may have released what earlier calls had preallocated. Nobody may write to the file meanwhile.
    fn reserve(&self, at: u64, len: u64) -> io::Result<()>;
    /// Set the modification time, if the file system has one.
    fn set_modified(&self, _at: Timestamp) -> io::Result<()> {
        Ok(())
    }
    /// Note that a scan of batch headers has read these bytes from disk.
    fn note_loaded(&self, _bytes: Range<u64>) {}
    /// Whether the latest such scans have loaded any of these bytes, which are about to be sent. They are in the page cache,
    /// but only because of this reader. They and all before them are then forgotten.
    fn take_loaded(&self, _bytes: Range<u64>) -> bool {
        false
    }
    /// Read an extended attribute into `value`, and return its length. Fails if the file has none that fits.
    fn read_attribute(&self, _name: &str, _value: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// Set an extended attribute. A power failure may bring back its earlier value, even after [`Self::sync_data`].
    fn write_attribute(&self, _name: &str, _value: &[u8]) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
    /// The file descriptor, for `sendfile`. `None` if this is not a file of the operating system.
    fn fd(&self) -> Option<BorrowedFd<'_>>;
}

/// A held lock.
pub trait LockGuard: Send + Sync {}

/// Why a file could not be locked.
#[derive(Debug, thiserror::Error)]
pub enum LockError {
    /// Another process holds the lock; with its id, if known.
    #[error("locked by another process")]
    Held(Option<u32>),
    /// The lock file cannot be used.
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Read an existing file.
    Read,
    /// Read and write an existing file.
    Write,
    /// Read and write; the file is created if it does not exist.
    Create,
    /// Read and write; the file is created, or truncated if it exists.
    Truncate,
}

/// Metadata of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    /// Whether it is a directory.
    pub is_dir: bool,
    /// Length in bytes.
    pub len: u64,
    /// When the content last changed.
    pub modified: Timestamp,
}

/// An entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The name, without the path.
    pub name: String,
    /// Type of the entry.
    pub kind: EntryKind,
    /// Whether it is a symbolic link.
    pub is_link: bool,
}

/// Type of a directory entry. Symbolic links are followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A file.
    File,
    /// A directory.
    Dir,
    /// A symbolic link with an unreachable target, for example because its disk is not mounted.
    BrokenLink,
}

/// Write all of `bufs` at position `at`, in pieces of at most 256 KiB. If this fails, part of the data may have been
/// written.
pub fn write_all_at(file: &dyn File, bufs: &[&[u8]], mut at: u64) -> io::Result<()> {
    let total: usize = bufs.iter().map(|buf| buf.len()).sum();
    let mut done = 0;
    while done < total {
        let written = file.write_vectored_at(&window(bufs, done), at)?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        done += written;
        at += written as u64;
    }
    Ok(())
}

/// The slices without their first `skip` bytes, limited to [`MAX_WRITE`] bytes.
fn window<'a>(bufs: &[&'a [u8]], mut skip: usize) -> Vec<IoSlice<'a>> {
    let mut room = MAX_WRITE;
    let mut slices = Vec::with_capacity(bufs.len());
    for buf in bufs {
        let rest = buf.get(skip..).unwrap_or_default();
        skip = skip.saturating_sub(buf.len());
        let piece = &rest[..rest.len().min(room)];
        room -= piece.len();
        if !piece.is_empty() {
            slices.push(IoSlice::new(piece));
        }
    }
    slices
}

/// Fill `buf` from position `at`. Returns the number of bytes read, which is smaller than `buf` only at the end of the
/// file.
pub fn read_up_to(file: &dyn File, buf: &mut [u8], at: u64) -> io::Result<usize> {
    read_up_to_via(Source::Disk, file, buf, at)
}

/// As [`read_up_to`], but reads from `source` only.
pub(crate) fn read_up_to_via(
    source: Source,
    file: &dyn File,
    buf: &mut [u8],
    at: u64,
) -> io::Result<usize> {
    let mut filled = 0;
    while filled < buf.len() {
        match source.read_at(file, &mut buf[filled..], at + filled as u64)? {
            0 => break,
            read => filled += read,
        }
    }
    Ok(filled)
}

/// Read a whole file, or return `None` if it does not exist. It is an error if the file is larger than `limit`, or if
/// it is a symbolic link with an unreachable target, which probably exists on a disk that is not mounted.
pub fn read_small(fs: &dyn Fs, path: &Path, limit: usize) -> io::Result<Option<Vec<u8>>> {
    let file = match fs.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return match fs.read_link(path) {
                Ok(Some(_)) => Err(unreachable_link(path)),
                _ => Ok(None),
            };
        }
        Err(error) => return Err(error),
    };
    let len = usize::try_from(file.len()?).unwrap_or(usize::MAX);
    if len > limit {
        let what = format!("{} is {len} bytes, more than {limit}", path.display());
        return Err(io::Error::new(io::ErrorKind::InvalidData, what));
    }
    let mut bytes = vec![0; len];
    let read = read_up_to(&*file, &mut bytes, 0)?;
    bytes.truncate(read);
    Ok(Some(bytes))
}

/// Create a directory and sync its parent.
pub(crate) fn create_durably(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    if fs.stat(dir)?.is_some_and(|stat| stat.is_dir) {
        return Ok(());
    }
    fs.create_dir(dir)?;
    fs.sync_dir(dir.parent().unwrap_or(Path::new("")))
}

/// Replace a small file atomically: after a crash it has either the old or the new content. As in Kafka's
/// `CheckpointFile`, this writes and syncs `<name>.tmp`, renames it and syncs the directory.
pub fn write_atomically(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let temporary = temporary(path);
    let file = fs.open(&temporary, OpenMode::Truncate)?;
    write_all_at(&*file, &[bytes], 0)?;
    file.sync_data()?;
    drop(file);
    fs.rename(&temporary, path)?;
    fs.sync_dir(path.parent().unwrap_or(Path::new("")))
}

/// Path of the temporary file for an atomic replacement of `path`.
pub(crate) fn temporary(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    PathBuf::from(name)
}

/// Open a file if it exists.
pub(crate) fn open_if_exists(
    fs: &dyn Fs,
    path: &Path,
    mode: OpenMode,
) -> io::Result<Option<Arc<dyn File>>> {
    match fs.open(path, mode) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        file => file.map(Some),
    }
}

/// Delete a file if it exists.
pub fn remove_if_exists(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    match fs.remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// Size of the files in a directory, in bytes.
pub(crate) fn size_of_dir(fs: &dyn Fs, dir: &Path) -> u64 {
    let entries = fs.list(dir).unwrap_or_default();
    let stats = (entries.iter()).filter_map(|entry| fs.stat(&dir.join(&entry.name)).ok()?);
    stats.filter(|stat| !stat.is_dir).map(|stat| stat.len).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_write_is_split_and_written_completely() {
        let dir = tempfile::tempdir().unwrap();
        let file = OsFs.open(&dir.path().join("f"), OpenMode::Create).unwrap();
        let head = vec![1; 61];
        let body: Vec<u8> = (0..700_000).map(|i| i as u8).collect();
        assert_eq!(window(&[&head, &body], 0).len(), 2);
        assert_eq!(window(&[&head, &body], 61)[0].len(), MAX_WRITE);
        write_all_at(&*file, &[&head, &body], 5).unwrap();
        let mut read = vec![0; 5 + 61 + body.len() + 10];
        let len = read_up_to(&*file, &mut read, 0).unwrap();
        assert_eq!(&read[..len], [&[0; 5][..], &head, &body].concat());
    }

    #[test]
    fn a_small_file_is_replaced_atomically_and_limited_in_size() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("checkpoint");
        assert_eq!(read_small(&OsFs, &path, 10).unwrap(), None);
        write_atomically(&OsFs, &path, b"one").unwrap();
        write_atomically(&OsFs, &path, b"three").unwrap();
        assert_eq!(read_small(&OsFs, &path, 10).unwrap().unwrap(), b"three");
        assert!(read_small(&OsFs, &path, 4).is_err());
        let names = OsFs.list(dir.path()).unwrap();
        assert_eq!(names.len(), 1, "{names:?}");
    }
}
