//! Loading a shard: reads its partition from the start and replays every record.
//!
//! Records of unknown types are skipped, as in Kafka. A record of a known type that cannot be decoded, or a corrupt
//! batch, aborts the load, because the state would no longer match the log. Damage makes the replica suspect.

use std::io;

use bytes::Bytes;
use ottla_partition::Partition;
use ottla_protocol::ids::{Offset, ProducerId};
use ottla_protocol::record::ValidBatch;
use ottla_protocol::record::batch::BatchHeader;
use ottla_protocol::record::control::EndTxnMarker;
use ottla_protocol::record::record::{Record, RecordError, RecordReader};
use ottla_protocol::record::stored::split_stored;
use ottla_protocol::schema::DecodeError;
use ottla_storage::error::ReadError;
use ottla_storage::read::FileRange;

use super::record::CoordinatorRecord;
use super::shard::{RecordOrigin, Shard};

/// Bytes per read (`offsets.load.buffer.size`); a larger batch is read whole.
const READ_BYTES: u32 = 5 * 1024 * 1024;

/// Why a shard could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The log cannot be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A segment file cannot be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// A batch is corrupt.
    #[error("the batch at offset {offset} is corrupt: {reason}")]
    Batch {
        /// Its base offset.
        offset: Offset,
        /// What is wrong with it.
        reason: RecordError,
    },
    /// A range of the log ends in the middle of a batch.
    #[error("the log ends in the middle of a batch")]
    Torn,
    /// A record of a known type cannot be decoded.
    #[error("the record at offset {offset} cannot be decoded: {reason}")]
    Record {
        /// Its offset.
        offset: Offset,
        /// What is wrong with it.
        reason: DecodeError,
    },
    /// The load panicked, or the broker is shutting down.
    #[error("the load was aborted")]
    Aborted,
}

impl LoadError {
    /// Whether a retry may succeed although the log has not changed, as after running out of file descriptors.
    pub fn is_retriable(&self) -> bool {
        use io::ErrorKind::{InvalidData, UnexpectedEof};
        match self {
            Self::Read(ReadError::Io(error)) | Self::Io(error) => {
                !matches!(error.kind(), InvalidData | UnexpectedEof)
            }
            _ => false,
        }
    }
}

/// What was loaded.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LoadSummary {
    /// Records replayed.
    pub records: u64,
    /// Records skipped because their type is unknown.
    pub unknown: u64,
}

/// Replay the whole partition into `shard`. Blocks on disk reads, so it must not run on an async worker thread.
///
/// # Errors
/// See [`LoadError`]; the shard must then be discarded.
pub fn load<S: Shard>(
    shard: &mut S,
    partition: &Partition,
    max_content: usize,
) -> Result<LoadSummary, LoadError> {
    let mut loaded = LoadSummary::default();
    let mut next = partition.offsets().log_start;
    // Not the high watermark: that of a new leader is behind what the previous one has acknowledged.
    let end = partition.reader().log_end_offset();
    loop {
        let slice = partition.reader().read(next, end, READ_BYTES, true);
        let slice = slice.inspect_err(|error| _ = partition.report_damage(next, error))?;
        if slice.len == 0 {
            return Ok(loaded);
        }
        for range in &slice.ranges {
            let bytes = read_range(range).inspect_err(|_| partition.suspect(next))?;
            for batch in batches(bytes) {
                let (header, body) = batch.inspect_err(|_| partition.suspect(next))?;
                next = header.next_offset();
                replay_batch(shard, &header, &body, max_content, &mut loaded)?;
            }
        }
        next = slice.next_offset;
    }
}

/// Read the bytes of a range. Blocks on disk reads.
///
/// # Errors
/// The file cannot be read, or is shorter.
pub fn read_range(range: &FileRange) -> io::Result<Bytes> {
    let mut bytes = vec![0; range.len as usize];
    let mut filled = 0;
    while filled < bytes.len() {
        let at = range.position + filled as u64;
        match range.file.read_at(&mut bytes[filled..], at)? {
            0 => return Err(io::ErrorKind::UnexpectedEof.into()),
            read => filled += read,
        }
    }
    Ok(bytes.into())
}

/// The batches in these bytes, with valid checksums: header and body. Messages of the formats v0 and v1 are converted
/// to batches. Ends with the first error.
pub fn batches(mut bytes: Bytes) -> impl Iterator<Item = Result<(BatchHeader, Bytes), LoadError>> {
    std::iter::from_fn(move || {
        if bytes.is_empty() {
            return None;
        }
        let sized = split_stored(&bytes).map(|(header, batch, _)| (header, batch.len()));
        let Some((header, size)) = sized else {
            bytes.clear();
            return Some(Err(LoadError::Torn));
        };
        let batch = bytes.split_to(size);
        if !header.matches_crc(&batch) {
            bytes.clear();
            let reason = RecordError::Malformed {
                index: 0,
                reason: "the checksum of the batch does not match",
            };
            let offset = header.base_offset();
            return Some(Err(LoadError::Batch { offset, reason }));
        }
        Some(match ValidBatch::from_stored(header, &batch) {
            Ok(new) => Ok((*new.header(), new.body().clone())),
            Err(reason) => {
                bytes.clear();
                let offset = header.base_offset();
                Err(LoadError::Batch { offset, reason })
            }
        })
    })
}

fn replay_batch<S: Shard>(
    shard: &mut S,
    header: &BatchHeader,
    body: &[u8],
    max_content: usize,
    loaded: &mut LoadSummary,
) -> Result<(), LoadError> {
    let base = header.base_offset();
    let corrupt = |reason| LoadError::Batch {
        offset: base,
        reason,
    };
    let mut records = RecordReader::new(header, body, max_content).map_err(corrupt)?;
    while let Some(record) = records.next().map_err(corrupt)? {
        if header.is_control() {
            if let Some(marker) = EndTxnMarker::parse(&record) {
                shard.replay_end_transaction(header.producer_id(), marker.committed);
            }
            continue;
        }
        let offset = base.plus(record.offset_delta.into());
        match decode::<S::Record>(&record) {
            Ok(decoded) => {
                shard.replay(origin(header, offset), decoded);
                loaded.records += 1;
            }
            Err(DecodeError::UnknownType { .. }) => loaded.unknown += 1,
            Err(reason) => return Err(LoadError::Record { offset, reason }),
        }
    }
    Ok(())
}

fn decode<R: CoordinatorRecord>(record: &Record<'_>) -> Result<R, DecodeError> {
    let key = record.key.ok_or(DecodeError::Null)?;
    R::decode(key, record.value)
}

fn origin(header: &BatchHeader, offset: Offset) -> RecordOrigin {
    match header.is_transactional() {
        true => RecordOrigin {
            offset,
            producer_id: header.producer_id(),
            producer_epoch: header.producer_epoch(),
        },
        false => RecordOrigin {
            producer_id: ProducerId::NONE,
            ..RecordOrigin::at(offset)
        },
    }
}
