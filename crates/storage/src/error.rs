//! Errors of a log. The broker maps them to Kafka's error codes.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, ProducerEpoch, ProducerId, Sequence, TopicId};

/// What is said of a batch that a later release has written.
const LATER_FORMAT: &str = "the log is left unchanged, because this release does not know the format (magic above 2) of the batch";

/// Why a log could not be opened.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The directory belongs to another topic with the same name (`InconsistentTopicIdException`).
    #[error("{dir} belongs to topic id {found}, not {expected}")]
    TopicId {
        /// Directory of the log.
        dir: PathBuf,
        /// Topic id in `partition.metadata`.
        found: TopicId,
        /// Topic id of the current topic.
        expected: TopicId,
    },
    /// A file is corrupt.
    #[error("{path}: {what}")]
    Corrupt {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        what: String,
    },
    /// A segment has a batch that a later release has written.
    #[error("{path}: {LATER_FORMAT} at byte {position}")]
    LaterFormat {
        /// The segment file.
        path: PathBuf,
        /// Position of the batch.
        position: u64,
    },
    /// A file could not be read or written.
    #[error("{dir}: {error}")]
    Io {
        /// Directory of the log.
        dir: PathBuf,
        /// The error.
        error: io::Error,
    },
}

impl OpenError {
    /// Whether a segment has bytes that are no batch of any format.
    pub fn has_corrupt_batch(&self) -> bool {
        matches!(self, Self::Corrupt { path, .. } if path.extension().is_some_and(|it| it == "log"))
    }

    /// Whether a later attempt may succeed, for example after a lack of file descriptors or disk space. Corrupt files
    /// stay corrupt.
    pub fn may_pass(&self) -> bool {
        use io::ErrorKind::{InvalidData, UnexpectedEof};
        match self {
            Self::TopicId { .. } => true,
            Self::Corrupt { .. } | Self::LaterFormat { .. } => false,
            Self::Io { error, .. } => !matches!(error.kind(), InvalidData | UnexpectedEof),
        }
    }
}

/// Why a batch was not appended. No part of it is in the log.
#[derive(Clone, Debug, thiserror::Error)]
pub enum AppendError {
    /// The batch is larger than `segment.bytes` (`RECORD_LIST_TOO_LARGE`).
    #[error("batch of {size} bytes exceeds segment.bytes ({limit})")]
    BatchTooLarge {
        /// Size of the batch in bytes.
        size: usize,
        /// `segment.bytes`.
        limit: u32,
    },
    /// A control batch with a producer id, but without a transaction marker (`INVALID_RECORD`).
    #[error("the control batch of producer {0} has no transaction marker")]
    ControlBatch(ProducerId),
    /// A fetched batch is corrupt (`CORRUPT_MESSAGE`).
    #[error("the fetched batch after offset {after} is corrupt")]
    CorruptBatch {
        /// End offset of the batch before it.
        after: Offset,
    },
    /// A producer with the same id and a newer epoch has written to the partition (`INVALID_PRODUCER_EPOCH`).
    #[error("epoch {epoch} of producer {producer_id} is older than {current}")]
    InvalidProducerEpoch {
        /// Producer id.
        producer_id: ProducerId,
        /// Epoch in the batch.
        epoch: ProducerEpoch,
        /// Latest known epoch.
        current: ProducerEpoch,
    },
    /// A non-transactional batch from a producer with an open transaction in this partition, or a transactional batch
    /// that was not verified (`INVALID_TXN_STATE`).
    #[error("producer {0} has an open transaction, but the batch is not part of it")]
    InvalidTxnState(ProducerId),
    /// The disk is full. The log is unchanged and accepts appends again once there is space (`KAFKA_STORAGE_ERROR`).
    #[error("no space left: {0}")]
    NoSpace(Arc<io::Error>),
    /// The base offset of a replicated batch is below the log end offset.
    #[error("the batch starts at offset {found}, the log ends at {end}")]
    OffsetsOutOfOrder {
        /// Base offset of the batch.
        found: Offset,
        /// Log end offset.
        end: Offset,
    },
    /// There is a gap in the sequence, or the batch is a duplicate of one that is no longer in the producer state
    /// (`OUT_OF_ORDER_SEQUENCE_NUMBER`).
    #[error("producer {producer_id}: sequence {found} does not follow {last}")]
    OutOfOrderSequence {
        /// Producer id.
        producer_id: ProducerId,
        /// First sequence of the batch.
        found: Sequence,
        /// Last sequence in the log, or [`Sequence::NONE`] for a new epoch.
        last: Sequence,
    },
    /// A file cannot be opened, or the log is offline after a failed write or sync (`KAFKA_STORAGE_ERROR`). An offline log
    /// accepts no appends until it is reopened, because its state on disk is unknown.
    #[error("cannot write the log: {0}")]
    Storage(Arc<io::Error>),
    /// An older transaction coordinator sent the marker (`TRANSACTION_COORDINATOR_FENCED`).
    #[error("producer {producer_id}: coordinator epoch {found} is older than {current}")]
    TransactionCoordinatorFenced {
        /// Producer id.
        producer_id: ProducerId,
        /// Coordinator epoch in the marker.
        found: i32,
        /// Latest known epoch.
        current: i32,
    },
}

/// Why a read failed.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The offset is outside the log (`OFFSET_OUT_OF_RANGE`).
    #[error("offset {offset} is not between {start} and {end}")]
    OffsetOutOfRange {
        /// Requested offset.
        offset: Offset,
        /// Log start offset.
        start: Offset,
        /// Log end offset.
        end: Offset,
    },
    /// A segment file is corrupt (`CORRUPT_MESSAGE`).
    #[error("{path} at byte {position}: {what}")]
    Corrupt {
        /// The segment file.
        path: PathBuf,
        /// Position in the file.
        position: u64,
        /// What is wrong.
        what: &'static str,
    },
    /// A segment has a batch that a later release has written (`CORRUPT_MESSAGE`).
    #[error("{path} at byte {position}: {LATER_FORMAT}")]
    LaterFormat {
        /// The segment file.
        path: PathBuf,
        /// Position of the batch.
        position: u64,
    },
    /// A file could not be read (`KAFKA_STORAGE_ERROR`).
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl ReadError {
    /// Whether a read from [`Source::PageCache`](crate::fs::Source::PageCache) found data missing. The caller can retry
    /// with [`Source::Disk`](crate::fs::Source::Disk) on a thread that may block.
    pub fn needs_disk(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::WouldBlock)
    }
}
