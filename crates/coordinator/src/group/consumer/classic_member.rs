//! Members of a consumer group that use the classic protocol (KIP-848, online migration): JoinGroup, SyncGroup
//! and Heartbeat for a group in which the coordinator assigns partitions.
//!
//! The generation of such a member is its member epoch. When the group epoch changes, Heartbeat returns
//! REBALANCE_IN_PROGRESS; the following JoinGroup, with the owned partitions in its subscription, reconciles the member
//! like a ConsumerGroupHeartbeat would; and SyncGroup returns the resulting assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::{
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, SyncGroupRequest, SyncGroupResponse,
};

use super::downgrade::{Downgrading, by_name};
use super::draft::Draft;
use super::group::ConsumerGroup;
use super::member::Member;
use crate::group::assignor::Assignment;
use crate::group::config::MigrationPolicy;
use crate::group::consumer_protocol::{
    PROTOCOL_TYPE, Subscription, encode_assignment, subscription_version,
};
use crate::group::heartbeat_error::HeartbeatError;
use crate::group::member_state::MemberState;
use crate::group::message::Origin;
use crate::group::records::{Blob, ClassicMemberMetadata, ClassicProtocol, GroupRecord};
use crate::group::shard_state::{ShardState, text};
use crate::group::timer::TimerKey;
use crate::group::topics::Topics;

/// First JoinGroup version in which new dynamic members must rejoin with the id they receive (KIP-394).
const MEMBER_ID_REQUIRED_FROM: i16 = 4;

/// The result of a JoinGroup.
#[derive(Debug)]
pub(in crate::group) struct ClassicJoin {
    /// To be appended before the response is sent.
    pub(in crate::group) records: Vec<GroupRecord>,
    pub(in crate::group) response: JoinGroupResponse,
    /// `Some` if the records downgrade the group to a classic one.
    pub(in crate::group) downgrade: Option<Downgrading>,
}

impl ConsumerGroup {
    /// Handle JoinGroup. An error comes with the member id for the response, which only MEMBER_ID_REQUIRED has.
    pub(in crate::group) fn classic_join(
        &self,
        shard: &mut ShardState,
        origin: &Origin,
        request: &JoinGroupRequest,
    ) -> Result<ClassicJoin, (ResponseError, Arc<str>)> {
        let is_unknown = request.member_id.is_empty();
        let id: Arc<str> = match is_unknown {
            true => (shard.new_id)().to_string().into(),
            false => Arc::from(&*request.member_id),
        };
        let reject = |error| (error, Arc::from(""));
        if shard.config.migration_policy == MigrationPolicy::Disabled {
            return Err(reject(ResponseError::InconsistentGroupProtocol));
        }
        let instance_id = request.group_instance_id.as_deref();
        if self.is_full_for(&id, instance_id, shard.config.consumer_max_size) {
            return Err(reject(ResponseError::GroupMaxSizeReached));
        }
        if !self.supports(request) {
            return Err(reject(ResponseError::InconsistentGroupProtocol));
        }
        let is_dynamic = instance_id.is_none();
        if is_unknown && is_dynamic && origin.version >= MEMBER_ID_REQUIRED_FROM {
            return Err((ResponseError::MemberIdRequired, id));
        }
        let first = request.protocols.first();
        let subscription = first.and_then(|protocol| Subscription::decode(&protocol.metadata));
        let subscription = subscription.ok_or(reject(ResponseError::InconsistentGroupProtocol))?;
        shard.memory.recheck_member(&self.id, &id);
        let mut draft = Draft::new(self);
        let owned = by_id(&subscription, &*shard.topics);
        let member = find_member(&mut draft, &id, request, &owned).map_err(reject)?;
        let is_replacement = draft.records.iter().any(GroupRecord::is_tombstone);
        let updated = updated_member(&member, origin, request, &subscription);
        let has_changed = updated.topics != member.topics;
        let is_new = !self.members.contains_key(&id);
        (draft.update_member(shard, &member, &updated))
            .and_then(|()| draft.update_target(shard, is_new))
            .map_err(|HeartbeatError(error, _)| reject(error))?;
        let member = draft.reconcile(&id, Some(&owned), &*shard.topics);
        let downgrade = is_replacement.then(|| draft.group.downgrade(shard, &BTreeSet::new()));
        let downgrade = downgrade.flatten();
        let is_downgrade = downgrade.is_some();
        if let Some(records) = downgrade {
            draft.records.extend(records);
        } else {
            self.schedule_sync_timeout(shard, &member);
        }
        let protocol = first.map(|protocol| protocol.name.clone());
        let response = JoinGroupResponse::default()
            .with_generation_id(member.epoch)
            .with_protocol_type(Some(text(PROTOCOL_TYPE)))
            .with_protocol_name(protocol)
            .with_member_id(text(&id));
        // A member that is not yet reconciled with its target can only reach it in another generation.
        let rebalance =
            has_changed || draft.group.needs_assignment() || !draft.group.is_reconciled();
        Ok(ClassicJoin {
            records: draft.records,
            response,
            downgrade: is_downgrade.then(|| draft.group.downgrading(rebalance)),
        })
    }

