//! Finds the pages that a cold reader brought into the page cache, a little behind its position.
//!
//! A consumer that reads a topic from its beginning reads every page once. Pages that were read from disk only for this
//! consumer can be dropped again, and `eviction.rs` decides whether they are. A run begins where a window
//! had to be read from disk, and continues as long as the next window follows directly: because of the kernel's
//! read-ahead, the following windows are already cached, but only because of this reader. It ends where the pages beyond
//! the read-ahead are cached, too: those were there before the reader came, and other clients may be reading them.

use std::sync::{Arc, Weak};

use ottla_storage::fs::File;
use ottla_storage::platform;

/// Number of runs tracked per connection, for a consumer that reads several partitions in turn. The least recently used
/// run is replaced.
const RUNS: usize = 64;
/// Minimum length of a run before any of it is dropped.
const MIN_RUN: u64 = 8 << 20;
/// Bytes directly behind the reader that are kept: those sent last may still be in the socket's send queue, which
/// references their pages and keeps them in the cache.
const KEPT: u64 = 4 << 20;
/// Neither the kernel nor the broker reads further ahead of a reader than this.
const READ_AHEAD: u64 = 32 << 20;

/// The runs that one connection has read from disk.
#[derive(Default)]
pub(crate) struct DropBehind {
    /// Least recently used first.
    runs: Vec<Run>,
}

impl std::fmt::Debug for DropBehind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} runs", self.runs.len())
    }
}

/// A contiguous range of a file that is cached only because of this reader.
struct Run {
    /// A connection can last for months, so it must not keep the descriptor or the disk space of a deleted segment.
    file: Weak<dyn File>,
    from: u64,
    end: u64,
}

/// Pages that can be dropped.
pub(crate) struct Stale {
    /// The file that holds them.
    pub file: Arc<dyn File>,
    /// Position of the first byte.
    pub position: u64,
    /// Number of bytes.
    pub len: u64,
}

impl DropBehind {
    /// Record that a window was sent; `missed` means that it had to be read from disk. Returns the pages that can be
    /// dropped now.
    pub(crate) fn sent(
        &mut self,
        file: &Arc<dyn File>,
        position: u64,
        len: u64,
        missed: bool,
    ) -> Option<Stale> {
        let known = self.runs.iter().position(|run| run.is_of(file));
        let mut run = match known.map(|index| self.runs.remove(index)) {
            // A response can end within a window; the next one starts there.
            Some(run) if run.end == position => run,
            interrupted if missed => {
                let fresh = Run {
                    file: Arc::downgrade(file),
                    from: position,
                    end: position,
                };
                let stale = interrupted
                    .and_then(Run::rest)
                    .or_else(|| self.remove_oldest());
                self.runs.push(fresh.with(len));
                return stale;
            }
            interrupted => return interrupted.and_then(Run::rest),
        };
        run.end += len;
        let stale = run.take_stale();
        // The probe has the kernel load its page, so it is made only when there is something to drop.
        if stale.is_some() && !missed && is_cached(&**file, run.end + READ_AHEAD) {
            return None;
        }
        self.runs.push(run);
        stale
    }

    /// Whether a window at `position` continues a run, and so is probably cached only because of this reader.
    pub(super) fn continues(&self, file: &Arc<dyn File>, position: u64) -> bool {
        (self.runs.iter()).any(|run| run.end == position && run.is_of(file))
    }

    /// Called when the connection closes: returns the remaining pages of all runs.
    pub(crate) fn finish(&mut self) -> impl Iterator<Item = Stale> + '_ {
        self.runs.drain(..).filter_map(Run::rest)
    }

    fn remove_oldest(&mut self) -> Option<Stale> {
        (self.runs.len() >= RUNS)
            .then(|| self.runs.remove(0))?
            .rest()
    }
}

fn is_cached(file: &dyn File, position: u64) -> bool {
    matches!(file.read_cached_at(&mut [0], position), Ok(1))
}

impl Run {
    fn is_of(&self, file: &Arc<dyn File>) -> bool {
        std::ptr::addr_eq(self.file.as_ptr(), Arc::as_ptr(file))
    }

    fn with(mut self, len: u64) -> Self {
        self.end += len;
        self
    }

    /// Everything except the bytes directly behind the reader, once the run is long enough.
    fn take_stale(&mut self) -> Option<Stale> {
        if self.end - self.from < MIN_RUN {
            return None;
        }
        let upto = self.end - KEPT;
        let stale = Stale {
            file: self.file.upgrade()?,
            position: self.from,
            len: upto - self.from,
        };
        self.from = upto;
        Some(stale)
    }

