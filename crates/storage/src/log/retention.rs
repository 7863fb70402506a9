//! Retention: finds the first segment or the first batch that has not expired. The caller decides when the records before it
//! are deleted.
//!
//! [`LogReader::expired_segments`] follows `UnifiedLog.deleteOldSegments`, and needs only the size and the largest timestamp of
//! each segment. The rest of this text is about [`LogReader::expired`], which applies the same limits to single batches.
//!
//! **By time**, a batch expires when its largest timestamp is more than `retention.ms` ago. The search stops at the
//! first batch that has not expired. As in Kafka, a batch with a timestamp in the future therefore
//! delays the deletion of all later ones. A batch without timestamp expires with the next batch that has one, or with
//! its segment if there is none. A segment without any timestamps expires by the modification time of its file.
//!
//! **By size**, the oldest batches are deleted as long as at least `retention.bytes` remain. Retention by time is then
//! applied to the rest.
//!
//! Files are deleted in whole segments. To free their disk space soon, the active segment is rolled when all of it has
//! expired, and, in a log whose records have been deleted before, as soon as it has 25% of the log's size and at least
//! 1 MiB. Deleted records therefore use at most a third of the size of the remaining ones, or 1 MiB if that is more,
//! plus the records appended between two checks. A tiered log is not rolled by its size, which would make small objects.
//!
//! A check reads the time index or the offset index and a few batch headers. If nothing has expired, the first batch is
//! cached, so that the next check reads nothing.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ids::{Offset, Timestamp};

use crate::error::{AppendError, ReadError};
use crate::fs::{File, Source};
use crate::log::Log;
use crate::log::read::LogReader;
use crate::log::retention_cache::FirstBatch;
use crate::log::roll::first_timestamp;
use crate::log::split::WholeSegment;
use crate::segment::Segment;
use crate::segment::batch_scan::BatchScan;
use crate::segment::segment_set::SegmentSet;

/// Minimum size of a segment that is rolled early, which is also the minimum of `segment.bytes`.
const MIN_ROLL: u64 = 1 << 20;
/// The active segment is rolled early if the log is at most this many times larger.
const ROLL_RATIO: u64 = 4;

/// Retention settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// `retention.ms`: older batches are deleted. Negative for no limit.
    pub ms: i64,
    /// `retention.bytes`: the oldest batches are deleted as long as at least this many bytes remain. Negative for no
    /// limit.
    pub bytes: i64,
}

/// The committed records of a log, wherever they are stored. Both methods return the high watermark or less.
pub trait RetainedLog {
    /// The offset of the first batch that `limits` keep.
    fn first_batch(&self, limits: &Retention) -> Result<Offset, ReadError>;
    /// The offset at which the first segment that `limits` keep begins, or the log start offset if that is higher.
    fn first_segment(&self, limits: &Retention) -> Result<Offset, ReadError>;
}

/// The local segments of a log at one time.
pub struct LocalLog<'a> {
    reader: &'a LogReader,
    /// The records below this offset were only in the remote tier at that time.
    remote_below: i64,
    high_watermark: Offset,
    now: Timestamp,
    has_read_files: Cell<bool>,
}

impl<'a> LocalLog<'a> {
    /// The log of `reader` at `now`.
    pub fn new(reader: &'a LogReader, high_watermark: Offset, now: Timestamp) -> Self {
        Self {
            reader,
            remote_below: reader.remote_below.load(Ordering::Acquire),
            high_watermark,
            now,
            has_read_files: Cell::new(false),
        }
    }

    /// Whether files were read, and may still be open.
    pub fn has_read_files(&self) -> bool {
        self.has_read_files.get()
    }

    fn start_of(&self, expiry: Expiry) -> Offset {
        self.has_read_files.update(|before| before || expiry.looked);
        // If segments have left for the tier meanwhile, the result is not about the first records.
        match self.reader.remote_below.load(Ordering::Acquire) == self.remote_below {
            true => expiry.start,
            false => self.reader.log_start_offset(),
        }
    }
}

impl RetainedLog for LocalLog<'_> {
    fn first_batch(&self, limits: &Retention) -> Result<Offset, ReadError> {
        let expiry = self.reader.expired(limits, self.high_watermark, self.now)?;
        Ok(self.start_of(expiry))
    }

    fn first_segment(&self, limits: &Retention) -> Result<Offset, ReadError> {
        let expiry = (self.reader).expired_segments(limits, self.high_watermark, self.now)?;
        Ok(self.start_of(expiry))
    }
}

/// Result of a retention check; see [`Log::expire`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The new log start offset.
    pub start: Offset,
    /// Roll the active segment, so that its files can be deleted.
    pub roll: bool,
    /// Files were read, and may still be open.
    pub looked: bool,
}

