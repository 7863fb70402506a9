//! A consumer group: its epochs, members and assignments, and the records that store them.

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup;

use super::counts::{MemberCounts, sizes};
use super::footprint::{member_bytes, regex_bytes};
use super::member::Member;
use crate::group::assigned_counts::Side;
use crate::group::assignor::{Assignment, Assignor, partition_count};
use crate::group::member_state::MemberState;
use crate::group::modern_group::{GroupType, LEAVE, ModernGroup, ModernMember as _};
use crate::group::records::{
    ConsumerGroupMetadataValue, ConsumerGroupRegularExpressionKey,
    ConsumerGroupRegularExpressionValue, GroupRecord, TargetTopicPartitions,
};
use crate::group::shard_state::{ShardState, text};
use crate::group::shared_map::SharedMap;
use crate::group::timer::TimerKey;
use crate::group::topics::Topics;
use crate::group::topics_cache::TopicsCache;

/// A consumer group.
pub(in crate::group) type ConsumerGroup = ModernGroup<Consumer>;

/// The state that only consumer groups have.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct Consumer {
    /// The topics that each subscribed regular expression matches.
    pub(super) regexes: SharedMap<Arc<str>, ConsumerGroupRegularExpressionValue>,
    /// The memory of those.
    pub(super) regex_bytes: usize,
    /// The member that owns each partition, or still has to revoke it.
    owners: SharedMap<(TopicId, i32), Arc<str>>,
    pub(super) counts: MemberCounts,
    /// The hash of the subscribed topics as they are now.
    pub(super) hash: TopicsCache<i64>,
}

impl GroupType for Consumer {
    type Member = Member;
    type Assignment = Assignment;

    fn replay(group: &mut ConsumerGroup, record: GroupRecord) {
        match record {
            GroupRecord::ConsumerGroupMetadata(_, Some(value)) => {
                group.epoch = value.epoch;
                group.metadata_hash = value.metadata_hash;
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, Some(value)) => {
                let mut member = group.member_or_new(&key.member_id);
                member.replay_metadata(value);
                if let Some(instance_id) = member.instance_id.clone() {
                    group.static_members.insert(instance_id, member.id.clone());
                }
                group.set_member(member.id.clone(), Some(member));
            }
            GroupRecord::ConsumerGroupMemberMetadata(key, None) => {
                group.remove_member(&key.member_id)
            }
            GroupRecord::ConsumerGroupTargetAssignmentMetadata(_, value) => {
                let value = value.map(|value| (value.assignment_epoch, value.assignment_timestamp));
                group.replay_target_epoch(value);
            }
            GroupRecord::ConsumerGroupTargetAssignmentMember(key, value) => {
                let target = value
                    .map(|value| TargetTopicPartitions::into_assignment(value.topic_partitions));
                group.replay_target(key.member_id, target);
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, Some(value)) => {
                let mut member = group.member_or_new(&key.member_id);
                member.replay_current(&value);
                group.update_owners(&member);
                group.set_member(member.id.clone(), Some(member));
            }
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, None) => {
                if let Some(member) = group.without_partitions(&key.member_id) {
                    group.update_owners(&member);
                    group.set_member(member.id.clone(), Some(member));
                }
            }
            GroupRecord::ConsumerGroupRegularExpression(key, value) => {
                let (regex, specific) = (key.regular_expression, &mut group.specific);
                let bytes = |resolved| regex_bytes(&regex, resolved);
                specific.regex_bytes += value.as_ref().map_or(0, bytes);
                specific.regex_bytes -= specific.regexes.get(&*regex).map_or(0, bytes);
                specific.regexes.set(regex.into(), value);
                specific.hash.reset();
            }
            // ConsumerGroupPartitionMetadata, written by Kafka 4.0, is recomputed from the topics themselves.
            _ => {}
        }
    }

    fn member_tombstones(group: &ConsumerGroup, id: &str) -> [GroupRecord; 3] {
        [
            GroupRecord::ConsumerGroupCurrentMemberAssignment(group.member_key(id), None),
            GroupRecord::ConsumerGroupTargetAssignmentMember(group.member_key(id), None),
            GroupRecord::ConsumerGroupMemberMetadata(group.member_key(id), None),
        ]
    }

    fn count_member(&mut self, before: Option<&Member>, after: Option<&Member>) {
        if self.counts.replace(before, after) {
            self.hash.reset();
        }
    }

    fn count_target(&mut self, before: Option<&Assignment>, after: Option<&Assignment>) {
        (self.counts.partitions).replace(Side::Target, sizes(before), sizes(after));
    }

    fn member_bytes(group: &str, _: &str, member: &Member, _: Option<&Assignment>) -> usize {
        member_bytes(group, member)
    }

    fn size(assignment: &Assignment) -> usize {
        partition_count(assignment)
    }
}

