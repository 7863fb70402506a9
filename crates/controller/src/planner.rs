//! Plans where replicas and leaders should be, for the commands of `ottla cluster` and for the controller. No I/O.
//!
//! The goals, the most important first:
//!
//! 1. Replicas are only on the given brokers, and a partition keeps its number of them.
//! 2. No broker gets more than it has room for (`disk`).
//! 3. The replicas of a partition are spread evenly over the racks. A broker without a rack is a rack of its own.
//! 4. Brokers have equally many replicas of each topic, and then of all topics together (`spread`).
//! 5. Replicas take about the same share of each broker's disks (`shares`).
//! 6. Brokers are the preferred leaders of equally many partitions, except for those that are demoted. This only changes
//!    the order of replicas. But no move leaves a partition with only demoted brokers while another one has room for it.
//!
//! Topics are counted in *tiers*, each of which counts what the earlier ones have put on the brokers, but not the later ones.
//! Internal topics come last, so that their many idle partitions do not make up for busy ones. Topics with few replicas come
//! first, because their leaders have the fewest places to go.
//!
//! A replica moves only for one of these goals. `directories` chooses among the disks of one broker, and `replacement`
//! moves single replicas.

use std::collections::BTreeMap;

pub use directories::plan_directories;
pub use disk::{Disk, MAX_FILL};
pub(crate) use replacement::{Obstacle, Replacements};
pub use shares::outliers;
use spread::{Item, Spread};

mod counts;
mod directories;
mod disk;
mod replacement;
mod shares;
mod spread;

/// A broker that may have replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Broker {
    pub id: i32,
    pub rack: Option<String>,
    /// Without an open one, it gets no replicas that could stay where they are.
    pub disks: Vec<Disk>,
    /// Whether it is to lead only the partitions that have no other broker.
    pub is_demoted: bool,
}

/// A partition to plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition<'a> {
    pub topic: &'a str,
    /// The preferred leader first, and [`VACANT`] for each replica that is to be added.
    pub replicas: Vec<i32>,
    /// What one replica takes on a disk.
    pub bytes: u64,
}

/// In place of the broker of a replica that does not exist yet.
pub const VACANT: i32 = -1;

/// What may move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// Any replica and leader.
    All,
    /// Only those on other brokers than the given ones.
    Leaving,
    /// The same, and the leaders of all partitions that get a new replica.
    Growing,
    /// The same as `Leaving`, and any leader.
    Leaders,
}

