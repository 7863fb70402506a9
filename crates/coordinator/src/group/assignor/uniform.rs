//! The uniform assignor: balances partitions over all topics, and is sticky.
//!
//! Every member first keeps its previous partitions as far as it still subscribes to them; each free partition goes to
//! the subscriber with the fewest partitions; then partitions move from members with more to subscribers with at least
//! two fewer, until no such pair is left.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashSet};

use ottla_protocol::ids::TopicId;

use super::{Assignment, GroupSpec};
use crate::group::steps::step;

type Partition = (TopicId, i32);

/// See [`super::Assignor::assign`].
pub(super) fn assign(group: &GroupSpec<'_>, sizes: &BTreeMap<TopicId, i32>) -> Vec<Assignment> {
    let mut kept = HashSet::new();
    let mut owners = Owners::new(group, keep_previous(group, sizes, &mut kept));
    let subscriptions = group.subscriptions_by_topic();
    for (topic, of_topic) in &subscriptions {
        let all = (0..sizes.get(topic).copied().unwrap_or(0)).map(|index| (*topic, index));
        owners.hand_out(all.filter(|it| !kept.contains(it)), of_topic);
    }
    owners.balance(&subscriptions);
    let assignments = owners.owned.into_iter().map(|partitions| {
        let mut assignment = Assignment::new();
        for (topic, index) in partitions {
            assignment.entry(topic).or_default().insert(index);
        }
        assignment
    });
    assignments.collect()
}

/// Let each member keep its previous partitions, if it still subscribes and no other member has them.
fn keep_previous(
    group: &GroupSpec<'_>,
    sizes: &BTreeMap<TopicId, i32>,
    kept: &mut HashSet<Partition>,
) -> Vec<Vec<Partition>> {
    let owned = group.members.iter().map(|member| {
        let (mut owned, topics) = (Vec::new(), group.topics_of(member));
        for (topic, indexes) in member.previous {
            if let Some(size) = sizes.get(topic).filter(|_| topics.contains(topic)) {
                let partitions = indexes.range(..*size).map(|index| (*topic, *index));
                owned.extend(partitions.filter(|partition| kept.insert(*partition)));
            }
        }
        owned
    });
    owned.collect()
}

/// The partitions of each member. Members are indexes.
struct Owners<'a> {
    group: &'a GroupSpec<'a>,
    owned: Vec<Vec<Partition>>,
    /// For each subscription, its members after their numbers of partitions.
    by_count: Vec<BTreeSet<(usize, usize)>>,
}

impl<'a> Owners<'a> {
    fn new(group: &'a GroupSpec<'a>, owned: Vec<Vec<Partition>>) -> Self {
        let mut by_count = vec![BTreeSet::new(); group.subscriptions.len()];
        for (at, member) in group.members.iter().enumerate() {
            by_count[member.subscription].insert((owned[at].len(), at));
        }
        Self {
            group,
            owned,
            by_count,
        }
    }

    /// The first of the members with this subscription that have the fewest partitions, after their number.
    fn least(&self, subscription: usize) -> Option<(usize, usize)> {
        step();
        self.by_count[subscription].first().copied()
    }

    fn change<T>(&mut self, at: usize, change: impl FnOnce(&mut Vec<Partition>) -> T) -> T {
        let by_count = &mut self.by_count[self.group.members[at].subscription];
        by_count.remove(&(self.owned[at].len(), at));
        let result = change(&mut self.owned[at]);
        by_count.insert((self.owned[at].len(), at));
        result
    }

    /// Give each free partition of a topic to the member with the fewest, out of those with these subscriptions.
    fn hand_out(&mut self, free: impl Iterator<Item = Partition>, subscriptions: &[usize]) {
        let least = subscriptions.iter().filter_map(|index| self.least(*index));
        let mut least: BinaryHeap<_> = least.map(Reverse).collect();
        for partition in free {
            if let Some(Reverse((_, at))) = least.pop() {
                self.change(at, |owned| owned.push(partition));
                least.extend(self.least(self.group.members[at].subscription).map(Reverse));
            }
        }
    }

    /// Terminates because each move reduces the sum of the squared partition counts.
    fn balance(&mut self, subscriptions: &BTreeMap<TopicId, Vec<usize>>) {
        let mut moved = true;
        while moved {
            moved = false;
            // No move makes this smaller.
            let fewest = self.owned.iter().map(Vec::len).min().unwrap_or(0);
            for from in 0..self.owned.len() {
                let mut slot = self.owned[from].len();
                // A topic whose subscribers all have enough. That does not change while this member gives others away.
                let mut settled = None;
                // From the end, so that the most recently added partitions move first.
                while slot > 0 && self.owned[from].len() > fewest + 1 {
                    slot -= 1;
                    let topic = self.owned[from][slot].0;
                    if settled == Some(topic) {
                        continue;
                    }
                    let of_topic = subscriptions[&topic].iter();
                    match of_topic.filter_map(|index| self.least(*index)).min() {
                        Some((count, to)) if count + 1 < self.owned[from].len() => {
                            let partition = self.change(from, |owned| owned.remove(slot));
                            self.change(to, |owned| owned.push(partition));
                            moved = true;
                        }
                        _ => settled = Some(topic),
                    }
                }
            }
        }
    }
}
