//! Keeps a producer's first batch in a partition from being overtaken (KAFKA-15591).
//!
//! A log accepts any sequence from a producer that it does not know, because it may have forgotten that producer. If
//! the first batch is refused, as it is just before a new partition is ready, the second one is already on its way and
//! would take its place. The first could then never be written, and librdkafka would report it as delivered. So such a
//! batch is refused if there is evidence of an earlier one:
//!
//! | Evidence | Answer |
//! |---|---|
//! | An earlier batch was refused here, and has not come again. | NOT_ENOUGH_REPLICAS, which all clients retry |
//! | The sequence is not 0, the log has never had a record, and the producer is new. | OUT_OF_ORDER_SEQUENCE_NUMBER |
//!
//! Apache Kafka 4.5 has the second rule, for all producers. But a producer continues its sequence when its topic is
//! created anew, restored or promoted, and that error is fatal for librdkafka. A producer is *new* if it cannot have
//! such a past: this cluster gave it its id after this broker started, and after the topic was last deleted or
//! promoted.
//!
//! A log that knows the producer notices the gap itself. But after OUT_OF_ORDER_SEQUENCE_NUMBER, librdkafka raises its
//! epoch, and sends the unacknowledged batches of all its partitions again under new numbers. Those that are stored
//! already are then written twice. So a batch behind a refused one gets NOT_ENOUGH_REPLICAS there as well.

use std::collections::HashMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, Weak};

use ottla_config::mirror_topic;
use ottla_metadata::cache::MetadataCache;
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::producer_id_manager::ProducerIdManager;
use ottla_metadata::service::MetadataService;
use ottla_partition::Partition;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{Offset, ProducerId, Sequence, Timestamp};
use ottla_protocol::record::BatchHeader;
use ottla_storage::lock::lock;

/// How many batches for one partition a producer may have on their way.
const MAX_IN_FLIGHT: u8 = 5;
/// How long after a refusal the batches behind it can arrive, ms.
const REFUSAL_KEPT_MS: i64 = 30_000;
/// How many refusals, and how many replaced topics, are remembered at least. At most twice as many refusals are.
const MAX_REMEMBERED: usize = 10_000;

/// Why a batch must not be the first of its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Overtaking {
    /// An earlier batch was refused.
    BehindRefused,
    /// The producer is new, so it has begun with sequence 0.
    NotFirst,
}

/// What the broker knows about batches that producers have yet to repeat.
#[derive(Debug)]
pub struct FirstBatches {
    hasher: RandomState,
    refusals: Mutex<Refusals>,
    /// When the last refusal is forgotten. After that, batches need no lock.
    refusals_until: AtomicI64,
    new_ids: Mutex<NewIds>,
    metadata: Arc<MetadataCache>,
    /// Weak, because it has a client of the controller, which owns its publishers.
    producer_ids: Weak<ProducerIdManager>,
}

impl FirstBatches {
    /// `image` is the one with which the broker starts. `metadata` gets it later.
    pub fn new(metadata: &MetadataService, image: &MetadataImage) -> Self {
        let since_start = Unissued {
            own_block: 0..0,
            next_block: image.producer_ids.next_producer_id(),
        };
        Self {
            hasher: RandomState::new(),
            refusals: Mutex::default(),
            refusals_until: AtomicI64::new(i64::MIN),
            new_ids: Mutex::new(NewIds {
                of_replaced: HashMap::new(),
                of_others: since_start,
            }),
            metadata: Arc::clone(&metadata.cache),
            producer_ids: Arc::downgrade(&metadata.producer_ids),
        }
    }

    /// Note that a batch was refused. `place` is its topic and partition, as the request names them.
    pub fn refused(
        &self,
        place: impl Hash,
        batch: &BatchHeader,
        error: ResponseError,
        now: Timestamp,
    ) {
        if batch.producer_id().0 >= 0 && comes_again(error) {
            let until = self.keep_from(now);
            lock(&self.refusals).add(self.key(place, batch), batch.base_sequence(), until);
        }
    }

    /// Note that a batch was refused only because it is behind a refused one.
    pub fn held_back(&self, place: impl Hash, batch: &BatchHeader, now: Timestamp) {
        let until = self.keep_from(now);
        lock(&self.refusals).extend(self.key(place, batch), batch.base_sequence(), until);
    }

    /// When a refusal at `now` is forgotten.
    fn keep_from(&self, now: Timestamp) -> Timestamp {
        let until = now.0.saturating_add(REFUSAL_KEPT_MS);
        self.refusals_until.store(until, Ordering::Relaxed);
        Timestamp(until)
    }

