//! TxnOffsetCommit. Version 6 has topic ids instead of names (KIP-1319).

use uuid::Uuid;

use crate::schema::{apis, messages};

messages! {
    /// Commits offsets of a group as part of a transaction.
    TxnOffsetCommitRequest {
        /// Id of the transaction.
        transactional_id: String [0+],
        /// Id of the group.
        group_id: String [0+],
        /// Id of the producer.
        producer_id: i64 [0+],
        /// Its epoch.
        producer_epoch: i16 [0+],
        /// Generation of a classic group, or epoch of the member; -1 for neither.
        generation_id_or_member_epoch: i32 [3+] = -1,
        /// Id of the member.
        member_id: String [3+],
        /// Id that a static member keeps when it restarts.
        group_instance_id: Option<String> [3+] = None,
        /// The offsets by topic.
        topics: Vec<TxnOffsetCommitRequestTopic> [0+],
    }

    /// Offsets of a topic.
    TxnOffsetCommitRequestTopic {
        /// Topic name.
        name: String [0-5, ignorable],
        /// Topic id.
        topic_id: Uuid [6+, ignorable],
        /// The offsets by partition.
        partitions: Vec<TxnOffsetCommitRequestPartition> [0+],
    }

    /// The offset of a partition.
    TxnOffsetCommitRequestPartition {
        /// Partition index.
        partition_index: i32 [0+],
        /// Next record to consume.
        committed_offset: i64 [0+],
        /// Leader epoch of the last consumed record; -1 if unknown.
        committed_leader_epoch: i32 [2+, ignorable] = -1,
        /// Text that the client keeps with the offset.
        committed_metadata: Option<String> [0+] = Some(String::new()),
    }

    /// The results.
    TxnOffsetCommitResponse {
        /// Time in milliseconds for which the client is throttled.
        throttle_time_ms: i32 [0+],
        /// The results by topic.
        topics: Vec<TxnOffsetCommitResponseTopic> [0+],
    }

    /// The results for a topic.
    TxnOffsetCommitResponseTopic {
        /// Topic name.
        name: String [0-5, ignorable],
        /// Topic id.
        topic_id: Uuid [6+, ignorable],
        /// The results by partition.
        partitions: Vec<TxnOffsetCommitResponsePartition> [0+],
    }

    /// The result for a partition.
    TxnOffsetCommitResponsePartition {
        /// Partition index.
        partition_index: i32 [0+],
        /// Error code; 0 if there is none.
        error_code: i16 [0+],
    }
}

apis! {
    TxnOffsetCommitRequest => TxnOffsetCommitResponse: key 28, versions 0-6, flexible 3+;
}
