//! SyncGroup: the leader submits the assignment, and all members fetch theirs.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::{SyncGroupRequest, SyncGroupResponse};
use ottla_telemetry::events::words::{counted, quoted};

use super::footprint;
use super::group::ClassicGroup;
use super::state::State;
use crate::group::message::AfterAppend;
use crate::group::rebalances::Outcome;
use crate::group::shard_state::{ShardState, optional_text};
use crate::group::timer::TimerKey;
use crate::shard::ReplyTo;

/// A SyncGroup error response.
pub(in crate::group) fn error_response(error: ResponseError) -> SyncGroupResponse {
    SyncGroupResponse::default().with_error_code(error.code())
}

impl ClassicGroup {
    /// Handle SyncGroup.
    pub(in crate::group) fn sync(
        &mut self,
        shard: &mut ShardState,
        request: &SyncGroupRequest,
        reply_to: ReplyTo,
    ) {
        if let Err(error) = self.check_sync(request) {
            shard.reply(reply_to, error_response(error));
            return;
        }
        let id = &*request.member_id;
        self.pending_syncs.remove(id);
        if self.pending_syncs.is_empty() {
            shard.timers.cancel(&TimerKey::Sync(self.id.clone()));
        }
        if self.state == State::Stable {
            let response = self.sync_response(id);
            shard.reply(reply_to, response);
            return;
        }
        let is_leader = self.is_leader(id);
        if let Some(mut member) = self.members.get_mut(id)
            && let Some(previous) = member.awaiting_sync.replace(reply_to)
        {
            // The client gave up on its previous request and retried.
            shard.reply(previous, error_response(ResponseError::RebalanceInProgress));
        }
        if is_leader {
            self.store_assignment(shard, request);
        }
    }

    fn check_sync(&self, request: &SyncGroupRequest) -> Result<(), ResponseError> {
        if self.is_empty() {
            return Err(ResponseError::UnknownMemberId);
        }
        self.check_member(&request.member_id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation {
            return Err(ResponseError::IllegalGeneration);
        }
        let has_other_protocol = differs(request.protocol_name.as_ref(), self.protocol.as_ref());
        if differs(request.protocol_type.as_ref(), self.protocol_type.as_ref())
            || (has_other_protocol && !self.is_downgraded)
        {
            return Err(ResponseError::InconsistentGroupProtocol);
        }
        // A member that has joined before the downgrade learns the group's protocol when it rejoins.
        if has_other_protocol || self.state.is_preparing() {
            return Err(ResponseError::RebalanceInProgress);
        }
        Ok(())
    }

    /// Store the generation with the leader's assignment; members that the leader left out get an empty one.
    fn store_assignment(&mut self, shard: &mut ShardState, request: &SyncGroupRequest) {
        let assignments: HashMap<&str, &[u8]> = (request.assignments.iter())
            .map(|assignment| (&*assignment.member_id, &*assignment.assignment))
            .collect();
        let more = self.members.values().map(|member| {
            let new = assignments.get(&*member.id).map_or(0, |new| new.len());
            footprint::assignment(new)
                .saturating_sub(footprint::assignment(member.assignment.len()))
        });
        let wanted = self.footprint_with(more.sum());
        if shard.memory.admit(&self.id, wanted).is_err() {
            let outcome = Err(ResponseError::CoordinatorNotAvailable);
            return self.synced(shard, self.generation, outcome);
        }
        (shard.rebalances).assigned(&self.id, self.outcome_of(&assignments));
        // The group enters the state of the record once it is appended.
        self.state_since = Some(shard.now.wall);
        let record =
            self.to_record(|member| assignments.get(&*member.id).copied().unwrap_or_default());
        let then = AfterAppend::Synced {
            group: self.id.clone(),
            generation: self.generation,
        };
        shard.append(vec![record], then);
    }

    /// What is unusual about the new `assignments` of a consumer group, for its event.
    fn outcome_of(&self, assignments: &HashMap<&str, &[u8]>) -> Outcome {
        if !self.is_consumer_group() || assignments.is_empty() {
            return Outcome::default();
        }
        let new = |id: &str| assignments.get(id).copied().unwrap_or_default();
        // A version is followed by the number of topics.
        let is_empty = |bytes: &[u8]| bytes.get(2..6).is_none_or(|count| count == [0; 4]);
        let idle = self
            .members
            .values()
            .filter(|it| is_empty(new(&it.id)))
            .count();
        // A cooperative assignor gives a new member its partitions only in a second rebalance.
        let is_cooperative = self.protocol.as_deref() == Some("cooperative-sticky");
        let leader = self
            .leader
            .as_deref()
            .filter(|_| idle > 0 && !is_cooperative);
        let idle_members = leader.and_then(|it| self.member_name(it)).map(|leader| {
            format!(
                "The assignor {} of {leader} has given no partitions to {}",
                quoted(self.protocol.as_deref().unwrap_or_default()),
                counted(idle, "member")
            )
        });
        Outcome {
            is_unchanged: self
                .members
                .values()
                .all(|it| *it.assignment == *new(&it.id)),
            idle_members,
        }
    }

    /// The assignment was stored and replayed, or could not be stored.
    pub(in crate::group) fn synced(
        &mut self,
        shard: &mut ShardState,
        generation: i32,
        outcome: Result<(), ResponseError>,
    ) {
        if generation != self.generation {
            return;
        }
        match (outcome, self.state) {
            (Ok(()), State::Stable) => {
                shard.counts.classic_rebalances += 1;
                self.send_sync_responses(shard);
            }
            (Err(error), State::CompletingRebalance) => {
                self.reset_assignment(shard, error);
                self.rebalance_because(shard, "its assignment could not be stored");
            }
            _ => {}
        }
    }

    fn send_sync_responses(&mut self, shard: &mut ShardState) {
        let ids: Vec<Arc<str>> = self.members.keys().cloned().collect();
        for id in ids {
            let response = self.sync_response(&id);
            let Some(mut member) = self.members.get_mut(&id) else {
                continue;
            };
            if let Some(to) = member.awaiting_sync.take() {
                shard.reply(to, response);
                // The session may have timed out while the request was parked, which was ignored.
                let key = TimerKey::Heartbeat(self.id.clone(), id.clone());
                shard.set_timer(key, member.session_timeout_ms.into());
            }
        }
    }

    /// Clear all assignments and fail the parked SyncGroup requests.
    pub(super) fn reset_assignment(&mut self, shard: &mut ShardState, error: ResponseError) {
        self.members.change_all(|member| {
            member.assignment = Arc::default();
            if let Some(to) = member.awaiting_sync.take() {
                shard.reply(to, error_response(error));
                let key = TimerKey::Heartbeat(self.id.clone(), member.id.clone());
                shard.set_timer(key, member.session_timeout_ms.into());
            }
        });
    }

    fn sync_response(&self, member_id: &str) -> SyncGroupResponse {
        let assignment = self
            .members
            .get(member_id)
            .map(|member| member.assignment.to_vec());
        SyncGroupResponse::default()
            .with_protocol_type(optional_text(self.protocol_type.as_ref()))
            .with_protocol_name(optional_text(self.protocol.as_ref()))
            .with_assignment(assignment.unwrap_or_default().into())
    }
}

/// Whether both values are present and different.
fn differs(sent: Option<&StrBytes>, expected: Option<&Arc<str>>) -> bool {
    matches!((sent, expected), (Some(sent), Some(expected)) if **sent != **expected)
}
