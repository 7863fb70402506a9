//! Finds the partitions that the failure of one rack would take offline, although the cluster has several. No I/O.
//!
//! The controller spreads new partitions over the racks. So these were created before `broker.rack` was set or while a rack
//! was down, or were assigned by hand.

use std::collections::{BTreeMap, BTreeSet};

use ottla_text::first_of;

use super::{NAMED, PartitionState, TopicState, listed};
use crate::telemetry::problem::{Kind, Problem, Subject, named};

/// The racks of the registered brokers.
#[derive(Debug, Default)]
pub struct Racks<'a> {
    of_broker: BTreeMap<i32, &'a str>,
    /// Those with a broker that is not cordoned.
    usable: BTreeSet<&'a str>,
}

impl<'a> Racks<'a> {
    pub fn add(&mut self, broker: i32, rack: &'a str, takes_replicas: bool) {
        self.of_broker.insert(broker, rack);
        if takes_replicas {
            self.usable.insert(rack);
        }
    }

    /// Whether replicas can be spread at all.
    pub fn are_several(&self) -> bool {
        self.usable.len() > 1
    }

    /// The warning about the partitions of `topics` whose replicas share one rack, if there are any.
    pub fn problem(&self, topics: &[TopicState]) -> Option<Problem> {
        let mut found = BTreeMap::<(&str, &str), Vec<i32>>::new();
        for topic in topics {
            for partition in &topic.partitions {
                if let Some(rack) = self.only_rack(partition) {
                    let indexes = found.entry((&topic.name, rack)).or_default();
                    indexes.push(partition.index);
                }
            }
        }
        if found.is_empty() || !self.are_several() {
            return None;
        }
        let places = found.iter().map(|((topic, rack), indexes)| {
            let rack = named(rack);
            format!("{topic} (partitions {} in rack {rack})", listed(indexes))
        });
        let text = format!(
            "partitions have all their replicas in one of the {} racks",
            self.usable.len()
        );
        let problem = Problem::new(Kind::SingleRack, Subject::Cluster, text);
        Some(problem.with_detail(first_of(&Vec::from_iter(places), NAMED)))
    }

    /// `None` also for a single replica, and while replicas are being added.
    fn only_rack(&self, partition: &PartitionState) -> Option<&'a str> {
        let replicas = &partition.replicas;
        if replicas.len() < 2 || replicas.len() != partition.factor {
            return None;
        }
        let rack = self.of_broker.get(&replicas[0])?;
        let is_there = |id| self.of_broker.get(id) == Some(rack);
        replicas.iter().all(is_there).then_some(*rack)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Brokers 1 and 2 are in rack `a`, broker 3 is in rack `b`, and brokers 4 and 5 have none.
    fn line(is_third_usable: bool, assignment: &[&[i32]]) -> Option<String> {
        let mut racks = Racks::default();
        racks.add(1, "a", true);
        racks.add(2, "a", true);
        racks.add(3, "b", is_third_usable);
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
        racks.problem(&[topic]).map(|it| it.line())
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
