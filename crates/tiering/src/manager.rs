//! Copies segments to the tier and deletes them there and locally (`RemoteLogManager`).
//!
//! One thread reads the metadata topic and then gives each partition a turn on a small pool. A partition has one turn at
//! a time, so its steps never race with each other. Each step can be repeated after a crash:
//!
//! | Step | Who | File |
//! |---|---|---|
//! | advance the log start offset by retention | the leader | `retention.rs` |
//! | delete the objects below it, and abandoned copies | the leader | `deletion.rs` |
//! | copy the next segment | the leader | `copy.rs` |
//! | delete local segments that are copied | each replica | `local_retention.rs` |
//! | delete the objects of a deleted topic | the leader of its metadata partition, later any broker | `sweep.rs` |

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla_protocol::ids::LeaderEpoch;
use ottla_storage::PartitionLog;
use ottla_storage::lock::{lock, unpoisoned};

use self::retention::FirstBatch;
use crate::catalog::RemoteSegments;
use crate::host::{Host, Replica};
use crate::metadata_log::MetadataLog;
use crate::policy::Policy;
use crate::pool::Pool;
use crate::record::MetadataRecord;
use crate::segment::PartitionId;
use crate::store::StoreError;
use crate::throttle::Throttle;
pub(crate) use crate::tier::Status;
use crate::tier::{Manager, Tier};

mod copy;
mod deletion;
mod local_retention;
mod retention;
mod sweep;

/// Partitions that have their turn at the same time.
const THREADS: usize = 4;
/// How often limits are applied, log start offsets are checkpointed, and missing metadata is asked for.
const TICK: Duration = Duration::from_secs(1);
/// After this many failures in a row, the store is left alone for [`PAUSE`]. Meanwhile all partitions get their turn for
/// what does not need it, such as retention.
const FAILURES_UNTIL_PAUSE: u32 = 3;
const PAUSE: Duration = Duration::from_secs(2);

/// The background work of a tier.
pub struct RemoteLogManager {
    tier: Arc<Tier>,
    host: Arc<dyn Host>,
    metadata: MetadataLog,
    pool: Pool,
    throttle: Throttle,
    partitions: Mutex<HashMap<PartitionId, Progress>>,
    /// Logs whose start offset has advanced since the last checkpoint.
    moved: Mutex<Vec<Arc<PartitionLog>>>,
    /// Why the store could not be reached at the last check; `None` before the first one.
    checked: Mutex<Option<Result<(), StoreError>>>,
    failures: AtomicU32,
    /// Until when the store is left alone, and its last error.
    pause: Mutex<(Duration, String)>,
    is_stopped: (Mutex<bool>, Condvar),
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// What is remembered of a partition between its turns.
#[derive(Default)]
struct Progress {
    has_turn: bool,
    /// A pass has begun since its last turn.
    is_due: bool,
    /// The leader epoch in which its metadata was last read for a copy.
    read_in: Option<LeaderEpoch>,
    /// Since when its topic is known to be deleted.
    deleted_since: Option<Duration>,
    /// Since when the broker knows neither its topic nor the deletion of that.
    unknown_since: Option<Duration>,
    first_batch: Option<FirstBatch>,
    /// Number and size of the closed segments that are not copied.
    lag: (u64, u64),
    error: Option<String>,
}

/// The turn of a partition with a replica on this broker.
struct Turn<'a> {
    manager: &'a RemoteLogManager,
    tier: &'a Tier,
    partition: PartitionId,
    replica: &'a dyn Replica,
    log: &'a Arc<PartitionLog>,
    policy: Policy,
}

impl Manager for RemoteLogManager {
    fn status(&self) -> Status {
        Self::status(self)
    }

    fn refresh(&self, partition: PartitionId) -> io::Result<()> {
        self.metadata.refresh(&self.tier, &*self.host, partition)
    }
}

impl RemoteLogManager {
    /// A manager that does nothing before [`Self::start`].
    pub fn new(tier: Arc<Tier>, host: Arc<dyn Host>) -> Arc<Self> {
        let manager = Arc::new(Self {
            pool: Pool::new("remote-copy", THREADS, tier.settings.prepare_thread),
            tier,
            host,
            metadata: MetadataLog::default(),
            throttle: Throttle::new(),
            partitions: Mutex::default(),
            moved: Mutex::default(),
            checked: Mutex::default(),
            failures: AtomicU32::new(0),
            pause: Mutex::default(),
            is_stopped: Default::default(),
            thread: Mutex::default(),
        });
        (manager.tier.manager).get_or_init(|| Arc::<Self>::downgrade(&manager));
        manager
    }

    /// Its tier.
    pub fn tier(&self) -> &Arc<Tier> {
        &self.tier
    }

    /// Start its thread.
    pub fn start(self: &Arc<Self>) -> io::Result<()> {
        let (this, thread) = (Arc::clone(self), std::thread::Builder::new());
        *lock(&self.thread) = Some(thread.name("remote-log".into()).spawn(move || this.run())?);
        Ok(())
    }

