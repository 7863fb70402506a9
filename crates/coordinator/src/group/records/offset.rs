//! Record types 0 and 1: committed offsets.

use ottla_protocol::ids::TopicId;
use ottla_protocol::schema::messages;

messages! {
    /// Key: the group and the partition.
    OffsetCommitKey {
        /// Group id.
        group: String [0+],
        /// Name of the topic.
        topic: String [0+],
        /// Partition index.
        partition: i32 [0+],
    }

    /// A committed offset.
    OffsetCommitValue {
        /// Offset of the next record to consume.
        offset: i64 [0+],
        /// Leader epoch of the last consumed record, or -1 if the client did not send it.
        leader_epoch: i32 [3+, ignorable] = -1,
        /// Metadata string from the client.
        metadata: String [0+],
        /// When it was committed, ms since the Unix epoch.
        commit_timestamp: i64 [0+],
        /// Expiry time, ms since the Unix epoch; -1 to use the group's retention time.
        expire_timestamp: i64 [1-1, ignorable] = -1,
        /// Topic id; zero if the client did not send it.
        topic_id: TopicId [4+, ignorable] tag 0,
    }

    /// A committed offset as releases before 0.9 wrote it.
    LegacyOffsetCommitValue {
        /// Offset of the next record to consume.
        offset: i64 [0+],
        /// Metadata string from the client.
        metadata: String [0+],
        /// When it was committed, ms since the Unix epoch.
        commit_timestamp: i64 [0+],
    }
}
