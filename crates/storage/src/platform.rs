//! What only Linux can do with files, each with a portable way beside it.
//!
//! The methods of [`Platform`] are the portable ways, which macOS uses, and `linux.rs` replaces them. With
//! `OTTLA_PORTABLE=1` in the environment Linux uses the portable ways too, so that they can be tested there.

use std::fs::{File, OpenOptions};
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::ops::{DerefMut, Range};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use nix::sys::resource::{Resource, getrlimit};

/// Bytes that a thread requests from the disk at a time, which cloud volumes count as one operation. The kernel's own
/// read-ahead starts small in each file, and would use up a volume's IOPS before its bandwidth.
pub const DISK_READ: u64 = 256 * 1024;

#[cfg(target_os = "linux")]
mod linux;

/// The environment variable that makes Linux use the portable ways, if it is `1`.
pub const PORTABLE_VARIABLE: &str = "OTTLA_PORTABLE";

/// Size of a huge page of memory, in bytes.
pub(crate) const HUGE_PAGE: usize = 2 << 20;

/// Bytes from the allocator, or from the operating system.
pub(crate) type Memory = Box<dyn DerefMut<Target = [u8]> + Send>;

/// How many descriptors this process may have. An operator can change that with `prlimit` while it runs.
pub fn descriptor_limit() -> usize {
    getrlimit(Resource::RLIMIT_NOFILE).map_or(usize::MAX, |(soft, _)| {
        usize::try_from(soft).unwrap_or(usize::MAX)
    })
}

/// Whether this process does without what only Linux has.
pub fn is_portable() -> bool {
    static SWITCH: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os(PORTABLE_VARIABLE).is_some_and(|value| value == "1"));
    !cfg!(target_os = "linux") || *SWITCH
}

/// The platform of this process.
pub fn current() -> &'static dyn Platform {
    #[cfg(target_os = "linux")]
    if !is_portable() {
        return &linux::Linux;
    }
    &Portable
}

/// The kinds of file systems that are treated differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileSystem {
    /// On a local disk: ext2 to ext4, XFS, Btrfs, F2FS.
    Local,
    /// In memory: tmpfs, ramfs.
    Memory,
    /// The writable layer of a container.
    Overlay,
    /// NFS.
    Nfs,
    /// Any other, or an unknown one.
    Other,
}

/// The calls that differ between operating systems.
pub trait Platform: Sync {
    /// The file system that contains a file or directory.
    fn file_system(&self, _file: &File) -> FileSystem {
        FileSystem::Other
    }

