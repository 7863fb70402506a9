//! The memory of the parts of a streams group.

use std::collections::BTreeMap;

use super::member::Member;
use super::tasks::Assignment;
use crate::group::footprint;
use crate::group::footprint::{bytes, texts};
use crate::group::records::{StreamsGroupTopologyValue, Subtopology};

/// A subtopology without its topics, with the first node of its holders.
const SUBTOPOLOGY: usize = 1280;
/// An internal topic or a copartition group, without names and indexes.
const PART: usize = 192;
/// A changelog offset that a member has reported, without the id of its subtopology.
const TASK_OFFSET: usize = 112;

/// Numbers of tasks by subtopology, in all roles together.
pub(super) type TaskCounts<'a> = BTreeMap<&'a str, usize>;

/// Changelog offsets for tasks of these subtopologies.
pub(super) fn task_offsets<'a>(subtopologies: impl Iterator<Item = &'a str>) -> usize {
    subtopologies.map(|id| TASK_OFFSET + 2 * id.len()).sum()
}

/// A copy of an assignment. For each member, this counts the first nodes of its three roles.
pub(super) fn assignment_bytes(assignment: &Assignment) -> usize {
    let sets = assignment.values().flat_map(|tasks| tasks.sizes());
    let sets = sets.map(|(id, tasks)| 192 + bytes(id.len()) + 16 * tasks);
    1536 * assignment.len() + sets.sum::<usize>()
}

/// A member of `group`, without its tasks.
pub(super) fn member_bytes(group: &str, member: &Member) -> usize {
    let tags = member.client_tags.iter();
    footprint::member(group, &member.id)
        // The first nodes of its tags and its changelog offsets.
        + 1536
        + texts(member.instance_id.iter().chain(&member.rack_id))
        + texts([&member.client_id, &member.client_host, &member.process_id])
        + texts(member.endpoint.iter().map(|endpoint| &endpoint.host))
        + 2 * texts(tags.flat_map(|(key, value)| [key, value]))
}

pub(super) fn topology_bytes(topology: &StreamsGroupTopologyValue) -> usize {
    topology.subtopologies.iter().map(subtopology).sum()
}

fn subtopology(of: &Subtopology) -> usize {
    let internal = (of.state_changelog_topics.iter()).chain(&of.repartition_source_topics);
    let internal = internal.map(|topic| {
        let configs = topic.topic_configs.iter();
        PART + bytes(topic.name.len()) + texts(configs.flat_map(|of| [&of.key, &of.value]))
    });
    let copartitioned = of.copartition_groups.iter().map(|group| {
        let indexes = group.source_topics.len()
            + group.source_topic_regex.len()
            + group.repartition_source_topics.len();
        PART + 4 * indexes
    });
    SUBTOPOLOGY
        + 2 * bytes(of.subtopology_id.len())
        + texts(of.source_topics.iter().chain(&of.repartition_sink_topics))
        + internal.chain(copartitioned).sum::<usize>()
}
