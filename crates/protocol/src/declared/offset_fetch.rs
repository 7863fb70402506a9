//! OffsetFetch. Version 10 has topic ids instead of names (KIP-848).

use uuid::Uuid;

use crate::schema::{apis, messages};

messages! {
    /// Asks for the committed offsets of groups.
    OffsetFetchRequest {
        /// Id of the group.
        group_id: String [0-7],
        /// The partitions; null for all.
        topics: Option<Vec<OffsetFetchRequestTopic>> [0-7] = Some(Vec::new()),
        /// The groups.
        groups: Vec<OffsetFetchRequestGroup> [8+],
        /// Whether partitions with an offset in an open transaction get an error.
        require_stable: bool [7+],
    }

    /// Partitions of a topic, for the only group.
    OffsetFetchRequestTopic {
        /// Topic name.
        name: String [0-7],
        /// Partition indexes.
        partition_indexes: Vec<i32> [0-7],
    }

    /// A group.
    OffsetFetchRequestGroup {
        /// Its id.
        group_id: String [8+],
        /// Id of the member that asks.
        member_id: Option<String> [9+, ignorable] = None,
        /// Its epoch; -1 if it is not a member with the consumer protocol.
        member_epoch: i32 [9+, ignorable] = -1,
        /// The partitions; null for all.
        topics: Option<Vec<OffsetFetchRequestTopics>> [8+] = Some(Vec::new()),
    }

    /// Partitions of a topic.
    OffsetFetchRequestTopics {
        /// Topic name.
        name: String [8-9, ignorable],
        /// Topic id.
        topic_id: Uuid [10+, ignorable],
        /// Partition indexes.
        partition_indexes: Vec<i32> [8+],
    }

    /// The committed offsets.
    OffsetFetchResponse {
        /// Time in milliseconds for which the client is throttled.
        throttle_time_ms: i32 [3+, ignorable],
        /// Those of the only group.
        topics: Vec<OffsetFetchResponseTopic> [0-7],
        /// Error code for the only group; 0 if there is none.
        error_code: i16 [2-7, ignorable],
        /// Those of each group.
        groups: Vec<OffsetFetchResponseGroup> [8+],
    }

    /// Offsets of a topic, for the only group.
    OffsetFetchResponseTopic {
        /// Topic name.
        name: String [0-7],
        /// The offsets by partition.
        partitions: Vec<OffsetFetchResponsePartition> [0-7],
    }

    /// The offset of a partition, for the only group.
    OffsetFetchResponsePartition {
        /// Partition index.
        partition_index: i32 [0-7],
        /// Next record to consume; -1 if there is none.
        committed_offset: i64 [0-7],
        /// Leader epoch of the last consumed record; -1 if unknown.
        committed_leader_epoch: i32 [5-7, ignorable] = -1,
        /// Text that the client keeps with the offset.
        metadata: Option<String> [0-7] = Some(String::new()),
        /// Error code; 0 if there is none.
        error_code: i16 [0-7],
    }

    /// The offsets of a group.
    OffsetFetchResponseGroup {
        /// Its id.
        group_id: String [8+],
        /// The offsets by topic.
        topics: Vec<OffsetFetchResponseTopics> [8+],
        /// Error code for the group; 0 if there is none.
        error_code: i16 [8+],
    }

    /// Offsets of a topic.
    OffsetFetchResponseTopics {
        /// Topic name.
        name: String [8-9, ignorable],
        /// Topic id.
        topic_id: Uuid [10+, ignorable],
        /// The offsets by partition.
        partitions: Vec<OffsetFetchResponsePartitions> [8+],
    }

    /// The offset of a partition.
    OffsetFetchResponsePartitions {
        /// Partition index.
        partition_index: i32 [8+],
        /// Next record to consume; -1 if there is none.
        committed_offset: i64 [8+],
        /// Leader epoch of the last consumed record; -1 if unknown.
        committed_leader_epoch: i32 [8+, ignorable] = -1,
        /// Text that the client keeps with the offset.
        metadata: Option<String> [8+] = Some(String::new()),
        /// Error code; 0 if there is none.
        error_code: i16 [8+],
    }
}

apis! {
    OffsetFetchRequest => OffsetFetchResponse: key 9, versions 1-10, flexible 6+;
}
