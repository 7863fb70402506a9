//! Why a batch of a Produce request was not appended, and what its producer is told.

use ottla_node::broker::first_batches::Overtaking;
use ottla_partition::{Partition, error_code};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, Sequence, Timestamp};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse,
};
use ottla_protocol::record::{BatchHeader, InvalidBatch};
use ottla_storage::error::AppendError;
use ottla_telemetry::topic::RejectedBatch;

/// Why a partition's batch was not appended.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) code: ResponseError,
    /// The error in the log line. It differs from `code` if the client would not understand it.
    pub(super) cause: ResponseError,
    /// The error message for the producer, if any.
    pub(super) message: Option<String>,
    /// The reason in the log line.
    pub(super) reason: String,
    pub(super) record_errors: Vec<(i32, String)>,
    /// The metric to increment, and by how much.
    pub(super) refusal: Option<(RejectedBatch, u64)>,
    /// The disk is full.
    pub(super) no_space: bool,
    /// Another node of the schema registry has written first, which is no fault.
    pub(super) is_lost_race: bool,
    /// It only has to wait for an earlier batch of its producer.
    pub(super) is_behind_refused: bool,
    /// The batch may be valid, although the error code says otherwise.
    pub(super) is_of_broker: bool,
    /// That may change when the registry has caught up.
    pub(super) may_be_new_schema: bool,
    /// Log start offset of the partition, set if validation got as far as the records.
    pub(super) log_start_offset: Option<Offset>,
}

impl Failure {
    pub(super) fn response(self, index: i32) -> PartitionProduceResponse {
        let record_errors = self
            .record_errors
            .into_iter()
            .map(|(batch_index, message)| {
                BatchIndexAndErrorMessage::default()
                    .with_batch_index(batch_index)
                    .with_batch_index_error_message(Some(StrBytes::from_string(message)))
            });
        refuse(index, self.code, self.message)
            .with_record_errors(record_errors.collect())
            .with_log_start_offset(self.log_start_offset.map_or(-1, |offset| offset.0))
    }
}

impl From<ResponseError> for Failure {
    fn from(code: ResponseError) -> Self {
        Self {
            code,
            cause: code,
            message: None,
            reason: code.to_string(),
            record_errors: Vec::new(),
            refusal: None,
            no_space: false,
            is_lost_race: false,
            is_behind_refused: false,
            is_of_broker: false,
            may_be_new_schema: false,
            log_start_offset: None,
        }
    }
}

impl Failure {
    /// The producer and the log get the same reason.
    pub(super) fn with_message(code: ResponseError, reason: String) -> Self {
        Self {
            message: Some(reason.clone()),
            reason,
            ..code.into()
        }
    }

    pub(super) fn from_invalid_batch(invalid: &InvalidBatch, partition: &Partition) -> Self {
        let reason = match invalid {
            InvalidBatch::Timestamps(errors) if let Some((_, first)) = errors.first() => {
                format!("{invalid}: {first}")
            }
            _ => invalid.to_string(),
        };
        let record_errors = invalid.record_errors().to_vec();
        Self {
            message: Some(invalid.to_string()),
            reason,
            refusal: refusal(invalid),
            log_start_offset: (!record_errors.is_empty()).then(|| partition.offsets().log_start),
            record_errors,
            ..invalid.error_code().into()
        }
    }

    pub(super) fn from_overtaking(
        overtaking: Overtaking,
        batch: &BatchHeader,
        partition: &Partition,
    ) -> Self {
        match overtaking {
            Overtaking::BehindRefused => Self::behind_refused(),
            Overtaking::NotFirst => {
                let error = AppendError::OutOfOrderSequence {
                    producer_id: batch.producer_id(),
                    found: batch.base_sequence(),
                    last: Sequence::NONE,
                };
                Self::from_append_error(&error, partition)
            }
        }
    }

    pub(super) fn behind_refused() -> Self {
        let reason = "an earlier batch of the producer was refused, and has to come first";
        Self {
            message: Some(format!("Try again: {reason}")),
            reason: reason.to_owned(),
            is_behind_refused: true,
            ..ResponseError::NotEnoughReplicas.into()
        }
    }

    /// The batch with this `header` has been refused, because it begins a new epoch at another sequence number than 0.
    pub(super) fn in_new_epoch(self, header: &BatchHeader) -> Self {
        Self {
            reason: format!(
                "producer {} begins its epoch {} at sequence {} instead of 0",
                header.producer_id().0,
                header.producer_epoch().0,
                header.base_sequence().0
            ),
            ..self
        }
    }

    /// Apache Kafka returns a message only for malformed batches, so there is none here.
    pub(super) fn from_append_error(error: &AppendError, partition: &Partition) -> Self {
        Self {
            reason: error.to_string(),
            refusal: matches!(error, AppendError::OutOfOrderSequence { .. })
                .then_some((RejectedBatch::OffsetOrSequence, 1)),
            no_space: matches!(error, AppendError::NoSpace(_)),
            log_start_offset: Some(partition.offsets().log_start),
            ..error_code::for_append_error(error).into()
        }
    }
}

/// The metric for a batch that is rejected because of its content (`LogValidator.MetricsRecorder`).
fn refusal(invalid: &InvalidBatch) -> Option<(RejectedBatch, u64)> {
    match invalid {
        InvalidBatch::Crc { .. } => Some((RejectedBatch::Crc, 1)),
        InvalidBatch::Magic(_) | InvalidBatch::UnknownMagic(_) => Some((RejectedBatch::Magic, 1)),
        InvalidBatch::Count { .. } | InvalidBatch::Control | InvalidBatch::Sequence { .. } => {
            Some((RejectedBatch::OffsetOrSequence, 1))
        }
        InvalidBatch::Keys(records) => Some((RejectedBatch::NoKey, records.len() as u64)),
        _ => None,
    }
}

pub(super) fn refuse(
    index: i32,
    code: ResponseError,
    message: Option<String>,
) -> PartitionProduceResponse {
    PartitionProduceResponse::default()
        .with_index(index)
        .with_error_code(code.code())
        .with_base_offset(-1)
        .with_log_append_time_ms(Timestamp::NONE.0)
        .with_log_start_offset(-1)
        .with_error_message(message.map(StrBytes::from_string))
}
