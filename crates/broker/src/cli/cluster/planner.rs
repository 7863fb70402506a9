//! Plans where replicas and leaders should be. No I/O.
//!
//! The goals, the most important first:
//!
//! 1. Replicas are only on the given brokers, and a partition keeps its number of them.
//! 2. The replicas of a partition are spread evenly over the racks. A broker without a rack is a rack of its own.
//! 3. Brokers have equally many replicas, as far as the racks allow it.
//! 4. Brokers are the preferred leader of equally many partitions, which only changes the order of replicas.
//!
//! A replica moves only for one of these goals. Partitions are visited in an order that scatters them, so that a new broker
//! gets a share of each large topic. For given brokers the cost is linear in the number of replicas.

/// A broker that may have replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Broker {
    pub(super) id: i32,
    pub(super) rack: Option<String>,
}

/// What may move.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Any replica and leader.
    All,
    /// Only those on other brokers than the given ones.
    Leaving,
}

/// The new replicas of each partition, the preferred leader first. No partition may have more replicas than there are
/// `brokers`, which are sorted by id.
pub(super) fn plan(partitions: &[&[i32]], brokers: &[Broker], scope: Scope) -> Vec<Vec<i32>> {
    let order = scattered(partitions.len());
    let index = |id: &i32| {
        let found = brokers.binary_search_by_key(id, |broker| broker.id);
        found.unwrap_or(LEAVING)
    };
    let before = (order.iter()).map(|at| partitions[*at].iter().map(index).collect());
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
    plan.place();
    while plan.even_out(Item::NewReplica) {}
    while scope == Scope::All && plan.even_out(Item::Replica) {}
    while plan.even_out(Item::Leader) {}
    let mut planned = vec![Vec::new(); partitions.len()];
    for (at, replicas) in order.into_iter().zip(plan.now) {
        planned[at] = replicas.into_iter().map(|one| brokers[one].id).collect();
    }
    planned
}

/// In place of the index of a broker that is not among the given ones.
const LEAVING: usize = usize::MAX;

/// The numbers below `count` in steps of the golden ratio, so that each beginning of the list covers the range evenly.
fn scattered(count: usize) -> Vec<usize> {
    let has_common_divisor = |mut one: usize, mut other: usize| {
        while other > 0 {
            (one, other) = (other, one % other);
        }
        one > 1
    };
    let mut step = (count as f64 * 0.618_033_988_749_895) as usize;
    while count > 0 && has_common_divisor(step, count) {
        step += 1;
    }
    let next = |at: &usize| (at + step).checked_rem(count);
    std::iter::successors(Some(0), next).take(count).collect()
}

/// Brokers and partitions are indexes here.
struct Plan {
    /// For each broker, a number that those of its rack share.
    racks: Vec<usize>,
    scope: Scope,
    before: Vec<Vec<usize>>,
    now: Vec<Vec<usize>>,
}

/// What is handed from one broker to another.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Item {
    /// A replica that has to be copied anyway, so that another place costs nothing.
    NewReplica,
    Replica,
    Leader,
}

/// The state of [`Plan::even_out`].
struct Round {
    item: Item,
    /// Number of items of each broker.
    load: Vec<usize>,
    /// For each broker, the partitions whose item it may give away, or has given away.
    held: Vec<Vec<usize>>,
    /// For each pair of brokers, how many partitions of the first one are known to be of no use for the second one. So each
    /// is looked at once for each broker.
    passed: Vec<usize>,
    /// Brokers that can give nothing to one with fewer items.
    is_stuck: Vec<bool>,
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

    /// Goals 1 and 2.
    fn place(&mut self) {
        let mut load = vec![0_usize; self.racks.len()];
        for broker in self.now.iter().flatten().filter(|one| **one != LEAVING) {
            load[*broker] += 1;
        }
        for partition in 0..self.now.len() {
            while let Some((from, to)) = self.misplaced(partition, &load) {
                self.replace(partition, from, to);
                load[to] += 1;
                if from != LEAVING {
                    load[from] -= 1;
                }
            }
        }
    }

    /// A replica of the partition that has to move, and the best broker for it.
    fn misplaced(&self, partition: usize, load: &[usize]) -> Option<(usize, usize)> {
        let replicas = &self.now[partition];
        let crowding = |broker: &usize| (self.in_rack(partition, *broker), load[*broker]);
        let free = (0..load.len()).filter(|broker| !replicas.contains(broker));
        if replicas.contains(&LEAVING) {
            return Some((LEAVING, free.min_by_key(crowding)?));
        }
        let from = replicas.iter().copied().max_by_key(crowding)?;
        let together = self.in_rack(partition, from);
        if self.scope == Scope::Leaving || together == 1 {
            return None;
        }
        let to = free.min_by_key(crowding)?;
        (self.in_rack(partition, to) + 1 < together).then_some((from, to))
    }

