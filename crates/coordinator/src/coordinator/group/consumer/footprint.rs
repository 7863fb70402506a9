//! The memory of a consumer group.

use std::collections::BTreeMap;

use ottla_protocol::ids::TopicId;

use super::group::ConsumerGroup;
use super::member::Member;
use crate::coordinator::group::assignor::Assignment;
use crate::coordinator::group::footprint::{
    self, ASSIGNED_TOPIC, Footprint, MEMBER_MAPS, bytes, texts,
};

/// A partition in the target assignment and in the current one, with its epoch and its owner.
const PARTITION: usize = 192;

impl ConsumerGroup {
    /// The memory of the group.
    pub(in crate::coordinator::group) fn footprint(&self) -> Footprint {
        self.footprint_with(&BTreeMap::new())
    }

    /// The memory of the group if topics with these numbers of partitions were assigned. It stays the same while
    /// partitions move between members.
    pub(super) fn footprint_with(&self, sizes: &BTreeMap<TopicId, i32>) -> Footprint {
        let members = self.members.values();
        let held = members.flat_map(|member| [&member.assigned, &member.pending_revocation]);
        let mut counts = partition_counts(held);
        let sizes = sizes.iter();
        let sizes = sizes.map(|(topic, size)| (*topic, usize::try_from(*size).unwrap_or(0)));
        for (topic, count) in sizes.chain(partition_counts(self.target.values())) {
            let most = counts.entry(topic).or_default();
            *most = count.max(*most);
        }
        let assignments = counts
            .into_values()
            .map(|count| count * PARTITION + count.min(self.members.len()) * ASSIGNED_TOPIC);
        let members = self.members.values().map(|member| self.of_member(member));
        let regexes = (self.specific.regexes.iter())
            .map(|(regex, resolved)| 2 * bytes(regex.len()) + texts(&resolved.topics));
        let members = match members.chain(assignments).chain(regexes).sum::<usize>() {
            0 => 0,
            members => MEMBER_MAPS + members,
        };
        Footprint::of(&self.id, members)
    }

    fn of_member(&self, member: &Member) -> usize {
        let optional = [&member.instance_id, &member.rack_id, &member.regex];
        let classic = member.classic.iter();
        let protocols = classic.flat_map(|classic| &classic.supported_protocols);
        let protocols = protocols.map(|of| bytes(of.name.len()) + bytes(of.metadata.0.len()));
        footprint::member(&self.id, &member.id)
            + texts(optional.into_iter().flatten())
            + texts([&member.client_id, &member.client_host])
            + texts(&member.topics)
            + protocols.sum::<usize>()
    }
}

fn partition_counts<'a>(
    assignments: impl Iterator<Item = &'a Assignment>,
) -> BTreeMap<TopicId, usize> {
    let mut counts = BTreeMap::new();
    for (topic, partitions) in assignments.flatten() {
        *counts.entry(*topic).or_default() += partitions.len();
    }
    counts
}
