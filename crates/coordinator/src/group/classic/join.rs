//! JoinGroup: a member joins, rejoins, or replaces a static member.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use ottla_telemetry::problem::named;
use ottla_text::first_of;
use uuid::fmt::Hyphenated;

use super::footprint;
use super::group::ClassicGroup;
use super::member::{Member, Protocol};
use super::state::State;
use crate::group::consumer_protocol::{PROTOCOL_TYPE, subscribed_topics};
use crate::group::footprint::Footprint;
use crate::group::message::Origin;
use crate::group::rebalances::said;
use crate::group::shard_state::{ShardState, optional_text, text};
use crate::group::timer::TimerKey;
use crate::shard::ReplyTo;

/// First JoinGroup version in which new dynamic members must rejoin with the id they receive (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;
/// Number of assignors that the reason of a refusal names.
const NAMED_ASSIGNORS: usize = 3;

/// A JoinGroup error response.
pub(in crate::group) fn error_response(member_id: &str, error: ResponseError) -> JoinGroupResponse {
    JoinGroupResponse::default()
        .with_error_code(error.code())
        .with_member_id(text(member_id))
        .with_protocol_name(None)
}

/// The memory of a member that joins with this request. Its id is a prefix, a dash and a UUID.
fn new_member_bytes(origin: &Origin, request: &JoinGroupRequest, protocols: &[Protocol]) -> usize {
    let instance_id = request.group_instance_id.as_deref();
    let id = instance_id.unwrap_or(&origin.client_id).len() + 1 + Hyphenated::LENGTH;
    let others =
        instance_id.unwrap_or_default().len() + origin.client_id.len() + origin.client_host.len();
    let protocol_type = request
        .protocol_type
        .len()
        .saturating_sub(PROTOCOL_TYPE.len());
    footprint::member(id, others)
        + footprint::protocols(protocols)
        + footprint::assignment(0)
        + protocol_type
}

impl ClassicGroup {
    /// Handle JoinGroup.
    pub(in crate::group) fn join(
        &mut self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &JoinGroupRequest,
        reply_to: ReplyTo,
    ) {
        let member_id = &*request.member_id;
        if !self.accept_joining_member(member_id, shard.config.max_size) {
            let reason = format!(
                "the group has reached group.max.size ({})",
                shard.config.max_size
            );
            (shard.reasons).note(&self.id, ResponseError::GroupMaxSizeReached, reason);
            self.remove(member_id, shard);
            shard.reply(
                reply_to,
                error_response("", ResponseError::GroupMaxSizeReached),
            );
            return;
        }
        let protocols = Protocol::list(&request.protocols);
        if !self.supports(&request.protocol_type, &protocols) {
            let reason = self.mismatch(&request.protocol_type, &protocols);
            let is_other_type =
                !self.members.is_empty() && self.protocol_type() != &*request.protocol_type;
            let advice =
                is_other_type.then_some("Give each of these applications its own group.id.");
            let error = ResponseError::InconsistentGroupProtocol;
            (shard.reasons).note_with_advice(&self.id, error, (reason, advice));
            shard.reply(
                reply_to,
                error_response(member_id, ResponseError::InconsistentGroupProtocol),
            );
            return;
        }
        if let Err(error) = self.admit_join(shard, origin, request, &protocols) {
            shard.reply(reply_to, error_response(member_id, error));
            return;
        }
        if member_id.is_empty() {
            self.join_unknown(shard, origin, request, protocols, reply_to);
        } else if self.pending_joins.contains(member_id) {
            self.join_pending(shard, origin, request, protocols, reply_to);
        } else {
            self.rejoin(shard, request, protocols, reply_to);
        }
    }

    /// Why the group does not support a member with these protocols.
    fn mismatch(&self, protocol_type: &str, protocols: &[Protocol]) -> String {
        let Some(member) = self.members.values().next() else {
            return "it names no protocol type, or no assignor".to_owned();
        };
        let client = named(&member.client_id);
        if self.protocol_type() != protocol_type {
            return format!(
                "its protocol type is {}, but that of the members, such as {client}, is {}",
                named(protocol_type),
                named(self.protocol_type())
            );
        }
        let offered = Vec::from_iter(protocols.iter().map(|it| named(&it.name)));
        let common = (member.protocols.iter()).filter(|it| self.members.all_support(&it.name));
        let common = Vec::from_iter(common.map(|it| named(&it.name)));
        format!(
            "its assignors are {}, but the members, such as {client}, have only {} in common",
            first_of(&offered, NAMED_ASSIGNORS),
            first_of(&common, NAMED_ASSIGNORS)
        )
    }

