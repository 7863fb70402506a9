//! The task of one shard: handles requests, fires deadlines, appends the shard's records, and sends responses once the
//! records are committed. Dropping it fails the waiting requests and cancels the tasks that the shard has spawned.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_partition::flushed_offset::CommitWait;
use ottla_partition::pending_commits::PendingCommits;
use ottla_partition::{NotAppended, Partition, Uncommitted};
use ottla_protocol::ResponseError;
use ottla_protocol::compression::Codec;
use ottla_protocol::ids::{LeaderEpoch, Offset, Sequence};
use ottla_protocol::record::EndTxnMarker;
use ottla_protocol::record::builder::BatchBuilder;
use ottla_runtime::computation::spawn;
use ottla_storage::append::AppendOrigin;
use ottla_storage::error::AppendError;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::JoinSet;

use super::{Answer, Call, ShardContext};
use crate::loader;
use crate::loader::LoadError;
use crate::record::CoordinatorRecord;
use crate::shard::{
    AppendFailure, Deadline, Effect, Now, RecordOrigin, ReplyTo, Shard, TransactionalProducer,
};

/// The most that a record adds to its key and value, in bytes.
const RECORD_OVERHEAD: usize = 36;

/// A shard with everything its task needs to run it.
pub(super) struct ShardTask<S: Shard> {
    shard: S,
    pub(super) partition: Arc<Partition>,
    /// The leader epoch in which the shard was elected. It may only append while that leadership lasts.
    elected: LeaderEpoch,
    context: Arc<ShardContext<S>>,
    /// The compression of its batches, except for transaction markers.
    codec: Codec,
    /// Tasks that the shard has spawned.
    tasks: JoinSet<Option<S::Request>>,
    pending_replies: HashMap<u64, oneshot::Sender<Answer<S>>>,
    next_reply: u64,
    /// End offset of what this task has loaded and appended.
    end_offset: Offset,
    /// Responses and tasks that wait until records are committed, in offset order.
    uncommitted: VecDeque<PendingCommits<Output<S>>>,
}

/// What a shard sends once its records are committed.
enum Output<S: Shard> {
    Response(oneshot::Sender<Answer<S>>, S::Response),
    Task(S::Task),
}

impl<S: Shard> ShardTask<S> {
    /// Create the task of an empty shard: call [`Self::load`] first.
    pub(super) fn new(
        shard: S,
        partition: Arc<Partition>,
        elected: LeaderEpoch,
        context: Arc<ShardContext<S>>,
        codec: Codec,
    ) -> Self {
        Self {
            shard,
            partition,
            elected,
            context,
            codec,
            tasks: JoinSet::new(),
            pending_replies: HashMap::new(),
            next_reply: 0,
            end_offset: Offset(0),
            uncommitted: VecDeque::new(),
        }
    }

    /// Load the shard on a blocking thread.
    pub(super) async fn load(mut self, load_permits: &Semaphore) -> Result<Self, LoadError> {
        let _permit = load_permits
            .acquire()
            .await
            .map_err(|_| LoadError::Aborted)?;
        let loading = spawn::blocking(move || {
            let max_content = self.context.max_content;
            let loaded = loader::load(&mut self.shard, &self.partition, max_content);
            loaded.map(|loaded| (self, loaded))
        });
        let (mut task, loaded) = loading.await.map_err(|_| LoadError::Aborted)??;
        if loaded != loader::LoadSummary::default() {
            ottla_runtime::info!(partition = %task.partition.id, records = loaded.records, unknown = loaded.unknown, entries = task.shard.entry_count(), "{} loaded", S::KIND);
        }
        task.end_offset = task.partition.reader().log_end_offset();
        task.shard.handle_loaded(task.now());
        task.execute_effects();
        Ok(task)
    }

