//! The limit on the producer ids that the partitions of a broker remember.
//!
//! Each partition keeps the last batches of every idempotent producer for `producer.id.expiration.ms`, so an application
//! that starts a producer for each record fills the memory within a day. While there are few, every batch counts as a new
//! producer, and no log is looked at. When that estimate gets near the limit, the producers are counted.
//!
//! Super users may exceed the limit by a sixteenth, so that an operator can still write, and restore a topic.

use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_config::state_budget::{StateKind, Urgency};
use ottla_partition::Partition;
use ottla_partition::manager::PartitionManager;
use ottla_protocol::ids::ProducerId;
use ottla_runtime::computation;
use ottla_storage::lock::lock;
use ottla_telemetry::LimitUsage;
use ottla_telemetry::memory_limit::{Claimant, LimitReached, MemoryLimit};
use ottla_telemetry::striped::Advance;

use super::Broker;
use crate::request::RequestContext;

/// The memory of one producer in one partition with five batches, in a hash table that has just doubled, bytes.
pub(crate) const PRODUCER_BYTES: usize = 320;
/// While producers are refused, they are counted again after this time, because some may have expired.
const RECOUNT_INTERVAL: Duration = Duration::from_secs(5);
/// Number of producers that are remembered as known to a partition.
const RECENT: usize = 4096;
/// A thread raises the estimate for its next batches as well, by the limit divided by this.
const ADVANCES: usize = 4096;

/// Counts the producers of all partitions.
#[derive(Debug)]
pub struct ProducerLimit {
    memory: Arc<MemoryLimit>,
    /// How many producers there is room for. That changes with the other state, if the node has a budget.
    max: AtomicUsize,
    /// There are no more producers than this, besides those that came by replication since the last count.
    estimate: AtomicUsize,
    /// The batches that are already in the estimate, while that is not exact.
    advance: Advance,
    /// Whether only batches of new producers raise the estimate.
    is_exact: AtomicBool,
    /// When they were last counted; `None` before the first time.
    counted: Mutex<Option<Duration>>,
    /// Hashes of partition and producer that were found since the last count, so that their next batches need not lock
    /// the log for that.
    recent: OnceLock<Box<[AtomicU64]>>,
}

impl ProducerLimit {
    pub fn new(config: &BrokerConfig) -> Self {
        let memory = MemoryLimit::measured_within(
            config.budget_share(StateKind::ProducerIds),
            "producer ids",
            "ottla.producer.ids.memory.bytes",
            config.transactions.ottla_producer_ids_memory_bytes,
        );
        let max = capacity(&memory) / PRODUCER_BYTES;
        Self {
            memory,
            max: AtomicUsize::new(max),
            // The logs that were loaded are counted with the first batch.
            estimate: AtomicUsize::new(max),
            advance: Advance::default(),
            is_exact: AtomicBool::new(false),
            counted: Mutex::default(),
            recent: OnceLock::new(),
        }
    }

    fn max(&self) -> usize {
        self.max.load(Ordering::Relaxed)
    }

    /// Follow the room that the other kinds of state leave.
    pub(crate) fn follow_budget(&self) {
        (self.max).store(capacity(&self.memory) / PRODUCER_BYTES, Ordering::Relaxed);
    }

    /// Whether there is room for a batch. `is_known` tells whether its partition has the producer, `count` how many all
    /// partitions have.
    fn admits(
        &self,
        now: impl FnOnce() -> Duration,
        is_known: impl Fn() -> bool,
        count: impl FnOnce() -> usize,
    ) -> bool {
        let is_exact = self.is_exact.load(Ordering::Relaxed);
        if !is_exact && self.is_far_from_limit() {
            return true;
        }
        if is_exact && (is_known() || self.take()) {
            return true;
        }
        let mut counted = match self.counted.try_lock() {
            Ok(counted) => counted,
            // Another thread counts. The last time it found plenty of room.
            Err(_) if !is_exact => return true,
            // The estimate includes producers that have expired, so it is no reason for a refusal.
            Err(_) => computation::run_long(|| lock(&self.counted)),
        };
        let now = now();
        if !is_exact || counted.is_none_or(|at| now >= at + RECOUNT_INTERVAL) {
            let producers = count();
            for slot in self.recent.get().into_iter().flatten() {
                slot.store(0, Ordering::Relaxed);
            }
            self.advance.clear();
            self.estimate.store(producers, Ordering::Relaxed);
            (self.is_exact).store(producers > self.max() / 2, Ordering::Relaxed);
            *counted = Some(now);
        }
        is_known() || self.take()
    }

