//! Compares a batch of a mirror with the batch that its source has at the same offsets.
//!
//! Each side compacts by itself. That removes records from a batch and can encode the others anew, but it keeps the
//! batch's first and last offset. Only then are records decompressed. Producer ids are not compared: on the way back, the
//! source has the mapped ids and the mirror the original ones. Nor is the transactional bit, which Redpanda's compaction
//! clears in committed batches.

use ottla_protocol::record::{BatchHeader, RecordError, StoredRecords};

use super::batches::Batch;

/// A batch may decompress to this many bytes. Its records are read one at a time.
const MAX_CONTENT: usize = 1 << 30;
const MAX_RECORD: usize = 128 << 20;

/// The number of records that both batches have, if all of those are equal. `None` if the batches differ.
pub fn equal_records(ours: &Batch<'_>, theirs: &Batch<'_>) -> Option<u64> {
    let frame = |it: &BatchHeader| {
        (
            it.base_offset(),
            it.last_offset(),
            it.producer_epoch(),
            it.base_sequence(),
            it.is_control(),
        )
    };
    let encoding = |it: &BatchHeader| {
        (
            it.attributes(),
            it.base_timestamp(),
            it.max_timestamp(),
            it.records_count(),
        )
    };
    if frame(&ours.header) != frame(&theirs.header) {
        return None;
    }
    if encoding(&ours.header) == encoding(&theirs.header) && ours.body == theirs.body {
        return u64::try_from(ours.header.records_count()).ok();
    }
    compare_records(ours, theirs).ok()?
}

pub fn records<'a>(batch: &Batch<'a>) -> Result<StoredRecords<'a>, RecordError> {
    Ok(StoredRecords::new(&batch.header, batch.body, MAX_CONTENT)?.with_max_record(MAX_RECORD))
}

fn compare_records(ours: &Batch<'_>, theirs: &Batch<'_>) -> Result<Option<u64>, RecordError> {
    if ours.header.records_count() == 0 || theirs.header.records_count() == 0 {
        return Ok(Some(0));
    }
    let (mut left, mut right) = (records(ours)?, records(theirs)?);
    let (mut next_left, mut next_right, mut equal) = (left.next()?, right.next()?, 0);
    while let (Some((at, one)), Some((other_at, other))) = (next_left, next_right) {
        if at == other_at {
            let is_same_time = ours.header.timestamp_of(&one) == theirs.header.timestamp_of(&other);
            if !is_same_time
                || (one.key, one.value, one.headers) != (other.key, other.value, other.headers)
            {
                return Ok(None);
            }
            equal += 1;
        }
        if at <= other_at {
            next_left = left.next()?;
        }
        if other_at <= at {
            next_right = right.next()?;
        }
    }
    Ok(Some(equal))
}
