//! Thread pools that make partitions durable for waiting requests (group commit), and for followers before their next
//! fetch. Each data directory has its own pool and lock, so a busy or stalled disk does not delay the others.
//!
//! All partitions of a data directory that wait are served by one *group commit*: one write to its journal. Those that arrive
//! meanwhile form the next group commit, which may wait briefly for more (`linger`). A partition that the journal does not
//! take is flushed; several of these in parallel, because concurrent syncs cost little more than a single one. If many
//! wait for that, they share one sync. Each partition is queued at most once. The threads are started on demand, up to a
//! limit, so that no worker of the runtime waits for these syncs.

use std::collections::VecDeque;
use std::mem::take;
use std::ops::BitOrAssign;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;
use std::{fmt, io, thread};

use ottla_runtime::clock::Clock;
use ottla_runtime::computation::idle_workers::WORKERS;
use ottla_runtime::computation::relay;
use ottla_storage::lock::{lock, unpoisoned};
use ottla_storage::{Journal, PartitionLog, Writeback};
use ottla_telemetry::histogram::Histogram;
use ottla_telemetry::{Collect, Name, Page};

use crate::Partition;
use crate::disk_space::DiskSpace;
use crate::flushed_offset::CommitWait;
use linger::{EndedGroupCommit, Linger, Saturation};
use writeback::write_back;

mod linger;
pub mod own_group_commits;
mod writeback;

/// Handle to the thread pools; the threads stop when it is dropped.
pub struct Flusher {
    pools: Vec<Arc<Pool>>,
    times: Arc<FlushTimes>,
}

/// A set of pools, with a bit for each. Data directories beyond the 64th share the pools of the first ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Pools(pub(super) u64);

impl Pools {
    pub(super) const ALL: Self = Self(u64::MAX);
}

impl BitOrAssign for Pools {
    fn bitor_assign(&mut self, other: Self) {
        self.0 |= other.0;
    }
}

/// The threads and the queue of a data directory. It also finishes the flushes of a log that has just moved to another.
struct Pool {
    queue: Mutex<Queue>,
    work: Condvar,
    /// Notified when a group commit has the requests that it waits for.
    gathered: Condvar,
    max_threads: usize,
    clock: Arc<dyn Clock>,
    times: Arc<FlushTimes>,
    /// Number of requests so far, of all connections and followers. One for several pools counts in the first.
    requests: AtomicU64,
}

#[derive(Debug, Default)]
struct Queue {
    jobs: VecDeque<Job>,
    /// One for each journal that has a group commit queued or running.
    group_commits: Vec<NextGroupCommit>,
    /// One for each journal whose partitions share a sync now, with those that wait for its end.
    shared_syncs: Vec<(Arc<Journal>, Vec<Arc<Partition>>)>,
    linger: Linger,
    saturation: Saturation,
    threads: usize,
    /// Number of threads that sleep, and of those that are about to look for a job.
    idle: usize,
    waking: usize,
    stopped: bool,
    /// The threads take nothing from the queue: a simulation decides when each flush happens.
    held: bool,
}

#[derive(Debug)]
enum Job {
    GroupCommit(Arc<Journal>),
    /// Flush a partition, together with the others in the queue if they are many.
    Flush(Arc<Partition>),
    /// Flush a partition that a shared sync has left out.
    FlushAlone(Arc<Partition>),
    /// Create a journal, or sync segments to free it.
    Maintain(Arc<Journal>, Arc<DiskSpace>),
    /// Flush the logs that have grown, before they have much to write.
    WriteBack(Writeback),
}

#[derive(Debug)]
struct NextGroupCommit {
    journal: Arc<Journal>,
    partitions: Vec<Arc<Partition>>,
    /// Number of requests since the last group commit began.
    requests: usize,
    /// A thread sleeps until there are this many.
    awaited: Option<usize>,
}

/// Who runs a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Runner {
    Pool,
    /// A thread that has other work to go back to.
    Caller,
    /// The thread of a connection, which gathers its requests itself.
    Connection,
}

/// What follows from a group commit.
struct Outcome {
    /// The partitions that must be queued again.
    again: Vec<Arc<Partition>>,
    jobs: Vec<Job>,
    bytes: u64,
    took: Duration,
}

/// Histogram of flush times (`kafka.log:type=LogFlushStats`).
#[derive(Debug, Default)]
pub struct FlushTimes(Histogram);

