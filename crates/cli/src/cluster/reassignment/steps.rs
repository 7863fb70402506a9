//! The parts of a plan that start together, and the order in which they fit on the disks. No I/O.
//!
//! An old replica stays until its copy is complete. So a step may have to wait until others have made room for it.

use std::collections::BTreeMap;

use ottla_client::Move;
use ottla_controller::planner::Disk;
use ottla_protocol::ids::TopicPartition;

/// A broker, and the path of one of its data directories.
pub(super) type Place = (i32, String);

/// The move of a partition to other brokers, or of one replica to another directory.
#[derive(Clone)]
pub(super) struct Step {
    pub(super) partition: TopicPartition,
    /// `None` for a move between directories.
    pub(super) reassignment: Option<Move>,
    /// The size of one replica.
    pub(super) bytes: u64,
    pub(super) from: Vec<Place>,
    pub(super) to: Vec<Place>,
    pub(super) is_started: bool,
}

impl Step {
    /// Counts its copies against the room of their disks, if all of them fit.
    pub(super) fn reserve(&self, disks: &mut BTreeMap<Place, Disk>) -> bool {
        let fits = (self.to.iter())
            .all(|place| disks.get(place).is_some_and(|disk| disk.takes(self.bytes)));
        for place in self.to.iter().filter(|_| fits) {
            disks
                .entry(place.clone())
                .and_modify(|disk| disk.add(self.bytes));
        }
        fits
    }
}

/// Removes the steps that would never fit, as when two wait for each other, and returns them. `disks` are as the steps
/// that have started will leave them.
pub(super) fn remove_unfit(steps: &mut Vec<Step>, mut disks: BTreeMap<Place, Disk>) -> Vec<Step> {
    let mut is_waiting = Vec::from_iter(steps.iter().map(|it| !it.is_started));
    loop {
        let waiting = (0..steps.len()).filter(|at| is_waiting[*at]);
        let wave: Vec<_> = waiting
            .filter(|at| steps[*at].reserve(&mut disks))
            .collect();
        if wave.is_empty() {
            let mut is_waiting = is_waiting.into_iter();
            return steps
                .extract_if(.., |_| is_waiting.next() == Some(true))
                .collect();
        }
        for at in wave {
            is_waiting[at] = false;
            for place in &steps[at].from {
                disks
                    .entry(place.clone())
                    .and_modify(|disk| disk.remove(steps[at].bytes));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client::topic_partition;

    #[test]
    fn a_step_stays_if_others_make_room_for_it() {
        let place = |broker| (broker, "/data".to_owned());
        let step = |(index, (from, to, bytes))| Step {
            partition: topic_partition("t", index),
            reassignment: None,
            bytes,
            from: vec![place(from)],
            to: vec![place(to)],
            is_started: false,
        };
        let disks = [(1, 900), (2, 300), (3, 790), (4, 790)]
            .map(|(id, used)| (place(id), Disk::new(1000, used, used, 80)));
        let wanted = [(2, 1, 50), (1, 2, 200), (3, 4, 100), (4, 3, 20)];
        let mut steps = Vec::from_iter((0..).zip(wanted).map(step));
        let unfit = remove_unfit(&mut steps, disks.into());
        let indexes =
            |steps: &[Step]| Vec::from_iter(steps.iter().map(|it| it.partition.partition.0));
        assert_eq!((indexes(&steps), indexes(&unfit)), (vec![0, 1], vec![2, 3]));
    }
}
