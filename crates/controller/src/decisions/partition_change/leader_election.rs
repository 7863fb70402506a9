//! Which replica becomes leader (`PartitionChangeBuilder.electLeader`): the preferred one if that is asked for, else
//! the current leader, else the first available replica in the ISR. With an empty ISR, the eligible leader replicas
//! come next, and then the last known leader. A sole replica is always that, even if its entry was erased.
//!
//! Any other replica may have lost records. It is elected only with `unclean.leader.election.enable`, or on request.
//! One that a reassignment is still copying needs the request: its election would go on to delete the source.

use ottla_metadata::image::PartitionRegistration;
use ottla_metadata::record::NO_LEADER;
use ottla_protocol::ids::BrokerId;

use super::{Choice, ElectionRules};

pub(super) fn elect(
    partition: &PartitionRegistration,
    replicas: &[BrokerId],
    isr: &[BrokerId],
    elr: &[BrokerId],
    rules: ElectionRules,
    is_available: impl Fn(BrokerId) -> bool,
) -> Choice {
    let clean = |leader| Choice {
        leader,
        is_unclean: false,
    };
    let unclean = |leader| Choice {
        leader,
        is_unclean: true,
    };
    let is_electable = |broker: BrokerId| {
        (isr.contains(&broker) || (isr.is_empty() && elr.contains(&broker))) && is_available(broker)
    };
    let preferred = replicas.first().filter(|_| rules.elects_preferred);
    if let Some(preferred) = preferred.filter(|broker| is_electable(**broker)) {
        return clean(*preferred);
    }
    if is_electable(partition.leader) {
        return clean(partition.leader);
    }
    if let Some(online) = replicas
        .iter()
        .copied()
        .find(|broker| is_electable(*broker))
    {
        return clean(online);
    }
    let use_last_known = rules.has_elr && isr.is_empty() && elr.is_empty();
    let last_known = match (replicas, &partition.last_known_elr[..]) {
        ([sole], _) => Some(*sole),
        (_, [last]) if use_last_known && partition.is_replica(*last) && replicas.contains(last) => {
            Some(*last)
        }
        _ => None,
    };
    if let Some(last) = last_known.filter(|broker| is_available(*broker)) {
        return unclean(last);
    }
    let any = replicas.iter().copied().find(|broker| {
        is_available(*broker) && (rules.is_forced || !partition.adding_replicas.contains(broker))
    });
    match any.filter(|_| rules.allows_unclean) {
        Some(broker) => unclean(broker),
        None => clean(NO_LEADER),
    }
}
