//! Conversion between metadata records and the record batches of the log and its snapshots.
//!
//! Batches are uncompressed and in format v2; a record has no key, and its value is a framed metadata record. Control
//! records are in separate batches with the control bit set (see [`super::record::control`]). Producer fields are
//! unused.

use bytes::Bytes;
use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::ValidBatch;
use ottla_protocol::record::batch::{BatchHeader, HEADER_LEN, MAGIC_V2};
use ottla_protocol::record::builder::{BatchBuilder, BuildError};
use ottla_protocol::record::control::ControlType;
use ottla_protocol::record::record::{RecordError, RecordReader};

use super::record::control::ControlRecord;
use super::record::{
    DecodeError, EncodeError, METADATA_VERSION_FEATURE, MetadataRecord, MetadataVersion,
};

/// Maximum size of a batch that is written, in bytes (`internal.metadata.max.batch.size.in.bytes`).
pub const MAX_BATCH_LEN: usize = 8 * 1024 * 1024;
/// Maximum size of a batch after decompression. Kafka does not compress metadata.
const MAX_CONTENT: usize = 64 * 1024 * 1024;
/// Maximum overhead of a record in addition to its value, in bytes.
const MAX_RECORD_OVERHEAD: usize = 36;

/// State of the log that affects how further records are encoded: the finalized `metadata.version`, which determines
/// the record versions, and whether a metadata transaction is open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogState {
    level: MetadataVersion,
    /// The level to restore if the open transaction is aborted.
    transaction: Option<MetadataVersion>,
}

/// The records of a batch.
#[derive(Clone, Debug, PartialEq)]
pub enum Content {
    /// Control records.
    Control(Vec<ControlRecord>),
    /// Metadata records.
    Metadata(Vec<MetadataRecord>),
}

