//! The partitions of this broker that are shared by groups, and the sessions of their members (`SharePartitionManager`).
//!
//! The state of a share partition is read from the share coordinator when a member first fetches from it, and forgotten
//! when the group has no members left here. It is read again if the coordinator rejects a change, because the offsets of
//! the group were reset or another broker has become the leader.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::join_all;
use ottla_client::Brokers;
use ottla_config::offset_reset::OffsetReset;
use ottla_config::state_budget::StateKind;
use ottla_config::{BrokerConfig, dynamic_group};
use ottla_metadata::service::MetadataService;
use ottla_partition::Partition;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_runtime::clock::Clock;
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_storage::lock::lock;
use ottla_telemetry::Telemetry;
use tokio::sync::OnceCell;

use super::counters::{AcknowledgementCounters, DeadLetterCounters};
use super::dead_letter_queue::DeadLetterQueue;
use super::dead_letter_topic;
use super::dead_letters::Cause;
use super::group_settings::ShareGroupSettings;
use super::in_flight::Settled;
use super::lost_records::read_without_lost_records;
use super::share_partition_handle::SharePartitionHandle;
use super::share_session::{Member, ShareSessions};
use super::state::{AcknowledgeError, Acknowledgement, SharePartition, StateBatch, StoredState};
use crate::share::coordinator::ShareCoordinator;
use crate::share::message::{SharePartitionKey, StateError, StateUpdate};

/// How long a new session waits to learn whether the group's offsets were reset.
const CHECK_LIMIT: Duration = Duration::from_secs(1);

/// The parts of the broker that the manager uses.
#[derive(Clone)]
pub struct Dependencies {
    /// Stores the state.
    pub coordinator: Arc<ShareCoordinator>,
    /// Has the configs of the groups, and creates topics for their dead letters.
    pub metadata: MetadataService,
    /// The partitions of this broker.
    pub partitions: Arc<PartitionManager>,
    /// The broker's clock.
    pub clock: Arc<dyn Clock>,
    /// Waits for changes that are being written.
    pub shutdown: Shutdown,
    /// Metrics.
    pub telemetry: Arc<Telemetry>,
    /// The connections to other brokers; `None` for a single node.
    pub brokers: Option<Arc<Brokers>>,
}

type Slot = OnceCell<Arc<SharePartitionHandle>>;

/// The share partitions and sessions of this broker.
pub struct SharePartitionManager {
    pub(super) dependencies: Dependencies,
    /// The settings of groups without configs of their own.
    defaults: ShareGroupSettings,
    sessions: ShareSessions,
    partitions: Mutex<BTreeMap<SharePartitionKey, Arc<Slot>>>,
    connections: AtomicU64,
    pub(super) acknowledged: AcknowledgementCounters,
    pub(super) dead_letters: DeadLetterQueue,
}

/// Why an acknowledgement failed: error code and message.
pub type Refusal = (ResponseError, String);

/// Changes of several partitions, whose writes start when this is dropped. They share one task, and therefore their
/// requests to the coordinators on other brokers.
pub struct StateWrites<'a> {
    manager: &'a Arc<SharePartitionManager>,
    updates: Vec<(Arc<SharePartitionHandle>, StateUpdate)>,
}

impl StateWrites<'_> {
    /// Add the changes of a partition, unless a write is in progress, which will be followed by them.
    fn add(&mut self, shared: &Arc<SharePartitionHandle>) {
        if shared.lock().partition.take_has_dropped() {
            self.manager.note_dropped_records(&shared.key);
        }
        if let Some(update) = shared.next_update() {
            self.updates.push((Arc::clone(shared), update));
        }
    }
}

impl Drop for StateWrites<'_> {
    fn drop(&mut self) {
        if self.updates.is_empty() {
            return;
        }
        let updates = std::mem::take(&mut self.updates);
        let manager = Arc::clone(self.manager);
        let busy = manager.dependencies.shutdown.busy();
        spawn::task(async move {
            let mut writes = Vec::new();
            for (shared, update) in updates {
                writes.push(manager.write(shared, update));
            }
            join_all(writes).await;
            drop(busy);
        });
    }
}

impl SharePartitionManager {
    /// A manager without sessions.
    pub fn new(config: &BrokerConfig, dependencies: Dependencies) -> Self {
        let defaults = dynamic_group::effective(&BTreeMap::new(), config);
        let dead_letters = DeadLetterQueue {
            metadata: dependencies.metadata.clone(),
            partitions: Arc::clone(&dependencies.partitions),
            clock: Arc::clone(&dependencies.clock),
            shutdown: dependencies.shutdown.clone(),
            brokers: dependencies.brokers.clone(),
            idle_producers: Mutex::default(),
            counters: DeadLetterCounters::default(),
        };
        let max = config.share.group_share_max_share_sessions;
        Self {
            dependencies,
            // Only a group's own configs name a topic for dead letters.
            defaults: ShareGroupSettings::new(&defaults, false),
            sessions: ShareSessions::new(
                config.budget_share(StateKind::ShareSessions),
                usize::try_from(max).unwrap_or(0),
                config.share.ottla_share_sessions_memory_bytes,
            ),
            partitions: Mutex::default(),
            connections: AtomicU64::new(0),
            acknowledged: AcknowledgementCounters::default(),
            dead_letters,
        }
    }

