//! The transaction timeout (`TransactionCoordinator.abortTimedOutTransactions`): a transaction that is open for longer
//! than its producer's `transaction.timeout.ms` is aborted, and the producer is fenced. A producer may ask for at most
//! `transaction.max.timeout.ms`.
//!
//! Each open transaction has a timer of its own; there is no periodic scan.

use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::ProducerId;

use super::message::{Producer, Task};
use super::metadata::TransactionMetadata;
use super::{RETRY_BACKOFF_MS, TimerKey, TransactionShard, current_producer};
use crate::shard::Effect;

impl TransactionShard {
    /// Check the timeout that a producer asks for.
    pub(super) fn check_timeout(&self, timeout_ms: i32) -> Result<(), ResponseError> {
        match (1..=self.config.max_timeout_ms).contains(&timeout_ms) {
            true => Ok(()),
            false => Err(ResponseError::InvalidTransactionTimeout),
        }
    }

    pub(super) fn set_abort_timer(&mut self, id: &Arc<str>) {
        let metadata = self.transactions.get(id);
        let Some(at) = metadata.and_then(TransactionMetadata::timeout_at) else {
            return;
        };
        let remaining_ms = at.0.saturating_sub(self.now.wall.0);
        self.set_timer(TimerKey::Abort(Arc::clone(id)), remaining_ms);
    }

    /// The transaction timeout of a transactional id has expired.
    pub(super) fn time_out(&mut self, id: &Arc<str>) {
        let Some(metadata) = self.transactions.get(id).cloned() else {
            return;
        };
        let Some(at) = metadata.timeout_at() else {
            return;
        };
        if at > self.now.wall {
            // The wall clock was set back in the meantime.
            return self.set_abort_timer(id);
        }
        let now = Duration::from_millis(self.now.monotonic.0);
        self.timeouts.timed_out(id, &metadata, now);
        // Retry if the write fails or no producer id is available.
        self.set_timer(TimerKey::Abort(Arc::clone(id)), RETRY_BACKOFF_MS);
        if self.fencing_needs_id(&metadata) {
            let task = Task::NewProducerId(current_producer(id, &metadata));
            self.effects.push_back(Effect::Spawn(task));
        } else {
            self.abort_and_fence(id, &metadata, None, None);
        }
    }

    /// Abort a transaction that has timed out, once the new producer id that fencing needs is allocated.
    pub(super) fn abort_timed_out(&mut self, producer: &Producer, new_id: ProducerId) {
        let id = &producer.transactional_id;
        let metadata = self.transactions.get(id).filter(|metadata| {
            metadata.timeout_at().is_some_and(|at| at <= self.now.wall)
                && current_producer(id, metadata) == *producer
        });
        if let Some(metadata) = metadata.cloned() {
            self.abort_and_fence(id, &metadata, Some(new_id), None);
        }
    }
}
