//! A segment outside of any log, such as one in the remote tier, which is read with the same code as the others.
//!
//! Its files may be anything that implements [`File`](crate::File). Their errors reach the caller unchanged, so a file
//! can ask for bytes that it does not have yet, and the caller can repeat the read.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ids::{Offset, Timestamp};

use super::{LogReader, LogSlice, TimestampMatch, VisitBatch};
use crate::error::ReadError;
use crate::fs::{Fs, OsFs, Source};
use crate::log::SegmentMeta;
use crate::log::closed_segment::SegmentFiles;
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::retention::Retention;
use crate::segment::Segment;
use crate::segment::lazy_file::LogPath;
use crate::segment::segment_set::SegmentSet;
use crate::segment::time_index::TimestampOffset;
use crate::segment::transaction_index::AbortedTxn;

/// One segment that never changes.
pub struct DetachedSegment {
    reader: LogReader,
    segment: Arc<Segment>,
}

impl DetachedSegment {
    /// A segment with these files. `name` stands for their directory in messages. `None` if its size or its offsets are
    /// more than a segment can have.
    pub fn new(name: &Path, meta: &SegmentMeta, files: SegmentFiles) -> Option<Self> {
        let size = u32::try_from(i32::try_from(meta.size).ok()?).ok()?;
        // The files are never opened by their names.
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        let mut segment = Segment::new(&fs, &LogPath::new(name), meta.base_offset, size, 0);
        segment.may_end_early = true;
        let is_ordered = Offset(0) <= meta.base_offset && meta.base_offset < meta.end_offset;
        if !is_ordered || !segment.can_hold(meta.end_offset.plus(-1)) {
            return None;
        }
        segment.publish(size, meta.end_offset);
        segment.set_max_timestamp(Some(TimestampOffset {
            timestamp: meta.max_timestamp.max(Timestamp(0)),
            offset: meta.end_offset.plus(-1),
        }));
        segment.log.install(files.log);
        segment.offset_index.file().install(files.offset_index);
        segment.time_index.file().install(files.time_index);
        match files.txn_index {
            Some(file) => segment.txn_index.file().install(file),
            None => segment.txn_index.set_empty(),
        }
        let segment = Arc::new(segment);
        let set = SegmentSet::new(vec![Arc::clone(&segment)]);
        let reader = LogReader::new(set, LeaderEpochs::default(), meta.base_offset);
        Some(Self { reader, segment })
    }

    /// As [`LogReader::read_via`]. The slice has at most one range.
    pub fn read_via(
        &self,
        source: Source,
        from: Offset,
        below: Offset,
        max_bytes: u32,
        whole_first_batch: bool,
    ) -> Result<LogSlice, ReadError> {
        (self.reader).read_via(source, from, below, max_bytes, whole_first_batch)
    }

    /// Add the aborted transactions that overlap the offsets from `from` to `to` (exclusive), and whose markers are below
    /// `below`. True if later segments cannot contain any more of them.
    pub fn collect_aborted(
        &self,
        source: Source,
        (from, to): (Offset, Offset),
        below: Offset,
        found: &mut Vec<AbortedTxn>,
    ) -> Result<bool, ReadError> {
        let mut is_complete = false;
        self.segment.txn_index.for_each(source, |txn| {
            if txn.last_offset >= below {
                return false;
            }
            if txn.last_offset >= from && txn.first_offset < to {
                found.push(txn);
            }
            is_complete = txn.last_stable_offset >= to;
            !is_complete
        })?;
        Ok(is_complete)
    }

    /// As [`LogReader::visit_batches`].
    pub fn visit_batches(
        &self,
        source: Source,
        offsets: Range<Offset>,
        visit: VisitBatch<'_>,
    ) -> Result<(), ReadError> {
        self.reader.visit_batches(source, offsets, visit).map(drop)
    }

    /// Find the first record with offset `from` or above and timestamp `at` or later.
    pub fn offset_for_timestamp(
        &self,
        at: Timestamp,
        from: Offset,
    ) -> Result<Option<TimestampMatch>, ReadError> {
        super::timestamp::first_in_segment(&self.segment, at, from)
    }

    /// The offset of the first batch from `start` on that `policy` keeps at `now`, as if this were the whole log. Nothing
    /// below `start` can be read afterwards.
    pub fn expired(
        &self,
        policy: &Retention,
        start: Offset,
        now: Timestamp,
    ) -> Result<Offset, ReadError> {
        self.reader.log_start.fetch_max(start.0, Ordering::AcqRel);
        Ok(self.reader.expired(policy, Offset(i64::MAX), now)?.start)
    }
}
