//! Deletes transactional ids that have had no transaction for `transactional.id.expiration.ms`
//! (`TransactionStateManager.removeExpiredTransactionalIds`).

use super::message::AfterAppend;
use super::records::{TransactionLogKey, TransactionRecord};
use super::state::TransactionState;
use super::{RETRY_BACKOFF_MS, TimerKey, TransactionShard};
use crate::shard::Effect;

/// Maximum number of transactional ids that expire at a time.
const EXPIRED_AT_ONCE: usize = 500;
/// Maximum size of the ids in one batch of tombstones, to stay below `max.message.bytes`.
const EXPIRATION_BATCH_BYTES: usize = 64 * 1024;

impl TransactionShard {
    /// Delete transactional ids that have not been used for long, some at a time.
    pub(super) fn expire(&mut self) {
        let limit = self.now.wall.0.saturating_sub(self.config.id_expiration_ms);
        let expired = self.transactions.iter().filter(|(_, metadata)| {
            let may_expire =
                metadata.state != TransactionState::Ongoing && !metadata.state.is_prepared();
            may_expire && metadata.updated_at.0 <= limit
        });
        let records: Vec<_> = expired
            .take(EXPIRED_AT_ONCE)
            .map(|(id, _)| TransactionRecord {
                key: TransactionLogKey {
                    transactional_id: id.to_string(),
                },
                value: None,
                version: 0,
            })
            .collect();
        let interval_ms = match records.len() < EXPIRED_AT_ONCE {
            true => self.config.expiration_check_interval_ms,
            false => RETRY_BACKOFF_MS,
        };
        self.set_timer(TimerKey::Expire, interval_ms);
        let mut expired = records.into_iter().peekable();
        while let Some(first) = expired.next() {
            let mut bytes = first.key.transactional_id.len();
            let mut records = vec![first];
            while let Some(next) = expired.next_if(|next| {
                bytes += next.key.transactional_id.len();
                bytes <= EXPIRATION_BATCH_BYTES
            }) {
                records.push(next);
            }
            let then = AfterAppend::Expired;
            self.effects.push_back(Effect::Append { records, then });
        }
    }
}
