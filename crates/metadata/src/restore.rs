//! After a restore from a backup, producer ids and leader epochs continue above all that clients may remember.
//!
//! What was handed out after the backup is lost with the old data directory, and the same backup may be restored again.
//! So both are computed from the clock, which no restore sets back: 1,000 producer ids for each millisecond since 1970,
//! and one leader epoch for each second since 2020. Ids are never used up that fast. Epochs can be, by starts in quick
//! succession, so a start waits for the clock ([`leader_epoch_wait`]).
//!
//! A recovery of the quorum makes the same jump. If the cluster was also restored from backups, the next producer id says so
//! ([`ClusterRestore`]), because Kafka's metadata records have no other place for it.

use std::time::Duration;

use ottla_protocol::ids::{BrokerId, LeaderEpoch, ProducerId, Timestamp};

use crate::image::{MetadataImage, PartitionRegistration, TopicImage};
use crate::record::{MetadataRecord, ProducerIdsRecord};

const PRODUCER_IDS_PER_MS: i64 = 1000;
/// 2020-01-01, in ms.
const EPOCHS_SINCE: i64 = 1_577_836_800_000;
/// Leaves room for later epochs, whatever the clock says.
const MAX_LEADER_EPOCH: i64 = i32::MAX as i64 - (1 << 24);
/// Leader epochs that are further ahead of the clock mean that it was set back.
const MAX_EPOCHS_AHEAD: i64 = 5;
/// How many ids and epochs are skipped if the clock was set back.
const SKIPPED_IDS: i64 = 1 << 32;
const SKIPPED_EPOCHS: i64 = 10_000;
/// Schema ids count the seconds since 2020 until this time, 2026-12-01, and then grow faster. They last until 2042.
const FASTER_IDS_SINCE: i64 = 1_796_083_200_000;
pub const SCHEMA_IDS_PER_SECOND: i64 = 4;

/// The last three digits of the next producer id in a cluster that was restored from backups. Ids are allocated in blocks of
/// 1,000, so these digits stay until the next jump.
const CLUSTER_RESTORE_MARK: i64 = 999;
/// The producer ids of one second, which is less than the time between two restores.
const RECENT_IDS: i64 = 1000 * PRODUCER_IDS_PER_MS;

/// The restore of a whole cluster. Each node's backup is from its own moment, so coordinators and partitions may disagree on
/// the epoch, the sequences and the transactions of every producer id from before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterRestore {
    next_id: i64,
}

impl ClusterRestore {
    /// The restore, if the last recovery of this cluster's quorum was part of one.
    pub fn from_image(image: &MetadataImage) -> Option<Self> {
        Self::at(image.producer_ids.next_producer_id())
    }

    /// As [`Self::from_image`], for a cluster with this next producer id.
    pub fn at(ProducerId(next_id): ProducerId) -> Option<Self> {
        let is_marked = next_id >= EPOCHS_SINCE * PRODUCER_IDS_PER_MS
            && next_id % PRODUCER_IDS_PER_MS == CLUSTER_RESTORE_MARK;
        is_marked.then_some(Self { next_id })
    }

    /// True for every id from before the restore. It is also true for a later one once a million others have followed it.
    pub fn may_follow(self, id: ProducerId) -> bool {
        id.0 < self.next_id - RECENT_IDS
    }

    /// Whether the state of a producer id, which was last changed at `updated_at`, comes from a backup.
    pub fn has_restored(self, id: ProducerId, updated_at: Timestamp) -> bool {
        let is_before_any_jump = id.0 < EPOCHS_SINCE * PRODUCER_IDS_PER_MS;
        let restored_at = self.next_id / PRODUCER_IDS_PER_MS;
        is_before_any_jump || self.may_follow(id) && updated_at.0 < restored_at
    }
}