    /// End all work, also that of readers, and wait for the threads that may change logs.
    pub fn stop(&self) {
        *lock(&self.is_stopped.0) = true;
        self.is_stopped.1.notify_all();
        self.tier.store.close();
        self.tier.cache.pool.close();
        let own = lock(&self.thread).take();
        for thread in self.pool.close().into_iter().chain(own) {
            // The panic hook has reported it.
            let _panic = thread.join();
        }
    }

    /// Read the metadata, and give each partition one turn on this thread. True if there is more to copy.
    pub fn run_once(&self) -> bool {
        self.tick();
        self.metadata.load(&self.tier, &*self.host);
        let turns = self.next_turns().into_iter();
        let has_more = turns.fold(false, |more, partition| self.turn(partition) | more);
        lock(&self.partitions)
            .values_mut()
            .for_each(|p| p.has_turn = false);
        self.tick();
        has_more
    }

    /// The current state.
    pub fn status(&self) -> Status {
        let (mut status, mut own) = (Status::default(), Vec::new());
        for (partition, progress) in lock(&self.partitions).iter() {
            status.lag_segments += progress.lag.0;
            status.lag_bytes += progress.lag.1;
            status.failing_partitions += u64::from(progress.error.is_some());
            own.push(*partition);
        }
        let known = self.tier.known();
        if known.error.is_some() {
            let stuck = own
                .iter()
                .filter(|id| known.for_partition(**id).is_none())
                .count();
            status.failing_partitions += stuck as u64;
        }
        drop(known);
        own.retain(|partition| self.host.replica(*partition).is_some());
        for (segments, bytes) in own.into_iter().filter_map(|id| self.tier.size_of(id)) {
            status.segments += segments as u64;
            status.bytes += bytes;
        }
        status
    }

    /// The most important thing that is wrong.
    pub fn problem(&self) -> Option<String> {
        let failed =
            || (lock(&self.partitions).values()).find_map(|progress| progress.error.clone());
        let unreachable = lock(&self.checked).clone().and_then(Result::err);
        let unloaded = self.tier.known().error.clone();
        (unreachable.map(|error| error.to_string()))
            .or(unloaded)
            .or_else(failed)
            .or_else(|| self.tier.read_error())
    }

    fn run(self: Arc<Self>) {
        let (interval, mut next_pass) = (self.tier.settings.task_interval, Duration::ZERO);
        loop {
            self.tick();
            let now = self.tier.clock.monotonic();
            let is_wanted = self.tier.wants_metadata.swap(false, Ordering::Relaxed);
            let has_failed = self.tier.known().error.is_some();
            if now >= next_pass || is_wanted || has_failed {
                self.metadata.load(&self.tier, &*self.host);
            }
            if now >= next_pass {
                next_pass = now.saturating_add(interval);
                self.check_store();
                (self.next_turns().into_iter()).for_each(|partition| self.queue(partition));
            }
            if self.sleep(TICK.min(next_pass - now)).is_err() {
                return;
            }
        }
    }

    fn tick(&self) {
        let limits = self.host.limits();
        self.throttle.set_rate(limits.copy_rate);
        self.tier.cache.throttle.set_rate(limits.fetch_rate);
        self.tier.cache.tidy(limits.is_disk_tight);
        let moved = std::mem::take(&mut *lock(&self.moved));
        if !moved.is_empty()
            && let Err(error) = self.host.logs().release(&moved)
        {
            tracing::error!(%error, "cannot checkpoint log start offsets");
        }
    }

    /// Find out whether the store can be reached, until it was once.
    fn check_store(self: &Arc<Self>) {
        if *lock(&self.checked) == Some(Ok(())) || self.pool.waiting() > 0 {
            return;
        }
        let this = Arc::clone(self);
        let check = move || {
            let storage = &this.tier.settings.storage;
            let outcome = this.tier.store.check(&storage.prefix);
            let before = lock(&this.checked).replace(outcome.clone());
            match outcome {
                Ok(()) => tracing::info!(%storage, "tiered storage is ready"),
                Err(error) if before.is_none() && error != StoreError::Closed => {
                    tracing::error!(%storage, %error, "cannot use tiered storage: segments stay on the local disk");
                }
                Err(_) => {}
            }
        };
        self.pool.run(true, Box::new(check));
    }

    /// The partitions that get a turn now.
    fn next_turns(&self) -> Vec<PartitionId> {
        let mut all: HashSet<PartitionId> = self.host.tiered_partitions().into_iter().collect();
        all.extend(self.tier.known().catalog.partitions().map(|(id, _)| id));
        let mut partitions = lock(&self.partitions);
        partitions.retain(|id, progress| progress.has_turn || all.contains(id));
        // The order of a new set is random, so no partition is always the last one.
        let take_turn = |id: &PartitionId| {
            let progress = partitions.entry(*id).or_default();
            progress.is_due = true;
            !std::mem::replace(&mut progress.has_turn, true)
        };
        all.into_iter().filter(take_turn).collect()
    }

