//! What a leader finds at the offset at which a group stands: an open transaction, a corrupt batch or a readable record,
//! and how the consumer fetches there.

use std::collections::HashSet;
use std::sync::{Arc, Mutex};

use ottla_coordinator::loader::{batches, read_range};
use ottla_partition::Partition;
use ottla_partition::consumer_positions::{Fetching, Seen};
use ottla_protocol::declared::ottla_diagnosis::{
    FETCHES_AGAIN, FETCHES_NEVER, FETCHES_NO_MORE, FETCHES_ON, StalledConsumer,
};
use ottla_protocol::declared::ottla_problems::{
    NEXT_COMPACTED, NEXT_DELETED, NEXT_NOTHING, NEXT_RECORD, NEXT_UNKNOWN, StalledPartition,
};
use ottla_protocol::declared::ottla_status::OffsetStatus;
use ottla_protocol::ids::{Offset, PartitionIndex, TopicPartition};
use ottla_storage::error::ReadError;
use ottla_storage::fs::Source;
use ottla_storage::lock::lock;

use super::Broker;

/// Maximum number of offsets that one request may ask about.
pub const MAX_STALLS: usize = 1000;
/// Maximum number of bytes of a log that are read for one offset.
const MAX_LOOKAHEAD: u32 = 1 << 20;
/// Maximum number of offsets in one request at which the CRCs are checked. Other records are not said to be readable.
const MAX_CHECKED: usize = 32;
/// With this many intact offsets, all are forgotten.
const MAX_INTACT: usize = 20_000;

/// The offsets at which the CRCs have been found right, so that they are read only once.
#[derive(Debug, Default)]
pub struct IntactOffsets(Mutex<HashSet<(TopicPartition, Offset)>>);

impl IntactOffsets {
    /// `None` if the offset is unknown, and no check is `left`.
    fn check(&self, partition: &Partition, from: Offset, left: &mut usize) -> Option<bool> {
        let key = (partition.id.clone(), from);
        if from >= partition.offsets().high_watermark || lock(&self.0).contains(&key) {
            return Some(true);
        }
        *left = left.checked_sub(1)?;
        if finds_corruption(partition, from) {
            return Some(false);
        }
        let mut all = lock(&self.0);
        if all.len() >= MAX_INTACT {
            all.clear();
        }
        all.insert(key);
        Some(true)
    }
}

impl Broker {
    fn led_partition(&self, stall: &OffsetStatus) -> Option<Arc<Partition>> {
        let topic = self.partitions().topic(&stall.topic)?;
        topic
            .partition(PartitionIndex(stall.partition))
            .ok()
            .cloned()
    }

    /// The partitions of `stalls` that this broker leads. May block.
    pub fn stalled_partitions(&self, stalls: &[OffsetStatus]) -> Vec<StalledPartition> {
        let mut checks = MAX_CHECKED;
        let led = stalls.iter().take(MAX_STALLS).filter_map(|stall| {
            let partition = self.led_partition(stall)?;
            let first = partition.reader().first_unstable_offset();
            // Without a producer, the marker has been written and waits for the other replicas.
            let producer = first.and_then(|first| {
                let producers = partition.producers();
                let mut all = producers.iter();
                let open = all.find(|(_, it)| it.txn_first_offset.is_some_and(|at| at <= first));
                open.map(|(id, _)| id.0)
            });
            let from = Offset(stall.committed);
            let is_intact = (self.parts().intact_offsets).check(&partition, from, &mut checks);
            let next = next_for_consumer(&partition, from).ok();
            let next = next.filter(|next| is_intact.is_some() || *next != NEXT_RECORD);
            Some(StalledPartition {
                committed: stall.committed,
                next: next.unwrap_or(NEXT_UNKNOWN),
                topic: stall.topic.clone(),
                partition: stall.partition,
                first_open_offset: first.map_or(-1, |offset| offset.0),
                producer_id: producer.unwrap_or(-1),
                local_start_offset: partition.reader().local_start_offset().0,
                is_damaged: is_intact == Some(false) || !partition.damage().is_empty(),
            })
        });
        led.collect()
    }

    /// The consumers of `stalls` whose fetches this broker has seen as the leader.
    pub fn stalled_consumers(&self, stalls: &[OffsetStatus]) -> Vec<StalledConsumer> {
        let now = self.clock().monotonic();
        let known = stalls.iter().take(MAX_STALLS).filter_map(|stall| {
            let partition = self.led_partition(stall)?;
            let mut consumer = StalledConsumer {
                broker: self.metadata().node_id().0,
                topic: stall.topic.clone(),
                partition: stall.partition,
                client_id: stall.client_id.clone()?,
                behavior: FETCHES_NEVER,
                ..StalledConsumer::default()
            };
            let position = match partition
                .consumer_positions
                .for_client(self.usage.hash(&*consumer.client_id))
            {
                Seen::Unknown => return None,
                Seen::Never => return Some(consumer),
                Seen::At(position) => position,
            };
            let (fetching, offset) = position.fetching(partition.offsets().last_stable.0, now)?;
            consumer.behavior = match fetching {
                Fetching::Advancing => FETCHES_ON,
                Fetching::Repeating => FETCHES_AGAIN,
                Fetching::Stopped => FETCHES_NO_MORE,
            };
            consumer.offset = offset;
            consumer.idle_ms =
                i64::try_from(now.saturating_sub(position.last.time).as_millis()).ok()?;
            Some(consumer)
        });
        known.collect()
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

/// What a consumer with `read_committed` gets at offset `from`.
fn next_for_consumer(partition: &Partition, from: Offset) -> Result<i8, ReadError> {
    let reader = partition.reader();
    let stable = partition.offsets().last_stable;
    if from < reader.log_start_offset() {
        return Ok(NEXT_DELETED);
    }
    if from > stable {
        // It reads uncommitted records.
        return Ok(NEXT_RECORD);
    }
    let mut has_gap = false;
    let mut expected = from;
    // The first batch nearly always has a record.
    for max_bytes in [1, MAX_LOOKAHEAD] {
        let slice = reader.read(expected, stable, max_bytes, true)?;
        let aborted = reader.aborted_transactions(&slice)?;
        for batch in slice.batches_via(Source::Disk, stable)? {
            let header = batch.header;
            has_gap |= header.base_offset() > expected
                || header.records_count() <= header.last_offset_delta();
            expected = header.next_offset();
            let is_aborted = aborted.iter().any(|txn| {
                txn.producer_id == header.producer_id()
                    && (txn.first_offset..txn.last_offset).contains(&header.base_offset())
            });
            if !header.is_control() && !is_aborted && header.records_count() > 0 {
                return Ok(if has_gap { NEXT_COMPACTED } else { NEXT_RECORD });
            }
        }
        if slice.is_empty() || slice.next_offset >= stable {
            return Ok(NEXT_NOTHING);
        }
    }
    Ok(NEXT_UNKNOWN)
}
