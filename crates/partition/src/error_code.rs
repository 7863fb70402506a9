//! Maps the log's errors to Kafka's error codes.

use ottla_protocol::ResponseError;
use ottla_storage::error::{AppendError, ReadError};

/// The error code for a batch that the log rejected.
pub fn for_append_error(error: &AppendError) -> ResponseError {
    match error {
        AppendError::BatchTooLarge { .. } => ResponseError::RecordListTooLarge,
        AppendError::ControlBatch(_) => ResponseError::InvalidRecord,
        AppendError::CorruptBatch { .. } => ResponseError::CorruptMessage,
        AppendError::InvalidProducerEpoch { .. } => ResponseError::InvalidProducerEpoch,
        AppendError::InvalidTxnState(_) => ResponseError::InvalidTxnState,
        AppendError::OutOfOrderSequence { .. } => ResponseError::OutOfOrderSequenceNumber,
        AppendError::TransactionCoordinatorFenced { .. } => {
            ResponseError::TransactionCoordinatorFenced
        }
        AppendError::NoSpace(_)
        | AppendError::OffsetsOutOfOrder { .. }
        | AppendError::Storage(_) => ResponseError::KafkaStorageError,
    }
}

/// The error code for a failed read.
pub fn for_read_error(error: &ReadError) -> ResponseError {
    match error {
        ReadError::OffsetOutOfRange { .. } => ResponseError::OffsetOutOfRange,
        ReadError::Corrupt { .. } | ReadError::LaterFormat { .. } => ResponseError::CorruptMessage,
        ReadError::Io(_) => ResponseError::KafkaStorageError,
    }
}
