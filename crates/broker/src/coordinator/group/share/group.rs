//! A share group: its epochs, members and assignments, and the records that store them.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::declared::share_group_describe::DescribedGroup;
use ottla_protocol::ids::{Timestamp, TopicId};

use super::member::ShareMember;
use super::progress::Progress;
use crate::coordinator::group::assignor::Assignment;
use crate::coordinator::group::draft::Replay;
use crate::coordinator::group::kind::INITIAL_EPOCH;
use crate::coordinator::group::records::{
    ConsumerGroupKey, ConsumerGroupMemberKey, GroupRecord, ShareGroupMetadataValue,
    ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMetadataValue,
    TargetTopicPartitions,
};
use crate::coordinator::group::shard_state::ShardState;
use crate::coordinator::group::timer::TimerKey;
use crate::coordinator::group::topics::{Topic, Topics, metadata_hash};

/// The name of the only assignor.
const ASSIGNOR: &str = "simple";

/// A share group.
#[derive(Clone, Debug, Default)]
pub(in crate::coordinator::group) struct ShareGroup {
    pub(super) id: Arc<str>,
    /// Bumped on every change of members, subscriptions or topics.
    pub(super) epoch: i32,
    /// Hash of the subscribed topics at that epoch.
    pub(super) metadata_hash: i64,
    /// The epoch for which the target assignment was computed.
    pub(super) target_epoch: i32,
    /// When it was computed; 0 if the next one need not wait.
    pub(super) target_timestamp: i64,
    pub(super) target: BTreeMap<Arc<str>, Assignment>,
    pub(super) members: BTreeMap<Arc<str>, ShareMember>,
    /// Number of members by subscribed topic.
    pub(super) subscribed: BTreeMap<Arc<str>, usize>,
    /// The partitions whose progress is stored.
    pub(super) progress: Progress,
    /// When [`Self::progress`] last changed; `None` if that was before the group was loaded.
    pub(super) progress_since: Option<Timestamp>,
    /// Whether the target assignment contains all partitions that have state, once that was checked.
    is_target_complete: Cell<Option<bool>>,
}

impl PartialEq for ShareGroup {
    fn eq(&self, other: &Self) -> bool {
        let epochs = |of: &Self| {
            (
                of.epoch,
                of.metadata_hash,
                of.target_epoch,
                of.target_timestamp,
            )
        };
        self.id == other.id
            && epochs(self) == epochs(other)
            && self.target == other.target
            && self.members == other.members
            && self.progress == other.progress
    }
}

impl Replay for ShareGroup {
    fn replay(&mut self, record: GroupRecord) {
        self.is_target_complete.set(None);
        match record {
            GroupRecord::ShareGroupMetadata(_, Some(value)) => {
                self.epoch = value.epoch;
                self.metadata_hash = value.metadata_hash;
            }
            GroupRecord::ShareGroupMemberMetadata(key, value) => {
                self.subscribe(&key.member_id, -1);
                match value {
                    Some(value) => self.member(&key.member_id).replay_metadata(value),
                    None => {
                        self.members.remove(&*key.member_id);
                    }
                }
                self.subscribe(&key.member_id, 1);
            }
            GroupRecord::ShareGroupTargetAssignmentMetadata(_, value) => {
                let (epoch, timestamp) = value.map_or((-1, 0), |value| {
                    (value.assignment_epoch, value.assignment_timestamp)
                });
                self.target_epoch = epoch;
                self.target_timestamp = timestamp;
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, Some(value)) => {
                let target = TargetTopicPartitions::into_assignment(value.topic_partitions);
                self.target.insert(key.member_id.into(), target);
            }
            GroupRecord::ShareGroupTargetAssignmentMember(key, None) => {
                self.target.remove(&*key.member_id);
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, Some(value)) => {
                self.member(&key.member_id).replay_current(Some(value));
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, None) => {
                if let Some(member) = self.members.get_mut(&*key.member_id) {
                    member.replay_current(None);
                }
            }
            GroupRecord::ShareGroupStatePartitionMetadata(_, value) => {
                self.progress = value.map(Progress::from_record).unwrap_or_default();
            }
            _ => {}
        }
    }
}

impl ShareGroup {
    /// A group without members.
    pub(in crate::coordinator::group) fn new(id: Arc<str>) -> Self {
        Self {
            id,
            epoch: INITIAL_EPOCH,
            target_epoch: INITIAL_EPOCH,
            ..Self::default()
        }
    }

