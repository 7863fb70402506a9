//! Builds a record batch, for internal topics, compaction, recompression and tests.
//!
//! Records are encoded as they are appended. [`BatchBuilder::build`] compresses them and writes the header.

use bytes::Bytes;
use thiserror::Error;

use super::batch::{BatchHeader, HEADER_LEN, LOG_OVERHEAD};
use super::record::Record;
use super::valid_batch::ValidBatch;
use crate::compression::Codec;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use crate::varint;

/// Maximum size of a record in bytes without key, value and headers: lengths, attributes, deltas and counts.
const MAX_RECORD_OVERHEAD: usize = 36;

/// A batch that is being built. The setters can be called in any order, before or after records are appended, except
/// [`Self::base_timestamp`] and [`Self::delete_horizon`].
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    header: BatchHeader,
    codec: Codec,
    log_append_time: Option<Timestamp>,
    base_timestamp: Option<Timestamp>,
    max_timestamp: Timestamp,
    next_offset_delta: i32,
    last_offset_delta: Option<i32>,
    count: i32,
    records: Vec<u8>,
}

/// Why a batch cannot be built.
#[derive(Debug, Error)]
pub enum BuildError {
    /// The batch has neither records nor a last offset delta, so it would contain no offset.
    #[error("a batch without records needs an explicit last offset delta")]
    Empty,
    /// The batch is larger than the maximum of its length field.
    #[error("a batch of {0} bytes is too large")]
    TooLarge(usize),
    /// The compression failed.
    #[error("the records cannot be compressed: {0}")]
    Compress(#[from] std::io::Error),
}

impl Default for BatchBuilder {
    fn default() -> Self {
        Self::new()
    }
}

impl BatchBuilder {
    /// An uncompressed batch with base offset 0, without leader epoch and producer id, and with `CreateTime`.
    pub fn new() -> Self {
        let mut header = BatchHeader::blank();
        header.set_leader_epoch(LeaderEpoch::NONE);
        header.set_producer(ProducerId::NONE, ProducerEpoch::NONE, Sequence::NONE);
        Self {
            header,
            codec: Codec::None,
            log_append_time: None,
            base_timestamp: None,
            max_timestamp: Timestamp::NONE,
            next_offset_delta: 0,
            last_offset_delta: None,
            count: 0,
            records: Vec::new(),
        }
    }

    /// A batch with the offset, epoch, producer and type of `header`, but without its records, timestamps and
    /// compression. For rewriting a batch with some of its records.
    pub fn like(header: &BatchHeader) -> Self {
        let mut builder = Self::new()
            .base_offset(header.base_offset())
            .leader_epoch(header.leader_epoch())
            .producer(
                header.producer_id(),
                header.producer_epoch(),
                header.base_sequence(),
            );
        builder.header.set_transactional(header.is_transactional());
        builder.header.set_control(header.is_control());
        builder
    }

    /// Set the base offset.
    #[must_use]
    pub fn base_offset(mut self, offset: Offset) -> Self {
        self.header.set_base_offset(offset);
        self
    }

    /// Set the leader epoch.
    #[must_use]
    pub fn leader_epoch(mut self, epoch: LeaderEpoch) -> Self {
        self.header.set_leader_epoch(epoch);
        self
    }

    /// Set the idempotent producer and the base sequence.
    #[must_use]
    pub fn producer(mut self, id: ProducerId, epoch: ProducerEpoch, sequence: Sequence) -> Self {
        self.header.set_producer(id, epoch, sequence);
        self
    }

    /// Make the batch part of a transaction.
    #[must_use]
    pub fn transactional(mut self) -> Self {
        self.header.set_transactional(true);
        self
    }

    /// Make it a batch of control records.
    #[must_use]
    pub fn control(mut self) -> Self {
        self.header.set_control(true);
        self
    }

    /// Set the compression.
    #[must_use]
    pub fn codec(mut self, codec: impl Into<Codec>) -> Self {
        self.codec = codec.into();
        self
    }

    /// Set the timestamp type to `LogAppendTime`, with this timestamp for all records.
    #[must_use]
    pub fn log_append_time(mut self, at: Timestamp) -> Self {
        self.log_append_time = Some(at);
        self
    }

    /// Set the base timestamp. The default is the timestamp of the first record. Must be called before the first record
    /// is appended.
    #[must_use]
    pub fn base_timestamp(mut self, at: Timestamp) -> Self {
        self.base_timestamp = Some(at);
        self
    }

    /// Set the delete horizon, the time at which tombstones and transaction markers can be deleted (KIP-534). It
    /// replaces the base timestamp, so it must be set before the first record is appended.
    #[must_use]
    pub fn delete_horizon(mut self, at: Timestamp) -> Self {
        self.header.set_delete_horizon();
        self.base_timestamp(at)
    }

    /// Set the last offset delta, regardless of the records in the batch. Compaction keeps the offset range of a batch
    /// even if it removes all of its records (`DefaultRecordBatch.writeEmptyHeader`).
    #[must_use]
    pub fn last_offset_delta(mut self, delta: i32) -> Self {
        self.last_offset_delta = Some(delta);
        self
    }