    /// The sessions.
    pub fn sessions(&self) -> &ShareSessions {
        &self.sessions
    }

    /// A number for a connection that opens a session. [`Self::disconnected`] must follow when it ends.
    pub fn new_connection(&self) -> u64 {
        self.connections.fetch_add(1, Ordering::Relaxed)
    }

    /// The settings of a group.
    pub fn settings(&self, group: &str) -> ShareGroupSettings {
        let metadata = &self.dependencies.metadata;
        let image = metadata.image();
        let configs = image.configs.group(group);
        if configs.is_empty() {
            return self.defaults;
        }
        let config = dynamic_group::effective(configs, &metadata.config);
        ShareGroupSettings::new(&config, dead_letter_topic::is_served(&image))
    }

    pub(super) fn now(&self) -> Duration {
        self.dependencies.clock.monotonic()
    }

    /// The shared partition, with the state that the coordinator has stored.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER, which clients retry, if the state cannot be read at the moment.
    pub(super) async fn open(
        self: &Arc<Self>,
        key: &SharePartitionKey,
        partition: &Arc<Partition>,
        settings: &ShareGroupSettings,
    ) -> Result<Arc<SharePartitionHandle>, ResponseError> {
        let epoch = partition.leader_epoch();
        partition.check_leader_since(epoch)?;
        loop {
            let slot = Arc::clone(lock(&self.partitions).entry(key.clone()).or_default());
            let load = async || match self.holds(key, &slot) {
                true => self.load(key, partition, epoch, settings).await,
                // Another request has just failed to load it.
                false => Err(ResponseError::NotLeaderOrFollower),
            };
            match slot.get_or_try_init(load).await {
                Ok(shared)
                    if epoch <= shared.leader_epoch
                        && !shared.is_closed()
                        && self.holds(key, &slot) =>
                {
                    return Ok(Arc::clone(shared));
                }
                Ok(_) => self.forget(key, &slot),
                Err(error) => {
                    self.forget(key, &slot);
                    return Err(error);
                }
            }
        }
    }

    /// The shared partition, if its state is in memory and still valid.
    pub(super) fn loaded(
        &self,
        key: &SharePartitionKey,
        partition: &Partition,
    ) -> Option<Arc<SharePartitionHandle>> {
        let shared = self.shared(key)?;
        let is_valid = partition.leader_epoch() <= shared.leader_epoch && !shared.is_closed();
        is_valid.then_some(shared)
    }

    async fn load(
        self: &Arc<Self>,
        key: &SharePartitionKey,
        partition: &Arc<Partition>,
        leader_epoch: LeaderEpoch,
        settings: &ShareGroupSettings,
    ) -> Result<Arc<SharePartitionHandle>, ResponseError> {
        let coordinator = &self.dependencies.coordinator;
        let stored = read_without_lost_records(coordinator, key, partition, leader_epoch).await;
        let stored = stored.map_err(|error| unavailable(key, error))?;
        let is_new = stored.start_offset < 0;
        let start_offset = match is_new {
            true => self.first_offset(partition, settings.offset_reset).await?.0,
            false => stored.start_offset,
        };
        let batches = stored.batches.iter().map(|batch| StateBatch {
            first_offset: batch.first_offset,
            last_offset: batch.last_offset,
            state: match batch.delivery_state {
                0 | 1 => Settled::Available,
                2 => Settled::Acknowledged,
                3 if batch.delivery_count < settings.limits.deliveries => {
                    Settled::Archiving(Cause::Rejected)
                }
                3 => Settled::Archiving(Cause::DeliveriesUsedUp),
                _ => Settled::Archived,
            },
            deliveries: batch.delivery_count,
        });
        let state = StoredState {
            state_epoch: stored.state_epoch,
            start_offset,
            batches: batches.collect(),
        };
        let log_end = partition.reader().log_end_offset().0;
        let mut state = SharePartition::new(&state, log_end);
        if is_new {
            state.write_start();
        }
        let shared = SharePartitionHandle::new(key.clone(), leader_epoch, state);
        // Without a stored start offset, a restart could choose a later one, and records would be left out.
        if let Some(update) = shared.next_update() {
            let written = coordinator.write(key.clone(), update).await;
            written.map_err(|error| unavailable(key, error))?;
            shared.written(Ok(()));
        }
        let shared = Arc::new(shared);
        self.write_dead_letters(&shared);
        Ok(shared)
    }

