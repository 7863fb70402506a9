//! One round of handing replicas or leaderships from the brokers with the most to those with the fewest.
//!
//! A broker often cannot give an item to the one that needs it, because that one has the partition already, is in the wrong
//! rack, or has no replica to lead. The item then travels along a *chain*: each broker gives one to the next, so that only
//! the numbers of the first and the last one change.

use super::{LEAVING, Plan, Scope, Topic};

/// What is handed from one broker to another.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Item {
    /// A replica that has to be copied anyway, so that another place costs nothing.
    NewReplica,
    Replica,
    Leader,
}

/// Partitions or topics of which a broker may give an item away.
#[derive(Clone, Default)]
struct Offers {
    list: Vec<usize>,
    /// For each other broker, how many of the list are known to be of no use to it. So each is looked at once for each broker.
    passed: Vec<u32>,
}

impl Offers {
    /// The first one that has not been passed for the broker `to`.
    fn next(&self, to: usize) -> Option<usize> {
        #[cfg(test)]
        super::tests::count_step();
        let passed = self.passed.get(to).copied().unwrap_or(0);
        self.list.get(passed as usize).copied()
    }

    fn pass(&mut self, to: usize) {
        if self.passed.len() <= to {
            self.passed.resize(to + 1, 0);
        }
        self.passed[to] += 1;
    }
}

/// The items of one topic, or of all.
#[derive(Default)]
struct Level {
    /// The brokers that have replicas, in order. Most topics are on few of the brokers.
    holders: Vec<Holder>,
    /// The racks in which none of the partitions can have a further replica.
    full_racks: Vec<usize>,
}

struct Holder {
    broker: usize,
    /// Its number of items.
    load: usize,
    /// Partitions of the topic; in the level of all topics, topics.
    offers: Offers,
}

impl Level {
    fn find(&self, broker: usize) -> Result<usize, usize> {
        match self.holders.get(broker) {
            Some(holder) if holder.broker == broker => Ok(broker),
            _ => self.holders.binary_search_by_key(&broker, |it| it.broker),
        }
    }

    fn get(&self, broker: usize) -> Option<&Holder> {
        self.find(broker).ok().map(|at| &self.holders[at])
    }

    fn load(&self, broker: usize) -> usize {
        self.get(broker).map_or(0, |holder| holder.load)
    }

    fn holder(&mut self, broker: usize) -> &mut Holder {
        let at = self.find(broker).unwrap_or_else(|at| {
            let load = 0;
            let offers = Offers::default();
            self.holders.insert(
                at,
                Holder {
                    broker,
                    load,
                    offers,
                },
            );
            at
        });
        &mut self.holders[at]
    }

    fn record_move(&mut self, offer: usize, from: usize, to: usize) {
        self.holder(from).load -= 1;
        self.holder(to).load += 1;
        self.holder(to).offers.list.push(offer);
    }
}

/// The state of a round over the topics of a tier.
pub(super) struct Spread<'a, 'p> {
    plan: &'a mut Plan<'p>,
    item: Item,
    topics: Vec<Level>,
    total: Level,
}

