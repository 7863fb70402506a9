//! Caches the first batch of a log between two retention checks, so that a check that finds nothing expired reads
//! nothing.

use std::sync::{Mutex, MutexGuard, Weak};

use ottla_protocol::ids::{Offset, Timestamp};

use crate::lock::lock;
use crate::segment::Segment;

/// The first batch of a log that has not expired.
pub(super) struct FirstBatch {
    pub(super) start: Offset,
    /// The segment that contains it. The cache is invalid if compaction has replaced the segment.
    pub(super) segment: Weak<Segment>,
    /// End position in the segment.
    pub(super) end: u32,
    /// The timestamp that decides when it expires; `None` without retention by time.
    pub(super) timestamp: Option<Timestamp>,
}

/// The first batch of a log, if it is cached.
#[derive(Default)]
pub(super) struct RetentionCache(Mutex<Option<FirstBatch>>);

impl RetentionCache {
    /// Invalidate the cache after the log was truncated.
    pub(super) fn clear(&self) {
        *self.lock() = None;
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Option<FirstBatch>> {
        lock(&self.0)
    }
}
