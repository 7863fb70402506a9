//! Runs the shards of a coordinator: one task per partition of its topic that this broker leads.
//!
//! A shard is loaded when this broker becomes leader of its partition (`GroupCoordinator.onElection`), and dropped when
//! it no longer is (`onResignation`). Its waiting requests then fail with NOT_COORDINATOR, its timers and tasks are
//! cancelled, and the partition rejects any further appends from it.
//!
//! A task owns its shard. It receives requests from a bounded mailbox, fires deadlines and executes the shard's
//! effects: it appends records to the partition, replays them and notifies the shard. Responses are sent once the records
//! are committed: with a single replica right after the append, or after the next flush while `ottla.flush.on.acks.all` is
//! on; with several, once all in-sync replicas have them, too. The shard continues to handle requests in the meantime, and
//! all pending responses share that flush. A response that waits for other replicas for too long is replaced by
//! COORDINATOR_NOT_AVAILABLE, which clients retry; its records stay in the log.
//!
//! While a shard is loading, requests fail with COORDINATOR_LOAD_IN_PROGRESS. If this broker does not lead the partition
//! or the partition is offline they fail with NOT_COORDINATOR; the shard is loaded as soon as the partition is online.
//! The same error is returned after a failed load, which is retried with backoff unless the log is corrupt.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use ottla_partition::role::Assignment;
use ottla_partition::topic::Topic;
use ottla_protocol::ResponseError;
use ottla_protocol::compression::Codec;
use ottla_protocol::ids::{LeaderEpoch, PartitionIndex};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::AbortHandle;

use super::loader::LoadError;
use super::shard::Shard;
use task::ShardTask;

mod current;
mod task;
#[cfg(test)]
pub(crate) mod testing;

pub(crate) use current::CurrentRuntime;

/// Requests queued for one shard; further callers wait for a free slot.
const MAILBOX_CAPACITY: usize = 1024;
/// Shards loaded concurrently.
const MAX_CONCURRENT_LOADS: usize = 2;

/// Backoff after a panic, so that a shard that keeps panicking does not spin.
const PANIC_BACKOFF: Duration = Duration::from_millis(500);
/// Backoff after the first failed load; doubles with each further failure.
const INITIAL_LOAD_BACKOFF: Duration = Duration::from_secs(1);
/// Upper bound of the load backoff.
const MAX_LOAD_BACKOFF: Duration = Duration::from_secs(60);

const LOADING: u8 = 0;
const ACTIVE: u8 = 1;
const FAILED: u8 = 2;

/// Tells a shard what it has to know beside a request, just before it handles that request.
pub(crate) type Preparation<S> = Box<dyn FnOnce(&mut S) + Send>;

/// An entry in the mailbox of a shard.
enum Call<S: Shard> {
    Request(
        S::Request,
        Option<Preparation<S>>,
        oneshot::Sender<Answer<S>>,
    ),
    Inspection(Box<dyn FnOnce(&S) + Send>),
}

/// The response of a shard, or the error if its records were not committed in time.
pub(crate) type Answer<S> = Result<<S as Shard>::Response, ResponseError>;

/// Runs [`super::shard::Effect::Spawn`] in the given leader epoch. The result is sent to the shard as a request.
pub(crate) type RunTask<S> = Box<
    dyn Fn(LeaderEpoch, <S as Shard>::Task) -> BoxFuture<'static, Option<<S as Shard>::Request>>
        + Send
        + Sync,
>;

/// What the shards of a coordinator need from the broker.
pub(crate) struct ShardContext<S: Shard> {
    /// The broker's clock.
    pub clock: Arc<dyn Clock>,
    /// Maximum size of a batch after decompression, in bytes.
    pub max_content: usize,
    /// How long a response waits for other replicas to have its records.
    pub write_timeout: Duration,
    /// Runs the tasks of the shards.
    pub run_task: RunTask<S>,
}

impl<S: Shard> fmt::Debug for ShardContext<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardContext").finish_non_exhaustive()
    }
}

