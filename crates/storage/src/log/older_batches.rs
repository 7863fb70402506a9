//! Finds the batches that a producer may retry, but that a producer snapshot does not have.
//!
//! A snapshot contains only the last batch of each producer. A producer may have five in flight when the broker stops, and
//! retry all of them. That is rare, so they are read from the log only when it happens, shortly before the snapshot.

use ottla_protocol::ids::{Offset, ProducerId};
use ottla_protocol::record::BatchHeader;

use crate::error::{AppendError, ReadError};
use crate::fs::{Source, is_out_of_descriptors};
use crate::log::Log;
use crate::segment::Segment;
use crate::segment::batch_scan::BatchScan;

/// Number of index entries before a snapshot from which the log is scanned. The log is locked meanwhile.
const RECALL_ENTRIES: u32 = 64;
/// If segments have fewer entries, at least this many segments are scanned, and more until `RECALL_BATCHES` batches
/// were found: segments may be so small that each contains only one of the five batches.
const RECALL_SEGMENTS: usize = 4;
const RECALL_BATCHES: usize = 64;

impl Log {
    /// Add the older batches of all producers to their state.
    pub(super) fn recall_older_batches(&mut self) -> Result<(), AppendError> {
        let set = self.reader.segment_set();
        let until = self.producers.restored_at();
        let below = set.all().partition_point(|it| it.base() < until);
        let newest_first = set.all()[..below].iter().rev().take(RECALL_BATCHES);
        let mut older = Vec::new();
        for (count, segment) in newest_first.enumerate() {
            if count >= RECALL_SEGMENTS && older.len() >= RECALL_BATCHES {
                break;
            }
            match last_producer_batches(segment, until) {
                Ok((from, batches)) => {
                    older.splice(..0, batches);
                    if from > 0 {
                        break;
                    }
                }
                Err(ReadError::Io(error)) if is_out_of_descriptors(&error) => {
                    return Err(self.io_error(error));
                }
                Err(error) => {
                    tracing::warn!(segment = %segment.log.path().display(), %error, "cannot read the batches that a producer may have retried");
                    break;
                }
            }
        }
        self.producers.add_older_batches(&older);
        Ok(())
    }
}

/// The position in a segment that is `RECALL_ENTRIES` before the offset `until`, and the headers of idempotent producers'
/// batches between the two.
fn last_producer_batches(
    segment: &Segment,
    until: Offset,
) -> Result<(u32, Vec<BatchHeader>), ReadError> {
    let at_end = segment.find(until, segment.size(), Source::Disk)?;
    let end = at_end.map_or(u64::from(segment.size()), |batch| batch.position);
    // Positions in a segment fit in 31 bits.
    let index = &segment.offset_index;
    let from = index.position_before(end as u32, RECALL_ENTRIES)?;
    let file = segment.log.get()?;
    let mut scan = BatchScan::headers(&*file, from.into(), end);
    let mut headers = Vec::new();
    while let Some(batch) = scan.next()? {
        if batch.header.producer_id() != ProducerId::NONE && !batch.header.is_control() {
            headers.push(batch.header);
        }
    }
    Ok((from, headers))
}
