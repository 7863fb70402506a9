//! Thread pool that flushes partitions for waiting requests (group commit), and for followers before their next fetch.
//!
//! The threads are started on demand, up to a limit, and take partitions from one queue. Each partition is queued at
//! most once, so that one `fdatasync` serves all its waiting producers. Different partitions are flushed in parallel,
//! because concurrent syncs cost little more than a single one. The async runtime's threads never block on a flush.

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::thread;

use crate::clock::Clock;
use crate::lock::{lock, unpoisoned};
use crate::partition::Partition;
use crate::telemetry::histogram::Histogram;
use crate::telemetry::{Collect, Name, Page};

/// Handle to the thread pool; the threads stop when it is dropped.
pub struct Flusher(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    work: Condvar,
    max_threads: usize,
    clock: Arc<dyn Clock>,
    times: Arc<FlushTimes>,
}

#[derive(Debug, Default)]
struct Queue {
    partitions: VecDeque<Arc<Partition>>,
    threads: usize,
    idle: usize,
    stopped: bool,
    /// The threads take nothing from the queue: a simulation decides when each flush happens.
    held: bool,
}

/// Histogram of flush times (`kafka.log:type=LogFlushStats`).
#[derive(Debug, Default)]
pub struct FlushTimes(Histogram);

impl Flusher {
    /// Start a pool of one thread, which grows to `max_threads` on demand.
    ///
    /// # Errors
    /// The first thread cannot be started.
    pub fn start(max_threads: usize, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let shared = Arc::new(Shared {
            queue: Mutex::default(),
            work: Condvar::new(),
            max_threads,
            clock,
            times: Arc::default(),
        });
        shared.spawn(&mut shared.lock())?;
        Ok(Self(shared))
    }

    /// Histogram of flush times.
    pub fn times(&self) -> &Arc<FlushTimes> {
        &self.0.times
    }

    /// Queue a flush of `partition`, which must not be queued already.
    pub(super) fn submit(&self, partition: Arc<Partition>) {
        let mut queue = self.0.lock();
        queue.partitions.push_back(partition);
        if queue.partitions.len() > queue.idle && queue.threads < self.0.max_threads {
            // If no thread can be started, the existing ones flush the partition later.
            if let Err(error) = self.0.spawn(&mut queue) {
                tracing::debug!(%error, "cannot start another flush thread");
            }
        }
        drop(queue);
        self.0.work.notify_one();
    }

    /// As [`Self::submit`], but flush on this thread, which would only wait otherwise.
    pub(super) fn flush_here(&self, partition: Arc<Partition>) {
        if self.0.flush(&partition) {
            self.submit(partition);
        }
    }
}

#[cfg(test)]
impl Partition {
    /// Let the flushes of this broker wait for [`Self::run_flushes`] from now on.
    pub(crate) fn hold_flushes(&self) {
        self.flusher.0.lock().held = true;
    }

    /// Run all queued flushes of this broker on this thread.
    pub(crate) fn run_flushes(&self) {
        let next = || self.flusher.0.lock().partitions.pop_front();
        while let Some(partition) = next() {
            self.flusher.flush_here(partition);
        }
    }
}

impl fmt::Debug for Flusher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flusher")
            .field("queue", &self.0.queue)
            .finish_non_exhaustive()
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.0.lock().stopped = true;
        self.0.work.notify_all();
    }
}

impl Shared {
    fn spawn(self: &Arc<Self>, queue: &mut Queue) -> io::Result<()> {
        let shared = Arc::clone(self);
        let thread = thread::Builder::new().name("ottla-flush".to_owned());
        thread.spawn(move || shared.run())?;
        queue.threads += 1;
        Ok(())
    }

    fn run(&self) {
        while let Some(partition) = self.next() {
            if self.flush(&partition) {
                let mut queue = self.lock();
                queue.partitions.push_back(partition);
            }
        }
    }

    /// Flush a partition. True if it must be queued again.
    fn flush(&self, partition: &Partition) -> bool {
        let started = self.clock.monotonic();
        // A panic in one flush must not leave the producers of all other partitions waiting.
        let again = catch_unwind(AssertUnwindSafe(|| partition.flush()));
        let again = again.unwrap_or_else(|_| partition.flush_failed());
        (self.times.0).record_time(self.clock.monotonic().saturating_sub(started));
        again
    }

    fn next(&self) -> Option<Arc<Partition>> {
        let mut queue = self.lock();
        loop {
            if !queue.held
                && let Some(partition) = queue.partitions.pop_front()
            {
                return Some(partition);
            }
            if queue.stopped {
                return None;
            }
            queue.idle += 1;
            queue = unpoisoned(self.work.wait(queue));
            queue.idle -= 1;
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }
}

impl Collect for FlushTimes {
    fn collect(&self, page: &mut Page) {
        let times = self.0.quantiles(page.monotonic, 0.001, 0);
        page.summary(Name::LogFlushTime, &[], &times);
    }
}

#[cfg(test)]
mod tests;