impl ConsumerGroup {
    /// A copy of the member with this id, or a new one.
    pub(super) fn member_or_new(&self, id: &str) -> Member {
        self.members.get(id).cloned().unwrap_or_else(|| Member {
            id: id.into(),
            ..Member::default()
        })
    }

    /// The member after the tombstone of its current assignment.
    fn without_partitions(&self, id: &str) -> Option<Member> {
        Some(Member {
            epoch: LEAVE,
            previous_epoch: LEAVE,
            assigned: Assignment::new(),
            pending_revocation: Assignment::new(),
            ..self.members.get(id)?.clone()
        })
    }

    fn remove_member(&mut self, id: &str) {
        if let Some(member) = self.without_partitions(id) {
            self.update_owners(&member);
            self.release_instance(member.instance_id.as_deref(), id);
            self.set_member(member.id, None);
        }
    }

    /// Make a member the owner of the partitions that it is about to have, and of no others.
    fn update_owners(&mut self, member: &Member) {
        let owners = &mut self.specific.owners;
        let keeps = |(topic, index): &(TopicId, i32)| {
            let both = [&member.assigned, &member.pending_revocation];
            (both.iter()).any(|of| of.get(topic).is_some_and(|indexes| indexes.contains(index)))
        };
        let before = self.members.get(&member.id).into_iter();
        for partition in before.flat_map(partitions) {
            if !keeps(&partition) && owners.get(&partition) == Some(&member.id) {
                owners.remove(&partition);
            }
        }
        for partition in partitions(member) {
            if owners.get(&partition) != Some(&member.id) {
                owners.insert(partition, member.id.clone());
            }
        }
    }

    /// Forget the instance ids that members had before they changed them, once nothing else is left of the members.
    pub(in crate::group) fn release_unused(&mut self) {
        if self.is_empty() && self.target.is_empty() && self.specific.regexes.is_empty() {
            self.static_members = SharedMap::default();
        }
    }

    /// Whether any member owns the partition or still has to revoke it.
    pub(super) fn has_owner(&self, topic: TopicId, index: i32) -> bool {
        self.specific.owners.contains_key(&(topic, index))
    }

    /// Set the timers of a group that was loaded from the log.
    pub(in crate::group) fn handle_loaded(&self, shard: &mut ShardState) {
        for member in self.members.values() {
            self.set_timers(shard, member);
        }
    }

    /// Restart the member's session timeout; while it has to revoke partitions, also start its rebalance timeout.
    pub(super) fn set_timers(&self, shard: &mut ShardState, member: &Member) {
        let session_ms = match &member.classic {
            Some(classic) => classic.session_timeout_ms,
            None => shard.dynamic.consumer(&self.id).session_timeout_ms,
        };
        let key = TimerKey::ConsumerSession(self.id.clone(), member.id.clone());
        shard.set_timer(key, session_ms.into());
        let key = TimerKey::ConsumerRebalance(self.id.clone(), member.id.clone());
        // For a member that uses the classic protocol, the join timeout applies instead.
        let is_revoking = member.state == MemberState::Unrevoked;
        if !is_revoking || member.classic.is_some() {
            shard.timers.cancel(&key);
        } else if shard.timers.get(&key).is_none() {
            shard.set_timer(key, member.rebalance_timeout_ms.into());
        }
    }

    /// The keys of all timers that the group may have set for its members.
    pub(in crate::group) fn timer_keys(&self) -> Vec<TimerKey> {
        let keys = self.members.keys().flat_map(|member| {
            let ids = || (self.id.clone(), member.clone());
            let all = [
                TimerKey::ConsumerJoin,
                TimerKey::ConsumerRebalance,
                TimerKey::ConsumerSession,
                TimerKey::ConsumerSync,
            ];
            all.map(|key| key(ids().0, ids().1))
        });
        keys.collect()
    }

