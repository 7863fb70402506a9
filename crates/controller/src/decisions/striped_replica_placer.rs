//! Spreads the replicas of new partitions over racks and brokers, with the goals of Apache Kafka's `StripedReplicaPlacer`:
//!
//! 1. A partition gets a second replica in a rack only when it has one in every rack.
//! 2. Its first replica, the preferred leader, is not fenced. In each rack, fenced brokers come last.
//! 3. Leaderships go to the racks in turn, and within a rack to its brokers in turn. So the brokers of a small rack get
//!    more than those of a large one.
//! 4. The order of racks and brokers is random, so that small topics do not all begin at the same broker. It is drawn again
//!    after as many partitions as there are running brokers, so that those of one leader have different followers.
//!
//! Brokers without a rack form one of their own.

use ottla_protocol::ids::BrokerId;
use ottla_runtime::computation::in_order::InOrder;

/// A broker that may get new replicas.
#[derive(Clone, Copy, Debug)]
pub(super) struct UsableBroker<'a> {
    pub(super) id: BrokerId,
    pub(super) rack: Option<&'a str>,
    pub(super) is_fenced: bool,
}

#[derive(Debug, Default)]
struct Rack {
    unfenced: Vec<BrokerId>,
    fenced: Vec<BrokerId>,
}

impl Rack {
    /// The broker for the `nth` replica that a partition has in this rack, if the rack begins at its broker `start`.
    fn broker(&self, start: usize, nth: usize) -> Option<BrokerId> {
        let (brokers, nth) = match nth.checked_sub(self.unfenced.len()) {
            None => (&self.unfenced, nth),
            Some(nth) => (&self.fenced, nth),
        };
        (nth < brokers.len()).then(|| brokers[(start + nth) % brokers.len()])
    }
}

/// Places one partition after the other.
#[derive(Debug)]
pub(super) struct StripedReplicaPlacer {
    /// The racks with a broker that is not fenced; there is at least one.
    running: Vec<Rack>,
    /// The other racks.
    fenced: Vec<Rack>,
    /// Number of brokers that are not fenced.
    cycle: usize,
    /// Number of partitions since the last shuffle.
    placed: usize,
    random: u64,
}

