//! The assignors in their plain form, which looks at every member for every topic. The real ones must agree with them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashMap};
use std::sync::Arc;

use ottla_protocol::ids::TopicId;

use crate::group::assignor::{Assignment, AssignorMembers};

type Partition = (TopicId, i32);

pub(super) fn uniform(
    members: &AssignorMembers,
    sizes: &BTreeMap<TopicId, i32>,
) -> BTreeMap<Arc<str>, Assignment> {
    let ids: Vec<&Arc<str>> = members.keys().collect();
    let subscribers: BTreeMap<TopicId, Vec<usize>> = (sizes.keys())
        .map(|topic| {
            let subscribed = |at: &usize| members[ids[*at]].topics.contains(topic);
            (*topic, (0..ids.len()).filter(subscribed).collect())
        })
        .collect::<BTreeMap<_, _>>();
    let mut owned: Vec<Vec<Partition>> = vec![Vec::new(); ids.len()];
    let mut owners: HashMap<Partition, usize> = HashMap::new();
    keep_previous(members, sizes, &ids, &mut owned, &mut owners);
    for (topic, size) in sizes {
        let by_count = subscribers[topic].iter();
        let mut by_count: BinaryHeap<_> = by_count
            .map(|at| Reverse((owned[*at].len(), *at)))
            .collect();
        for index in 0..*size {
            if owners.contains_key(&(*topic, index)) {
                continue;
            }
            if let Some(mut least) = by_count.peek_mut() {
                let Reverse((count, at)) = &mut *least;
                owned[*at].push((*topic, index));
                *count += 1;
            }
        }
    }
    balance(&subscribers, &mut owned);
    let assignments = owned.into_iter().map(|partitions| {
        let mut assignment = Assignment::new();
        for (topic, index) in partitions {
            assignment.entry(topic).or_default().insert(index);
        }
        assignment
    });
    ids.into_iter()
        .cloned()
        .zip(assignments)
        .collect::<BTreeMap<_, _>>()
}

/// Let each member keep its previous partitions, if it still subscribes and no other member has them.
fn keep_previous(
    members: &AssignorMembers,
    sizes: &BTreeMap<TopicId, i32>,
    ids: &[&Arc<str>],
    owned: &mut [Vec<Partition>],
    owners: &mut HashMap<Partition, usize>,
) {
    for (at, id) in ids.iter().enumerate() {
        let member = &members[*id];
        for (topic, partitions) in &member.previous {
            let Some(size) = sizes.get(topic).filter(|_| member.topics.contains(topic)) else {
                continue;
            };
            for index in partitions.iter().filter(|index| *index < size) {
                if let std::collections::hash_map::Entry::Vacant(free) =
                    owners.entry((*topic, *index))
                {
                    free.insert(at);
                    owned[at].push((*topic, *index));
                }
            }
        }
    }
}

/// Terminates because each move reduces the sum of the squared partition counts.
fn balance(subscribers: &BTreeMap<TopicId, Vec<usize>>, owned: &mut [Vec<Partition>]) {
    let mut moved = true;
    while moved {
        moved = false;
        // No move makes this smaller.
        let fewest = owned.iter().map(Vec::len).min().unwrap_or(0);
        for from in 0..owned.len() {
            let mut slot = owned[from].len();
            // A topic whose subscribers all have enough. That does not change while this member gives others away.
            let mut settled = None;
            // From the end, so that the most recently added partitions move first.
            while slot > 0 && owned[from].len() > fewest + 1 {
                slot -= 1;
                let topic = owned[from][slot].0;
                if settled == Some(topic) {
                    continue;
                }
                let least = subscribers[&topic]
                    .iter()
                    .min_by_key(|at| owned[**at].len());
                if let Some(&to) = least.filter(|to| owned[**to].len() + 1 < owned[from].len()) {
                    let partition = owned[from].remove(slot);
                    owned[to].push(partition);
                    moved = true;
                } else {
                    settled = Some(topic);
                }
            }
        }
    }
}

pub(super) fn range(
    members: &AssignorMembers,
    sizes: &BTreeMap<TopicId, i32>,
) -> BTreeMap<Arc<str>, Assignment> {
    let mut assigned: BTreeMap<Arc<str>, Assignment> = members
        .keys()
        .map(|id| (id.clone(), Assignment::new()))
        .collect::<BTreeMap<_, _>>();
    for (topic, size) in sizes {
        let subscribers: Vec<&Arc<str>> = (members.iter())
            .filter(|(_, member)| member.topics.contains(topic))
            .map(|(id, _)| id)
            .collect();
        let count = i32::try_from(subscribers.len()).unwrap_or(i32::MAX).max(1);
        let (each, remainder) = (size / count, size % count);
        let mut first = 0;
        for (at, id) in (0..).zip(subscribers) {
            let end = first + each + i32::from(at < remainder);
            if let Some(assignment) = assigned.get_mut(id).filter(|_| first < end) {
                assignment.insert(*topic, (first..end).collect());
            }
            first = end;
        }
    }
    assigned
}
