//! A classic group: its members, its generation, and the record that stores them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::messages::describe_groups_response::DescribedGroup;
use ottla_protocol::messages::join_group_response::JoinGroupResponseMember;

use super::member::{Member, Protocol};
use super::members::Members;
use super::state::State;
use super::topic_names::TopicNames;
use crate::group::consumer_protocol;
use crate::group::offset_expiration::OffsetExpiration;
use crate::group::records::{GroupMetadataKey, GroupMetadataValue, GroupRecord};
use crate::group::shard_state::{ShardState, text};
use crate::group::timer::TimerKey;
use crate::group::topics_cache::TopicsCache;

/// A classic group.
#[derive(Debug)]
pub(in crate::group) struct ClassicGroup {
    pub(super) id: Arc<str>,
    pub(super) state: State,
    /// When the group entered its state; `None` if an old record does not have it.
    pub(super) state_since: Option<Timestamp>,
    /// Incremented by each rebalance.
    pub(super) generation: i32,
    /// `None` for a group that only commits offsets.
    pub(super) protocol_type: Option<Arc<str>>,
    /// The protocol selected for this generation.
    pub(super) protocol: Option<Arc<str>>,
    pub(super) leader: Option<Arc<str>>,
    pub(super) members: Members,
    /// Member id by `group.instance.id`.
    pub(super) static_members: BTreeMap<Arc<str>, Arc<str>>,
    /// Member ids that were returned with MEMBER_ID_REQUIRED and have not joined yet (KIP-394).
    pub(super) pending_joins: BTreeSet<Arc<str>>,
    /// The memory of those.
    pub(super) pending_bytes: usize,
    /// Members that have not sent SyncGroup in this generation.
    pub(super) pending_syncs: BTreeSet<Arc<str>>,
    /// The topics that the members subscribe to; `None` if unknown.
    pub(super) subscribed_topics: Option<TopicNames>,
    /// Whether the generation is the epoch of a consumer group, in which each member used its own first protocol.
    pub(super) is_downgraded: bool,
    /// Set by a downgrade without a rebalance.
    pub(super) topic_watch: Option<TopicWatch>,
}

/// The hashes of the subscribed topics; see `topic_watch.rs`.
#[derive(Debug)]
pub(super) struct TopicWatch {
    pub(super) at_downgrade: i64,
    pub(super) current: TopicsCache<i64>,
}

impl ClassicGroup {
    /// An empty group, which can only store committed offsets.
    pub(in crate::group) fn simple(id: Arc<str>) -> Self {
        Self {
            id,
            state: State::Empty,
            state_since: None,
            generation: 0,
            protocol_type: None,
            protocol: None,
            leader: None,
            members: Members::default(),
            static_members: BTreeMap::new(),
            pending_joins: BTreeSet::new(),
            pending_bytes: 0,
            pending_syncs: BTreeSet::new(),
            subscribed_topics: None,
            is_downgraded: false,
            topic_watch: None,
        }
    }

    /// The record of a newly created group.
    pub(in crate::group) fn creation_record(id: &str, now: Timestamp) -> GroupRecord {
        let key = GroupMetadataKey {
            group: id.to_owned(),
        };
        let value = GroupMetadataValue {
            current_state_timestamp: now.0,
            ..Default::default()
        };
        GroupRecord::GroupMetadata(key, Some(value))
    }

    /// The group as a record, in which each member has the assignment returned by `assignment`.
    pub(super) fn to_record<'a>(
        &'a self,
        assignment: impl Fn(&'a Member) -> &'a [u8],
    ) -> GroupRecord {
        let protocol = self.protocol.as_deref();
        let members = self.members.values();
        let value = GroupMetadataValue {
            protocol_type: self.protocol_type.as_deref().unwrap_or_default().to_owned(),
            generation: self.generation,
            protocol: protocol.map(str::to_owned),
            leader: self.leader.as_deref().map(str::to_owned),
            current_state_timestamp: self.state_since.map_or(-1, |since| since.0),
            members: members
                .map(|member| member.to_record(protocol.unwrap_or_default(), assignment(member)))
                .collect(),
        };
        let key = GroupMetadataKey {
            group: self.id.to_string(),
        };
        GroupRecord::GroupMetadata(key, Some(value))
    }

