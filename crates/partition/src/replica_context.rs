//! What the replicated partitions of a broker share: the brokers of the cluster, the replication quotas, and the queue
//! through which they ask for fetches and for changes of the ISR.

use std::cmp::Ordering::{Equal, Greater, Less};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_config::QuotaSettings;
use ottla_metadata::image::ClusterImage;
use ottla_protocol::ids::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, TopicPartition,
};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_storage::lock::lock;
use ottla_telemetry::sample::ReplicationSample;
use tokio::sync::mpsc;

use crate::Partition;
use crate::leader_state::IsrProposal;
use crate::quota::ReplicationQuota;
use crate::slow_brokers::SlowBrokers;
use crate::throttling::ReplicationQuotas;

type CorruptFetches = BTreeMap<(TopicId, PartitionIndex), Offset>;

/// What all partitions with several replicas need.
#[derive(Debug)]
pub struct ReplicaContext {
    broker: BrokerId,
    /// `replica.lag.time.max.ms`
    pub(super) max_lag: Duration,
    clock: Arc<dyn Clock>,
    cluster: ArcSwap<ClusterImage>,
    events: mpsc::UnboundedSender<ReplicaEvent>,
    /// Limits on the bandwidth of replication.
    pub quotas: ReplicationQuotas,
    /// `ottla.heal.bytes.per.second`
    pub(super) healing_quota: ReplicationQuota,
    isr_shrinks: AtomicU64,
    isr_expands: AtomicU64,
    failed_isr_updates: AtomicU64,
    /// The replicas that are damaged, or may be.
    suspects: Mutex<BTreeSet<TopicPartition>>,
    /// Where leaders have sent corrupt batches, until they are told.
    corrupt_fetches: Mutex<CorruptFetches>,
    pub mended_segments: AtomicU64,
    pub slow_brokers: SlowBrokers,
    /// This broker's setting and all controllers allow commits by a majority of the disks.
    has_majority_commits: AtomicBool,
    /// How often the leader of a replica on this broker was seen to delete records.
    pub deletions: AtomicU64,
    /// A replica may be one that cannot be written.
    needs_check: AtomicBool,
    /// The count of failures in the data directories at the last check.
    checked_failures: AtomicU64,
}

/// What the partitions want from other brokers.
#[derive(Debug)]
pub enum ReplicaEvent {
    /// This broker follows a leader from now on, in a new leader epoch. There may be no leader.
    Follow {
        /// The partition.
        partition: Arc<Partition>,
        /// The leader, if any.
        leader: Option<BrokerId>,
        /// The leader epoch.
        leader_epoch: LeaderEpoch,
    },
    /// This broker is no longer a follower.
    StopFollowing(Arc<Partition>),
    /// The controller shall change the ISR.
    AlterPartition(Arc<Partition>, IsrProposal),
}

/// For partitions without other replicas.
pub(super) static ALONE: LazyLock<ReplicaContext> = LazyLock::new(|| {
    let clock = Arc::new(SystemClock);
    let quotas = QuotaSettings::default();
    ReplicaContext::new(BrokerId(-1), Duration::ZERO, &quotas, clock).0
});

impl ReplicaContext {
    /// The context of `broker`, and the events of its partitions. `max_lag` is `replica.lag.time.max.ms`.
    pub fn new(
        broker: BrokerId,
        max_lag: Duration,
        quotas: &QuotaSettings,
        clock: Arc<dyn Clock>,
    ) -> (Self, mpsc::UnboundedReceiver<ReplicaEvent>) {
        let (events, received) = mpsc::unbounded_channel();
        let context = Self {
            broker,
            max_lag,
            clock,
            cluster: ArcSwap::default(),
            events,
            quotas: ReplicationQuotas::new(quotas),
            healing_quota: ReplicationQuota::new(quotas),
            isr_shrinks: AtomicU64::new(0),
            isr_expands: AtomicU64::new(0),
            failed_isr_updates: AtomicU64::new(0),
            suspects: Mutex::default(),
            corrupt_fetches: Mutex::default(),
            mended_segments: AtomicU64::new(0),
            slow_brokers: SlowBrokers::default(),
            has_majority_commits: AtomicBool::new(false),
            deletions: AtomicU64::new(0),
            needs_check: AtomicBool::new(true),
            checked_failures: AtomicU64::new(0),
        };
        (context, received)
    }