/// Whether this cluster has ever been restored: no other one gets to such producer ids.
pub fn was_restored(image: &MetadataImage) -> bool {
    image.producer_ids.next_producer_id().0 >= EPOCHS_SINCE * PRODUCER_IDS_PER_MS
}

/// Whether the last restore was less than `ms` ago. The next producer id tells its time, since it hardly grows.
pub fn was_restored_within(image: &MetadataImage, ms: i64, now: Timestamp) -> bool {
    let restored_at = image.producer_ids.next_producer_id().0 / PRODUCER_IDS_PER_MS;
    was_restored(image) && now.0.saturating_sub(restored_at) < ms
}

/// The highest schema id that can be given out at a time after a restore.
fn schema_id_at(ms: i64) -> i64 {
    let faster = ms.saturating_sub(FASTER_IDS_SINCE).max(0);
    let seconds = ms.min(FASTER_IDS_SINCE).saturating_sub(EPOCHS_SINCE) / 1000;
    seconds + faster / (1000 / SCHEMA_IDS_PER_SECOND)
}

/// The lowest id for a new schema. After a restore, ids follow the clock, as leader epochs do.
pub fn first_schema_id(image: &MetadataImage) -> i32 {
    let restored_at = image.producer_ids.next_producer_id().0 / PRODUCER_IDS_PER_MS;
    schema_id_at(restored_at).clamp(0, MAX_LEADER_EPOCH) as i32 + 1
}

/// How long a new schema has to wait until the clock has reached its id, so that the ids after the next restore are higher.
pub fn schema_id_wait(id: i32, now: Timestamp) -> Duration {
    let step = 1000 / SCHEMA_IDS_PER_SECOND;
    let mut waits = (0..=MAX_EPOCHS_AHEAD * 1000).step_by(step as usize / 10);
    let wait = waits.find(|ms| schema_id_at(now.0.saturating_add(*ms)) >= id.into());
    Duration::from_millis(wait.unwrap_or(0) as u64)
}

/// The time until `second` after 2020, if that comes soon.
fn wait_for_second(second: i32, now: Timestamp) -> Duration {
    match (EPOCHS_SINCE + i64::from(second) * 1000).saturating_sub(now.0) {
        ms if ms <= MAX_EPOCHS_AHEAD * 1000 => {
            Duration::from_millis(u64::try_from(ms).unwrap_or(0))
        }
        _ => Duration::ZERO,
    }
}

/// The records with which `broker`, which has just registered, continues after a restore.
pub fn records(image: &MetadataImage, broker: BrokerId, now: Timestamp) -> Vec<MetadataRecord> {
    jump(image, broker, next_id_after_jump(image, now), now)
}

/// As [`records`], for the quorum of a cluster whose nodes were restored from backups.
pub fn records_of_cluster(
    image: &MetadataImage,
    broker: BrokerId,
    now: Timestamp,
) -> Vec<MetadataRecord> {
    let next = next_id_after_jump(image, now);
    let marked = (next - next % PRODUCER_IDS_PER_MS).saturating_add(CLUSTER_RESTORE_MARK);
    jump(image, broker, marked, now)
}

fn next_id_after_jump(image: &MetadataImage, now: Timestamp) -> i64 {
    let next = image.producer_ids.next_producer_id().0;
    let by_time = now
        .0
        .clamp(EPOCHS_SINCE, i64::MAX / 2 / PRODUCER_IDS_PER_MS)
        * PRODUCER_IDS_PER_MS;
    if by_time > next {
        by_time
    } else {
        next.saturating_add(SKIPPED_IDS)
    }
}

fn jump(image: &MetadataImage, broker: BrokerId, next: i64, now: Timestamp) -> Vec<MetadataRecord> {
    let mut records = vec![next_producer_id(image, broker, ProducerId(next))];
    for topic in image.topics.iter() {
        records.extend(topic.partitions().map(|(index, old)| {
            let new = PartitionRegistration {
                leader_epoch: leader_epoch(old.leader_epoch, now),
                partition_epoch: old.partition_epoch.saturating_add(1),
                ..old.clone()
            };
            MetadataRecord::from(new.to_record(topic.id(), index))
        }));
    }
    records
}

