//! Requests and timers of streams groups.
//!
//! A streams group replaces an empty classic group, for example that of the same application before it changed the
//! protocol, and keeps its committed offsets. Members of the two protocols cannot be in a group together.

use std::sync::Arc;

use ottla_protocol::declared::streams_group_heartbeat::StreamsGroupHeartbeatRequest;

use super::GroupShard;
use super::draft::Replay as _;
use super::heartbeat_error::HeartbeatError;
use super::kind::Group;
use super::membership::RETRY_MS;
use super::message::{AfterAppend, Origin, StreamsHeartbeat};
use super::records::GroupRecord;
use super::streams::{self, StreamsGroup};
use super::timer::TimerKey;
use crate::coordinator::shard::ReplyTo;

impl GroupShard {
    /// Handle StreamsGroupHeartbeat.
    pub(super) fn streams_heartbeat(
        &mut self,
        origin: &Origin,
        request: &StreamsGroupHeartbeatRequest,
        reply_to: ReplyTo,
    ) {
        let decision =
            streams::check(request).and_then(|()| self.decide_streams_heartbeat(origin, request));
        let (records, heartbeat) =
            decision.unwrap_or_else(|error| (Vec::new(), streams::error_response(&error)));
        let response = Box::new(Box::new(heartbeat).into());
        self.shard
            .append(records, AfterAppend::Reply(reply_to, response));
    }

    fn decide_streams_heartbeat(
        &mut self,
        origin: &Origin,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<(Vec<GroupRecord>, StreamsHeartbeat), HeartbeatError> {
        let id: &str = &request.group_id;
        let is_joining = request.member_epoch == 0;
        if is_joining {
            self.shard.memory.doubt(id, &request.member_id);
        }
        let mut records = match self.groups.get_mut(id) {
            Some(Group::Streams(group)) => {
                return group.heartbeat(&mut self.shard, origin, request);
            }
            Some(group @ Group::Classic(_)) if is_joining && group.is_empty() => {
                group.tombstones(id)
            }
            None if is_joining => Vec::new(),
            Some(_) => {
                let message = format!("Group {id} is not a streams group.");
                return Err(HeartbeatError::not_found(message));
            }
            None => {
                let kind = match request.member_epoch > 0 {
                    true => "Streams group",
                    false => "Group",
                };
                return Err(HeartbeatError::not_found(format!("{kind} {id} not found.")));
            }
        };
        let mut group = StreamsGroup::new(Arc::from(id));
        let (joined, mut heartbeat) = group.heartbeat(&mut self.shard, origin, request)?;
        // The group that the records create starts with epoch 0.
        heartbeat.response.endpoint_information_epoch = 0;
        records.extend(joined);
        Ok((records, heartbeat))
    }

    /// Remove a member that has timed out. If this cannot be stored, it is tried again.
    pub(super) fn remove_streams_member(&mut self, id: &str, member: &str) {
        if let Some(Group::Streams(group)) = self.groups.get(id) {
            let records = group.removal(member);
            if !records.is_empty() {
                let retry = TimerKey::StreamsSession(id.into(), member.into());
                self.shard.set_timer(retry, RETRY_MS);
                self.shard.append(records, AfterAppend::Nothing);
            }
        }
    }

    /// Assign the tasks of a group for which the initial rebalance delay has passed.
    pub(super) fn assign_first_tasks(&mut self, id: &str) {
        if let Some(Group::Streams(group)) = self.groups.get(id) {
            let records = group.first_assignment(&mut self.shard);
            self.shard.append(records, AfterAppend::Nothing);
        }
    }

    /// Apply a record of a streams group. A tombstone for a group that does not exist is ignored.
    pub(super) fn replay_streams(
        &mut self,
        group_id: &str,
        is_tombstone: bool,
        record: GroupRecord,
    ) {
        if let GroupRecord::StreamsGroupMetadata(_, None) = record {
            if let Some(Group::Streams(_)) = self.groups.get(group_id) {
                self.groups.remove(group_id);
            }
            return;
        }
        if !matches!(self.groups.get(group_id), Some(Group::Streams(_))) {
            if is_tombstone {
                return;
            }
            let id: Arc<str> = group_id.into();
            let group = Box::new(StreamsGroup::new(id.clone()));
            self.groups.insert(id, Group::Streams(group));
        }
        if let Some(Group::Streams(group)) = self.groups.get_mut(group_id) {
            group.replay(record);
        }
    }
}
