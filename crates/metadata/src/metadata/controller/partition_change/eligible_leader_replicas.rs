//! Eligible leader replicas (KIP-966): a replica that leaves an ISR which is then below `min.insync.replicas` has all
//! committed records, and can still be elected unless it has crashed.

use ottla_protocol::ids::BrokerId;

use super::{BrokerEvent, ElectionRules};
use crate::metadata::image::PartitionRegistration;
use crate::metadata::record::{NO_LEADER, PartitionChangeRecord};

/// The replicas outside `isr` that can still become leader.
pub(super) fn eligible_leader_replicas(
    partition: &PartitionRegistration,
    isr: &[BrokerId],
    event: BrokerEvent,
    rules: ElectionRules,
) -> Vec<BrokerId> {
    // Those from before the feature was turned off can be elected once more.
    if !rules.has_elr {
        return partition.eligible_leader_replicas.clone();
    }
    if isr.len() >= rules.min_isr.min(partition.replicas.len()) {
        return Vec::new();
    }
    let former = partition
        .isr
        .iter()
        .filter(|broker| !partition.eligible_leader_replicas.contains(broker));
    let candidates = partition
        .eligible_leader_replicas
        .iter()
        .chain(former)
        .copied();
    candidates
        .filter(|broker| !isr.contains(broker) && event != BrokerEvent::UncleanShutdown(*broker))
        .collect()
}

/// The change of `last_known_elr`, which holds the last leader while there is none.
pub(super) fn last_known_leader(
    partition: &PartitionRegistration,
    record: &PartitionChangeRecord,
) -> Option<Vec<BrokerId>> {
    let loses_leader = partition.has_leader() && record.leader == NO_LEADER;
    let has_leader = record.leader.0 >= 0 || (partition.has_leader() && record.leader != NO_LEADER);
    if loses_leader && partition.last_known_elr != [partition.leader] {
        Some(vec![partition.leader])
    } else if has_leader && !partition.last_known_elr.is_empty() {
        Some(Vec::new())
    } else {
        None
    }
}
