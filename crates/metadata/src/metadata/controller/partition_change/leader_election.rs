//! Which replica becomes leader (`PartitionChangeBuilder.electLeader`): the preferred one if that is asked for, else
//! the current leader, else the first available replica in the ISR. With an empty ISR, the eligible leader replicas
//! come next, and then the last known leader.
//!
//! Any other replica may have lost records. It is elected only with `unclean.leader.election.enable`, or on request.

use ottla_protocol::ids::BrokerId;

use super::ElectionRules;
use crate::metadata::image::PartitionRegistration;
use crate::metadata::record::NO_LEADER;

/// The result of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ElectionResult {
    pub(super) leader: BrokerId,
    pub(super) is_unclean: bool,
}

pub(super) fn elect(
    partition: &PartitionRegistration,
    replicas: &[BrokerId],
    isr: &[BrokerId],
    elr: &[BrokerId],
    rules: ElectionRules,
    is_available: impl Fn(BrokerId) -> bool,
) -> ElectionResult {
    let clean = |leader| ElectionResult {
        leader,
        is_unclean: false,
    };
    let unclean = |leader| ElectionResult {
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
    if let ([last], true) = (&partition.last_known_elr[..], use_last_known)
        && replicas.contains(last)
        && is_available(*last)
    {
        return unclean(*last);
    }
    let any = replicas
        .iter()
        .copied()
        .find(|broker| is_available(*broker));
    match any.filter(|_| rules.allows_unclean) {
        Some(broker) => unclean(broker),
        None => clean(NO_LEADER),
    }
}
