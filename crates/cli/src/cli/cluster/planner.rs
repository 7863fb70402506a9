//! Plans where replicas and leaders should be. No I/O.
//!
//! The goals, the most important first:
//!
//! 1. Replicas are only on the given brokers, and a partition keeps its number of them.
//! 2. The replicas of a partition are spread evenly over the racks. A broker without a rack is a rack of its own.
//! 3. Brokers have equally many replicas of each topic, and then of all topics together, as far as the racks allow it.
//! 4. The same holds for the preferred leaders, which only changes the order of replicas.
//!
//! Topics are planned in *tiers*, each of which counts what the earlier ones have put on the brokers, but not the later ones.
//! Internal topics come last, so that their many idle partitions do not make up for busy ones. Topics with few replicas come
//! first, because their leaders have the fewest places to go.
//!
//! A replica moves only for one of these goals. For given brokers the cost is linear in the number of replicas.

use std::collections::BTreeMap;

use spread::{Item, Spread};

mod spread;

/// A broker that may have replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Broker {
    pub(super) id: i32,
    pub(super) rack: Option<String>,
}

/// A partition to plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Partition<'a> {
    pub(super) topic: &'a str,
    /// The preferred leader first, and [`VACANT`] for each replica that is to be added.
    pub(super) replicas: Vec<i32>,
}

/// In place of the broker of a replica that does not exist yet.
pub(super) const VACANT: i32 = -1;

/// What may move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Any replica and leader.
    All,
    /// Only those on other brokers than the given ones.
    Leaving,
    /// The same, and the leaders of all partitions that get a new replica.
    Growing,
}

/// The new replicas of each partition, the preferred leader first. The partitions of a topic must follow each other, and none
/// may have more replicas than there are `brokers`, which are sorted by id.
pub(super) fn plan(
    partitions: &[Partition<'_>],
    brokers: &[Broker],
    scope: Scope,
) -> Vec<Vec<i32>> {
    let index = |id: &i32| {
        let found = brokers.binary_search_by_key(id, |broker| broker.id);
        found.unwrap_or(LEAVING)
    };
    let before = (partitions.iter()).map(|one| one.replicas.iter().map(index).collect());
    let before: Vec<Vec<usize>> = before.collect();
    let rack = |(own, broker): (usize, &Broker)| {
        let is_same = |other: &Broker| broker.rack.is_some() && other.rack == broker.rack;
        brokers.iter().position(is_same).unwrap_or(own)
    };
    let mut plan = Plan {
        racks: brokers.iter().enumerate().map(rack).collect(),
        scope,
        now: before.clone(),
        before,
    };
    let (mut replicas, mut leaders) = (vec![0; brokers.len()], vec![0; brokers.len()]);
    for tier in tiers(partitions).values() {
        plan.place(tier, &replicas);
        plan.even_out(Item::NewReplica, tier, &replicas);
        if scope == Scope::All {
            // What the topics need is copied anyway, and the choice of its brokers may even out the totals for free.
            Spread::new(&mut plan, Item::Replica, tier, &replicas).even_out_topics();
            plan.even_out(Item::NewReplica, tier, &replicas);
            plan.even_out(Item::Replica, tier, &replicas);
        }
        plan.even_out(Item::Leader, tier, &leaders);
        for partition in tier.iter().flat_map(Topic::clone) {
            for (at, broker) in plan.now[partition].iter().enumerate() {
                replicas[*broker] += 1;
                leaders[*broker] += usize::from(at == 0);
            }
        }
    }
    let ids = |replicas: Vec<usize>| replicas.into_iter().map(|one| brokers[one].id).collect();
    plan.now.into_iter().map(ids).collect()
}

/// In place of the index of a broker that is not among the given ones.
const LEAVING: usize = usize::MAX;

/// The indexes of the partitions of a topic.
type Topic = std::ops::Range<usize>;

/// The topics by whether they are internal, and by their replication factor.
fn tiers(partitions: &[Partition<'_>]) -> BTreeMap<(bool, usize), Vec<Topic>> {
    let (mut tiers, mut start) = (BTreeMap::<_, Vec<_>>::new(), 0);
    for topic in partitions.chunk_by(|one, next| one.topic == next.topic) {
        let tier = (topic[0].topic.starts_with("__"), topic[0].replicas.len());
        let topics = tiers.entry(tier).or_default();
        topics.push(start..start + topic.len());
        start += topic.len();
    }
    tiers
}

/// Brokers and partitions are indexes here.
struct Plan {
    /// For each broker, a number that those of its rack share.
    racks: Vec<usize>,
    scope: Scope,
    before: Vec<Vec<usize>>,
    now: Vec<Vec<usize>>,
}

impl Plan {
    /// Number of replicas of a partition in the rack of `broker`.
    fn in_rack(&self, partition: usize, broker: usize) -> usize {
        let is_same = |other: &&usize| self.racks.get(**other) == Some(&self.racks[broker]);
        self.now[partition].iter().filter(is_same).count()
    }

    fn replace(&mut self, partition: usize, from: usize, to: usize) {
        if let Some(replica) = self.now[partition].iter_mut().find(|one| **one == from) {
            *replica = to;
        }
    }

    /// Goals 1 and 2. `earlier` has the replicas of the earlier tiers on each broker.
    fn place(&mut self, tier: &[Topic], earlier: &[usize]) {
        let mut total = earlier.to_vec();
        for topic in tier {
            self.count(topic, &mut total);
        }
        for topic in tier {
            let mut of_topic = vec![0; total.len()];
            self.count(topic, &mut of_topic);
            for partition in topic.clone() {
                while let Some((from, to)) = self.misplaced(partition, &of_topic, &total) {
                    self.replace(partition, from, to);
                    for load in [&mut of_topic, &mut total] {
                        load[to] += 1;
                        if from != LEAVING {
                            load[from] -= 1;
                        }
                    }
                }
            }
        }
    }

    /// Adds the replicas of a topic to the `load` of their brokers.
    fn count(&self, topic: &Topic, load: &mut [usize]) {
        let brokers = self.now[topic.clone()].iter().flatten();
        for broker in brokers.filter(|one| **one != LEAVING) {
            load[*broker] += 1;
        }
    }

    /// A replica of the partition that has to move, and the best broker for it.
    fn misplaced(
        &self,
        partition: usize,
        of_topic: &[usize],
        total: &[usize],
    ) -> Option<(usize, usize)> {
        let replicas = &self.now[partition];
        let crowding = |at: &usize| (self.in_rack(partition, *at), of_topic[*at], total[*at]);
        let free = (0..total.len()).filter(|broker| !replicas.contains(broker));
        if replicas.contains(&LEAVING) {
            return Some((LEAVING, free.min_by_key(crowding)?));
        }
        let from = replicas.iter().copied().max_by_key(crowding)?;
        let together = self.in_rack(partition, from);
        if self.scope != Scope::All || together == 1 {
            return None;
        }
        let to = free.min_by_key(crowding)?;
        (self.in_rack(partition, to) + 1 < together).then_some((from, to))
    }

    /// Goals 3 and 4. A round overlooks moves that its own moves make possible, so it is repeated until it finds none.
    fn even_out(&mut self, item: Item, tier: &[Topic], earlier: &[usize]) {
        /// Two or three are usual.
        const MAX_ROUNDS: usize = 32;
        for _ in 0..MAX_ROUNDS {
            let mut spread = Spread::new(self, item, tier, earlier);
            let has_helped = [spread.even_out_topics(), spread.even_out_totals()];
            if has_helped == [false; 2] {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests;
