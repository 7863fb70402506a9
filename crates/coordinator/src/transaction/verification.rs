//! What a broker needs before it writes records or offsets of a transaction: a guard of the partition, and the word of
//! the transaction coordinator (`AddPartitionsToTxnManager`, `ReplicaManager.handleProduceAppend`). And what the client
//! is told if it does not get them.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_partition::Partition;
use ottla_partition::verification::{Verification, VerificationGuard};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{ProducerId, Sequence};

use super::message::Producer;

/// The partitions that a coordinator has refused, by topic and index, with its errors.
pub type Refused = BTreeMap<(Arc<str>, i32), ResponseError>;

/// How a partition is added to a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AddPartition {
    /// The client has sent AddPartitionsToTxn before the write (transaction version 1), which the coordinator verifies.
    Explicit,
    /// The write itself adds the partition (transaction version 2).
    Implicit,
}

/// A partition's part of the permission to write to it within a transaction; released on drop.
#[derive(Debug)]
pub struct TransactionGuard {
    partition: Arc<Partition>,
    producer: ProducerId,
    guard: Option<VerificationGuard>,
}

impl TransactionGuard {
    /// Begin a write whose first sequence is `first`; [`Sequence::NONE`] for offsets.
    pub fn begin(
        partition: &Arc<Partition>,
        producer: &Producer,
        first: Sequence,
        add: AddPartition,
    ) -> Self {
        let bumps_epoch = add == AddPartition::Implicit;
        let begun = partition.begin_verification(producer.id, producer.epoch, first, bumps_epoch);
        Self {
            partition: Arc::clone(partition),
            producer: producer.id,
            guard: match begun {
                Verification::Open => None,
                Verification::Needed(guard) => Some(guard),
            },
        }
    }

    /// The guard to pass to the append, once the coordinator has agreed. Without one it need not be asked.
    pub fn guard(&self) -> Option<VerificationGuard> {
        self.guard
    }

    /// Whether a marker or a change of the leader has revoked the guard.
    pub fn is_revoked(&self) -> bool {
        (self.guard).is_some_and(|guard| !self.partition.is_guard_valid(self.producer, guard))
    }
}

impl Drop for TransactionGuard {
    fn drop(&mut self) {
        if let Some(guard) = self.guard.take() {
            self.partition.end_verification(self.producer, guard);
        }
    }
}

/// What the error of an append with a [`TransactionGuard`] means. A revoked guard does not prove that the client has
/// done anything wrong: the marker may be a second copy, or the leadership may have left and come back. The client has
/// to try again, and then gets the coordinator's verdict.
pub fn append_refusal(error: ResponseError) -> ResponseError {
    match error {
        ResponseError::InvalidTxnState => ResponseError::ConcurrentTransactions,
        error => error,
    }
}

/// Whether a refusal is temporary, so that the client can simply retry.
pub fn is_retriable(refusal: ResponseError) -> bool {
    matches!(
        refusal,
        ResponseError::ConcurrentTransactions
            | ResponseError::CoordinatorLoadInProgress
            | ResponseError::CoordinatorNotAvailable
            | ResponseError::NotCoordinator
            | ResponseError::NetworkException
            // The coordinator does not know another partition of the request yet.
            | ResponseError::OperationNotAttempted
    )
}

/// A refusal as the error in a Produce response. Every client retries on NOT_ENOUGH_REPLICAS, without refreshing its
/// metadata; only those of transaction version 2 know CONCURRENT_TRANSACTIONS here, and none PRODUCER_FENCED.
pub fn produce_error(refusal: ResponseError, add: AddPartition) -> ResponseError {
    match refusal {
        ResponseError::ConcurrentTransactions if add == AddPartition::Implicit => refusal,
        ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
        _ if is_retriable(refusal) => ResponseError::NotEnoughReplicas,
        _ => refusal,
    }
}

/// A refusal as the error in a TxnOffsetCommit response. Old clients retry on COORDINATOR_LOAD_IN_PROGRESS without
/// looking up the coordinator again.
pub fn offset_commit_error(refusal: ResponseError) -> ResponseError {
    match refusal {
        ResponseError::NotCoordinator => refusal,
        ResponseError::ProducerFenced => ResponseError::InvalidProducerEpoch,
        _ if is_retriable(refusal) => ResponseError::CoordinatorLoadInProgress,
        _ => refusal,
    }
}