    /// Whether the producer has sent this batch before it knew that an earlier one was refused.
    #[inline]
    pub fn is_behind(&self, place: impl Hash, batch: &BatchHeader, now: Timestamp) -> bool {
        now.0 < self.refusals_until.load(Ordering::Relaxed)
            && lock(&self.refusals).is_behind(self.key(place, batch), batch.base_sequence(), now)
    }

    /// Check a batch before it is appended to `partition`, which its request names as `place`.
    #[inline]
    pub fn check(
        &self,
        place: impl Hash,
        batch: &BatchHeader,
        partition: &Partition,
        now: Timestamp,
    ) -> Result<(), Overtaking> {
        let (id, sequence) = (batch.producer_id(), batch.base_sequence());
        if id.0 < 0 {
            return Ok(());
        }
        let is_behind = self.is_behind(place, batch, now);
        // A mirror refuses all batches, and says why.
        if is_behind && !partition.is_mirror() && !partition.has_producer(id) {
            return Err(Overtaking::BehindRefused);
        }
        let is_not_first = sequence > Sequence(0)
            && partition.reader().log_end_offset() == Offset(0)
            && !partition.is_mirror()
            && self.is_new(id, &partition.id.topic);
        match is_not_first {
            true => Err(Overtaking::NotFirst),
            false => Ok(()),
        }
    }

    fn key(&self, place: impl Hash, batch: &BatchHeader) -> u64 {
        let producer = (batch.producer_id().0, batch.producer_epoch().0);
        self.hasher.hash_one((place, producer))
    }

    fn is_new(&self, id: ProducerId, topic: &str) -> bool {
        // An id that has not been given out is from another cluster, or from an earlier life of this one.
        !self.unissued(&self.metadata.load()).contains(id)
            && lock(&self.new_ids).contains(self.hasher.hash_one(topic), id)
    }

    fn unissued(&self, image: &MetadataImage) -> Unissued {
        Unissued {
            own_block: self.producer_ids.upgrade().map_or(0..0, |ids| ids.unused()),
            next_block: image.producer_ids.next_producer_id(),
        }
    }
}

/// Notes the topics whose running producers may continue in an empty log.
impl MetadataPublisher for FirstBatches {
    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let deleted = delta.deleted_topics().map(|topic| &**topic.name());
        let was_mirror = |resource: &&ConfigResource| {
            resource.resource_type == ConfigResourceType::TOPIC
                && (delta.previous().configs.get(resource)).contains_key(mirror_topic::SOURCE)
        };
        let mirrors = delta.changed_configs().iter().filter(was_mirror);
        let mirrors = mirrors.map(|topic| topic.name.as_str());
        for topic in deleted.chain(mirrors) {
            lock(&self.new_ids).replace(self.hasher.hash_one(topic), self.unissued(image));
        }
    }
}

/// Whether a producer repeats a batch after this error. A partition itself remembers the batches that it has refused
/// because of their transaction coordinator (`partition::verification`).
fn comes_again(error: ResponseError) -> bool {
    matches!(
        error,
        ResponseError::UnknownTopicOrPartition
            | ResponseError::UnknownTopicId
            | ResponseError::NotLeaderOrFollower
            | ResponseError::LeaderNotAvailable
            | ResponseError::NotEnoughReplicas
            | ResponseError::KafkaStorageError
    )
}

/// Refused batches by the hash of producer and partition. The older generation goes when the newer one is full.
#[derive(Debug, Default)]
struct Refusals {
    newer: HashMap<u64, Run>,
    older: HashMap<u64, Run>,
}

/// A refused batch, and those with rising sequences that were held back behind it. A producer repeats its batches in
/// order, so one that does not continue the run is the earliest that it has.
#[derive(Clone, Copy, Debug)]
struct Run {
    last: Sequence,
    batches: u8,
    until: Timestamp,
}

impl Refusals {
    /// Begin a new run. An earlier one may be left from batches that went to another leader.
    fn add(&mut self, key: u64, last: Sequence, until: Timestamp) {
        self.take(key);
        self.extend(key, last, until);
    }

    fn extend(&mut self, key: u64, last: Sequence, until: Timestamp) {
        let earlier = self.take(key);
        if self.newer.len() >= MAX_REMEMBERED {
            self.older = std::mem::take(&mut self.newer);
        }
        let run = Run {
            last,
            batches: earlier.map_or(1, |run| run.batches.saturating_add(1)),
            until,
        };
        self.newer.insert(key, run);
    }

