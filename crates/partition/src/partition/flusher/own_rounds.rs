//! Lets a thread that serves a single connection run the rounds for its requests itself, so that no other thread is woken.
//!
//! The partitions are queued as usual. So if another connection wakes the pool in the meantime, the pool serves both.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use super::{Flusher, Job, Runner};

/// With more requests than this, the pool is woken after all.
const MAX_DEFERRED: usize = 16;

thread_local! {
    /// During [`OwnRounds::collect`], the number of requests for which the pool was not woken.
    static DEFERRED: Cell<Option<usize>> = const { Cell::new(None) };
}

/// Whether this thread takes care of the request that has just queued its partitions.
pub(super) fn takes_request() -> bool {
    let deferred = DEFERRED.get().filter(|count| *count < MAX_DEFERRED);
    deferred
        .inspect(|count| DEFERRED.set(Some(count + 1)))
        .is_some()
}

/// The requests that wait for this thread. When it is dropped, the pool takes them.
pub struct OwnRounds {
    flusher: Arc<Flusher>,
    requests: usize,
}

impl OwnRounds {
    pub fn new(flusher: Arc<Flusher>) -> Self {
        Self {
            flusher,
            requests: 0,
        }
    }

    /// Runs `work`. The flushes that it requests wait for [`Self::run`].
    pub fn collect<T>(&mut self, work: impl FnOnce() -> T) -> T {
        DEFERRED.set(Some(self.requests));
        let outcome = work();
        self.requests = DEFERRED.take().unwrap_or(0);
        outcome
    }

    pub fn requests(&self) -> usize {
        self.requests
    }

    /// Runs the queued round, and returns how long it took. The pool gets all other jobs, and also the round if one of its
    /// threads is writing the journal, or if the answers may come before the disk is done.
    pub fn run(&mut self) -> Option<Duration> {
        self.requests = 0;
        let shared = &self.flusher.0;
        let (mut queue, started) = (shared.lock(), shared.clock.monotonic());
        let mut waiting = queue.rounds.iter().flat_map(|round| &round.partitions);
        let may_overtake = waiting.any(|partition| partition.may_be_ahead());
        let is_own = !queue.held && queue.jobs.len() == 1 && !may_overtake;
        let Some(round) = queue
            .jobs
            .pop_front_if(|job| is_own && matches!(job, Job::Round(_)))
        else {
            shared.wake(queue);
            return None;
        };
        shared.wake(shared.run_job(queue, round, Runner::Connection));
        Some(shared.clock.monotonic().saturating_sub(started))
    }
}

impl Drop for OwnRounds {
    fn drop(&mut self) {
        DEFERRED.set(None);
        self.flusher.0.wake(self.flusher.0.lock());
    }
}
