//! Evens out the *shares*: the bytes of each broker's replicas, divided by the size of its disks.
//!
//! A share that is too far from the mean is corrected by *trades*. In a trade, a fuller broker gives a replica to an emptier
//! one, and usually takes a smaller one back, so that the counts stay. The trades that achieve the most for each copied byte
//! come first.
//!
//! Other files on a disk are not part of its share. The replicas that have just left are among these for a while, so a second
//! plan would correct the first. They do count against the disk's room.

use std::collections::{BinaryHeap, HashMap};
use std::ops::Range;

use super::Plan;
use super::counts::Counts;

/// How far a share may be from the mean, as a part of the mean.
const TOLERANCE: f64 = 0.1;
/// Trades go on a little further, so that a few writes do not undo the result.
const AIM: f64 = 0.09;
/// Nothing is copied to correct fewer bytes than this.
const NEGLIGIBLE: f64 = 500_000.0;
/// A trade must correct at least this part of what it copies.
const LEAST_USE: f64 = 0.04;

/// The sizes by which shares are computed. If one is unknown, all count as equal.
fn comparable(sizes: &[u64]) -> Vec<f64> {
    let is_known = !sizes.contains(&0);
    let size = |size: &u64| if is_known { *size as f64 } else { 1.0 };
    sizes.iter().map(size).collect()
}

/// Of the disks or brokers with these `sizes` and these `loads` in bytes, those that are too far from the mean. Each comes
/// with the load that it should have.
pub fn outliers(loads: &[u64], sizes: &[u64]) -> Vec<(usize, u64)> {
    let sizes = comparable(sizes);
    let mean = loads.iter().map(|load| *load as f64).sum::<f64>() / sizes.iter().sum::<f64>();
    let due = sizes.iter().map(|size| mean * size).enumerate();
    let is_far = |(at, due): &(usize, f64)| {
        (loads[*at] as f64 - due).abs() > NEGLIGIBLE.max(TOLERANCE * due)
    };
    due.filter(is_far)
        .map(|(at, due)| (at, due as u64))
        .collect()
}

/// Trades until no trade helps. Returns whether there was any.
pub(super) fn even_out(plan: &mut Plan<'_>, keeps_counts: bool) -> bool {
    let size = |broker: &super::Broker| broker.disks.iter().map(|disk| disk.size).sum();
    let sizes: Vec<u64> = plan.brokers.iter().map(size).collect();
    let mut loads = vec![0; sizes.len()];
    let mut held = vec![Vec::new(); sizes.len()];
    for (partition, replicas) in plan.now.iter().enumerate() {
        for broker in replicas {
            loads[*broker] += plan.bytes[partition].unsigned_abs();
            held[*broker].push(partition);
        }
    }
    if outliers(&loads, &sizes).is_empty() {
        return false;
    }
    let steps = plan.steps;
    let sizes = comparable(&sizes);
    let loads: Vec<f64> = loads.into_iter().map(|load| load as f64).collect();
    let mut shares = Shares {
        counts: Counts::from_plan(plan),
        keeps_counts,
        mean: loads.iter().sum::<f64>() / sizes.iter().sum::<f64>(),
        changed_at: vec![steps; sizes.len()],
        tried_at: HashMap::new(),
        plan,
        sizes,
        loads,
        held,
    };
    // A trade between two brokers that both need it does twice as much good.
    while shares.sweep(true) || shares.sweep(false) {}
    plan.steps > steps
}

struct Shares<'a, 'p> {
    plan: &'a mut Plan<'p>,
    counts: Counts,
    keeps_counts: bool,
    sizes: Vec<f64>,
    /// The bytes on each broker.
    loads: Vec<f64>,
    mean: f64,
    /// The partitions on each broker.
    held: Vec<Vec<usize>>,
    /// The step of the plan in which each broker has last traded, and in which a pair has found no trade.
    changed_at: Vec<usize>,
    tried_at: HashMap<Pair, usize>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Pair {
    giver: usize,
    taker: usize,
}

/// What a pair should shift, in bytes.
#[derive(Clone, Copy)]
struct Need {
    /// What is enough for now.
    wanted: f64,
    /// What makes their shares equal.
    to_even: f64,
    is_mutual: bool,
}

#[derive(Clone, Copy)]
struct Trade {
    given: usize,
    back: Option<usize>,
    /// The wanted bytes that it shifts, for each byte that it copies.
    worth: f64,
}

/// Which replicas of a giver can be answered with a replica of a taker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    /// Those of the same topic.
    Topic(usize),
    /// Those of other topics, if the totals of this tier allow it.
    Tier(usize),
}

/// A replica that a taker can give back: its class, its size and its partition.
type Offer = (Class, i64, usize);

impl Shares<'_, '_> {
    fn share(&self, broker: usize) -> f64 {
        self.loads[broker] / self.sizes[broker]
    }

