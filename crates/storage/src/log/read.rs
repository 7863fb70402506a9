//! The read path: finds the file ranges that contain the batches from a given offset on. The batches are not read into
//! memory; the caller sends them directly from the files.
//!
//! Readers never wait for the writer: the list of segments is an immutable snapshot, and each segment publishes its
//! size and end offset as one atomic value. A slice keeps its files open, so they may be deleted while it is in use.
//! [`crate::Log::truncate_to`] describes what happens to slices of a log that is truncated.

use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use arc_swap::{ArcSwap, ArcSwapOption};
use ottla_protocol::ids::{LeaderEpoch, Offset, ProducerId, Timestamp};

use crate::error::ReadError;
use crate::fs::{File, Source};
use crate::lock::lock;
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::position_cache::{Boundary, PositionCache};
use crate::log::retention_cache::RetentionCache;
use crate::log::split::{self, Splits, WholeSegment};
use crate::segment::Segment;
use crate::segment::segment_set::SegmentSet;

mod abort_check;
mod append_time;
mod batches;
mod cut;
mod detached_segment;
mod markers;
mod record_count;
mod timestamp;

pub use append_time::AppendedUntil;
pub use batches::SliceBatch;
pub use detached_segment::DetachedSegment;
pub use markers::VisitBatch;
pub use timestamp::TimestampMatch;

use abort_check::AbortCheck;
use cut::ReadLimits;

/// Batches within this many bytes of the log end are likely to be in the page cache.
const RECENT_BYTES: u64 = 64 << 20;
/// Batches within this many bytes are assumed to be in the page cache if the file system cannot report it.
const NEWEST_BYTES: u64 = 4 << 20;

/// Reads one log. Shared by all readers, and updated by the writer.
pub struct LogReader {
    pub(super) segments: ArcSwap<SegmentSet>,
    pub(super) epochs: ArcSwap<LeaderEpochs>,
    pub(super) log_start: AtomicI64,
    /// The records below this offset are not in the segments, but in the remote tier. 0 unless the log is tiered.
    pub(super) remote_below: AtomicI64,
    pub(super) is_tiered: AtomicBool,
    /// First unstable offset; -1 if there is none.
    pub(super) first_unstable: AtomicI64,
    /// Set once the log is known to have had a transaction.
    has_transactions: AtomicBool,
    pub(super) abort_check: AbortCheck,
    /// Bytes appended by this process.
    pub(super) appended: AtomicU64,
    /// Positions of the newest batches.
    pub(super) newest: PositionCache,
    /// Positions where recent reads ended.
    pub(super) cursors: PositionCache,
    /// The first batch, cached by retention.
    pub(super) remembered: RetentionCache,
    pub(super) splits: Mutex<Splits>,
    /// Ranges of offsets that are not read, because they are about to be repaired.
    withheld: ArcSwapOption<Vec<Range<Offset>>>,
}

/// Consecutive whole batches in one file.
#[derive(Clone)]
pub struct FileRange {
    /// The segment file.
    pub file: Arc<dyn File>,
    /// Position of the first batch.
    pub position: u64,
    /// Size of the batches in bytes.
    pub len: u32,
    /// This process has appended the batches recently, so they are likely to be in the page cache, and other consumers
    /// are likely to read them too.
    pub recently_written: bool,
    /// The batches are among the newest in the log, and so few that reading them from disk would not take long.
    pub is_newest: bool,
    /// The header of one of the batches, or of the next one, was in the page cache when this range was found.
    pub has_cached_header: bool,
}

/// Whole batches in the segment files.
#[derive(Clone)]
pub struct LogSlice {
    /// The file ranges, in offset order. Empty if there is nothing to read within the limits.
    pub ranges: Vec<FileRange>,
    /// Base offset of the first batch. It is not above the requested offset, unless compaction removed that record, or
    /// the batch is a compressed message of format v0 or v1, which only tells its last offset. The requested offset if
    /// the slice is empty.
    pub first_batch_base_offset: Offset,
    /// All offsets in the slice are below this one, and every later batch ends at this offset or above.
    pub next_offset: Offset,
    /// Total size in bytes.
    pub len: u32,
    /// The segments at the time of the read. After compaction, the transaction index of the new segments may no longer
    /// contain aborted transactions whose records are in the slice.
    segments: Option<Arc<SegmentSet>>,
}

