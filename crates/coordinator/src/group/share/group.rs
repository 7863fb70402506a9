//! A share group: its epochs, members and assignments, and the records that store them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::declared::share_group_describe::DescribedGroup;
use ottla_protocol::ids::{Timestamp, TopicId};

use super::footprint::{member_bytes, progress_bytes};
use super::member::ShareMember;
use super::progress::Progress;
use crate::group::assignor::{Assignment, partition_count};
use crate::group::modern_group::{GroupType, ModernGroup};
use crate::group::records::{
    GroupRecord, ShareGroupMetadataValue, ShareGroupTargetAssignmentMemberValue,
    ShareGroupTargetAssignmentMetadataValue, TargetTopicPartitions,
};
use crate::group::shard_state::ShardState;
use crate::group::subscribed_topics::SubscribedTopics;
use crate::group::timer::TimerKey;
use crate::group::topics::{Topic, Topics, metadata_hash};
use crate::group::topics_cache::TopicsCache;

/// The name of the only assignor.
const ASSIGNOR: &str = "simple";

/// A share group.
pub(in crate::group) type ShareGroup = ModernGroup<Share>;

/// The state that only share groups have.
#[derive(Clone, Debug, Default)]
pub(in crate::group) struct Share {
    pub(super) subscribed: SubscribedTopics,
    /// The partitions whose progress is stored.
    pub(super) progress: Arc<Progress>,
    /// The memory of that.
    pub(super) progress_bytes: usize,
    /// When [`Self::progress`] last changed; `None` if that was before the group was loaded.
    pub(super) progress_since: Option<Timestamp>,
    /// The hash of the subscribed topics as they are now.
    hash: TopicsCache<i64>,
    is_target_complete: TopicsCache<bool>,
    has_all_state: TopicsCache<bool>,
}

/// The other fields are derived, or not in the log.
impl PartialEq for Share {
    fn eq(&self, other: &Self) -> bool {
        self.progress == other.progress
    }
}

impl GroupType for Share {
    type Member = ShareMember;
    type Assignment = Assignment;

    fn replay(group: &mut ShareGroup, record: GroupRecord) {
        match record {
            GroupRecord::ShareGroupMetadata(_, Some(value)) => {
                group.epoch = value.epoch;
                group.metadata_hash = value.metadata_hash;
            }
            GroupRecord::ShareGroupMemberMetadata(key, value) => {
                let member = value.map(|value| {
                    let known = group.members.get(&*key.member_id);
                    let mut member = known.cloned().unwrap_or_default();
                    member.replay_metadata(value);
                    member
                });
                group.set_member(key.member_id.into(), member);
            }
            GroupRecord::ShareGroupTargetAssignmentMetadata(_, value) => {
                let value = value.map(|value| (value.assignment_epoch, value.assignment_timestamp));
                group.replay_target_epoch(value);
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, value) => {
                let target = value
                    .map(|value| TargetTopicPartitions::into_assignment(value.topic_partitions));
                group.replay_target(key.member_id, target);
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, value) => {
                let known = group.members.get(&*key.member_id);
                if known.is_some() || value.is_some() {
                    let mut member = known.cloned().unwrap_or_default();
                    member.replay_current(value);
                    group.set_member(key.member_id.into(), Some(member));
                }
            }
            GroupRecord::ShareGroupStatePartitionMetadata(_, value) => {
                let progress = value.map(Progress::from_record).unwrap_or_default();
                group.specific.progress_bytes = progress_bytes(&group.id, &progress);
                group.specific.progress = Arc::new(progress);
                group.specific.is_target_complete.reset();
                group.specific.has_all_state.reset();
            }
            _ => {}
        }
    }

    fn member_tombstones(group: &ShareGroup, id: &str) -> [GroupRecord; 3] {
        [
            GroupRecord::ShareGroupCurrentMemberAssignment(group.member_key(id), None),
            GroupRecord::ShareGroupTargetAssignmentMember(group.member_key(id), None),
            GroupRecord::ShareGroupMemberMetadata(group.member_key(id), None),
        ]
    }

    fn count_member(&mut self, before: Option<&ShareMember>, after: Option<&ShareMember>) {
        let [before, after] = [before, after].map(|it| it.map_or(&[][..], |it| &it.topics));
        if self.subscribed.replace(before, after) {
            self.hash.reset();
            self.is_target_complete.reset();
            self.has_all_state.reset();
        }
    }

    fn count_target(&mut self, _: Option<&Assignment>, _: Option<&Assignment>) {
        self.is_target_complete.reset();
    }

    fn member_bytes(
        group: &str,
        id: &str,
        member: &ShareMember,
        target: Option<&Assignment>,
    ) -> usize {
        member_bytes(group, id, member, target)
    }

    fn size(assignment: &Assignment) -> usize {
        partition_count(assignment)
    }
}

impl ShareGroup {
    /// Apply a record at the time `now`, which is 0 while the log is loaded.
    pub(in crate::group) fn replay_at(&mut self, record: GroupRecord, now: Timestamp) {
        if matches!(record, GroupRecord::ShareGroupStatePartitionMetadata(..)) {
            self.specific.progress_since = Some(now).filter(|now| now.0 > 0);
        }
        self.replay(record);
    }

    /// The existing topics that any member subscribes to.
    pub(super) fn topics(&self, topics: &dyn Topics) -> Vec<Topic> {
        let names = self.specific.subscribed.names();
        names.filter_map(|name| topics.by_name(name)).collect()
    }

    /// A hash that changes whenever a subscribed topic is created, deleted or gets more partitions; 0 if there are none.
    pub(super) fn compute_metadata_hash(&self, topics: &dyn Topics) -> i64 {
        let compute = || metadata_hash(self.specific.subscribed.names(), topics);
        self.specific.hash.get(topics, compute)
    }

