//! Lets a thread that serves a single connection run the group commits for its requests itself, so that no other thread is woken.
//!
//! The partitions are queued as usual. So if another connection wakes the pool in the meantime, the pool serves both.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use super::{Flusher, Job, Pools, Runner};

/// With more requests than this, the pool is woken after all.
const MAX_DEFERRED: usize = 16;

thread_local! {
    /// During [`OwnGroupCommits::collect`], the requests for which the pools were not woken.
    static DEFERRED: Cell<Option<Deferred>> = const { Cell::new(None) };
}

#[derive(Clone, Copy, Default)]
struct Deferred {
    requests: usize,
    pools: Pools,
}

/// Whether this thread takes care of the request that has just queued its partitions in `pools`.
pub(super) fn takes_request(pools: Pools) -> bool {
    let Some(mut deferred) = DEFERRED.get().filter(|it| it.requests < MAX_DEFERRED) else {
        return false;
    };
    deferred.requests += 1;
    deferred.pools |= pools;
    DEFERRED.set(Some(deferred));
    true
}

/// The requests that wait for this thread. When it is dropped, the pool takes them.
pub struct OwnGroupCommits {
    flusher: Arc<Flusher>,
    deferred: Deferred,
}

impl OwnGroupCommits {
    pub fn new(flusher: Arc<Flusher>) -> Self {
        Self {
            flusher,
            deferred: Deferred::default(),
        }
    }

    /// Runs `work`. The flushes that it requests wait for [`Self::run`].
    pub fn collect<T>(&mut self, work: impl FnOnce() -> T) -> T {
        DEFERRED.set(Some(self.deferred));
        let outcome = work();
        self.deferred = DEFERRED.take().unwrap_or_default();
        outcome
    }

    pub fn requests(&self) -> usize {
        self.deferred.requests
    }

    /// Runs the queued group commit of one data directory, and returns how long it took. The pools get
    /// all other jobs, and also the group commit if one of their threads is writing the journal, or if the answers may come
    /// before the disk is done.
    pub fn run(&mut self) -> Option<Duration> {
        let mut pools = (self.flusher).select(std::mem::take(&mut self.deferred).pools);
        let pool = pools.next()?;
        pools.for_each(|other| other.wake(other.lock()));
        let mut queue = pool.lock();
        let started = pool.clock.monotonic();
        let mut waiting = queue
            .group_commits
            .iter()
            .flat_map(|group_commit| &group_commit.partitions);
        let may_overtake = waiting.any(|partition| partition.may_be_ahead());
        let is_own = !queue.held && queue.jobs.len() == 1 && !may_overtake;
        let Some(group_commit) = queue
            .jobs
            .pop_front_if(|job| is_own && matches!(job, Job::GroupCommit(_)))
        else {
            pool.wake(queue);
            return None;
        };
        pool.wake(pool.run_job(queue, group_commit, Runner::Connection));
        Some(pool.clock.monotonic().saturating_sub(started))
    }
}

impl Drop for OwnGroupCommits {
    fn drop(&mut self) {
        DEFERRED.set(None);
        for pool in &self.flusher.pools {
            pool.wake(pool.lock());
        }
    }
}