impl Flusher {
    /// Start a pool for each of `dirs` data directories. It has one thread, and grows to `max_threads` on demand.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn start(dirs: usize, max_threads: usize, clock: Arc<dyn Clock>) -> io::Result<Self> {
        let mut flusher = Self {
            pools: Vec::new(),
            times: Arc::default(),
        };
        let clocks = std::iter::repeat_n(clock, dirs.clamp(1, u64::BITS as usize));
        for clock in clocks {
            let pool = Arc::new(Pool {
                queue: Mutex::default(),
                work: Condvar::new(),
                gathered: Condvar::new(),
                max_threads,
                clock,
                times: Arc::clone(&flusher.times),
                requests: AtomicU64::new(0),
            });
            pool.spawn(&mut pool.lock())?;
            flusher.pools.push(pool);
        }
        Ok(flusher)
    }

    /// Histogram of flush times.
    pub fn times(&self) -> &Arc<FlushTimes> {
        &self.times
    }

    /// Number of requests that have asked for a flush so far.
    pub fn requests(&self) -> u64 {
        let counts = self.pools.iter().map(|pool| &pool.requests);
        counts.map(|count| count.load(Ordering::Relaxed)).sum()
    }

    fn index_of(&self, partition: &Partition) -> usize {
        partition.log.dir_index() % self.pools.len()
    }

    /// The pool that serves `partition`.
    pub(super) fn pool_of(&self, partition: &Partition) -> Pools {
        Pools(1 << self.index_of(partition))
    }

    fn select(&self, wanted: Pools) -> impl Iterator<Item = &Arc<Pool>> {
        let pools = self.pools.iter().enumerate();
        pools.filter_map(move |(at, pool)| ((wanted.0 >> at) & 1 == 1).then_some(pool))
    }

    /// Queue `partition`, which must not be queued already.
    #[must_use = "`wake` or `help` must follow for this pool"]
    pub(super) fn queue(&self, partition: Arc<Partition>) -> Pools {
        let at = self.index_of(&partition);
        self.pools[at].lock().add(partition);
        Pools(1 << at)
    }

    /// A request has queued all its partitions in `pools`, or found them queued. Have the threads begin.
    pub(super) fn wake(&self, pools: Pools) {
        let Some(first) = self.select(pools).next() else {
            return;
        };
        first.requests.fetch_add(1, Ordering::Relaxed);
        if !own_group_commits::takes_request(pools) {
            self.select(pools).for_each(Pool::wake_for_request);
        }
    }

    /// As [`Self::wake`], but take part on this thread, which would only sleep until `wait` is done.
    pub(super) fn help(&self, pools: Pools, wait: &CommitWait) {
        let mut pools = self.select(pools);
        let Some(pool) = pools.next() else { return };
        pools.for_each(Pool::wake_for_request);
        pool.requests.fetch_add(1, Ordering::Relaxed);
        let mut queue = pool.lock();
        if wait.is_unfinished() && queue.count_request() {
            pool.gathered.notify_all();
        }
        while wait.is_unfinished()
            && let Some(at) = queue.jobs.iter().position(|job| queue.is_short(job))
            && let Some(job) = queue.jobs.remove(at)
        {
            queue = pool.run_job(queue, job, Runner::Caller);
        }
        pool.wake(queue);
    }
}

#[cfg(any(test, feature = "testing"))]
impl Partition {
    /// Let the flushes of this broker wait for [`Self::run_flushes`] from now on.
    pub fn hold_flushes(&self) {
        for pool in &self.flusher.pools {
            pool.lock().held = true;
        }
    }

    /// Run all queued flushes of this broker on this thread.
    pub fn run_flushes(&self) {
        for pool in &self.flusher.pools {
            let mut queue = pool.lock();
            while let Some(job) = queue.jobs.pop_front() {
                queue = pool.run_job(queue, job, Runner::Caller);
            }
        }
    }
}

impl fmt::Debug for Flusher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let queues = Vec::from_iter(self.pools.iter().map(|pool| &pool.queue));
        f.debug_struct("Flusher")
            .field("queues", &queues)
            .finish_non_exhaustive()
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        for pool in &self.pools {
            pool.lock().stopped = true;
            pool.work.notify_all();
        }
    }
}