    async fn first_offset(
        &self,
        partition: &Arc<Partition>,
        reset: OffsetReset,
    ) -> Result<Offset, ResponseError> {
        let clock = self.dependencies.clock.as_ref();
        let failed = |error| partition.report_read_failure(partition.offsets().log_start, &error);
        let visible = partition.visible(clock).await;
        let offsets = visible.map_err(failed)?.offsets;
        let age = match reset {
            OffsetReset::Earliest => return Ok(offsets.log_start.min(offsets.high_watermark)),
            OffsetReset::Latest => return Ok(offsets.high_watermark),
            OffsetReset::ByDuration(age) => i64::try_from(age.as_millis()).unwrap_or(i64::MAX),
        };
        let since = Timestamp(clock.now().0.saturating_sub(age).max(0));
        let (reader, end) = (partition.shared_reader(), offsets.high_watermark);
        if let Some(found) = partition.search_tiers(since, end).await {
            return Ok(found?.map_or(end, |found| found.offset));
        }
        let search = move || reader.offset_for_timestamp(since, end);
        match spawn::blocking(search).await {
            Ok(Ok(found)) => Ok(found.map_or(end, |found| found.offset)),
            Ok(Err(error)) => Err(failed(error)),
            Err(_) => Err(ResponseError::UnknownServerError),
        }
    }

    /// Whether the partition is still in this slot.
    fn holds(&self, key: &SharePartitionKey, slot: &Arc<Slot>) -> bool {
        let partitions = lock(&self.partitions);
        (partitions.get(key)).is_some_and(|now| Arc::ptr_eq(now, slot))
    }

    fn forget(&self, key: &SharePartitionKey, slot: &Arc<Slot>) {
        let mut partitions = lock(&self.partitions);
        if partitions
            .get(key)
            .is_some_and(|now| Arc::ptr_eq(now, slot))
        {
            partitions.remove(key);
        }
        drop(partitions);
        if let Some(shared) = slot.get() {
            shared.close();
        }
    }

    /// Forget a partition whose topic was deleted, or whose stored state was deleted or reset.
    pub fn deleted(&self, key: &SharePartitionKey) {
        let slot = lock(&self.partitions).remove(key);
        if let Some(shared) = slot.as_ref().and_then(|slot| slot.get()) {
            shared.close();
        }
    }

    /// Close the partitions of a group whose stored state was reset or deleted since they have read it. The group's
    /// coordinator does not tell other brokers of that, and they keep the old state while a former member has its session.
    pub async fn close_outdated(&self, group: &str) {
        if self.dependencies.metadata.config.is_single_node() {
            return;
        }
        let checks = self
            .group_partitions(group)
            .into_iter()
            .map(|shared| async move {
                let epoch = shared.lock().partition.state_epoch();
                let stored = self.dependencies.coordinator.summarize(shared.key.clone());
                if (stored.await).is_ok_and(|it| it.state_epoch > epoch || it.start_offset < 0) {
                    shared.close();
                }
            });
        // Without an answer, the next write finds it out.
        let _unless_too_late = tokio::time::timeout(CHECK_LIMIT, join_all(checks)).await;
    }

    fn shared(&self, key: &SharePartitionKey) -> Option<Arc<SharePartitionHandle>> {
        lock(&self.partitions).get(key)?.get().cloned()
    }

    /// The partitions of a group that are in memory.
    fn group_partitions(&self, group: &str) -> Vec<Arc<SharePartitionHandle>> {
        let partitions = lock(&self.partitions);
        let first = SharePartitionKey {
            group: group.into(),
            topic_id: Default::default(),
            partition: i32::MIN,
        };
        let of_group = partitions
            .range(first..)
            .take_while(|(key, _)| *key.group == *group);
        of_group
            .filter_map(|(_, slot)| slot.get().cloned())
            .collect()
    }

