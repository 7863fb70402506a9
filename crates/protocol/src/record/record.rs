//! The records of a batch.
//!
//! Layout of a record (`DefaultRecord.java`). All integers except the attributes are zig-zag varints:
//!
//! | type | field |
//! |---|---|
//! | varint | length: size of everything after this field |
//! | i8 | attributes, unused |
//! | varlong | timestamp minus the batch's base timestamp |
//! | varint | offset minus the batch's base offset |
//! | varint, bytes | key; length -1 is null |
//! | varint, bytes | value; length -1 is null |
//! | varint | number of headers |
//! | (varint, bytes, varint, bytes) ... | headers: non-null key, and value |
//!
//! [`RecordReader`] reads the records without allocating memory for each. Uncompressed batches are read in place.
//! Compressed ones are decompressed into a window as large as the largest record, and their total size is limited. The
//! reader checks the structure and the number of records; [`super::validate`] checks the values.

use std::cell::Cell;
use std::io::{self, Read};

use thiserror::Error;

use super::batch::BatchHeader;
use crate::compression::{Compression, Decompressor};
use crate::ids::Timestamp;
use crate::varint;

thread_local! {
    /// An unused window, which is reused so that small batches need not initialize a new one.
    static SPARE_WINDOW: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// Initial size of the window for compressed batches. It grows for larger records.
const WINDOW_LEN: usize = 64 * 1024;

/// A record, borrowed from its batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Record<'a> {
    /// Attributes. All bits are unassigned.
    pub attributes: i8,
    /// Timestamp minus the base timestamp of the batch.
    pub timestamp_delta: i64,
    /// Offset minus the batch's base offset.
    pub offset_delta: i32,
    /// The key. Producers distribute records without a key over the partitions.
    pub key: Option<&'a [u8]>,
    /// The value. In compacted topics, a record without a value is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers in their original order. Keys may occur more than once (KIP-82).
    pub headers: Headers<'a>,
}

impl BatchHeader {
    /// The timestamp of a record of this batch. A sum that overflows wraps around, as it does in Java's client and in
    /// Apache Kafka, so that all readers agree on it.
    #[inline]
    pub fn timestamp_of(&self, record: &Record<'_>) -> Timestamp {
        match self.is_log_append_time() {
            true => self.max_timestamp(),
            false => Timestamp(self.base_timestamp().0.wrapping_add(record.timestamp_delta)),
        }
    }
}

/// An iterator over the headers of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Headers<'a> {
    count: u32,
    bytes: &'a [u8],
}

/// Why the records of a batch cannot be read.
#[derive(Debug, Error)]
pub enum RecordError {
    /// The compression type is unknown.
    #[error("unknown compression codec {0}")]
    UnknownCodec(u8),
    /// The number of records is negative.
    #[error("record count {0} is negative")]
    NegativeCount(i32),
    /// The batch ends before the last record.
    #[error("the batch ends inside record {0}")]
    Truncated(i32),
    /// A record is malformed.
    #[error("record {index}: {reason}")]
    Malformed {
        /// Index of the record, starting at 0.
        index: i32,
        /// What is wrong.
        reason: &'static str,
    },
    /// There are more bytes after the last record.
    #[error("there are extra bytes after the last record")]
    Trailing,
    /// The compressed data is corrupt.
    #[error("the records cannot be decompressed: {0}")]
    Decompress(#[from] io::Error),
    /// A record of a compressed batch is too large.
    #[error("record {index} exceeds max.decompressed.message.bytes ({max})")]
    RecordTooLarge {
        /// Index of the record, starting at 0.
        index: i32,
        /// Maximum size in bytes.
        max: usize,
    },
    /// The decompressed records are too large.
    #[error("the decompressed records exceed {0} bytes")]
    TooLarge(usize),
}

impl<'a> Record<'a> {
    /// Parse a record. `body` is everything after its length.
    #[inline(always)]
    fn parse(mut body: &'a [u8]) -> Result<Self, &'static str> {
        const SHORT: &str = "its fields are longer than the record";
        let rest = &mut body;
        let (&[attributes], after) = rest.split_first_chunk().ok_or(SHORT)?;
        *rest = after;
        let timestamp_delta = varint::read_i64(rest).ok_or(SHORT)?;
        let offset_delta = varint::read_i32(rest).ok_or(SHORT)?;
        let key = read_nullable(rest).ok_or(SHORT)?;
        let value = read_nullable(rest).ok_or(SHORT)?;
        let count = varint::read_i32(rest).ok_or(SHORT)?;
        let count = u32::try_from(count).map_err(|_| "its count of headers is negative")?;
        let headers = Headers::check(count, rest)?;
        Ok(Self {
            attributes: attributes as i8,
            timestamp_delta,
            offset_delta,
            key,
            value,
            headers,
        })
    }
}

impl<'a> Headers<'a> {
    /// Check that `bytes` contain exactly `count` headers.
    #[inline]
    fn check(count: u32, bytes: &'a [u8]) -> Result<Self, &'static str> {
        let mut left = bytes;
        for _ in 0..count {
            let mut header = left;
            if read_header(&mut left).is_none() {
                return Err(if read_nullable(&mut header) == Some(None) {
                    "one of its headers has a null key"
                } else {
                    "its headers are longer than the record"
                });
            }
        }
        if !left.is_empty() {
            return Err("there are extra bytes after its headers");
        }
        Ok(Self { count, bytes })
    }

    /// Number of headers.
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Whether there are no headers.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Number of headers and the headers as encoded in the record, for copying them.
    pub(super) fn encoded(&self) -> (u32, &'a [u8]) {
        (self.count, self.bytes)
    }
}

impl<'a> Iterator for Headers<'a> {
    /// Key and value.
    type Item = (&'a [u8], Option<&'a [u8]>);

