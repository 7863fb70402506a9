//! Remembers for a moment which parts of recently written files were found in the page cache, so that small fetches that
//! follow each other do not ask the kernel each time.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_storage::fs::File;
use tokio::time::Instant;

/// A hit counts for the whole window of the file in which it was.
pub(super) const WINDOW: u64 = 1 << 20;
/// How long a hit counts, in milliseconds. The kernel does not evict pages that quickly after they have been read.
const VALID_MS: u32 = 100;
/// Number of hits that are remembered, one for each value of a byte. Windows that share a slot replace each other.
const SLOTS: usize = 1 << 8;

/// The latest hits. A lock-free table, because every small fetch asks it.
pub(super) struct RecentHits {
    start: Instant,
    /// For each slot, the hash of the window (upper half) and the time of the hit in milliseconds since `start`.
    slots: [AtomicU64; SLOTS],
}

impl RecentHits {
    pub(super) fn new(start: Instant) -> Self {
        Self {
            start,
            slots: [const { AtomicU64::new(0) }; SLOTS],
        }
    }

    /// Remember that the byte at `position` was cached at `now`.
    pub(super) fn remember(&self, file: &Arc<dyn File>, position: u64, now: Instant) {
        let (slot, window) = self.slot(file, position);
        let hit = u64::from(window) << 32 | u64::from(self.millis(now));
        slot.store(hit, Ordering::Relaxed);
    }

    /// Whether there was a hit in the window of `position` shortly before `now`.
    pub(super) fn contains(&self, file: &Arc<dyn File>, position: u64, now: Instant) -> bool {
        let (slot, window) = self.slot(file, position);
        let hit = slot.load(Ordering::Relaxed);
        let age = self.millis(now).wrapping_sub(hit as u32);
        (hit >> 32) as u32 == window && age <= VALID_MS
    }

    fn slot(&self, file: &Arc<dyn File>, position: u64) -> (&AtomicU64, u32) {
        let window = Arc::as_ptr(file).addr() as u64 ^ (position / WINDOW).rotate_left(32);
        // Fibonacci hashing: the upper bits depend on all bits of the window.
        let hash = window.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        (&self.slots[(hash >> 56) as usize], (hash >> 24) as u32)
    }

    /// Wraps around after 49 days, which makes one hit in billions look recent.
    fn millis(&self, now: Instant) -> u32 {
        now.saturating_duration_since(self.start).as_millis() as u32
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ottla_storage::fs::{Fs, OpenMode, OsFs};

    use super::*;

    #[test]
    fn a_hit_counts_for_its_window_of_its_file_and_for_a_moment() {
        let dir = tempfile::tempdir().unwrap();
        let open = |name| OsFs.open(&dir.path().join(name), OpenMode::Create).unwrap();
        let (file, other) = (open("a"), open("b"));
        let now = Instant::now() + Duration::from_secs(10);
        let hits = RecentHits::new(now - Duration::from_secs(10));
        assert!(!hits.contains(&file, WINDOW, now));
        hits.remember(&file, WINDOW + 5, now);
        assert!(hits.contains(&file, WINDOW, now));
        assert!(hits.contains(&file, 2 * WINDOW - 1, now + Duration::from_millis(100)));
        assert!(!hits.contains(&file, WINDOW, now + Duration::from_millis(101)));
        assert!(!hits.contains(&file, 2 * WINDOW, now));
        assert!(!hits.contains(&other, WINDOW, now));
    }
}
