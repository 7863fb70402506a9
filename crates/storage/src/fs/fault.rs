//! A file system that fails or blocks selected calls. For tests.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

use ottla_protocol::ids::Timestamp;

use super::{Entry, File, Fs, LockError, LockGuard, OpenMode, Stat, WholeFs, cached_read};
use crate::lock::lock;

/// How a call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The call fails with this error and has no effect.
    Error(io::ErrorKind),
    /// A sync fails with this error and syncs nothing; other calls succeed.
    FailedSync(io::ErrorKind),
    /// A write writes half of its bytes and returns their number; other calls succeed.
    ShortWrite,
    /// A write writes half of its bytes, and the following calls fail with this error.
    TornWrite(io::ErrorKind),
}

/// A file system in which a given range of changes fails.
#[derive(Clone)]
pub struct FaultFs {
    inner: Arc<dyn Fs>,
    plan: Arc<Plan>,
}

struct Plan {
    fault: Fault,
    /// Number of changes so far.
    calls: AtomicU64,
    /// The first change that fails, and the first that succeeds again.
    from: AtomicU64,
    to: AtomicU64,
    /// Only changes below this directory are counted and fail.
    below: Mutex<PathBuf>,
    /// Opening a file below this directory blocks.
    held: Mutex<Option<PathBuf>>,
    released: Condvar,
    /// Number of following syncs that fail.
    failing_syncs: AtomicU64,
    /// Number of following reads from the page cache that succeed.
    cached: AtomicU64,
    /// Unless it is 0, the most bytes that a read from the page cache returns.
    short_reads: AtomicUsize,
    /// Number of calls that may have waited for a disk read.
    waits: AtomicU64,
    /// Number of bytes that these calls have asked for.
    awaited_bytes: AtomicU64,
}

impl FaultFs {
    /// Wrap `inner`. Calls selected later fail with `fault`.
    pub fn new(inner: Arc<dyn Fs>, fault: Fault) -> Self {
        Self {
            inner,
            plan: Arc::new(Plan {
                fault,
                calls: AtomicU64::new(0),
                from: AtomicU64::new(u64::MAX),
                to: AtomicU64::new(u64::MAX),
                below: Mutex::default(),
                held: Mutex::default(),
                released: Condvar::new(),
                failing_syncs: AtomicU64::new(0),
                cached: AtomicU64::new(u64::MAX),
                short_reads: AtomicUsize::new(0),
                waits: AtomicU64::new(0),
                awaited_bytes: AtomicU64::new(0),
            }),
        }
    }

    /// Let `count` changes fail after `n` more successful ones.
    pub fn fail_at(&self, n: u64, count: u64) {
        let from = self.calls() + n;
        self.plan
            .to
            .store(from.saturating_add(count), Ordering::SeqCst);
        self.plan.from.store(from, Ordering::SeqCst);
    }

    /// Count changes below `dir` only, and let only these fail, as if it were on a separate disk.
    pub fn only_below(&self, dir: &Path) {
        *self.plan.below() = dir.to_owned();
    }

    /// Let all changes succeed again.
    pub fn heal(&self) {
        self.plan.from.store(u64::MAX, Ordering::SeqCst);
    }

    /// Let the next `count` syncs fail, regardless of other calls in between.
    pub fn fail_syncs(&self, count: u64) {
        self.plan.failing_syncs.store(count, Ordering::SeqCst);
    }

    /// Block every call that opens a file below `dir` until [`Self::release`], or until another directory is held.
    pub fn hold(&self, dir: &Path) {
        *self.plan.held() = Some(dir.to_owned());
        self.plan.released.notify_all();
    }

    /// Let only the next `count` reads from the page cache succeed.
    pub fn cache(&self, count: u64) {
        self.plan.cached.store(count, Ordering::SeqCst);
    }

    /// Let the system under this file system behave like Linux 5.10: a read from the page cache returns at most `bytes`, and
    /// 0 instead of an error if the data is not there. With 0, it behaves like later versions again.
    pub fn shorten_cached_reads(&self, bytes: usize) {
        self.plan.short_reads.store(bytes, Ordering::SeqCst);
    }