    fn next(&mut self) -> Option<Self::Item> {
        self.count = self.count.checked_sub(1)?;
        read_header(&mut self.bytes)
    }
}

/// What validation needs to know of all records of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Summary {
    pub(super) min_timestamp_delta: i64,
    pub(super) max_timestamp_delta: i64,
    pub(super) has_all_keys: bool,
}

impl Summary {
    /// Reads an uncompressed `body`. `None` unless it is exactly `count` well-formed records with the offset deltas 0, 1,
    /// 2, ... With nothing to report, this takes a fraction of the instructions of a [`RecordReader`].
    pub(super) fn from_plain(
        mut body: &[u8],
        count: i32,
        mut visit: impl FnMut(&Record<'_>),
    ) -> Option<Self> {
        let mut summary = Self {
            min_timestamp_delta: i64::MAX,
            max_timestamp_delta: i64::MIN,
            has_all_keys: true,
        };
        for index in 0..count {
            let record = Record::parse(take_record(&mut body).ok()?).ok()?;
            if record.offset_delta != index {
                return None;
            }
            summary.min_timestamp_delta = summary.min_timestamp_delta.min(record.timestamp_delta);
            summary.max_timestamp_delta = summary.max_timestamp_delta.max(record.timestamp_delta);
            summary.has_all_keys &= record.key.is_some();
            visit(&record);
        }
        body.is_empty().then_some(summary)
    }
}

/// Reads the records of a batch: `while let Some(record) = reader.next()? { .. }`.
pub struct RecordReader<'a> {
    count: i32,
    read: i32,
    source: Source<'a>,
}

enum Source<'a> {
    Plain(&'a [u8]),
    Compressed(Window<'a>),
}

impl<'a> RecordReader<'a> {
    /// Read the records of a batch. `body` is the batch after the header. At most `max_content` bytes are decompressed.
    pub fn new(
        header: &BatchHeader,
        body: &'a [u8],
        max_content: usize,
    ) -> Result<Self, RecordError> {
        let codec = header.codec_id();
        let source = match Compression::from_id(codec).ok_or(RecordError::UnknownCodec(codec))? {
            Compression::None => Source::Plain(body),
            compression => Source::Compressed(Window::new(compression, body, max_content)?),
        };
        let count = header.records_count();
        if count < 0 {
            return Err(RecordError::NegativeCount(count));
        }
        Ok(Self {
            count,
            read: 0,
            source,
        })
    }

    /// Return an error for records of more than `max` bytes in a compressed batch. The length field is not included.
    pub(crate) fn with_max_record(mut self, max: usize) -> Self {
        if let Source::Compressed(window) = &mut self.source {
            window.max_record = max;
        }
        self
    }

    /// The next record, or `None` after the last one. Returns an error if the batch does not end there.
    // Inlining reduces the time for validating a producer's records by a third.
    #[inline(always)]
    #[expect(
        clippy::should_implement_trait,
        reason = "a record borrows from the reader, so it is no Iterator"
    )]
    pub fn next(&mut self) -> Result<Option<Record<'_>>, RecordError> {
        if self.read == self.count {
            return if self.source.at_end()? {
                Ok(None)
            } else {
                Err(RecordError::Trailing)
            };
        }
        let index = self.read;
        let body = match &mut self.source {
            Source::Plain(left) => take_record(left).map_err(|fault| fault.at(index))?,
            Source::Compressed(window) => window.take_record(index)?,
        };
        self.read += 1;
        Record::parse(body)
            .map(Some)
            .map_err(|reason| RecordError::Malformed { index, reason })
    }
}

impl Source<'_> {
    fn at_end(&mut self) -> Result<bool, RecordError> {
        match self {
            Self::Plain(left) => Ok(left.is_empty()),
            Self::Compressed(window) => window.at_end(),
        }
    }
}

/// Why the next record cannot be parsed.
enum Fault {
    /// The bytes end within the record, which has at least this size.
    Short {
        needed: usize,
    },
    NegativeLength,
}