/// The new replicas of each partition, the preferred leader first. The partitions of a topic must follow each other, and none
/// may have more replicas than there are `brokers`, which are sorted by id.
pub fn plan(partitions: &[Partition<'_>], brokers: &[Broker], scope: Scope) -> Vec<Vec<i32>> {
    /// Two are usual, and more are needed if disks are nearly full.
    const MAX_ROUNDS: usize = 16;
    let order = smallest_first(partitions);
    let ordered: Vec<_> = order.iter().map(|at| &partitions[*at]).collect();
    let mut plan = Plan::new(&ordered, brokers, scope);
    plan.even_out_replicas();
    if scope == Scope::All {
        // Each goal can make room for the other, so they take turns until one has nothing to do.
        for round in 0..MAX_ROUNDS {
            let has_traded = shares::even_out(&mut plan, true);
            let needs_counting = has_traded || round == 0 || plan.is_tight();
            if !(needs_counting && plan.even_out_replicas()) {
                break;
            }
        }
    }
    plan.even_out_leaders();
    let mut planned = vec![Vec::new(); partitions.len()];
    for (at, replicas) in order.into_iter().zip(plan.now) {
        planned[at] = replicas.into_iter().map(|one| brokers[one].id).collect();
    }
    planned
}

/// The indexes of the partitions, topic by topic. The counts are evened out with the first partitions that can move, and
/// the small ones cost the least.
fn smallest_first(partitions: &[Partition<'_>]) -> Vec<usize> {
    let mut order: Vec<usize> = (0..partitions.len()).collect();
    let is_same = |one: &usize, next: &usize| partitions[*one].topic == partitions[*next].topic;
    let mut topics: Vec<_> = order.chunk_by_mut(is_same).collect();
    for topic in &mut topics {
        topic.sort_by_key(|at| partitions[*at].bytes);
    }
    topics.sort_by_key(|topic| partitions[topic[0]].bytes);
    topics.into_iter().flatten().map(|at| *at).collect()
}

/// In place of the index of a broker that is not among the given ones.
const LEAVING: usize = usize::MAX;

/// The indexes of the partitions of a topic.
type Topic = std::ops::Range<usize>;

/// The topics by whether they are internal, and by their replication factor.
fn tiers(partitions: &[&Partition<'_>]) -> Vec<Vec<Topic>> {
    let (mut tiers, mut start) = (BTreeMap::<_, Vec<_>>::new(), 0);
    for topic in partitions.chunk_by(|one, next| one.topic == next.topic) {
        let factor = topic.iter().map(|one| one.replicas.len()).max();
        let tier = (topic[0].topic.starts_with("__"), factor);
        let topics = tiers.entry(tier).or_default();
        topics.push(start..start + topic.len());
        start += topic.len();
    }
    tiers.into_values().collect()
}

/// Brokers and partitions are indexes here.
struct Plan<'a> {
    brokers: &'a [Broker],
    /// For each broker, a number that those of its rack share.
    racks: Vec<usize>,
    /// For each broker, the bytes that it may still get when all moves so far are done.
    rooms: Vec<i64>,
    scope: Scope,
    tiers: Vec<Vec<Topic>>,
    /// The size of each partition.
    bytes: Vec<i64>,
    before: Vec<Vec<usize>>,
    now: Vec<Vec<usize>>,
    /// How often a replica has got another broker.
    steps: usize,
}

impl<'a> Plan<'a> {
    fn new(partitions: &[&Partition<'_>], brokers: &'a [Broker], scope: Scope) -> Self {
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
        Self {
            brokers,
            racks: brokers.iter().enumerate().map(rack).collect(),
            rooms: brokers.iter().map(|one| disk::room(&one.disks)).collect(),
            scope,
            tiers: tiers(partitions),
            bytes: partitions.iter().map(|it| disk::signed(it.bytes)).collect(),
            now: before.clone(),
            before,
            steps: 0,
        }
    }

    /// Number of replicas of a partition in the rack of `broker`.
    fn in_rack(&self, partition: usize, broker: usize) -> usize {
        let is_same = |other: &&usize| self.racks.get(**other) == Some(&self.racks[broker]);
        self.now[partition].iter().filter(is_same).count()
    }

    /// Whether a replica can go from one broker to another, and leave its partition spread over the racks as well as it is.
    fn keeps_racks(&self, partition: usize, from: usize, to: usize) -> bool {
        let replicas = &self.now[partition];
        replicas.contains(&from)
            && !replicas.contains(&to)
            && (self.racks[from] == self.racks[to]
                || self.in_rack(partition, to) < self.in_rack(partition, from))
    }

    /// Whether the partition has a broker that is not demoted after such a move.
    fn keeps_leader(&self, partition: usize, from: usize, to: usize) -> bool {
        let may_lead = |at: &usize| self.brokers.get(*at).is_some_and(|it| !it.is_demoted);
        may_lead(&to)
            || self.now[partition]
                .iter()
                .filter(|at| **at != from)
                .any(may_lead)
    }

    /// Whether a replica may move only to even out counts or bytes.
    fn may_move(&self, partition: usize, from: usize, to: usize) -> bool {
        self.keeps_racks(partition, from, to) && self.keeps_leader(partition, from, to)
    }

    fn fits(&self, partition: usize, broker: usize) -> bool {
        self.bytes[partition] <= self.rooms[broker]
    }

    /// Whether some partition is too large for some broker.
    fn is_tight(&self) -> bool {
        self.bytes.iter().max() > self.rooms.iter().min()
    }

    fn replace(&mut self, partition: usize, from: usize, to: usize) {
        if let Some(replica) = self.now[partition].iter_mut().find(|one| **one == from) {
            *replica = to;
            self.rooms[to] -= self.bytes[partition];
            if from != LEAVING {
                self.rooms[from] += self.bytes[partition];
            }
            self.steps += 1;
        }
    }

    /// Goals 1 to 4. Returns whether a replica has moved.
    fn even_out_replicas(&mut self) -> bool {
        let steps = self.steps;
        let mut earlier = vec![0; self.brokers.len()];
        for tier in &self.tiers.clone() {
            self.place(tier, &earlier);
            self.even_out(Item::NewReplica, tier, &earlier);
            if self.scope == Scope::All {
                // What the topics need is copied anyway, and the choice of its brokers may even out the totals for free.
                Spread::new(self, Item::Replica, tier, &earlier).even_out_topics();
                self.even_out(Item::NewReplica, tier, &earlier);
                self.even_out(Item::Replica, tier, &earlier);
            }
            for topic in tier {
                self.count(topic, &mut earlier);
            }
        }
        self.steps > steps
    }

    /// Goal 6.
    fn even_out_leaders(&mut self) {
        let mut earlier = vec![0; self.brokers.len()];
        for (before, now) in self.before.iter().zip(&mut self.now) {
            if before != now || matches!(self.scope, Scope::All | Scope::Leaders) {
                now.sort_by_key(|broker| self.brokers[*broker].is_demoted);
            }
        }
        for tier in &self.tiers.clone() {
            self.even_out(Item::Leader, tier, &earlier);
            for partition in tier.iter().flat_map(Topic::clone) {
                earlier[self.now[partition][0]] += 1;
            }
        }
    }

    /// Goals 1 and 3. `earlier` has the replicas of the earlier tiers on each broker.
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
            let to = free.min_by_key(|at| {
                (
                    !self.fits(partition, *at),
                    !self.keeps_leader(partition, LEAVING, *at),
                    crowding(at),
                )
            })?;
            return Some((LEAVING, to));
        }
        let from = replicas.iter().copied().max_by_key(crowding)?;
        let together = self.in_rack(partition, from);
        if self.scope != Scope::All || together == 1 {
            return None;
        }
        let with_room =
            free.filter(|at| self.fits(partition, *at) && self.keeps_leader(partition, from, *at));
        let to = with_room.min_by_key(crowding)?;
        (self.in_rack(partition, to) + 1 < together).then_some((from, to))
    }

    /// A round overlooks moves that its own moves make possible, so it is repeated until it finds none.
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