/// The record that takes all producer ids below `next` for `broker`.
pub fn next_producer_id(
    image: &MetadataImage,
    broker: BrokerId,
    next: ProducerId,
) -> MetadataRecord {
    let registration = image.cluster.broker(broker);
    MetadataRecord::from(ProducerIdsRecord {
        broker_id: broker,
        broker_epoch: registration.map_or(-1, |registration| registration.epoch()),
        next_producer_id: next,
    })
}

/// How long a start has to wait until the clock has reached all leader epochs, so that those of the next restore are
/// higher. Zero, except in the first seconds after a restore.
pub fn leader_epoch_wait(image: &MetadataImage, now: Timestamp) -> Duration {
    if !was_restored(image) {
        return Duration::ZERO;
    }
    let highest = image.topics.iter().map(highest_epoch).max();
    wait_for_second(highest.map_or(0, |epoch| epoch.0), now)
}

/// The first leader epoch of partitions that are added to `topic`. Clients may remember partitions with these indexes
/// from before a restore.
pub fn first_leader_epoch(image: &MetadataImage, topic: &TopicImage) -> LeaderEpoch {
    match was_restored(image) {
        true => highest_epoch(topic),
        false => LeaderEpoch(0),
    }
}

fn highest_epoch(topic: &TopicImage) -> LeaderEpoch {
    let epochs = topic
        .partitions()
        .map(|(_, partition)| partition.leader_epoch);
    epochs.max().unwrap_or(LeaderEpoch(0))
}