/// Runs the shards of one coordinator and sends requests to them.
pub(crate) struct CoordinatorRuntime<S: Shard> {
    /// One for each partition; `None` if this broker does not lead it.
    shards: Vec<ArcSwapOption<ShardHandle<S>>>,
    new_shard: Arc<dyn Fn() -> S + Send + Sync>,
    context: Arc<ShardContext<S>>,
    codec: Codec,
    load_permits: Arc<Semaphore>,
    shutdown: Shutdown,
    runtime: tokio::runtime::Handle,
}

struct ShardHandle<S: Shard> {
    mailbox: mpsc::Sender<Call<S>>,
    status: Arc<Status>,
    /// The leader epoch in which this broker was elected.
    elected: LeaderEpoch,
    task: AbortHandle,
}

impl<S: Shard> Drop for ShardHandle<S> {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Lifecycle of a shard.
#[derive(Debug, Default)]
struct Status {
    /// [`LOADING`], [`ACTIVE`] or [`FAILED`].
    stage: AtomicU8,
    /// Why the shard is unavailable, while it is [`FAILED`].
    failure: ArcSwapOption<String>,
}

impl Status {
    fn stage(&self) -> u8 {
        self.stage.load(Ordering::Acquire)
    }

    fn set(&self, stage: u8) {
        self.stage.store(stage, Ordering::Release);
    }

    /// Mark the shard as failed. Returns false if it had already failed for the same reason.
    fn fail(&self, reason: &str) -> bool {
        let previous = self.failure.swap(Some(Arc::new(reason.to_owned())));
        self.set(FAILED);
        previous.is_none_or(|previous| *previous != reason)
    }
}

impl<S: Shard> CoordinatorRuntime<S> {
    /// Create the runtime of a topic with this number of partitions. [`Self::follow`] starts the shards, on `runtime` and
    /// until `shutdown` is requested.
    pub(crate) fn new(
        partitions: usize,
        context: ShardContext<S>,
        new_shard: impl Fn() -> S + Send + Sync + 'static,
        shutdown: Shutdown,
        runtime: tokio::runtime::Handle,
    ) -> Self {
        Self {
            shards: (0..partitions).map(|_| ArcSwapOption::empty()).collect(),
            new_shard: Arc::new(new_shard),
            context: Arc::new(context),
            codec: Codec::None,
            load_permits: Arc::new(Semaphore::new(MAX_CONCURRENT_LOADS)),
            shutdown,
            runtime,
        }
    }

    /// The same runtime, whose shards compress their batches.
    pub(crate) fn with_codec(mut self, codec: Codec) -> Self {
        self.codec = codec;
        self
    }

    /// Start the shards whose partitions this broker leads in `topic`, and stop the others. Calls must not overlap.
    pub(crate) fn follow(&self, topic: &Topic) {
        for (shard, index) in (0..self.shard_count()).zip(0..) {
            let index = PartitionIndex(index);
            match topic.assignment(index).filter(Assignment::is_leader) {
                Some(leader) => self.on_election(shard, topic, index, leader.leader_epoch),
                None => self.on_resignation(shard),
            }
        }
    }

    /// Stop all shards.
    pub(crate) fn stop(&self) {
        (0..self.shard_count()).for_each(|shard| self.on_resignation(shard));
    }

    /// Load a shard and run it. One that is running continues if this broker has led its partition without interruption.
    fn on_election(&self, shard: usize, topic: &Topic, index: PartitionIndex, epoch: LeaderEpoch) {
        if let Some(running) = &*self.shards[shard].load() {
            let was_interrupted = (topic.partition(index))
                .is_ok_and(|partition| !partition.is_leader_since(running.elected));
            if !was_interrupted {
                return;
            }
            self.on_resignation(shard);
        }
        ottla_runtime::debug!(partition = %index, %epoch, "elected as the coordinator of {}", S::KIND);
        let (mailbox, calls) = mpsc::channel(MAILBOX_CAPACITY);
        let status = Arc::new(Status::default());
        if topic.partition(index).is_err() {
            status.fail("its partition is offline");
        }
        let opened = topic.opened(index);
        let codec = self.codec;
        let (new_shard, context) = (Arc::clone(&self.new_shard), Arc::clone(&self.context));
        let (load_permits, task_status) = (Arc::clone(&self.load_permits), Arc::clone(&status));
        let work = async move {
            let partition = opened.await;
            let new_task = || {
                let (partition, context) = (Arc::clone(&partition), Arc::clone(&context));
                ShardTask::new(new_shard(), partition, epoch, context, codec)
            };
            serve(new_task, calls, &load_permits, &task_status).await;
        };
        let shutdown = self.shutdown.clone();
        let task = spawn::task_on(&self.runtime, async move {
            // Dropping the task fails the pending requests with NOT_COORDINATOR.
            tokio::select! {
                () = work => {}
                () = shutdown.requested() => {}
            }
        });
        self.shards[shard].store(Some(Arc::new(ShardHandle {
            mailbox,
            status,
            elected: epoch,
            task: task.abort_handle(),
        })));
    }

