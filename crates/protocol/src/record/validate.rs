//! Validates batches from producers. Only a [`ValidBatch`] can be appended to a log.
//!
//! The checks are those of `ProduceRequest.validateRecords`, `UnifiedLog.analyzeAndValidateRecords` and `LogValidator`,
//! in the same order, so that clients get the same errors as from Kafka. The bytes are stored as received, with these
//! exceptions:
//!
//! - The max timestamp in the header is corrected, and the timestamp type is set to that of the topic.
//! - The batch is rewritten if the topic has its own `compression.type`, or if the offset deltas are not 0, 1, 2, ...
//!   (Kafka does the latter only for compressed batches, and stores others with the gaps.)
//!
//! There are four intended differences to Kafka 4.3: bytes after the batch are rejected instead of ignored; the lengths
//! of records are also checked in compressed batches; the decompressed size is limited; and for corrupt compressed data
//! and unknown compression types, where Kafka returns UNKNOWN_SERVER_ERROR, the error names the cause.
//!
//! With [`Validation::Header`] the records are not read if the header says all that the topic needs.

use bytes::{Buf, Bytes};

use super::batch::{
    BatchHeader, CRC_START, HEADER_LEN, LOG_OVERHEAD, MAGIC_AT, MAGIC_V2, TRANSACTIONAL, crc32c,
};
use super::builder::BatchBuilder;
use super::invalid_batch::InvalidBatch;
use super::record::{Record, RecordReader, Summary};
use super::valid_batch::ValidBatch;
use crate::compression::{Codec, Compression};
use crate::ids::{Offset, ProducerId, Timestamp};

/// Position of the length field.
const LENGTH_AT: usize = 8;
/// First Produce version that supports zstd (KIP-110).
const ZSTD_PRODUCE_VERSION: i16 = 7;
/// Minimum batch length that Kafka accepts for any magic (`LegacyRecord.RECORD_OVERHEAD_V0`).
const MIN_BATCH_LENGTH: i32 = 14;
/// Maximum number of invalid records in an error.
const MAX_RECORD_ERRORS: usize = 1000;

/// A header that claims more records than this for each byte is doubted. Share groups do work for each offset.
const MAX_RECORDS_PER_BYTE: usize = 16;
/// The default of `max.decompressed.message.bytes`, which limits nothing.
const UNLIMITED_RECORD_BYTES: usize = i32::MAX as usize - 8;

/// What is checked of a batch (`ottla.produce.validation`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Validation {
    /// Header, CRC and every record, as in Kafka.
    #[default]
    Records,
    /// Header and CRC; the records only if the topic has rules for them, or the header is doubtful.
    Header,
}

/// Settings of the topic that apply to a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchRules {
    /// Maximum size of the batch as stored: compressed, with header (`max.message.bytes`).
    pub max_message_bytes: usize,
    /// Maximum size of a record in a compressed batch (`max.decompressed.message.bytes`).
    pub max_record_bytes: usize,
    /// Maximum decompressed size of the records of a batch.
    pub max_decompressed_bytes: usize,
    /// `message.timestamp.type`
    pub timestamp_type: TimestampType,
    /// Maximum age of a record's timestamp (`message.timestamp.before.max.ms`).
    pub timestamp_before_max_ms: i64,
    /// Maximum time by which a record's timestamp may be in the future (`message.timestamp.after.max.ms`).
    pub timestamp_after_max_ms: i64,
    /// Reject records without a key, because the topic is compacted.
    pub require_keys: bool,
    /// `compression.type`
    pub codec: TopicCodec,
    /// Current time.
    pub now: Timestamp,
    /// Version of the Produce request.
    pub produce_version: i16,
}

/// `message.timestamp.type` of a topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    /// The timestamps of the producer.
    #[default]
    CreateTime,
    /// The time of the append.
    LogAppendTime,
}

/// `compression.type` of a topic. Batches that already have this type are not changed, regardless of their level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TopicCodec {
    /// Keep the compression of the producer.
    #[default]
    Producer,
    /// No compression.
    Uncompressed,
    /// See [`Codec::Gzip`].
    Gzip {
        /// `compression.gzip.level`
        level: i32,
    },
    /// See [`Codec::Snappy`].
    Snappy,
    /// See [`Codec::Lz4`].
    Lz4 {
        /// `compression.lz4.level`
        level: i32,
    },
    /// See [`Codec::Zstd`].
    Zstd {
        /// `compression.zstd.level`
        level: i32,
    },
}