    /// `None` if the file has been closed.
    fn rest(self) -> Option<Stale> {
        Some(Stale {
            position: self.from,
            len: self.end - self.from,
            file: self.file.upgrade()?,
        })
    }
}

impl Stale {
    /// Ask the kernel to drop the pages. The call may wait for other CPUs, so run it on a thread that may block.
    pub(crate) fn drop_pages(&self) {
        let (Some(fd), Some(len)) = (self.file.fd(), std::num::NonZeroU64::new(self.len)) else {
            return;
        };
        platform::current().drop_pages(fd, self.position, Some(len));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_storage::fs::{Fs, OpenMode, OsFs};

    const WINDOW: u64 = 1 << 20;

    fn file(dir: &tempfile::TempDir, name: &str) -> Arc<dyn File> {
        OsFs.open(&dir.path().join(name), OpenMode::Create).unwrap()
    }

    fn range(stale: Option<Stale>) -> Option<(u64, u64)> {
        stale.map(|stale| (stale.position, stale.len))
    }

    #[test]
    fn a_run_begins_with_a_miss_and_drops_the_pages_behind_the_reader() {
        let dir = tempfile::tempdir().unwrap();
        let file = file(&dir, "a");
        let mut behind = DropBehind::default();
        // Cached before this reader came: the pages belong to other clients.
        for window in 0..20 {
            assert_eq!(
                range(behind.sent(&file, window * WINDOW, WINDOW, false)),
                None
            );
        }
        let mut dropped = Vec::new();
        for window in 20..40 {
            let missed = window == 20;
            dropped.extend(range(behind.sent(&file, window * WINDOW, WINDOW, missed)));
        }
        assert_eq!(dropped[0], (20 * WINDOW, MIN_RUN - KEPT));
        let end = dropped.iter().fold(20 * WINDOW, |at, (position, len)| {
            assert_eq!(*position, at, "without a gap");
            at + len
        });
        assert!(
            end <= 40 * WINDOW - KEPT && end > 40 * WINDOW - MIN_RUN,
            "{end}"
        );
        let rest: Vec<_> = behind
            .finish()
            .map(|stale| stale.position + stale.len)
            .collect();
        assert_eq!(rest, [40 * WINDOW]);
    }

    #[test]
    fn a_run_ends_where_pages_were_cached_before() {
        let dir = tempfile::tempdir().unwrap();
        let file = file(&dir, "a");
        let cached = [std::io::IoSlice::new(b"x")];
        let ahead = MIN_RUN + READ_AHEAD;
        file.write_vectored_at(&cached, ahead).unwrap();
        let _probe = file.read_cached_at(&mut [0], ahead);
        if platform::is_portable() || !file.tells_cached() {
            return ottla_protocol::testing::skip("a file system that tells what is cached");
        }
        let mut behind = DropBehind::default();
        for window in 0..40 {
            let sent = behind.sent(&file, window * WINDOW, WINDOW, window == 0);
            assert_eq!(range(sent), None);
        }
        assert_eq!(behind.finish().count(), 0);
    }

    #[test]
    fn a_run_does_not_keep_its_file_open() {
        let dir = tempfile::tempdir().unwrap();
        let (file, mut behind) = (file(&dir, "a"), DropBehind::default());
        behind.sent(&file, 0, WINDOW, true);
        assert_eq!(Arc::strong_count(&file), 1);
        drop(file);
        assert_eq!(behind.finish().count(), 0);
    }

    #[test]
    fn a_seek_ends_a_run_and_so_does_exceeding_the_number_of_runs() {
        let dir = tempfile::tempdir().unwrap();
        let first = file(&dir, "a");
        let mut behind = DropBehind::default();
        assert_eq!(range(behind.sent(&first, 0, 10, true)), None);
        assert_eq!(range(behind.sent(&first, 500, 10, false)), Some((0, 10)));
        assert_eq!(range(behind.sent(&first, 510, 10, false)), None, "not ours");
        assert_eq!(range(behind.sent(&first, 0, 10, true)), None);
        assert_eq!(range(behind.sent(&first, 90, 10, true)), Some((0, 10)));
        let others: Vec<_> = (0..RUNS).map(|at| file(&dir, &format!("f{at}"))).collect();
        let gone: Vec<_> = others
            .iter()
            .filter_map(|file| range(behind.sent(file, 0, 7, true)))
            .collect();
        assert_eq!(gone, [(90, 10)]);
        assert_eq!(behind.finish().count(), RUNS);
    }
}
