//! The brokers that have said that their disk is slow or hangs, this one included (`replica/health_exchange.rs`).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::{ArcSwap, Guard};
use ottla_protocol::ids::BrokerId;
use ottla_storage::lock::lock;

/// A broker repeats its report every second. One that has stopped doing so may have been restarted.
const LIFETIME: Duration = Duration::from_secs(15);
/// Maximum number of characters that are kept of a report.
const MAX_PROBLEM: usize = 1000;

#[derive(Debug, Default)]
pub struct SlowBrokers {
    /// The problem of each broker in its own words, and when it has told that.
    reports: Mutex<BTreeMap<BrokerId, (String, Duration)>>,
    /// The keys of `reports`, which each fetch of a follower reads.
    ids: ArcSwap<Vec<BrokerId>>,
    /// The same at the last call of [`Self::check`].
    checked: Mutex<Arc<Vec<BrokerId>>>,
}

impl SlowBrokers {
    /// A broker has told its problem, or that it has none.
    pub fn report(&self, broker: BrokerId, problem: Option<&str>, now: Duration) {
        self.change(|reports| match problem {
            Some(text) => {
                reports.insert(broker, (text.chars().take(MAX_PROBLEM).collect(), now));
            }
            None => drop(reports.remove(&broker)),
        });
    }

    /// Forget old reports. True if the brokers are other ones than at the last call.
    pub(super) fn check(&self, now: Duration) -> bool {
        self.change(|reports| reports.retain(|_, (_, at)| now < *at + LIFETIME));
        let ids = self.ids.load_full();
        std::mem::replace(&mut *lock(&self.checked), Arc::clone(&ids)) != ids
    }

    fn change(&self, change: impl FnOnce(&mut BTreeMap<BrokerId, (String, Duration)>)) {
        let mut reports = lock(&self.reports);
        change(&mut reports);
        if !reports.keys().eq(self.ids.load().iter()) {
            self.ids.store(Arc::new(reports.keys().copied().collect()));
        }
    }

    pub(super) fn ids(&self) -> Guard<Arc<Vec<BrokerId>>> {
        self.ids.load()
    }

    /// Each broker with its problem.
    pub fn problems(&self) -> BTreeMap<BrokerId, String> {
        let reports = lock(&self.reports);
        let problems = reports.iter().map(|(id, (text, _))| (*id, text.clone()));
        problems.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_counts_until_it_is_withdrawn_or_old() {
        let (slow, seconds) = (SlowBrokers::default(), Duration::from_secs);
        slow.report(BrokerId(2), Some("slow"), seconds(1));
        slow.report(BrokerId(3), Some("hung"), seconds(10));
        assert!(slow.check(seconds(11)) && !slow.check(seconds(12)));
        assert!(slow.check(seconds(16)));
        assert_eq!(**slow.ids(), [BrokerId(3)]);
        slow.report(BrokerId(3), None, seconds(17));
        assert!(slow.problems().is_empty() && slow.check(seconds(17)));
    }
}