    /// Set the max timestamp of a batch that may have no records. Records with later timestamps increase it.
    #[must_use]
    pub fn max_timestamp(mut self, at: Timestamp) -> Self {
        self.max_timestamp = self.max_timestamp.max(at);
        self
    }

    /// Append a record at the next offset.
    pub fn append(
        &mut self,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> &mut Self {
        self.append_with_headers(timestamp, key, value, &[])
    }

    /// Append a record with headers at the next offset.
    pub fn append_with_headers(
        &mut self,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&[u8], Option<&[u8]>)],
    ) -> &mut Self {
        let mut encoded = Vec::new();
        for (key, value) in headers {
            put_nullable(&mut encoded, Some(key));
            put_nullable(&mut encoded, *value);
        }
        let delta = self.next_offset_delta;
        self.append_encoded(
            delta,
            timestamp,
            0,
            key,
            value,
            (headers.len() as u32, &encoded),
        )
    }

    /// Append a record of another batch, which gets a new offset. Its timestamp is `timestamp`; the deltas in `record`
    /// are ignored.
    pub fn append_record(
        &mut self,
        offset_delta: i32,
        timestamp: Timestamp,
        record: &Record<'_>,
    ) -> &mut Self {
        let headers = record.headers.encoded();
        self.append_encoded(
            offset_delta,
            timestamp,
            record.attributes,
            record.key,
            record.value,
            headers,
        )
    }

    /// Append a record without headers at this offset delta.
    pub(super) fn append_at(
        &mut self,
        offset_delta: i32,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) {
        self.append_encoded(offset_delta, timestamp, 0, key, value, (0, &[]));
    }

    /// The default offset delta of the next record.
    pub(crate) fn next_offset_delta(&self) -> i32 {
        self.next_offset_delta
    }

    /// Number of records.
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Whether the batch has no records.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Size of the batch in bytes without compression.
    pub fn plain_size(&self) -> usize {
        HEADER_LEN + self.records.len()
    }

    /// Build the batch and compute its CRC.
    pub fn build(self) -> Result<ValidBatch, BuildError> {
        let last_offset_delta = match self.last_offset_delta {
            Some(delta) => delta.max(self.next_offset_delta.wrapping_sub(1)),
            None if self.count == 0 => return Err(BuildError::Empty),
            None => self.next_offset_delta.wrapping_sub(1),
        };
        // Like Kafka, do not compress a batch without records (`writeEmptyHeader`).
        let codec = if self.count == 0 {
            Codec::None
        } else {
            self.codec
        };
        let body = match codec {
            Codec::None => self.records,
            codec => {
                let mut compressed = Vec::with_capacity(self.records.len() / 2);
                codec.compress(&self.records, &mut compressed)?;
                compressed
            }
        };
        let size = HEADER_LEN + body.len();
        let length = i32::try_from(size - LOG_OVERHEAD).map_err(|_| BuildError::TooLarge(size))?;

        let mut header = self.header;
        header.set_batch_length(length);
        header.set_codec(codec.compression());
        header.set_last_offset_delta(last_offset_delta);
        header.set_base_timestamp(self.base_timestamp.unwrap_or(Timestamp::NONE));
        header.set_records_count(self.count);
        match self.log_append_time {
            Some(at) => header.set_log_append_time(at),
            None => header.set_create_time(self.max_timestamp),
        }
        header.seal(&body);
        Ok(ValidBatch::trusted(header, Bytes::from(body)))
    }

    fn append_encoded(
        &mut self,
        offset_delta: i32,
        timestamp: Timestamp,
        attributes: i8,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        (headers_count, headers): (u32, &[u8]),
    ) -> &mut Self {
        let base = self.base_timestamp.get_or_insert(timestamp).0;
        self.max_timestamp = self.max_timestamp.max(timestamp);
        let timestamp_delta = timestamp.0.wrapping_sub(base);
        let body_len = 1
            + varint::len_i64(timestamp_delta)
            + varint::len_i32(offset_delta)
            + nullable_len(key)
            + nullable_len(value)
            + varint::len_i32(headers_count as i32)
            + headers.len();

        let out = &mut self.records;
        out.reserve(MAX_RECORD_OVERHEAD + body_len);
        varint::put_i32(out, body_len as i32);
        out.push(attributes as u8);
        varint::put_i64(out, timestamp_delta);
        varint::put_i32(out, offset_delta);
        put_nullable(out, key);
        put_nullable(out, value);
        varint::put_i32(out, headers_count as i32);
        out.extend_from_slice(headers);

        self.next_offset_delta = offset_delta.wrapping_add(1);
        self.count += 1;
        self
    }
}

fn nullable_len(field: Option<&[u8]>) -> usize {
    match field {
        Some(bytes) => varint::len_i32(bytes.len() as i32) + bytes.len(),
        None => 1,
    }
}

fn put_nullable(out: &mut Vec<u8>, field: Option<&[u8]>) {
    match field {
        Some(bytes) => {
            varint::put_i32(out, bytes.len() as i32);
            out.extend_from_slice(bytes);
        }
        None => varint::put_i32(out, -1),
    }
}

#[cfg(test)]
mod tests;
