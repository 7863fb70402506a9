//! Plans for random clusters are checked against the goals, without the planner's own means.

use std::cell::Cell;

use ottla_protocol::testing::{Random, seeds};

use super::{Broker, Disk, Partition, Scope, VACANT};

mod bytes;

thread_local! {
    static STEPS: Cell<usize> = const { Cell::new(0) };
}

pub(super) fn count_step() {
    STEPS.set(STEPS.get() + 1);
}

/// The replicas of the partitions of a topic.
type Topic = Vec<Vec<i32>>;

/// The plan for topics of which the last `internal` ones are internal.
fn plan_topics(topics: &[Topic], internal: usize, brokers: &[Broker], scope: Scope) -> Vec<Topic> {
    let name = |at: usize| match at + internal < topics.len() {
        true => format!("t{at}"),
        false => format!("__t{at}"),
    };
    let names: Vec<_> = (0..topics.len()).map(name).collect();
    let mut partitions = Vec::new();
    for (topic, all) in names.iter().zip(topics) {
        let all = all.iter().cloned();
        partitions.extend(all.map(|replicas| Partition {
            topic,
            replicas,
            bytes: 0,
        }));
    }
    let mut planned = super::plan(&partitions, brokers, scope).into_iter();
    let next = |topic: &Topic| planned.by_ref().take(topic.len()).collect();
    topics.iter().map(next).collect()
}

fn plan(partitions: &[Vec<i32>], brokers: &[Broker], scope: Scope) -> Topic {
    plan_topics(&[partitions.to_vec()], 0, brokers, scope).concat()
}