    /// The group as a record, with the current assignments.
    pub(in crate::group) fn current_record(&self) -> GroupRecord {
        self.to_record(|member| &member.assignment)
    }

    /// Apply a generation from the log. A member that already matches the record keeps its parked requests and all its
    /// protocols.
    pub(in crate::group) fn replay(&mut self, value: GroupMetadataValue) {
        let some = |text: String| Some(Arc::<str>::from(text)).filter(|text| !text.is_empty());
        self.state = match value.members.is_empty() {
            true => State::Empty,
            false => State::Stable,
        };
        self.state_since = Some(Timestamp(value.current_state_timestamp))
            .filter(|since| *since != Timestamp::NONE);
        self.generation = value.generation;
        self.protocol_type = some(value.protocol_type);
        self.protocol = value.protocol.map(Arc::from);
        self.leader = value.leader.map(Arc::from);
        let protocol = self.protocol.clone().unwrap_or_default();
        let mut members = std::mem::take(&mut self.members);
        for record in value.members {
            let current = members.remove(&record.member_id);
            let is_same = current.as_ref().is_some_and(|current| {
                current.to_record(&protocol, &record.assignment.0) == record
            });
            let stored = Member::from_record(record, &protocol);
            let member = match current {
                Some(current) if is_same => Member {
                    assignment: stored.assignment,
                    ..current
                },
                // From an older generation in the log that is being loaded.
                Some(current) => Member {
                    awaiting_join: current.awaiting_join,
                    awaiting_sync: current.awaiting_sync,
                    ..stored
                },
                None => stored,
            };
            self.members.insert(member);
        }
        self.static_members = (self.members.values())
            .filter_map(|member| Some((member.instance_id.clone()?, member.id.clone())))
            .collect::<BTreeMap<_, _>>();
        self.subscribed_topics = self.compute_subscribed_topics();
        self.is_downgraded = self.awaits_rebalance();
    }

    /// Set the timers of a group that was loaded from the log.
    pub(in crate::group) fn handle_loaded(&mut self, shard: &mut ShardState) {
        for member in self.members.values() {
            let key = TimerKey::Heartbeat(self.id.clone(), member.id.clone());
            shard.set_timer(key, member.session_timeout_ms.into());
        }
        if self.members.len() > shard.config.max_size {
            // The limit was lowered: a rebalance removes the excess members.
            self.rebalance_because(shard, "it has more members than group.max.size");
        }
    }

    /// Whether the group was downgraded from a consumer group and has not rebalanced since. Until it has a leader,
    /// partitions of members that have left may be unassigned.
    pub(in crate::group) fn awaits_rebalance(&self) -> bool {
        self.state == State::Stable && !self.members.is_empty() && self.leader.is_none()
    }

    /// Move to another state.
    pub(super) fn transition(&mut self, state: State, shard: &ShardState) {
        debug_assert!(
            state.may_follow(self.state),
            "invariant: group {} cannot change from {} to {state}",
            self.id,
            self.state
        );
        debug_assert!(
            state != State::Empty || self.members.is_empty(),
            "invariant: the empty group {} has no members",
            self.id
        );
        self.state = state;
        self.state_since = Some(shard.now.wall);
    }

    /// Whether the group has no members.
    pub(in crate::group) fn is_empty(&self) -> bool {
        self.state == State::Empty
    }

    /// Protocol type; empty for a group that only commits offsets.
    pub(in crate::group) fn protocol_type(&self) -> &str {
        self.protocol_type.as_deref().unwrap_or_default()
    }

    /// State name as returned by the APIs.
    pub(in crate::group) fn state_name(&self) -> String {
        self.state.to_string()
    }

    /// Whether the members are consumers, whose subscriptions the coordinator can parse.
    pub(in crate::group) fn is_consumer_group(&self) -> bool {
        self.protocol_type() == consumer_protocol::PROTOCOL_TYPE
    }

    /// Whether a member subscribes to the topic; true if the subscriptions are unknown.
    pub(in crate::group) fn is_subscribed(&self, topic: &str) -> bool {
        match &self.subscribed_topics {
            Some(topics) => topics.contains(topic),
            None => self.is_consumer_group(),
        }
    }