    /// Stop a shard, even while requests wait for it.
    fn on_resignation(&self, shard: usize) {
        if let Some(handle) = self.shards[shard].swap(None) {
            ottla_runtime::debug!(shard, "resigned as the coordinator of {}", S::KIND);
            handle.task.abort();
        }
    }

    /// The shards of the partitions that this broker leads.
    pub(crate) fn led(&self) -> Vec<usize> {
        self.running().map(|(shard, _)| shard).collect()
    }

    fn running(&self) -> impl Iterator<Item = (usize, Arc<ShardHandle<S>>)> {
        let shards = self.shards.iter().enumerate();
        shards.filter_map(|(index, shard)| Some((index, shard.load_full()?)))
    }

    fn running_shard(&self, shard: usize) -> Option<Arc<ShardHandle<S>>> {
        self.shards.get(shard)?.load_full()
    }

    /// Number of shards, including those on other brokers.
    pub(crate) fn shard_count(&self) -> usize {
        self.shards.len()
    }

    /// Numbers of shards of this broker that are loading, active and failed.
    pub(crate) fn states(&self) -> [usize; 3] {
        let mut counts = [0; 3];
        for (_, handle) in self.running() {
            counts[usize::from(handle.status.stage().min(FAILED))] += 1;
        }
        counts
    }

    /// Whether the shard is on this broker, and no longer loading.
    pub(crate) fn has_loaded(&self, shard: usize) -> bool {
        (self.running_shard(shard)).is_some_and(|handle| handle.status.stage() != LOADING)
    }

    /// Whether this broker leads the partition of the shard, but cannot run it.
    pub(crate) fn has_failed(&self, shard: usize) -> bool {
        (self.running_shard(shard)).is_some_and(|handle| handle.status.stage() == FAILED)
    }

    /// How many shards are unavailable, with the first of them as an example; `None` if all are available.
    pub(crate) fn failure(&self) -> Option<String> {
        let mut failed = self
            .running()
            .filter(|(_, handle)| handle.status.stage() == FAILED);
        let (index, first) = failed.next()?;
        let reason = first.status.failure.load_full().unwrap_or_default();
        let count = failed.count() + 1;
        Some(format!(
            "{count} of {} shards are unavailable, e.g. shard {index}: {reason}",
            self.shard_count()
        ))
    }

    /// Send a request to one shard and wait for the response.
    ///
    /// # Errors
    /// NOT_COORDINATOR if the shard is not on this broker or stops, COORDINATOR_LOAD_IN_PROGRESS while it is loading,
    /// COORDINATOR_NOT_AVAILABLE if its records do not reach the other replicas in time. They may be committed later.
    pub(crate) async fn ask(
        &self,
        shard: usize,
        request: S::Request,
    ) -> Result<S::Response, ResponseError> {
        self.ask_after(shard, None, request).await
    }

    /// As [`Self::ask`]. The shard does nothing else between the preparation and the request.
    pub(crate) async fn ask_after(
        &self,
        shard: usize,
        preparation: Option<Preparation<S>>,
        request: S::Request,
    ) -> Result<S::Response, ResponseError> {
        let (reply, response) = oneshot::channel();
        let call = Call::Request(request, preparation, reply);
        self.enqueue(shard, call).await?;
        response.await.unwrap_or(Err(ResponseError::NotCoordinator))
    }