impl Retention {
    fn is_expired(&self, timestamp: Timestamp, now: Timestamp) -> bool {
        self.ms >= 0 && timestamp.0 >= 0 && now.0.saturating_sub(timestamp.0) > self.ms
    }

    /// The latest timestamp that has expired.
    fn latest_expired(&self, now: Timestamp) -> Timestamp {
        Timestamp(now.0.saturating_sub(self.ms).saturating_sub(1))
    }

    /// Number of bytes above the limit.
    fn excess(&self, total: u64) -> u64 {
        let limit = u64::try_from(self.bytes).unwrap_or(u64::MAX);
        total.saturating_sub(limit)
    }
}

/// Snapshot of a log.
struct View {
    set: Arc<SegmentSet>,
    start: Offset,
    end: Offset,
    is_tiered: bool,
    /// Size of all segments in bytes.
    total: u64,
}

impl LogReader {
    /// Find the records that have expired at `now`. The result is not above `below`, the high watermark, because later
    /// records may not be replicated yet. This may read from disk, and does not lock the log. Of a tiered log only
    /// the local segments count, and the result is not below the local start offset.
    pub fn expired(
        &self,
        policy: &Retention,
        below: Offset,
        now: Timestamp,
    ) -> Result<Expiry, ReadError> {
        let view = self.view()?;
        let limited = policy.ms >= 0 || policy.bytes >= 0;
        let nothing = !limited || view.start >= view.end;
        let kept = nothing
            || (self.remembered.lock().as_ref())
                .is_some_and(|first| view.keeps(first, policy, now));
        let start = match kept {
            true => view.start,
            false => self
                .find_start(&view, policy, now)?
                .min(below)
                .max(view.start),
        };
        Ok(Expiry {
            start,
            roll: view.is_roll_due(start),
            looked: !kept,
        })
    }

    /// As [`Self::expired`], but for whole segments, and exactly as Apache Kafka does it: first those that are beyond the size,
    /// then those whose newest record has expired. The active segment is rolled only if it is among them.
    pub fn expired_segments(
        &self,
        policy: &Retention,
        below: Offset,
        now: Timestamp,
    ) -> Result<Expiry, ReadError> {
        let view = self.view()?;
        let all = self.whole_segments(&view.set);
        let end_of = |index: usize| all.get(index + 1).map_or(view.end, |next| next.base());
        let may_delete = |index: usize| {
            let is_empty_and_active = index + 1 == all.len()
                && all[index].base() >= view.end
                && all[index].earlier.is_none();
            index < all.len() && end_of(index) <= below && !is_empty_and_active
        };
        let (mut kept, mut size, mut looked) = (0, view.total, false);
        while kept < all.len() {
            let is_deleted = kept + 1 < all.len() && end_of(kept) <= view.start;
            let rest = size.saturating_sub(all[kept].size());
            let is_excess = u64::try_from(policy.bytes).is_ok_and(|limit| rest >= limit);
            if !(is_deleted || is_excess && may_delete(kept)) {
                break;
            }
            (kept, size) = (kept + 1, rest);
        }
        while policy.ms >= 0 && may_delete(kept) {
            looked |= (all[kept].parts.iter())
                .any(|part| part.max_timestamp_via(Source::PageCache).is_err());
            if !has_expired(&all[kept], policy, now)? {
                break;
            }
            (kept, looked) = (kept + 1, true);
        }
        let start = all.get(kept).map_or(view.end, |segment| segment.base());
        Ok(Expiry {
            start: start.max(view.start),
            roll: kept == all.len(),
            looked,
        })
    }

    /// The time by which the local segment with `offset` expires, and if it is the active one, the time from which its
    /// `segment.ms` counts. This may read from disk.
    pub fn segment_times(
        &self,
        offset: Offset,
    ) -> Result<(Timestamp, Option<Timestamp>), ReadError> {
        self.retry_if_replaced(|set| {
            let all = self.whole_segments(set);
            let above = all.partition_point(|it| it.base() <= offset).max(1);
            let segment = &all[above - 1];
            let newest = segment.largest_timestamp()?;
            if above < all.len() {
                return Ok((newest, None));
            }
            let first = match segment.earlier {
                Some(split) => split.first_timestamp,
                None => first_timestamp(&segment.parts[0])?,
            };
            Ok((newest, Some(if first.0 >= 0 { first } else { newest })))
        })
    }

    /// Whether to roll the active segment, so that the records below `start` take little disk space once they are deleted.
    pub fn is_roll_due(&self, start: Offset) -> Result<bool, ReadError> {
        Ok(self.view()?.is_roll_due(start))
    }

