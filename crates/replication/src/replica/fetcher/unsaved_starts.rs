//! The log start offsets that a follower has taken over from its leader, but has not checkpointed yet.
//!
//! Retention moves the start of hundreds of logs at once. Their checkpoint takes long, and every write with acks=all would
//! wait for it if the fetcher did. So one checkpoint at a time runs beside the requests. The leader reports the new offsets
//! a few at a time, and the file has a line for every log, so checkpoints also keep a distance from each other.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::time::Duration;

use ottla_partition::Partition;
use ottla_partition::manager::PartitionManager;

use crate::replica::fetch_session_handler::PartitionKey;

/// While a checkpoint runs, a request waits at most this long for records. DeleteRecords waits for the next request.
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// The least time from the beginning of one checkpoint to the next. A follower of Apache Kafka can take as long to hear of
/// DeleteRecords.
const MIN_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct UnsavedStarts {
    partitions: BTreeMap<PartitionKey, Arc<Partition>>,
    /// Tells whether the running checkpoint has succeeded.
    running: Option<Receiver<bool>>,
    /// After a failure, no checkpoint begins before this time.
    retry_at: Duration,
    /// Until this time, partitions are gathered for the next checkpoint.
    gather_until: Duration,
}

impl UnsavedStarts {
    /// Add the partition if it needs a checkpoint.
    pub(super) fn check(&mut self, key: PartitionKey, partition: &Arc<Partition>) {
        if partition.has_unsaved_start() {
            self.partitions.insert(key, Arc::clone(partition));
        }
    }

    pub(super) fn remove(&mut self, key: PartitionKey) {
        self.partitions.remove(&key);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.partitions.is_empty()
    }

    /// Let the next checkpoint begin without waiting for more partitions.
    #[cfg(test)]
    pub(super) fn stop_gathering(&mut self) {
        self.gather_until = Duration::ZERO;
    }

    /// The earliest time for the next checkpoint.
    fn due_at(&self) -> Duration {
        self.retry_at.max(self.gather_until)
    }

    /// The work of the next checkpoint, if one is due.
    pub(super) fn begin(
        &mut self,
        manager: &Arc<PartitionManager>,
        now: Duration,
    ) -> Option<impl FnOnce() + Send + use<>> {
        if self.is_empty() || self.running.is_some() || now < self.due_at() {
            return None;
        }
        let (outcome, running) = channel();
        self.running = Some(running);
        self.gather_until = now + MIN_INTERVAL;
        let (manager, partitions) = (Arc::clone(manager), self.partitions.clone());
        Some(move || {
            let _fetcher_has_ended = outcome.send(manager.save_starts(partitions.values()));
        })
    }

    /// If a checkpoint has ended, the partitions that may have a new offset to report. A failed one is repeated at `retry_at`.
    pub(super) fn take_saved(&mut self, retry_at: Duration) -> Vec<PartitionKey> {
        match self.running.as_ref().map(Receiver::try_recv) {
            None | Some(Err(TryRecvError::Empty)) => return Vec::new(),
            Some(Ok(true)) => {}
            Some(Ok(false) | Err(TryRecvError::Disconnected)) => self.retry_at = retry_at,
        }
        self.running = None;
        let keys = self.partitions.keys().copied().collect();
        self.partitions
            .retain(|_, partition| partition.has_unsaved_start());
        keys
    }

    /// When a checkpoint may have ended, or the next one can begin.
    pub(super) fn next_look(&self, now: Duration) -> Option<Duration> {
        let soon = now + LOOK_AGAIN;
        (!self.is_empty()).then(|| match self.running {
            Some(_) => soon,
            None => soon.max(self.due_at()),
        })
    }
}
