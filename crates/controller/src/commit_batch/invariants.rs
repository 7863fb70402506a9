//! What the records of the embedded controller keep true. Builds with debug assertions check each before it is written.
//!
//! Nothing is asserted about records that are only read: a metadata log may come from anywhere.

use ottla_metadata::image::{MetadataImage, PartitionRegistration};
use ottla_metadata::record::MetadataRecord;

/// Check a record that the controller is about to apply to `image`.
pub(super) fn assert_follows(image: &MetadataImage, record: &MetadataRecord) {
    if !cfg!(debug_assertions) {
        return;
    }
    match record {
        MetadataRecord::Partition(new) => {
            assert!(
                new.leader.0 < 0 || new.isr.contains(&new.leader),
                "invariant: a leader is in its ISR: {new:?}"
            );
            if let Some(old) = image.topics.partition(new.topic_id, new.partition_id) {
                assert!(
                    old.leader_epoch <= new.leader_epoch
                        && old.partition_epoch <= new.partition_epoch,
                    "invariant: epochs only rise: {old:?}, then {new:?}"
                );
            }
        }
        MetadataRecord::PartitionChange(change) => {
            let old = image.topics.partition(change.topic_id, change.partition_id);
            if let Some(old) = old.filter(|old| is_sound(old))
                && let Ok(new) = old.merge(change)
            {
                assert!(
                    is_sound(&new),
                    "invariant: a leader is in its ISR, which consists of replicas: {old:?}, then {new:?}"
                );
                let can_be_eligible = |broker| {
                    old.is_replica(broker) && new.is_replica(broker) && !new.isr.contains(&broker)
                };
                assert!(
                    change
                        .eligible_leader_replicas
                        .iter()
                        .flatten()
                        .all(|it| can_be_eligible(*it)),
                    "invariant: the ELR consists of replicas that are neither new nor in the ISR: {old:?}, then {new:?}"
                );
            }
        }
        MetadataRecord::ProducerIds(block) => {
            let next = image.producer_ids.next_producer_id();
            assert!(
                next.0 < block.next_producer_id.0,
                "invariant: producer ids only rise: {next:?}, then {block:?}"
            );
        }
        _ => {}
    }
}

fn is_sound(partition: &PartitionRegistration) -> bool {
    (!partition.has_leader() || partition.isr.contains(&partition.leader))
        && (partition.isr.iter()).all(|member| partition.is_replica(*member))
}
