//! The memory of a whole streams group. `footprint.rs` has that of its parts.

use super::footprint::TaskCounts;
use super::group::StreamsGroup;
use crate::group::footprint::{Footprint, MEMBER_MAPS};

/// A task in the target assignment and in the current one, with its holder.
const TASK: usize = 288;

/// A subtopology in the target and the current assignment of one member, without the two copies of its id.
const ASSIGNED_SUBTOPOLOGY: usize = 448;

impl StreamsGroup {
    /// The memory of the group.
    pub(in crate::group) fn footprint(&self) -> Footprint {
        self.footprint_with(TaskCounts::new())
    }

    /// The memory of the group if it had these tasks. It stays the same while tasks move between members.
    pub(super) fn footprint_with(&self, wanted: TaskCounts<'_>) -> Footprint {
        let mut counts: TaskCounts<'_> = wanted;
        for (id, tasks) in self.specific.tasks.iter() {
            let most = counts.entry(id).or_default();
            *most = tasks.max(*most);
        }
        let assignments = counts.into_iter().map(|(id, tasks)| {
            // A member can have active and standby tasks of it.
            let sets = tasks.min(2 * self.members.len());
            tasks * TASK + sets * (ASSIGNED_SUBTOPOLOGY + 3 * id.len())
        });
        let all = self.member_bytes
            + assignments.sum::<usize>()
            + self.specific.topology_bytes
            + self.specific.volatile.offsets.bytes()
            + self.specific.volatile.warmups.bytes();
        let maps = if self.is_empty() { 0 } else { MEMBER_MAPS };
        Footprint::for_group(&self.id, maps + all)
    }
}
