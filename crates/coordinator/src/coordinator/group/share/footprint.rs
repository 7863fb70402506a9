//! The memory of a share group, with that of its progress in the share coordinator and in the leaders of its partitions.

use super::group::ShareGroup;
use super::progress::Progress;
use crate::coordinator::group::assignor::Assignment;
use crate::coordinator::group::footprint::{
    self, ASSIGNED_TOPIC, Footprint, MEMBER_MAPS, bytes, texts,
};

/// A partition in the target and the current assignment of one member.
const ASSIGNED_PARTITION: usize = 32;
/// The progress in one partition, without records in flight and without the copies of the group id.
const PROGRESS: usize = 2048;
/// The first nodes of the maps of the progress.
const PROGRESS_MAPS: usize = 2048;

impl ShareGroup {
    /// The memory of the group.
    pub(in crate::coordinator::group) fn footprint(&self) -> Footprint {
        self.footprint_with(&self.specific.progress)
    }

    /// The memory of the group if it had this progress.
    pub(super) fn footprint_with(&self, progress: &Progress) -> Footprint {
        let members = self.members.iter().map(|(id, member)| {
            let target = self.target.get(id).map_or(0, assignment);
            footprint::member(&self.id, id)
                + texts(&member.rack_id)
                + texts([&member.client_id, &member.client_host])
                + texts(&member.topics)
                + target.max(assignment(&member.assigned))
        });
        let maps = if self.is_empty() { 0 } else { MEMBER_MAPS };
        let members = maps + members.sum::<usize>() + texts(self.specific.subscribed.keys());
        let mut footprint = Footprint::of(&self.id, members);
        let mut partitions = 0;
        for entry in progress.initialized.values() {
            footprint.offsets += bytes(entry.name.len());
            partitions += entry.partitions.len();
        }
        for (topic, entry) in &progress.initializing {
            match progress.initialized.get(topic) {
                Some(known) => partitions += entry.partitions.difference(&known.partitions).count(),
                None => {
                    footprint.offsets += bytes(entry.name.len());
                    partitions += entry.partitions.len();
                }
            }
        }
        footprint.offsets += PROGRESS_MAPS + partitions * (PROGRESS + 4 * self.id.len());
        footprint
    }

    /// Free the nodes that empty maps keep.
    pub(in crate::coordinator::group) fn release_unused(&mut self) {
        if self.release_empty_maps() {
            self.specific.subscribed.clear();
        }
    }
}

fn assignment(assignment: &Assignment) -> usize {
    let topics = assignment.values();
    topics
        .map(|partitions| ASSIGNED_TOPIC + partitions.len() * ASSIGNED_PARTITION)
        .sum()
}