    /// Whether a batch was sent before its producer knew of a refusal. Any other batch ends the run.
    fn is_behind(&mut self, key: u64, sequence: Sequence, now: Timestamp) -> bool {
        let run = self.newer.get(&key).or_else(|| self.older.get(&key));
        let is_behind = run.is_some_and(|run| {
            run.last < sequence && run.batches < MAX_IN_FLIGHT && now < run.until
        });
        if !is_behind {
            self.take(key);
        }
        is_behind
    }

    fn take(&mut self, key: u64) -> Option<Run> {
        self.newer.remove(&key).or_else(|| self.older.remove(&key))
    }
}

/// Producer ids that no producer had at some time. The blocks that other brokers had then are not among them.
#[derive(Clone, Debug)]
struct Unissued {
    own_block: Range<i64>,
    next_block: ProducerId,
}

impl Unissued {
    fn contains(&self, id: ProducerId) -> bool {
        id.0 >= self.next_block.0 || self.own_block.contains(&id.0)
    }
}

/// The ids of new producers.
#[derive(Debug)]
struct NewIds {
    /// For topics that were deleted or promoted, by the hash of their name.
    of_replaced: HashMap<u64, Unissued>,
    of_others: Unissued,
}

impl NewIds {
    fn contains(&self, topic: u64, id: ProducerId) -> bool {
        let ids = self.of_replaced.get(&topic);
        ids.unwrap_or(&self.of_others).contains(id)
    }

    fn replace(&mut self, topic: u64, unissued: Unissued) {
        if self.of_replaced.len() < MAX_REMEMBERED {
            self.of_replaced.insert(topic, unissued);
        } else {
            // As if all topics had been replaced.
            self.of_replaced.clear();
            self.of_others = unissued;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(0);
    const UNTIL: Timestamp = Timestamp(10);

    /// Whether the batch is held back, which is a refusal as well.
    fn holds(refusals: &mut Refusals, sequence: i32) -> bool {
        let is_behind = refusals.is_behind(1, Sequence(sequence), NOW);
        if is_behind {
            refusals.extend(1, Sequence(sequence), UNTIL);
        }
        is_behind
    }

    #[test]
    fn a_refusal_whose_batch_went_elsewhere_costs_one_retry() {
        let mut refusals = Refusals::default();
        refusals.add(1, Sequence(0), UNTIL);
        let held = [7, 8, 7, 8].map(|sequence| holds(&mut refusals, sequence));
        assert_eq!(held, [true, true, false, false]);
    }

    #[test]
    fn a_producer_that_repeats_nothing_is_not_held_back_for_long() {
        let mut refusals = Refusals::default();
        refusals.add(1, Sequence(0), UNTIL);
        let held = [1, 2, 3, 4, 5].map(|sequence| holds(&mut refusals, sequence));
        assert_eq!(held, [true, true, true, true, false]);
        refusals.add(1, Sequence(0), UNTIL);
        assert!(!refusals.is_behind(1, Sequence(1), UNTIL));
    }

    #[test]
    fn earlier_refusals_do_not_shorten_the_run_behind_a_new_one() {
        let mut refusals = Refusals::default();
        for sequence in [0, 1, 2, 3, 4, 50] {
            refusals.add(1, Sequence(sequence), UNTIL);
        }
        let held = [51, 52, 53, 54, 50].map(|sequence| holds(&mut refusals, sequence));
        assert_eq!(held, [true, true, true, true, false]);
    }

    #[test]
    fn the_oldest_refusals_are_forgotten() {
        let mut refusals = Refusals::default();
        let last = 2 * MAX_REMEMBERED as u64;
        (0..=last).for_each(|key| refusals.add(key, Sequence(0), UNTIL));
        let known = [0, last / 2, last].map(|key| refusals.is_behind(key, Sequence(1), NOW));
        assert_eq!(known, [false, true, true]);
    }

    #[test]
    fn no_old_producer_becomes_new_when_replaced_topics_are_forgotten() {
        let from = |first| Unissued {
            own_block: first..1000,
            next_block: ProducerId(2000),
        };
        let mut ids = NewIds {
            of_replaced: HashMap::new(),
            of_others: from(0),
        };
        ids.replace(0, from(5));
        assert!(ids.contains(1, ProducerId(4)));
        for replaced in 1..=MAX_REMEMBERED as u64 {
            ids.replace(replaced, from(5));
            let are_new = [4, 5, 1000, 2000].map(|id| ids.contains(0, ProducerId(id)));
            assert_eq!(are_new, [false, true, false, true]);
        }
        assert!(ids.of_replaced.is_empty());
    }
}
