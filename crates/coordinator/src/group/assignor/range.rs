//! The range assignor: splits every topic into one contiguous range per subscriber; the first ranges may be longer by
//! one.

use std::collections::BTreeMap;

use ottla_protocol::ids::TopicId;

use super::{Assignment, GroupSpec};

/// See [`super::Assignor::assign`].
pub(super) fn assign(group: &GroupSpec<'_>, sizes: &BTreeMap<TopicId, i32>) -> Vec<Assignment> {
    let mut assigned = vec![Assignment::new(); group.members.len()];
    let mut members = vec![Vec::new(); group.subscriptions.len()];
    for (at, member) in group.members.iter().enumerate() {
        members[member.subscription].push(at);
    }
    for (topic, subscriptions) in group.subscriptions_by_topic() {
        let size = sizes.get(&topic).copied().unwrap_or(0);
        let lists = subscriptions.iter().map(|index| &members[*index]);
        let count: usize = lists.clone().map(Vec::len).sum();
        let count = i32::try_from(count).unwrap_or(i32::MAX).max(1);
        let (each, remainder) = (size / count, size % count);
        // If there are more subscribers than partitions, only the first ones get any.
        let most = usize::try_from(size).unwrap_or(0);
        let mut subscribers: Vec<&usize> = lists.flat_map(|list| list.iter().take(most)).collect();
        subscribers.sort();
        subscribers.truncate(most);
        let mut first = 0;
        for (rank, at) in (0..).zip(subscribers) {
            let end = first + each + i32::from(rank < remainder);
            assigned[*at].insert(topic, (first..end).collect());
            first = end;
        }
    }
    assigned
}
