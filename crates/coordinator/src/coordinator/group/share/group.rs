//! A share group: its epochs, members and assignments, and the records that store them.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_protocol::declared::share_group_describe::DescribedGroup;
use ottla_protocol::ids::{Timestamp, TopicId};

use super::member::ShareMember;
use super::progress::Progress;
use crate::coordinator::group::assignor::Assignment;
use crate::coordinator::group::modern_group::{GroupType, ModernGroup};
use crate::coordinator::group::records::{
    GroupRecord, ShareGroupMetadataValue, ShareGroupTargetAssignmentMemberValue,
    ShareGroupTargetAssignmentMetadataValue, TargetTopicPartitions,
};
use crate::coordinator::group::shard_state::ShardState;
use crate::coordinator::group::timer::TimerKey;
use crate::coordinator::group::topics::{Topic, Topics, metadata_hash};

/// The name of the only assignor.
const ASSIGNOR: &str = "simple";

/// A share group.
pub(in crate::coordinator::group) type ShareGroup = ModernGroup<Share>;

/// The state that only share groups have.
#[derive(Clone, Debug, Default)]
pub(in crate::coordinator::group) struct Share {
    /// Number of members by subscribed topic.
    pub(super) subscribed: BTreeMap<Arc<str>, usize>,
    /// The partitions whose progress is stored.
    pub(super) progress: Progress,
    /// When [`Self::progress`] last changed; `None` if that was before the group was loaded.
    pub(super) progress_since: Option<Timestamp>,
    /// Whether the target assignment contains all partitions that have state, once that was checked.
    is_target_complete: Cell<Option<bool>>,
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
        group.specific.is_target_complete.set(None);
        match record {
            GroupRecord::ShareGroupMetadata(_, Some(value)) => {
                group.epoch = value.epoch;
                group.metadata_hash = value.metadata_hash;
            }
            GroupRecord::ShareGroupMemberMetadata(key, value) => {
                group.subscribe(&key.member_id, -1);
                match value {
                    Some(value) => group.member(&key.member_id).replay_metadata(value),
                    None => {
                        group.members.remove(&*key.member_id);
                    }
                }
                group.subscribe(&key.member_id, 1);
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
            GroupRecord::ShareGroupCurrentMemberAssignment(key, Some(value)) => {
                group.member(&key.member_id).replay_current(Some(value));
            }
            GroupRecord::ShareGroupCurrentMemberAssignment(key, None) => {
                if let Some(member) = group.members.get_mut(&*key.member_id) {
                    member.replay_current(None);
                }
            }
            GroupRecord::ShareGroupStatePartitionMetadata(_, value) => {
                group.specific.progress = value.map(Progress::from_record).unwrap_or_default();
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
}

impl ShareGroup {
    /// Apply a record at the time `now`, which is 0 while the log is loaded.
    pub(in crate::coordinator::group) fn replay_at(&mut self, record: GroupRecord, now: Timestamp) {
        if matches!(record, GroupRecord::ShareGroupStatePartitionMetadata(..)) {
            self.specific.progress_since = Some(now).filter(|now| now.0 > 0);
        }
        self.replay(record);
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
            let count = self
                .specific
                .subscribed
                .entry(Arc::clone(topic))
                .or_default();
            *count = count.saturating_add_signed(change);
            if *count == 0 {
                self.specific.subscribed.remove(topic);
            }
        }
    }

    /// The existing topics that any member subscribes to.
    pub(super) fn topics(&self, topics: &dyn Topics) -> Vec<Topic> {
        let names = self.specific.subscribed.keys();
        names.filter_map(|name| topics.by_name(name)).collect()
    }

    /// A hash that changes whenever a subscribed topic is created, deleted or gets more partitions; 0 if there are none.
    pub(super) fn compute_metadata_hash(&self, topics: &dyn Topics) -> i64 {
        metadata_hash(self.specific.subscribed.keys().map(|name| &**name), topics)
    }

    /// Whether the target assignment contains exactly those partitions of the subscribed topics that have state. It does
    /// not while partitions are new. The state of a deleted topic may still be known here if the broker was killed.
    pub(super) fn is_target_complete(&self, topics: &dyn Topics) -> bool {
        if let Some(known) = self.specific.is_target_complete.get() {
            return known;
        }
        let mut assigned: BTreeMap<TopicId, BTreeSet<i32>> = BTreeMap::new();
        for (topic, partitions) in self.target.values().flatten() {
            assigned.entry(*topic).or_default().extend(partitions);
        }
        let is_complete = self.members.is_empty()
            || self
                .specific
                .progress
                .initialized
                .iter()
                .all(|(topic, entry)| {
                    !self.specific.subscribed.contains_key(&entry.name)
                        || assigned.get(topic) == Some(&entry.partitions)
                        || topics.by_id(*topic).is_none()
                });
        self.specific.is_target_complete.set(Some(is_complete));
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

    /// Whether partitions have state that is not being deleted.
    pub(in crate::coordinator::group) fn has_state(&self) -> bool {
        !self.specific.progress.initialized.is_empty()
            || !self.specific.progress.initializing.is_empty()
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
        self.specific.subscribed.contains_key(topic)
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
