//! Record types 10 to 15: share groups (KIP-932). Their keys are those of consumer groups.

use ottla_protocol::ids::TopicId;
use ottla_protocol::schema::messages;

use super::TargetTopicPartitions;

messages! {
    /// Type 10: a member and its subscription.
    ShareGroupMemberMetadataValue {
        /// `client.rack`.
        rack_id: Option<String> [0+],
        /// `client.id`.
        client_id: String [0+],
        /// Address of the client in Java's format.
        client_host: String [0+],
        /// Subscribed topics.
        subscribed_topic_names: Vec<String> [0+],
    }

    /// Type 11: the group epoch.
    ShareGroupMetadataValue {
        /// Bumped on every change of members, subscriptions or topics.
        epoch: i32 [0+],
        /// Hash of the subscribed topics; 0 if there are none.
        metadata_hash: i64 [0+],
    }

    /// Type 12: the epoch of the target assignment.
    ShareGroupTargetAssignmentMetadataValue {
        /// The group epoch it was computed for.
        assignment_epoch: i32 [0+],
        /// When it was computed, ms since the Unix epoch; 0 if the next one need not wait.
        assignment_timestamp: i64 [0+, ignorable] tag 0,
    }

    /// Type 13: the target assignment of a member.
    ShareGroupTargetAssignmentMemberValue {
        /// The partitions assigned to the member.
        topic_partitions: Vec<TargetTopicPartitions> [0+],
    }

    /// Type 14: the current assignment of a member.
    ShareGroupCurrentMemberAssignmentValue {
        /// Member epoch.
        member_epoch: i32 [0+],
        /// Previous member epoch, which a delayed or retried request may still carry.
        previous_member_epoch: i32 [0+],
        /// Always 0, stable.
        state: i8 [0+],
        /// Partitions assigned to the member.
        assigned_partitions: Vec<TargetTopicPartitions> [0+],
    }

    /// Type 15: the partitions whose progress the share coordinator stores for the group.
    ShareGroupStatePartitionMetadataValue {
        /// Partitions whose state is being created.
        initializing_topics: Vec<TopicPartitionsInfo> [0+],
        /// Partitions that have state.
        initialized_topics: Vec<TopicPartitionsInfo> [0+],
        /// Topics whose state is being deleted.
        deleting_topics: Vec<TopicInfo> [0+],
    }

    /// Partitions of one topic.
    TopicPartitionsInfo {
        /// Topic id.
        topic_id: TopicId [0+],
        /// Topic name.
        topic_name: String [0+],
        /// Partition indexes.
        partitions: Vec<i32> [0+],
    }

    /// A topic.
    TopicInfo {
        /// Topic id.
        topic_id: TopicId [0+],
        /// Topic name.
        topic_name: String [0+],
    }
}
