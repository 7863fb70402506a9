//! A member of a consumer group.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::TopicId;
use ottla_protocol::messages::consumer_group_describe_response as describe;

use crate::group::assignor::{Assignment, partition_count};
use crate::group::member_state::MemberState;
use crate::group::modern_group::ModernMember;
use crate::group::records::{
    ClassicMemberMetadata, ConsumerGroupCurrentMemberAssignmentValue,
    ConsumerGroupMemberMetadataValue, CurrentTopicPartitions,
};
use crate::group::shard_state::{optional_text, text};
use crate::group::topics::Topics;

/// A member of a consumer group.
#[derive(Clone, Debug, Default, PartialEq)]
pub(in crate::group) struct Member {
    pub(super) id: Arc<str>,
    pub(super) instance_id: Option<Arc<str>>,
    pub(super) rack_id: Option<Arc<str>>,
    pub(super) client_id: Arc<str>,
    pub(super) client_host: Arc<str>,
    /// Topics subscribed by name, sorted.
    pub(super) topics: Vec<Arc<str>>,
    /// Regular expression subscription.
    pub(super) regex: Option<Arc<str>>,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) server_assignor: Option<Arc<str>>,
    /// Set for a member that uses the classic protocol.
    pub(super) classic: Option<ClassicMemberMetadata>,
    pub(super) epoch: i32,
    /// The epoch before; a delayed or retried request may still carry it.
    pub(super) previous_epoch: i32,
    pub(super) state: MemberState,
    pub(super) assigned: Assignment,
    pub(super) pending_revocation: Assignment,
    /// The epoch since which the member has each partition, as of its last record (KIP-1251). The next record gives
    /// partitions without an entry the member's epoch.
    pub(super) assignment_epochs: BTreeMap<(TopicId, i32), i32>,
}

impl ModernMember for Member {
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
        self.state
    }

    fn size(&self) -> usize {
        partition_count(&self.assigned) + partition_count(&self.pending_revocation)
    }

    fn check_epoch(&self, epoch: i32) -> Result<(), ResponseError> {
        match (epoch == self.epoch, &self.classic) {
            (true, _) => Ok(()),
            (false, Some(_)) => Err(ResponseError::IllegalGeneration),
            (false, None) => Err(ResponseError::StaleMemberEpoch),
        }
    }
}

impl Member {
    /// The regular expression that it subscribes to. librdkafka sends an empty one for none, and Apache Kafka stores one.
    pub(super) fn subscribed_regex(&self) -> Option<&Arc<str>> {
        self.regex.as_ref().filter(|regex| !regex.is_empty())
    }

    /// The member's identity and subscription as a record.
    pub(super) fn metadata_record(&self) -> ConsumerGroupMemberMetadataValue {
        let optional = |value: &Option<Arc<str>>| value.as_deref().map(str::to_owned);
        ConsumerGroupMemberMetadataValue {
            instance_id: optional(&self.instance_id),
            rack_id: optional(&self.rack_id),
            client_id: self.client_id.to_string(),
            client_host: self.client_host.to_string(),
            subscribed_topic_names: self.topics.iter().map(|name| name.to_string()).collect(),
            subscribed_topic_regex: optional(&self.regex),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            server_assignor: optional(&self.server_assignor),
            classic_member_metadata: self.classic.clone(),
        }
    }

    /// Apply a record of the member's identity and subscription.
    pub(super) fn replay_metadata(&mut self, value: ConsumerGroupMemberMetadataValue) {
        self.instance_id = value.instance_id.map(Arc::from);
        self.rack_id = value.rack_id.map(Arc::from);
        self.client_id = value.client_id.into();
        self.client_host = value.client_host.into();
        self.topics = value
            .subscribed_topic_names
            .into_iter()
            .map(Arc::from)
            .collect();
        self.regex = value.subscribed_topic_regex.map(Arc::from);
        self.rebalance_timeout_ms = value.rebalance_timeout_ms;
        self.server_assignor = value.server_assignor.map(Arc::from);
        self.classic = value.classic_member_metadata;
    }

