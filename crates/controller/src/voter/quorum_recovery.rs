//! Reverts uncommitted changes that would cost a partition its only copy after `ottla quorum recover`.
//!
//! A recovery commits the survivor's whole Raft log, because the lost voters may have acknowledged any of it. But its last
//! entry may never have had a majority. That is the usual case if the survivor led the quorum: it proposes its own shutdown
//! when the operator stops it. Such an entry takes replicas out of the ISR although no record was committed without them,
//! and leaves only lost brokers eligible.
//!
//! A partition therefore returns to its committed state if that entry has removed an eligible replica, and the survivor is
//! not among those that are left. The brokers that regain their place get their committed registrations back. All brokers
//! of the old quorum are then fenced together (`controller/fencing.rs`), and the election compares the logs of those that return.

use std::collections::BTreeSet;

use ottla_metadata::image::{MetadataImage, PartitionRegistration};
use ottla_metadata::record::MetadataRecord;
use ottla_protocol::ids::{BrokerId, LeaderEpoch};

/// The records to append to `latest`, the metadata after the last entry of `survivor`. `committed` is the metadata before
/// that entry, which is not known to be committed.
pub(crate) fn revert_uncommitted(
    committed: &MetadataImage,
    latest: &MetadataImage,
    survivor: BrokerId,
) -> Vec<MetadataRecord> {
    let mut partitions = Vec::new();
    let mut brokers = BTreeSet::new();
    for topic in latest.topics.iter() {
        let Some(committed_topic) = committed.topics.get(topic.id()) else {
            continue;
        };
        for (index, after) in topic.partitions() {
            let Some(before) = committed_topic.partition(index) else {
                continue;
            };
            let is_left = |broker: &BrokerId| eligible(after).any(|it| it == *broker);
            if is_left(&survivor) || eligible(before).all(|it| is_left(&it)) {
                continue;
            }
            brokers.extend(eligible(before));
            let record = reverted(before, after).to_record(topic.id(), index);
            partitions.push(MetadataRecord::from(record));
        }
    }
    let registrations = brokers.into_iter().filter_map(|id| {
        let before = committed.cluster.broker(id)?.record();
        let after = latest.cluster.broker(id).map(|it| it.record());
        (after != Some(before)).then(|| MetadataRecord::from(before.clone()))
    });
    registrations.chain(partitions).collect()
}

/// The replicas that can be elected without losing records.
fn eligible(partition: &PartitionRegistration) -> impl Iterator<Item = BrokerId> {
    let all = (partition.isr.iter()).chain(&partition.eligible_leader_replicas);
    all.copied().filter(|broker| partition.is_replica(*broker))
}