impl StripedReplicaPlacer {
    /// A placer whose choices follow from `seed`. `None` if all brokers are fenced.
    pub(super) fn new(brokers: &[UsableBroker<'_>], seed: u64) -> Option<Self> {
        let (mut running, mut fenced) = (Vec::new(), Vec::new());
        for (_, brokers) in brokers.iter().map(|broker| (broker.rack, broker)).grouped() {
            let mut rack = Rack::default();
            for broker in brokers {
                match broker.is_fenced {
                    true => rack.fenced.push(broker.id),
                    false => rack.unfenced.push(broker.id),
                }
            }
            match rack.unfenced.is_empty() {
                true => fenced.push(rack),
                false => running.push(rack),
            }
        }
        let cycle = running.iter().map(|rack| rack.unfenced.len()).sum();
        (cycle > 0).then_some(Self {
            running,
            fenced,
            cycle,
            placed: 0,
            random: seed,
        })
    }

    /// The replicas of the next partition: `factor` of them, or all brokers if these are fewer.
    pub(super) fn place(&mut self, factor: usize) -> Vec<BrokerId> {
        if self.placed == 0 {
            self.shuffle();
        }
        let (turn, first) = (
            self.placed / self.running.len(),
            self.placed % self.running.len(),
        );
        self.placed = (self.placed + 1) % self.cycle;
        let (before, from_first) = self.running.split_at(first);
        let racks = from_first.iter().chain(before).chain(&self.fenced);
        let mut replicas = Vec::with_capacity(factor);
        for nth in 0..factor {
            let of_racks = racks.clone().enumerate();
            let brokers = of_racks.filter_map(|(at, rack)| rack.broker(turn + at, nth));
            let missing = factor - replicas.len();
            replicas.extend(brokers.take(missing));
        }
        replicas
    }

    fn shuffle(&mut self) {
        for racks in [&mut self.running, &mut self.fenced] {
            shuffle(racks, &mut self.random);
            for rack in racks {
                shuffle(&mut rack.unfenced, &mut self.random);
                shuffle(&mut rack.fenced, &mut self.random);
            }
        }
    }
}

/// The shuffle of Fisher and Yates, with the numbers of SplitMix64.
fn shuffle<T>(items: &mut [T], state: &mut u64) {
    for last in (1..items.len()).rev() {
        *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        items.swap(last, ((bits ^ (bits >> 31)) % (last as u64 + 1)) as usize);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    const RACKS: [Option<&str>; 4] = [None, Some("a"), Some("b"), Some("c")];

    fn equal_racks(racks: usize, size: usize) -> Vec<UsableBroker<'static>> {
        let broker = |id: usize| UsableBroker {
            id: BrokerId(id as i32),
            rack: RACKS[id % racks],
            is_fenced: false,
        };
        (0..racks * size).map(broker).collect()
    }

    #[test]
    fn replicas_are_distinct_spread_over_racks_and_led_by_a_running_broker() {
        for seed in seeds(300) {
            let mut random = Random(seed);
            let (count, racks) = (1 + random.index(12), 1 + random.index(4));
            let broker = |id: usize| UsableBroker {
                id: BrokerId(id as i32),
                rack: RACKS[random.index(racks)],
                is_fenced: random.chance(25),
            };
            let brokers: Vec<_> = (0..count).map(broker).collect();
            let Some(mut placer) = StripedReplicaPlacer::new(&brokers, seed) else {
                assert!(brokers.iter().all(|broker| broker.is_fenced));
                continue;
            };
            let factor = 1 + random.index(count);
            for _ in 0..30 {
                let replicas = placer.place(factor);
                assert_eq!(replicas.len(), factor);
                assert_eq!(replicas.iter().collect::<HashSet<_>>().len(), factor);
                assert!(!brokers[replicas[0].0 as usize].is_fenced);
                let (used, unused): (Vec<&UsableBroker<'_>>, Vec<_>) =
                    brokers.iter().partition(|one| replicas.contains(&one.id));
                let in_rack =
                    |of: &UsableBroker<'_>| used.iter().filter(|one| one.rack == of.rack).count();
                for (taken, left) in used.iter().flat_map(|a| unused.iter().map(move |b| (a, b))) {
                    assert!(in_rack(taken) <= in_rack(left) + 1, "{replicas:?}");
                    let is_worse = taken.rack == left.rack && taken.is_fenced && !left.is_fenced;
                    assert!(!is_worse, "{replicas:?}");
                }
            }
        }
    }

    #[test]
    fn brokers_in_equal_racks_get_equal_shares() {
        for seed in seeds(100) {
            let mut random = Random(seed);
            let brokers = equal_racks(1 + random.index(4), 1 + random.index(4));
            let factor = 1 + random.index(brokers.len());
            let mut placer = StripedReplicaPlacer::new(&brokers, seed).unwrap();
            let placed: Vec<_> = (0..3 * brokers.len())
                .map(|_| placer.place(factor))
                .collect();
            for broker in &brokers {
                let leads = placed.iter().filter(|replicas| replicas[0] == broker.id);
                let holds = placed
                    .iter()
                    .filter(|replicas| replicas.contains(&broker.id));
                assert_eq!((leads.count(), holds.count()), (3, 3 * factor));
            }
        }
    }

    #[test]
    fn topics_begin_at_any_broker_and_a_leader_has_all_others_as_followers() {
        let brokers = equal_racks(1, 5);
        let placer = |seed| StripedReplicaPlacer::new(&brokers, seed).unwrap();
        let first: HashSet<_> = (0..100).map(|seed| placer(seed).place(1)).collect();
        assert_eq!(first.len(), 5);
        let mut one = placer(0);
        let pairs: HashSet<_> = (0..500).map(|_| one.place(2)).collect();
        assert_eq!(pairs.len(), 5 * 4);
    }
}