    /// When the committed offsets of the group expire (KIP-211).
    pub(in crate::group) fn offset_expiration(&self) -> OffsetExpiration {
        if self.protocol_type.is_none() {
            return OffsetExpiration::AfterCommit;
        }
        match self.state {
            State::Empty => (self.state_since)
                .map_or(OffsetExpiration::AfterCommit, OffsetExpiration::AfterEmpty),
            State::Stable if self.is_consumer_group() && self.subscribed_topics.is_some() => {
                OffsetExpiration::AfterCommit
            }
            _ => OffsetExpiration::Never,
        }
    }

    /// Check that the member exists and that a static member has not been fenced.
    pub(super) fn check_member(
        &self,
        id: &str,
        instance_id: Option<&str>,
    ) -> Result<(), ResponseError> {
        if let Some(instance_id) = instance_id {
            match self.static_members.get(instance_id) {
                None => return Err(ResponseError::UnknownMemberId),
                Some(current) if **current != *id => return Err(ResponseError::FencedInstanceId),
                Some(_) => {}
            }
        }
        match self.members.contains_key(id) {
            true => Ok(()),
            false => Err(ResponseError::UnknownMemberId),
        }
    }

    /// Validate an offset commit (`ClassicGroup.validateOffsetCommit`).
    pub(in crate::group) fn check_offset_commit(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        generation: i32,
        transactional: bool,
    ) -> Result<(), ResponseError> {
        if generation < 0 && self.is_empty() {
            // An admin client, or a consumer with manually assigned partitions.
            return Ok(());
        }
        if generation >= 0 || !member_id.is_empty() || instance_id.is_some() {
            self.check_member(member_id, instance_id)?;
            if generation != self.generation {
                return Err(ResponseError::IllegalGeneration);
            }
        } else if !transactional {
            return Err(ResponseError::UnknownMemberId);
        }
        match self.state {
            State::CompletingRebalance if !transactional => Err(ResponseError::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    /// Whether a member with these protocols can join: if the group has members, all of them must support one of the
    /// protocols.
    pub(super) fn supports(&self, protocol_type: &str, protocols: &[Protocol]) -> bool {
        if self.is_empty() {
            return !protocol_type.is_empty() && !protocols.is_empty();
        }
        self.protocol_type() == protocol_type
            && (protocols.iter()).any(|protocol| self.members.all_support(&protocol.name))
    }

    /// The protocol that most members prefer, out of those that all members support.
    pub(super) fn select_protocol(&self) -> Option<Arc<str>> {
        let first = self.members.values().next()?;
        let mut candidates: Vec<&Arc<str>> = first
            .protocols
            .iter()
            .map(|protocol| &protocol.name)
            .collect();
        candidates.retain(|name| self.members.all_support(name));
        let mut votes = vec![0_usize; candidates.len()];
        for member in self.members.values() {
            let preferred = (member.protocols.iter())
                .find_map(|protocol| candidates.iter().position(|name| **name == protocol.name));
            if let Some(at) = preferred {
                votes[at] += 1;
            }
        }
        let most = votes.iter().max()?;
        let at = votes.iter().position(|count| count == most)?;
        Some(candidates[at].clone())
    }

    /// The topics that any member subscribes to; `None` if a subscription is unknown.
    pub(super) fn compute_subscribed_topics(&self) -> Option<TopicNames> {
        if !self.is_consumer_group() {
            return None;
        }
        if self.members.is_empty() {
            return Some(TopicNames::default());
        }
        let protocol = self.protocol.as_deref()?;
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(consumer_protocol::subscribed_topics(
                &member.metadata(protocol),
            )?);
        }
        TopicNames::new(&topics)
    }

    /// The member list for the leader's JoinGroup response.
    pub(super) fn members_for_leader(&self) -> Vec<JoinGroupResponseMember> {
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.values();
        members
            .map(|member| member.to_join_response(protocol))
            .collect()
    }

    /// The group as returned by DescribeGroups.
    pub(in crate::group) fn describe(&self) -> DescribedGroup {
        let protocol = match self.state {
            State::Stable => self.protocol.as_deref(),
            _ => None,
        };
        let members = self.members.values();
        DescribedGroup::default()
            .with_group_id(text(&self.id).into())
            .with_group_state(text(&self.state_name()))
            .with_protocol_type(text(self.protocol_type()))
            .with_protocol_data(text(protocol.unwrap_or_default()))
            .with_members(members.map(|member| member.describe(protocol)).collect())
    }
}
