//! The order of a partition's offsets: log start <= last stable offset <= high watermark <= log end. Builds with debug
//! assertions check it wherever one of them changes.

use std::sync::atomic::Ordering;

use ottla_protocol::ids::Offset;
use ottla_storage::Log;

use crate::Partition;

impl Partition {
    /// Check the order of the offsets. Each changes only under the lock of `log`, which the caller therefore holds. A log
    /// that has failed may have stopped within a truncation.
    pub(super) fn assert_offsets(&self, log: &Log) {
        if !cfg!(debug_assertions) || log.failure().is_some() {
            return;
        }
        let (start, end) = (log.log_start_offset(), log.log_end_offset());
        let stable = self.offsets().last_stable;
        let committed = Offset(self.high_watermark.load(Ordering::Acquire));
        assert!(
            [start, stable, committed, end].is_sorted(),
            "invariant of {}: log start {start} <= last stable offset {stable} <= high watermark {committed} <= log end {end}",
            self.id
        );
    }
}
