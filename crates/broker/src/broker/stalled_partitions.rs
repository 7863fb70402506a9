//! What a leader finds at the offset at which a group is stuck: an open transaction, a corrupt batch, or a readable record.

use ottla_protocol::declared::ottla_problems::{
    NEXT_COMPACTED, NEXT_DELETED, NEXT_NOTHING, NEXT_RECORD, NEXT_UNKNOWN, StalledPartition,
};
use ottla_protocol::declared::ottla_status::OffsetStatus;
use ottla_protocol::ids::{Offset, PartitionIndex, ProducerId, Timestamp};
use ottla_protocol::record::batch::BatchHeader;
use ottla_storage::error::ReadError;
use ottla_storage::fs::Source;

use super::Broker;
use crate::coordinator::loader::{batches, read_range};
use crate::partition::Partition;

/// Maximum number of offsets that one request may ask about.
pub(crate) const MAX_STALLS: usize = 1000;
/// Number of bytes of a log that are read for one stalled group.
const MAX_LOOKAHEAD: u32 = 1 << 20;
/// Maximum number of offsets in one request at which the CRCs are checked. Other records are not said to be readable.
pub(super) const MAX_CHECKED: usize = 32;
/// A consumer has this long to commit after the transaction that it has waited for has ended, ms.
const SETTLING_MS: i64 = 70_000;

impl Broker {
    /// The partitions of `stalls` that this broker leads. May block.
    pub(crate) fn stalled_partitions(&self, stalls: &[OffsetStatus]) -> Vec<StalledPartition> {
        let mut checked = 0;
        let led = stalls.iter().take(MAX_STALLS).filter_map(|stall| {
            let topic = self.partitions().topic(&stall.topic)?;
            let partition = topic.partition(PartitionIndex(stall.partition)).ok()?;
            let first = partition.reader().first_unstable_offset();
            // Without a producer, the marker has been written and waits for the other replicas.
            let producers = partition.producers();
            let producer = first.and_then(|first| {
                let mut producers = producers.iter();
                producers.find(|(_, entry)| entry.txn_first_offset.is_some_and(|at| at <= first))
            });
            let was_active = |id: ProducerId| {
                let is_recent = |at: Timestamp| self.now().0.saturating_sub(at.0) < SETTLING_MS;
                producers
                    .iter()
                    .any(|(of, entry)| *of == id && is_recent(entry.last_timestamp))
            };
            let from = Offset(stall.committed);
            let next = next_for_consumer(partition, from, was_active).ok();
            let is_checked = checked < MAX_CHECKED;
            checked += usize::from(from < partition.offsets().high_watermark);
            let is_corrupt = is_checked && finds_corruption(partition, from);
            let next = next.filter(|next| is_checked || *next != NEXT_RECORD);
            Some(StalledPartition {
                committed: stall.committed,
                next: next.unwrap_or(NEXT_UNKNOWN),
                topic: stall.topic.clone(),
                partition: stall.partition,
                first_open_offset: first.map_or(-1, |offset| offset.0),
                producer_id: producer.map_or(-1, |(id, _)| id.0),
                local_start_offset: partition.reader().local_start_offset().0,
                is_damaged: is_corrupt || !partition.damage().is_empty(),
            })
        });
        led.collect()
    }

    /// The header of the first batch that a consumer gets at a position. May block.
    pub(super) fn batch_at(&self, at: &OffsetStatus) -> Option<BatchHeader> {
        let topic = self.partitions().topic(&at.topic)?;
        let partition = topic.replica(PartitionIndex(at.partition)).ok()?;
        let end = partition.offsets().high_watermark;
        let slice = partition
            .reader()
            .read(Offset(at.committed), end, 1, true)
            .ok()?;
        let first = slice
            .batches_via(Source::Disk, end)
            .ok()?
            .into_iter()
            .next()?;
        Some(first.header)
    }
}

/// Checks the CRCs of what a consumer fetches at offset `from`, which a zero-copy Fetch does not. Starts the repair of a
/// corrupt batch.
fn finds_corruption(partition: &Partition, from: Offset) -> bool {
    let end = partition.offsets().high_watermark;
    let Ok(slice) = partition.reader().read(from, end, MAX_LOOKAHEAD, true) else {
        return false;
    };
    let contents = slice
        .ranges
        .iter()
        .filter_map(|range| read_range(range).ok());
    let mut next = from;
    for batch in contents.flat_map(batches) {
        let Ok((header, _)) = batch else {
            partition.suspect(next);
            return true;
        };
        next = header.next_offset();
    }
    false
}

/// What a consumer with `read_committed` gets at offset `from`. `was_active` tells whether a producer has written lately.
fn next_for_consumer(
    partition: &Partition,
    from: Offset,
    was_active: impl Fn(ProducerId) -> bool,
) -> Result<i8, ReadError> {
    let reader = partition.reader();
    let stable = partition.offsets().last_stable;
    if from < reader.log_start_offset() {
        return Ok(NEXT_DELETED);
    }
    if from > stable {
        // It reads uncommitted records.
        return Ok(NEXT_RECORD);
    }
    let slice = reader.read(from, stable, MAX_LOOKAHEAD, true)?;
    let aborted = reader.aborted_transactions(&slice)?;
    let mut has_waited = false;
    let mut has_gap = false;
    let mut expected = from;
    for batch in slice.batches_via(Source::Disk, stable)? {
        let header = batch.header;
        let id = header.producer_id();
        has_waited |= header.is_transactional() && was_active(id);
        has_gap |=
            header.base_offset() > expected || header.records_count() <= header.last_offset_delta();
        expected = header.next_offset();
        let is_aborted = aborted.iter().any(|txn| {
            txn.producer_id == id
                && (txn.first_offset..txn.last_offset).contains(&header.base_offset())
        });
        if !header.is_control() && !is_aborted && header.records_count() > 0 {
            return Ok(if has_waited {
                NEXT_UNKNOWN
            } else if has_gap {
                NEXT_COMPACTED
            } else {
                NEXT_RECORD
            });
        }
    }
    let has_seen_all = slice.is_empty() || slice.next_offset >= stable;
    Ok(if has_seen_all {
        NEXT_NOTHING
    } else {
        NEXT_UNKNOWN
    })
}