    /// Read from the page cache only.
    ///
    /// # Errors
    /// `WouldBlock` if the data is not there, `Unsupported` if the system cannot tell.
    fn read_cached(
        &self,
        _file: &File,
        _bufs: &mut [IoSliceMut<'_>],
        _at: u64,
    ) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Advise the kernel to drop `len` bytes at position `at` from the page cache, or all from there on. If it does not,
    /// memory is wasted, but nothing breaks.
    fn drop_pages(&self, _file: BorrowedFd<'_>, _at: u64, _len: Option<NonZeroU64>) {}

    /// Start reading `len` bytes at position `at` in as few requests as possible, if the system can. It may ignore what
    /// exceeds [`DISK_READ`].
    fn prefetch(&self, _file: BorrowedFd<'_>, _at: u64, _len: u64) {}

    /// Preallocate disk space without changing the length of the file, on file systems that gain from it.
    ///
    /// # Errors
    /// Also if it would take more than half of the free space. A call that fails keeps no space, and callers write
    /// without preallocation after any error.
    fn reserve(&self, _file: &File, _at: u64, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Whether [`Self::sync_file_system`] syncs all of the file system of `file`, and reports failed writes. If not,
    /// each file has to be synced.
    fn syncs_file_system(&self, _file: &File) -> bool {
        false
    }

    /// Whether [`Self::sync_file_system`] also reports that the file system could not commit its own log.
    fn reports_failed_commits(&self) -> bool {
        false
    }

    /// Sync the whole file system that contains `file`.
    fn sync_file_system(&self, _file: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Open a file whose writes bypass the page cache and are durable when they return. Their positions, lengths and
    /// memory must be aligned to the blocks of the disk. `None` if there are no such files here: write as usual, and
    /// call [`sync_data`].
    fn open_direct(&self, _options: &OpenOptions, _path: &Path) -> io::Result<Option<File>> {
        Ok(None)
    }

    /// Memory for direct writes, which the disk reads faster if it is in one piece. It has one huge page of 2 MiB, at its
    /// first address that is a multiple of that size. If the kernel has none to give, it uses small pages instead.
    fn huge_page(&self) -> Option<Memory> {
        None
    }

    /// Write as much of a `range` of `from` at the position of `to` as the disk takes straight from the page cache, without
    /// a copy. Returns the number of bytes; the caller copies the rest, and syncs.
    fn write_from_page_cache(
        &self,
        _from: BorrowedFd<'_>,
        _range: Range<u64>,
        _to: &File,
    ) -> io::Result<u64> {
        Ok(0)
    }

    /// A short path to the directory `dir`, for a socket in it.
    fn short_path(&self, dir: &Path) -> io::Result<ShortPath> {
        // Not in `TMPDIR`, which is long on macOS. Only its owner can replace a link in `/tmp`.
        let path = PathBuf::from(format!("/tmp/ottla-{}", uuid::Uuid::new_v4().simple()));
        std::os::unix::fs::symlink(std::path::absolute(dir)?, &path)?;
        Ok(ShortPath { path, dir: None })
    }
}

/// Has only the portable ways.
#[derive(Debug)]
pub struct Portable;

impl Platform for Portable {}

/// Another path to a directory, which ends when this is dropped.
#[derive(Debug)]
pub struct ShortPath {
    path: PathBuf,
    /// The descriptor that the path leads through. Without one the path is a link.
    dir: Option<File>,
}

impl AsRef<Path> for ShortPath {
    fn as_ref(&self) -> &Path {
        &self.path
    }
}

impl Drop for ShortPath {
    fn drop(&mut self) {
        if self.dir.is_none() {
            // A link that is left behind does no harm.
            drop(std::fs::remove_file(&self.path));
        }
    }
}

/// Make the data and the length of a file durable.
pub fn sync_data(file: &File) -> io::Result<()> {
    match cfg!(target_os = "macos") {
        true => sync_all(file),
        false => file.sync_data(),
    }
}

/// Make a file with all its metadata durable, or the entries of a directory.
#[cfg(not(target_os = "macos"))]
pub fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// Make a file with all its metadata durable, or the entries of a directory. The `fsync` of macOS leaves the data in the
/// cache of the drive, so it is used only where there is no `F_FULLFSYNC`, as on network shares.
#[cfg(target_os = "macos")]
pub fn sync_all(file: &File) -> io::Result<()> {
    use rustix::io::{Errno, retry_on_intr};

    match retry_on_intr(|| rustix::fs::fcntl_fullfsync(file)) {
        Err(Errno::NOTSUP | Errno::NOTTY) => Ok(retry_on_intr(|| rustix::fs::fsync(file))?),
        result => Ok(result?),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_path_leads_to_its_directory_until_it_is_dropped() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("d".repeat(200));
        std::fs::create_dir(&dir).unwrap();
        std::fs::write(dir.join("file"), "text").unwrap();
        for platform in [current(), &Portable] {
            let short = platform.short_path(&dir).unwrap();
            let file = short.as_ref().join("file");
            assert!(file.as_os_str().len() < 60, "{}", file.display());
            assert_eq!(std::fs::read(&file).unwrap(), b"text");
            drop(short);
            assert!(!file.exists());
            assert!(dir.join("file").exists());
        }
    }

    #[test]
    fn the_switch_chooses_the_platform() {
        let dir = tempfile::tempdir().unwrap();
        let short = current().short_path(dir.path()).unwrap();
        assert_eq!(short.as_ref().starts_with("/proc"), !is_portable());
    }
}