    /// The least and the most that a broker should have.
    fn band(&self, broker: usize) -> [f64; 2] {
        [1.0 - AIM, 1.0 + AIM].map(|part| part * self.mean * self.sizes[broker])
    }

    /// How bad it would be if a broker had `more` bytes. Every trade lowers the sum of this, so trading ends.
    fn badness(&self, broker: usize, more: f64) -> f64 {
        let [least, most] = self.band(broker);
        let load = self.loads[broker] + more;
        (load - load.clamp(least, most)).powi(2) / self.sizes[broker]
    }

    fn need(&self, Pair { giver, taker }: Pair) -> Option<Need> {
        let gap = self.share(giver) - self.share(taker);
        let to_even = gap / (1.0 / self.sizes[giver] + 1.0 / self.sizes[taker]);
        let [spare, excess] = self.band(giver).map(|edge| self.loads[giver] - edge);
        let [lack, space] = self.band(taker).map(|edge| edge - self.loads[taker]);
        if gap <= AIM * self.mean || to_even <= NEGLIGIBLE / 2.0 || excess.max(lack) <= 0.0 {
            return None;
        }
        let bounds = [excess, lack, spare, space].into_iter();
        Some(Need {
            wanted: bounds.filter(|bytes| *bytes > 0.0).fold(to_even, f64::min),
            to_even,
            is_mutual: excess.min(lack) > 0.0,
        })
    }

    /// Lets each pair trade, the most unequal first. Returns whether any has.
    fn sweep(&mut self, only_mutual: bool) -> bool {
        let steps = self.plan.steps;
        let brokers = 0..self.sizes.len();
        let pairs = (brokers.clone())
            .flat_map(|giver| brokers.clone().map(move |taker| Pair { giver, taker }));
        let mut pairs: Vec<_> = pairs.filter(|pair| self.need(*pair).is_some()).collect();
        let gap = |pair: &Pair| self.share(pair.giver) - self.share(pair.taker);
        pairs.sort_by(|one, other| gap(other).total_cmp(&gap(one)));
        for pair in pairs {
            let changed_at = self.changed_at[pair.giver].max(self.changed_at[pair.taker]);
            let is_hopeless = self.tried_at.get(&pair).is_some_and(|at| *at >= changed_at);
            let need = self.need(pair).filter(|it| it.is_mutual || !only_mutual);
            if let Some(need) = need.filter(|_| !is_hopeless)
                && !self.trade(pair, need)
            {
                self.tried_at.insert(pair, self.plan.steps);
            }
        }
        self.plan.steps > steps
    }

    /// Makes the best trades of a pair, until it has shifted what is wanted. Returns whether there was any.
    fn trade(&mut self, pair: Pair, mut need: Need) -> bool {
        let Pair { giver, taker } = pair;
        let steps = self.plan.steps;
        let sizes = |broker: usize| self.held[broker].iter().map(|one| self.plan.bytes[*one]);
        let largest = sizes(giver).max().unwrap_or(0);
        let smallest = sizes(taker).min().filter(|_| !self.may_give_alone(pair));
        // Sizes rule out most replicas of a pair that cannot trade, and they are the quickest to look at.
        let movable = |from: usize, to: usize, sizes: Range<i64>| {
            let held = self.held[from].iter().copied();
            let sized = held.filter(|one| sizes.contains(&self.plan.bytes[*one]));
            Vec::from_iter(sized.filter(|one| self.plan.may_move(*one, from, to)))
        };
        let givable = movable(giver, taker, smallest.unwrap_or(0) + 1..i64::MAX);
        let returnable = movable(taker, giver, 0..largest).into_iter();
        let mut offers: Vec<Offer> = returnable.flat_map(|it| self.offers_of(it, pair)).collect();
        offers.sort_unstable();
        // The bits of positive numbers have the order of the numbers.
        let entry = |trade: Trade| (trade.worth.to_bits(), trade.given);
        let trades =
            (givable.into_iter()).filter_map(|given| self.best_trade(given, &offers, pair, need));
        let mut queue: BinaryHeap<_> = trades.map(entry).collect();
        while need.wanted > 0.0
            && let Some((worth, given)) = queue.pop()
        {
            let Some(trade) = self.best_trade(given, &offers, pair, need) else {
                continue;
            };
            // The trades since it was queued can have made it worse than others.
            if trade.worth < 0.9 * f64::from_bits(worth) {
                queue.push(entry(trade));
                continue;
            }
            let shifted = self.shift(given, giver, taker)
                - trade
                    .back
                    .map_or(0.0, |back| self.shift(back, taker, giver));
            if let Some(back) = trade.back {
                for offer in self.all_offers_of(back) {
                    if let Ok(at) = offers.binary_search(&offer) {
                        offers.remove(at);
                    }
                }
            }
            need.wanted -= shifted;
            need.to_even -= shifted;
        }
        self.plan.steps > steps
    }