    /// Number of calls so far that may have waited for a disk read: opening files, and reading their metadata or data.
    pub fn waits(&self) -> u64 {
        self.plan.waits.load(Ordering::SeqCst)
    }

    /// Number of bytes that the reads among [`Self::waits`] have asked for.
    pub fn awaited_bytes(&self) -> u64 {
        self.plan.awaited_bytes.load(Ordering::SeqCst)
    }

    /// Unblock the calls blocked by [`Self::hold`].
    pub fn release(&self) {
        *self.plan.held() = None;
        self.plan.released.notify_all();
    }

    /// Number of changes so far, including failed ones.
    pub fn calls(&self) -> u64 {
        self.plan.calls.load(Ordering::SeqCst)
    }
}

impl Plan {
    fn below(&self) -> MutexGuard<'_, PathBuf> {
        lock(&self.below)
    }

    fn held(&self) -> MutexGuard<'_, Option<PathBuf>> {
        lock(&self.held)
    }

    fn wait_while_held(&self, path: &Path) {
        let is_held =
            |held: &mut Option<PathBuf>| held.as_ref().is_some_and(|dir| path.starts_with(dir));
        drop(self.released.wait_while(self.held(), is_held));
    }

    /// Count a change of `path`, and return its fault if it must fail.
    fn next(&self, path: &Path) -> Option<Fault> {
        if !path.starts_with(&*self.below()) {
            return None;
        }
        let call = self.calls.fetch_add(1, Ordering::SeqCst);
        let faulty = self.from.load(Ordering::SeqCst)..self.to.load(Ordering::SeqCst);
        let fault = match self.fault {
            Fault::TornWrite(kind) if call > faulty.start => Fault::Error(kind),
            fault => fault,
        };
        faulty.contains(&call).then_some(fault)
    }

    fn check_sync(&self, path: &Path) -> io::Result<()> {
        let decrement = |count: u64| count.checked_sub(1);
        let failing = &self.failing_syncs;
        if (failing.try_update(Ordering::SeqCst, Ordering::SeqCst, decrement)).is_ok() {
            return Err(io::ErrorKind::Other.into());
        }
        match self.next(path) {
            None | Some(Fault::ShortWrite) => Ok(()),
            Some(Fault::Error(kind) | Fault::TornWrite(kind) | Fault::FailedSync(kind)) => {
                Err(kind.into())
            }
        }
    }

    /// As [`Self::next`], for changes other than writes and syncs.
    fn check(&self, path: &Path) -> io::Result<()> {
        match self.next(path) {
            None | Some(Fault::ShortWrite | Fault::FailedSync(_)) => Ok(()),
            Some(Fault::Error(kind) | Fault::TornWrite(kind)) => Err(kind.into()),
        }
    }
}

impl Fs for FaultFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        self.plan.waits.fetch_add(1, Ordering::SeqCst);
        self.plan.wait_while_held(path);
        if matches!(mode, OpenMode::Create | OpenMode::Truncate) {
            self.plan.check(path)?;
        }
        Ok(Arc::new(FaultFile {
            path: path.to_owned(),
            inner: self.inner.open(path, mode)?,
            plan: Arc::clone(&self.plan),
        }))
    }

    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        self.plan.waits.fetch_add(1, Ordering::SeqCst);
        self.inner.stat(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.inner.list(dir)
    }

    fn read_link(&self, path: &Path) -> io::Result<Option<PathBuf>> {
        self.inner.read_link(path)
    }

    fn symlink(&self, target: &Path, link: &Path) -> io::Result<()> {
        self.plan.check(link)?;
        self.inner.symlink(target, link)
    }

    fn canonicalize(&self, path: &Path) -> io::Result<PathBuf> {
        self.inner.canonicalize(path)
    }

    fn hard_link(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.plan.check(to)?;
        self.inner.hard_link(from, to)
    }

    fn has_hard_links(&self, path: &Path) -> io::Result<bool> {
        self.inner.has_hard_links(path)
    }

    fn copy(&self, from: &Path, to: &Path, len: u64) -> io::Result<()> {
        self.plan.check(to)?;
        self.inner.copy(from, to, len)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.plan.check(from)?;
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.plan.check(path)?;
        self.inner.remove_file(path)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.plan.check(dir)?;
        self.inner.create_dir(dir)
    }

    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.plan.check(dir)?;
        self.inner.remove_dir(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.plan.check(dir)?;
        self.inner.sync_dir(dir)
    }

    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        self.inner.lock(path)
    }

    fn available(&self, path: &Path) -> io::Result<u64> {
        self.inner.available(path)
    }

    fn whole(&self, path: &Path) -> io::Result<Option<Box<dyn WholeFs>>> {
        let whole = self.inner.whole(path)?;
        Ok(whole.map(|inner| {
            Box::new(FaultWholeFs {
                path: path.to_owned(),
                inner,
                plan: Arc::clone(&self.plan),
            }) as _
        }))
    }

    fn total(&self, path: &Path) -> io::Result<u64> {
        self.inner.total(path)
    }
}