/// Why records could not be encoded. Nothing is written then.
#[derive(Debug, thiserror::Error)]
pub enum EncodeBatchError {
    /// A record cannot be encoded at the finalized level.
    #[error("{name} cannot be encoded at metadata.version {level}: {reason}")]
    Record {
        /// Record type.
        name: &'static str,
        /// The finalized level.
        level: MetadataVersion,
        /// The cause.
        reason: EncodeError,
    },
    /// A control record cannot be encoded.
    #[error(transparent)]
    Control(#[from] EncodeError),
    /// A single record exceeds the maximum batch size.
    #[error("a {name} of {len} bytes exceeds the maximum batch size")]
    TooLarge {
        /// Record type.
        name: &'static str,
        /// Size of the record in bytes.
        len: usize,
    },
    /// The batch cannot be built.
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// Why a batch cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum DecodeBatchError {
    /// The checksum does not match, or the header is invalid.
    #[error("the batch is corrupt")]
    Corrupt,
    /// The records of the batch cannot be parsed.
    #[error(transparent)]
    Records(#[from] RecordError),
    /// A record has no value.
    #[error("a record has no value")]
    NoValue,
    /// A record cannot be decoded.
    #[error("record at offset {offset}: {reason}")]
    Record {
        /// Offset of the record.
        offset: Offset,
        /// The cause.
        reason: DecodeError,
    },
    /// A control record of an unsupported type.
    #[error("a control record of an unknown type")]
    UnknownControl,
}

impl Default for LogState {
    fn default() -> Self {
        Self {
            level: MetadataVersion::MINIMUM,
            transaction: None,
        }
    }
}

impl LogState {
    /// The finalized `metadata.version`.
    pub fn level(&self) -> MetadataVersion {
        self.level
    }

    /// Whether a metadata transaction is open.
    pub fn in_transaction(&self) -> bool {
        self.transaction.is_some()
    }

    /// Apply a record.
    pub fn replay(&mut self, record: &MetadataRecord) {
        match record {
            MetadataRecord::FeatureLevel(feature) if feature.name == METADATA_VERSION_FEATURE => {
                self.level = MetadataVersion(feature.feature_level);
            }
            MetadataRecord::BeginTransaction(_) => self.transaction = Some(self.level),
            MetadataRecord::EndTransaction(_) => self.transaction = None,
            MetadataRecord::AbortTransaction(_) => {
                self.level = self.transaction.take().unwrap_or(self.level)
            }
            _ => {}
        }
    }
}

/// Encode `records` in order into batches of at most `max_len` bytes, and update `state`. Offsets start at 0, and the
/// epoch is not set.
///
/// # Errors
/// A record cannot be encoded; `state` is then unchanged.
pub fn encode(
    records: &[MetadataRecord],
    state: &mut LogState,
    max_len: usize,
    now: Timestamp,
) -> Result<Vec<ValidBatch>, EncodeBatchError> {
    let mut new_state = *state;
    let mut batches = Vec::new();
    let mut builder = BatchBuilder::new();
    let mut value = Vec::new();
    for record in records {
        new_state.replay(record);
        value.clear();
        let (name, level) = (record.name(), new_state.level);
        record
            .encode(record.version_at(level), &mut value)
            .map_err(|reason| EncodeBatchError::Record {
                name,
                level,
                reason,
            })?;
        let needed = value.len() + MAX_RECORD_OVERHEAD;
        if !builder.is_empty() && builder.plain_size() + needed > max_len {
            batches.push(std::mem::take(&mut builder).build()?);
        }
        if builder.plain_size() + needed > max_len {
            return Err(EncodeBatchError::TooLarge {
                name,
                len: value.len(),
            });
        }
        builder.append(now, None, Some(&value));
    }
    if !builder.is_empty() {
        batches.push(builder.build()?);
    }
    *state = new_state;
    Ok(batches)
}

/// Encode `records` into a single control batch.
///
/// # Errors
/// A record cannot be encoded, or there are no records.
pub fn encode_control(
    records: &[ControlRecord],
    now: Timestamp,
) -> Result<ValidBatch, EncodeBatchError> {
    let mut builder = BatchBuilder::new().control();
    for record in records {
        builder.append(
            now,
            Some(&record.control_type().key()),
            Some(&record.value()?),
        );
    }
    Ok(builder.build()?)
}

/// Take the header and the body of the first batch from `batches`; `None` if they end before it does.
///
/// # Errors
/// The batch has an invalid size.
pub fn take_first(batches: &mut Bytes) -> Result<Option<(BatchHeader, Bytes)>, DecodeBatchError> {
    let Some(header) = BatchHeader::read(batches) else {
        return Ok(None);
    };
    let size = header.size().ok_or(DecodeBatchError::Corrupt)?;
    if size > batches.len() {
        return Ok(None);
    }
    Ok(Some((header, batches.split_to(size).slice(HEADER_LEN..))))
}

/// Verify the checksum of a batch and decode its records.
///
/// # Errors
/// The batch is corrupt, or has a record of an unknown type or version.
pub fn decode(header: &BatchHeader, body: &[u8]) -> Result<Content, DecodeBatchError> {
    let (mut control, mut metadata) = (Vec::new(), Vec::new());
    for_each_record(header, body, |record| {
        if header.is_control() {
            control.push(record.decode_control()?);
        } else {
            metadata.push(record.decode_metadata()?.0);
        }
        Ok(())
    })?;
    Ok(if header.is_control() {
        Content::Control(control)
    } else {
        Content::Metadata(metadata)
    })
}

/// Verify the checksum of a batch and call `visit` for each record.
///
/// # Errors
/// The batch is corrupt, or `visit` failed.
pub(crate) fn for_each_record(
    header: &BatchHeader,
    body: &[u8],
    mut visit: impl FnMut(RawRecord<'_>) -> Result<(), DecodeBatchError>,
) -> Result<(), DecodeBatchError> {
    if header.magic() != MAGIC_V2 || !is_intact(header, body) {
        return Err(DecodeBatchError::Corrupt);
    }
    let mut reader = RecordReader::new(header, body, MAX_CONTENT)?;
    while let Some(record) = reader.next()? {
        visit(RawRecord {
            offset: header.base_offset().plus(record.offset_delta.into()),
            timestamp: header.timestamp_of(&record),
            key: record.key.unwrap_or_default(),
            value: record.value.ok_or(DecodeBatchError::NoValue)?,
        })?;
    }
    Ok(())
}

/// A record of a batch that is not decoded yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RawRecord<'a> {
    /// Offset of the record.
    pub offset: Offset,
    /// When it was appended.
    pub timestamp: Timestamp,
    /// Key; empty if there is none.
    pub key: &'a [u8],
    /// Value.
    pub value: &'a [u8],
}

impl RawRecord<'_> {
    /// Decode the metadata record, and return its version as well.
    pub(crate) fn decode_metadata(&self) -> Result<(MetadataRecord, i16), DecodeBatchError> {
        MetadataRecord::decode(self.value).map_err(|reason| DecodeBatchError::Record {
            offset: self.offset,
            reason,
        })
    }

    /// Decode the control record.
    pub(crate) fn decode_control(&self) -> Result<ControlRecord, DecodeBatchError> {
        let kind = ControlType::parse_key(self.key).ok_or(DecodeBatchError::UnknownControl)?;
        ControlRecord::decode(kind, self.value)
            .map_err(|reason| DecodeBatchError::Record {
                offset: self.offset,
                reason,
            })?
            .ok_or(DecodeBatchError::UnknownControl)
    }
}

/// Whether the checksum of a batch matches its content.
pub fn is_intact(header: &BatchHeader, body: &[u8]) -> bool {
    let mut sealed = *header;
    sealed.seal(body);
    sealed.crc() == header.crc()
}