    /// For the changes of one request.
    pub fn writes(self: &Arc<Self>) -> StateWrites<'_> {
        StateWrites {
            manager: self,
            updates: Vec::new(),
        }
    }

    /// Apply a member's acknowledgements of records in a partition, and wait until they are written. They are applied
    /// before the future is first polled.
    /// The acknowledgements are written with the other `writes`.
    pub fn acknowledge(
        &self,
        writes: &mut StateWrites<'_>,
        key: &SharePartitionKey,
        member: &str,
        acknowledgements: &[Acknowledgement<'_>],
        settings: &ShareGroupSettings,
    ) -> impl Future<Output = Result<(), Refusal>> + Send + use<> {
        let applied = match self.shared(key) {
            Some(shared) => {
                let applied = shared.acknowledge(member, acknowledgements, settings, self.now());
                writes.add(&shared);
                applied.map_err(|error| {
                    let code = match error {
                        AcknowledgeError::State(_) => ResponseError::InvalidRecordState,
                        AcknowledgeError::Request(_) => ResponseError::InvalidRequest,
                    };
                    (code, error.to_string())
                })
            }
            None => {
                let error = ResponseError::UnknownTopicOrPartition;
                Err((error, error.to_string()))
            }
        };
        if applied.is_ok() {
            let counters = &self.acknowledged;
            (acknowledgements.iter()).for_each(|acknowledgement| counters.count(acknowledgement));
        }
        async move {
            let Some(written) = applied? else {
                return Ok(());
            };
            let result = written
                .await
                .unwrap_or(Err(ResponseError::UnknownServerError));
            result.map_err(|error| (error, error.to_string()))
        }
    }

    /// Write the changes of a partition, unless a write is in progress, which will be followed by them.
    pub(super) fn write_changes(self: &Arc<Self>, shared: &Arc<SharePartitionHandle>) {
        self.writes().add(shared);
    }

    async fn write(self: &Arc<Self>, shared: Arc<SharePartitionHandle>, mut update: StateUpdate) {
        let coordinator = &self.dependencies.coordinator;
        loop {
            let written = coordinator.write(shared.key.clone(), update).await;
            if let Err(error) = written
                && !error.is_retriable()
            {
                // The group or its offsets were deleted or reset, or another broker leads the partition.
                ottla_runtime::debug!(partition = %shared.key, %error, "the state of a shared partition is outdated");
                shared.close();
            }
            let result = written.map_err(|error| unavailable(&shared.key, error));
            let next = shared.written(result);
            self.write_dead_letters(&shared);
            match next {
                Some(next) => update = next,
                None => break,
            }
        }
        self.retire(&shared.key.group);
    }

    /// Write the dead letters of records that the group has given up, and archive the records afterwards.
    fn write_dead_letters(self: &Arc<Self>, shared: &Arc<SharePartitionHandle>) {
        let mut letters = shared.take_dead_letters();
        if letters.is_empty() {
            return;
        }
        let (this, shared) = (Arc::clone(self), Arc::clone(shared));
        let busy = self.dependencies.shutdown.busy();
        spawn::task(async move {
            while !letters.is_empty() && this.dead_letters.write(&shared, &letters).await {
                if shared.lock().partition.dead_letters_written(&letters) {
                    this.write_changes(&shared);
                }
                letters = shared.take_dead_letters();
            }
            this.retire(&shared.key.group);
            drop(busy);
        });
    }

    /// Close the session of a member and release its records.
    pub fn close_session(self: &Arc<Self>, member: &Member) {
        self.sessions.close(member);
        self.release(member);
    }

    /// Close the sessions of a connection that has ended.
    pub fn disconnected(self: &Arc<Self>, connection: u64) {
        for (member, _) in self.sessions.disconnected(connection) {
            self.release(&member);
        }
    }

    fn release(self: &Arc<Self>, member: &Member) {
        let settings = self.settings(&member.group);
        let mut writes = self.writes();
        for shared in self.group_partitions(&member.group) {
            if shared
                .lock()
                .partition
                .release(&member.id, &settings.limits)
            {
                writes.add(&shared);
            }
        }
        self.retire(&member.group);
    }

    /// Forget the partitions of a group without members.
    pub(super) fn retire(&self, group: &str) {
        if self.sessions.has_members(group) {
            return;
        }
        for shared in self.group_partitions(group) {
            let mut partitions = lock(&self.partitions);
            // A member that has come back meanwhile may use the partition.
            if !self.sessions.has_members(group) && shared.close_if_clean() {
                partitions.remove(&shared.key);
            }
        }
    }

    /// All partitions that are in memory.
    pub(super) fn all(&self) -> Vec<Arc<SharePartitionHandle>> {
        let partitions = lock(&self.partitions);
        let shared = partitions.values().filter_map(|slot| slot.get().cloned());
        shared.collect()
    }
}

/// The error for a client whose partition cannot be shared, because its state cannot be read or written. Clients stop for
/// most other errors, but after this one they look for the leader and try again.
fn unavailable(key: &SharePartitionKey, error: StateError) -> ResponseError {
    ottla_runtime::debug!(partition = %key, %error, "the state of a shared partition is not available");
    ResponseError::NotLeaderOrFollower
}

impl fmt::Debug for SharePartitionManager {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharePartitionManager")
            .field("sessions", &self.sessions.counts())
            .finish_non_exhaustive()
    }
}