impl Queue {
    fn add(&mut self, partition: Arc<Partition>) {
        let journal = partition.log.journal();
        if !journal.is_ready() {
            return self.jobs.push_back(Job::Flush(partition));
        }
        match self.group_commit_of(journal) {
            Some(at) => self.group_commits[at].partitions.push(partition),
            None => {
                let journal = Arc::clone(journal);
                self.jobs.push_front(Job::GroupCommit(Arc::clone(&journal)));
                let partitions = vec![partition];
                self.group_commits.push(NextGroupCommit {
                    journal,
                    partitions,
                    requests: 0,
                    awaited: None,
                });
            }
        }
    }

    /// Whether a thread that has other work may run `job`, which is in the queue.
    fn is_short(&self, job: &Job) -> bool {
        match job {
            Job::GroupCommit(_) | Job::FlushAlone(_) => true,
            Job::Flush(it) => !it.log.journal().is_worth_shared_sync(self.jobs.len()),
            Job::Maintain(..) | Job::WriteBack(_) => false,
        }
    }

    fn shared_sync_of(&self, journal: &Arc<Journal>) -> Option<usize> {
        (self.shared_syncs.iter()).position(|(of, _)| Arc::ptr_eq(of, journal))
    }

    fn group_commit_of(&self, journal: &Arc<Journal>) -> Option<usize> {
        (self.group_commits.iter())
            .position(|group_commit| Arc::ptr_eq(&group_commit.journal, journal))
    }

    /// The next group commit of `journal`, for the thread that runs its current one.
    fn next_group_commit(&mut self, journal: &Arc<Journal>) -> &mut NextGroupCommit {
        let at = self.group_commit_of(journal);
        &mut self.group_commits[at.expect("invariant: a round is listed until it has ended")]
    }

    /// Count a request. True if it is the last one that a group commit waits for.
    fn count_request(&mut self) -> bool {
        let mut is_gathered = false;
        for group_commit in &mut self.group_commits {
            group_commit.requests += 1;
            is_gathered |= group_commit.awaited == Some(group_commit.requests);
        }
        is_gathered
    }

    /// A group commit has ended. Queue the next one if a partition waits for it.
    fn end_group_commit(&mut self, journal: Arc<Journal>) {
        match self.group_commit_of(&journal) {
            Some(at) if self.group_commits[at].partitions.is_empty() => {
                drop(self.group_commits.swap_remove(at))
            }
            _ => self.jobs.push_back(Job::GroupCommit(journal)),
        }
    }

    /// A thread that was asleep, or is new, looks for a job. It may have woken up by itself.
    fn woke_up(&mut self) {
        match self.waking {
            0 => self.idle -= 1,
            _ => self.waking -= 1,
        }
    }
}

impl Pool {
    fn spawn(self: &Arc<Self>, queue: &mut Queue) -> io::Result<()> {
        let pool = Arc::clone(self);
        let thread = thread::Builder::new().name("ottla-flush".to_owned());
        thread.spawn(move || pool.run())?;
        queue.threads += 1;
        queue.waking += 1;
        Ok(())
    }

    /// Count a request whose partitions are queued, and have the threads begin.
    fn wake_for_request(self: &Arc<Self>) {
        let mut queue = self.lock();
        let is_gathered = queue.count_request();
        self.wake(queue);
        if is_gathered {
            self.gathered.notify_all();
        }
    }

    /// Wake or start a thread for each job that has none coming.
    fn wake(self: &Arc<Self>, mut queue: MutexGuard<'_, Queue>) {
        let mut sleepers = 0;
        while !queue.held && queue.jobs.len() > queue.waking {
            if queue.idle > 0 {
                (queue.idle, queue.waking) = (queue.idle - 1, queue.waking + 1);
                sleepers += 1;
            } else if queue.threads >= self.max_threads {
                break;
            } else if let Err(error) = self.spawn(&mut queue) {
                // The existing ones do the job later.
                ottla_runtime::debug!(%error, "cannot start another flush thread");
                break;
            }
        }
        drop(queue);
        (0..sleepers).for_each(|_| self.work.notify_one());
    }

    fn run(self: &Arc<Self>) {
        let mut queue = self.lock();
        loop {
            queue.woke_up();
            while !queue.held
                && let Some(job) = queue.jobs.pop_front()
            {
                queue = self.run_job(queue, job, Runner::Pool);
            }
            if queue.stopped {
                return;
            }
            queue.idle += 1;
            queue = unpoisoned(self.work.wait(queue));
        }
    }