    /// The member's epoch and current assignment as a record.
    pub(super) fn current_record(&self) -> ConsumerGroupCurrentMemberAssignmentValue {
        let since = |topic: TopicId, index: i32| {
            let known = self.assignment_epochs.get(&(topic, index));
            known.copied().unwrap_or(self.epoch.max(0))
        };
        let partitions = |assignment: &Assignment| {
            let topics = assignment
                .iter()
                .map(|(topic_id, partitions)| CurrentTopicPartitions {
                    topic_id: *topic_id,
                    partitions: partitions.iter().copied().collect(),
                    assignment_epochs: Some(
                        partitions
                            .iter()
                            .map(|index| since(*topic_id, *index))
                            .collect(),
                    ),
                });
            topics.collect()
        };
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.code(),
            assigned_partitions: partitions(&self.assigned),
            partitions_pending_revocation: partitions(&self.pending_revocation),
        }
    }

    /// Apply a record of the member's epoch and current assignment.
    pub(super) fn replay_current(&mut self, value: &ConsumerGroupCurrentMemberAssignmentValue) {
        let assignment = |topics: &[CurrentTopicPartitions]| -> Assignment {
            (topics.iter())
                .map(|topic| (topic.topic_id, topic.partitions.iter().copied().collect()))
                .collect::<BTreeMap<_, _>>()
        };
        self.epoch = value.member_epoch;
        self.previous_epoch = value.previous_member_epoch;
        self.state = MemberState::from_code(value.state);
        self.assigned = assignment(&value.assigned_partitions);
        self.pending_revocation = assignment(&value.partitions_pending_revocation);
        self.assignment_epochs.clear();
        for topic in (value.partitions_pending_revocation.iter()).chain(&value.assigned_partitions)
        {
            // Records from before Apache Kafka 4.3 have none.
            let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
            for (at, index) in topic.partitions.iter().enumerate() {
                let since = epochs.get(at).copied().unwrap_or(self.epoch.max(0));
                self.assignment_epochs
                    .insert((topic.topic_id, *index), since);
            }
        }
    }

    /// The partitions that the member may be reading: those that it is assigned, and those that it has yet to revoke.
    pub(super) fn owned(&self) -> Assignment {
        let mut owned = self.assigned.clone();
        for (topic, indexes) in &self.pending_revocation {
            owned.entry(*topic).or_default().extend(indexes);
        }
        owned
    }

    /// The member as returned by ConsumerGroupDescribe.
    pub(super) fn describe(
        &self,
        target: Option<&Assignment>,
        topics: &dyn Topics,
    ) -> describe::Member {
        let empty = Assignment::new();
        let names = self.topics.iter().map(|name| text(name).into());
        describe::Member::default()
            .with_member_id(text(&self.id))
            .with_instance_id(optional_text(self.instance_id.as_ref()))
            .with_rack_id(optional_text(self.rack_id.as_ref()))
            .with_member_epoch(self.epoch)
            .with_client_id(text(&self.client_id))
            .with_client_host(text(&self.client_host))
            .with_subscribed_topic_names(names.collect())
            .with_subscribed_topic_regex(Some(text(self.regex.as_deref().unwrap_or_default())))
            .with_assignment(describe_assignment(&self.owned(), topics))
            .with_target_assignment(describe_assignment(target.unwrap_or(&empty), topics))
            .with_member_type(if self.classic.is_some() { 0 } else { 1 })
    }
}

fn describe_assignment(assignment: &Assignment, topics: &dyn Topics) -> describe::Assignment {
    let partitions = assignment.iter().filter_map(|(id, partitions)| {
        let topic = topics.by_id(*id)?;
        Some(
            describe::TopicPartitions::default()
                .with_topic_id(id.0)
                .with_topic_name(text(&topic.name).into())
                .with_partitions(partitions.iter().copied().collect()),
        )
    });
    describe::Assignment::default().with_topic_partitions(partitions.collect())
}
