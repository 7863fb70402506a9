//! Static members (`group.instance.id`, KIP-345): a new instance takes the place of the previous one without a
//! rebalance, and the previous one is fenced.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::messages::{JoinGroupRequest, SyncGroupResponse};

use super::group::ClassicGroup;
use super::join::error_response;
use super::member::{Member, Protocol};
use super::state::State;
use crate::group::message::{AfterAppend, Origin};
use crate::group::shard_state::{ShardState, optional_text, text};
use crate::group::timer::TimerKey;
use crate::shard::ReplyTo;

/// First JoinGroup version whose response can tell the leader to skip the assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;

impl ClassicGroup {
    /// Replace a static member with a new instance (KIP-345). The old instance is fenced. No rebalance is needed while
    /// the assignment of the generation remains valid.
    pub(super) fn replace_static_member(
        &mut self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &JoinGroupRequest,
        protocols: Vec<Protocol>,
        (old_id, id): (&str, Arc<str>),
        reply_to: ReplyTo,
    ) {
        let Some(mut member) = self.members.remove(old_id) else {
            shard.reply(reply_to, error_response("", ResponseError::UnknownMemberId));
            return;
        };
        self.fence(shard, &mut member);
        let old_leader = self.leader.clone();
        if self.is_leader(old_id) {
            self.leader = Some(id.clone());
        }
        self.pending_syncs.remove(old_id);
        shard
            .timers
            .cancel(&TimerKey::Heartbeat(self.id.clone(), old_id.into()));
        member.id = id.clone();
        member.protocols = protocols;
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
        member.session_timeout_ms = request.session_timeout_ms;
        member.awaiting_join = Some(reply_to);
        self.reschedule_heartbeat(&member, shard);
        if let Some(instance_id) = &member.instance_id {
            self.static_members.insert(instance_id.clone(), id.clone());
        }
        self.members.insert(member);
        match self.state {
            State::Stable if self.select_protocol() == self.protocol => {
                let then = AfterAppend::StaticMemberReplaced {
                    group: self.id.clone(),
                    member: id,
                    old_leader,
                    version: origin.version,
                };
                shard.append(vec![self.current_record()], then);
            }
            // The leader is computing an assignment for the old member id.
            State::Stable | State::CompletingRebalance => {
                self.note_cause(shard, &id, "replaced its previous instance");
                self.prepare_rebalance(shard);
            }
            State::PreparingRebalance { .. } | State::Empty => self.maybe_complete_join(shard),
        }
    }

    /// Fail the parked requests of a replaced static member.
    fn fence(&self, shard: &mut ShardState, member: &mut Member) {
        let error = ResponseError::FencedInstanceId;
        if let Some(to) = member.awaiting_join.take() {
            shard.reply(to, error_response(&member.id, error));
        }
        if let Some(to) = member.awaiting_sync.take() {
            shard.reply(
                to,
                SyncGroupResponse::default().with_error_code(error.code()),
            );
        }
    }

    /// The new id of a static member was stored, or could not be stored.
    pub(in crate::group) fn static_member_replaced(
        &mut self,
        shard: &mut ShardState,
        member_id: &str,
        old_leader: Option<&Arc<str>>,
        version: i16,
        outcome: Result<(), ResponseError>,
    ) {
        let mut response = self.join_response(member_id);
        if let Err(error) = outcome {
            response.members.clear();
            response.member_id = text("");
            response.error_code = error.code();
        } else if version >= SKIP_ASSIGNMENT_FROM {
            response.skip_assignment = self.is_leader(member_id);
        } else {
            // An old client that becomes the leader would send an assignment although there is no rebalance.
            response.members.clear();
            response.leader = optional_text(old_leader).unwrap_or_default();
        }
        let member = self.members.get_mut(member_id);
        if let Some(to) = member.and_then(|mut member| member.awaiting_join.take()) {
            shard.reply(to, response);
        }
    }
}
