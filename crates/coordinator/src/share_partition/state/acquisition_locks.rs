//! How the locks of records end, other than by an acknowledgement: they time out, or their member leaves.

use std::time::Duration;

use super::{ShareLimits, SharePartition};
use crate::share_partition::in_flight::{Lock, Record, Settled, State};

impl SharePartition {
    /// Unlock the records from `from` to `to` whose lock is `chosen`. With `may_fail`, the lock returns if the new state
    /// cannot be written. True if there were any.
    pub(super) fn unlock(
        &mut self,
        from: i64,
        to: i64,
        new_state: Settled,
        limits: &ShareLimits,
        chosen: impl Fn(&Lock) -> bool,
        may_fail: bool,
    ) -> bool {
        let locked = |record: &Record| match &record.state {
            State::Acquired(lock) if chosen(lock) => Some((lock.clone(), record.deliveries)),
            _ => None,
        };
        let runs = self.records.range(from, to);
        let runs = runs.filter_map(|(first, end, record)| Some((first, end, locked(record)?)));
        let runs: Vec<_> = runs.collect();
        for (first, end, (lock, deliveries)) in &runs {
            let to = limits.limit_deliveries(new_state, *deliveries);
            self.has_dropped |= new_state == Settled::Available && to == Settled::Archived;
            let lock = may_fail.then(|| lock.clone());
            self.settle_run((*first, *end), to, lock, *deliveries);
        }
        !runs.is_empty()
    }

    /// Release all locks of a member, whose session has ended. True if there were any.
    pub fn release(&mut self, member: &str, limits: &ShareLimits) -> bool {
        let (from, to) = (self.records.start(), self.records.end());
        let is_owner = |lock: &Lock| *lock.member == *member;
        self.unlock(from, to, Settled::Available, limits, is_owner, false)
    }

    /// Release the locks that have timed out. Returns the number of their records.
    pub fn expire(&mut self, limits: &ShareLimits, now: Duration) -> i64 {
        if self.next_timeout.is_none_or(|next| now < next) {
            return 0;
        }
        let (from, to) = (self.records.start(), self.records.end());
        let (mut expired, mut next) = (0, None);
        for (first, end, record) in self.records.range(from, to) {
            match &record.state {
                State::Acquired(lock) if lock.until <= now => expired += end - first,
                State::Acquired(lock) => next = next.into_iter().chain([lock.until]).min(),
                _ => {}
            }
        }
        self.next_timeout = next;
        if expired > 0 {
            let is_over = |lock: &Lock| lock.until <= now;
            self.unlock(from, to, Settled::Available, limits, is_over, false);
        }
        expired
    }

    /// Look for expired locks at `at`, or earlier.
    pub(super) fn schedule_timeout(&mut self, at: Duration) {
        self.next_timeout = self.next_timeout.into_iter().chain([at]).min();
    }
}
