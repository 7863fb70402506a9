//! InitProducerId, which also fences the previous producer with the same transactional id: it gets a higher epoch, and
//! logs reject batches of a lower one (`ottla_storage::log::producer_append`).

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{ProducerEpoch, ProducerId};

use super::TransactionShard;
use super::message::{AfterAppend, TransactionResponse};
use super::metadata::{EPOCH_BUMP_LEVEL, TransactionMetadata, is_exhausted};
use super::state::TransactionState;
use crate::coordinator::shard::ReplyTo;

impl TransactionShard {
    pub(super) fn initialize(
        &mut self,
        id: &Arc<str>,
        timeout_ms: i32,
        expected: Option<(ProducerId, ProducerEpoch)>,
        new_id: Option<ProducerId>,
        reply_to: ReplyTo,
    ) {
        if timeout_ms <= 0 || timeout_ms > self.config.max_timeout_ms {
            let error = ResponseError::InvalidTransactionTimeout;
            return self.reply(reply_to, TransactionResponse::Producer(Err(error)));
        }
        if !self.transactions.contains_key(id)
            && let Err(error) = self.memory.admit_id(id)
        {
            return self.reply(reply_to, TransactionResponse::Producer(Err(error)));
        }
        let metadata = match (self.transactions.get(id), new_id) {
            (Some(metadata), _) => metadata.clone(),
            (None, Some(new_id)) => TransactionMetadata::new(new_id, timeout_ms),
            (None, None) => return self.reply(reply_to, TransactionResponse::NeedsProducerId),
        };
        if metadata.state.is_prepared() {
            let error = ResponseError::ConcurrentTransactions;
            return self.reply(reply_to, TransactionResponse::Producer(Err(error)));
        }
        if expected.is_some_and(|expected| !may_initialize(&metadata, expected)) {
            let error = ResponseError::ProducerFenced;
            return self.reply(reply_to, TransactionResponse::Producer(Err(error)));
        }
        match metadata.state {
            // The producer retries until the transaction of its predecessor is aborted; its epoch is then bumped a
            // second time.
            TransactionState::Ongoing => {
                if self.fencing_needs_id(&metadata) && new_id.is_none() {
                    return self.reply(reply_to, TransactionResponse::NeedsProducerId);
                }
                let response = Err(ResponseError::ConcurrentTransactions);
                self.abort_and_fence(id, &metadata, new_id, Some((reply_to, response)));
            }
            _ => self.bump_epoch(id, &metadata, timeout_ms, expected, new_id, reply_to),
        }
    }

    fn bump_epoch(
        &mut self,
        id: &Arc<str>,
        metadata: &TransactionMetadata,
        timeout_ms: i32,
        expected: Option<(ProducerId, ProducerEpoch)>,
        new_id: Option<ProducerId>,
        reply_to: ReplyTo,
    ) {
        let now = self.now.wall;
        let expected = expected.map(|(_, epoch)| epoch);
        let is_current = expected.is_none_or(|epoch| epoch == metadata.producer_epoch);
        let updated = if metadata.is_epoch_exhausted() && is_current {
            let Some(new_id) = new_id else {
                return self.reply(reply_to, TransactionResponse::NeedsProducerId);
            };
            Ok(metadata.rotate(new_id, timeout_ms, expected.is_some(), now))
        } else {
            metadata.initialize(timeout_ms, expected, now)
        };
        match updated {
            Ok(updated) => self.append(id, &updated, |change| {
                AfterAppend::Initialized(change, reply_to)
            }),
            Err(error) => self.reply(reply_to, TransactionResponse::Producer(Err(error))),
        }
    }

    /// Whether aborting the transaction on behalf of its producer would use up the last epoch.
    pub(super) fn fencing_needs_id(&self, metadata: &TransactionMetadata) -> bool {
        (self.level)() >= EPOCH_BUMP_LEVEL && metadata.is_epoch_exhausted()
    }

    /// Abort a transaction on behalf of its producer, and fence the producer.
    pub(super) fn abort_and_fence(
        &mut self,
        id: &Arc<str>,
        metadata: &TransactionMetadata,
        new_id: Option<ProducerId>,
        response: Option<(ReplyTo, Result<(), ResponseError>)>,
    ) {
        let (level, now) = ((self.level)(), self.now.wall);
        let prepared = match level >= EPOCH_BUMP_LEVEL {
            true => {
                let next_id = new_id.filter(|_| metadata.is_epoch_exhausted());
                metadata.prepare(false, level, next_id.unwrap_or(ProducerId::NONE), now)
            }
            false => metadata.fenced().prepare(false, 0, ProducerId::NONE, now),
        };
        self.append(id, &prepared, |change| {
            AfterAppend::Prepared(change, response)
        });
    }
}

/// Whether a producer that sends its previous id and epoch may continue. The id may be an old one whose epochs were
/// exhausted, if the producer has not received its new id.
fn may_initialize(metadata: &TransactionMetadata, expected: (ProducerId, ProducerEpoch)) -> bool {
    let (id, epoch) = expected;
    metadata.producer_epoch == ProducerEpoch::NONE
        || id == metadata.producer_id
        || (id == metadata.previous_producer_id && is_exhausted(epoch))
}