    /// The brokers of the cluster have changed.
    pub(super) fn set_cluster(&self, cluster: &ClusterImage) {
        self.cluster.store(Arc::new(cluster.clone()));
    }

    pub(super) fn has_majority_commits(&self) -> bool {
        self.has_majority_commits.load(Ordering::Acquire)
    }

    /// True if that is a change.
    pub(super) fn set_majority_commits(&self, are_allowed: bool) -> bool {
        self.has_majority_commits
            .swap(are_allowed, Ordering::AcqRel)
            != are_allowed
    }

    /// This broker.
    pub(super) fn broker(&self) -> BrokerId {
        self.broker
    }

    /// The brokers of the cluster.
    pub(super) fn cluster(&self) -> arc_swap::Guard<Arc<ClusterImage>> {
        self.cluster.load()
    }

    pub(super) fn now(&self) -> Duration {
        self.clock.monotonic()
    }

    pub(super) fn wall_time(&self) -> Timestamp {
        self.clock.now()
    }

    /// The number of changes of ISRs so far.
    pub(super) fn isr_updates(&self) -> ReplicationSample {
        ReplicationSample {
            isr_shrinks: self.isr_shrinks.load(Ordering::Relaxed),
            isr_expands: self.isr_expands.load(Ordering::Relaxed),
            failed_isr_updates: self.failed_isr_updates.load(Ordering::Relaxed),
            max_lag: 0,
            leader_byte_rate: self.quotas.leader.byte_rate(self.now()),
            follower_byte_rate: self.quotas.follower.byte_rate(self.now()),
        }
    }

    pub(super) fn count_failed_isr_update(&self) {
        self.failed_isr_updates.fetch_add(1, Ordering::Relaxed);
    }

    /// Count what became of a proposed change of an ISR.
    pub(super) fn count_isr_update(&self, before: usize, after: usize) {
        let counter = match after.cmp(&before) {
            Less => &self.isr_shrinks,
            Greater => &self.isr_expands,
            Equal => return,
        };
        counter.fetch_add(1, Ordering::Relaxed);
    }

    /// Have the next periodic check look at all replicas. Call this after the change that it has to see.
    pub(super) fn request_check(&self) {
        self.needs_check.store(true, Ordering::Release);
    }

    /// Whether a check was requested, or the count of `failures` has changed, since the last call.
    pub(super) fn take_check(&self, failures: u64) -> bool {
        let has_failed = self.checked_failures.swap(failures, Ordering::Relaxed) != failures;
        self.needs_check.swap(false, Ordering::AcqRel) || has_failed
    }

    pub(super) fn add_suspect(&self, partition: &TopicPartition) {
        lock(&self.suspects).insert(partition.clone());
    }

    /// The replicas that are damaged, or may be.
    pub fn suspects(&self) -> Vec<TopicPartition> {
        lock(&self.suspects).iter().cloned().collect()
    }

    /// Remove a replica from the suspects, unless it still is one.
    pub fn clear_suspect(&self, partition: &TopicPartition, is_suspect: impl FnOnce() -> bool) {
        let mut suspects = lock(&self.suspects);
        if !is_suspect() {
            suspects.remove(partition);
        }
    }

    /// Note that the leader of a partition has sent a corrupt batch for `offset`.
    pub fn note_corrupt_fetch(&self, partition: &Partition, offset: Offset) {
        lock(&self.corrupt_fetches).insert((partition.topic_id, partition.id.partition), offset);
    }

    pub fn take_corrupt_fetches(&self) -> CorruptFetches {
        std::mem::take(&mut lock(&self.corrupt_fetches))
    }

    pub(super) fn send(&self, event: ReplicaEvent) {
        // Nobody listens when the broker stops.
        let _ = self.events.send(event);
    }

    /// Note that the log start offset of a leader may have risen.
    pub(super) fn count_deletion(&self) {
        self.deletions.fetch_add(1, Ordering::Release);
    }
}
