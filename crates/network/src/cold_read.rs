//! Keeps disk reads off the runtime's worker threads.
//!
//! `sendfile` blocks its thread when the bytes are not in the page cache, even on a non-blocking socket. Before a window
//! is sent, one byte in every 128 KiB is therefore probed with `RWF_NOWAIT`. If one is missing, a thread of the blocking
//! pool loads the window.
//!
//! macOS and some file systems, overlayfs among them, cannot report what is cached. There, every window is loaded this
//! way, except for the newest of a log.

use std::fs::File as StdFile;
use std::io;
use std::sync::Arc;

use ottla_runtime::computation::spawn;
use ottla_runtime::platform;
use ottla_storage::fs::File;
use ottla_storage::platform::DISK_READ;
use ottla_storage::read::FileRange;
use ottla_telemetry::Telemetry;
use tokio::sync::{AcquireError, Semaphore, SemaphorePermit};
use tokio::time::Instant;

use crate::drop_behind::Stale;
use crate::eviction::Eviction;
use recent_hits::RecentHits;

mod recent_hits;

/// The kernel reads ahead in larger steps than this, so a window whose probes all hit is cached.
const PROBE_STEP: u64 = 128 * 1024;

/// Loads cold data from disk, with bounded concurrency.
pub struct ColdReads {
    loader: Arc<Loader>,
    eviction: Arc<Eviction>,
    recent_hits: RecentHits,
}

/// The part of [`ColdReads`] that background tasks share.
pub(super) struct Loader {
    permits: Semaphore,
    /// Read-ahead gets half of the permits, so that it never keeps all threads from the reads that clients wait for.
    read_ahead_permits: Semaphore,
    /// The initial number of `read_ahead_permits`.
    pub(super) read_ahead_threads: usize,
    null: Arc<StdFile>,
    telemetry: Arc<Telemetry>,
}

impl std::fmt::Debug for ColdReads {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ColdReads")
            .field("permits", &self.loader.permits)
            .finish_non_exhaustive()
    }
}

impl ColdReads {
    /// Allow at most `concurrency` threads to read from disk at once.
    ///
    /// # Errors
    /// Fails when `/dev/null` cannot be opened.
    pub fn new(concurrency: usize, telemetry: Arc<Telemetry>) -> io::Result<Self> {
        let null = StdFile::options().write(true).open("/dev/null")?;
        let read_ahead_threads = concurrency.div_ceil(2);
        Ok(Self {
            loader: Arc::new(Loader {
                permits: Semaphore::new(concurrency),
                read_ahead_permits: Semaphore::new(read_ahead_threads),
                read_ahead_threads,
                null: Arc::new(null),
                telemetry,
            }),
            eviction: Arc::default(),
            recent_hits: RecentHits::new(Instant::now()),
        })
    }

    pub(super) fn loader(&self) -> &Arc<Loader> {
        &self.loader
    }

    /// Count record bytes that were sent, by whether the page cache had them.
    pub(super) fn count_bytes(&self, hits: u64, misses: u64) {
        self.loader.telemetry.network.bytes_fetched(hits, misses);
    }

    /// Have these pages evicted if that helps others. It happens in the background, because no response needs it.
    pub(super) fn release(&self, ranges: Vec<Stale>) {
        if ranges.is_empty() {
            return;
        }
        let eviction = Arc::clone(&self.eviction);
        spawn::blocking(move || ranges.iter().for_each(|stale| eviction.release(stale)));
    }

    /// Wait until the `len` bytes at `position`, which lie in `range`, are in the page cache. Returns true when they are
    /// known to have been read from disk for this call.
    pub(crate) async fn make_resident(
        &self,
        range: &FileRange,
        position: u64,
        len: u64,
    ) -> io::Result<bool> {
        let file = &range.file;
        if file.fd().is_none() {
            return Ok(false);
        }
        let is_cached = match range.recently_written {
            true if range.has_cached_header && u64::from(range.len) <= recent_hits::WINDOW => true,
            true => self.is_recent_resident(file, position)?,
            false => is_resident(&**file, position, len)?,
        };
        if is_cached {
            return Ok(false);
        }
        let is_known = file.tells_cached();
        if !is_known && range.is_newest {
            return Ok(false);
        }
        if is_known {
            self.loader.telemetry.network.cold_read();
        }
        // Boxed, because it is rare and large.
        Box::pin(self.loader.load(file, position, len)).await?;
        Ok(is_known)
    }

    /// Whether recently written data from `position` on is in the page cache. The kernel evicts such data oldest first, so
    /// the first byte speaks for the rest.
    fn is_recent_resident(&self, file: &Arc<dyn File>, position: u64) -> io::Result<bool> {
        let now = Instant::now();
        if self.recent_hits.contains(file, position, now) {
            return Ok(true);
        }
        let is_cached = is_resident(&**file, position, 1)?;
        if is_cached {
            self.recent_hits.remember(file, position, now);
        }
        Ok(is_cached)
    }
}

