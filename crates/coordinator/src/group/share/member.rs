//! A member of a share group, and the records that store it.

use std::sync::Arc;

use ottla_protocol::declared::share_group_describe as describe;

use crate::group::assignor::{Assignment, partition_count};
use crate::group::member_state::MemberState;
use crate::group::modern_group::{LEAVE, ModernMember};
use crate::group::records::{
    ShareGroupCurrentMemberAssignmentValue, ShareGroupMemberMetadataValue, TargetTopicPartitions,
};
use crate::group::topics::Topics;

/// A member of a share group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct ShareMember {
    pub(super) rack_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    /// Subscribed topics, sorted.
    pub(super) topics: Vec<Arc<str>>,
    pub(super) epoch: i32,
    /// The epoch before; a delayed or retried request may still carry it.
    pub(super) previous_epoch: i32,
    pub(super) assigned: Assignment,
}

impl ModernMember for ShareMember {
    fn epoch(&self) -> i32 {
        self.epoch
    }

    #[cfg(test)]
    fn previous_epoch(&self) -> i32 {
        self.previous_epoch
    }

    fn client(&self) -> (&str, &str) {
        (&self.client_id, &self.client_host)
    }

    fn state(&self) -> MemberState {
        // It has its whole target assignment at once.
        MemberState::Stable
    }

    fn size(&self) -> usize {
        partition_count(&self.assigned)
    }
}

impl ShareMember {
    /// The member's identity and subscription as a record.
    pub(super) fn metadata_record(&self) -> ShareGroupMemberMetadataValue {
        ShareGroupMemberMetadataValue {
            rack_id: self.rack_id.as_deref().map(str::to_owned),
            client_id: self.client_id.to_string(),
            client_host: self.client_host.to_string(),
            subscribed_topic_names: self.topics.iter().map(|name| name.to_string()).collect(),
        }
    }

    /// Apply a record of the member's identity and subscription.
    pub(super) fn replay_metadata(&mut self, value: ShareGroupMemberMetadataValue) {
        self.rack_id = value.rack_id.map(Arc::from);
        self.client_id = value.client_id.into();
        self.client_host = value.client_host.into();
        let topics = value.subscribed_topic_names.into_iter();
        self.topics = topics.map(Arc::from).collect();
    }

    /// The member's epoch and assignment as a record.
    pub(super) fn current_record(&self) -> ShareGroupCurrentMemberAssignmentValue {
        ShareGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: 0,
            assigned_partitions: TargetTopicPartitions::from_assignment(&self.assigned),
        }
    }

    /// Apply a record of the member's epoch and assignment; `None` if the member has left.
    pub(super) fn replay_current(&mut self, value: Option<ShareGroupCurrentMemberAssignmentValue>) {
        let value = value.unwrap_or(ShareGroupCurrentMemberAssignmentValue {
            member_epoch: LEAVE,
            previous_member_epoch: LEAVE,
            ..Default::default()
        });
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.assigned = TargetTopicPartitions::into_assignment(value.assigned_partitions);
    }

    /// The member as returned by ShareGroupDescribe.
    pub(super) fn describe(&self, id: &str, topics: &dyn Topics) -> describe::Member {
        let partitions = self.assigned.iter().filter_map(|(topic, partitions)| {
            Some(describe::TopicPartitions {
                topic_id: *topic,
                topic_name: topics.by_id(*topic)?.name.to_string(),
                partitions: partitions.iter().copied().collect(),
            })
        });
        describe::Member {
            member_id: id.to_owned(),
            rack_id: self.rack_id.as_deref().map(str::to_owned),
            member_epoch: self.epoch,
            client_id: self.client_id.to_string(),
            client_host: self.client_host.to_string(),
            subscribed_topic_names: self.topics.iter().map(|name| name.to_string()).collect(),
            assignment: describe::Assignment {
                topic_partitions: partitions.collect(),
            },
        }
    }
}