    /// Count a batch as a new producer. False if the estimate is so high that the producers have to be counted.
    fn is_far_from_limit(&self) -> bool {
        if self.advance.spend(1) {
            return true;
        }
        let advance = self.max() / ADVANCES;
        let is_far = self.estimate.fetch_add(1 + advance, Ordering::Relaxed) < self.max() / 4 * 3;
        if is_far {
            self.advance.add(advance as u64);
        }
        is_far
    }

    /// Whether the producer `id` is known to the partition at the address `partition`; `look_up` tells if it is not among
    /// the recent ones. One that has expired since is admitted until the next count.
    fn is_known(&self, partition: usize, id: ProducerId, look_up: impl FnOnce() -> bool) -> bool {
        const MIX: u64 = 0x9e37_79b9_7f4a_7c15;
        let hash = ((partition as u64).wrapping_mul(MIX) ^ id.0 as u64).wrapping_mul(MIX);
        let slots = (self.recent).get_or_init(|| (0..RECENT).map(|_| AtomicU64::new(0)).collect());
        let slot = &slots[(hash >> 32) as usize % RECENT];
        if hash != 0 && slot.load(Ordering::Relaxed) == hash {
            return true;
        }
        let is_known = look_up();
        if is_known {
            slot.store(hash, Ordering::Relaxed);
        }
        is_known
    }

    /// Tells how much of the limit a number of producers take.
    pub fn usage_of(&self) -> impl Fn(usize) -> LimitUsage + Send + use<> {
        let capacity = capacity(&self.memory);
        move |producers| LimitUsage {
            used: producers * PRODUCER_BYTES,
            capacity,
        }
    }

    /// The error that producers have got lately, if any.
    pub fn recent_refusal(&self) -> Option<String> {
        self.memory.recent_refusal()
    }

    /// Count a new producer, if there is room for it.
    fn take(&self) -> bool {
        self.take_below(self.max())
    }

    /// The same for a producer of a super user, after [`Self::admits`] has found no room.
    fn take_reserved(&self) -> bool {
        self.take_below(self.max() + self.max().div_ceil(16))
    }

    fn take_below(&self, max: usize) -> bool {
        let next = |producers| (producers < max).then_some(producers + 1);
        let taken = (self.estimate).try_update(Ordering::Relaxed, Ordering::Relaxed, next);
        taken.is_ok()
    }
}

/// The bytes that producers may use.
fn capacity(memory: &MemoryLimit) -> usize {
    memory.max().min(memory.left_by_others(Urgency::New))
}

impl Broker {
    /// Check that the partition may remember the producer of a batch.
    ///
    /// # Errors
    /// The producer is new to the partition, and there are too many. This is logged.
    #[inline]
    pub fn admit_producer(
        &self,
        partition: &Partition,
        id: ProducerId,
        context: &RequestContext<'_>,
    ) -> Result<(), LimitReached> {
        let limit = &self.parts().producer_limit;
        let now = || self.clock.monotonic();
        let count = || computation::run_long(|| count_producers(self.partitions()));
        let address = std::ptr::from_ref(partition).addr();
        let is_known = || limit.is_known(address, id, || partition.has_producer(id));
        let is_super_user = || {
            self.config
                .security
                .has_super_user(context.connection.user())
        };
        match id.0 < 0
            || limit.admits(now, is_known, count)
            || is_super_user() && limit.take_reserved()
        {
            true => Ok(()),
            false => {
                // For the log line.
                let mut used = limit.memory.reservation();
                used.set(limit.estimate.load(Ordering::Relaxed) * PRODUCER_BYTES);
                Err(limit
                    .memory
                    .refuse(Claimant::New, &partition.id.to_string()))
            }
        }
    }
}

