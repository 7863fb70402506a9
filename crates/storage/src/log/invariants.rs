//! What is true of a log after every operation, whatever its files were when it was opened. Builds with debug
//! assertions check it.

use std::sync::Arc;

use crate::log::Log;

impl Log {
    /// Check the order of the offsets, in constant time. A log that has failed may have stopped within an operation.
    pub(crate) fn assert_invariants(&self) {
        if !cfg!(debug_assertions) || self.failure().is_some() {
            return;
        }
        let (start, flushed, end) = (self.log_start_offset(), self.disk.recovery_point, self.end);
        assert!(
            start <= end,
            "invariant: log start {start} <= log end {end}"
        );
        assert!(
            flushed <= end,
            "invariant: recovery point {flushed} <= log end {end}"
        );
        let durable = self.durable_offset();
        assert!(
            durable <= end,
            "invariant: durable offset {durable} <= log end {end}"
        );
        assert!(
            Arc::ptr_eq(&self.active, self.reader.segments.load().active()),
            "invariant: readers see the active segment"
        );
        let base = self.active.base();
        assert!(
            base <= end,
            "invariant: base of the active segment {base} <= log end {end}"
        );
        if let Some((_, hidden)) = self.hidden.last() {
            assert!(
                *hidden <= start,
                "invariant: end of the segments to delete {hidden} <= log start {start}"
            );
        }
        if let Some(latest) = self.epochs.latest() {
            assert!(
                latest.start_offset <= end,
                "invariant: start of {latest:?} <= log end {end}"
            );
        }
        assert!(
            self.disk.dir_synced <= self.disk.dir_changes,
            "invariant: only changes that were made are synced"
        );
    }
}