/// An aborted transaction, whose records read_committed consumers must skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// Producer id.
    pub producer_id: ProducerId,
    /// Offset of the first record.
    pub first_offset: Offset,
    /// Offset of the abort marker.
    pub last_offset: Offset,
}

impl LogReader {
    pub(crate) fn new(segments: SegmentSet, epochs: LeaderEpochs, log_start: Offset) -> Self {
        Self {
            segments: ArcSwap::from_pointee(segments),
            epochs: ArcSwap::from_pointee(epochs),
            log_start: AtomicI64::new(log_start.0),
            remote_below: AtomicI64::new(0),
            is_tiered: AtomicBool::new(false),
            first_unstable: AtomicI64::new(-1),
            has_transactions: AtomicBool::new(false),
            abort_check: AbortCheck::default(),
            appended: AtomicU64::new(0),
            newest: PositionCache::new(),
            cursors: PositionCache::new(),
            remembered: RetentionCache::default(),
            splits: Mutex::default(),
            withheld: ArcSwapOption::empty(),
        }
    }

    /// The current segments.
    pub(crate) fn segment_set(&self) -> Arc<SegmentSet> {
        self.segments.load_full()
    }

    /// The leader epochs.
    pub fn leader_epochs(&self) -> Arc<LeaderEpochs> {
        self.epochs.load_full()
    }

    /// Changes whenever the log is truncated.
    pub(crate) fn generation(&self) -> u64 {
        self.cursors.generation()
    }

    /// Log start offset: the first offset that can be read.
    pub fn log_start_offset(&self) -> Offset {
        Offset(self.log_start.load(Ordering::Acquire))
    }