    /// The member has joined and must now send SyncGroup.
    fn schedule_sync_timeout(&self, shard: &mut ShardState, member: &Member) {
        self.set_timers(shard, member);
        let key = TimerKey::ConsumerJoin(self.id.clone(), member.id.clone());
        shard.timers.cancel(&key);
        let key = TimerKey::ConsumerSync(self.id.clone(), member.id.clone());
        shard.set_timer(key, member.rebalance_timeout_ms.into());
    }

    /// Whether all classic members support one of the request's protocols (`supportsClassicProtocols`).
    fn supports(&self, request: &JoinGroupRequest) -> bool {
        let counts = &self.specific.counts;
        let by_all_members = |name: &str| counts.protocols.get(name) == counts.classic;
        *request.protocol_type == *PROTOCOL_TYPE
            && (request.protocols.iter()).any(|protocol| by_all_members(&protocol.name))
    }

    /// Handle SyncGroup.
    pub(in crate::group) fn classic_sync(
        &self,
        shard: &mut ShardState,
        request: &SyncGroupRequest,
    ) -> Result<SyncGroupResponse, ResponseError> {
        let instance_id = request.group_instance_id.as_deref();
        let member = self.classic_member(&request.member_id, instance_id)?;
        if request.generation_id != member.epoch {
            return Err(ResponseError::IllegalGeneration);
        }
        let classic = member.classic.as_ref();
        // If it has joined just before the upgrade, it names the protocol of the classic group, which need not be its first.
        let mut protocols = classic
            .into_iter()
            .flat_map(|classic| &classic.supported_protocols);
        let named = request.protocol_name.as_deref();
        let protocol = protocols.find(|protocol| named.is_none_or(|name| name == protocol.name));
        let protocol = protocol.ok_or(ResponseError::InconsistentGroupProtocol)?;
        if request
            .protocol_type
            .as_deref()
            .is_some_and(|sent| sent != PROTOCOL_TYPE)
        {
            return Err(ResponseError::InconsistentGroupProtocol);
        }
        if self.target_epoch > member.epoch && member.state != MemberState::Unrevoked {
            // The group has moved on, so the member has to rejoin. A member that must revoke partitions does that
            // first.
            self.schedule_join_timeout(shard, member);
            return Err(ResponseError::RebalanceInProgress);
        }
        let key = TimerKey::ConsumerSync(self.id.clone(), member.id.clone());
        shard.timers.cancel(&key);
        self.set_timers(shard, member);
        let version = subscription_version(&protocol.metadata.0).unwrap_or_default();
        let assignment = encode_assignment(version, &by_name(&member.assigned, &*shard.topics));
        Ok(SyncGroupResponse::default()
            .with_protocol_type(request.protocol_type.clone())
            .with_protocol_name(request.protocol_name.clone())
            .with_assignment(assignment.into()))
    }

    /// Handle Heartbeat.
    pub(in crate::group) fn classic_heartbeat(
        &self,
        shard: &mut ShardState,
        request: &HeartbeatRequest,
    ) -> Result<(), ResponseError> {
        let instance_id = request.group_instance_id.as_deref();
        let member = self.classic_member(&request.member_id, instance_id)?;
        if request.generation_id != member.epoch {
            return Err(ResponseError::IllegalGeneration);
        }
        self.set_timers(shard, member);
        let must_rejoin = match member.state {
            _ if member.epoch < self.target_epoch => true,
            _ if self.needs_join_to_assign(shard) => true,
            MemberState::Unrevoked => true,
            MemberState::Unreleased => !self.awaits_release(member),
            MemberState::Stable | MemberState::Unknown => false,
        };
        if must_rejoin {
            self.schedule_join_timeout(shard, member);
            return Err(ResponseError::RebalanceInProgress);
        }
        Ok(())
    }

