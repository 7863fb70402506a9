//! Decides whether the pages behind a cold reader are evicted.
//!
//! Eviction protects what other clients read from one large backfill. It gains nothing while memory is free, and it is
//! harmful if somebody else reads the same records. So the broker remembers which part of each segment was read from
//! disk. A segment of which the same part is read from disk again is *shared*, and is left to the kernel.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use ottla_config::free_memory;
use ottla_storage::lock::lock;
use tokio::time::Instant;

use crate::drop_behind::Stale;

/// A segment is forgotten when it has not been read from disk for this long.
const REMEMBERED_FOR: Duration = Duration::from_secs(15 * 60);
/// All segments are forgotten when there are this many.
const MAX_SEGMENTS: usize = 16_384;
/// How long a measurement of the free memory is used.
const MEMORY_VALID_FOR: Duration = Duration::from_millis(50);

/// Device and inode, whose types differ between systems. They still identify a file after it was closed and reopened.
type FileId = (i128, i128);

/// What all connections have read from disk.
#[derive(Default)]
pub(super) struct Eviction(Mutex<State>);

#[derive(Default)]
struct State {
    segments: HashMap<FileId, DiskReads>,
    /// Whether memory was scarce, and when.
    memory: Option<(bool, Instant)>,
}

/// The reads of one segment.
struct DiskReads {
    /// From the lowest to the highest position.
    span: Range<u64>,
    is_shared: bool,
    latest: Instant,
}

impl Eviction {
    /// Called with pages that a connection has read from disk and no longer needs. May block.
    pub(super) fn release(&self, stale: &Stale) {
        let Some(stat) = stale.file.fd().and_then(|fd| rustix::fs::fstat(fd).ok()) else {
            return;
        };
        let file = (i128::from(stat.st_dev), i128::from(stat.st_ino));
        let range = stale.position..stale.position + stale.len;
        let is_scarce = || free_memory::is_scarce(&|path| std::fs::read_to_string(path).ok());
        let evicts = lock(&self.0).evicts(file, range, Instant::now(), is_scarce);
        if evicts {
            stale.drop_pages();
        }
    }
}

impl State {
    /// Record that `range` was read from disk, and decide whether it is evicted.
    fn evicts(
        &mut self,
        file: FileId,
        range: Range<u64>,
        now: Instant,
        is_memory_scarce: impl FnOnce() -> bool,
    ) -> bool {
        if self.is_shared_after(file, range, now) {
            return false;
        }
        let recent = self.memory.filter(|(_, at)| now - *at < MEMORY_VALID_FOR);
        let memory = recent.unwrap_or_else(|| (is_memory_scarce(), now));
        self.memory = Some(memory);
        memory.0
    }

    fn is_shared_after(&mut self, file: FileId, range: Range<u64>, now: Instant) -> bool {
        let known = self.segments.get_mut(&file);
        if let Some(reads) = known.filter(|reads| now - reads.latest < REMEMBERED_FOR) {
            let span = &reads.span;
            let repeated = (span.end.min(range.end)).saturating_sub(span.start.max(range.start));
            // A consumer that resumes from its committed offset repeats a little.
            reads.is_shared |= repeated > (range.end - range.start) / 2;
            reads.span = span.start.min(range.start)..span.end.max(range.end);
            reads.latest = now;
            return reads.is_shared;
        }
        if self.segments.len() >= MAX_SEGMENTS {
            self.segments.clear();
        }
        let reads = DiskReads {
            span: range,
            is_shared: false,
            latest: now,
        };
        self.segments.insert(file, reads);
        false
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    const WINDOWS: u64 = 200;

    /// Lets readers pass over one segment in a random interleaving. Returns how many windows were read from disk, and
    /// how many are cached in the end.
    fn simulate(random: &mut Random, readers: usize, is_scarce: bool) -> (u64, u64) {
        let mut state = State::default();
        let now = Instant::now();
        let mut positions = vec![0; readers];
        let mut cached = HashSet::new();
        let mut disk_reads = 0;
        while positions.iter().any(|at| *at < WINDOWS) {
            let at = &mut positions[random.index(readers)];
            let stop = WINDOWS.min(*at + 1 + random.below(2 * WINDOWS));
            for window in std::mem::replace(at, stop)..stop {
                if cached.insert(window) {
                    disk_reads += 1;
                    if state.evicts((1, 1), window..window + 1, now, || is_scarce) {
                        cached.remove(&window);
                    }
                }
            }
        }
        (disk_reads, cached.len() as u64)
    }

    #[test]
    fn any_number_of_readers_read_the_disk_once_or_with_scarce_memory_twice() {
        for seed in seeds(100) {
            let mut random = Random(seed);
            let readers = 2 + random.index(5);
            let plentiful = simulate(&mut random, readers, false);
            assert_eq!(plentiful, (WINDOWS, WINDOWS), "seed {seed}");
            let (disk_reads, cached) = simulate(&mut random, readers, true);
            assert!(disk_reads <= 2 * WINDOWS, "seed {seed}: {disk_reads}");
            assert_eq!(cached, WINDOWS, "seed {seed}");
        }
    }

    #[test]
    fn a_single_backfill_leaves_nothing_in_scarce_memory() {
        assert_eq!(simulate(&mut Random(1), 1, true), (WINDOWS, 0));
    }

    #[test]
    fn a_resumed_backfill_another_file_and_a_much_later_reader_share_nothing() {
        let mut state = State::default();
        let now = Instant::now();
        assert!(state.evicts((1, 1), 0..100, now, || true));
        assert!(state.evicts((1, 1), 90..190, now, || true));
        assert!(state.evicts((2, 1), 0..100, now, || true));
        assert!(!state.evicts((2, 1), 0..100, now, || true));
        assert!(state.evicts((2, 1), 0..100, now + REMEMBERED_FOR, || true));
    }

    #[test]
    fn free_memory_is_measured_again_after_a_moment() {
        let mut state = State::default();
        let now = Instant::now();
        assert!(!state.evicts((1, 1), 0..1, now, || false));
        assert!(!state.evicts((1, 1), 1..2, now, || true));
        assert!(state.evicts((1, 1), 2..3, now + MEMORY_VALID_FOR, || true));
    }

    #[test]
    fn the_number_of_segments_is_limited() {
        let mut state = State::default();
        let now = Instant::now();
        for inode in 0..=MAX_SEGMENTS as i128 {
            state.evicts((1, inode), 0..1, now, || true);
            assert!(state.segments.len() <= MAX_SEGMENTS);
        }
    }
}
