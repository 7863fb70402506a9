//! The ranges in which the records of a share partition were first acquired (`InFlightBatch`).
//!
//! A range keeps its size while its records are acknowledged or delivered again, because the throttle divides that size.
//! Each range has a record in flight, so `share.partition.max.record.locks` limits their number.

use std::collections::BTreeMap;
use std::ops::Range;

/// The end of each range by its first offset. They do not overlap.
#[derive(Debug, Default)]
pub(super) struct InFlightBatches(BTreeMap<i64, i64>);

impl InFlightBatches {
    pub(super) fn containing(&self, offset: i64) -> Option<Range<i64>> {
        let (first, end) = self.0.range(..=offset).next_back()?;
        (offset < *end).then_some(*first..*end)
    }

    /// Add the range that begins at `first`, or extend it. It ends at `end`, or before that where the next one begins.
    pub(super) fn insert(&mut self, first: i64, end: i64) -> Range<i64> {
        let next = self.0.range(first.saturating_add(1)..).next();
        let end = next.map_or(end, |(next, _)| end.min(*next));
        self.0.insert(first, end);
        first..end
    }

    /// Forget the ranges that have no offset from `start` on.
    pub(super) fn advance(&mut self, start: i64) {
        while let Some(first) = self.0.first_entry()
            && *first.get() <= start
        {
            first.remove();
        }
    }
}
