//! The stamp of a segment vouches for its time index, so that a later process need not compare that with the batches.
//!
//! A time index that has lost entries looks like the sound one of a producer whose timestamps do not ascend. So the broker
//! notes how far it has indexed a segment, in the extended attribute `user.ottla.indexed` of the `.log` file. It is
//! big-endian:
//!
//! | type | field |
//! |---|---|
//! | u32 | position of the batch that had the last entry of the offset index |
//! | i64 | base offset of that batch |
//! | u32 | CRC of that batch |
//! | i64 | timestamp of the last entry of the time index |
//! | i64 | offset of that entry |
//! | u8 | 1, only if no batch up to that one is part of a transaction (`transactional_batches.rs`) |
//!
//! If the segment still has that batch and the time index that entry, no entry up to the batch is missing. That stays true
//! whoever appends to the segment. The attribute needs no sync and no support by the file system, Apache Kafka or a copy:
//! without it, the batches are read.

use ottla_protocol::ids::{Offset, Timestamp};

use super::Segment;
use super::batch_scan::FoundBatch;
use super::time_index::TimestampOffset;
use crate::error::ReadError;
use crate::fs::Source;

const ATTRIBUTE: &str = "user.ottla.indexed";
/// Without the last field.
const LEN: usize = 32;
const NO_TRANSACTIONS: u8 = 1;

/// What the stamp of a segment says about its time index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stamp {
    /// There is none, or it is about other batches.
    Missing,
    /// The index lacks an entry that it had.
    Contradicted,
    /// The index covers the batches up to the one at this position.
    Covers(u32),
}

impl Stamp {
    /// The position below which no batch needs to be compared with the index.
    pub(crate) fn position(self) -> u32 {
        match self {
            Self::Covers(position) => position,
            Self::Missing | Self::Contradicted => 0,
        }
    }
}

struct Fields {
    batch: FoundBatch,
    indexed: TimestampOffset,
    has_no_transactions: bool,
}

fn encode(batch: &FoundBatch, indexed: TimestampOffset) -> Vec<u8> {
    [
        // Positions in a segment fit in 31 bits.
        &(batch.position as u32).to_be_bytes()[..],
        &batch.header.base_offset().0.to_be_bytes(),
        &batch.header.crc().to_be_bytes(),
        &indexed.timestamp.0.to_be_bytes(),
        &indexed.offset.0.to_be_bytes(),
    ]
    .concat()
}

impl Segment {
    /// The fields of the stamp, if the segment has its batch.
    fn stamped(&self) -> Result<Option<Fields>, ReadError> {
        let file = self.log.get_once()?;
        let mut bytes = [0; LEN + 1];
        if file.read_attribute(ATTRIBUTE, &mut bytes).ok() < Some(LEN) {
            return Ok(None);
        }
        let position = u32::from_be_bytes(bytes.first_chunk().copied().unwrap_or_default());
        let i64_at =
            |at: usize| i64::from_be_bytes(bytes[at..].first_chunk().copied().unwrap_or_default());
        let indexed = TimestampOffset {
            timestamp: Timestamp(i64_at(16)),
            offset: Offset(i64_at(24)),
        };
        match self.header_at(&*file, position, self.size(), Source::Disk) {
            Ok(batch) if encode(&batch, indexed) == bytes[..LEN] => Ok(Some(Fields {
                batch,
                indexed,
                has_no_transactions: bytes[LEN] == NO_TRANSACTIONS,
            })),
            Err(ReadError::Io(error)) => Err(error.into()),
            _ => Ok(None),
        }
    }

    /// The position below which the stamp says that no batch is part of a transaction.
    pub(super) fn stamped_without_transactions(&self) -> Result<u64, ReadError> {
        let stamped = self.stamped()?.filter(|it| it.has_no_transactions);
        Ok(stamped.map_or(0, |it| it.batch.end()))
    }

    /// Read the stamp, and compare it with the segment and its time index.
    pub(crate) fn read_stamp(&self) -> Result<Stamp, ReadError> {
        let Some(Fields { batch, indexed, .. }) = self.stamped()? else {
            return Ok(Stamp::Missing);
        };
        let has_entry = self.time_index.last()? == indexed
            || self.time_index.lookup(indexed.timestamp)? == indexed;
        Ok(if has_entry {
            Stamp::Covers(batch.position as u32)
        } else {
            Stamp::Contradicted
        })
    }

    /// Vouch for the indexes as they are. Nothing may append meanwhile.
    pub(super) fn write_stamp(&self) -> Result<(), ReadError> {
        let Some(entry) = self.offset_index.last()? else {
            return Ok(());
        };
        let indexed = self.time_index.last()?;
        let file = self.log.get_once()?;
        let batch = self.header_at(&*file, entry.position, self.size(), Source::Disk)?;
        // The start may have found a later timestamp in the last batches, which has no entry yet.
        let tail = self.max_of_tail.get();
        if tail.is_none_or(|tail| tail.timestamp <= indexed.timestamp) {
            let mut stamp = encode(&batch, indexed);
            if !self.may_have_transactions(Source::Disk)? {
                stamp.push(NO_TRANSACTIONS);
            }
            file.write_attribute(ATTRIBUTE, &stamp)?;
        }
        Ok(())
    }
}
