//! OffsetCommit. Version 10 has topic ids instead of names (KIP-848); version 1 is converted to 2 (`legacy.rs`).

use uuid::Uuid;

use crate::schema::{apis, messages};

messages! {
    /// Commits offsets of a group.
    OffsetCommitRequest {
        /// Id of the group.
        group_id: String [0+],
        /// Generation of a classic group, or epoch of the member; -1 for neither.
        generation_id_or_member_epoch: i32 [1+, ignorable] = -1,
        /// Id of the member.
        member_id: String [1+, ignorable],
        /// Id that a static member keeps when it restarts.
        group_instance_id: Option<String> [7+] = None,
        /// Time in milliseconds to keep the offsets.
        retention_time_ms: i64 [2-4, ignorable] = -1,
        /// The offsets by topic.
        topics: Vec<OffsetCommitRequestTopic> [0+],
    }

    /// Offsets of a topic.
    OffsetCommitRequestTopic {
        /// Topic name.
        name: String [0-9, ignorable],
        /// Topic id.
        topic_id: Uuid [10+, ignorable],
        /// The offsets by partition.
        partitions: Vec<OffsetCommitRequestPartition> [0+],
    }

    /// The offset of a partition.
    OffsetCommitRequestPartition {
        /// Partition index.
        partition_index: i32 [0+],
        /// Next record to consume.
        committed_offset: i64 [0+],
        /// Leader epoch of the last consumed record; -1 if unknown.
        committed_leader_epoch: i32 [6+, ignorable] = -1,
        /// Text that the client keeps with the offset.
        committed_metadata: Option<String> [0+] = Some(String::new()),
    }

    /// The results.
    OffsetCommitResponse {
        /// Time in milliseconds for which the client is throttled.
        throttle_time_ms: i32 [3+, ignorable],
        /// The results by topic.
        topics: Vec<OffsetCommitResponseTopic> [0+],
    }

    /// The results for a topic.
    OffsetCommitResponseTopic {
        /// Topic name.
        name: String [0-9, ignorable],
        /// Topic id.
        topic_id: Uuid [10+, ignorable],
        /// The results by partition.
        partitions: Vec<OffsetCommitResponsePartition> [0+],
    }

    /// The result for a partition.
    OffsetCommitResponsePartition {
        /// Partition index.
        partition_index: i32 [0+],
        /// Error code; 0 if there is none.
        error_code: i16 [0+],
    }
}

apis! {
    OffsetCommitRequest => OffsetCommitResponse: key 8, versions 2-10, flexible 8+;
}