    /// Goals 3 and 4: hands items from the brokers with the most to those with the fewest. Returns whether that has helped,
    /// in which case it may help again.
    fn even_out(&mut self, item: Item) -> bool {
        let count = self.racks.len();
        let mut round = Round {
            item,
            load: vec![0; count],
            held: vec![Vec::new(); count],
            passed: vec![0; count * count],
            is_stuck: vec![false; count],
        };
        for (partition, (now, before)) in self.now.iter().zip(&self.before).enumerate() {
            let owners = if item == Item::Leader { 1 } else { now.len() };
            for broker in now.iter().take(owners) {
                round.load[*broker] += 1;
                let may_move = match item {
                    Item::NewReplica => !before.contains(broker),
                    Item::Replica => true,
                    Item::Leader => self.scope == Scope::All || before[0] == LEAVING,
                };
                if may_move {
                    round.held[*broker].push(partition);
                }
            }
        }
        let mut has_helped = false;
        loop {
            let givers = (0..count).filter(|broker| !round.is_stuck[*broker]);
            let Some(from) = givers.max_by_key(|broker| round.load[*broker]) else {
                return has_helped;
            };
            if round.load.iter().all(|load| load + 1 >= round.load[from]) {
                return has_helped;
            }
            let chain = self.chain(&mut round, from);
            let mut links = chain.windows(2);
            if !chain.is_empty() && links.all(|link| self.hand_over(&mut round, link[1], link[0])) {
                has_helped = true;
            } else {
                round.is_stuck[from] = true;
            }
        }
    }

    /// The shortest chain of brokers that pass an item on from `from` to one with at least two fewer, that one first. It is
    /// empty if there is none.
    fn chain(&self, round: &mut Round, from: usize) -> Vec<usize> {
        let count = self.racks.len();
        let limit = round.load[from];
        let mut givers = vec![None; count];
        let (mut reached, mut next) = (vec![from], 0);
        while let Some(&giver) = reached.get(next) {
            next += 1;
            loop {
                let takers = (0..count).filter(|to| {
                    round.load[*to] + 1 < limit
                        && round.passed[giver * count + to] < round.held[giver].len()
                });
                let Some(to) = takers.min_by_key(|to| round.load[*to]) else {
                    break;
                };
                if self.movable(round, giver, to).is_some() {
                    givers[to] = Some(giver);
                    return std::iter::successors(Some(to), |at| givers[*at]).collect();
                }
            }
            for (to, known) in givers.iter_mut().enumerate() {
                let is_new = to != from && known.is_none() && !round.is_stuck[to];
                if is_new && self.movable(round, giver, to).is_some() {
                    *known = Some(giver);
                    reached.push(to);
                }
            }
        }
        for broker in reached {
            round.is_stuck[broker] = true;
        }
        Vec::new()
    }

    /// The next partition whose item `from` can give to `to`.
    fn movable(&self, round: &mut Round, from: usize, to: usize) -> Option<usize> {
        let passed = &mut round.passed[from * self.racks.len() + to];
        loop {
            #[cfg(test)]
            tests::count_step();
            let partition = *round.held[from].get(*passed)?;
            let replicas = &self.now[partition];
            let is_movable = match round.item {
                Item::Leader => replicas[0] == from && replicas.contains(&to),
                Item::NewReplica | Item::Replica => {
                    replicas.contains(&from)
                        && !replicas.contains(&to)
                        && (self.racks[from] == self.racks[to]
                            || self.in_rack(partition, to) < self.in_rack(partition, from))
                }
            };
            if is_movable {
                return Some(partition);
            }
            *passed += 1;
        }
    }

    fn hand_over(&mut self, round: &mut Round, from: usize, to: usize) -> bool {
        let Some(partition) = self.movable(round, from, to) else {
            return false;
        };
        let replicas = &mut self.now[partition];
        match replicas.iter().position(|broker| *broker == to) {
            Some(follower) => replicas.swap(0, follower),
            None => self.replace(partition, from, to),
        }
        round.load[from] -= 1;
        round.load[to] += 1;
        round.held[to].push(partition);
        true
    }
}

#[cfg(test)]
mod tests;
