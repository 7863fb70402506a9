//! Messages of the formats v0 and v1, which Apache Kafka wrote before 0.11 or with an old `message.format.version`
//! (`LegacyRecord.java`, `AbstractLegacyRecordBatch.java`). They are read, and never written.
//!
//! Layout, big-endian:
//!
//! | type | field |
//! |---|---|
//! | i64 | offset |
//! | i32 | length: size of everything after this field |
//! | u32 | CRC-32 of everything after this field |
//! | i8 | magic, 0 or 1 |
//! | i8 | attributes: 0-2 codec, 3 timestamp type (v1) |
//! | i64 | timestamp (v1) |
//! | i32, bytes | key; length -1 is null |
//! | i32, bytes | value; length -1 is null |
//!
//! A message with a codec is a *wrapper*: its value is a compressed series of messages, and its offset is that of the
//! last one. In v0 these have their own offsets. In v1 only the differences between their offsets count, and a wrapper
//! with `LogAppendTime` gives its timestamp to all of them.

use std::borrow::Cow;

use super::batch::BatchHeader;
use super::builder::BatchBuilder;
use super::prefix::{LENGTH_LEN, Prefix, key_at};
pub use super::prefix::{MAGIC_V0, MAGIC_V1};
use super::record::RecordError;
use super::stored::split_stored;
use super::valid_batch::ValidBatch;
use crate::compression::{self, Compression};
use crate::ids::{Offset, Timestamp};

/// Maximum size of a wrapper, and of its decompressed messages, in bytes. They are in memory at once.
pub const MAX_WRAPPER_LEN: usize = 256 << 20;

/// Whether the lengths of key and value add up to that of the message, as far as they are within `head`, its first
/// bytes. A magic of 0 or 1 alone says little, because these bytes are everywhere in a log.
pub fn lengths_agree(head: &[u8]) -> bool {
    let Some((magic, size)) = Prefix::read(head).and_then(|it| Some((it.magic, it.size()?))) else {
        return false;
    };
    let mut at = key_at(magic);
    for later_lengths in [LENGTH_LEN, 0] {
        let Some(length) = head.get(at..).and_then(<[u8]>::first_chunk) else {
            return true;
        };
        let length = i32::from_be_bytes(*length);
        at += LENGTH_LEN + usize::try_from(length).unwrap_or(0);
        if length < -1 || at + later_lengths > size {
            return false;
        }
    }
    at == size
}

/// A message that is not a wrapper.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LegacyRecord<'a> {
    /// Its offset in the log.
    pub offset: Offset,
    /// Its timestamp; [`Timestamp::NONE`] in v0.
    pub timestamp: Timestamp,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value.
    pub value: Option<&'a [u8]>,
    header: BatchHeader,
    bytes: &'a [u8],
}

impl<'a> LegacyRecord<'a> {
    /// Read the next message, with the offset and timestamp that it has itself.
    fn take(bytes: &mut &'a [u8]) -> Result<Self, &'static str> {
        let (header, message, rest) = split_stored(bytes)
            .filter(|(header, ..)| header.is_legacy())
            .ok_or("it is not a whole message of format v0 or v1")?;
        let mut fields = &message[key_at(header.magic())..];
        let (key, value) = take_nullable(&mut fields)
            .zip(take_nullable(&mut fields))
            .ok_or("its fields are longer than the message")?;
        *bytes = rest;
        Ok(Self {
            offset: header.base_offset(),
            timestamp: header.max_timestamp(),
            key,
            value,
            header,
            bytes: message,
        })
    }

    /// The stored CRC.
    pub fn crc(&self) -> u32 {
        self.header.crc()
    }

    /// Whether the CRC is valid.
    pub fn is_valid(&self) -> bool {
        self.header.matches_crc(self.bytes)
    }
}

fn take_nullable<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let (length, rest) = bytes.split_first_chunk()?;
    *bytes = rest;
    match usize::try_from(i32::from_be_bytes(*length)) {
        Ok(length) => bytes.split_off(..length).map(Some),
        Err(_) => Some(None),
    }
}

/// The records of a stored message: the message itself, or those in a wrapper.
#[derive(Clone, Debug)]
pub struct LegacyBatch<'a> {
    header: BatchHeader,
    /// At least one message; all are whole and uncompressed, with ascending offsets.
    messages: Cow<'a, [u8]>,
    /// Offsets in the log minus those in the messages.
    shift: i64,
}

