//! The flushed offset of one partition's log, and the requests waiting for it to advance.
//!
//! The offset changes only while the log's lock is held, because the log may be truncated at any time.
//!
//! All requests that arrive during a flush share the next one. The first waiting request queues a flush; further ones
//! are queued as long as requested records are left. The [`flusher`](super::flusher) runs the flushes.

use std::pin::pin;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::{Context, Wake, Waker};
use std::thread;
use std::thread::Thread;

use ottla_protocol::ids::Offset;
use ottla_storage::lock::lock;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// Lets a request wait until everything that it needs has succeeded or failed: flushes, and the replication of its
/// records. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct CommitWait(Arc<PendingSteps>);

#[derive(Debug, Default)]
struct PendingSteps {
    steps: AtomicUsize,
    done: Notify,
    deadline: OnceLock<Instant>,
}

impl CommitWait {
    /// Wait until all steps have succeeded or failed, or until the deadline.
    pub async fn done(&self) {
        while !self.is_done() {
            let finished = self.0.done.notified();
            match self.0.deadline.get() {
                Some(deadline) => drop(timeout_at(*deadline, finished).await),
                None => finished.await,
            }
        }
    }

    /// Block this thread until all steps have succeeded or failed, whatever the deadline.
    pub(super) fn block(&self) {
        let waker = Waker::from(Arc::new(Unpark(thread::current())));
        while self.is_unfinished() {
            let mut finished = pin!(self.0.done.notified());
            let mut context = Context::from_waker(&waker);
            while finished.as_mut().poll(&mut context).is_pending() {
                thread::park();
            }
        }
    }

    /// Whether all steps have succeeded or failed, or the deadline has passed.
    pub fn is_done(&self) -> bool {
        let is_late = |deadline: &Instant| *deadline <= Instant::now();
        self.0.steps.load(Ordering::Acquire) == 0 || self.0.deadline.get().is_some_and(is_late)
    }

    /// Whether a step is still under way: the deadline has passed before its outcome.
    pub(super) fn is_unfinished(&self) -> bool {
        self.0.steps.load(Ordering::Acquire) > 0
    }

    /// Wait no longer than until `deadline`. Only the first call has an effect.
    pub(super) fn end_by(&self, deadline: Instant) {
        let _ = self.0.deadline.set(deadline);
    }

    /// Whether the request still exists.
    pub(super) fn is_needed(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    pub(super) fn add_step(&self) {
        self.0.steps.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn finish_step(&self) {
        if self.0.steps.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.0.done.notify_one();
        }
    }
}

/// Wakes a thread in [`CommitWait::block`].
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// The flushed offset and the waiting requests of one partition.
#[derive(Debug)]
pub struct FlushedOffset {
    flushed: AtomicI64,
    /// Producers need not wait for the flush of the records below this offset, because enough other disks have them.
    elsewhere: AtomicI64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// A flush is queued or running.
    queued: bool,
    waiting: Vec<(Offset, CommitWait)>,
    /// The records below this offset are to be flushed, whether a request waits for that or not.
    requested: Offset,
}

impl State {
    /// Complete the requests for records below `upto`.
    fn complete(&mut self, upto: Offset) {
        self.waiting.retain(|(wanted, wait)| {
            let is_done = *wanted <= upto;
            if is_done {
                wait.finish_step();
            }
            !is_done
        });
    }
}

impl FlushedOffset {
    /// For a log that is on disk up to `flushed`.
    pub fn new(flushed: Offset) -> Self {
        Self {
            flushed: AtomicI64::new(flushed.0),
            elsewhere: AtomicI64::new(flushed.0),
            state: Mutex::default(),
        }
    }

    /// Whether everything below `upto` is on disk.
    pub fn is_flushed(&self, upto: Offset) -> bool {
        self.flushed.load(Ordering::Acquire) >= upto.0
    }

    /// Everything below this offset is on disk.
    pub(super) fn get(&self) -> Offset {
        Offset(self.flushed.load(Ordering::Acquire))
    }

    /// Whether everything below `upto` is on this disk, or on enough others.
    pub(super) fn is_safe(&self, upto: Offset) -> bool {
        self.is_flushed(upto) || self.elsewhere.load(Ordering::Acquire) >= upto.0
    }

    /// Enough other disks have everything below `upto`. The requests for it complete, and their flush goes on without them.
    /// True if a flush is queued or running. The caller holds the log's lock.
    pub(super) fn excuse(&self, upto: Offset) -> bool {
        let mut state = self.lock();
        self.elsewhere.fetch_max(upto.0, Ordering::AcqRel);
        state.complete(upto);
        state.queued
    }

    /// Unless everything below `upto` is already on disk, add the flush that writes it to `wait`. True if the caller
    /// must queue a flush, which must end with [`Self::flush_done`].
    #[must_use = "without a flush, `wait` never completes"]
    pub fn wait_for(&self, upto: Offset, wait: &CommitWait) -> bool {
        self.add(upto, || Some(wait))
    }

    /// As [`Self::wait_for`], for a producer, which does not wait for records that [are safe](Self::is_safe).
    #[must_use = "without a flush, `wait` never completes"]
    pub(super) fn wait_until_safe(&self, upto: Offset, wait: &CommitWait) -> bool {
        self.add(upto, || (!self.is_safe(upto)).then_some(wait))
    }

