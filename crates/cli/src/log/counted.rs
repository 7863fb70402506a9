//! Shows how far the reading of log files is: the file system of the operating system with a counter, and a thread that
//! shows it.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::Duration;

use ottla_storage::fs::{Entry, EntryKind, File, Fs, LockError, LockGuard, OpenMode, OsFs, Stat};

use super::super::progress::Progress;

const INTERVAL: Duration = Duration::from_millis(200);

/// Run `work`, which reads the files in `paths`. Its progress is on standard error if `wanted` is set and that is a terminal.
pub fn with_progress<T>(paths: &[PathBuf], wanted: bool, work: impl FnOnce(&dyn Fs) -> T) -> T {
    let mut progress = Progress::new(wanted);
    if !progress.is_enabled() {
        return work(&OsFs);
    }
    let total = paths.iter().map(|path| size(path, 0)).sum();
    let read = Arc::new(AtomicU64::new(0));
    let (done, is_done) = channel::<()>();
    std::thread::scope(|scope| {
        let counter = Arc::clone(&read);
        scope.spawn(move || {
            while is_done.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let bytes = counter.load(Ordering::Relaxed);
                progress.show(0, bytes, Some((bytes, total)));
            }
        });
        let outcome = work(&CountedFs { read });
        drop(done);
        outcome
    })
}

/// Bytes in the files at `path`: of a data directory those of its logs.
fn size(path: &Path, depth: usize) -> u64 {
    /// Data directories have partition directories, and these have files.
    const MAX_DEPTH: usize = 2;
    let Ok(Some(stat)) = OsFs.stat(path) else {
        return 0;
    };
    if !stat.is_dir {
        return stat.len;
    }
    let entries = match depth < MAX_DEPTH {
        true => OsFs.list(path).unwrap_or_default(),
        false => Vec::new(),
    };
    let readable = entries
        .iter()
        .filter(|entry| entry.kind != EntryKind::BrokenLink);
    readable
        .map(|entry| size(&path.join(&entry.name), depth + 1))
        .sum()
}

/// The file system of the operating system; `read` counts the bytes that were read.
struct CountedFs {
    read: Arc<AtomicU64>,
}

struct CountedFile {
    file: Arc<dyn File>,
    read: Arc<AtomicU64>,
}

impl Fs for CountedFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(CountedFile {
            file: OsFs.open(path, mode)?,
            read: Arc::clone(&self.read),
        }))
    }
    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        OsFs.stat(path)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        OsFs.list(dir)
    }
    fn read_link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        OsFs.read_link(path)
    }
    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        OsFs.canonicalize(path)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        OsFs.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        OsFs.remove_file(path)
    }
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        OsFs.create_dir(dir)
    }
    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        OsFs.remove_dir(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        OsFs.sync_dir(dir)
    }
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        OsFs.lock(path)
    }
    fn available(&self, path: &Path) -> io::Result<u64> {
        OsFs.available(path)
    }
}

impl File for CountedFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        let len = self.file.read_at(buf, at)?;
        self.read.fetch_add(len as u64, Ordering::Relaxed);
        Ok(len)
    }
    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_cached_at(buf, at)
    }
    fn write_vectored_at(&self, bufs: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
        self.file.write_vectored_at(bufs, at)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn reserve(&self, at: u64, len: u64) -> io::Result<()> {
        self.file.reserve(at, len)
    }
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.file.fd()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_read_is_counted_against_the_files() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("t-0")).unwrap();
        let file = dir.path().join("t-0/00000000000000000000.log");
        std::fs::write(&file, [1; 1000]).unwrap();
        assert_eq!(size(dir.path(), 0), 1000);
        let read = Arc::new(AtomicU64::new(0));
        let counted = CountedFs {
            read: Arc::clone(&read),
        };
        let opened = counted.open(&file, OpenMode::Read).unwrap();
        assert_eq!(opened.read_at(&mut [0; 600], 500).unwrap(), 500);
        assert_eq!(read.load(Ordering::Relaxed), 500);
    }
}