/// The leader epoch after a restore, for a partition that is in epoch `old`.
fn leader_epoch(old: LeaderEpoch, now: Timestamp) -> LeaderEpoch {
    let old = i64::from(old.0);
    let by_time = (now.0.saturating_sub(EPOCHS_SINCE) / 1000 + 1).min(MAX_LEADER_EPOCH);
    let new = match old > by_time + MAX_EPOCHS_AHEAD {
        true => old + SKIPPED_EPOCHS,
        false => by_time.max(old),
    };
    LeaderEpoch(i32::try_from(new).unwrap_or(i32::MAX))
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::{PartitionIndex, TopicId};
    use ottla_protocol::testing::{Random, seeds};
    use uuid::Uuid;

    use super::*;
    use crate::record::TopicRecord;

    const NOW: i64 = 1_800_000_000_000;
    const NODE: BrokerId = BrokerId(1);
    const TOPIC: TopicId = TopicId(Uuid::from_u128(500));

    fn new_cluster() -> MetadataImage {
        let mut image = MetadataImage::default();
        let topic = TopicRecord {
            name: "t".to_owned(),
            topic_id: TOPIC,
        };
        image.replay(&topic.into()).unwrap();
        set_epoch(&mut image, 0);
        image
    }

    fn set_epoch(image: &mut MetadataImage, epoch: i32) {
        let partition = PartitionRegistration {
            leader_epoch: LeaderEpoch(epoch),
            ..PartitionRegistration::new(vec![NODE], Vec::new(), vec![NODE])
        };
        let record = partition.to_record(TOPIC, PartitionIndex(0));
        image.replay(&record.into()).unwrap();
    }

    /// The next producer id, and the leader epoch.
    fn state(image: &MetadataImage) -> (i64, i32) {
        let epoch = highest_epoch(image.topics.get(TOPIC).unwrap());
        (image.producer_ids.next_producer_id().0, epoch.0)
    }

    fn restore(image: &mut MetadataImage, now: i64) {
        for record in records(image, NODE, Timestamp(now)) {
            image.replay(&record).unwrap();
        }
    }

    #[test]
    fn no_sequence_of_backups_restarts_and_restores_repeats_an_id_or_an_epoch() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            let (mut image, mut now) = (new_cluster(), NOW);
            let mut backups = vec![image.clone()];
            for _ in 0..30 {
                let seen = state(&image);
                now += 2 + random.one_of(&[0, 0, 300, 1500]);
                let is_restore = random.chance(50);
                if is_restore {
                    image = backups[random.index(backups.len())].clone();
                }
                // Each start takes two epochs.
                let epoch = state(&image).1 + 2;
                set_epoch(&mut image, epoch);
                if is_restore {
                    restore(&mut image, now);
                }
                now += leader_epoch_wait(&image, Timestamp(now)).as_millis() as i64;
                let (id, epoch) = state(&image);
                assert!(id >= seen.0 && epoch > seen.1, "seed {seed}");
                let block = next_producer_id(&image, NODE, ProducerId(id + 1000));
                image.replay(&block).unwrap();
                backups.push(image.clone());
            }
        }
    }

    #[test]
    fn a_clock_that_was_set_back_neither_lowers_anything_nor_delays_the_start() {
        let mut image = new_cluster();
        assert!(!was_restored(&image));
        restore(&mut image, NOW);
        for now in [NOW - 3_600_000, 0] {
            let before = state(&image);
            restore(&mut image, now);
            assert_eq!(state(&image), (before.0 + SKIPPED_IDS, before.1 + 10_000));
            assert_eq!(leader_epoch_wait(&image, Timestamp(now)), Duration::ZERO);
        }
        assert!(was_restored(&image));
    }

    #[test]
    fn no_sequence_of_restores_repeats_a_schema_id() {
        for seed in seeds(50) {
            let mut random = Random(seed);
            let (mut now, mut highest) = (random.one_of(&[NOW, FASTER_IDS_SINCE - 9000]), 0);
            for _ in 0..10 {
                let mut image = new_cluster();
                now += random.one_of(&[1, 100, 3000]);
                restore(&mut image, now);
                let (first, restored_at) = (first_schema_id(&image), now);
                assert!(first > highest, "seed {seed}");
                highest = first + random.one_of(&[0, 1, 39]);
                for id in first..=highest {
                    now += schema_id_wait(id, Timestamp(now)).as_millis() as i64;
                }
                let is_quick = now - restored_at <= 10_025;
                assert!(is_quick || restored_at < FASTER_IDS_SINCE, "seed {seed}");
            }
        }
    }

    #[test]
    fn the_restore_of_a_cluster_tells_restored_producers_from_later_ones() {
        let mut image = new_cluster();
        restore(&mut image, NOW);
        assert_eq!(ClusterRestore::from_image(&image), None, "only a recovery");
        let earlier = ProducerId(state(&image).0);
        let restored_at = NOW + 5000;
        for record in records_of_cluster(&image, NODE, Timestamp(restored_at)) {
            image.replay(&record).unwrap();
        }
        let later = ProducerId(state(&image).0);
        for blocks in [0, 1, 5000] {
            let next = next_producer_id(&image, NODE, ProducerId(later.0 + 1000 * blocks));
            image.replay(&next).unwrap();
            let restore = ClusterRestore::from_image(&image).unwrap();
            assert!(restore.has_restored(ProducerId(7), Timestamp(i64::MAX)));
            assert!(restore.has_restored(earlier, Timestamp(NOW + 1000)));
            assert!(!restore.has_restored(later, Timestamp(restored_at + blocks)));
        }
        restore(&mut image, NOW + 60_000);
        assert_eq!(ClusterRestore::from_image(&image), None);
    }

    #[test]
    fn the_time_of_the_last_restore_is_known() {
        let mut image = new_cluster();
        assert!(!was_restored_within(&image, i64::MAX, Timestamp(NOW)));
        restore(&mut image, NOW);
        let within = |later| was_restored_within(&image, 1000, Timestamp(NOW + later));
        assert_eq!([0, 999, 1000].map(within), [true, true, false]);
    }
}
