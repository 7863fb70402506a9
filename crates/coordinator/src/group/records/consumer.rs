//! Record types 3 to 8 and 16: groups of the consumer protocol (KIP-848).

use std::collections::BTreeMap;

use ottla_protocol::ids::TopicId;
use ottla_protocol::schema::{Blob, messages};

use crate::group::assignor::Assignment;

messages! {
    /// Key of the records that exist once per group: types 3, 4 and 6.
    ConsumerGroupKey {
        /// Group id.
        group_id: String [0+],
    }

    /// Key of the records that exist once per member: types 5, 7 and 8.
    ConsumerGroupMemberKey {
        /// Group id.
        group_id: String [0+],
        /// Member id.
        member_id: String [0+],
    }

    /// Key of type 16: a regular expression that members subscribe to.
    ConsumerGroupRegularExpressionKey {
        /// Group id.
        group_id: String [0+],
        /// The expression as sent by the members.
        regular_expression: String [0+],
    }

    /// Type 3: the group epoch.
    ConsumerGroupMetadataValue {
        /// Bumped on every change of members, subscriptions or topics.
        epoch: i32 [0+],
        /// Hash of the subscribed topics; 0 if there are none (KIP-1101).
        metadata_hash: i64 [0+] tag 0,
    }

    /// Type 4: metadata of the subscribed topics, as Kafka 4.0 wrote it; later releases store the hash in type 3.
    ConsumerGroupPartitionMetadataValue {
        /// The topics.
        topics: Vec<TopicMetadata> [0+],
    }

    /// One topic of [`ConsumerGroupPartitionMetadataValue`].
    TopicMetadata {
        /// Topic id.
        topic_id: TopicId [0+],
        /// Topic name.
        topic_name: String [0+],
        /// Number of partitions.
        num_partitions: i32 [0+],
        /// Racks of the partitions, if any.
        partition_metadata: Vec<PartitionMetadata> [0+],
    }

    /// One partition of [`TopicMetadata`].
    PartitionMetadata {
        /// Partition index.
        partition: i32 [0+],
        /// Racks of its replicas.
        racks: Vec<String> [0+],
    }

    /// Type 5: a member and its subscription.
    ConsumerGroupMemberMetadataValue {
        /// `group.instance.id` of a static member.
        instance_id: Option<String> [0+],
        /// `client.rack`.
        rack_id: Option<String> [0+],
        /// `client.id`.
        client_id: String [0+],
        /// Address of the client in Java's format.
        client_host: String [0+],
        /// Topics subscribed by name.
        subscribed_topic_names: Vec<String> [0+],
        /// Regular expression subscription.
        subscribed_topic_regex: Option<String> [0+],
        /// How long the member may take to revoke partitions, ms.
        rebalance_timeout_ms: i32 [0+] = -1,
        /// Preferred server-side assignor.
        server_assignor: Option<String> [0+],
        /// JoinGroup fields of a member that uses the classic protocol. The schema's default is an empty struct, so
        /// null is written explicitly, and a record without the field is not null.
        classic_member_metadata: Option<ClassicMemberMetadata> [0+] tag 0 = Some(ClassicMemberMetadata::default()),
    }

    /// The classic protocol state of a member of a consumer group.
    ClassicMemberMetadata {
        /// Session timeout, ms.
        session_timeout_ms: i32 [0+],
        /// The protocols of its JoinGroup.
        supported_protocols: Vec<ClassicProtocol> [0+],
    }

    /// A protocol from a JoinGroup.
    ClassicProtocol {
        /// Protocol name.
        name: String [0+],
        /// The member's metadata for it.
        metadata: Blob [0+],
    }

    /// Type 6: the epoch of the target assignment.
    ConsumerGroupTargetAssignmentMetadataValue {
        /// The group epoch it was computed for.
        assignment_epoch: i32 [0+],
        /// When it was computed, ms since the Unix epoch; 0 if unknown (KIP-1263, 4.3).
        assignment_timestamp: i64 [0+] tag 0,
    }

    /// Type 7: the target assignment of a member.
    ConsumerGroupTargetAssignmentMemberValue {
        /// The partitions assigned to the member.
        topic_partitions: Vec<TargetTopicPartitions> [0+],
    }

    /// Partitions of one topic in a target assignment.
    TargetTopicPartitions {
        /// Topic id.
        topic_id: TopicId [0+],
        /// Partition indexes.
        partitions: Vec<i32> [0+],
    }

    /// Type 8: the current assignment of a member while it is reconciled with the target.
    ConsumerGroupCurrentMemberAssignmentValue {
        /// Member epoch.
        member_epoch: i32 [0+],
        /// Previous member epoch, which a delayed or retried request may still carry.
        previous_member_epoch: i32 [0+],
        /// 0 stable, 1 unrevoked partitions, 2 unreleased partitions.
        state: i8 [0+],
        /// Partitions assigned to the member.
        assigned_partitions: Vec<CurrentTopicPartitions> [0+],
        /// Partitions that the member has to revoke.
        partitions_pending_revocation: Vec<CurrentTopicPartitions> [0+],
    }

    /// Partitions of one topic in a current assignment.
    CurrentTopicPartitions {
        /// Topic id.
        topic_id: TopicId [0+],
        /// Partition indexes.
        partitions: Vec<i32> [0+],
        /// The epoch at which each partition was assigned (4.3).
        assignment_epochs: Option<Vec<i32>> [0+] tag 0,
    }

    /// Type 16: the topics that a regular expression matches.
    ConsumerGroupRegularExpressionValue {
        /// Topic names.
        topics: Vec<String> [0+],
        /// Offset in the metadata log for which the expression was resolved.
        version: i64 [0+],
        /// When it was resolved, ms since the Unix epoch.
        timestamp: i64 [0+],
    }
}

impl TargetTopicPartitions {
    /// An assignment as it is stored.
    pub(crate) fn from_assignment(assignment: &Assignment) -> Vec<Self> {
        let topics = assignment.iter().map(|(topic_id, partitions)| Self {
            topic_id: *topic_id,
            partitions: partitions.iter().copied().collect(),
        });
        topics.collect()
    }

    /// The stored assignment.
    pub(crate) fn into_assignment(topics: Vec<Self>) -> Assignment {
        let topics = topics.into_iter();
        topics
            .map(|topic| (topic.topic_id, topic.partitions.into_iter().collect()))
            .collect::<BTreeMap<_, _>>()
    }
}
