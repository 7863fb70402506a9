//! Finds records by timestamp, for ListOffsets (`UnifiedLog.fetchOffsetByTimestamp`).

use std::sync::Arc;

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::batch::HEADER_LEN;
use ottla_protocol::record::{LegacyBatch, StoredRecords};

use super::LogReader;
use crate::error::ReadError;
use crate::fs::{File, Source};
use crate::segment::Segment;
use crate::segment::batch_scan::{BatchScan, FoundBatch};
use crate::segment::segment_set::SegmentSet;

/// Maximum decompressed size of a batch. For a larger one the result is its first offset.
const MAX_CONTENT: usize = 1 << 30;
/// Maximum size of a record in a compressed batch, which is in memory at once. For a larger one the result is the same.
const MAX_RECORD: usize = 128 << 20;

/// After this many transaction markers in a row, the time of the next marker stands for that of the record behind them.
const MAX_SKIPPED_MARKERS: u32 = 256;

/// A record found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampMatch {
    /// Timestamp.
    pub timestamp: Timestamp,
    /// Offset.
    pub offset: Offset,
    /// Leader epoch of the batch.
    pub leader_epoch: LeaderEpoch,
}

impl LogReader {
    /// Find the first record with timestamp `at` or later; `None` if its offset is not below `below`. The result is
    /// exact, because the batch with the record is read and decompressed.
    pub fn offset_for_timestamp(
        &self,
        at: Timestamp,
        below: Offset,
    ) -> Result<Option<TimestampMatch>, ReadError> {
        self.retry_if_replaced(|set| self.first_at(set, at, below))
    }

    fn first_at(
        &self,
        set: &SegmentSet,
        at: Timestamp,
        below: Offset,
    ) -> Result<Option<TimestampMatch>, ReadError> {
        let start = self.log_start_offset();
        for segment in set.from(start) {
            if segment.base() >= below {
                break;
            }
            segment.check_max_timestamp()?;
            if segment.max_timestamp()?.timestamp < at {
                continue;
            }
            segment.check_indexes_briefly()?;
            if let Some(found) = first_in_segment(segment, at, start)? {
                return Ok((found.offset < below).then_some(found));
            }
        }
        Ok(None)
    }

    /// Find the record with the largest timestamp, or the first of several; `None` if its offset is not below `below`.
    /// As in Kafka, records below the log start offset count if they are in the first segment.
    pub fn max_timestamp_offset(&self, below: Offset) -> Result<Option<TimestampMatch>, ReadError> {
        self.retry_if_replaced(|set| self.latest(set, below))
    }

    /// Find the record with the largest timestamp below offset `below`, or the first of several. Unlike
    /// [`Self::max_timestamp_offset`], this ignores later records. `below` is a boundary of batches.
    pub fn max_timestamp_offset_below(
        &self,
        below: Offset,
    ) -> Result<Option<TimestampMatch>, ReadError> {
        self.retry_if_replaced(|set| {
            let start = self.log_start_offset();
            let mut latest: Option<(&Arc<Segment>, Timestamp)> = None;
            for segment in set.from(start) {
                if segment.base() >= below {
                    break;
                }
                segment.check_max_timestamp()?;
                if segment.end(Source::Disk)?.1 > below {
                    segment.check_indexes_briefly()?;
                }
                let max = segment.max_timestamp_below(below)?;
                if max > latest.map_or(Timestamp::NONE, |(_, max)| max) {
                    latest = Some((segment, max));
                }
            }
            let Some((segment, _)) = latest else {
                return Ok(None);
            };
            segment.check_indexes_briefly()?;
            let found = first_in_segment(segment, segment.max_timestamp_below(below)?, start)?;
            Ok(found.filter(|found| found.offset < below))
        })
    }

    /// Base offsets of the segments, latest first, but none below the log start offset. With `at`, starts with the last
    /// segment whose file was not modified after that time.
    pub fn segment_starts(&self, at: Option<Timestamp>) -> Result<Vec<Offset>, ReadError> {
        self.retry_if_replaced(|set| {
            let mut segments = set.all();
            if let Some(at) = at {
                while let Some((last, before)) = segments.split_last()
                    && last.log.modified()? > at
                {
                    segments = before;
                }
            }
            let start = self.log_start_offset();
            let starts = segments.iter().rev();
            Ok(starts.map(|segment| segment.base().max(start)).collect())
        })
    }

