//! Appended records that are not committed yet, with the data needed to respond once they are.
//!
//! Used by Produce requests with acks=all, transaction markers and coordinators, which respond only once their records
//! are committed. The partition decides when a record is committed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use ottla_protocol::ResponseError;
use tokio::time::Instant;

use crate::flushed_offset::CommitWait;
use crate::flusher::{Flusher, Pools};
use crate::{Partition, Uncommitted};

/// Pending records of one or more partitions. `T` identifies what depends on one partition's records, such as the
/// partition's entry in a response.
#[derive(Debug)]
pub struct PendingCommits<T> {
    wait: CommitWait,
    pending: Vec<Pending<T>>,
    wake_up: WakeUp,
}

/// Tells the flusher of the request once for all partitions, so that one write serves them; at the latest when it is
/// dropped.
#[derive(Debug, Default)]
struct WakeUp {
    flusher: Option<Arc<Flusher>>,
    /// The [`Pools`] that were not woken yet.
    due: AtomicU64,
}

impl WakeUp {
    fn run(&self) {
        self.run_except(Pools::default());
    }

    fn run_except(&self, later: Pools) {
        if let Some(flusher) = &self.flusher {
            let due = self.due.fetch_and(later.0, Ordering::Relaxed);
            flusher.wake(Pools(due & !later.0));
        }
    }
}

impl Drop for WakeUp {
    fn drop(&mut self) {
        self.run();
    }
}

#[derive(Debug)]
struct Pending<T> {
    dependent: T,
    partition: Arc<Partition>,
    records: Uncommitted,
}

impl<T> Default for PendingCommits<T> {
    fn default() -> Self {
        Self {
            wait: CommitWait::default(),
            pending: Vec::new(),
            wake_up: WakeUp::default(),
        }
    }
}

impl<T> PendingCommits<T> {
    /// Request that `records` of `partition` are committed, on which `dependent` depends. The flush begins at the latest
    /// with [`Self::limit`] or [`Self::wait`].
    pub fn add(&mut self, dependent: T, partition: &Arc<Partition>, records: Uncommitted) {
        let pools = partition.queue_commit(records, &self.wait);
        if records.must_flush {
            let flusher = || Arc::clone(&partition.flusher);
            self.wake_up.flusher.get_or_insert_with(flusher);
            *self.wake_up.due.get_mut() |= pools.0;
        }
        self.pending.push(Pending {
            dependent,
            partition: Arc::clone(partition),
            records,
        });
    }

    /// Begin the flushes, except in the data directory of `next`. A commit of that partition follows, and one write then
    /// serves both.
    pub fn begin_except_beside(&self, next: &Partition) {
        self.wake_up.run_except(next.flusher.pool_of(next));
    }

    /// If other replicas are needed, wait no longer than `limit`. A broker on its own waits for its disk as long as it takes.
    pub fn limit(&self, limit: Duration) {
        self.wake_up.run();
        if (self.pending.iter()).any(|pending| pending.partition.has_followers()) {
            self.wait.end_by(Instant::now() + limit);
        }
    }

    /// Done once each partition has committed its records or failed to.
    pub fn wait(&self) -> &CommitWait {
        self.wake_up.run();
        &self.wait
    }

    /// Each dependent, and whether its records are committed or the error for the client. Call this only once
    /// [`Self::wait`] is done. Records that were not committed may still be on disk.
    pub fn into_results(self) -> impl Iterator<Item = (T, Result<(), ResponseError>)> {
        let is_unfinished = self.wait.is_unfinished();
        self.pending.into_iter().map(move |pending| {
            let outcome = match pending.partition.check_committed(pending.records) {
                // The disk is slow, but has not failed.
                Err(ResponseError::KafkaStorageError) if is_unfinished => {
                    Err(ResponseError::RequestTimedOut)
                }
                outcome => outcome,
            };
            (pending.dependent, outcome)
        })
    }

    /// Wait, then return the dependents whose records could not be committed.
    pub async fn failed(self) -> Vec<T> {
        self.wait().done().await;
        let failed = self.into_results().filter(|(_, outcome)| outcome.is_err());
        failed.map(|(dependent, _)| dependent).collect()
    }
}