    /// The segments of `set` as they would be without splits.
    pub(crate) fn whole_segments<'a>(&self, set: &'a SegmentSet) -> Vec<WholeSegment<'a>> {
        split::whole_segments(&lock(&self.splits), set)
    }

    /// The base offsets of the first local segment and of the active one.
    pub fn first_and_active_base(&self) -> (Offset, Offset) {
        let set = self.segments.load();
        (set.first().base(), set.active().base())
    }

    /// Log end offset: the offset of the next record.
    pub fn log_end_offset(&self) -> Offset {
        let segments = self.segments.load();
        let active = segments.active();
        // The end of the active segment is always in memory, so this does not fail.
        active
            .end(Source::PageCache)
            .map_or(active.base(), |(_, end)| end)
    }

    /// First offset of the oldest transaction that is open or whose marker is not below the high watermark.
    pub fn first_unstable_offset(&self) -> Option<Offset> {
        let offset = self.first_unstable.load(Ordering::Acquire);
        (offset >= 0).then_some(Offset(offset))
    }

    /// Size of all segments in bytes.
    pub fn size(&self) -> u64 {
        let set = self.segments.load();
        set.all().iter().map(|s| u64::from(s.size())).sum()
    }

    /// The latest time at which the last record can have been appended: recovery may have changed its file since. `None` if
    /// the log has no records.
    pub fn last_append_time(&self) -> io::Result<Option<Timestamp>> {
        let set = self.segments.load();
        let last = set.all().iter().rfind(|segment| segment.size() > 0);
        last.map(|last| last.log.modified()).transpose()
    }

    /// Number of segments.
    pub fn segments(&self) -> usize {
        self.segments.load().all().len()
    }

    /// The latest leader epoch that has records.
    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.load().latest().map(|entry| entry.epoch)
    }

    /// The largest known epoch not above `epoch` and its end offset, or `None` if `epoch` is unknown.
    /// See [`LeaderEpochs::end_offset`].
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        self.epochs.load().end_offset(epoch, self.log_end_offset())
    }

    /// The epoch of the record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.load().epoch_at(offset)
    }

    /// Find whole batches, starting with the one that contains offset `from`, or with the next one if compaction
    /// removed it. They all end below offset `below` and have at most `max_bytes` bytes. With `whole_first_batch`, the
    /// first batch is returned even if it is larger than `max_bytes`. The slice may be up to an eighth smaller than
    /// `max_bytes` even if the next batch would fit. When descriptors are scarce, no segment is opened but that of a whole
    /// first batch.
    ///
    /// If `from` is the log end offset, the slice is empty. Below [`Self::local_start_offset`] it is out of range.
    pub fn read(
        &self,
        from: Offset,
        below: Offset,
        max_bytes: u32,
        whole_first_batch: bool,
    ) -> Result<LogSlice, ReadError> {
        self.read_via(Source::Disk, from, below, max_bytes, whole_first_batch)
    }

    /// As [`Self::read`], but reads from `source` only; see [`ReadError::needs_disk`].
    pub fn read_via(
        &self,
        source: Source,
        from: Offset,
        below: Offset,
        max_bytes: u32,
        whole_first_batch: bool,
    ) -> Result<LogSlice, ReadError> {
        let wanted = ReadLimits {
            below,
            room: max_bytes,
            whole_first: whole_first_batch,
            source,
        };
        self.retry_if_replaced(|set| self.read_in(set, from, &wanted))
    }

    /// From now on, reads end before these offsets and fail within them. So no reader skips records that are missing, or
    /// gets damaged ones.
    pub fn withhold(&self, offsets: Vec<Range<Offset>>) {
        (self.withheld).store((!offsets.is_empty()).then(|| Arc::new(offsets)));
    }

    /// The offset below which a read from `from` has to end, which is at most `below`.
    fn before_withheld(&self, from: Offset, below: Offset) -> io::Result<Offset> {
        let Some(withheld) = &*self.withheld.load() else {
            return Ok(below);
        };
        if withheld.iter().any(|offsets| offsets.contains(&from)) {
            return Err(io::Error::other(
                "the records are being copied from other replicas",
            ));
        }
        let starts = withheld.iter().map(|offsets| offsets.start);
        Ok(starts
            .filter(|start| *start > from)
            .fold(below, Offset::min))
    }

    /// Read from the segments, and retry if a file is missing because its segment was deleted or replaced in the
    /// meantime.
    pub(crate) fn retry_if_replaced<T>(
        &self,
        read: impl Fn(&Arc<SegmentSet>) -> Result<T, ReadError>,
    ) -> Result<T, ReadError> {
        loop {
            let set = self.segments.load();
            match read(&set) {
                Err(ReadError::Io(error))
                    if error.kind() == io::ErrorKind::NotFound
                        && !Arc::ptr_eq(&set, &self.segments.load()) => {}
                done => return done,
            }
        }
    }

    fn read_in(
        &self,
        set: &Arc<SegmentSet>,
        from: Offset,
        wanted: &ReadLimits,
    ) -> Result<LogSlice, ReadError> {
        let source = wanted.source;
        let generation = self.cursors.generation();
        let (_, end) = set.active().end(source)?;
        let start = self.local_start_offset();
        if from < start || from > end {
            let offset = from;
            return Err(ReadError::OffsetOutOfRange { offset, start, end });
        }
        let below = self.before_withheld(from, wanted.below.min(end))?;
        let mut slice = LogSlice::empty(from);
        let has_no_room = || wanted.room == 0 || set.from(from)[0].log.needs_scarce_descriptor();
        if from >= below || (!wanted.whole_first && has_no_room()) {
            return Ok(slice);
        }
        let Some(mut at) = self.start(set, from, source)? else {
            return Ok(slice);
        };
        if at.base_offset >= below && below < wanted.below.min(end) {
            // Only a gap lies before the offsets that are withheld.
            self.before_withheld(below, end)?;
        }
        slice.first_batch_base_offset = at.base_offset;
        slice.segments = Some(Arc::clone(set));
        for segment in at.segments {
            let wanted = ReadLimits {
                below,
                room: wanted.room.saturating_sub(slice.len),
                whole_first: wanted.whole_first && slice.ranges.is_empty(),
                source,
            };
            let cut = cut::cut(self, segment, at.position, at.base_offset, &wanted)?;
            if cut.end > at.position {
                let file = segment.log.get_via(source)?;
                let age = self.age(segment, at.position);
                slice.push(FileRange {
                    file,
                    position: at.position.into(),
                    len: cut.end - at.position,
                    recently_written: age.is_some_and(|bytes| bytes <= RECENT_BYTES),
                    is_newest: age.is_some_and(|bytes| bytes <= NEWEST_BYTES),
                    has_cached_header: cut.read_header && source == Source::PageCache,
                });
                slice.next_offset = cut.next_offset;
            }
            if !cut.whole_segment {
                self.cursors.remember(cut.boundary(segment), generation);
                break;
            }
            // Continue only if the next segment starts at exactly the next offset. If compaction left a gap, the next
            // read looks up the batch after it.
            (at.position, at.base_offset) = (0, cut.next_offset);
            let next = set.from(cut.next_offset).first();
            if next.is_none_or(|next| {
                next.base() != cut.next_offset
                    || next.base() == segment.base()
                    || (!slice.is_empty() && next.log.needs_scarce_descriptor())
            }) {
                self.cursors.remember(cut.boundary(segment), generation);
                break;
            }
        }
        Ok(slice)
    }

    /// The aborted transactions that overlap the offsets of a slice.
    pub fn aborted_transactions(
        &self,
        slice: &LogSlice,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        self.aborted_transactions_via(Source::Disk, slice)
    }

    /// As [`Self::aborted_transactions`], but reads from `source` only; see [`ReadError::needs_disk`].
    pub fn aborted_transactions_via(
        &self,
        source: Source,
        slice: &LogSlice,
    ) -> Result<Vec<AbortedTransaction>, ReadError> {
        let mut found = Vec::new();
        let Some(set) = slice.segments.as_ref().filter(|_| slice.len > 0) else {
            return Ok(Vec::new());
        };
        let offsets = (slice.first_batch_base_offset, slice.next_offset);
        self.check_aborted_for_read(set, offsets.0..offsets.1, source)?;
        set.collect_aborted(source, offsets, &mut found)?;
        let transactions = found.iter().map(|txn| AbortedTransaction {
            producer_id: txn.producer_id,
            first_offset: txn.first_offset,
            last_offset: txn.last_offset,
        });
        Ok(transactions.collect())
    }

    /// Find the first batch whose last offset is at or above `from`.
    fn start<'a>(
        &self,
        set: &'a SegmentSet,
        from: Offset,
        source: Source,
    ) -> Result<Option<Start<'a>>, ReadError> {
        // A cursor is found at once by the consumer that left it. The newest batches are only searched to the end by
        // those that are behind.
        if let Some(known) = self.cursors.find(from).or_else(|| self.newest.find(from)) {
            let segments = set.from(known.segment);
            let first = &segments[0];
            if first.id() == known.segment_id && known.position < first.size() {
                return Ok(Some(Start {
                    segments,
                    position: known.position,
                    base_offset: from,
                }));
            }
        }
        let mut segments = set.from(from);
        while let Some(segment) = segments.first() {
            if let Some(batch) = segment.find(from, segment.size(), source)? {
                return Ok(Some(Start {
                    segments,
                    position: batch.position as u32,
                    base_offset: batch.header.base_offset(),
                }));
            }
            segments = &segments[1..];
        }
        Ok(None)
    }

    /// Number of bytes that this process has appended since the byte at `position`, or `None` if an earlier process
    /// wrote it.
    fn age(&self, segment: &Segment, position: u32) -> Option<u64> {
        let appended = self.appended.load(Ordering::Relaxed);
        let at = segment.appended_before + i64::from(position);
        (position >= segment.appended_from).then(|| appended.saturating_sub_signed(at))
    }
}

/// Start position of a read.
struct Start<'a> {
    /// The segment with the first batch, and all later ones.
    segments: &'a [Arc<Segment>],
    position: u32,
    base_offset: Offset,
}

impl LogSlice {
    fn empty(at: Offset) -> Self {
        Self {
            ranges: Vec::new(),
            first_batch_base_offset: at,
            next_offset: at,
            len: 0,
            segments: None,
        }
    }

    /// Whether the slice contains no batches.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether the slice is empty because the first batch exceeds the size limit.
    pub fn leaves_out_first_batch(&self) -> bool {
        self.is_empty() && self.segments.is_some()
    }

    fn push(&mut self, range: FileRange) {
        self.len += range.len;
        self.ranges.push(range);
    }
}

impl cut::Cut {
    fn boundary(&self, segment: &Segment) -> Boundary {
        Boundary {
            offset: self.next_offset,
            segment: segment.base(),
            segment_id: segment.id(),
            position: self.end,
        }
    }
}