    /// State name as returned by the APIs.
    pub(in crate::group) fn state_name(&self) -> &'static str {
        self.assignment_state()
    }

    /// Whether a member subscribes to the topic.
    pub(in crate::group) fn is_subscribed(&self, topic: &str) -> bool {
        let by_regex = |regex: &Arc<str>| {
            let resolved = self.specific.regexes.get(regex);
            resolved.is_some_and(|resolved| resolved.topics.iter().any(|name| name == topic))
        };
        let counts = &self.specific.counts;
        counts.topics.contains(topic) || counts.regexes.keys().any(by_regex)
    }

    /// Whether a member subscribes by a regular expression whose topics are not known yet.
    pub(in crate::group) fn has_unresolved_regex(&self) -> bool {
        let mut regexes = self.specific.counts.regexes.keys();
        regexes.any(|regex| !self.specific.regexes.contains_key(regex))
    }

    /// Validate an offset commit (`ConsumerGroup.validateOffsetCommit`). A member may commit with an older epoch if it has
    /// had the partitions since then.
    pub(in crate::group) fn check_offset_commit<'a>(
        &self,
        member_id: &str,
        epoch: i32,
        version: i16,
        mut partitions: impl Iterator<Item = (&'a str, i32)>,
        topics: &dyn Topics,
    ) -> Result<(), ResponseError> {
        if epoch < 0 && self.is_empty() {
            return Ok(());
        }
        let member = self
            .members
            .get(member_id)
            .ok_or(ResponseError::UnknownMemberId)?;
        if member.classic.is_none() && version < 9 {
            return Err(ResponseError::UnsupportedVersion);
        }
        let has_had = |(name, index): (&str, i32)| {
            let topic = topics.by_name(name);
            let since = topic.and_then(|topic| member.assignment_epochs.get(&(topic.id, index)));
            since.is_some_and(|since| *since <= epoch)
        };
        if epoch < member.epoch && partitions.all(has_had) {
            return Ok(());
        }
        member.check_epoch(epoch)
    }

    /// The group as returned by ConsumerGroupDescribe.
    pub(in crate::group) fn describe(&self, shard: &ShardState) -> DescribedGroup {
        let assignor = self.assignor(shard).name();
        let members = self.members.values();
        let members =
            members.map(|member| member.describe(self.target.get(&member.id), &*shard.topics));
        DescribedGroup::default()
            .with_group_id(text(&self.id).into())
            .with_group_state(text(self.state_name()))
            .with_group_epoch(self.epoch)
            .with_assignment_epoch(self.target_epoch)
            .with_assignor_name(text(assignor))
            .with_members(members.collect())
    }

    /// The assignor that most members prefer.
    pub(super) fn assignor(&self, shard: &ShardState) -> Assignor {
        let votes = |assignor: &Assignor| self.specific.counts.assignors.get(assignor.name());
        // `max_by_key` returns the last maximum, so the reversed order makes the default win ties.
        let assignors = shard.assignors.iter().copied().rev();
        assignors.max_by_key(votes).unwrap_or(Assignor::Uniform)
    }

    /// The records that delete the group.
    pub(in crate::group) fn tombstones(&self) -> Vec<GroupRecord> {
        let mut records = self.tombstones_of_members();
        for regex in self.specific.regexes.keys() {
            records.push(self.regex_record(regex, None));
        }
        records.push(GroupRecord::ConsumerGroupTargetAssignmentMetadata(
            self.key(),
            None,
        ));
        // Apache Kafka 4.0 wrote this record. If it outlived the other tombstones, every load would bring the group back.
        records.push(GroupRecord::ConsumerGroupPartitionMetadata(
            self.key(),
            None,
        ));
        records.push(GroupRecord::ConsumerGroupMetadata(self.key(), None));
        records
    }

    /// The record of a group epoch.
    pub(super) fn epoch_record(&self, epoch: i32, metadata_hash: i64) -> GroupRecord {
        let value = ConsumerGroupMetadataValue {
            epoch,
            metadata_hash,
        };
        GroupRecord::ConsumerGroupMetadata(self.key(), Some(value))
    }

    /// The record of a resolved regular expression.
    pub(super) fn regex_record(
        &self,
        regex: &str,
        value: Option<ConsumerGroupRegularExpressionValue>,
    ) -> GroupRecord {
        let key = ConsumerGroupRegularExpressionKey {
            group_id: self.id.to_string(),
            regular_expression: regex.to_owned(),
        };
        GroupRecord::ConsumerGroupRegularExpression(key, value)
    }
}

fn partitions(member: &Member) -> impl Iterator<Item = (TopicId, i32)> {
    (member.assigned.iter())
        .chain(&member.pending_revocation)
        .flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)))
}