    /// Whether the target assignment is out of date, and a join can update it. Members of the consumer protocol would do so
    /// with their heartbeats, but the group may have none. No classic member is a leader that would notice changes of
    /// the topics (KAFKA-21458).
    fn needs_join_to_assign(&self, shard: &ShardState) -> bool {
        let interval_ms = shard.dynamic.consumer(&self.id).assignment_interval_ms;
        let is_stale = self.needs_assignment()
            || self.metadata_hash != self.compute_metadata_hash(&*shard.topics);
        is_stale && self.may_assign(shard, interval_ms)
    }

    /// Whether another member still owns a partition that this member is to receive.
    fn awaits_release(&self, member: &Member) -> bool {
        let Some(target) = self.target.get(&member.id) else {
            return false;
        };
        target.iter().any(|(topic, indexes)| {
            let owned = member.assigned.get(topic);
            indexes.iter().any(|index| {
                let is_own = owned.is_some_and(|owned| owned.contains(index));
                !is_own && self.has_owner(*topic, *index)
            })
        })
    }

    /// The member has to rejoin within its rebalance timeout.
    fn schedule_join_timeout(&self, shard: &mut ShardState, member: &Member) {
        let key = TimerKey::ConsumerJoin(self.id.clone(), member.id.clone());
        if shard.timers.get(&key).is_none() {
            shard.set_timer(key, member.rebalance_timeout_ms.into());
        }
    }

    /// The member, if it exists, is not fenced, and uses the classic protocol.
    fn classic_member(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Result<&Member, ResponseError> {
        let member = self.known_member(id, instance_id);
        let member = member.map_err(|HeartbeatError(error, _)| error)?;
        match member.classic {
            Some(_) => Ok(member),
            None => Err(ResponseError::UnknownMemberId),
        }
    }
}

/// The state of the member before this request. A static member takes over from its previous instance.
fn find_member(
    draft: &mut Draft,
    id: &Arc<str>,
    request: &JoinGroupRequest,
    owned: &Assignment,
) -> Result<Member, ResponseError> {
    let instance_id = request.group_instance_id.as_deref();
    let has_id = !request.member_id.is_empty();
    if instance_id.is_some() && has_id {
        let member = draft.group.known_member(id, instance_id);
        return member.cloned().map_err(|HeartbeatError(error, _)| error);
    }
    match draft.previous_instance(instance_id, id) {
        Some(previous_id) => {
            let replaced = draft.replace_static_member(&previous_id, id, true);
            replaced.map_err(|HeartbeatError(error, _)| error)
        }
        // A member that joins with an id from MEMBER_ID_REQUIRED owns nothing. A member that owns partitions has been
        // removed from the group, so its partitions may have been reassigned: this error makes it drop them. Kafka
        // accepts it as a new member.
        None if has_id && !draft.group.members.contains_key(id) && !owned.is_empty() => {
            Err(ResponseError::UnknownMemberId)
        }
        None => Ok(draft.group.member_or_new(id)),
    }
}

fn updated_member(
    member: &Member,
    origin: &Origin,
    request: &JoinGroupRequest,
    subscription: &Subscription,
) -> Member {
    let optional = |value: Option<&str>| value.map(Arc::<str>::from);
    let protocols = request.protocols.iter().map(|protocol| ClassicProtocol {
        name: protocol.name.to_string(),
        metadata: Blob((*protocol.metadata).into()),
    });
    let mut updated = member.clone();
    let instance_id = optional(request.group_instance_id.as_deref());
    updated.instance_id = instance_id.or(updated.instance_id);
    let rack_id = subscription
        .rack_id
        .as_deref()
        .filter(|rack| !rack.is_empty());
    updated.rack_id = optional(rack_id).or(updated.rack_id);
    updated.topics = (subscription.topics.iter())
        .map(|name| Arc::from(&**name))
        .collect();
    updated.regex = None;
    if request.rebalance_timeout_ms != -1 {
        updated.rebalance_timeout_ms = request.rebalance_timeout_ms;
    }
    updated.client_id = origin.client_id.clone();
    updated.client_host = origin.client_host.clone();
    updated.classic = Some(ClassicMemberMetadata {
        session_timeout_ms: request.session_timeout_ms,
        supported_protocols: protocols.collect(),
    });
    updated
}

/// The partitions that the member reports as owned, without topics that no longer exist.
fn by_id(subscription: &Subscription, topics: &dyn Topics) -> Assignment {
    let owned = subscription.owned.iter().filter_map(|(name, indexes)| {
        let topic: TopicId = topics.by_name(name)?.id;
        Some((topic, indexes.iter().copied().collect()))
    });
    owned
        .filter(|(_, indexes): &(_, BTreeSet<i32>)| !indexes.is_empty())
        .collect::<BTreeMap<_, _>>()
}