/// Brokers with ids from 0, and these racks; 0 is none.
fn brokers(racks: &[usize]) -> Vec<Broker> {
    let broker = |(rack, id): (&usize, i32)| Broker {
        id,
        rack: (*rack > 0).then(|| rack.to_string()),
        disks: vec![Disk::UNKNOWN],
        is_demoted: false,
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

/// Topics of few and of many partitions on the brokers with ids below `used`, each with one of these replication factors.
fn topics(random: &mut Random, used: usize, factors: &[usize]) -> Vec<Topic> {
    let count = 1 + random.index(14);
    let mut one = || {
        let size = [1, 1, 2, 3, 6, 7, 12, 50][random.index(8)];
        let (factor, is_skewed) = (factors[random.index(factors.len())], random.chance(30));
        let mut partition = || {
            let mut ids: Vec<i32> = (0..used as i32).collect();
            if !is_skewed {
                random.shuffle(&mut ids);
            }
            ids.truncate(factor);
            ids
        };
        (0..size).map(|_| partition()).collect()
    };
    (0..count).map(|_| one()).collect()
}

/// By how much the numbers of replicas, and of leaders, differ between the first `brokers` brokers.
fn gaps(partitions: &[Vec<i32>], brokers: usize) -> [usize; 2] {
    [replicas_on, led_by].map(|count| {
        let counts = (0..brokers as i32).map(|id| count(partitions, id));
        counts.clone().max().unwrap() - counts.min().unwrap()
    })
}

#[test]
fn each_topic_is_even_and_so_are_the_totals_with_and_without_the_internal_topics() {
    for seed in seeds(300) {
        let mut random = Random(seed);
        let count = 1 + random.index(8);
        let used = 1 + random.index(count);
        let factors = [(); 2].map(|()| 1 + random.index(used.min(3)));
        let before = topics(&mut random, used, &factors);
        let (internal, brokers) = (random.index(4).min(before.len()), brokers(&vec![0; count]));
        let after = plan_topics(&before, internal, &brokers, Scope::All);
        check_valid(&before.concat(), &after.concat(), &brokers);
        for topic in &after {
            let [replicas, leaders] = gaps(topic, count);
            assert!(replicas <= 1 && leaders <= 1, "{topic:?} on {count}");
        }
        // Leaders are chosen among the replicas, and those of a later tier may not be where a leader is missing.
        let is_one_tier = factors[0] == factors[1];
        for (topics, limit) in [
            (after.len() - internal, if is_one_tier { 1 } else { 2 }),
            (after.len(), 2),
        ] {
            let [replicas, leaders] = gaps(&after[..topics].concat(), count);
            assert!(replicas <= 1 && leaders <= limit, "{replicas}, {leaders}");
        }
    }
}

#[test]
fn a_second_plan_changes_nothing_whatever_the_racks() {
    for seed in seeds(300) {
        let mut random = Random(seed);
        let (count, racks) = (1 + random.index(8), 1 + random.index(5));
        let racks: Vec<_> = (0..count).map(|_| random.index(racks)).collect();
        let (brokers, used) = (brokers(&racks), 1 + random.index(count + 2));
        let factors = [(); 3].map(|()| 1 + random.index(used.min(count).min(4)));
        let before = topics(&mut random, used, &factors);
        let after = plan_topics(&before, 1, &brokers, Scope::All);
        check_valid(&before.concat(), &after.concat(), &brokers);
        assert_eq!(plan_topics(&after, 1, &brokers, Scope::All), after);
    }
}

#[test]
fn a_broker_that_joins_an_even_cluster_causes_hardly_more_copies_than_its_share() {
    for seed in seeds(300) {
        let mut random = Random(seed);
        let count = 1 + random.index(7);
        let factor = 1 + random.index(count.min(3));
        let before = topics(&mut random, count, &[factor]);
        let even = plan_topics(&before, 0, &brokers(&vec![0; count]), Scope::All);
        let after = plan_topics(&even, 0, &brokers(&vec![0; count + 1]), Scope::All).concat();
        let (copies, share) = (
            copies(&even.concat(), &after),
            replicas_on(&after, count as i32),
        );
        assert!(copies <= share + count / 2, "{copies} for {share}");
    }
}

#[test]
fn idle_internal_partitions_do_not_make_up_for_busy_ones() {
    let topic = |size: i32| -> Topic {
        let rotated = |at: i32| vec![at % 3, (at + 1) % 3, (at + 2) % 3];
        (0..size).map(rotated).collect()
    };
    for busy in [vec![topic(6)], vec![topic(1); 6], vec![topic(2); 3]] {
        let before = [busy.clone(), vec![topic(50); 3]].concat();
        let after = plan_topics(&before, 3, &brokers(&[0; 4]), Scope::All);
        assert_eq!(gaps(&after[..busy.len()].concat(), 4), [1, 1]);
        assert_eq!(gaps(&after.concat(), 4), [0, 0]);
        assert_eq!(copies(&before.concat(), &after.concat()), 156 * 3 / 4);
    }
}

#[test]
fn added_replicas_go_to_the_best_racks_and_no_replica_moves() {
    for seed in seeds(150) {
        let mut random = Random(seed);
        let (count, racks) = (2 + random.index(6), 1 + random.index(4));
        let racks: Vec<_> = (0..count).map(|_| random.index(racks)).collect();
        let (brokers, factor) = (brokers(&racks), 2 + random.index(count.min(4) - 1));
        let used = 1 + random.index(count);
        let mut before = topics(&mut random, used, &[1, used.min(factor)]);
        for replicas in before.iter_mut().flatten() {
            replicas.resize(factor, VACANT);
        }
        let after = plan_topics(&before, 1, &brokers, Scope::Growing).concat();
        check_valid(&before.concat(), &after, &brokers);
        for (before, after) in before.concat().iter().zip(&after) {
            assert!(before.contains(&VACANT) || before == after);
            assert!(before.iter().all(|id| *id == VACANT || after.contains(id)));
            for at in (0..factor).filter(|at| !before.contains(&after[*at])) {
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
fn the_leaders_of_a_single_node_are_spread_when_its_topics_get_replicas() {
    let before = [1, 1, 1, 6, 7, 50].map(|size| vec![vec![0, VACANT, VACANT]; size]);
    let after = plan_topics(&before, 1, &brokers(&[0; 3]), Scope::Growing);
    assert!(
        after.iter().all(|topic| gaps(topic, 3)[1] <= 1),
        "{after:?}"
    );
    assert_eq!(gaps(&after.concat(), 3), [0, 0]);
}

#[test]
fn steps_grow_with_the_replicas_whatever_the_size_of_the_topics() {
    let brokers = brokers(&[1, 1, 1, 2, 2, 3, 1, 2]);
    // Half of the partitions are in one topic, and the others in topics of 1 to 13.
    let steps_per_partition = [10_000, 100_000].map(|count: i32| {
        let on_old_brokers = |at: i32| vec![at % 6, (at + 1) % 6, (at + 3) % 6];
        let mut partitions = (0..count).map(on_old_brokers);
        let sizes = [count as usize / 2]
            .into_iter()
            .chain([1, 1, 2, 13].into_iter().cycle());
        let before = sizes.map(|size| Topic::from_iter(partitions.by_ref().take(size)));
        let before: Vec<_> = before.take_while(|topic| !topic.is_empty()).collect();
        STEPS.set(0);
        let after = plan_topics(&before, 0, &brokers, Scope::All).concat();
        assert_eq!(replicas_on(&after, 5), after.len(), "alone in its rack");
        STEPS.get() / after.len()
    });
    let [few, many] = steps_per_partition;
    assert!(many <= few + few / 4, "{steps_per_partition:?}");
    assert!(many < 4 * brokers.len().pow(2), "{steps_per_partition:?}");
}

#[test]
fn no_move_leaves_a_partition_with_only_demoted_brokers() {
    for seed in seeds(200) {
        let mut random = Random(seed);
        let racks = Vec::from_iter((0..5).map(|_| random.index(3)));
        let mut brokers = brokers(&racks);
        let demoted = [3, 4];
        brokers[3..].iter_mut().for_each(|it| it.is_demoted = true);
        let factor = 1 + random.index(3);
        let before = partitions(&mut random, 20, 3, factor);
        for (staying, scope) in [(&brokers[..], Scope::All), (&brokers[1..], Scope::Leaving)] {
            let after = plan(&before, staying, scope);
            check_valid(&before, &after, staying);
            assert_eq!(demoted.map(|id| led_by(&after, id)), [0, 0], "seed {seed}");
        }
    }
}