impl TopicCodec {
    fn target(self, source: Compression) -> Codec {
        match self {
            Self::Producer => Codec::from(source),
            Self::Uncompressed => Codec::None,
            Self::Gzip { level } => Codec::Gzip { level },
            Self::Snappy => Codec::Snappy,
            Self::Lz4 { level } => Codec::Lz4 { level },
            Self::Zstd { level } => Codec::Zstd { level },
        }
    }
}

impl ValidBatch {
    /// Validate the records that a producer sent for one partition.
    pub fn check(records: Bytes, rules: &BatchRules) -> Result<Self, InvalidBatch> {
        Self::check_with(Validation::Records, records, rules)
    }

    /// As [`Self::check`], as far as `validation` says.
    pub fn check_with(
        validation: Validation,
        records: Bytes,
        rules: &BatchRules,
    ) -> Result<Self, InvalidBatch> {
        Self::check_and_visit(validation, records, rules, |_| {})
    }

    /// As [`Self::check`], and shows each record to `visit`, once or twice.
    pub fn check_each(
        records: Bytes,
        rules: &BatchRules,
        visit: &mut dyn FnMut(&Record<'_>),
    ) -> Result<Self, InvalidBatch> {
        Self::check_and_visit(Validation::Records, records, rules, visit)
    }

    #[inline]
    fn check_and_visit(
        validation: Validation,
        records: Bytes,
        rules: &BatchRules,
        mut visit: impl FnMut(&Record<'_>),
    ) -> Result<Self, InvalidBatch> {
        let mut header = single_batch(&records)?;
        let source = check_codec(&header, rules)?;
        check_whole(&header, &records, rules)?;
        check_counts(&header)?;
        let mut body = records;
        body.advance(HEADER_LEN);

        let target = rules.codec.target(source);
        let is_trusted = validation == Validation::Header
            && target.compression() == source
            && !topic_needs_records(source, rules)
            && !is_doubtful(&header, body.len(), rules);
        let seen = match is_trusted {
            true => Seen {
                max_timestamp: header.max_timestamp(),
                offsets_in_order: true,
            },
            false => match usual_records(&header, &body, rules, &mut visit) {
                Some(seen) => seen,
                None => check_records(&header, &body, rules, &mut visit)?,
            },
        };
        if target.compression() != source || !seen.offsets_in_order {
            return rebuild(&header, &body, target, rules);
        }
        let sealed_right = rules.timestamp_type == TimestampType::CreateTime
            && !header.is_log_append_time()
            && header.max_timestamp() == seen.max_timestamp;
        if !sealed_right {
            match rules.timestamp_type {
                TimestampType::CreateTime => header.set_create_time(seen.max_timestamp),
                TimestampType::LogAppendTime => header.set_log_append_time(rules.now),
            }
            header.seal(&body);
        }
        Ok(Self::trusted(header, body))
    }
}

/// Whether the records that a producer sent for a partition start with a complete, transactional batch
/// (`ByteBufferLogInputStream.nextBatch`). Only the first bytes are read.
///
/// # Errors
/// The first bytes cannot be a batch.
pub fn begins_transactional(records: &[u8]) -> Result<bool, InvalidBatch> {
    let Some(length) = records.get(LENGTH_AT..).and_then(<[u8]>::first_chunk) else {
        return Ok(false);
    };
    let length = i32::from_be_bytes(*length);
    if length < MIN_BATCH_LENGTH {
        return Err(InvalidBatch::Length(length));
    }
    match records.get(MAGIC_AT).map(|magic| *magic as i8) {
        None | Some(0 | 1) => Ok(false),
        Some(MAGIC_V2) => {
            let is_whole = records.len() - LOG_OVERHEAD >= length as usize;
            Ok(is_whole && i16::from(records[CRC_START + 1]) & TRANSACTIONAL != 0)
        }
        Some(magic) => Err(InvalidBatch::UnknownMagic(magic)),
    }
}

fn single_batch(records: &[u8]) -> Result<BatchHeader, InvalidBatch> {
    let Some((head, _)) = records.split_first_chunk::<17>() else {
        return Err(InvalidBatch::NoBatch);
    };
    let length = i32::from_be_bytes([head[8], head[9], head[10], head[11]]);
    if length < MIN_BATCH_LENGTH {
        return Err(InvalidBatch::Length(length));
    }
    match head[16] as i8 {
        MAGIC_V2 => {}
        magic @ (0 | 1) => return Err(InvalidBatch::Magic(magic)),
        magic => return Err(InvalidBatch::UnknownMagic(magic)),
    }
    let size = LOG_OVERHEAD + length as usize;
    let header = BatchHeader::read(records)
        .filter(|_| size <= records.len())
        .ok_or(InvalidBatch::NoBatch)?;
    if header.size().is_none() {
        return Err(InvalidBatch::Length(length));
    }
    match records.len() - size {
        0 => Ok(header),
        more => Err(InvalidBatch::NotOneBatch(more)),
    }
}

fn check_codec(header: &BatchHeader, rules: &BatchRules) -> Result<Compression, InvalidBatch> {
    let codec = header.codec_id();
    match Compression::from_id(codec) {
        Some(Compression::Zstd) if rules.produce_version < ZSTD_PRODUCE_VERSION => None,
        known => known,
    }
    .ok_or(InvalidBatch::Compression {
        codec,
        produce_version: rules.produce_version,
    })
}

/// The checks of `UnifiedLog.analyzeAndValidateRecords` that do not need the records.
fn check_whole(header: &BatchHeader, batch: &[u8], rules: &BatchRules) -> Result<(), InvalidBatch> {
    if header.base_offset() != Offset(0) {
        return Err(InvalidBatch::BaseOffset(header.base_offset()));
    }
    check_size(batch.len(), rules)?;
    let (stored, computed) = (header.crc(), crc32c(&batch[CRC_START..]));
    if stored != computed {
        return Err(InvalidBatch::Crc { stored, computed });
    }
    Ok(())
}

fn check_size(size: usize, rules: &BatchRules) -> Result<(), InvalidBatch> {
    let max = rules.max_message_bytes;
    if size > max {
        Err(InvalidBatch::TooLarge { size, max })
    } else {
        Ok(())
    }
}

/// `LogValidator.validateBatch`.
fn check_counts(header: &BatchHeader) -> Result<(), InvalidBatch> {
    let (count, last_offset_delta) = (header.records_count(), header.last_offset_delta());
    if count <= 0 || count - 1 != last_offset_delta {
        return Err(InvalidBatch::Count {
            count,
            last_offset_delta,
        });
    }
    if header.is_control() {
        return Err(InvalidBatch::Control);
    }
    let (producer_id, sequence) = (header.producer_id(), header.base_sequence().0);
    if producer_id > ProducerId::NONE && sequence < 0 {
        return Err(InvalidBatch::Sequence {
            producer_id,
            sequence,
        });
    }
    Ok(())
}

/// Whether the topic has a rule that no header can be checked against. A header does not have the oldest timestamp.
fn topic_needs_records(codec: Compression, rules: &BatchRules) -> bool {
    rules.require_keys
        || (codec != Compression::None && rules.max_record_bytes < UNLIMITED_RECORD_BYTES)
        || (rules.timestamp_type == TimestampType::CreateTime
            && rules.timestamp_before_max_ms < i64::MAX)
}

/// Whether the header is not as producers usually write it. Retention and searches by time rely on the max timestamp,
/// which some clients do not set.
fn is_doubtful(header: &BatchHeader, body_len: usize, rules: &BatchRules) -> bool {
    let (first, max) = (header.base_timestamp(), header.max_timestamp());
    let has_doubtful_max = first.0 < 0
        || max < first
        || (header.records_count() == 1 && max != first)
        || max.0.saturating_sub(rules.now.0) > rules.timestamp_after_max_ms;
    header.is_log_append_time()
        || header.has_delete_horizon()
        || header.records_count() as usize > body_len.saturating_mul(MAX_RECORDS_PER_BYTE)
        || (rules.timestamp_type == TimestampType::CreateTime && has_doubtful_max)
}

/// Result of reading the records.
#[derive(Debug, PartialEq, Eq)]
struct Seen {
    max_timestamp: Timestamp,
    offsets_in_order: bool,
}

/// The result of [`check_records`] for an uncompressed batch with nothing wrong or unusual, in less time; otherwise `None`.
fn usual_records(
    header: &BatchHeader,
    body: &[u8],
    rules: &BatchRules,
    visit: impl FnMut(&Record<'_>),
) -> Option<Seen> {
    if header.codec_id() != Compression::None.id() || header.is_log_append_time() {
        return None;
    }
    let summary = Summary::from_plain(body, header.records_count(), visit)?;
    let at = |delta| header.base_timestamp().0.checked_add(delta).map(Timestamp);
    let (min, max) = (
        at(summary.min_timestamp_delta)?,
        at(summary.max_timestamp_delta)?,
    );
    let is_usual = min.0 >= 0
        && (summary.has_all_keys || !rules.require_keys)
        && [min, max]
            .iter()
            .all(|at| timestamp_fault(*at, header, rules).is_none());
    is_usual.then_some(Seen {
        max_timestamp: max,
        offsets_in_order: true,
    })
}

fn check_records(
    header: &BatchHeader,
    body: &[u8],
    rules: &BatchRules,
    mut visit: impl FnMut(&Record<'_>),
) -> Result<Seen, InvalidBatch> {
    let mut seen = Seen {
        max_timestamp: Timestamp::NONE,
        offsets_in_order: true,
    };
    let mut errors = Vec::new();
    let mut wrong_timestamp = false;
    let reader = RecordReader::new(header, body, rules.max_decompressed_bytes)?;
    let mut reader = reader.with_max_record(rules.max_record_bytes);
    let mut index = 0;
    while let Some(record) = reader.next()? {
        visit(&record);
        let timestamp = header.timestamp_of(&record);
        if rules.require_keys && record.key.is_none() {
            errors.push((
                index,
                "Compacted topic cannot accept message without key".to_owned(),
            ));
        } else if let Some(fault) = timestamp_fault(timestamp, header, rules) {
            wrong_timestamp = true;
            errors.push((index, fault));
        }
        if errors.len() == MAX_RECORD_ERRORS {
            break;
        }
        seen.max_timestamp = seen.max_timestamp.max(timestamp);
        seen.offsets_in_order &= record.offset_delta == index;
        index += 1;
    }
    match (errors.is_empty(), wrong_timestamp) {
        (true, _) => Ok(seen),
        (false, true) => Err(InvalidBatch::Timestamps(errors)),
        (false, false) => Err(InvalidBatch::Keys(errors)),
    }
}

/// `LogValidator.validateTimestamp`.
fn timestamp_fault(at: Timestamp, header: &BatchHeader, rules: &BatchRules) -> Option<String> {
    if rules.timestamp_type == TimestampType::CreateTime && at != Timestamp::NONE {
        let age = rules.now.0.saturating_sub(at.0);
        if age > rules.timestamp_before_max_ms
            || age.saturating_neg() > rules.timestamp_after_max_ms
        {
            let earliest = rules.now.0.saturating_sub(rules.timestamp_before_max_ms);
            let latest = rules.now.0.saturating_add(rules.timestamp_after_max_ms);
            return Some(format!(
                "Timestamp {at} is out of range. The timestamp should be within [{earliest}, {latest}]"
            ));
        }
    } else if header.is_log_append_time() {
        return Some("Producer should not set timestamp type to LogAppendTime".to_owned());
    }
    None
}

/// Rewrite the batch with `codec` and the offset deltas 0, 1, 2, ...
fn rebuild(
    header: &BatchHeader,
    body: &[u8],
    codec: Codec,
    rules: &BatchRules,
) -> Result<ValidBatch, InvalidBatch> {
    let mut builder = BatchBuilder::like(header).codec(codec);
    if rules.timestamp_type == TimestampType::LogAppendTime {
        builder = builder.log_append_time(rules.now);
    }
    let mut reader = RecordReader::new(header, body, rules.max_decompressed_bytes)?;
    while let Some(record) = reader.next()? {
        builder.append_record(
            builder.next_offset_delta(),
            header.timestamp_of(&record),
            &record,
        );
    }
    let batch = builder.build()?;
    check_size(batch.size(), rules)?;
    Ok(batch)
}

#[cfg(test)]
mod tests;