impl Fault {
    fn at(self, index: i32) -> RecordError {
        match self {
            Self::Short { .. } => RecordError::Truncated(index),
            Self::NegativeLength => RecordError::Malformed {
                index,
                reason: "its length is not valid",
            },
        }
    }
}

/// Maximum size of a length in bytes.
const MAX_LENGTH_LEN: usize = 5;

#[inline(always)]
fn take_record<'a>(bytes: &mut &'a [u8]) -> Result<&'a [u8], Fault> {
    let mut rest = *bytes;
    let Some(len) = varint::read_i32(&mut rest) else {
        let complete = bytes.len() >= MAX_LENGTH_LEN;
        return Err(if complete {
            Fault::NegativeLength
        } else {
            Fault::Short {
                needed: bytes.len() + 1,
            }
        });
    };
    let len = usize::try_from(len).map_err(|_| Fault::NegativeLength)?;
    match rest.split_at_checked(len) {
        Some((record, rest)) => {
            *bytes = rest;
            Ok(record)
        }
        None => Err(Fault::Short {
            needed: bytes.len() - rest.len() + len,
        }),
    }
}

/// A buffer for the decompressed records. Records that were read are removed from it.
struct Window<'a> {
    stream: Decompressor<'a>,
    buffer: Vec<u8>,
    /// `buffer[start..end]` has been decompressed, but not read yet.
    start: usize,
    end: usize,
    /// Maximum size of a record.
    max_record: usize,
    /// Number of bytes that may still be decompressed.
    allowance: usize,
    max_content: usize,
}

impl<'a> Window<'a> {
    fn new(
        compression: Compression,
        body: &'a [u8],
        max_content: usize,
    ) -> Result<Self, RecordError> {
        let stream = Decompressor::new(compression, body, max_content)?;
        Ok(Self {
            stream,
            buffer: SPARE_WINDOW.take(),
            start: 0,
            end: 0,
            max_record: usize::MAX,
            allowance: max_content,
            max_content,
        })
    }

    fn take_record(&mut self, index: i32) -> Result<&[u8], RecordError> {
        loop {
            let mut bytes = &self.buffer[self.start..self.end];
            let available = bytes.len();
            match take_record(&mut bytes) {
                Ok(record) => {
                    let (taken, record_len) = (available - bytes.len(), record.len());
                    if record_len > self.max_record {
                        return Err(self.record_too_large(index));
                    }
                    self.start += taken;
                    return Ok(&self.buffer[self.start - record_len..self.start]);
                }
                // Return the error before decompressing the record.
                Err(Fault::Short { needed })
                    if needed.saturating_sub(MAX_LENGTH_LEN) > self.max_record =>
                {
                    return Err(self.record_too_large(index));
                }
                Err(Fault::Short { needed }) => {
                    if needed - available > self.allowance {
                        return Err(RecordError::TooLarge(self.max_content));
                    }
                    if self.fill()? == 0 {
                        return Err(RecordError::Truncated(index));
                    }
                }
                Err(fault) => return Err(fault.at(index)),
            }
        }
    }

    fn record_too_large(&self, index: i32) -> RecordError {
        let max = self.max_record;
        RecordError::RecordTooLarge { index, max }
    }

    fn at_end(&mut self) -> Result<bool, RecordError> {
        Ok(self.start == self.end && self.fill()? == 0)
    }

    /// Decompress more data and append it to the buffer.
    fn fill(&mut self) -> Result<usize, RecordError> {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        if self.end == self.buffer.len() {
            // The buffer grows with the data that was decompressed, not with the length in the record, which may be
            // wrong.
            self.buffer
                .resize((2 * self.buffer.len()).max(WINDOW_LEN), 0);
        }
        let len = self.stream.read(&mut self.buffer[self.end..])?;
        self.allowance = self
            .allowance
            .checked_sub(len)
            .ok_or(RecordError::TooLarge(self.max_content))?;
        self.end += len;
        Ok(len)
    }
}

impl Drop for Window<'_> {
    fn drop(&mut self) {
        if self.buffer.len() == WINDOW_LEN {
            SPARE_WINDOW.set(std::mem::take(&mut self.buffer));
        }
    }
}

/// Read nullable bytes with their length. Any negative length is null, as in `Utils.readBytes`.
#[inline(always)]
fn read_nullable<'a>(bytes: &mut &'a [u8]) -> Option<Option<&'a [u8]>> {
    let Ok(len) = usize::try_from(varint::read_i32(bytes)?) else {
        return Some(None);
    };
    let (field, rest) = bytes.split_at_checked(len)?;
    *bytes = rest;
    Some(Some(field))
}

fn read_header<'a>(bytes: &mut &'a [u8]) -> Option<(&'a [u8], Option<&'a [u8]>)> {
    let key = read_nullable(bytes)??;
    let value = read_nullable(bytes)?;
    Some((key, value))
}

#[cfg(test)]
mod tests;
