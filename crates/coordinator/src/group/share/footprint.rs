//! The memory of the parts of a share group, with that of its progress in the share coordinator and in the leaders
//! of its partitions.

use super::member::ShareMember;
use super::progress::Progress;
use crate::group::assignor::Assignment;
use crate::group::footprint;
use crate::group::footprint::{ASSIGNED_TOPIC, bytes, texts};

/// A partition in the target and the current assignment of one member.
const ASSIGNED_PARTITION: usize = 32;
/// The progress in one partition, without records in flight and without the copies of the group id.
const PROGRESS: usize = 2048;

/// The member `id` of `group`, with its partitions.
pub(super) fn member_bytes(
    group: &str,
    id: &str,
    member: &ShareMember,
    target: Option<&Assignment>,
) -> usize {
    footprint::member(group, id)
        + texts(&member.rack_id)
        + texts([&member.client_id, &member.client_host])
        + texts(&member.topics)
        + (target.map_or(0, assignment)).max(assignment(&member.assigned))
}

/// The progress of `group`.
pub(super) fn progress_bytes(group: &str, progress: &Progress) -> usize {
    let (mut names, mut partitions) = (0, 0);
    for entry in progress.initialized.values() {
        names += bytes(entry.name.len());
        partitions += entry.partitions.len();
    }
    for (topic, entry) in &progress.initializing {
        match progress.initialized.get(topic) {
            Some(known) => partitions += entry.partitions.difference(&known.partitions).count(),
            None => {
                names += bytes(entry.name.len());
                partitions += entry.partitions.len();
            }
        }
    }
    names + partitions * (PROGRESS + 4 * group.len())
}

fn assignment(assignment: &Assignment) -> usize {
    let topics = assignment.values();
    topics
        .map(|partitions| ASSIGNED_TOPIC + partitions.len() * ASSIGNED_PARTITION)
        .sum()
}
