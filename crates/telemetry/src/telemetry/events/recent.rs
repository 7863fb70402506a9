//! The bounded list of the recent events of all nodes. No I/O.
//!
//! Each kind of event has a room for its rare actions and one for its frequent ones, so that neither rebalances nor commits
//! can push out who has deleted a topic. Likewise a group that keeps rebalancing pushes out only its own events.

use std::collections::{HashMap, VecDeque};

use super::action::is_frequent;
use super::{Event, Kind, KnownEvents};

/// Number of events in each room.
const PER_ROOM: usize = 500;
/// Number of events of one group within a room.
const PER_GROUP: usize = 20;
const ROOMS: usize = 2 * Kind::ALL.len();
/// With more processes than this, those are forgotten of which no event is left.
const MAX_PROCESSES: usize = (ROOMS + 1) * PER_ROOM;

#[derive(Debug, Default)]
pub(super) struct Recent {
    /// For each room, the oldest first.
    events: [VecDeque<Event>; ROOMS],
    /// The highest number of each process.
    known: HashMap<i64, i64>,
}

fn order(event: &Event) -> (i64, i64, i64) {
    (event.time_ms, event.process, event.number)
}

impl Recent {
    /// The events of a process must come by ascending numbers. One that has come before is ignored.
    pub(super) fn add(&mut self, event: Event) {
        let known = self.known.entry(event.process).or_default();
        if event.number <= *known {
            return;
        }
        *known = event.number;
        let room = 2 * Kind::of(&event) as usize + usize::from(is_frequent(&event));
        let (events, group) = (&mut self.events[room], event.group.clone());
        let at = events.partition_point(|other| order(other) <= order(&event));
        events.insert(at, event);
        let mut of_group = (0..events.len()).filter(|at| events[*at].group == group);
        if group.is_some()
            && let Some(oldest) = of_group.next()
            && of_group.count() >= PER_GROUP
        {
            events.remove(oldest);
        }
        if events.len() > PER_ROOM {
            events.pop_front();
        }
        if self.known.len() > MAX_PROCESSES {
            let events = self.events.iter().flatten();
            (self.known).retain(|process, _| events.clone().any(|it| it.process == *process));
        }
    }

    /// The events for which `is_wanted`, the newest first.
    pub(super) fn list(&self, is_wanted: &dyn Fn(&Event) -> bool) -> Vec<Event> {
        let wanted = self.events.iter().flatten().filter(|it| is_wanted(it));
        let mut events: Vec<_> = wanted.cloned().collect();
        events.sort_by_key(|event| std::cmp::Reverse(order(event)));
        events
    }

    pub(super) fn known(&self) -> Vec<KnownEvents> {
        let known = self.known.iter();
        known
            .map(|(&process, &number)| KnownEvents { process, number })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;
    use crate::telemetry::events::Action;

    fn event(process: i64, number: i64, kind: Kind, group: Option<String>) -> Event {
        Event {
            process,
            number,
            time_ms: number,
            kind: kind.name().to_owned(),
            group,
            ..Event::default()
        }
    }

    #[test]
    fn a_flood_pushes_out_only_its_like() {
        let mut recent = Recent::default();
        recent.add(event(1, 1, Kind::Change, None));
        recent.add(event(1, 2, Kind::Rebalance, Some("calm".to_owned())));
        for number in 3..=1000 {
            recent.add(event(1, number, Kind::Rebalance, Some("wild".to_owned())));
        }
        let numbers =
            |recent: &Recent| Vec::from_iter(recent.list(&|_| true).iter().map(|it| it.number));
        assert_eq!(
            numbers(&recent),
            Vec::from_iter((981..=1000).rev().chain([2, 1]))
        );
        for number in 1001..=3000 {
            recent.add(event(1, number, Kind::Rebalance, Some(number.to_string())));
        }
        assert_eq!(
            numbers(&recent),
            Vec::from_iter((2501..=3000).rev().chain([1]))
        );
    }

    #[test]
    fn commits_do_not_push_out_other_changes() {
        let mut recent = Recent::default();
        recent.add(event(1, 1, Kind::Change, None));
        for number in 2..=1000 {
            let mut commit = event(1, number, Kind::Change, Some(number.to_string()));
            commit.action = Action::OffsetsSet.name().to_owned();
            recent.add(commit);
        }
        let kept = recent.list(&|_| true);
        assert_eq!((kept.len(), kept[PER_ROOM].number), (PER_ROOM + 1, 1));
    }

    #[test]
    fn nodes_that_copy_in_any_order_have_each_event_once() {
        for seed in seeds(30) {
            let mut random = Random(seed);
            let mut nodes: [Recent; 3] = Default::default();
            let copy = |nodes: &mut [Recent; 3], from: usize, to: usize| {
                let mut events = nodes[from].list(&|_| true);
                events.sort_by_key(|event| event.number);
                events.into_iter().for_each(|event| nodes[to].add(event));
            };
            for number in 1..=60 {
                let (node, kind) = (random.index(3), random.one_of(&Kind::ALL));
                nodes[node].add(event(node as i64, number, kind, None));
                copy(&mut nodes, random.index(3), random.index(3));
            }
            for (from, to) in [(1, 0), (2, 0), (0, 1), (0, 2)] {
                copy(&mut nodes, from, to);
            }
            for node in &nodes {
                let numbers = node.list(&|_| true).into_iter().map(|it| it.number);
                assert!(numbers.eq((1..=60).rev()), "seed {seed}");
            }
        }
    }
}