    /// Run until all senders of the mailbox are dropped.
    pub(super) async fn run(mut self, calls: &mut mpsc::Receiver<Call<S>>) {
        loop {
            let now = self.now();
            if self
                .shard
                .poll_timeout()
                .is_some_and(|at| at <= now.monotonic)
            {
                self.shard.handle_timeout(now);
                self.execute_effects();
                continue;
            }
            let deadline = self.shard.poll_timeout();
            let wait_ms = deadline.map_or(u64::MAX / 2, |at| at.0 - now.monotonic.0);
            let next_commit = self.uncommitted.front().map(|next| next.wait().clone());
            tokio::select! {
                () = committed(next_commit.as_ref()), if next_commit.is_some() => self.send_committed(),
                call = calls.recv() => match call {
                    Some(Call::Inspection(inspect)) => inspect(&self.shard),
                    Some(Call::Request(request, preparation, reply)) => {
                        if let Some(prepare) = preparation {
                            prepare(&mut self.shard);
                        }
                        self.handle(request, reply);
                    }
                    None => return,
                },
                Some(result) = self.tasks.join_next(), if !self.tasks.is_empty() => {
                    // A task that has panicked is repeated when the shard is loaded.
                    if let Ok(Some(request)) = result {
                        let (discarded, _) = oneshot::channel();
                        self.handle(request, discarded);
                    }
                }
                // Wake up at least once a day, even if the next deadline is further away.
                () = tokio::time::sleep(Duration::from_millis(wait_ms.min(86_400_000))) => {}
            }
        }
    }

    pub(super) fn handle(&mut self, request: S::Request, reply: oneshot::Sender<Answer<S>>) {
        self.next_reply += 1;
        self.pending_replies.insert(self.next_reply, reply);
        let reply_to = ReplyTo(self.next_reply);
        self.shard.handle_request(self.now(), request, reply_to);
        self.execute_effects();
    }

    fn execute_effects(&mut self) {
        while let Some(effect) = self.shard.poll_effect() {
            match effect {
                Effect::Append { records, then } => {
                    let outcome = self.append(BatchBuilder::new(), None, records);
                    self.shard.handle_append(self.now(), then, outcome);
                }
                Effect::AppendTransactional {
                    producer,
                    records,
                    then,
                } => {
                    let batch = BatchBuilder::new()
                        .producer(producer.id, producer.epoch, Sequence::NONE)
                        .transactional();
                    let outcome = self.append(batch, Some(producer), records);
                    self.shard.handle_append(self.now(), then, outcome);
                }
                Effect::AppendMarker {
                    producer,
                    marker,
                    then,
                } => {
                    let outcome = self.append_marker(producer, marker);
                    self.shard.handle_append(self.now(), then, outcome);
                }
                Effect::Reply { to, response } => {
                    // A response without a receiver, as for [`super::CoordinatorRuntime::tell`], needs no flush.
                    let reply = self.pending_replies.remove(&to.0);
                    if let Some(reply) = reply.filter(|reply| !reply.is_closed()) {
                        self.send_when_committed(Output::Response(reply, response));
                    }
                }
                Effect::Spawn(work) => self.send_when_committed(Output::Task(work)),
            }
        }
    }

    /// Send `output` at once, or, if coordinator records have to be flushed or replicated, after everything appended so far
    /// is committed.
    fn send_when_committed(&mut self, output: Output<S>) {
        let records = Uncommitted {
            upto: self.end_offset,
            leader_epoch: self.elected,
            must_flush: self.partition.rules().coordinator_flushes(),
            must_replicate: true,
        };
        if self.partition.is_committed(records) {
            return self.send(output);
        }
        let mut pending = PendingCommits::default();
        pending.add(output, &self.partition, records);
        pending.limit(self.context.write_timeout);
        self.uncommitted.push_back(pending);
    }

    fn send(&mut self, output: Output<S>) {
        match output {
            Output::Response(reply, response) => {
                // The client may have disconnected.
                let _ = reply.send(Ok(response));
            }
            Output::Task(work) => {
                let epoch = self.partition.leader_epoch();
                self.tasks.spawn((self.context.run_task)(epoch, work));
            }
        }
    }

    /// Send what waited for records that are committed now. If they could not be committed, the pending responses are
    /// dropped, so their clients receive NOT_COORDINATOR, as it is unknown whether the records are on disk.
    fn send_committed(&mut self) {
        while let Some(done) = self.uncommitted.pop_front_if(|next| next.wait().is_done()) {
            for (output, outcome) in done.into_results() {
                match outcome {
                    // All replicas in sync have the records, if there are fewer than required since.
                    Ok(()) | Err(ResponseError::NotEnoughReplicasAfterAppend) => self.send(output),
                    Err(ResponseError::RequestTimedOut) => self.time_out(output),
                    Err(error) => {
                        if error != ResponseError::NotLeaderOrFollower {
                            ottla_runtime::error!(partition = %self.partition.id, %error, "failed to commit {}", S::KIND);
                        }
                        self.uncommitted.clear();
                        return;
                    }
                }
            }
        }
    }

