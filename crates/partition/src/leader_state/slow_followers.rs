//! Followers with a slow disk (`disk_health.rs`) are kept out of the ISR, so that commits do not wait for them. Apache
//! Kafka has no such rule, because its followers do not wait for their disks.
//!
//! They go on fetching, and join again as soon as too few other replicas are in sync.

use ottla_protocol::ids::BrokerId;

use super::LeaderState;

/// Whatever `min.insync.replicas` says, no record is left with a single copy for the sake of speed.
const MIN_COPIES: usize = 2;

/// Whether a partition can do without its slow replicas, if `others` are in sync.
pub(crate) fn are_enough(others: usize, min_isr: usize) -> bool {
    others >= min_isr.max(MIN_COPIES)
}

impl LeaderState {
    /// Decide which followers are spared, from the brokers that are `slow` now.
    pub(crate) fn spare(&mut self, slow: &[BrokerId], min_isr: usize) {
        self.spared.clear();
        let others = self.isr.committed().iter().filter(|id| !slow.contains(id));
        if !slow.is_empty() && are_enough(others.count(), min_isr) {
            let followers = slow.iter().filter(|id| self.followers.contains_key(id));
            self.spared.extend(followers);
        }
    }
}