    /// The first timestamp of the batch that contains `offset`, or of the next batch with records if that is a transaction
    /// marker or compaction removed it; `None` if there is none. Records from `offset` on in that batch are not older, unless
    /// the producer's timestamps decrease. Reads only batch headers; that of a compressed message of format v1 has only the
    /// largest timestamp.
    pub fn timestamp_at(&self, offset: Offset) -> Result<Option<Timestamp>, ReadError> {
        self.retry_if_replaced(|set| {
            let Some(start) = self.start(set, offset, Source::Disk)? else {
                return Ok(None);
            };
            let (mut position, mut skipped) = (start.position, 0);
            for segment in start.segments {
                let size = segment.size();
                while position < size {
                    let file = segment.log.get()?;
                    let batch = segment.header_at(&*file, position, size, Source::Disk)?;
                    let header = batch.header;
                    if header.is_transactional() {
                        self.note_transactions();
                    }
                    if !header.is_control() || skipped == MAX_SKIPPED_MARKERS {
                        return Ok(Some(match header.is_log_append_time() {
                            true => header.max_timestamp(),
                            false => header.base_timestamp(),
                        }));
                    }
                    (position, skipped) = (batch.end() as u32, skipped + 1);
                }
                position = 0;
            }
            Ok(None)
        })
    }

    fn latest(&self, set: &SegmentSet, below: Offset) -> Result<Option<TimestampMatch>, ReadError> {
        let mut latest: Option<(&Arc<Segment>, Timestamp)> = None;
        for segment in set.from(self.log_start_offset()) {
            segment.check_max_timestamp()?;
            let max = segment.max_timestamp()?.timestamp;
            if latest.is_none_or(|(_, largest)| max > largest) {
                latest = Some((segment, max));
            }
        }
        let Some((segment, _)) = latest else {
            return Ok(None);
        };
        segment.check_indexes_briefly()?;
        let max = segment.max_timestamp()?.timestamp;
        if max == Timestamp::NONE {
            // Kafka gives the first record then, unless its format is too old for timestamps.
            let first = segment.find(segment.base(), segment.size(), Source::Disk)?;
            if first.is_none_or(|batch| batch.header.is_legacy()) {
                return Ok(None);
            }
        }
        let found = first_in_segment(segment, max, segment.base())?;
        Ok(found.filter(|found| found.offset < below))
    }
}

/// Find the first record of a segment with offset `start` or above and timestamp `at` or later.
pub(super) fn first_in_segment(
    segment: &Segment,
    at: Timestamp,
    start: Offset,
) -> Result<Option<TimestampMatch>, ReadError> {
    let size = segment.size();
    // Records with a later timestamp than the index entry are after its batch; those with the same one may be in it.
    let from = match segment.has_wrong_indexes() {
        true => start,
        false => segment.time_index.lookup(at)?.offset.max(start),
    };
    let Some(first) = segment.find(from, size, Source::Disk)? else {
        return Ok(None);
    };
    let file = segment.log.get()?;
    let mut scan =
        BatchScan::headers(&*file, first.end(), size.into()).not_below(first.header.next_offset());
    let mut next = Some(first);
    while let Some(batch) = next {
        if batch.header.max_timestamp() >= at
            && let Some(found) = first_in_batch(&*file, &batch, at, start)?
        {
            return Ok(Some(found));
        }
        next = scan.next()?;
    }
    Ok(None)
}

fn first_in_batch(
    file: &dyn File,
    batch: &FoundBatch,
    at: Timestamp,
    start: Offset,
) -> Result<Option<TimestampMatch>, ReadError> {
    let header = &batch.header;
    let found = |timestamp, offset| TimestampMatch {
        timestamp,
        offset,
        leader_epoch: header.leader_epoch(),
    };
    // According to the header there is such a record. If the batch cannot be decompressed, return its start.
    let unreadable = Some(found(
        header.max_timestamp(),
        header.base_offset().max(start),
    ));
    if header.is_legacy() {
        let bytes = batch.read(file, 0)?;
        let Ok(message) = LegacyBatch::parse(&bytes) else {
            return Ok(unreadable);
        };
        let mut records = message.records();
        let first = records.find(|record| record.timestamp >= at && record.offset >= start);
        return Ok(first.map(|record| found(record.timestamp, record.offset)));
    }
    let body = batch.read(file, HEADER_LEN)?;
    let Ok(records) = StoredRecords::new(header, &body, MAX_CONTENT) else {
        return Ok(unreadable);
    };
    let mut records = records.with_max_record(MAX_RECORD);
    loop {
        match records.next() {
            Ok(Some((offset, record))) => {
                let timestamp = header.timestamp_of(&record);
                if timestamp >= at && offset >= start {
                    return Ok(Some(found(timestamp, offset)));
                }
            }
            Ok(None) => return Ok(None),
            Err(_) => return Ok(unreadable),
        }
    }
}