    fn view(&self) -> Result<View, ReadError> {
        let set = self.segments.load_full();
        // Batches appended later are ignored.
        let (active, end) = set.active().end(Source::Disk)?;
        let (_, older) = set
            .all()
            .split_last()
            .expect("invariant: a log has a segment");
        let older: u64 = older.iter().map(|segment| u64::from(segment.size())).sum();
        Ok(View {
            start: self.local_start_offset(),
            is_tiered: self.is_tiered(),
            end,
            total: older + u64::from(active),
            set,
        })
    }

    fn find_start(
        &self,
        view: &View,
        policy: &Retention,
        now: Timestamp,
    ) -> Result<Offset, ReadError> {
        let from = match policy.bytes {
            0.. => view.start_by_size(policy)?.max(view.start),
            _ => view.start,
        };
        let (start, timestamp) = match policy.ms {
            0.. => {
                let (start, timestamp) = view.start_by_time(from, policy, now)?;
                (start, Some(timestamp))
            }
            _ => (from, None),
        };
        if start <= view.start {
            self.cache_first(view, timestamp)?;
        }
        Ok(start)
    }

    fn cache_first(&self, view: &View, timestamp: Option<Timestamp>) -> Result<(), ReadError> {
        let segment = view.set.first();
        let Some(first) = segment.find(view.start, segment.size(), Source::Disk)? else {
            return Ok(());
        };
        *self.remembered.lock() = Some(FirstBatch {
            start: view.start,
            segment: Arc::downgrade(segment),
            end: first.end() as u32,
            timestamp,
        });
        Ok(())
    }
}

impl View {
    /// Whether `first` is still the first batch, and has not expired.
    fn keeps(&self, first: &FirstBatch, policy: &Retention, now: Timestamp) -> bool {
        let is_first =
            first.start == self.start && first.segment.as_ptr() == Arc::as_ptr(self.set.first());
        let by_time = |at: Timestamp| !policy.is_expired(at, now);
        is_first
            && (policy.ms < 0 || first.timestamp.is_some_and(by_time))
            && policy.excess(self.total) < first.end.into()
    }

    /// Whether to roll the active segment if the log start offset is `start`.
    fn is_roll_due(&self, start: Offset) -> bool {
        let size = u64::from(self.set.active().size());
        let large = !self.is_tiered && size >= MIN_ROLL && size * ROLL_RATIO >= self.total;
        size > 0 && (start >= self.end || (large && start > Offset(0)))
    }

    /// Skip the batches from offset `from` on that have expired by time. Returns the offset of the first remaining one,
    /// and the timestamp that decides when it expires.
    fn start_by_time(
        &self,
        mut from: Offset,
        policy: &Retention,
        now: Timestamp,
    ) -> Result<(Offset, Timestamp), ReadError> {
        let ends = self.set.all().iter().skip(1).map(|next| next.base());
        for (segment, end) in self.set.all().iter().zip(ends.chain([self.end])) {
            if segment.size() == 0 || end <= from {
                continue;
            }
            let is_in_doubt = segment.has_unchecked_indexes() || segment.has_wrong_indexes();
            let mut kept = first_kept(segment, from..end, policy, now)?;
            // Nothing is deleted on the word of an index that a power cut may have shortened.
            if is_in_doubt && kept.is_none_or(|(until, _)| until > from) {
                segment.check_indexes()?;
                kept = first_kept(segment, from..end, policy, now)?;
            }
            if let Some(kept) = kept {
                return Ok(kept);
            }
            from = end;
        }
        Ok((from, Timestamp::NONE))
    }

    /// Offset of the first batch that retention by size keeps.
    fn start_by_size(&self, policy: &Retention) -> Result<Offset, ReadError> {
        let mut excess = policy.excess(self.total);
        for segment in self.set.all() {
            let size = u64::from(segment.size());
            if excess < size {
                return first_ending_after(segment, excess as u32);
            }
            excess -= size;
        }
        Ok(self.end)
    }
}

fn has_expired(
    segment: &WholeSegment<'_>,
    policy: &Retention,
    now: Timestamp,
) -> Result<bool, ReadError> {
    let is_in_doubt =
        (segment.parts.iter()).any(|part| part.has_unchecked_indexes() || part.has_wrong_indexes());
    let is_expired = || Ok(policy.is_expired(segment.largest_timestamp()?, now));
    // Nothing is deleted on the word of an index that a power cut may have shortened.
    if is_in_doubt && is_expired()? {
        for part in segment.parts {
            part.check_indexes()?;
        }
    }
    is_expired()
}

