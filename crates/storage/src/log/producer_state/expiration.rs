//! A log forgets a producer that has not written for `producer.id.expiration.ms`, unless its transaction is open
//! (`ProducerStateManager.removeExpiredProducers`).

use ottla_protocol::ids::Timestamp;

use super::{ProducerEntry, ProducerState};

impl ProducerState {
    /// Remove the producers that have been idle for `expiration_ms` and have no open transaction.
    pub(crate) fn remove_expired(&mut self, expiration_ms: i64, now: Timestamp) {
        self.producers.retain(|_, entry| {
            entry.txn_first_offset.is_some() || !has_expired(entry, expiration_ms, now)
        });
    }
}

pub(super) fn has_expired(entry: &ProducerEntry, expiration_ms: i64, now: Timestamp) -> bool {
    now.0.saturating_sub(entry.last_timestamp.0) >= expiration_ms
}
