//! The clock of this broker, checked against those of other brokers.
//!
//! A clock that is ahead makes records, tombstones and committed offsets look expired. The other clocks are stored relative
//! to this broker's monotonic time, so a jump of its own clock shows at once.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_protocol::ids::{BrokerId, Timestamp};
use ottla_runtime::clock::Clock;

/// Clocks that differ by more than this disagree, in ms.
const TOLERANCE_MS: i64 = 60_000;

/// As a [`Clock`], it tells the time of the other brokers while at least two of them say that its own is ahead.
#[derive(Debug)]
pub struct ClusterClock {
    own: Arc<dyn Clock>,
    /// The time of each other broker at the monotonic time 0, in ms.
    origins: ArcSwap<BTreeMap<BrokerId, i64>>,
}

impl ClusterClock {
    pub(crate) fn new(own: Arc<dyn Clock>) -> Self {
        Self {
            own,
            origins: ArcSwap::default(),
        }
    }

    /// Record the time that another broker has just told, or forget its clock.
    pub fn set(&self, broker: BrokerId, time: Option<Timestamp>) {
        let origin = time.map(|time| time.0.saturating_sub(self.monotonic_ms()));
        self.origins.rcu(|origins| {
            let mut origins = BTreeMap::clone(origins);
            match origin {
                Some(origin) => origins.insert(broker, origin),
                None => origins.remove(&broker),
            };
            origins
        });
    }

    /// The brokers whose clocks are known.
    pub fn known(&self) -> Vec<BrokerId> {
        self.origins.load().keys().copied().collect()
    }

    /// By how many ms this broker's clock is ahead of the others, if most of them disagree with it. It is negative if the
    /// clock is behind.
    pub fn error_ms(&self) -> Option<i64> {
        self.error_at(self.own.now(), 1)
    }

    /// The time by which things expire. It is never ahead of most other brokers.
    pub fn deletion_time(&self) -> Timestamp {
        self.corrected(1)
    }

    fn corrected(&self, witnesses: usize) -> Timestamp {
        let now = self.own.now();
        let error = self.error_at(now, witnesses).unwrap_or(0);
        Timestamp(now.0.saturating_sub(error.max(0)))
    }

    fn error_at(&self, now: Timestamp, witnesses: usize) -> Option<i64> {
        let origins = self.origins.load();
        if origins.len() < witnesses {
            return None;
        }
        let own = now.0.saturating_sub(self.monotonic_ms());
        let errors = origins.values().map(|origin| own.saturating_sub(*origin));
        let large = errors.filter(|error| error.saturating_abs() > TOLERANCE_MS);
        // If the others disagree among themselves, the nearest one counts.
        let is_outvoted = large.clone().count() * 2 > origins.len();
        large
            .min_by_key(|error| error.saturating_abs())
            .filter(|_| is_outvoted)
    }

    fn monotonic_ms(&self) -> i64 {
        i64::try_from(self.own.monotonic().as_millis()).unwrap_or(i64::MAX)
    }
}

impl Clock for ClusterClock {
    fn now(&self) -> Timestamp {
        // This time is also written down, so one other broker is not enough to change it.
        self.corrected(2)
    }

    fn monotonic(&self) -> Duration {
        self.own.monotonic()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_runtime::clock::ManualClock;

    const NOW: i64 = 100_000_000;
    const HOUR: i64 = 3_600_000;

    /// The error, the time for deletions and the time for everything else, if the others are ahead by these amounts.
    fn beside(others: &[i64]) -> (Option<i64>, i64, i64) {
        let own = Arc::new(ManualClock::new(Timestamp(NOW - 5000)));
        let clock = ClusterClock::new(Arc::clone(&own) as _);
        for (id, ahead) in (1..).zip(others) {
            clock.set(BrokerId(id), Some(Timestamp(own.now().0 + ahead)));
        }
        own.advance(Duration::from_secs(5));
        (
            clock.error_ms(),
            clock.deletion_time().0 - NOW,
            clock.now().0 - NOW,
        )
    }

    #[test]
    fn only_a_clock_that_most_others_disagree_with_is_wrong() {
        assert_eq!(beside(&[]), (None, 0, 0));
        assert_eq!(beside(&[-TOLERANCE_MS, TOLERANCE_MS]), (None, 0, 0));
        assert_eq!(beside(&[0, -HOUR]), (None, 0, 0));
        assert_eq!(beside(&[-HOUR, -2 * HOUR]), (Some(HOUR), -HOUR, -HOUR));
    }

    #[test]
    fn a_clock_is_never_set_forward() {
        assert_eq!(beside(&[HOUR, HOUR]), (Some(-HOUR), 0, 0));
    }

    #[test]
    fn one_other_broker_only_delays_deletions() {
        assert_eq!(beside(&[-HOUR]), (Some(HOUR), -HOUR, 0));
    }
}