    /// The memory of a new group once this member has joined it.
    pub(in crate::group) fn footprint_of_first_member(
        origin: &Origin,
        request: &JoinGroupRequest,
    ) -> Footprint {
        let group = Self::simple(Arc::from(&**request.group_id));
        let protocols = Protocol::list(&request.protocols);
        group.footprint_with(new_member_bytes(origin, request, &protocols))
    }

    /// Reserve the memory for a new member, or for larger protocols of one that exists, which tries again if there is none.
    fn admit_join(
        &self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &JoinGroupRequest,
        protocols: &[Protocol],
    ) -> Result<(), ResponseError> {
        let instance_id = request.group_instance_id.as_deref();
        let replaced = instance_id.and_then(|instance| self.static_members.get(instance));
        let id = replaced.map_or(&*request.member_id, |id| &**id);
        let (more, error) = match self.members.get(id) {
            Some(member) => (
                footprint::protocols(protocols)
                    .saturating_sub(footprint::protocols(&member.protocols)),
                ResponseError::CoordinatorNotAvailable,
            ),
            None => {
                let pending = self.pending_joins.get(id);
                let pending = pending.map_or(0, |id| footprint::member(id.len(), 0));
                let more = new_member_bytes(origin, request, protocols).saturating_sub(pending);
                (more, ResponseError::GroupMaxSizeReached)
            }
        };
        if more == 0 {
            return Ok(());
        }
        let admitted = shard.memory.admit(&self.id, self.footprint_with(more));
        admitted.map_err(|_| error)
    }

    /// Whether the group may take the member without exceeding `group.max.size`. During a rebalance only members that
    /// have already rejoined count, so a member that rejoins late can be rejected if the limit was lowered.
    fn accept_joining_member(&self, member_id: &str, max_size: usize) -> bool {
        let member = self.members.get(member_id);
        match self.state {
            State::Empty => true,
            State::PreparingRebalance { .. } => {
                member.is_some_and(|member| member.awaiting_join.is_some())
                    || self.members.joined() < max_size
            }
            State::CompletingRebalance | State::Stable => {
                member.is_some() || self.members.len() < max_size
            }
        }
    }

    fn join_unknown(
        &mut self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &JoinGroupRequest,
        protocols: Vec<Protocol>,
        reply_to: ReplyTo,
    ) {
        let instance_id = request.group_instance_id.as_deref();
        let prefix = instance_id.unwrap_or(&origin.client_id);
        let id: Arc<str> = format!("{prefix}-{}", (shard.new_id)()).into();
        let replaced_id =
            instance_id.and_then(|instance| self.static_members.get(instance).cloned());
        if let Some(old_id) = replaced_id {
            self.replace_static_member(shard, origin, request, protocols, (&old_id, id), reply_to);
        } else if instance_id.is_none() && origin.version >= MEMBER_ID_REQUIRED_FROM {
            // The member has to rejoin with this id. If it never receives the response, the group has no orphaned
            // member.
            let key = TimerKey::Heartbeat(self.id.clone(), id.clone());
            shard.set_timer(key, request.session_timeout_ms.into());
            shard.reply(
                reply_to,
                error_response(&id, ResponseError::MemberIdRequired),
            );
            self.add_pending_join(id);
        } else {
            self.add_member(shard, origin, request, protocols, id, reply_to);
        }
    }

    fn join_pending(
        &mut self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &JoinGroupRequest,
        protocols: Vec<Protocol>,
        reply_to: ReplyTo,
    ) {
        if request.group_instance_id.is_some() {
            // Only dynamic members receive an id before they join.
            let response = error_response(&request.member_id, ResponseError::UnknownMemberId);
            shard.reply(reply_to, response);
            return;
        }
        let id = Arc::from(&*request.member_id);
        self.add_member(shard, origin, request, protocols, id, reply_to);
    }

    fn add_member(
        &mut self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &JoinGroupRequest,
        protocols: Vec<Protocol>,
        id: Arc<str>,
        reply_to: ReplyTo,
    ) {
        let instance_id: Option<Arc<str>> = request.group_instance_id.as_deref().map(Arc::from);
        if let State::PreparingRebalance {
            initial: Some(delay),
        } = &mut self.state
        {
            delay.new_member = true;
        }
        if self.members.is_empty() {
            self.protocol_type = Some(Arc::from(&*request.protocol_type));
        }
        if let Some(instance_id) = &instance_id {
            self.static_members.insert(instance_id.clone(), id.clone());
        }
        self.leader.get_or_insert_with(|| id.clone());
        self.remove_pending_join(&id);
        // The member cannot send heartbeats before it receives its response, and a closed connection goes unnoticed
        // while the request is parked. The timeout removes members left behind by repeated join attempts of one client.
        let key = TimerKey::Heartbeat(self.id.clone(), id.clone());
        shard.set_timer(key, shard.config.new_member_join_timeout_ms.into());
        let member = Member {
            id: id.clone(),
            instance_id,
            client_id: origin.client_id.clone(),
            client_host: origin.client_host.clone(),
            rebalance_timeout_ms: request.rebalance_timeout_ms,
            session_timeout_ms: request.session_timeout_ms,
            protocols,
            assignment: Arc::default(),
            awaiting_join: Some(reply_to),
            awaiting_sync: None,
            is_new: true,
        };
        self.members.insert(member);
        self.note_cause(shard, &id, "joined");
        self.rebalance_or_complete_join(shard);
    }