/// The committed state, in new epochs. A leader waits for a follower from the moment that it proposes it for the ISR, so one
/// that the entry has added stays.
fn reverted(
    before: &PartitionRegistration,
    after: &PartitionRegistration,
) -> PartitionRegistration {
    let mut state = PartitionRegistration {
        leader_epoch: LeaderEpoch(after.leader_epoch.0.saturating_add(1)),
        partition_epoch: after.partition_epoch.saturating_add(1),
        ..before.clone()
    };
    if before.has_leader() && after.leader == before.leader {
        let is_added = |it: &&BrokerId| before.is_replica(**it) && !before.isr.contains(it);
        state.isr.extend(after.isr.iter().filter(is_added));
        (state.eligible_leader_replicas).retain(|it| !state.isr.contains(it));
    }
    state
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::{PartitionIndex, TopicId};
    use uuid::Uuid;

    use super::*;
    use ottla_metadata::record::{NO_LEADER, RegisterBrokerRecord, TopicRecord};

    const TOPIC: TopicId = TopicId(Uuid::from_u128(500));
    const SURVIVOR: BrokerId = BrokerId(1);

    /// Replicas, ISR and ELR. The first member of the ISR leads.
    type State<'a> = (&'a [i32], &'a [i32], &'a [i32]);

    fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    fn image((replicas, isr, elr): State<'_>, fenced: &[i32]) -> MetadataImage {
        let mut image = MetadataImage::default();
        for id in 1..=4 {
            let broker = RegisterBrokerRecord {
                broker_id: BrokerId(id),
                fenced: fenced.contains(&id),
                ..Default::default()
            };
            image.replay(&broker.into()).unwrap();
        }
        let topic = TopicRecord {
            name: "t".to_owned(),
            topic_id: TOPIC,
        };
        image.replay(&topic.into()).unwrap();
        let partition = PartitionRegistration {
            eligible_leader_replicas: ids(elr),
            ..PartitionRegistration::new(ids(replicas), Vec::new(), ids(isr))
        };
        let record = partition.to_record(TOPIC, PartitionIndex(0));
        image.replay(&record.into()).unwrap();
        image
    }

    fn recovered(committed: &MetadataImage, mut latest: MetadataImage) -> MetadataImage {
        for record in revert_uncommitted(committed, &latest, SURVIVOR) {
            latest.replay(&record).unwrap();
        }
        latest
    }

    fn partition(image: &MetadataImage) -> &PartitionRegistration {
        let topic = image.topics.get(TOPIC).unwrap();
        topic.partition(PartitionIndex(0)).unwrap()
    }

    #[test]
    fn an_uncommitted_entry_does_not_end_the_eligibility_of_a_replica() {
        let cases: [(&str, State<'_>, State<'_>, State<'_>); 7] = [
            (
                "the survivor shuts down",
                (&[1, 2, 3], &[1, 2, 3], &[]),
                (&[1, 2, 3], &[2, 3], &[]),
                (&[1, 2, 3], &[1, 2, 3], &[]),
            ),
            (
                "another broker is fenced",
                (&[2, 3, 4], &[2, 3, 4], &[]),
                (&[2, 3, 4], &[2, 3], &[]),
                (&[2, 3, 4], &[2, 3, 4], &[]),
            ),
            (
                "a move away from the survivor completes",
                (&[2, 1], &[1], &[]),
                (&[2], &[2], &[]),
                (&[2, 1], &[1], &[]),
            ),
            (
                "a follower joins, which clears the ELR",
                (&[1, 2, 3], &[2], &[1]),
                (&[1, 2, 3], &[2, 3], &[]),
                (&[1, 2, 3], &[2, 3], &[1]),
            ),
            (
                "another eligible replica is elected",
                (&[1, 2], &[], &[1, 2]),
                (&[1, 2], &[2], &[]),
                (&[1, 2], &[], &[1, 2]),
            ),
            (
                "the survivor fences the lost brokers, and need not wait for them",
                (&[1, 2, 3], &[1, 2, 3], &[]),
                (&[1, 2, 3], &[1], &[]),
                (&[1, 2, 3], &[1], &[]),
            ),
            (
                "the survivor was out of sync before",
                (&[1, 2, 3], &[2, 3], &[]),
                (&[1, 2, 3], &[2], &[3]),
                (&[1, 2, 3], &[2], &[3]),
            ),
        ];
        for (entry, committed, latest, (replicas, isr, elr)) in cases {
            let image = recovered(&image(committed, &[]), image(latest, &[]));
            let found = partition(&image);
            assert_eq!(found.replicas, ids(replicas), "{entry}");
            assert_eq!(found.isr, ids(isr), "{entry}");
            assert_eq!(found.eligible_leader_replicas, ids(elr), "{entry}");
            let leader = isr.first().map_or(NO_LEADER, |id| BrokerId(*id));
            assert_eq!(found.leader, leader, "{entry}");
        }
    }

    #[test]
    fn a_broker_that_returns_to_the_isr_is_unfenced_and_the_epochs_rise() {
        let committed = image((&[1, 2, 3], &[2, 1, 3], &[]), &[]);
        let latest = image((&[1, 2, 3], &[2, 3], &[]), &[1, 4]);
        let before = partition(&latest).clone();
        let image = recovered(&committed, latest);
        assert!(image.cluster.is_active(SURVIVOR));
        assert!(!image.cluster.is_active(BrokerId(4)));
        assert!(partition(&image).leader_epoch > before.leader_epoch);
        assert!(partition(&image).partition_epoch > before.partition_epoch);
    }
}
