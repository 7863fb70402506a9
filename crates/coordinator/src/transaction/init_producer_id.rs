//! InitProducerId for a transactional id (`TransactionCoordinator.handleInitProducerId`). It fences the previous producer
//! with that id: see `fencing`.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{ProducerEpoch, ProducerId};

use super::TransactionShard;
use super::fencing::may_initialize;
use super::message::TransactionResponse;
use super::metadata::TransactionMetadata;
use super::state::TransactionState;
use crate::shard::ReplyTo;

impl TransactionShard {
    pub(super) fn initialize(
        &mut self,
        id: &Arc<str>,
        timeout_ms: i32,
        expected: Option<(ProducerId, ProducerEpoch)>,
        new_id: Option<ProducerId>,
        reply_to: ReplyTo,
    ) {
        if let Err(error) = self.check_timeout(timeout_ms) {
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
        if metadata.state.is_prepared() || self.is_restored(id) {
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
}