    /// Handle the JoinGroup of a member that has an id.
    fn rejoin(
        &mut self,
        shard: &mut ShardState,
        request: &JoinGroupRequest,
        protocols: Vec<Protocol>,
        reply_to: ReplyTo,
    ) {
        let id = &*request.member_id;
        if let Err(error) = self.check_member(id, request.group_instance_id.as_deref()) {
            shard.reply(reply_to, error_response(id, error));
            return;
        }
        let unchanged = self
            .members
            .get(id)
            .is_some_and(|member| member.protocols == protocols);
        let is_leader = self.is_leader(id);
        match self.state {
            // The client may not have received the response.
            State::CompletingRebalance if unchanged => {
                let response = self.join_response(id);
                shard.reply(reply_to, response);
            }
            // A leader that rejoins requests a rebalance, as the topics may have changed.
            State::Stable if unchanged && !is_leader => {
                let mut response = self.join_response(id);
                response.members.clear();
                shard.reply(reply_to, response);
            }
            State::Empty => {
                shard.reply(reply_to, error_response(id, ResponseError::UnknownMemberId))
            }
            state => {
                // During a rebalance every member rejoins, which is no cause of it.
                if !state.is_preparing() {
                    let reason = said(request.reason.as_deref());
                    let guess = if reason.is_empty() && self.is_consumer_group() {
                        "rejoined, as consumers do to hand partitions over, or if they see a change in a refresh of their metadata"
                    } else {
                        "rejoined"
                    };
                    let what = self.change_of(shard, id, &protocols).unwrap_or(guess);
                    self.note_cause(shard, id, format_args!("{what}{reason}"));
                }
                self.update_member(shard, request, protocols, id, reply_to);
                self.rebalance_or_complete_join(shard);
            }
        }
    }

    /// Why a member that joins with these protocols wants a rebalance, if the coordinator can tell.
    fn change_of(
        &self,
        shard: &ShardState,
        id: &str,
        protocols: &[Protocol],
    ) -> Option<&'static str> {
        if (shard.rebalances).has_outdated_commit(id, shard.now.monotonic) {
            return Some(
                "rejoined after it had committed during a rebalance, which failed with ILLEGAL_GENERATION",
            );
        }
        let topics = |protocols: &[Protocol]| subscribed_topics(&protocols.first()?.metadata);
        let before = self.members.get(id).map_or(&[][..], |it| &it.protocols);
        (self.is_consumer_group() && topics(before) != topics(protocols))
            .then_some("changed its subscription")
    }

    fn update_member(
        &mut self,
        shard: &mut ShardState,
        request: &JoinGroupRequest,
        protocols: Vec<Protocol>,
        id: &str,
        reply_to: ReplyTo,
    ) {
        let Some(mut member) = self.members.get_mut(id) else {
            shard.reply(reply_to, error_response(id, ResponseError::UnknownMemberId));
            return;
        };
        member.protocols = protocols;
        member.rebalance_timeout_ms = request.rebalance_timeout_ms;
        member.session_timeout_ms = request.session_timeout_ms;
        if let Some(previous) = member.awaiting_join.replace(reply_to) {
            // The client gave up on its previous request and retried.
            shard.reply(
                previous,
                error_response(id, ResponseError::RebalanceInProgress),
            );
        }
    }

    /// The JoinGroup response for the current generation; only the leader's has the member list.
    pub(super) fn join_response(&self, member_id: &str) -> JoinGroupResponse {
        let members = match self.is_leader(member_id) {
            true => self.members_for_leader(),
            false => Vec::new(),
        };
        JoinGroupResponse::default()
            .with_generation_id(self.generation)
            .with_protocol_type(optional_text(self.protocol_type.as_ref()))
            .with_protocol_name(optional_text(self.protocol.as_ref()))
            .with_leader(optional_text(self.leader.as_ref()).unwrap_or_default())
            .with_member_id(text(member_id))
            .with_members(members)
    }
}