    /// Whether the target assignment contains exactly those partitions of the subscribed topics that have state. It does
    /// not while partitions are new. The state of a deleted topic may still be known here if the broker was killed.
    pub(super) fn is_target_complete(&self, topics: &dyn Topics) -> bool {
        (self.specific.is_target_complete).get(topics, || self.compare_target(topics))
    }

    fn compare_target(&self, topics: &dyn Topics) -> bool {
        let mut assigned: BTreeMap<TopicId, BTreeSet<i32>> = BTreeMap::new();
        for (topic, partitions) in self.target.values().flatten() {
            assigned.entry(*topic).or_default().extend(partitions);
        }
        (self.specific.progress.initialized.iter()).all(|(topic, entry)| {
            !self.specific.subscribed.contains(&entry.name)
                || assigned.get(topic) == Some(&entry.partitions)
                || topics.by_id(*topic).is_none()
        })
    }

    /// Whether all partitions of the subscribed topics have state.
    pub(super) fn has_all_state(&self, topics: &dyn Topics) -> bool {
        (self.specific.has_all_state).get(topics, || self.compare_state(topics))
    }

    fn compare_state(&self, topics: &dyn Topics) -> bool {
        let subscribed = self.topics(topics).into_iter();
        let progress = &self.specific.progress;
        (progress.missing(subscribed, None, Timestamp::NONE)).is_empty()
    }

    /// Panic unless all that the group counts or caches is what a walk over its members finds.
    #[cfg(test)]
    pub(in crate::group) fn recount(&self, topics: &dyn Topics) {
        self.recount_members();
        let specific = &self.specific;
        (specific.subscribed).assert_counts(self.members.values().flat_map(|it| &it.topics));
        let hash = metadata_hash(specific.subscribed.names(), topics);
        assert_eq!(self.compute_metadata_hash(topics), hash);
        assert_eq!(self.is_target_complete(topics), self.compare_target(topics));
        assert_eq!(self.has_all_state(topics), self.compare_state(topics));
        let bytes = progress_bytes(&self.id, &specific.progress);
        assert_eq!(specific.progress_bytes, bytes);
    }

    /// Set the timers of a group that was loaded from the log.
    pub(in crate::group) fn handle_loaded(&self, shard: &mut ShardState) {
        for member in self.members.keys() {
            self.set_timer(shard, member);
        }
    }

    /// Restart the session timeout of a member.
    pub(super) fn set_timer(&self, shard: &mut ShardState, member: &Arc<str>) {
        let timeout_ms = shard.dynamic.share(&self.id).session_timeout_ms;
        let key = TimerKey::ShareSession(self.id.clone(), member.clone());
        shard.set_timer(key, timeout_ms.into());
    }

    /// Whether partitions have state that is not being deleted.
    pub(in crate::group) fn has_state(&self) -> bool {
        !self.specific.progress.initialized.is_empty()
            || !self.specific.progress.initializing.is_empty()
    }

    /// State name as returned by the APIs.
    pub(in crate::group) fn state_name(&self) -> &'static str {
        match self.is_empty() {
            true => "Empty",
            false => "Stable",
        }
    }

    /// Whether a member subscribes to the topic.
    pub(in crate::group) fn is_subscribed(&self, topic: &str) -> bool {
        self.specific.subscribed.contains(topic)
    }

    /// The group as returned by ShareGroupDescribe.
    pub(in crate::group) fn describe(&self, topics: &dyn Topics) -> DescribedGroup {
        let members = self.members.iter();
        DescribedGroup {
            group_id: self.id.to_string(),
            group_state: self.state_name().to_owned(),
            group_epoch: self.epoch,
            assignment_epoch: self.target_epoch,
            assignor_name: ASSIGNOR.to_owned(),
            members: members
                .map(|(id, member)| member.describe(id, topics))
                .collect(),
            ..DescribedGroup::default()
        }
    }

    /// The records that delete the group.
    pub(in crate::group) fn tombstones(&self) -> Vec<GroupRecord> {
        let mut records = self.tombstones_of_members();
        records.push(GroupRecord::ShareGroupTargetAssignmentMetadata(
            self.key(),
            None,
        ));
        records.push(GroupRecord::ShareGroupStatePartitionMetadata(
            self.key(),
            None,
        ));
        records.push(GroupRecord::ShareGroupMetadata(self.key(), None));
        records
    }

    /// The record of a group epoch.
    pub(super) fn epoch_record(&self, epoch: i32, metadata_hash: i64) -> GroupRecord {
        let value = ShareGroupMetadataValue {
            epoch,
            metadata_hash,
        };
        GroupRecord::ShareGroupMetadata(self.key(), Some(value))
    }

    /// The record of the epoch of a target assignment.
    pub(super) fn target_epoch_record(&self, epoch: i32, timestamp: i64) -> GroupRecord {
        let value = ShareGroupTargetAssignmentMetadataValue {
            assignment_epoch: epoch,
            assignment_timestamp: timestamp,
        };
        GroupRecord::ShareGroupTargetAssignmentMetadata(self.key(), Some(value))
    }

    /// The record of a member's target assignment.
    pub(super) fn target_record(&self, member: &str, assignment: &Assignment) -> GroupRecord {
        let value = ShareGroupTargetAssignmentMemberValue {
            topic_partitions: TargetTopicPartitions::from_assignment(assignment),
        };
        GroupRecord::ShareGroupTargetAssignmentMember(self.member_key(member), Some(value))
    }

    /// The record of the stored progress.
    pub(super) fn progress_record(&self, progress: &Progress) -> GroupRecord {
        GroupRecord::ShareGroupStatePartitionMetadata(self.key(), Some(progress.record()))
    }
}
