//! The memory of a whole consumer group. `footprint.rs` has that of its parts.

use std::collections::BTreeMap;

use ottla_protocol::ids::TopicId;

use super::group::ConsumerGroup;
use crate::group::footprint::{ASSIGNED_TOPIC, Footprint, MEMBER_MAPS};

/// A partition in the target assignment and in the current one, with its epoch and its owner.
const PARTITION: usize = 192;

impl ConsumerGroup {
    /// The memory of the group.
    pub(in crate::group) fn footprint(&self) -> Footprint {
        self.footprint_with(&BTreeMap::new())
    }

    /// The memory of the group if topics with these numbers of partitions were assigned. It stays the same while
    /// partitions move between members.
    pub(super) fn footprint_with(&self, sizes: &BTreeMap<TopicId, i32>) -> Footprint {
        let counts = &self.specific.counts;
        let of_topic =
            |count: usize| count * PARTITION + count.min(self.members.len()) * ASSIGNED_TOPIC;
        let more = sizes.iter().map(|(topic, size)| {
            let wanted = of_topic(usize::try_from(*size).unwrap_or(0));
            wanted.saturating_sub(of_topic(counts.partitions.get(topic)))
        });
        let assignments = counts.partitions.sum(of_topic) + more.sum::<usize>();
        let subscriptions = counts.topics.bytes() + self.specific.regex_bytes;
        let members = match self.member_bytes + assignments + subscriptions {
            0 => 0,
            members => MEMBER_MAPS + members,
        };
        Footprint::for_group(&self.id, members)
    }
}
