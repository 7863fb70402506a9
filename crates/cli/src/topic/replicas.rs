//! Chooses brokers for a new replication factor. Replicas stay where they are; new ones go to racks that the partition does not
//! have yet, and there to the brokers with the fewest replicas of the topic. The preferred leaders of the partitions that
//! change are spread over the brokers, with as few moves as that takes. Demoted brokers come last.

use std::collections::BTreeMap;

/// The replicas of a partition.
#[derive(Clone, Debug)]
pub(super) struct Replicas {
    pub(super) partition: i32,
    /// The preferred leader is the first.
    pub(super) brokers: Vec<i32>,
    pub(super) in_sync: Vec<i32>,
}

/// A broker that can have replicas.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    pub(super) id: i32,
    pub(super) rack: Option<String>,
}

/// The brokers of each partition that does not have `factor` replicas yet. There must be as many candidates.
pub(super) fn assign(
    topic: &[Replicas],
    candidates: &[Candidate],
    factor: usize,
    demoted: &[i32],
) -> BTreeMap<i32, Vec<i32>> {
    let all = topic
        .iter()
        .map(|partition| (partition, partition.brokers.clone()));
    let mut assigned: Vec<_> = all.collect();
    // The leaders are chosen first, so that they are among the replicas that stay.
    spread_leaders(&mut assigned, candidates, demoted, |before, broker| {
        before.brokers.len() > factor && before.in_sync.contains(&broker)
    });
    for (partition, brokers) in &mut assigned {
        while brokers.len() > factor {
            let is_behind = |broker: &i32| !partition.in_sync.contains(broker);
            let last = brokers.iter().rposition(is_behind);
            brokers.remove(last.unwrap_or(brokers.len() - 1));
        }
    }
    let mut load = BTreeMap::<i32, usize>::new();
    for broker in assigned.iter().flat_map(|(_, brokers)| brokers) {
        *load.entry(*broker).or_default() += 1;
    }
    for (turn, (_, brokers)) in assigned.iter_mut().enumerate() {
        while brokers.len() < factor {
            let rack_of = |id: i32| {
                let known = candidates.iter().find(|known| known.id == id);
                known.and_then(|known| known.rack.as_ref())
            };
            let free = candidates.iter().enumerate();
            let free = free.filter(|(_, candidate)| !brokers.contains(&candidate.id));
            let next = free.min_by_key(|(at, candidate)| {
                let rack = candidate.rack.as_ref();
                let has_rack = rack.is_some() && brokers.iter().any(|id| rack_of(*id) == rack);
                let replicas = load.get(&candidate.id).copied().unwrap_or(0);
                // Brokers with equally many take turns.
                (
                    brokers
                        .iter()
                        .chain([&candidate.id])
                        .all(|id| demoted.contains(id)),
                    has_rack,
                    replicas,
                    (at + candidates.len() - turn % candidates.len()) % candidates.len(),
                )
            });
            let Some((_, next)) = next else { break };
            brokers.push(next.id);
            *load.entry(next.id).or_default() += 1;
        }
    }
    spread_leaders(&mut assigned, candidates, demoted, |before, _| {
        before.brokers.len() < factor
    });
    let changed = assigned.into_iter();
    let changed = changed.filter(|(before, brokers)| before.brokers != *brokers);
    changed
        .map(|(before, brokers)| (before.partition, brokers))
        .collect::<BTreeMap<_, _>>()
}