    /// Run `job` without the lock, leave the rest of the queue to other threads, and queue what follows from the job.
    ///
    /// No partition is dropped while the queue is locked: the last one would drop the [`Flusher`].
    fn run_job<'a>(
        self: &'a Arc<Self>,
        queue: MutexGuard<'a, Queue>,
        job: Job,
        runner: Runner,
    ) -> MutexGuard<'a, Queue> {
        match job {
            Job::GroupCommit(journal) => {
                let mut queue = self.run_group_commit(queue, &journal, runner);
                queue.end_group_commit(journal);
                queue
            }
            Job::Flush(first)
                if first
                    .log
                    .journal()
                    .is_worth_shared_sync(queue.jobs.len() + 1) =>
            {
                self.run_shared_sync(queue, first)
            }
            Job::Flush(partition) | Job::FlushAlone(partition) => {
                self.wake(queue);
                let is_needed_again = self.flush(&partition);
                let maintenance = maintenance(partition.log.journal(), &partition);
                let again = is_needed_again.then_some(partition);
                let mut queue = self.lock();
                again.into_iter().for_each(|partition| queue.add(partition));
                queue.jobs.extend(maintenance);
                queue
            }
            Job::Maintain(journal, space) => {
                self.wake(queue);
                let maintain = || journal.maintain(&|bytes| space.take_for_journal(bytes));
                let _logged_by_the_hook = catch_unwind(AssertUnwindSafe(maintain));
                self.lock()
            }
            Job::WriteBack(writeback) => {
                self.wake(queue);
                let _logged_by_the_hook =
                    catch_unwind(AssertUnwindSafe(|| write_back(writeback, &*self.clock)));
                self.lock()
            }
        }
    }

    /// Serve `first`, and all partitions of its data directory that wait for a flush, with one sync. A directory has one
    /// of these at a time, so that threads are left for the group commits.
    fn run_shared_sync<'a>(
        self: &'a Arc<Self>,
        mut queue: MutexGuard<'a, Queue>,
        first: Arc<Partition>,
    ) -> MutexGuard<'a, Queue> {
        let journal = Arc::clone(first.log.journal());
        let mut partitions = vec![first];
        for job in take(&mut queue.jobs) {
            match job {
                Job::Flush(it) if Arc::ptr_eq(it.log.journal(), &journal) => partitions.push(it),
                other => queue.jobs.push_back(other),
            }
        }
        self.wake(queue);
        let (sharing, alone): (Vec<_>, Vec<_>) =
            (partitions.into_iter()).partition(|it| journal.wants_shared_sync(&it.log));
        let mut queue = self.lock();
        queue.jobs.extend(alone.into_iter().map(Job::FlushAlone));
        if !journal.is_worth_shared_sync(sharing.len()) {
            queue.jobs.extend(sharing.into_iter().map(Job::FlushAlone));
            return queue;
        }
        if let Some(at) = queue.shared_sync_of(&journal) {
            queue.shared_syncs[at].1.extend(sharing);
            return queue;
        }
        queue.shared_syncs.push((Arc::clone(&journal), Vec::new()));
        self.wake(queue);
        let outcome = self.commit(&journal, sharing, Journal::commit_by_sync, Job::FlushAlone);
        let mut queue = self.lock();
        let ended = queue.shared_sync_of(&journal);
        let waiting = ended.map(|at| queue.shared_syncs.swap_remove(at).1);
        for partition in waiting.into_iter().flatten().chain(outcome.again) {
            queue.add(partition);
        }
        queue.jobs.extend(outcome.jobs);
        queue
    }

    /// Run the group commit of `journal`. A thread that has nothing else to do then sends the responses, and gathers the next one.
    fn run_group_commit<'a>(
        self: &'a Arc<Self>,
        mut queue: MutexGuard<'a, Queue>,
        journal: &Arc<Journal>,
        runner: Runner,
    ) -> MutexGuard<'a, Queue> {
        let next = queue.next_group_commit(journal);
        let (partitions, served) = (take(&mut next.partitions), take(&mut next.requests));
        self.wake(queue);
        let write = || self.commit(journal, partitions, Journal::commit, Job::Flush);
        let (outcome, woken) = relay::hold_back(write);
        let mut queue = self.lock();
        for partition in outcome.again {
            queue.add(partition);
        }
        queue.jobs.extend(outcome.jobs);
        let is_free = runner != Runner::Caller && queue.jobs.is_empty();
        let next = queue.next_group_commit(journal);
        let is_due = !next.partitions.is_empty();
        // Those that came while the group commit began were served, too.
        let late = if is_due { 0 } else { take(&mut next.requests) };
        let ended = EndedGroupCommit {
            served: served + late,
            waiting: next.requests,
            bytes: outcome.bytes,
            took: outcome.took,
        };
        let may_wait = is_free && runner == Runner::Pool;
        let idle = WORKERS.idle_time();
        let delay = queue.saturation.delay(&ended, self.clock.monotonic(), idle);
        if let Some(delay) = delay.filter(|_| may_wait) {
            drop(queue);
            drop(woken);
            thread::sleep(delay);
            return self.lock();
        }
        let plan = may_wait.then(|| queue.linger.plan(&ended)).flatten();
        drop(queue);
        if is_free && (plan.is_some() || !is_due) {
            woken.run_here();
        } else {
            drop(woken);
        }
        let mut queue = self.lock();
        if let Some(plan) = plan {
            queue.next_group_commit(journal).awaited = Some(plan.requests);
            let is_short =
                |queue: &mut Queue| queue.next_group_commit(journal).requests < plan.requests;
            (queue, _) =
                unpoisoned((self.gathered).wait_timeout_while(queue, plan.limit, is_short));
            let next = queue.next_group_commit(journal);
            next.awaited = None;
            let came = next.requests - ended.waiting;
            queue.linger.learn(&ended, came);
        }
        queue
    }

    /// Make `partitions` durable with `commit`. Each one that it does not take gets the job `instead`.
    fn commit(
        &self,
        journal: &Arc<Journal>,
        partitions: Vec<Arc<Partition>>,
        commit: fn(&Journal, &[Arc<PartitionLog>]) -> Vec<bool>,
        instead: fn(Arc<Partition>) -> Job,
    ) -> Outcome {
        let (started, written) = (self.clock.monotonic(), journal.stats().written);
        let logs: Vec<_> = (partitions.iter().map(|it| Arc::clone(&it.log))).collect();
        // A panic must not leave the producers of any partition waiting.
        let taken = catch_unwind(AssertUnwindSafe(|| commit(journal, &logs))).unwrap_or_default();
        let took = self.clock.monotonic().saturating_sub(started);
        if taken.contains(&true) {
            self.times.0.record_time(took);
        }
        let maintenance = partitions.first().and_then(|any| maintenance(journal, any));
        let (mut again, mut jobs) = (Vec::new(), Vec::new());
        for (index, partition) in partitions.into_iter().enumerate() {
            if taken.get(index) != Some(&true) {
                jobs.push(instead(partition));
            } else if catch_unwind(AssertUnwindSafe(|| partition.after_flush(true)))
                .unwrap_or_else(|_| partition.flushed_offset.flush_done(None))
            {
                again.push(partition);
            }
        }
        jobs.extend(maintenance);
        if self.max_threads > 1 {
            jobs.extend(journal.take_writeback().map(Job::WriteBack));
        }
        Outcome {
            again,
            jobs,
            bytes: journal.stats().written - written,
            took,
        }
    }

    /// Flush a partition. True if it must be queued again.
    fn flush(&self, partition: &Partition) -> bool {
        let started = self.clock.monotonic();
        let again = catch_unwind(AssertUnwindSafe(|| partition.flush()));
        let again = again.unwrap_or_else(|_| partition.flushed_offset.flush_done(None));
        (self.times.0).record_time(self.clock.monotonic().saturating_sub(started));
        again
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        lock(&self.queue)
    }
}

/// The job that `journal` asks for, if any. `partition` is in its data directory.
fn maintenance(journal: &Arc<Journal>, partition: &Partition) -> Option<Job> {
    let job = || Job::Maintain(Arc::clone(journal), partition.space.load_full());
    journal.take_due().then(job)
}

impl Collect for FlushTimes {
    fn collect(&self, page: &mut Page) {
        let times = self.0.quantiles(page.monotonic, 0.001, 0);
        page.summary(Name::LogFlushTime, &[], &times);
    }
}

#[cfg(test)]
mod tests;