impl<'a> LegacyBatch<'a> {
    /// Read the message that `bytes` start with, and decompress it if it is a wrapper. CRCs are not checked.
    ///
    /// # Errors
    /// The message is malformed, or larger than [`MAX_WRAPPER_LEN`] when decompressed.
    pub fn parse(mut bytes: &'a [u8]) -> Result<Self, RecordError> {
        let outer = LegacyRecord::take(&mut bytes).map_err(|reason| malformed(0, reason))?;
        let mut header = outer.header;
        if !header.is_wrapper() {
            return Ok(Self {
                header,
                messages: Cow::Borrowed(outer.bytes),
                shift: 0,
            });
        }
        let messages = decompress(&outer)?;
        let Span { first, last, count } = Span::read(&messages)?;
        if last > outer.offset {
            return Err(malformed(count - 1, "its offset is above its wrapper's"));
        }
        let shift = match header.magic() {
            MAGIC_V0 => 0,
            _ => outer.offset.0 - last.0,
        };
        let base = first.plus(shift);
        let delta = i32::try_from(outer.offset.0 - base.0)
            .map_err(|_| malformed(0, "its offset is too far below its wrapper's"))?;
        header.set_base_offset(base);
        header.set_last_offset_delta(delta);
        header.set_records_count(count);
        Ok(Self {
            header,
            messages: Cow::Owned(messages),
            shift,
        })
    }

    /// As [`BatchHeader::read_stored`], but with the first offset and the number of records of a wrapper.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The records, in order.
    pub fn records(&self) -> impl Iterator<Item = LegacyRecord<'_>> {
        let mut rest = &*self.messages;
        std::iter::from_fn(move || {
            let mut record = LegacyRecord::take(&mut rest).ok()?;
            record.offset = record.offset.plus(self.shift);
            if self.header.is_log_append_time() {
                record.timestamp = self.header.max_timestamp();
            }
            Some(record)
        })
    }

    /// Begin a batch of the current format with some of the records, in order. They keep their offsets and timestamps.
    pub fn builder_with<'r>(
        &self,
        records: impl IntoIterator<Item = LegacyRecord<'r>>,
        delete_horizon: Option<Timestamp>,
    ) -> BatchBuilder {
        let mut records = records.into_iter().peekable();
        let first = records.peek().map(|first| first.offset);
        let base = first.unwrap_or(self.header.base_offset());
        let mut builder = BatchBuilder::new().base_offset(base);
        if self.header.is_log_append_time() {
            builder = builder.log_append_time(self.header.max_timestamp());
        }
        if let Some(horizon) = delete_horizon {
            builder = builder.delete_horizon(horizon);
        }
        for record in records {
            // At most the last offset delta of the header.
            let delta = (record.offset.0 - base.0) as i32;
            builder.append_at(delta, record.timestamp, record.key, record.value);
        }
        builder
    }

    /// All records as an uncompressed batch of the current format.
    ///
    /// # Errors
    /// They are too large for a batch.
    pub fn up_convert(&self) -> Result<ValidBatch, RecordError> {
        let builder = self.builder_with(self.records(), None);
        let built = builder.last_offset_delta(self.header.last_offset_delta());
        (built.build()).map_err(|_| RecordError::TooLarge(i32::MAX as usize))
    }
}

/// The offsets that the messages in a wrapper have themselves, and their number.
struct Span {
    first: Offset,
    last: Offset,
    count: i32,
}

impl Span {
    /// Check the messages. Their magic may differ from the wrapper's, which the cleaner of Kafka 0.10.0 brought about.
    fn read(mut messages: &[u8]) -> Result<Self, RecordError> {
        let mut span = Self {
            first: Offset(-1),
            last: Offset(-1),
            count: 0,
        };
        while span.count == 0 || !messages.is_empty() {
            let index = span.count;
            let inner =
                LegacyRecord::take(&mut messages).map_err(|reason| malformed(index, reason))?;
            if inner.header.is_wrapper() {
                return Err(malformed(index, "it is a wrapper in a wrapper"));
            }
            if inner.offset <= span.last {
                return Err(malformed(index, "its offset is out of order"));
            }
            if index == 0 {
                span.first = inner.offset;
            }
            span.last = inner.offset;
            span.count += 1;
        }
        Ok(span)
    }
}

fn decompress(wrapper: &LegacyRecord<'_>) -> Result<Vec<u8>, RecordError> {
    let codec = wrapper.header.codec_id();
    let value = wrapper.value;
    let value = value.ok_or_else(|| malformed(0, "its wrapper has no value"))?;
    Ok(match Compression::from_id(codec) {
        // Zstandard came after these formats.
        None | Some(Compression::Zstd) => return Err(RecordError::UnknownCodec(codec)),
        Some(Compression::Lz4) if wrapper.header.magic() == MAGIC_V0 => {
            compression::decompress_lz4_of_v0(value, MAX_WRAPPER_LEN)?
        }
        Some(codec) => compression::decompress(codec, value, MAX_WRAPPER_LEN)?,
    })
}

fn malformed(index: i32, reason: &'static str) -> RecordError {
    RecordError::Malformed { index, reason }
}