/// As [`View::start_by_time`], for these offsets of one segment. `None` if all of them have expired.
fn first_kept(
    segment: &Segment,
    offsets: Range<Offset>,
    policy: &Retention,
    now: Timestamp,
) -> Result<Option<(Offset, Timestamp)>, ReadError> {
    let newest = segment.newest_timestamp()?;
    if policy.is_expired(newest, now) {
        return Ok(None);
    }
    let (until, timestamp) = expired_in(segment, offsets.start, newest, policy, now)?;
    // The newest batch may be below the log start offset.
    Ok((until < offsets.end).then_some((until, timestamp)))
}

/// As [`View::start_by_time`], for a segment that has not expired as a whole.
fn expired_in(
    segment: &Segment,
    from: Offset,
    newest: Timestamp,
    policy: &Retention,
    now: Timestamp,
) -> Result<(Offset, Timestamp), ReadError> {
    let by_index = segment.end_at(policy.latest_expired(now), Source::Disk)?;
    let mut until = from.max(by_index);
    let size = segment.size();
    let Some(first) = segment.find(until, size, Source::Disk)? else {
        return Ok((until, newest));
    };
    let file = segment.log.get()?;
    let mut scan = BatchScan::headers(&*file, first.position, size.into());
    while let Some(batch) = scan.next()? {
        let timestamp = batch.header.max_timestamp();
        if policy.is_expired(timestamp, now) {
            until = batch.header.next_offset();
        } else if timestamp.0 >= 0 {
            return Ok((until, timestamp));
        }
    }
    Ok((until, newest))
}

/// Base offset of the first batch that ends after `position` in the segment.
fn first_ending_after(segment: &Segment, position: u32) -> Result<Offset, ReadError> {
    let size = segment.size();
    let file = segment.log.get()?;
    let mut scan = BatchScan::headers(
        &*file,
        batch_before(segment, &*file, position)?,
        size.into(),
    );
    while let Some(batch) = scan.next()? {
        if batch.end() > position.into() {
            return Ok(batch.exact(&*file, Source::Disk)?.header.base_offset());
        }
    }
    Err(segment.corrupt(scan.position(), "no valid batch where one is expected"))
}

/// Position of a batch at or before `position`, from the index. Returns 0 if the index is wrong.
fn batch_before(segment: &Segment, file: &dyn File, position: u32) -> Result<u64, ReadError> {
    let size = segment.size();
    let entry = segment
        .offset_index
        .lookup_position(position, size, Source::Disk)?;
    match segment.header_at(file, entry.position, size, Source::Disk) {
        Ok(batch) if batch.header.last_offset() == entry.offset => Ok(entry.position.into()),
        Err(ReadError::Io(error)) => Err(error.into()),
        _ => Ok(0),
    }
}

impl Log {
    /// Apply the result of [`LogReader::expired`]. Files are deleted only once the log start offset has been
    /// checkpointed; see `Log::discard_below`.
    pub fn expire(&mut self, expiry: &Expiry, now: Timestamp) -> Result<(), AppendError> {
        self.check_online()?;
        if expiry.roll {
            self.roll(now)?;
        }
        self.start_at(expiry.start.min(self.end));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn by_time() {
        let policy = Retention { ms: 50, bytes: -1 };
        for (timestamp, now, expected) in [
            (100, 150, false),
            (100, 151, true),
            (100, i64::MAX, true),
            (0, 51, true),
            (-1, 9999, false),
            (200, 100, false),
            (i64::MAX, i64::MIN, false),
        ] {
            let expired = policy.is_expired(Timestamp(timestamp), Timestamp(now));
            assert_eq!(expired, expected, "{timestamp} at {now}");
            let by_index = timestamp <= policy.latest_expired(Timestamp(now)).0;
            assert!(
                timestamp < 0 || by_index == expected,
                "{timestamp} at {now}"
            );
        }
        let zero = Retention { ms: 0, bytes: -1 };
        assert!(!zero.is_expired(Timestamp(5), Timestamp(5)));
        assert!(zero.is_expired(Timestamp(5), Timestamp(6)));
        let for_ever = Retention { ms: -1, bytes: -1 };
        assert!(!for_ever.is_expired(Timestamp(0), Timestamp(i64::MAX)));
    }

    #[test]
    fn by_size() {
        for (bytes, expected) in [
            (100, 0),
            (101, 0),
            (99, 1),
            (0, 100),
            (-1, 0),
            (i64::MAX, 0),
        ] {
            assert_eq!(Retention { ms: -1, bytes }.excess(100), expected, "{bytes}");
        }
    }
}
