//! Plans for random clusters are checked against the goals, without the planner's own means.

use std::cell::Cell;

use ottla_protocol::testing::{Random, seeds};

use super::{Broker, Scope, scattered};

thread_local! {
    static STEPS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn count_step() {
    STEPS.set(STEPS.get() + 1);
}

fn plan(partitions: &[Vec<i32>], brokers: &[Broker], scope: Scope) -> Vec<Vec<i32>> {
    let partitions: Vec<&[i32]> = partitions.iter().map(Vec::as_slice).collect();
    super::plan(&partitions, brokers, scope)
}

/// Brokers with ids from 0, and these racks; 0 is none.
fn brokers(racks: &[usize]) -> Vec<Broker> {
    let broker = |(rack, id): (&usize, i32)| Broker {
        id,
        rack: (*rack > 0).then(|| rack.to_string()),
    };
    racks.iter().zip(0..).map(broker).collect()
}

/// Partitions on the brokers with ids below `used`, with up to `factor` replicas.
fn partitions(random: &mut Random, count: usize, used: usize, factor: usize) -> Vec<Vec<i32>> {
    let is_mixed = random.chance(50);
    let mut one = || {
        let mut ids: Vec<i32> = (0..used as i32).collect();
        if random.chance(70) {
            random.shuffle(&mut ids);
        }
        ids.truncate(if is_mixed {
            1 + random.index(factor)
        } else {
            factor
        });
        ids
    };
    (0..count).map(|_| one()).collect()
}

fn replicas_on(partitions: &[Vec<i32>], id: i32) -> usize {
    partitions.iter().filter(|one| one.contains(&id)).count()
}

fn led_by(partitions: &[Vec<i32>], id: i32) -> usize {
    partitions.iter().filter(|one| one[0] == id).count()
}

fn copies(before: &[Vec<i32>], after: &[Vec<i32>]) -> usize {
    let new = |(before, after): (&Vec<i32>, &Vec<i32>)| {
        after.iter().filter(|id| !before.contains(id)).count()
    };
    before.iter().zip(after).map(new).sum()
}

/// Lower for replicas that are spread more evenly over the racks.
fn crowding(replicas: &[i32], brokers: &[Broker]) -> usize {
    let rack = |id: &i32| brokers[*id as usize].rack.as_ref();
    let mates = |id: &i32| {
        let same = |other: &&i32| rack(id).is_some() && rack(other) == rack(id);
        replicas.iter().filter(same).count().max(1)
    };
    replicas.iter().map(mates).sum()
}

fn check_valid(before: &[Vec<i32>], after: &[Vec<i32>], brokers: &[Broker]) {
    assert_eq!(before.len(), after.len());
    for (before, after) in before.iter().zip(after) {
        let known = brokers.iter().filter(|broker| after.contains(&broker.id));
        assert_eq!((after.len(), known.count()), (before.len(), before.len()));
    }
}

#[test]
fn after_a_rebalance_no_further_move_helps() {
    for seed in seeds(150) {
        let mut random = Random(seed);
        let (count, racks) = (1 + random.index(8), 1 + random.index(5));
        let racks: Vec<_> = (0..count).map(|_| random.index(racks)).collect();
        let brokers = brokers(&racks);
        let used = 1 + random.index(count + 2);
        let factor = 1 + random.index(used.min(count).min(4));
        let size = random.index(60);
        let before = partitions(&mut random, size, used, factor);
        let after = plan(&before, &brokers, Scope::All);
        check_valid(&before, &after, &brokers);
        let loads: Vec<_> = brokers
            .iter()
            .map(|one| replicas_on(&after, one.id))
            .collect();
        for replicas in &after {
            for to in (0..count as i32).filter(|id| !replicas.contains(id)) {
                for (at, from) in replicas.iter().enumerate() {
                    let mut other = replicas.clone();
                    other[at] = to;
                    let (now, then) = (crowding(replicas, &brokers), crowding(&other, &brokers));
                    assert!(now <= then, "{replicas:?} in racks {racks:?}");
                    let is_even = loads[*from as usize] <= loads[to as usize] + 1;
                    assert!(is_even || now < then, "{loads:?} in racks {racks:?}");
                }
            }
            let led = led_by(&after, replicas[0]);
            assert!(replicas.iter().all(|id| led <= led_by(&after, *id) + 1));
        }
        assert_eq!(plan(&after, &brokers, Scope::All), after);
    }
}

#[test]
fn without_racks_a_rebalance_copies_the_least_that_makes_brokers_equal() {
    for seed in seeds(150) {
        let mut random = Random(seed);
        let count = 1 + random.index(9);
        let used = 1 + random.index(count);
        let (factor, size) = (1 + random.index(used.min(3)), random.index(80));
        let before = partitions(&mut random, size, used, factor);
        let after = plan(&before, &brokers(&vec![0; count]), Scope::All);
        let sorted_loads = |partitions: &[Vec<i32>]| {
            let mut loads: Vec<_> = (0..count as i32)
                .map(|id| replicas_on(partitions, id))
                .collect();
            loads.sort_unstable();
            loads
        };
        let (old, new) = (sorted_loads(&before), sorted_loads(&after));
        assert!(new[count - 1] - new[0] <= 1, "{new:?}");
        let lacking = new
            .iter()
            .zip(&old)
            .map(|(new, old)| new.saturating_sub(*old));
        assert_eq!(copies(&before, &after), lacking.sum::<usize>());
    }
}

#[test]
fn a_drain_moves_only_what_is_on_the_leaving_brokers_and_to_the_best_rack() {
    for seed in seeds(150) {
        let mut random = Random(seed);
        let (count, racks) = (1 + random.index(7), 1 + random.index(4));
        let racks: Vec<_> = (0..count).map(|_| random.index(racks)).collect();
        let brokers = brokers(&racks);
        let (used, factor) = (count + 1 + random.index(2), 1 + random.index(count.min(3)));
        let before = partitions(&mut random, 50, used, factor);
        let after = plan(&before, &brokers, Scope::Leaving);
        check_valid(&before, &after, &brokers);
        let leaving = (count..used).map(|id| replicas_on(&before, id as i32));
        assert_eq!(copies(&before, &after), leaving.sum::<usize>());
        for (before, after) in before.iter().zip(&after) {
            assert!(before[0] >= count as i32 || before[0] == after[0]);
            for at in (0..after.len()).filter(|at| !before.contains(&after[*at])) {
                for to in (0..count as i32).filter(|id| !after.contains(id)) {
                    let mut other = after.clone();
                    other[at] = to;
                    assert!(crowding(after, &brokers) <= crowding(&other, &brokers));
                }
            }
        }
    }
}

#[test]
fn a_new_broker_gets_its_share_of_each_topic_and_of_the_leaders() {
    let rotated = |at: i32| vec![at % 3, (at + 1) % 3, (at + 2) % 3];
    let before: Vec<_> = (0..120).map(rotated).collect();
    let after = plan(&before, &brokers(&[0; 4]), Scope::All);
    assert_eq!(copies(&before, &after), 90);
    assert_eq!([0, 1, 2, 3].map(|id| led_by(&after, id)), [30; 4]);
    for topic in after.chunks(20) {
        let share = replicas_on(topic, 3);
        assert!((13..=17).contains(&share), "{share} of 20");
    }
}

#[test]
fn steps_grow_with_the_replicas() {
    let brokers = brokers(&[1, 1, 1, 2, 2, 3, 1, 2]);
    for count in [1000, 100_000] {
        let on_old_brokers = |at: i32| vec![at % 6, (at + 1) % 6, (at + 3) % 6];
        let before: Vec<_> = (0..count).map(on_old_brokers).collect();
        STEPS.set(0);
        let after = plan(&before, &brokers, Scope::All);
        assert_eq!(replicas_on(&after, 5), before.len(), "alone in its rack");
        let limit = 3 * (3 * before.len()) * brokers.len();
        assert!(STEPS.get() < limit, "{} steps for {count}", STEPS.get());
    }
}

#[test]
fn each_partition_is_visited_once() {
    for count in 0..200 {
        let mut order = scattered(count);
        order.sort_unstable();
        assert!(order.into_iter().eq(0..count), "{count}");
    }
}