    /// Queue `inspect`, which sees the shard before any later request. Unlike a request, it waits for no commit, so it may
    /// see state that a failover loses. Fails like [`Self::ask`].
    pub(crate) async fn inspect(
        &self,
        shard: usize,
        inspect: impl FnOnce(&S) + Send + 'static,
    ) -> Result<(), ResponseError> {
        let call = Call::Inspection(Box::new(inspect));
        self.enqueue(shard, call).await
    }

    async fn enqueue(&self, shard: usize, call: Call<S>) -> Result<(), ResponseError> {
        let shard = (self.running_shard(shard)).ok_or(ResponseError::NotCoordinator)?;
        match shard.status.stage() {
            LOADING => return Err(ResponseError::CoordinatorLoadInProgress),
            FAILED => return Err(ResponseError::NotCoordinator),
            _ => {}
        }
        let sent = shard.mailbox.send(call).await;
        sent.map_err(|_| ResponseError::NotCoordinator)
    }

    /// Queue a request without waiting, even while the shard is loading. If the mailbox of an inactive shard is full, the
    /// request is dropped. The caller may wait for the response later, or discard it. `None` if the shard is not on this
    /// broker.
    pub(crate) fn tell(
        &self,
        shard: usize,
        request: S::Request,
    ) -> Option<oneshot::Receiver<Answer<S>>> {
        let shard = self.running_shard(shard)?;
        let (reply, response) = oneshot::channel();
        let sent = shard.mailbox.try_send(Call::Request(request, None, reply));
        // An inactive shard may never empty its mailbox, so nothing waits for it.
        if let Err(TrySendError::Full(call)) = sent
            && shard.status.stage() == ACTIVE
        {
            let mailbox = shard.mailbox.clone();
            spawn::task_on(&self.runtime, async move {
                let _ = mailbox.send(call).await;
            });
        }
        Some(response)
    }
}

impl<S: Shard> fmt::Debug for CoordinatorRuntime<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CoordinatorRuntime")
            .field("kind", &S::KIND)
            .field("shards", &self.shard_count())
            .finish_non_exhaustive()
    }
}

/// Load a shard and run it. A shard that panics is reloaded from its partition: only its pending requests fail, and
/// its groups or transactions stay available. A load that fails is repeated, at the latest when a segment was repaired.
async fn serve<S: Shard>(
    new_task: impl Fn() -> ShardTask<S>,
    mut calls: mpsc::Receiver<Call<S>>,
    load_permits: &Semaphore,
    status: &Status,
) {
    let mut backoff = INITIAL_LOAD_BACKOFF;
    // The mailbox is closed when the broker stops.
    while !calls.is_closed() {
        status.set(LOADING);
        let task = new_task();
        let partition = Arc::clone(&task.partition);
        let mends = partition.log().mends();
        let work = async {
            let task = task.load(load_permits).await?;
            status.failure.store(None);
            status.set(ACTIVE);
            task.run(&mut calls).await;
            Ok::<(), LoadError>(())
        };
        // Only the partition outlives the panic of a task, and its locks recover from poisoning.
        match AssertUnwindSafe(work).catch_unwind().await {
            Ok(Ok(())) => return,
            Ok(Err(error)) => {
                if status.fail(&error.to_string()) {
                    ottla_runtime::error!(partition = %partition.id, %error, "failed to load {}: this partition has no active coordinator", S::KIND);
                }
                if !error.is_retriable() {
                    backoff = MAX_LOAD_BACKOFF;
                }
                let mended = async {
                    while partition.log().mends() == mends {
                        tokio::time::sleep(INITIAL_LOAD_BACKOFF).await;
                    }
                };
                let _or_due = tokio::time::timeout(backoff, mended).await;
                backoff = (backoff * 2).min(MAX_LOAD_BACKOFF);
            }
            Err(_) => {
                ottla_runtime::error!("{}: shard panicked, reloading it", S::KIND);
                status.set(LOADING);
                tokio::time::sleep(PANIC_BACKOFF).await;
            }
        }
    }
}

#[cfg(test)]
mod tests;