    /// Queue a turn, and further ones while there is more to copy.
    fn queue(self: &Arc<Self>, partition: PartitionId) {
        let this = Arc::clone(self);
        let job = move || {
            let turn = std::panic::AssertUnwindSafe(|| this.turn(partition));
            match std::panic::catch_unwind(turn) {
                Ok(true) => this.queue(partition),
                _ => this.update(partition, |progress| progress.has_turn = false),
            }
        };
        self.pool.run(false, Box::new(job));
    }

    /// Do what is due in a partition; retention only in the first turn of a pass. True if there is more to copy.
    fn turn(&self, partition: PartitionId) -> bool {
        let is_first = self.update(partition, |progress| std::mem::take(&mut progress.is_due));
        let is_loaded = self.tier.known().for_partition(partition).is_some();
        if !is_loaded || (self.metadata.partition_count(&self.tier, &*self.host)).is_err() {
            return false;
        }
        let Some(replica) = self.host.replica(partition) else {
            self.update(partition, |progress| progress.lag = (0, 0));
            let name = format!("partition {} of {}", partition.index, partition.topic);
            self.report(partition, &name, self.sweep(partition));
            return false;
        };
        self.update(partition, |progress| {
            (progress.deleted_since, progress.unknown_since) = (None, None);
        });
        let turn = Turn {
            manager: self,
            tier: &self.tier,
            partition,
            replica: &*replica,
            log: replica.log(),
            policy: replica.policy(),
        };
        let (mut outcome, mut has_more) = (Ok(()), false);
        if is_first {
            outcome = turn.expire().and_then(|()| turn.check_start_is_mapped());
        }
        turn.measure_lag();
        if !self.host.is_read_only() {
            if is_first {
                outcome = outcome.and(turn.delete());
            }
            outcome = outcome.and(turn.copy_next().map(|more| has_more = more));
            outcome = outcome.and(turn.apply_local_retention(is_first));
            turn.measure_lag();
        }
        let name = turn.log.topic_partition().to_string();
        self.report(partition, &name, outcome);
        has_more
    }

    /// Note the outcome of a turn, and log the first of several failures.
    fn report(&self, partition: PartitionId, name: &str, outcome: io::Result<()>) {
        let error = outcome.err().map(|error| format!("{name}: {error}"));
        let is_stopped = *lock(&self.is_stopped.0);
        self.update(partition, |progress| {
            match (&progress.error, &error) {
                (None, Some(error)) if !is_stopped => {
                    tracing::warn!(error, "tiered storage has failed, and is tried again");
                }
                (Some(_), None) => tracing::info!(partition = name, "tiered storage works again"),
                _ => {}
            }
            progress.error = error;
        });
    }

    fn update<T>(&self, partition: PartitionId, change: impl FnOnce(&mut Progress) -> T) -> T {
        change(lock(&self.partitions).entry(partition).or_default())
    }

    fn look<T>(&self, partition: PartitionId, at: impl FnOnce(&RemoteSegments) -> T) -> T {
        at(self.tier.known().catalog.for_partition(partition))
    }

    fn write(&self, partition: PartitionId, records: &[MetadataRecord]) -> io::Result<()> {
        (self.metadata).write(&self.tier, &*self.host, partition, records)
    }

    /// An error while the store is left alone.
    fn check_pause(&self) -> Result<(), StoreError> {
        let (until, error) = &*lock(&self.pause);
        match *until > self.tier.clock.monotonic() {
            true => Err(StoreError::Failed(error.clone())),
            false => Ok(()),
        }
    }

    /// Count a failure of the store, or that it has answered.
    fn observe(&self, failure: Option<String>) {
        let Some(failure) = failure else {
            return self.failures.store(0, Ordering::Relaxed);
        };
        if self.failures.fetch_add(1, Ordering::Relaxed) + 1 >= FAILURES_UNTIL_PAUSE {
            let pause = PAUSE.min(self.tier.settings.task_interval);
            *lock(&self.pause) = (self.tier.clock.monotonic() + pause, failure);
        }
    }

    /// Use the store, unless it is left alone.
    fn with_store(&self, call: &dyn Fn() -> Result<(), StoreError>) -> Result<(), StoreError> {
        self.check_pause()?;
        let has_copies = self.tier.known().catalog.has_copies();
        let outcome = match has_copies {
            true => self.tier.store.check_not_empty().and_then(|()| call()),
            false => call(),
        };
        self.observe(match &outcome {
            Err(StoreError::Failed(failure)) => Some(failure.clone()),
            _ => None,
        });
        outcome
    }

    /// Wait, unless the manager is stopped.
    fn sleep(&self, time: Duration) -> Result<(), StoreError> {
        let (is_stopped, changed) = &self.is_stopped;
        let waited = changed.wait_timeout_while(lock(is_stopped), time, |stopped| !*stopped);
        match *unpoisoned(waited).0 {
            true => Err(StoreError::Closed),
            false => Ok(()),
        }
    }
}

impl Turn<'_> {
    fn look<T>(&self, at: impl FnOnce(&RemoteSegments) -> T) -> T {
        self.manager.look(self.partition, at)
    }
}
