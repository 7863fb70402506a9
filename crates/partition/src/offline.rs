//! Partitions of this broker whose logs could not be opened: the reason, and when to retry.
//!
//! Missing file descriptors, disk space or permissions are transient errors. All logs with such an error are retried
//! together: one second after one of them has failed, then with exponential backoff. A corrupt log is retried only at
//! the next start, because each attempt would scan it again. It may be replaced, though.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use ottla_protocol::ids::TopicPartition;
use ottla_storage::error::OpenError;
use ottla_storage::lock::lock;

/// Time from a failure to the first retry.
const FIRST_BACKOFF: Duration = Duration::from_secs(1);
/// Maximum time between two retries.
const MAX_BACKOFF: Duration = Duration::from_secs(30);

/// Why the log of a partition could not be opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cause {
    /// Error message for operators.
    pub(super) message: String,
    /// Whether to retry.
    pub(super) is_transient: bool,
    /// The disk could not read a part of the log, or a batch is corrupt.
    is_damaged: bool,
}

impl Cause {
    /// Whether a retry or a new copy may help.
    fn may_end(&self) -> bool {
        self.is_transient || self.is_damaged
    }

    pub(super) fn transient(message: &str) -> Self {
        Self {
            is_transient: true,
            ..Self::lasting(message)
        }
    }

    pub(super) fn lasting(message: &str) -> Self {
        Self {
            message: message.to_owned(),
            is_transient: false,
            is_damaged: false,
        }
    }
}

impl From<&OpenError> for Cause {
    fn from(error: &OpenError) -> Self {
        Self {
            message: error.to_string(),
            is_transient: error.may_pass(),
            is_damaged: error.is_unreadable() || error.has_corrupt_batch(),
        }
    }
}

/// The partitions whose logs could not be opened, and the time of the next attempt.
#[derive(Debug, Default)]
pub(super) struct OfflinePartitions(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    causes: BTreeMap<TopicPartition, Cause>,
    next_retry: Duration,
    backoff: Duration,
}

impl OfflinePartitions {
    /// Add a partition whose log could not be opened at `now`. False if it was already offline for the same reason.
    pub(super) fn add(&self, partition: &TopicPartition, cause: Cause, now: Duration) -> bool {
        let mut state = self.lock();
        let soon = now + FIRST_BACKOFF;
        if !state.causes.contains_key(partition) {
            state.next_retry = match state.causes.values().any(Cause::may_end) {
                true => state.next_retry.min(soon),
                false => soon,
            };
            state.backoff = FIRST_BACKOFF * 2;
        }
        let known = state.causes.insert(partition.clone(), cause.clone());
        known != Some(cause)
    }

    /// Remove a partition that is online or deleted. True if it was offline.
    pub(super) fn remove(&self, partition: &TopicPartition) -> bool {
        self.lock().causes.remove(partition).is_some()
    }

    /// The partitions to retry or to replace at `now`. If there are any, the next retry is due after the current backoff.
    pub(super) fn due(&self, now: Duration) -> BTreeMap<TopicPartition, Cause> {
        let mut state = self.lock();
        if now < state.next_retry {
            return BTreeMap::new();
        }
        state.next_retry = now + state.backoff;
        state.backoff = (state.backoff * 2).min(MAX_BACKOFF);
        let mut due = state.causes.clone();
        due.retain(|_, cause| cause.may_end());
        due
    }

    pub(super) fn contains(&self, partition: &TopicPartition) -> bool {
        self.lock().causes.contains_key(partition)
    }

    /// Whether the last attempt has failed because the log is damaged.
    pub(super) fn is_damaged(&self, partition: &TopicPartition) -> bool {
        (self.lock().causes.get(partition)).is_some_and(|cause| cause.is_damaged)
    }

    pub(super) fn reset_backoff(&self, now: Duration) {
        let mut state = self.lock();
        (state.next_retry, state.backoff) = (now + FIRST_BACKOFF, FIRST_BACKOFF);
    }

    pub(super) fn len(&self) -> usize {
        self.lock().causes.len()
    }

    /// The first `count` partitions, with their errors.
    pub(super) fn first(&self, count: usize) -> Vec<(TopicPartition, String)> {
        let state = self.lock();
        let first = state.causes.iter().take(count);
        first
            .map(|(partition, cause)| (partition.clone(), cause.message.clone()))
            .collect()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::PartitionIndex;

    fn partition(index: i32) -> TopicPartition {
        TopicPartition {
            topic: "t".to_owned(),
            partition: PartitionIndex(index),
        }
    }

    fn cause(is_transient: bool) -> Cause {
        Cause {
            is_transient,
            ..Cause::lasting("no descriptors")
        }
    }

    #[test]
    fn transient_errors_are_retried_with_backoff_and_permanent_ones_never() {
        let offline = OfflinePartitions::default();
        let at = Duration::from_secs;
        assert!(offline.add(&partition(0), cause(true), at(100)));
        assert!(offline.add(&partition(1), cause(false), at(100)));
        let retries: Vec<u64> = (100..200)
            .filter(|second| !offline.due(at(*second)).is_empty())
            .collect();
        assert_eq!(retries, [101, 103, 107, 115, 131, 161, 191]);
        assert!(
            !offline.add(&partition(0), cause(true), at(191)),
            "already known"
        );
        // After another failure, both are retried soon.
        assert!(offline.add(&partition(2), cause(true), at(200)));
        let due = |second| Vec::from_iter(offline.due(at(second)).into_keys());
        assert_eq!(due(200), []);
        assert_eq!(due(201), [partition(0), partition(2)]);
        assert!(offline.remove(&partition(0)) && !offline.remove(&partition(0)));
        assert_eq!(due(203), [partition(2)]);
        assert_eq!(offline.len(), 2);
    }

    #[test]
    fn a_stream_of_failures_does_not_postpone_the_next_retry() {
        let offline = OfflinePartitions::default();
        let retries = (0..40).filter(|index| {
            let now = Duration::from_millis(*index as u64 * 100);
            offline.add(&partition(*index), cause(true), now);
            !offline.due(now).is_empty()
        });
        assert!(retries.count() >= 2);
    }
}
