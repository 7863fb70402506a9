//! Eligible leader replicas (KIP-966): replicas outside the ISR that have all committed records, because they left it
//! when no leader could commit any more.
//!
//! [`eligible_leader_replicas`] derives them for every change of a partition, from its states before and after. Unlike in
//! Apache Kafka, a replica loses its eligibility when it is removed, and keeps it when `min.insync.replicas` changes while
//! there is no leader.

use ottla_metadata::image::PartitionRegistration;
use ottla_protocol::ids::BrokerId;

use super::ElectionRules;

/// The ELR of `after`, whose other fields are decided. `has_lost_records` is the evidence against a replica's log.
pub(super) fn eligible_leader_replicas(
    before: &PartitionRegistration,
    after: &PartitionRegistration,
    has_lost_records: &dyn Fn(BrokerId) -> bool,
    rules: ElectionRules,
) -> Vec<BrokerId> {
    if may_commit(after, rules) {
        return Vec::new();
    }
    // Metadata from Apache Kafka or an earlier release can have an ELR that the leader has left behind.
    let is_current = !may_commit(before, rules);
    let earlier = (before.eligible_leader_replicas.iter()).filter(|_| is_current);
    let in_sync = before.isr.iter().filter(|_| rules.has_elr);
    let mut eligible = Vec::new();
    for broker in earlier.chain(in_sync).copied() {
        let has_kept_its_log = before.is_replica(broker) && after.is_replica(broker);
        if has_kept_its_log
            && !has_lost_records(broker)
            && !after.isr.contains(&broker)
            && !eligible.contains(&broker)
        {
            eligible.push(broker);
        }
    }
    eligible
}

/// Whether a leader may commit records without the replicas outside the ISR.
///
/// Replicas that are being added do not raise the minimum. Older leaders count them, which is safe: they commit less.
/// Without the feature, each broker can have its own `min.insync.replicas`.
fn may_commit(partition: &PartitionRegistration, rules: ElectionRules) -> bool {
    let original = (partition.replicas.len()).saturating_sub(partition.adding_replicas.len());
    partition.has_leader() && (!rules.has_elr || partition.isr.len() >= rules.min_isr.min(original))
}

/// The `last_known_elr` of `after`, which holds the last leader while there is none.
pub(super) fn last_known_leader(
    before: &PartitionRegistration,
    after: &PartitionRegistration,
    rules: ElectionRules,
) -> Vec<BrokerId> {
    let mut last = if after.has_leader() {
        Vec::new()
    } else if before.has_leader() && rules.has_elr {
        vec![before.leader]
    } else {
        before.last_known_elr.clone()
    };
    last.retain(|broker| before.is_replica(*broker) && after.is_replica(*broker));
    last
}
