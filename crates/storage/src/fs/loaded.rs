//! The bytes of a file that a scan of batch headers has brought into the page cache, until they are sent.
//!
//! The sender of a response takes what it finds cached for a hit. It would not read ahead for such a consumer, nor free the
//! pages behind it. This is only a hint, so one range is enough, and races do no harm.

use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

/// A scan skips the rest of its last batch, and what the kernel has read ahead.
const MAX_GAP: u64 = 4 << 20;

#[derive(Default)]
pub(super) struct Loaded {
    start: AtomicU64,
    end: AtomicU64,
}

impl Loaded {
    fn get(&self) -> Range<u64> {
        self.start.load(Relaxed)..self.end.load(Relaxed)
    }

    /// Extend the range by `bytes` if they follow it, and otherwise replace it.
    pub(super) fn note(&self, bytes: Range<u64>) {
        let known = self.get();
        if known.is_empty() || !(known.start..known.end + MAX_GAP).contains(&bytes.start) {
            self.start.store(bytes.start, Relaxed);
        }
        self.end.store(bytes.end, Relaxed);
    }

    /// Whether the range overlaps `bytes`. If so, it begins behind them from now on.
    pub(super) fn take(&self, bytes: Range<u64>) -> bool {
        let known = self.get();
        let overlaps = known.start.max(bytes.start) < known.end.min(bytes.end);
        if overlaps {
            self.start.store(bytes.end, Relaxed);
        }
        overlaps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_sender_of_loaded_bytes_has_missed_the_page_cache() {
        let loaded = Loaded::default();
        assert!(!loaded.take(0..100));
        loaded.note(110..200);
        loaded.note(210..300);
        let windows = [0..100, 100..200, 100..200, 200..350, 200..350];
        let missed = windows.map(|window| loaded.take(window));
        assert_eq!(missed, [false, true, false, true, false]);

        loaded.note(0..100);
        loaded.note(2 * MAX_GAP..3 * MAX_GAP);
        assert!(!loaded.take(100..MAX_GAP));
    }
}