struct FaultWholeFs {
    path: PathBuf,
    inner: Box<dyn WholeFs>,
    plan: Arc<Plan>,
}

impl WholeFs for FaultWholeFs {
    fn sync_all(&self) -> io::Result<()> {
        self.plan.check_sync(&self.path)?;
        self.inner.sync_all()
    }

    fn holds(&self, path: &Path) -> io::Result<bool> {
        self.inner.holds(path)
    }
}

struct FaultFile {
    path: PathBuf,
    inner: Arc<dyn File>,
    plan: Arc<Plan>,
}

impl File for FaultFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.plan.waits.fetch_add(1, Ordering::SeqCst);
        (self.plan.awaited_bytes).fetch_add(buf.len() as u64, Ordering::SeqCst);
        self.inner.read_at(buf, at)
    }

    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        let decrement = |count: u64| count.checked_sub(1);
        let cached = &self.plan.cached;
        let hit = cached.try_update(Ordering::SeqCst, Ordering::SeqCst, decrement);
        let wanted = buf.len();
        let read = match (hit, self.plan.short_reads.load(Ordering::SeqCst)) {
            (Ok(_), 0) => self.inner.read_cached_at(buf, at)?,
            (Ok(_), most) => (self.inner).read_cached_at(&mut buf[..most.min(wanted)], at)?,
            (Err(_), 0) => return Err(io::ErrorKind::WouldBlock.into()),
            (Err(_), _) => 0,
        };
        cached_read::checked(&*self.inner, at, wanted, read)
    }

    fn tells_cached(&self) -> bool {
        self.inner.tells_cached()
    }

    fn write_vectored_at(&self, bufs: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
        let fault = self.plan.next(&self.path);
        match fault {
            None | Some(Fault::FailedSync(_)) => self.inner.write_vectored_at(bufs, at),
            Some(Fault::Error(kind)) => Err(kind.into()),
            Some(Fault::ShortWrite | Fault::TornWrite(_)) => {
                let bytes: Vec<u8> = bufs.iter().flat_map(|buf| buf.iter().copied()).collect();
                let half = bytes.len().div_ceil(2);
                self.inner
                    .write_vectored_at(&[IoSlice::new(&bytes[..half])], at)
            }
        }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.plan.check_sync(&self.path)?;
        self.inner.sync_data()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.plan.check(&self.path)?;
        self.inner.set_len(len)
    }

    fn len(&self) -> io::Result<u64> {
        self.plan.waits.fetch_add(1, Ordering::SeqCst);
        self.inner.len()
    }

    fn set_modified(&self, at: Timestamp) -> io::Result<()> {
        self.inner.set_modified(at)
    }

    fn reserve(&self, at: u64, len: u64) -> io::Result<()> {
        self.plan.check(&self.path)?;
        self.inner.reserve(at, len)
    }

    fn read_attribute(&self, name: &str, value: &mut [u8]) -> io::Result<usize> {
        self.inner.read_attribute(name, value)
    }

    fn write_attribute(&self, name: &str, value: &[u8]) -> io::Result<()> {
        self.inner.write_attribute(name, value)
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.inner.fd()
    }
}
