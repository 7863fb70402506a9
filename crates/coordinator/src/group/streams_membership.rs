//! Requests and timers of streams groups.
//!
//! A streams group replaces an empty classic group, for example that of the same application before it changed the
//! protocol, and keeps its committed offsets. Members of the two protocols cannot be in a group together.

use std::sync::Arc;

use ottla_protocol::declared::streams_group_heartbeat::StreamsGroupHeartbeatRequest;

use super::heartbeat_error::HeartbeatError;
use super::kind::Group;
use super::membership::RETRY_MS;
use super::message::{AfterAppend, Origin, StreamsHeartbeat};
use super::records::GroupRecord;
use super::streams::StreamsGroup;
use super::timer::TimerKey;
use super::{GroupShard, streams};
use crate::shard::ReplyTo;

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
            self.shard.memory.recheck_member(id, &request.member_id);
        }
        let mut records = match self.groups.get_mut(id) {
            Some(Group::Streams(group)) => {
                return group.heartbeat(&mut self.shard, origin, request);
            }
            Some(group @ Group::Classic(_)) if is_joining && group.is_empty() => {
                group.tombstones(id)
            }
            None if is_joining => Vec::new(),
            other => {
                let (exists, epoch) = (other.is_some(), request.member_epoch);
                return Err(HeartbeatError::no_such_group("Streams", id, exists, epoch));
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
}
