//! A consumer group: its epochs, members and assignments, and the records that store them.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::consumer_group_describe_response::DescribedGroup;

use super::member::Member;
use crate::coordinator::group::assignor::{Assignment, Assignor};
use crate::coordinator::group::member_state::MemberState;
use crate::coordinator::group::modern_group::{GroupType, LEAVE, ModernGroup, ModernMember as _};
use crate::coordinator::group::records::{
    ConsumerGroupMetadataValue, ConsumerGroupRegularExpressionKey,
    ConsumerGroupRegularExpressionValue, GroupRecord, TargetTopicPartitions,
};
use crate::coordinator::group::shard_state::{ShardState, text};
use crate::coordinator::group::timer::TimerKey;
use crate::coordinator::group::topics::Topics;

/// A consumer group.
pub(in crate::coordinator::group) type ConsumerGroup = ModernGroup<Consumer>;

/// The state that only consumer groups have.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::coordinator::group) struct Consumer {
    /// The topics that each subscribed regular expression matches.
    pub(super) regexes: BTreeMap<Arc<str>, ConsumerGroupRegularExpressionValue>,
    /// The member that owns each partition, or still has to revoke it.
    owners: HashMap<(TopicId, i32), Arc<str>>,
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
                let member = group.member_entry(key.member_id);
                member.replay_metadata(value);
                if let Some(instance_id) = member.instance_id.clone() {
                    let id = member.id.clone();
                    group.static_members.insert(instance_id, id);
                }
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
            GroupRecord::ConsumerGroupCurrentMemberAssignment(key, value) => {
                group.remove_ownership(&key.member_id);
                match value {
                    Some(value) => {
                        group
                            .member_entry(key.member_id.clone())
                            .replay_current(&value);
                        group.add_ownership(&key.member_id);
                    }
                    None => {
                        if let Some(member) = group.members.get_mut(&*key.member_id) {
                            member.epoch = LEAVE;
                            member.previous_epoch = LEAVE;
                            member.assigned.clear();
                            member.pending_revocation.clear();
                        }
                    }
                }
            }
            GroupRecord::ConsumerGroupRegularExpression(key, Some(value)) => {
                group
                    .specific
                    .regexes
                    .insert(key.regular_expression.into(), value);
            }
            GroupRecord::ConsumerGroupRegularExpression(key, None) => {
                group.specific.regexes.remove(&*key.regular_expression);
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
}

impl ConsumerGroup {
    fn member_entry(&mut self, id: String) -> &mut Member {
        let id: Arc<str> = id.into();
        (self.members.entry(id.clone())).or_insert_with(|| Member {
            id,
            ..Member::default()
        })
    }

    fn remove_member(&mut self, id: &str) {
        self.remove_ownership(id);
        if let Some(member) = self.members.remove(id) {
            self.release_instance(member.instance_id.as_deref(), id);
        }
    }

    /// Remove the member as the owner of its partitions.
    fn remove_ownership(&mut self, id: &str) {
        let Some(member) = self.members.get(id) else {
            return;
        };
        for partition in partitions(member) {
            if self
                .specific
                .owners
                .get(&partition)
                .is_some_and(|owner| **owner == *id)
            {
                self.specific.owners.remove(&partition);
            }
        }
    }

    fn add_ownership(&mut self, id: &str) {
        let Some(member) = self.members.get(id) else {
            return;
        };
        for partition in partitions(member) {
            self.specific.owners.insert(partition, member.id.clone());
        }
    }

    /// Free the memory of members and partitions that the group no longer has.
    pub(in crate::coordinator::group) fn release_unused(&mut self) {
        if self.specific.owners.len() < self.specific.owners.capacity() / 2 {
            self.specific.owners.shrink_to_fit();
        }
        if self.specific.regexes.is_empty() && self.release_empty_maps() {
            self.specific.regexes.clear();
        }
    }

    /// Whether any member owns the partition or still has to revoke it.
    pub(super) fn has_owner(&self, topic: TopicId, index: i32) -> bool {
        self.specific.owners.contains_key(&(topic, index))
    }

    /// Set the timers of a group that was loaded from the log.
    pub(in crate::coordinator::group) fn handle_loaded(&self, shard: &mut ShardState) {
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

    /// The keys of all timers that the group may have set.
    pub(in crate::coordinator::group) fn timer_keys(&self) -> Vec<TimerKey> {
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
        keys.chain([TimerKey::ConsumerExpressions(self.id.clone())])
            .collect()
    }

    /// State name as returned by the APIs.
    pub(in crate::coordinator::group) fn state_name(&self) -> &'static str {
        self.assignment_state()
    }

    /// Whether a member subscribes to the topic.
    pub(in crate::coordinator::group) fn is_subscribed(&self, topic: &str) -> bool {
        let by_regex = |regex: &Arc<str>| {
            let resolved = self.specific.regexes.get(regex);
            resolved.is_some_and(|resolved| resolved.topics.iter().any(|name| name == topic))
        };
        (self.members.values()).any(|member| {
            member.topics.iter().any(|name| **name == *topic)
                || member.regex.as_ref().is_some_and(by_regex)
        })
    }

    /// Whether a member subscribes by a regular expression whose topics are not known yet.
    pub(in crate::coordinator::group) fn has_unresolved_regex(&self) -> bool {
        let mut regexes = self
            .members
            .values()
            .filter_map(|member| member.regex.as_ref());
        regexes.any(|regex| !self.specific.regexes.contains_key(regex))
    }

    /// Validate an offset commit (`ConsumerGroup.validateOffsetCommit`). A member may commit with an older epoch if it has
    /// had the partitions since then.
    pub(in crate::coordinator::group) fn check_offset_commit<'a>(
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
    pub(in crate::coordinator::group) fn describe(&self, shard: &ShardState) -> DescribedGroup {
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
        let votes = |assignor: &Assignor| {
            let members = self.members.values();
            members
                .filter(|member| member.server_assignor.as_deref() == Some(assignor.name()))
                .count()
        };
        // `max_by_key` returns the last maximum, so the reversed order makes the default win ties.
        let assignors = shard.assignors.iter().copied().rev();
        assignors.max_by_key(votes).unwrap_or(Assignor::Uniform)
    }

    /// The records that delete the group.
    pub(in crate::coordinator::group) fn tombstones(&self) -> Vec<GroupRecord> {
        let mut records = self.tombstones_of_members();
        for regex in self.specific.regexes.keys() {
            records.push(self.regex_record(regex, None));
        }
        records.push(GroupRecord::ConsumerGroupTargetAssignmentMetadata(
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

fn partitions(member: &Member) -> Vec<(TopicId, i32)> {
    (member.assigned.iter())
        .chain(&member.pending_revocation)
        .flat_map(|(topic, indexes)| indexes.iter().map(|index| (*topic, *index)))
        .collect()
}
