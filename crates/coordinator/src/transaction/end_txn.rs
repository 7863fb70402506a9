//! Validation of EndTxn (`TransactionCoordinator.endTransaction`).
//!
//! With `transaction.version` 1 the request must carry the current epoch, and a retry after the transaction has ended succeeds. In
//! version 2 every EndTxn bumps the epoch, so a retry carries the previous one. A request with the current epoch then
//! refers to the next transaction, which may be ended even if none of its writes has arrived:
//!
//! | state | abort (retry) | abort | commit (retry) | commit |
//! |---|---|---|---|---|
//! | Empty | fenced | bump epoch | fenced | bump epoch |
//! | CompleteAbort | success | bump epoch | fenced | bump epoch |
//! | CompleteCommit | invalid | bump epoch | success | bump epoch |
//!
//! "Invalid" is fatal for a producer, so it is kept for requests that no correct one sends. A commit can meet an abort
//! after a timeout (KAFKA-20785). It can also reach a coordinator that has been replaced without knowing it, and has
//! not seen the transaction begin. That one fails to replicate the new epoch, so the producer looks for its successor
//! (KAFKA-21181).
//!
//! While markers are written, a request has to wait: it may be a retry, or refer to the next transaction.

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{ProducerEpoch, ProducerId};

use super::metadata::{EPOCH_BUMP_LEVEL, TransactionMetadata};
use super::state::TransactionState;

/// What a valid EndTxn requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EndTxnAction {
    /// Nothing: the transaction has already ended.
    AlreadyEnded,
    /// Prepare the commit or abort.
    Prepare,
}

/// Validate a request. `client_version` is the version that the client uses, not that of the cluster.
pub(super) fn validate(
    metadata: &TransactionMetadata,
    id: ProducerId,
    epoch: ProducerEpoch,
    committed: bool,
    client_version: i16,
) -> Result<EndTxnAction, ResponseError> {
    match client_version >= EPOCH_BUMP_LEVEL {
        true => validate_v2(metadata, id, epoch, committed),
        false => validate_v1(metadata, id, epoch, committed),
    }
}

fn validate_v1(
    metadata: &TransactionMetadata,
    id: ProducerId,
    epoch: ProducerEpoch,
    committed: bool,
) -> Result<EndTxnAction, ResponseError> {
    if metadata.producer_id != id {
        return Err(ResponseError::InvalidProducerIdMapping);
    }
    if metadata.producer_epoch != epoch {
        return Err(ResponseError::ProducerFenced);
    }
    match (metadata.state, committed) {
        (TransactionState::Ongoing, _) => Ok(EndTxnAction::Prepare),
        (TransactionState::CompleteCommit, true) | (TransactionState::CompleteAbort, false) => {
            Ok(EndTxnAction::AlreadyEnded)
        }
        (state, _) if state.is_prepared() => Err(ResponseError::ConcurrentTransactions),
        _ => Err(ResponseError::InvalidTxnState),
    }
}

fn validate_v2(
    metadata: &TransactionMetadata,
    id: ProducerId,
    epoch: ProducerEpoch,
    committed: bool,
) -> Result<EndTxnAction, ResponseError> {
    if metadata.state.is_prepared() {
        return Err(ResponseError::ConcurrentTransactions);
    }
    // The epochs of the old producer id were exhausted, and the producer has not received its new id yet.
    let is_retry_with_old_id = metadata.previous_producer_id == id
        && epoch.0 == i16::MAX - 1
        && metadata.producer_epoch == ProducerEpoch(0);
    let is_retry = metadata.producer_epoch.0 == epoch.0.saturating_add(1) || is_retry_with_old_id;
    if metadata.producer_id != id && !is_retry_with_old_id {
        return Err(ResponseError::InvalidProducerIdMapping);
    }
    let is_current = epoch == metadata.producer_epoch;
    let is_valid = match metadata.state {
        TransactionState::CompleteCommit | TransactionState::CompleteAbort => {
            is_retry || is_current
        }
        _ => is_current,
    };
    if !is_valid {
        return Err(ResponseError::ProducerFenced);
    }
    match (metadata.state, committed) {
        (TransactionState::CompleteCommit, true) | (TransactionState::CompleteAbort, false)
            if is_retry =>
        {
            Ok(EndTxnAction::AlreadyEnded)
        }
        (TransactionState::CompleteAbort, true) if is_retry => Err(ResponseError::ProducerFenced),
        (TransactionState::CompleteCommit, false) if is_retry => {
            Err(ResponseError::InvalidTxnState)
        }
        _ => Ok(EndTxnAction::Prepare),
    }
}
