//! Whether this node has caught up after its start, so that the next node of its cluster may be stopped.

use std::sync::Arc;

use ottla_metadata::image::{MetadataImage, PartitionRegistration};
use ottla_node::broker::Broker;
use ottla_protocol::ids::BrokerId;

/// Registers the check of `/readyz?caught-up`.
pub(super) fn register(broker: &Broker) {
    let (cache, id) = (
        Arc::downgrade(&broker.metadata.cache),
        broker.config.node_id(),
    );
    broker.telemetry.health.add_catch_up("replicas", move || {
        let cache = cache.upgrade().ok_or("the broker has stopped")?;
        verdict(&cache.load(), id)
    });
}

fn verdict(image: &MetadataImage, id: BrokerId) -> Result<(), String> {
    // In an older image the broker may still be in the ISRs that it had before its start.
    if !image.cluster.is_active(id) {
        return Err("the broker does not take part in the cluster yet".to_owned());
    }
    let partitions = image.topics.iter().flat_map(|topic| {
        let behind = topic.partitions().filter(|(_, it)| is_behind(it, id));
        behind.map(|(index, _)| (topic.name(), index))
    });
    match partitions.collect::<Vec<_>>()[..] {
        [] => Ok(()),
        ref all @ [(topic, index), ..] => Err(format!(
            "replicas that are not in sync yet: {}, such as {topic}-{index}",
            all.len()
        )),
    }
}

/// Without a leader there is nobody to catch up with, and a replica that a move adds has never been in sync.
fn is_behind(partition: &PartitionRegistration, id: BrokerId) -> bool {
    partition.is_replica(id)
        && partition.has_leader()
        && !partition.isr.contains(&id)
        && !partition.adding_replicas.contains(&id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replica_that_can_return_to_its_isr_is_waited_for() {
        let [leader, follower, other] = [1, 2, 3].map(BrokerId);
        let behind = PartitionRegistration::new(vec![leader, follower], Vec::new(), vec![leader]);
        assert!(is_behind(&behind, follower));
        assert!(!is_behind(&behind, leader) && !is_behind(&behind, other));
        let leaderless = PartitionRegistration {
            leader: BrokerId(-1),
            ..behind.clone()
        };
        let moving = PartitionRegistration {
            adding_replicas: vec![follower],
            ..behind
        };
        assert!(!is_behind(&leaderless, follower) && !is_behind(&moving, follower));
    }
}