    /// Whether there may be trades in which the giver takes nothing back.
    fn may_give_alone(&self, Pair { giver, taker }: Pair) -> bool {
        !self.keeps_counts || self.plan.rooms[giver] < 0 || self.counts.has_more(giver, taker)
    }

    fn all_offers_of(&self, partition: usize) -> [Offer; 2] {
        let classes = [
            Class::Topic(self.counts.topic(partition)),
            Class::Tier(self.counts.tier(partition)),
        ];
        classes.map(|class| (class, self.plan.bytes[partition], partition))
    }

    /// The offers that a replica of the taker makes.
    fn offers_of(&self, partition: usize, pair: Pair) -> impl Iterator<Item = Offer> + use<> {
        let [in_topic, in_tier] = self.all_offers_of(partition);
        let is_free =
            !self.keeps_counts || self.counts.keeps_topic(partition, pair.taker, pair.giver);
        [in_topic].into_iter().chain(is_free.then_some(in_tier))
    }

    /// The best trade in which the giver gives this partition away. `offers` are sorted.
    fn best_trade(&self, given: usize, offers: &[Offer], pair: Pair, need: Need) -> Option<Trade> {
        #[cfg(test)]
        super::tests::count_step();
        let is_free = !self.keeps_counts || self.counts.keeps_topic(given, pair.giver, pair.taker);
        let tiers = (0..self.plan.tiers.len()).filter(|_| is_free);
        let classes = tiers
            .map(Class::Tier)
            .chain([Class::Topic(self.counts.topic(given))]);
        // The smallest replica that does not shift too much, and the one before it.
        let least =
            self.plan.bytes[given] - (need.to_even as i64).min(self.plan.rooms[pair.taker].max(0));
        let backs = classes.flat_map(|class| {
            let at = offers.partition_point(|offer| (offer.0, offer.1) < (class, least));
            let near = offers[at.saturating_sub(1)..offers.len().min(at + 1)].iter();
            near.filter(move |offer| offer.0 == class)
                .map(|offer| Some(offer.2))
        });
        let trades = backs
            .chain([None])
            .filter_map(|back| self.assess(given, back, pair, need));
        trades.max_by(|one, other| one.worth.total_cmp(&other.worth))
    }

    /// The trade of these replicas, if it is allowed and worth its copies.
    fn assess(&self, given: usize, back: Option<usize>, pair: Pair, need: Need) -> Option<Trade> {
        let Pair { giver, taker } = pair;
        let plan = &*self.plan;
        let large = plan.bytes[given];
        let small = back.map_or(0, |back| plan.bytes[back]);
        let shifted = (large - small) as f64;
        let corrected = need.to_even - (need.to_even - shifted).abs();
        if corrected <= LEAST_USE * (large + small) as f64 {
            return None;
        }
        // One of the two moves must fit before the other has made room.
        let has_room = match back {
            None => plan.fits(given, taker),
            Some(back) => {
                plan.fits(given, taker) && small <= plan.rooms[giver] + large
                    || plan.fits(back, giver) && large <= plan.rooms[taker] + small
            }
        };
        // A broker that is too full can take nothing back. It gets its count again when it has room.
        let is_relief = back.is_none() && plan.rooms[giver] < 0;
        let is_allowed =
            !self.keeps_counts || is_relief || self.counts.allows(given, back, giver, taker);
        let badness = |shifted: f64| self.badness(giver, -shifted) + self.badness(taker, shifted);
        if !has_room || !is_allowed || badness(shifted) >= badness(0.0) {
            return None;
        }
        let copied = self.copies(given, giver, taker)
            + back.map_or(0, |back| self.copies(back, taker, giver));
        Some(Trade {
            given,
            back,
            worth: shifted.min(need.wanted) / copied.max(1) as f64,
        })
    }

    /// How many more bytes the plan copies with this move. It can undo an earlier one.
    fn copies(&self, partition: usize, from: usize, to: usize) -> i64 {
        let is_new = |broker| i64::from(!self.plan.before[partition].contains(&broker));
        self.plan.bytes[partition] * (is_new(to) - is_new(from))
    }

    /// Moves a replica, and returns its size.
    fn shift(&mut self, partition: usize, from: usize, to: usize) -> f64 {
        let bytes = self.plan.bytes[partition] as f64;
        self.plan.replace(partition, from, to);
        self.counts.record_move(partition, from, to);
        if let Some(at) = self.held[from].iter().position(|one| *one == partition) {
            self.held[from].swap_remove(at);
        }
        self.held[to].push(partition);
        self.loads[from] -= bytes;
        self.loads[to] += bytes;
        (self.changed_at[from], self.changed_at[to]) = (self.plan.steps, self.plan.steps);
        bytes
    }
}
