//! The assignor of share groups (`SimpleAssignor`): several members may read the same partition.
//!
//! Every partition has a member and every member a partition, and both are spread evenly: with more members than
//! partitions, each partition has as many members as any other, or one less. Members keep the partitions they have as far
//! as possible. If the members subscribe to the same topics, all their partitions are spread together, otherwise topic by
//! topic.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
#[cfg(test)]
use std::sync::Arc;

use ottla_protocol::ids::TopicId;

#[cfg(test)]
use super::AssignorMembers;
use super::{Assignment, GroupSpec};

type Partition = (TopicId, i32);

/// Assign the partitions, which are those whose progress can be stored, to the members that subscribe to their topics.
#[cfg(test)]
pub(crate) fn assign(
    members: &AssignorMembers,
    partitions: &BTreeMap<TopicId, BTreeSet<i32>>,
) -> BTreeMap<Arc<str>, Assignment> {
    let assigned = assign_to(&GroupSpec::from_members(members), partitions);
    members.keys().cloned().zip(assigned).collect()
}

/// As [`assign`], in the order of the members.
pub(in crate::group) fn assign_to(
    group: &GroupSpec<'_>,
    partitions: &BTreeMap<TopicId, BTreeSet<i32>>,
) -> Vec<Assignment> {
    let mut assigned = vec![Assignment::new(); group.members.len()];
    let mut spread = |topics: &BTreeSet<TopicId>| {
        let wanted = partitions_in_topics(partitions, topics);
        let reads = Vec::from_iter(group.subscriptions.iter().map(|it| !it.is_disjoint(topics)));
        let subscribers: Vec<_> = (group.members.iter().enumerate())
            .filter(|(_, member)| reads[member.subscription])
            .map(|(at, member)| (at, partitions_in_topics(member.previous, topics)))
            .collect();
        let previous: Vec<_> = subscribers.iter().map(|(_, kept)| kept).collect();
        for ((at, _), share) in subscribers.iter().zip(distribute(&wanted, &previous)) {
            for (topic, index) in share {
                assigned[*at].entry(topic).or_default().insert(index);
            }
        }
    };
    match &group.subscriptions[..] {
        [first, others @ ..] if others.iter().all(|topics| topics == first) => spread(first),
        _ => (partitions.keys()).for_each(|topic| spread(&BTreeSet::from([*topic]))),
    }
    assigned
}

/// The partitions of an assignment that belong to these topics.
fn partitions_in_topics(
    assignment: &Assignment,
    topics: &BTreeSet<TopicId>,
) -> BTreeSet<Partition> {
    let Some((first, last)) = topics.first().zip(topics.last()) else {
        return BTreeSet::new();
    };
    (assignment.range(*first..=*last))
        .filter(|(topic, _)| topics.contains(*topic))
        .flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)))
        .collect()
}

/// Spread `wanted` over members that had the partitions in `previous`.
fn distribute(
    wanted: &BTreeSet<Partition>,
    previous: &[&BTreeSet<Partition>],
) -> Vec<BTreeSet<Partition>> {
    let count = previous.len();
    let mut shares = vec![BTreeSet::new(); count];
    if wanted.is_empty() || count == 0 {
        return shares;
    }
    // Number of members per partition, and of partitions per member: `slots` are divided as evenly as possible.
    let sharing = count.div_ceil(wanted.len());
    let slots = sharing * wanted.len();
    let capacity =
        |member: usize| (slots * (member + 1)).div_ceil(count) - (slots * member).div_ceil(count);
    let mut readers: BTreeMap<Partition, usize> =
        wanted.iter().map(|at| (*at, 0)).collect::<BTreeMap<_, _>>();
    for (member, kept) in previous.iter().enumerate() {
        for partition in kept.iter() {
            let readers = readers
                .get_mut(partition)
                .filter(|readers| **readers < sharing);
            if let Some(readers) = readers
                && shares[member].len() < capacity(member)
            {
                *readers += 1;
                shares[member].insert(*partition);
            }
        }
    }
    let mut unfilled: VecDeque<usize> = (0..count)
        .filter(|member| shares[*member].len() < capacity(*member))
        .collect();
    // Partitions without a member come first, and so do members without a partition.
    unfilled
        .make_contiguous()
        .sort_by_key(|member| shares[*member].len());
    for round in 0..sharing {
        for (partition, readers) in readers.iter_mut().filter(|(_, readers)| **readers <= round) {
            let next = unfilled
                .iter()
                .position(|member| !shares[*member].contains(partition));
            let member = match next {
                Some(at) => unfilled.remove(at),
                // All members with room for a partition have this one.
                None => unfilled
                    .pop_front()
                    .filter(|member| exchange(&mut shares, *member, *partition)),
            };
            let Some(member) = member else {
                continue;
            };
            *readers += 1;
            shares[member].insert(*partition);
            if shares[member].len() < capacity(member) {
                unfilled.push_back(member);
            }
        }
    }
    shares
}

