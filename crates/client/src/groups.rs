//! What groups have committed, and how to change it.

use std::collections::BTreeMap;

use ottla_protocol::ids::{Offset, PartitionIndex, TopicPartition};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{GroupId, OffsetCommitRequest, OffsetFetchRequest};

use super::cluster::{Client, TIMEOUT, topic_name};
use super::error::{ClientError, check};
use super::retry::Retry;

/// The member that commits, as the coordinator knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// Its id; empty for one that is not in the group.
    pub id: StrBytes,
    /// The generation that it has joined, or -1.
    pub generation: i32,
}

impl GroupMember {
    /// Someone from outside, whose commits are accepted while the group has no members.
    pub const NONE: Self = Self {
        id: StrBytes::from_static_str(""),
        generation: -1,
    };
}

impl Client {
    /// The offsets that a group has committed, in all topics.
    ///
    /// # Errors
    /// Fails when the coordinator does not answer, or the user may not see the group.
    pub async fn committed_offsets(
        &self,
        group: &str,
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        // The last version with a single group.
        const VERSION: i16 = 7;
        let request = OffsetFetchRequest::default()
            .with_group_id(group_id(group))
            .with_topics(None);
        let what = format!("group {group}");
        let response = Retry::within(TIMEOUT)
            .run(async || {
                let response = self
                    .coordinator(group)
                    .await?
                    .call(&request, VERSION)
                    .await?;
                check(response.error_code, None, &what).map(|()| response)
            })
            .await?;
        let mut offsets = BTreeMap::new();
        for topic in response.topics {
            for partition in topic.partitions {
                check(partition.error_code, None, &what)?;
                let key = TopicPartition {
                    topic: topic.name.0.to_string(),
                    partition: PartitionIndex(partition.partition_index),
                };
                if partition.committed_offset >= 0 {
                    offsets.insert(key, Offset(partition.committed_offset));
                }
            }
        }
        Ok(offsets)
    }

    /// Commit offsets for a group.
    ///
    /// # Errors
    /// Fails when the member is not in the group, or the group has other members.
    pub async fn commit_offsets(
        &self,
        group: &str,
        member: &GroupMember,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        // The last version with topic names.
        const VERSION: i16 = 9;
        let mut topics: BTreeMap<&str, Vec<OffsetCommitRequestPartition>> = BTreeMap::new();
        for (partition, offset) in offsets {
            topics.entry(&partition.topic).or_default().push(
                OffsetCommitRequestPartition::default()
                    .with_partition_index(partition.partition.0)
                    .with_committed_offset(offset.0)
                    .with_committed_metadata(Some(StrBytes::from_static_str(""))),
            );
        }
        let topics = topics.into_iter().map(|(topic, partitions)| {
            OffsetCommitRequestTopic::default()
                .with_name(topic_name(topic))
                .with_partitions(partitions)
        });
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_generation_id_or_member_epoch(member.generation)
            .with_member_id(member.id.clone())
            .with_topics(topics.collect());
        Retry::within(TIMEOUT)
            .run(async || {
                let response = self
                    .coordinator(group)
                    .await?
                    .call(&request, VERSION)
                    .await?;
                let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
                for partition in partitions {
                    check(partition.error_code, None, format!("group {group}"))?;
                }
                Ok(())
            })
            .await
    }
}

/// A group's name as requests have it.
pub fn group_id(group: &str) -> GroupId {
    GroupId(StrBytes::from_string(group.to_owned()))
}