impl<'a, 'p> Spread<'a, 'p> {
    /// `earlier` has the items of the earlier tiers on each broker.
    pub(super) fn new(
        plan: &'a mut Plan<'p>,
        item: Item,
        tier: &[Topic],
        earlier: &[usize],
    ) -> Self {
        let mut topics = Vec::with_capacity(tier.len());
        let mut total = Level::default();
        for (broker, load) in earlier.iter().enumerate() {
            total.holder(broker).load = *load;
        }
        for (index, partitions) in tier.iter().enumerate() {
            let mut topic = Level::default();
            for partition in partitions.clone() {
                let (now, before) = (&plan.now[partition], &plan.before[partition]);
                for (at, &broker) in now.iter().enumerate() {
                    let holder = topic.holder(broker);
                    let overall = total.holder(broker);
                    if item == Item::Leader && at > 0 {
                        continue;
                    }
                    holder.load += 1;
                    overall.load += 1;
                    let may_move = match (item, plan.scope) {
                        (Item::NewReplica, _) => !before.contains(&broker),
                        (Item::Replica, _) | (Item::Leader, Scope::All | Scope::Leaders) => true,
                        (Item::Leader, Scope::Leaving) => before[0] == LEAVING,
                        (Item::Leader, Scope::Growing) => before.contains(&LEAVING),
                    };
                    if may_move {
                        if holder.offers.list.is_empty() {
                            overall.offers.list.push(index);
                        }
                        holder.offers.list.push(partition);
                    }
                }
                let most = now.iter().map(|it| plan.in_rack(partition, *it)).max();
                if partition == partitions.start {
                    topic
                        .full_racks
                        .extend(now.iter().map(|it| plan.racks[*it]));
                }
                // A rack has the index of one of its brokers.
                (topic.full_racks).retain(|rack| Some(plan.in_rack(partition, *rack)) == most);
            }
            if index == 0 {
                total.full_racks.clone_from(&topic.full_racks);
            }
            (total.full_racks).retain(|rack| topic.full_racks.contains(rack));
            topics.push(topic);
        }
        Self {
            plan,
            item,
            topics,
            total,
        }
    }

    /// Evens out each topic by itself. Returns whether that has helped.
    pub(super) fn even_out_topics(&mut self) -> bool {
        let mut has_helped = false;
        for topic in 0..self.topics.len() {
            if self.topics[topic].holders.iter().any(|it| it.load > 1) {
                has_helped |= self.even_out(Some(topic));
            }
        }
        has_helped
    }

    /// Evens out the totals with moves that leave each topic as even as it is. Returns whether that has helped.
    pub(super) fn even_out_totals(&mut self) -> bool {
        self.even_out(None)
    }

    /// The load of a broker in a topic or in all. The total decides between brokers with equally many of a topic.
    fn load(&self, topic: Option<usize>, broker: usize) -> (usize, usize) {
        let level = topic.map_or(&self.total, |topic| &self.topics[topic]);
        (level.load(broker), self.total.load(broker))
    }

    fn even_out(&mut self, topic: Option<usize>) -> bool {
        let count = self.plan.brokers.len();
        // Brokers that can give nothing to one with fewer items.
        let (mut is_stuck, mut has_helped) = (vec![false; count], false);
        loop {
            let loads = Vec::from_iter((0..count).map(|broker| self.load(topic, broker)));
            let givers = (0..count).filter(|broker| !is_stuck[*broker]);
            let Some(from) = givers.max_by_key(|broker| loads[*broker]) else {
                return has_helped;
            };
            let limit = loads[from].0;
            let mut takers =
                Vec::from_iter((0..count).filter(|broker| loads[*broker].0 + 1 < limit));
            if takers.is_empty() {
                return has_helped;
            }
            takers.sort_by_key(|broker| loads[*broker]);
            takers.retain(|to| self.may_reach(topic, from, *to));
            let chain = self.chain(topic, from, &takers, &mut is_stuck);
            match self.pass_along(topic, &chain) {
                true => has_helped = true,
                false => is_stuck[from] = true,
            }
        }
    }

    /// The shortest chain from `from` to one of the `takers`, which are in the order of their need. It is listed from its end.
    /// If there is none, it is empty, and all brokers that `from` reaches are stuck.
    fn chain(
        &mut self,
        topic: Option<usize>,
        from: usize,
        takers: &[usize],
        is_stuck: &mut [bool],
    ) -> Vec<usize> {
        let mut givers = vec![None; is_stuck.len()];
        let (mut reached, mut next) = (vec![from], 0);
        while let Some(&giver) = reached.get(next).filter(|_| !takers.is_empty()) {
            next += 1;
            let mut in_need = takers.iter().copied();
            if let Some(to) = in_need.find(|to| self.offer(topic, giver, *to).is_some()) {
                givers[to] = Some(giver);
                return std::iter::successors(Some(to), |at| givers[*at]).collect();
            }
            for (to, known) in givers.iter_mut().enumerate() {
                let is_new = to != from && known.is_none() && !is_stuck[to];
                if is_new && self.offer(topic, giver, to).is_some() {
                    *known = Some(giver);
                    reached.push(to);
                }
            }
        }
        for broker in reached {
            is_stuck[broker] = true;
        }
        Vec::new()
    }