impl Loader {
    /// Wait until [`Self::read_ahead`] may be called. Its probe already starts a read, so it needs the permit too.
    pub(super) async fn read_ahead_permit(&self) -> Result<SemaphorePermit<'_>, AcquireError> {
        self.read_ahead_permits.acquire().await
    }

    /// Load a window that no client waits for yet, unless it is cached. `on_miss` is called before it is loaded.
    pub(super) async fn read_ahead(
        &self,
        file: &Arc<dyn File>,
        position: u64,
        len: u64,
        on_miss: impl FnOnce(),
    ) -> io::Result<()> {
        if is_resident(&**file, position, len)? || !file.tells_cached() {
            return Ok(());
        }
        on_miss();
        self.telemetry.network.cold_read();
        self.load(file, position, len).await
    }

    async fn load(&self, file: &Arc<dyn File>, position: u64, len: u64) -> io::Result<()> {
        let _permit = self.permits.acquire().await.map_err(io::Error::other)?;
        let (file, null) = (Arc::clone(file), Arc::clone(&self.null));
        let loading = spawn::blocking(move || load_window(&*file, position, len, &null));
        loading.await.map_err(io::Error::other)?
    }
}

/// Blocks until the window is in the page cache.
fn load_window(file: &dyn File, position: u64, len: u64, null: &StdFile) -> io::Result<()> {
    let Some(fd) = file.fd() else { return Ok(()) };
    let platform = platform::current();
    if !file.tells_cached() {
        // It is probably cached.
        return platform.load(fd, position, len, null);
    }
    let end = position + len;
    for at in (position..end).step_by(DISK_READ as usize) {
        let len = DISK_READ.min(end - at);
        ottla_storage::platform::current().prefetch(fd, at, len);
        platform.load(fd, at, len, null)?;
    }
    Ok(())
}

fn is_resident(file: &dyn File, position: u64, len: u64) -> io::Result<bool> {
    let last = position + len.saturating_sub(1);
    let mut at = position;
    loop {
        // While other threads read the same page, the kernel may refuse it although it is cached.
        let probe = || file.read_cached_at(&mut [0], at);
        match probe().or_else(|_| probe()) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(false),
            Err(error) => return Err(error),
        }
        if at == last {
            return Ok(true);
        }
        at = (at + PROBE_STEP).min(last);
    }
}

#[cfg(test)]
mod tests {
    use std::io::IoSlice;
    use std::os::fd::BorrowedFd;

    use ottla_storage::fs::{Fs, OpenMode, OsFs};

    use super::*;
    use ottla_config::BrokerConfig;
    use ottla_runtime::clock::SystemClock;

    /// A file whose data is never cached, whether or not the file system can report that.
    struct ColdFile {
        inner: Arc<dyn File>,
        tells_cached: bool,
    }

    impl File for ColdFile {
        fn read_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
            panic!("this read would block a worker thread")
        }
        fn read_cached_at(&self, _: &mut [u8], _: u64) -> io::Result<usize> {
            Err(io::ErrorKind::WouldBlock.into())
        }
        fn tells_cached(&self) -> bool {
            self.tells_cached
        }
        fn write_vectored_at(&self, bufs: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
            self.inner.write_vectored_at(bufs, at)
        }
        fn sync_data(&self) -> io::Result<()> {
            self.inner.sync_data()
        }
        fn set_len(&self, len: u64) -> io::Result<()> {
            self.inner.set_len(len)
        }
        fn len(&self) -> io::Result<u64> {
            self.inner.len()
        }
        fn reserve(&self, at: u64, len: u64) -> io::Result<()> {
            self.inner.reserve(at, len)
        }
        fn fd(&self) -> Option<BorrowedFd<'_>> {
            self.inner.fd()
        }
    }

    #[tokio::test]
    async fn only_known_cache_misses_count_as_disk_reads() {
        let dir = tempfile::tempdir().unwrap();
        let telemetry = Arc::new(Telemetry::new(
            &BrokerConfig::default(),
            Arc::new(SystemClock),
        ));
        let cold_reads = ColdReads::new(1, Arc::clone(&telemetry)).unwrap();
        // Whether the file system reports what is cached, and how recent the range is.
        for (tells_cached, recently_written, is_newest, missed) in [
            (true, false, false, true),
            // Recently written, but no longer cached.
            (true, true, true, true),
            (false, false, false, false),
            (false, true, true, false),
        ] {
            let inner = OsFs.open(&dir.path().join("f"), OpenMode::Create).unwrap();
            let range = FileRange {
                file: Arc::new(ColdFile {
                    inner,
                    tells_cached,
                }),
                position: 0,
                len: 10,
                recently_written,
                is_newest,
                has_cached_header: false,
            };
            assert_eq!(
                cold_reads.make_resident(&range, 0, 10).await.unwrap(),
                missed
            );
        }
    }
}