/// The number of producers that all partitions remember. It takes the lock of each log.
pub fn count_producers(partitions: &PartitionManager) -> usize {
    let topics = partitions.topics();
    let partitions = topics.iter().flat_map(|topic| topic.partitions());
    partitions.map(|partition| partition.producer_count()).sum()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn limit(producers: usize) -> ProducerLimit {
        let mut config = BrokerConfig::default();
        config.transactions.ottla_producer_ids_memory_bytes = (producers * PRODUCER_BYTES) as i64;
        ProducerLimit::new(&config)
    }

    #[test]
    fn producers_get_the_room_that_other_state_leaves() {
        let config = BrokerConfig::with_overrides([("ottla.memory.bytes", "1GiB")]).unwrap();
        let limit = ProducerLimit::new(&config);
        let admits =
            |seconds| limit.admits(|| Duration::from_secs(seconds), || false, || 1_800_000);
        assert!(admits(0));
        let offsets = config.budget_share(StateKind::GroupOffsets).unwrap();
        for (bytes, has_room) in [(100 << 20, false), (0, true)] {
            offsets.set(bytes);
            limit.follow_budget();
            assert_eq!(admits(1), has_room);
        }
    }

    #[test]
    fn known_producers_go_on_and_new_ones_wait_until_others_expire() {
        let (limit, producers) = (limit(100), Cell::new(10));
        let admits = |seconds, is_known: bool| {
            let now = || Duration::from_secs(seconds);
            let is_admitted = limit.admits(now, || is_known, || producers.get());
            producers.set(producers.get() + usize::from(is_admitted && !is_known));
            is_admitted
        };
        for _ in 0..1_000 {
            admits(0, false);
            assert!(admits(0, true));
        }
        assert_eq!(producers.get(), 100);
        producers.set(99);
        assert!(!admits(4, false));
        assert!(admits(5, false) && !admits(5, false));
    }

    #[test]
    fn nobody_is_refused_while_expired_producers_are_counted_out() {
        let limit = limit(100);
        let at = |seconds| move || Duration::from_secs(seconds);
        assert!(limit.admits(at(0), || false, || 99));
        let (counting, is_counting) = std::sync::mpsc::channel();
        let count = move || {
            counting.send(()).unwrap();
            std::thread::sleep(Duration::from_millis(50));
            60
        };
        std::thread::scope(|scope| {
            scope.spawn(|| assert!(limit.admits(at(600), || false, count)));
            is_counting.recv().unwrap();
            assert!(limit.admits(at(600), || false, || 60));
        });
    }

    #[test]
    fn super_users_have_a_sixteenth_more() {
        let limit = limit(160);
        assert!(!limit.admits(Duration::default, || false, || 160));
        assert_eq!((0..50).filter(|_| limit.take_reserved()).count(), 10);
    }

    #[test]
    fn few_producers_are_rarely_looked_up() {
        let (limit, lookups) = (limit(1_000), Cell::new(0));
        let is_known = || lookups.replace(lookups.get() + 1) < usize::MAX;
        assert!((0..7_000).all(|_| limit.admits(Duration::default, is_known, || 10)));
        assert_eq!(lookups.get(), 10);
    }

    #[test]
    fn loaded_producers_beyond_the_limit_go_on() {
        let limit = limit(100);
        let admits = |is_known| limit.admits(Duration::default, || is_known, || 500);
        assert!(admits(true) && !admits(false) && admits(true));
    }

    #[test]
    fn a_known_producer_is_looked_up_once_until_the_next_count() {
        let limit = limit(100);
        assert!(!limit.is_known(64, ProducerId(1), || false));
        assert!(limit.is_known(64, ProducerId(1), || true));
        assert!(limit.is_known(64, ProducerId(1), || false));
        assert!(!limit.is_known(64, ProducerId(2), || false));
        assert!(!limit.is_known(128, ProducerId(1), || false));
        assert!(limit.admits(|| Duration::ZERO, || false, || 10));
        assert!(!limit.is_known(64, ProducerId(1), || false));
    }
}