    /// False if it is plain that no chain leads from one broker to the other. A search that fails costs the most.
    fn may_reach(&self, topic: Option<usize>, from: usize, to: usize) -> bool {
        let plan = &*self.plan;
        let level = topic.map_or(&self.total, |topic| &self.topics[topic]);
        match self.item {
            Item::Leader => !plan.brokers[to].is_demoted && level.get(to).is_some(),
            Item::NewReplica | Item::Replica => {
                let is_in_reach = plan.racks[from] == plan.racks[to]
                    || !level.full_racks.contains(&plan.racks[to]);
                is_in_reach && plan.rooms[to] >= 0
            }
        }
    }

    /// The chain by which an item of this topic gets from `from` to `to` without making the topic less even.
    fn chain_in_topic(&mut self, topic: usize, from: usize, to: usize) -> Vec<usize> {
        let level = &self.topics[topic];
        if !self.may_reach(Some(topic), from, to) || level.load(from) <= level.load(to) {
            return Vec::new();
        }
        let mut is_stuck = vec![false; self.plan.brokers.len()];
        self.chain(Some(topic), from, &[to], &mut is_stuck)
    }

    /// The next partition of `topic` whose item `from` can give to `to`; without a topic, the next topic that has one.
    fn offer(&mut self, topic: Option<usize>, from: usize, to: usize) -> Option<usize> {
        loop {
            let offer = self.level(topic).get(from)?.offers.next(to)?;
            let is_of_use = match topic {
                Some(_) => self.is_movable(offer, from, to),
                None => !self.chain_in_topic(offer, from, to).is_empty(),
            };
            if is_of_use {
                return Some(offer);
            }
            self.level(topic).holder(from).offers.pass(to);
        }
    }

    fn level(&mut self, topic: Option<usize>) -> &mut Level {
        match topic {
            Some(topic) => &mut self.topics[topic],
            None => &mut self.total,
        }
    }

    fn is_movable(&self, partition: usize, from: usize, to: usize) -> bool {
        let plan = &*self.plan;
        let replicas = &plan.now[partition];
        match self.item {
            Item::Leader => {
                replicas[0] == from && replicas.contains(&to) && !plan.brokers[to].is_demoted
            }
            Item::NewReplica | Item::Replica => {
                plan.may_move(partition, from, to) && plan.fits(partition, to)
            }
        }
    }

    /// Returns whether there is a chain, and an item has reached its end.
    fn pass_along(&mut self, topic: Option<usize>, chain: &[usize]) -> bool {
        let mut links = chain.windows(2);
        !chain.is_empty() && links.all(|link| self.hand_over(topic, link[1], link[0]))
    }

    fn hand_over(&mut self, topic: Option<usize>, from: usize, to: usize) -> bool {
        let Some(offer) = self.offer(topic, from, to) else {
            return false;
        };
        let Some(topic) = topic else {
            let chain = self.chain_in_topic(offer, from, to);
            return self.pass_along(Some(offer), &chain);
        };
        let replicas = &mut self.plan.now[offer];
        match replicas.iter().position(|broker| *broker == to) {
            Some(follower) => replicas.swap(0, follower),
            None => self.plan.replace(offer, from, to),
        }
        self.topics[topic].record_move(offer, from, to);
        self.total.record_move(topic, from, to);
        true
    }
}
