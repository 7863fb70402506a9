//! Finds the partitions that the failure of one rack would take offline, although the cluster has several. No I/O.
//!
//! The controller spreads new partitions over the racks. So these were created before `broker.rack` was set or while a rack
//! was down, or were assigned by hand.

use std::collections::{BTreeMap, BTreeSet};

use ottla_telemetry::problem::broker_ids::listed;
use ottla_telemetry::problem::{Kind, Problem, Subject, named};
use ottla_text::first_of;

use super::{NAMED, TopicState};

/// The warning about the partitions of `topics` whose replicas share one rack, if there are any. `brokers` has the id and the
/// rack of each, and whether it takes new replicas.
pub fn single_rack(
    brokers: &[(i32, &str, bool)],
    topics: impl FnOnce() -> Vec<TopicState>,
) -> Option<Problem> {
    let usable = BTreeSet::from_iter(brokers.iter().filter(|it| it.2).map(|it| it.1)).len();
    if usable < 2 {
        return None;
    }
    let racks = BTreeMap::from_iter(brokers.iter().map(|(id, rack, _)| (*id, *rack)));
    let topics = topics();
    let mut found = BTreeMap::<(&str, &str), Vec<i32>>::new();
    for topic in &topics {
        for partition in &topic.partitions {
            let replicas = &partition.replicas;
            // Neither a single replica nor a partition that is getting more of them counts.
            if replicas.len() >= 2
                && replicas.len() == partition.factor
                && let Some(rack) = racks.get(&replicas[0])
                && replicas.iter().all(|id| racks.get(id) == Some(rack))
            {
                let indexes = found.entry((&topic.name, rack)).or_default();
                indexes.push(partition.index);
            }
        }
    }
    let places = found.iter().map(|((topic, rack), indexes)| {
        let rack = named(rack);
        format!("{topic} (partitions {} in rack {rack})", listed(indexes))
    });
    let text = format!("partitions have all their replicas in one of the {usable} racks");
    let problem = Problem::new(Kind::SingleRack, Subject::Cluster, text);
    (!found.is_empty()).then(|| problem.with_detail(first_of(&Vec::from_iter(places), NAMED)))
}

#[cfg(test)]
mod tests {
    use super::super::PartitionState;
    use super::*;

    /// Brokers 1 and 2 are in rack `a`, broker 3 is in rack `b`, and brokers 4 and 5 have none.
    fn line(is_third_usable: bool, assignment: &[&[i32]]) -> Option<String> {
        let brokers = [(1, "a", true), (2, "a", true), (3, "b", is_third_usable)];
        let partitions = (0..).zip(assignment).map(|(index, ids)| PartitionState {
            index,
            replicas: ids.to_vec(),
            factor: ids.len(),
            ..PartitionState::default()
        });
        let topic = TopicState {
            name: "orders".to_owned(),
            partitions: partitions.collect(),
            ..TopicState::default()
        };
        single_rack(&brokers, || vec![topic]).map(|it| it.line())
    }

    #[test]
    fn partitions_in_one_rack_are_named_with_it() {
        assert_eq!(
            line(true, &[&[1, 2], &[1, 3], &[2, 1]]).unwrap(),
            "partitions have all their replicas in one of the 2 racks: orders (partitions 0,2 in rack a)"
        );
    }

    #[test]
    fn nothing_is_reported_if_no_move_would_help_or_a_rack_is_unknown() {
        assert_eq!(line(true, &[&[1], &[1, 2, 3], &[1, 4], &[4, 5]]), None);
        assert_eq!(line(false, &[&[1, 2]]), None);
    }
}
