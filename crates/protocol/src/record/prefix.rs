//! The first bytes of a stored batch of any format, and the header of a message of the formats v0 and v1.

use super::batch::{BatchHeader, HEADER_LEN, LOG_OVERHEAD, MAGIC_AT, MAGIC_V2};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

/// The format without timestamps.
pub const MAGIC_V0: i8 = 0;
/// The format of Kafka 0.10.
pub const MAGIC_V1: i8 = 1;

const ATTRIBUTES_AT: usize = MAGIC_AT + 1;
const TIMESTAMP_AT: usize = ATTRIBUTES_AT + 1;
const CODEC: u8 = 0b111;
const TIMESTAMP_TYPE: u8 = 1 << 3;
/// Size of the length of a key or value.
pub(super) const LENGTH_LEN: usize = 4;

/// The fields that have the same position in every format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prefix {
    /// The base offset of a batch, or the offset of the last record of a message.
    pub offset: Offset,
    /// Size of everything after this field, in bytes.
    pub length: i32,
    /// Version of the format.
    pub magic: i8,
}

impl Prefix {
    /// Size in bytes.
    pub const LEN: usize = MAGIC_AT + 1;

    /// The prefix at the start of `bytes`, or `None` if there are too few. The values are not validated.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        let (offset, rest) = bytes.split_first_chunk()?;
        Some(Self {
            offset: Offset(i64::from_be_bytes(*offset)),
            length: i32::from_be_bytes(*rest.first_chunk()?),
            magic: *bytes.get(MAGIC_AT)? as i8,
        })
    }

    /// Size of the whole batch in bytes, or `None` if the length is too small for its format.
    pub fn size(&self) -> Option<usize> {
        let size = LOG_OVERHEAD + usize::try_from(self.length).ok()?;
        let min = match self.magic {
            MAGIC_V0 | MAGIC_V1 => min_size(self.magic),
            MAGIC_V2 => HEADER_LEN,
            _ => Self::LEN,
        };
        (size >= min).then_some(size)
    }

    /// Whether the format is one of the three that exist today.
    pub fn is_known(&self) -> bool {
        (MAGIC_V0..=MAGIC_V2).contains(&self.magic)
    }
}

/// Position of the length of the key.
pub(super) fn key_at(magic: i8) -> usize {
    match magic {
        MAGIC_V0 => TIMESTAMP_AT,
        _ => TIMESTAMP_AT + size_of::<i64>(),
    }
}

/// Size of a message without key and value.
fn min_size(magic: i8) -> usize {
    key_at(magic) + 2 * LENGTH_LEN
}

/// See [`BatchHeader::read_stored`].
pub(super) fn legacy_header(bytes: &[u8]) -> Option<BatchHeader> {
    let prefix = Prefix::read(bytes)?;
    let crc = u32::from_be_bytes(*bytes.get(LOG_OVERHEAD..)?.first_chunk()?);
    let attributes = *bytes.get(ATTRIBUTES_AT)?;
    let timestamp = match prefix.magic {
        MAGIC_V0 => Timestamp::NONE,
        _ => Timestamp(i64::from_be_bytes(
            *bytes.get(TIMESTAMP_AT..)?.first_chunk()?,
        )),
    };
    let mut header = BatchHeader::for_message(prefix.magic, crc, attributes & CODEC);
    header.set_base_offset(prefix.offset);
    header.set_batch_length(prefix.length);
    header.set_leader_epoch(LeaderEpoch::NONE);
    header.set_producer(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
    header.set_records_count(1);
    header.set_base_timestamp(timestamp);
    match prefix.magic == MAGIC_V1 && attributes & TIMESTAMP_TYPE != 0 {
        true => header.set_log_append_time(timestamp),
        false => header.set_create_time(timestamp),
    }
    Some(header)
}
