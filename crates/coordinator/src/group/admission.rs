//! What a shard needs to know about a request before it handles it: its group, and whether it takes long.

use super::GroupShard;
use super::many_partitions::MANY_PARTITIONS;
use super::message::GroupRequest;

/// The group that a request may change, if it is a single one.
pub(super) fn group_of(request: &GroupRequest) -> Option<&str> {
    Some(match request {
        GroupRequest::AlterShareGroupOffsets(request) => &request.group_id,
        GroupRequest::ConsumerGroupHeartbeat(_, request) => &request.group_id,
        GroupRequest::DeleteShareGroupOffsets(group, _)
        | GroupRequest::ShareStateChanged(group, _) => group,
        GroupRequest::JoinGroup(_, request) => &request.group_id,
        GroupRequest::LeaveGroup(_, request) => &request.group_id,
        GroupRequest::OffsetCommit(_, request) => &request.group_id,
        GroupRequest::ShareGroupHeartbeat(_, request) => &request.group_id,
        GroupRequest::StreamsGroupHeartbeat(_, request) => &request.group_id,
        GroupRequest::SyncGroup(request) => &request.group_id,
        GroupRequest::TxnOffsetCommit(_, request) => &request.group_id,
        _ => return None,
    })
}

impl GroupShard {
    /// Whether the request may keep the thread for long, because it or what it looks at is large. Heartbeats that change
    /// a group decide this for themselves.
    pub(super) fn is_long(&self, request: &GroupRequest) -> bool {
        let memory = &self.shard.memory;
        match request {
            GroupRequest::Heartbeat(_) | GroupRequest::EndTransaction(..) => false,
            GroupRequest::JoinGroup(..) | GroupRequest::AlterShareGroupOffsets(_) => true,
            GroupRequest::OffsetCommit(_, request) => {
                let counts = request.topics.iter().map(|topic| topic.partitions.len());
                counts.sum::<usize>() >= MANY_PARTITIONS
            }
            GroupRequest::TxnOffsetCommit(_, request) => {
                let counts = request.topics.iter().map(|topic| topic.partitions.len());
                counts.sum::<usize>() >= MANY_PARTITIONS
            }
            GroupRequest::SyncGroup(request) if request.assignments.is_empty() => {
                memory.has_large_members(&request.group_id)
            }
            GroupRequest::ConsumerGroupHeartbeat(..)
            | GroupRequest::ShareGroupHeartbeat(..)
            | GroupRequest::StreamsGroupHeartbeat(..) => {
                group_of(request).is_some_and(|group| memory.has_large_members(group))
            }
            GroupRequest::OffsetFetch(request, ..) => match &request.topics {
                Some(topics) => {
                    let counts = topics.iter().map(|it| 1 + it.partition_indexes.len());
                    counts.sum::<usize>() >= MANY_PARTITIONS
                }
                None => memory.is_shard_large(),
            },
            other => match group_of(other) {
                Some(group) => memory.is_large(group),
                None => memory.is_shard_large(),
            },
        }
    }
}