    /// Other replicas still do not have the records. The client tries again; a task goes on waiting.
    fn time_out(&mut self, output: Output<S>) {
        match output {
            Output::Response(reply, _) => {
                let _ = reply.send(Err(ResponseError::CoordinatorNotAvailable));
            }
            Output::Task(_) => self.send_when_committed(output),
        }
    }

    /// Append the records as one batch and replay them.
    fn append(
        &mut self,
        mut builder: BatchBuilder,
        producer: Option<TransactionalProducer>,
        records: Vec<S::Record>,
    ) -> Result<(), AppendFailure> {
        let now = self.context.clock.now();
        let mut content = 0;
        for record in &records {
            let encoded = record.encode().map_err(|_| AppendFailure::TooLarge)?;
            builder.append(now, Some(&encoded.key), encoded.value.as_deref());
            content += RECORD_OVERHEAD + encoded.key.len();
            content += encoded.value.as_ref().map_or(0, Vec::len);
        }
        // The next load would refuse to decompress more.
        if content <= self.context.max_content {
            builder = builder.codec(self.codec);
        }
        let batch = builder.build().map_err(|_| AppendFailure::Storage)?;
        let max_message_bytes = self
            .partition
            .rules()
            .batch_rules(0, now, 0)
            .max_message_bytes;
        if batch.size() > max_message_bytes {
            return Err(AppendFailure::TooLarge);
        }
        let appended = match producer {
            None => {
                let origin = AppendOrigin::Coordinator;
                self.partition.append(batch, origin, self.elected, now)
            }
            Some(producer) => self.partition.append_verified(
                batch,
                AppendOrigin::Coordinator,
                producer.guard,
                self.elected,
                now,
            ),
        };
        let appended = appended.map_err(|error| self.append_failure(&error))?;
        let first = appended.base_offset;
        debug_assert!(
            first >= self.end_offset
                && appended.last_offset.0 - first.0 + 1 == records.len() as i64,
            "invariant: each record is replayed once, in the order of the log: {appended:?} after {}",
            self.end_offset
        );
        self.end_offset = appended.last_offset.plus(1);
        for (at, record) in (0..).zip(records) {
            let mut origin = RecordOrigin::at(Offset(first.0 + at));
            if let Some(producer) = producer {
                origin.producer_id = producer.id;
                origin.producer_epoch = producer.epoch;
            }
            self.shard.replay(origin, record);
        }
        Ok(())
    }

    fn append_marker(
        &mut self,
        producer: TransactionalProducer,
        marker: EndTxnMarker,
    ) -> Result<(), AppendFailure> {
        let now = self.context.clock.now();
        let batch = marker.batch(producer.id, producer.epoch, now);
        let batch = batch.map_err(|_| AppendFailure::Storage)?;
        let origin = AppendOrigin::Coordinator;
        let appended = (self.partition)
            .append_verified(batch, origin, producer.guard, self.elected, now)
            .map_err(|error| self.append_failure(&error))?;
        self.end_offset = appended.last_offset.plus(1);
        self.shard
            .replay_end_transaction(producer.id, marker.committed);
        Ok(())
    }

    fn append_failure(&self, error: &NotAppended) -> AppendFailure {
        let error = match error {
            NotAppended::NotLeader | NotAppended::NotAtEnd => return AppendFailure::NotLeader,
            NotAppended::NotEnoughReplicas => return AppendFailure::NotEnoughReplicas,
            NotAppended::Log(error) => error,
        };
        match error {
            AppendError::BatchTooLarge { .. } => AppendFailure::TooLarge,
            AppendError::InvalidProducerEpoch { .. } => AppendFailure::ProducerFenced,
            AppendError::TransactionCoordinatorFenced { .. } => AppendFailure::CoordinatorFenced,
            AppendError::InvalidTxnState(_) => AppendFailure::NotInTransaction,
            error => {
                ottla_runtime::error!(partition = %self.partition.id, %error, "failed to append {}", S::KIND);
                AppendFailure::Storage
            }
        }
    }

    fn now(&self) -> Now {
        let monotonic = self.context.clock.monotonic().as_millis();
        Now {
            wall: self.context.clock.now(),
            monotonic: Deadline(u64::try_from(monotonic).unwrap_or(u64::MAX)),
        }
    }
}

async fn committed(pending: Option<&CommitWait>) {
    if let Some(pending) = pending {
        pending.done().await;
    }
}
