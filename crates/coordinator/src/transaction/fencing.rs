//! Fencing of zombie producers: a new producer with the same transactional id gets a higher epoch, and the open
//! transaction of the previous one is aborted. The coordinator then refuses requests with the lower epoch, and logs
//! reject its batches (`ottla_storage::log::producer_append`).
//!
//! The protocol cannot handle these cases correctly, and Apache Kafka has the same limits. With version 1:
//!
//! - A delayed duplicate of a marker or a request is applied to the producer's next transaction.
//! - A producer is fenced if the response to its epoch bump is lost, and the coordinator moves before it retries.
//! - A replaced producer that asks for an epoch bump while its successor has an open transaction fences both.
//! - A producer may have to abort if the leader of a partition changes between its first two batches for it.
//!
//! With either version, a producer may be fenced if a broker asks a coordinator that has been replaced, and neither
//! knows that yet. It is also fenced if a duplicate of its first `InitProducerId` arrives after it has begun to work.
//! A producer with version 2 that repeats a request can take over the epoch of a successor with version 1.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{ProducerEpoch, ProducerId};

use super::TransactionShard;
use super::message::{AfterAppend, Producer, TransactionResponse};
use super::metadata::{EPOCH_BUMP_LEVEL, TransactionMetadata, is_exhausted};
use crate::shard::ReplyTo;

impl TransactionShard {
    /// The metadata of a producer that may currently write.
    pub(super) fn check_producer(
        &self,
        producer: &Producer,
    ) -> Result<&TransactionMetadata, ResponseError> {
        let metadata = self.transactions.get(&producer.transactional_id);
        let metadata = metadata.ok_or(ResponseError::InvalidProducerIdMapping)?;
        if self.is_restored(&producer.transactional_id) {
            return Err(ResponseError::ProducerFenced);
        }
        if metadata.state.is_prepared() && metadata.next_producer() == (producer.id, producer.epoch)
        {
            return Err(ResponseError::ConcurrentTransactions);
        }
        if metadata.producer_id != producer.id {
            return Err(ResponseError::InvalidProducerIdMapping);
        }
        if metadata.producer_epoch != producer.epoch {
            return Err(ResponseError::ProducerFenced);
        }
        match metadata.state.is_prepared() {
            true => Err(ResponseError::ConcurrentTransactions),
            false => Ok(metadata),
        }
    }

    pub(super) fn bump_epoch(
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
            Ok(updated) => self.append(id, &updated, |id| AfterAppend::Initialized(id, reply_to)),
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
        self.append(id, &prepared, |id| AfterAppend::Prepared(id, response));
    }
}

/// Whether a producer that sends its previous id and epoch may continue. The id may be an old one whose epochs were
/// exhausted, if the producer has not received its new id.
pub(super) fn may_initialize(
    metadata: &TransactionMetadata,
    expected: (ProducerId, ProducerEpoch),
) -> bool {
    let (id, epoch) = expected;
    metadata.producer_epoch == ProducerEpoch::NONE
        || id == metadata.producer_id
        || (id == metadata.previous_producer_id && is_exhausted(epoch))
}
