//! Requests, responses and tasks of a transaction shard.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{ProducerEpoch, ProducerId, Timestamp};

use super::state::{Partitions, TransactionState};
use crate::shard::{AppendFailure, ReplyTo};

/// A transactional producer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Producer {
    /// Transactional id.
    pub transactional_id: Arc<str>,
    /// Producer id.
    pub id: ProducerId,
    /// Producer epoch.
    pub epoch: ProducerEpoch,
}

/// A request to one shard. If it needs a new producer id, the response is [`TransactionResponse::NeedsProducerId`], and
/// the request has to be repeated with one in `new_id`.
#[derive(Clone, Debug, PartialEq)]
pub enum TransactionRequest {
    /// Initialize a producer.
    InitProducerId {
        /// Transactional id.
        transactional_id: Arc<str>,
        /// Transaction timeout, ms.
        timeout_ms: i32,
        /// Producer id and epoch that the client had before, if any.
        expected: Option<(ProducerId, ProducerEpoch)>,
        /// A newly allocated producer id, when the request is repeated.
        new_id: Option<ProducerId>,
    },
    /// Add partitions to the producer's transaction.
    AddPartitions {
        /// The producer.
        producer: Producer,
        /// The partitions.
        partitions: Partitions,
        /// See [`super::records::TransactionLogValue::client_transaction_version`].
        client_version: i16,
    },
    /// Check whether the partitions are part of the producer's open transaction.
    VerifyPartitions {
        /// The producer.
        producer: Producer,
        /// The partitions.
        partitions: Partitions,
    },
    /// End the producer's transaction.
    EndTxn {
        /// The producer.
        producer: Producer,
        /// Whether to commit or to abort.
        committed: bool,
        /// See [`super::records::TransactionLogValue::client_transaction_version`].
        client_version: i16,
        /// A newly allocated producer id, when the request is repeated.
        new_id: Option<ProducerId>,
    },
    /// Abort a timed-out transaction, using a new producer id; see [`Task::NewProducerId`].
    AbortTimedOut(Producer, ProducerId),
    /// All markers of the transaction are written; see [`Task::WriteMarkers`].
    MarkersWritten(Producer),
    /// Describe transactional ids.
    Describe(Vec<Arc<str>>),
    /// List the transactional ids of the shard.
    List,
}

/// The response to a [`TransactionRequest`].
#[derive(Clone, Debug, PartialEq)]
pub enum TransactionResponse {
    /// Repeat the request with a new producer id.
    NeedsProducerId,
    /// To InitProducerId and EndTxn: the producer id and epoch to continue with.
    Producer(Result<(ProducerId, ProducerEpoch), ResponseError>),
    /// To AddPartitions, and to requests whose response is not used.
    Done(Result<(), ResponseError>),
    /// To VerifyPartitions: the partitions that are not part of the transaction.
    Verified(Result<BTreeSet<(Arc<str>, i32)>, ResponseError>),
    /// To Describe, in the order of the request, and to List.
    Described(Vec<(Arc<str>, Option<Description>)>),
}

/// A transactional id as returned by DescribeTransactions and ListTransactions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Description {
    /// State of its transaction.
    pub state: TransactionState,
    /// Current producer id.
    pub producer_id: ProducerId,
    /// Current producer epoch.
    pub producer_epoch: ProducerEpoch,
    /// Transaction timeout, ms.
    pub timeout_ms: i32,
    /// Start of the transaction; [`Timestamp::NONE`] if there has been none.
    pub started_at: Timestamp,
    /// Partitions of the transaction.
    pub partitions: Partitions,
}

/// A task that runs outside the shard.
#[derive(Clone, Debug, PartialEq)]
pub enum Task {
    /// Write the markers of a transaction, retrying until it succeeds, then send
    /// [`TransactionRequest::MarkersWritten`].
    WriteMarkers(Markers),
    /// Allocate a new producer id, then send [`TransactionRequest::AbortTimedOut`].
    NewProducerId(Producer),
    /// Write the markers where that transaction is open, then send [`TransactionRequest::MarkersWritten`].
    FinishCommit(RestoredCommit),
}

/// A commit that was prepared in the backup of its coordinator.
#[derive(Clone, Debug, PartialEq)]
pub struct RestoredCommit {
    pub markers: Markers,
    /// From the end of the producer's previous transaction to the decision about this one.
    pub written_in: Range<Timestamp>,
}

/// The markers of a transaction.
#[derive(Clone, Debug, PartialEq)]
pub struct Markers {
    /// The producer, with the epoch for the markers.
    pub producer: Producer,
    /// Whether to commit or to abort.
    pub committed: bool,
    /// The `transaction.version` that the client uses.
    pub client_version: i16,
    /// The partitions to write markers to.
    pub partitions: Partitions,
}

/// How to continue once the records of a transactional id are appended.
#[derive(Debug)]
pub enum AfterAppend {
    /// Respond to InitProducerId.
    Initialized(Arc<str>, ReplyTo),
    /// Respond to AddPartitions.
    Added(Arc<str>, ReplyTo),
    /// Write the markers of a prepared transaction, and send this response, if there is one, once they are written.
    Prepared(Arc<str>, Option<(ReplyTo, Result<(), ResponseError>)>),
    /// The transaction is complete.
    Completed(Arc<str>),
    /// Expired transactional ids were deleted.
    Expired,
}

/// The error returned to a client whose records could not be appended
/// (`TransactionStateManager.appendTransactionToLog`).
pub(super) fn append_error(failure: AppendFailure) -> ResponseError {
    match failure {
        AppendFailure::NotEnoughReplicas => ResponseError::CoordinatorNotAvailable,
        AppendFailure::NotLeader | AppendFailure::Storage => ResponseError::NotCoordinator,
        _ => ResponseError::UnknownServerError,
    }
}
