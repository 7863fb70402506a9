//! What keeps failing in the work that a node does as a client, of other nodes or of itself.
//!
//! The failures of its own clients have a table of their own, so that they cannot push these out.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_storage::lock::lock;

use super::Problem;
use super::streak::{Pattern, Streak};

/// Maximum number of resources for each activity. Beyond it, the one with the fewest attempts is forgotten.
const MAX_RESOURCES: usize = 256;

/// The streaks of one activity by resource, each with the problem of its last failure.
type Resources = BTreeMap<Box<str>, (Streak, Problem)>;

/// The streaks of a node by activity, such as `replication`. Times are those of the monotonic clock.
#[derive(Debug, Default)]
pub struct OwnFailures {
    /// Spares a success the lock.
    has_streaks: AtomicBool,
    streaks: Mutex<BTreeMap<&'static str, Resources>>,
}

impl OwnFailures {
    /// `activity` has failed for `resource`. If that goes on as `pattern` requires, the node lists `problem`.
    pub fn failed(
        &self,
        activity: &'static str,
        resource: &str,
        pattern: Pattern,
        problem: Problem,
        now: Duration,
    ) {
        let mut all = lock(&self.streaks);
        self.has_streaks.store(true, Ordering::Relaxed);
        let resources = all.entry(activity).or_default();
        if let Some((streak, last)) = resources.get_mut(resource) {
            streak.add(pattern, now);
            *last = problem;
            return;
        }
        if resources.len() >= MAX_RESOURCES {
            let weight = |it: &Streak| (!it.has_ended(now), it.attempts());
            let lightest = resources.iter().min_by_key(|(_, (it, _))| weight(it));
            if let Some(name) = lightest.map(|(name, _)| name.clone()) {
                resources.remove(&name);
            }
        }
        resources.insert(resource.into(), (Streak::new(pattern, now), problem));
    }

    /// Whether anything has failed lately. If not, a caller need not name the resource of a success.
    #[inline]
    pub fn has_streaks(&self) -> bool {
        self.has_streaks.load(Ordering::Relaxed)
    }

    /// `activity` has succeeded for `resource`, or is no longer needed. That ends its streak, whatever the pattern.
    #[inline]
    pub fn succeeded(&self, activity: &'static str, resource: &str) {
        if !self.has_streaks() {
            return;
        }
        let mut all = lock(&self.streaks);
        if let Some(resources) = all.get_mut(activity)
            && resources.remove(resource).is_some()
            && resources.is_empty()
        {
            all.remove(activity);
            self.has_streaks.store(!all.is_empty(), Ordering::Relaxed);
        }
    }

    /// The problems of the lasting streaks. Those with the same kind, subject and text are listed once.
    pub fn lasting(&self, now: Duration) -> Vec<Problem> {
        let mut all = lock(&self.streaks);
        all.retain(|_, resources| {
            resources.retain(|_, (streak, _)| !streak.has_ended(now));
            !resources.is_empty()
        });
        self.has_streaks.store(!all.is_empty(), Ordering::Relaxed);
        let mut distinct = BTreeMap::new();
        for (streak, problem) in all.values().flat_map(BTreeMap::values) {
            if streak.is_lasting(now) {
                let key = (problem.kind, &problem.subject, &problem.text);
                distinct.entry(key).or_insert(problem);
            }
        }
        distinct.into_values().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::{Kind, Subject};

    fn fail(failures: &OwnFailures, resource: &str, second: u64) {
        let problem = Problem::new(Kind::Other, Subject::Node, "it fails");
        let now = Duration::from_secs(second);
        failures.failed("replication", resource, Pattern::Retried, problem, now);
    }

    #[test]
    fn equal_problems_are_listed_once_until_all_have_succeeded() {
        let failures = OwnFailures::default();
        for second in 0..=20 {
            assert!(failures.lasting(Duration::from_secs(second)).is_empty());
            fail(&failures, "a-0", second);
            fail(&failures, "a-1", second);
        }
        for resource in ["a-0", "a-1"] {
            assert_eq!(failures.lasting(Duration::from_secs(20)).len(), 1);
            failures.succeeded("replication", resource);
        }
        assert!(!failures.has_streaks());
    }

    #[test]
    fn ever_new_resources_do_not_push_out_a_lasting_streak() {
        let failures = OwnFailures::default();
        (0..=20).for_each(|second| fail(&failures, "a-0", second));
        (0..1000).for_each(|number| fail(&failures, &number.to_string(), 20));
        assert_eq!(lock(&failures.streaks)["replication"].len(), MAX_RESOURCES);
        assert_eq!(failures.lasting(Duration::from_secs(20)).len(), 1);
    }
}