    /// `waiter` is asked with the lock held, so that it misses no change.
    fn add<'a>(&self, upto: Offset, waiter: impl FnOnce() -> Option<&'a CommitWait>) -> bool {
        let mut state = self.lock();
        if self.is_flushed(upto) {
            return false;
        }
        state.requested = state.requested.max(upto);
        if let Some(wait) = waiter() {
            wait.add_step();
            state.waiting.push((upto, wait.clone()));
        }
        !std::mem::replace(&mut state.queued, true)
    }

    /// As [`Self::wait_for`], if no request waits for the flush. It must not be forgotten if another flush is running.
    #[must_use = "without a flush, nothing is written to disk"]
    pub fn request(&self, upto: Offset) -> bool {
        self.add(upto, || None)
    }

    /// Everything below `flushed` is on disk. The caller holds the log's lock, and calls [`Self::flush_done`] without it.
    pub fn advance(&self, flushed: Offset) {
        self.flushed.fetch_max(flushed.0, Ordering::AcqRel);
    }

    /// The log was truncated, and only what is below `flushed` is still on disk. The caller holds the log's lock.
    pub fn truncate(&self, flushed: Offset) {
        self.flushed.fetch_min(flushed.0, Ordering::AcqRel);
        self.elsewhere.fetch_min(flushed.0, Ordering::AcqRel);
    }

    /// Complete the queued flush: everything below `flushed` is on disk, or the flush failed if `None`, which completes
    /// all waiting requests. True if requests are left that arrived too late for it: the caller must queue another
    /// flush.
    #[must_use = "without another flush, the remaining requests never complete"]
    pub(crate) fn flush_done(&self, flushed: Option<Offset>) -> bool {
        let mut state = self.lock();
        let upto = flushed.unwrap_or(Offset(i64::MAX));
        state.complete(upto);
        if flushed.is_none() {
            state.requested = Offset(0);
        }
        state.queued = state.requested > upto;
        state.queued
    }

    /// Complete all waiting requests at once, although their records may not be on disk.
    pub fn release(&self) {
        let mut state = self.lock();
        state.complete(Offset(i64::MAX));
        state.requested = Offset(0);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn flush(commit: &FlushedOffset, upto: i64) -> bool {
        commit.advance(Offset(upto));
        commit.flush_done(Some(Offset(upto)))
    }

    #[test]
    fn requests_that_arrive_during_a_flush_share_the_next_one() {
        let commit = FlushedOffset::new(Offset(3));
        let waits: Vec<CommitWait> = (0..4).map(|_| CommitWait::default()).collect();
        assert!(!commit.wait_for(Offset(3), &waits[0]), "it is on disk");
        assert!(waits[0].is_done());
        assert!(commit.wait_for(Offset(4), &waits[1]));
        // The flush is running; it was planned when the log end offset was 5.
        assert!(!commit.wait_for(Offset(5), &waits[2]));
        assert!(!commit.wait_for(Offset(6), &waits[3]));
        assert!(flush(&commit, 5), "one was too late");
        let done: Vec<bool> = waits.iter().map(CommitWait::is_done).collect();
        assert_eq!(done, [true, true, true, false]);
        assert!(!commit.wait_for(Offset(7), &waits[0]), "already queued");
        assert!(!flush(&commit, 7));
        assert!(waits.iter().all(CommitWait::is_done));
        assert!(commit.is_flushed(Offset(7)) && !commit.is_flushed(Offset(8)));
        assert!(commit.request(Offset(8)), "no flush is queued");
    }

    #[test]
    fn the_flush_of_an_excused_request_goes_on() {
        let commit = FlushedOffset::new(Offset(0));
        let waits = [CommitWait::default(), CommitWait::default()];
        assert!(commit.wait_for(Offset(2), &waits[0]));
        assert!(!commit.wait_for(Offset(3), &waits[1]));
        assert!(commit.excuse(Offset(2)));
        assert!(waits[0].is_done() && !waits[1].is_done());
        assert!(commit.excuse(Offset(3)));
        assert!(commit.is_safe(Offset(3)) && !commit.is_flushed(Offset(1)));
        assert!(flush(&commit, 2), "the last record came too late for it");
        commit.truncate(Offset(2));
        assert!(!commit.is_safe(Offset(3)));
    }

    #[test]
    fn a_failed_flush_completes_all_requests_and_nothing_counts_as_flushed() {
        let commit = FlushedOffset::new(Offset(0));
        let wait = CommitWait::default();
        assert!(commit.wait_for(Offset(1), &wait));
        assert!(!commit.wait_for(Offset(2), &wait));
        assert!(!commit.flush_done(None));
        assert!(wait.is_done() && !commit.is_flushed(Offset(1)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_ends_at_its_deadline() {
        let commit = FlushedOffset::new(Offset(0));
        let wait = CommitWait::default();
        assert!(commit.wait_for(Offset(1), &wait));
        let start = Instant::now();
        wait.end_by(start + Duration::from_secs(3));
        assert!(!wait.is_done());
        wait.done().await;
        assert_eq!(start.elapsed(), Duration::from_secs(3));
        assert!(wait.is_done() && !commit.is_flushed(Offset(1)));
    }

    #[tokio::test]
    async fn a_request_waits_for_all_its_partitions() {
        let (one, other) = (FlushedOffset::new(Offset(0)), FlushedOffset::new(Offset(0)));
        let wait = CommitWait::default();
        assert!(one.wait_for(Offset(1), &wait) && other.wait_for(Offset(1), &wait));
        let sleeper = tokio::spawn({
            let wait = wait.clone();
            async move { wait.done().await }
        });
        assert!(!flush(&one, 1));
        assert!(!wait.is_done());
        assert!(!flush(&other, 1));
        sleeper.await.unwrap();
    }
}
