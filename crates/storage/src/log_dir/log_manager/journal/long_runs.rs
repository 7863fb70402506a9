//! Decides which runs of batches are too long to be written twice, and are flushed instead.
//!
//! Bytes that pile up in front of the disk show that it is the limit. A second copy then takes bandwidth from the
//! producers, so shorter runs are flushed too.

use std::sync::atomic::{AtomicU64, Ordering};

/// A longer run is always flushed. At this size a second copy takes as much time and CPU as the sync of its segment.
const MAX_RUN: u64 = 256 << 10;
/// The same while the disk is the limit. The syncs of shorter runs would cost a network volume more than they save.
const MAX_RUN_ON_BUSY_DISK: u64 = 96 << 10;
/// The disk is the limit while this many bytes wait for it.
const BUSY: u64 = 512 << 10;

/// The bytes of the runs that a data directory is flushing.
#[derive(Default)]
pub(super) struct LongRuns(AtomicU64);

/// A flush counts until this is dropped.
pub(super) struct Flushing<'a> {
    runs: &'a LongRuns,
    bytes: u64,
}

impl LongRuns {
    /// Whether a run of this size should go to the journal, whose next write already has `taken` bytes.
    pub(super) fn is_short(&self, size: u64, taken: u64) -> bool {
        let is_busy = taken + self.0.load(Ordering::Relaxed) >= BUSY;
        size <= MAX_RUN_ON_BUSY_DISK || size <= MAX_RUN && !is_busy
    }

    /// A flush of this size begins.
    pub(super) fn begin_flush(&self, bytes: u64) -> Flushing<'_> {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Flushing { runs: self, bytes }
    }
}

impl Drop for Flushing<'_> {
    fn drop(&mut self) {
        self.runs.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shorter_runs_are_flushed_only_while_bytes_pile_up() {
        let runs = LongRuns::default();
        let short = |taken| [96 << 10, 256 << 10, 257 << 10].map(|size| runs.is_short(size, taken));
        assert_eq!(short(BUSY / 2), [true, true, false]);
        let flushing = runs.begin_flush(BUSY / 2);
        assert_eq!(short(BUSY / 2), [true, false, false]);
        assert_eq!(short(0), [true, true, false]);
        drop(flushing);
        assert_eq!(short(BUSY / 2), [true, true, false]);
    }
}