    fn member(&mut self, id: &str) -> &mut ShareMember {
        self.members.entry(id.into()).or_default()
    }

    /// Count the member's subscriptions in, or out.
    fn subscribe(&mut self, id: &str, change: isize) {
        let Some(member) = self.members.get(id) else {
            return;
        };
        for topic in &member.topics {
            let count = self.subscribed.entry(Arc::clone(topic)).or_default();
            *count = count.saturating_add_signed(change);
            if *count == 0 {
                self.subscribed.remove(topic);
            }
        }
    }

    /// The existing topics that any member subscribes to.
    pub(super) fn topics(&self, topics: &dyn Topics) -> Vec<Topic> {
        let names = self.subscribed.keys();
        names.filter_map(|name| topics.by_name(name)).collect()
    }

    /// A hash that changes whenever a subscribed topic is created, deleted or gets more partitions; 0 if there are none.
    pub(super) fn compute_metadata_hash(&self, topics: &dyn Topics) -> i64 {
        metadata_hash(self.subscribed.keys().map(|name| &**name), topics)
    }

    /// Whether the target assignment contains exactly those partitions of the subscribed topics that have state. It does
    /// not while partitions are new. The state of a deleted topic may still be known here if the broker was killed.
    pub(super) fn is_target_complete(&self, topics: &dyn Topics) -> bool {
        if let Some(known) = self.is_target_complete.get() {
            return known;
        }
        let mut assigned: BTreeMap<TopicId, BTreeSet<i32>> = BTreeMap::new();
        for (topic, partitions) in self.target.values().flatten() {
            assigned.entry(*topic).or_default().extend(partitions);
        }
        let is_complete = self.members.is_empty()
            || self.progress.initialized.iter().all(|(topic, entry)| {
                !self.subscribed.contains_key(&entry.name)
                    || assigned.get(topic) == Some(&entry.partitions)
                    || topics.by_id(*topic).is_none()
            });
        self.is_target_complete.set(Some(is_complete));
        is_complete
    }

    /// Set the timers of a group that was loaded from the log.
    pub(in crate::coordinator::group) fn handle_loaded(&self, shard: &mut ShardState) {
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

    /// Whether the group has no members.
    pub(in crate::coordinator::group) fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether the group has a member with this id.
    pub(in crate::coordinator::group) fn has_member(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    /// Whether partitions have state that is not being deleted.
    pub(in crate::coordinator::group) fn has_state(&self) -> bool {
        !self.progress.initialized.is_empty() || !self.progress.initializing.is_empty()
    }

    /// Number of members.
    pub(in crate::coordinator::group) fn member_count(&self) -> usize {
        self.members.len()
    }

    /// State name as returned by the APIs.
    pub(in crate::coordinator::group) fn state_name(&self) -> &'static str {
        match self.is_empty() {
            true => "Empty",
            false => "Stable",
        }
    }

    /// Whether a member subscribes to the topic.
    pub(in crate::coordinator::group) fn is_subscribed(&self, topic: &str) -> bool {
        self.subscribed.contains_key(topic)
    }

    /// The group as returned by ShareGroupDescribe.
    pub(in crate::coordinator::group) fn describe(&self, topics: &dyn Topics) -> DescribedGroup {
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
    pub(in crate::coordinator::group) fn tombstones(&self) -> Vec<GroupRecord> {
        let members = self.members.keys();
        let mut records: Vec<_> = members.flat_map(|id| self.member_tombstones(id)).collect();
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

    /// The records that delete a member.
    pub(super) fn member_tombstones(&self, id: &str) -> [GroupRecord; 3] {
        [
            GroupRecord::ShareGroupCurrentMemberAssignment(self.member_key(id), None),
            GroupRecord::ShareGroupTargetAssignmentMember(self.member_key(id), None),
            GroupRecord::ShareGroupMemberMetadata(self.member_key(id), None),
        ]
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

    pub(super) fn key(&self) -> ConsumerGroupKey {
        ConsumerGroupKey {
            group_id: self.id.to_string(),
        }
    }

    pub(super) fn member_key(&self, id: &str) -> ConsumerGroupMemberKey {
        ConsumerGroupMemberKey {
            group_id: self.id.to_string(),
            member_id: id.to_owned(),
        }
    }
}