/// Let another member read `partition` in exchange for one of its own, which goes to `member`.
fn exchange(shares: &mut [BTreeSet<Partition>], member: usize, partition: Partition) -> bool {
    for other in 0..shares.len() {
        if shares[other].contains(&partition) {
            continue;
        }
        let given = shares[other].difference(&shares[member]).next().copied();
        if let Some(given) = given {
            shares[other].remove(&given);
            shares[other].insert(partition);
            shares[member].insert(given);
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::group::assignor::AssignorMember;
    use uuid::Uuid;

    fn topic(number: u128) -> TopicId {
        TopicId(Uuid::from_u128(number))
    }

    fn members(count: usize, topics: &[u128]) -> AssignorMembers {
        let member = |index: usize| {
            let member = AssignorMember {
                topics: topics.iter().map(|number| topic(*number)).collect(),
                previous: Assignment::new(),
            };
            (Arc::from(format!("m{index:03}")), member)
        };
        (0..count).map(member).collect()
    }

    fn partitions(sizes: &[(u128, i32)]) -> BTreeMap<TopicId, BTreeSet<i32>> {
        let sizes = sizes.iter();
        sizes
            .map(|(number, size)| (topic(*number), (0..*size).collect()))
            .collect()
    }

    /// Number of partitions per member, and of members per partition, as minimum and maximum.
    fn spread(assigned: &BTreeMap<Arc<str>, Assignment>) -> [(usize, usize); 2] {
        let mut readers: BTreeMap<Partition, usize> = BTreeMap::new();
        for (topic, indexes) in assigned.values().flatten() {
            for index in indexes {
                *readers.entry((*topic, *index)).or_default() += 1;
            }
        }
        let of_member = |assignment: &Assignment| assignment.values().map(BTreeSet::len).sum();
        let range = |counts: Vec<usize>| {
            let (min, max) = (counts.iter().min(), counts.iter().max());
            (min.copied().unwrap_or(0), max.copied().unwrap_or(0))
        };
        [
            range(assigned.values().map(of_member).collect()),
            range(readers.into_values().collect()),
        ]
    }

    #[test]
    fn partitions_and_members_are_spread_evenly() {
        for (count, sizes, expected) in [
            (1, &[(1, 3)][..], [(3, 3), (1, 1)]),
            (2, &[(1, 3)], [(1, 2), (1, 1)]),
            (16, &[(1, 1)], [(1, 1), (16, 16)]),
            (4, &[(1, 3)], [(1, 2), (2, 2)]),
            (5, &[(1, 2), (2, 3)], [(1, 1), (1, 1)]),
            (7, &[(1, 2)], [(1, 2), (4, 4)]),
        ] {
            let topics: Vec<u128> = sizes.iter().map(|(number, _)| *number).collect();
            let assigned = assign(&members(count, &topics), &partitions(sizes));
            assert_eq!(spread(&assigned), expected, "{count} members, {sizes:?}");
        }
        let none = assign(&members(2, &[1]), &BTreeMap::new());
        assert!(none.values().all(Assignment::is_empty));
    }

    #[test]
    fn members_only_read_what_they_subscribe_to() {
        let mut all = members(3, &[1]);
        if let Some(member) = all.get_mut("m001") {
            member.topics = [topic(2)].into();
        }
        let assigned = assign(&all, &partitions(&[(1, 2), (2, 2), (3, 2)]));
        assert_eq!(assigned["m001"], partitions(&[(2, 2)]));
        for id in ["m000", "m002"] {
            assert_eq!(assigned[id].keys().collect::<Vec<_>>(), [&topic(1)]);
        }
    }

    #[test]
    fn members_keep_their_partitions() {
        let sizes = partitions(&[(1, 12)]);
        let mut group = members(3, &[1]);
        let before = assign(&group, &sizes);
        for (id, member) in &mut group {
            member.previous = before[id].clone();
        }
        assert_eq!(assign(&group, &sizes), before);
        // A fourth member takes one partition from each.
        group.extend(members(4, &[1]).split_off("m003"));
        let after = assign(&group, &sizes);
        for (id, assignment) in &before {
            assert!(
                after[id][&topic(1)].is_subset(&assignment[&topic(1)]),
                "{id}"
            );
        }
        assert_eq!(spread(&after), [(3, 3), (1, 1)]);
    }
}