/// Put the `demoted` brokers last, and another replica first wherever that evens out the number of partitions that each broker leads.
fn spread_leaders(
    assigned: &mut [(&Replicas, Vec<i32>)],
    candidates: &[Candidate],
    demoted: &[i32],
    may_lead: impl Fn(&Replicas, i32) -> bool,
) {
    for (_, brokers) in assigned.iter_mut() {
        brokers.sort_by_key(|id| demoted.contains(id));
    }
    let mut led: BTreeMap<i32, usize> = candidates
        .iter()
        .filter(|broker| !demoted.contains(&broker.id))
        .map(|broker| (broker.id, 0))
        .collect::<BTreeMap<_, _>>();
    for leader in assigned.iter().filter_map(|(_, brokers)| brokers.first()) {
        led.entry(*leader).and_modify(|count| *count += 1);
    }
    let mut has_moved = true;
    while std::mem::take(&mut has_moved) {
        for (before, brokers) in assigned.iter_mut() {
            let Some(&leader) = brokers.first() else {
                continue;
            };
            // A broker that is not running gives up all that it can.
            let now = led.get(&leader).copied().unwrap_or(usize::MAX);
            let others = brokers
                .iter()
                .enumerate()
                .filter(|(_, broker)| may_lead(before, **broker));
            let least = others
                .filter_map(|(at, broker)| Some((*led.get(broker)?, at)))
                .min();
            if let Some((_, at)) = least.filter(|(count, _)| count + 1 < now) {
                led.entry(leader).and_modify(|count| *count -= 1);
                led.entry(brokers[at]).and_modify(|count| *count += 1);
                brokers[..=at].rotate_right(1);
                has_moved = true;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn candidates(racks: &[&str]) -> Vec<Candidate> {
        let racks = racks.iter().zip(1..);
        racks
            .map(|(rack, id)| Candidate {
                id,
                rack: Some((*rack).to_owned()).filter(|rack| !rack.is_empty()),
            })
            .collect()
    }

    fn topic(brokers: &[&[i32]]) -> Vec<Replicas> {
        let partitions = brokers.iter().zip(0..);
        partitions
            .map(|(brokers, partition)| Replicas {
                partition,
                brokers: brokers.to_vec(),
                in_sync: brokers.to_vec(),
            })
            .collect()
    }

    #[test]
    fn new_replicas_are_spread() {
        let single = topic(&[&[1][..]; 6]);
        let all = assign(&single, &candidates(&["", "", "", "", ""]), 3, &[]);
        let mut load = BTreeMap::<i32, usize>::new();
        for brokers in all.values() {
            assert!(brokers.contains(&1) && brokers.len() == 3, "{brokers:?}");
            brokers
                .iter()
                .for_each(|broker| *load.entry(*broker).or_default() += 1);
        }
        assert_eq!(load, [(1, 6), (2, 3), (3, 3), (4, 3), (5, 3)].into());
        assert!(assign(&single, &candidates(&[""]), 1, &[]).is_empty());
    }

    #[test]
    fn leaders_are_spread_with_more_replicas_and_with_fewer() {
        let three = candidates(&["", "", ""]);
        for partitions in 1..=50 {
            for (brokers, factor) in [(&[1][..], 2), (&[1], 3), (&[1, 2, 3], 2), (&[1, 2, 3], 1)] {
                let assigned = assign(&topic(&vec![brokers; partitions]), &three, factor, &[]);
                let led = [1, 2, 3].map(|id| assigned.values().filter(|all| all[0] == id).count());
                let (least, most) = (led.iter().min().unwrap(), led.iter().max().unwrap());
                assert!(
                    most - least <= 1,
                    "{partitions} of {brokers:?} to {factor}: {led:?}"
                );
            }
        }
        let even = assign(
            &topic(&[&[1], &[1], &[2], &[2], &[3], &[3]]),
            &three,
            3,
            &[],
        );
        let leaders: Vec<_> = even.values().map(|brokers| brokers[0]).collect();
        assert_eq!(leaders, [1, 1, 2, 2, 3, 3], "no leader moves without need");
    }

    #[test]
    fn racks_come_first() {
        let assigned = assign(
            &topic(&[&[1], &[3]]),
            &candidates(&["a", "a", "b", "b"]),
            2,
            &[],
        );
        assert!([3, 4].contains(&assigned[&0][1]), "{assigned:?}");
        assert!([1, 2].contains(&assigned[&1][1]), "{assigned:?}");
        let all = assign(&topic(&[&[1]]), &candidates(&["a", "a"]), 2, &[]);
        assert_eq!(
            all[&0],
            [1, 2],
            "a second replica in a rack is better than none"
        );
    }

    #[test]
    fn replicas_that_are_behind_go_first() {
        let mut topic = topic(&[&[1, 2, 3], &[2, 3, 1], &[3]]);
        topic[0].in_sync = vec![1, 3];
        topic[1].in_sync = vec![3, 1];
        let assigned = assign(&topic, &candidates(&["", "", ""]), 2, &[]);
        assert_eq!(assigned[&0], [1, 3]);
        assert_eq!(assigned[&1], [3, 1]);
        assert_eq!(assigned[&2], [2, 3], "broker 2 has the fewest");
    }

    #[test]
    fn a_demoted_broker_leads_nothing_with_more_replicas_or_with_fewer() {
        let three = candidates(&["", "", ""]);
        let layouts: [&[i32]; 5] = [&[1], &[3], &[1, 3], &[2, 1, 3], &[3, 1, 2]];
        for brokers in layouts {
            for factor in (1..=3).filter(|it| *it != brokers.len()) {
                let assigned = assign(&topic(&[brokers; 6]), &three, factor, &[3]);
                assert_eq!(assigned.len(), 6);
                for after in assigned.values() {
                    assert_eq!(after.len(), factor);
                    let place = after.iter().position(|id| *id == 3);
                    let is_last = place.is_none_or(|at| at > 0 && at + 1 == factor);
                    assert!(is_last, "{brokers:?} to {after:?}");
                }
            }
        }
    }
}
