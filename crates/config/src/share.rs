//! Share groups: their members, the records they have in flight, and the topic that stores their progress.

use super::key::config_keys;

config_keys! {
    /// Share groups: members, records in flight, and stored progress.
    pub struct ShareSettings, keys KEYS {
        /// Whether the broker creates the dead-letter topic of a share group if that topic does not exist.
        errors_deadletterqueue_auto_create_topics_enable: bool, "errors.deadletterqueue.auto.create.topics.enable" = false, ClusterWide, Any, Applied;
        /// Prefix that the name of every dead-letter topic must have.
        errors_deadletterqueue_topic_name_prefix: String, "errors.deadletterqueue.topic.name.prefix" = "dlq.", ClusterWide, Any, Applied;
        /// Maximum number of delivery attempts per record in a share group.
        group_share_delivery_count_limit: i32, "group.share.delivery.count.limit" = 5, ReadOnly, Between(2, 10), Applied;
        /// Default heartbeat interval of share group members, in ms.
        group_share_heartbeat_interval_ms: i32, "group.share.heartbeat.interval.ms" = 5000, ReadOnly, AtLeast(1), Applied;
        /// Minimum heartbeat interval of share group members, in ms.
        group_share_min_heartbeat_interval_ms: i32, "group.share.min.heartbeat.interval.ms" = 5000, ReadOnly, AtLeast(1), Applied;
        /// Maximum heartbeat interval of share group members, in ms.
        group_share_max_heartbeat_interval_ms: i32, "group.share.max.heartbeat.interval.ms" = 15000, ReadOnly, AtLeast(1), Applied;
        /// Default session timeout of share group members, in ms.
        group_share_session_timeout_ms: i32, "group.share.session.timeout.ms" = 45000, ReadOnly, AtLeast(1), Applied;
        /// Minimum session timeout of share group members, in ms.
        group_share_min_session_timeout_ms: i32, "group.share.min.session.timeout.ms" = 45000, ReadOnly, AtLeast(1), Applied;
        /// Maximum session timeout of share group members, in ms.
        group_share_max_session_timeout_ms: i32, "group.share.max.session.timeout.ms" = 60000, ReadOnly, AtLeast(1), Applied;
        /// How long a record is locked for a share consumer, in ms.
        group_share_record_lock_duration_ms: i32, "group.share.record.lock.duration.ms" = 30000, ReadOnly, Between(1_000, 3_600_000), Applied;
        /// Minimum lock duration that a share group can be configured with, in ms.
        group_share_min_record_lock_duration_ms: i32, "group.share.min.record.lock.duration.ms" = 15000, ReadOnly, Between(1_000, 30_000), Applied;
        /// Maximum lock duration that a share group can be configured with, in ms.
        group_share_max_record_lock_duration_ms: i32, "group.share.max.record.lock.duration.ms" = 60000, ReadOnly, Between(30_000, 3_600_000), Applied;
        /// Maximum number of share sessions on this broker.
        group_share_max_share_sessions: i32, "group.share.max.share.sessions" = 2000, ReadOnly, AtLeast(1), Applied;
        /// Maximum number of members in a share group.
        group_share_max_size: i32, "group.share.max.size" = 200, ReadOnly, Between(1, 1_000), Applied;
        /// Maximum number of locked records per partition of a share group.
        group_share_partition_max_record_locks: i32, "group.share.partition.max.record.locks" = 2000, ReadOnly, Between(100, 10_000), Applied;
        /// Minimum time between two assignments in a share group, in ms.
        group_share_assignment_interval_ms: i32, "group.share.assignment.interval.ms" = 1000, ClusterWide, AtLeast(0), Applied;
        /// Minimum assignment interval that a share group can be configured with, in ms.
        group_share_min_assignment_interval_ms: i32, "group.share.min.assignment.interval.ms" = 0, ReadOnly, AtLeast(0), Applied;
        /// Maximum assignment interval that a share group can be configured with, in ms.
        group_share_max_assignment_interval_ms: i32, "group.share.max.assignment.interval.ms" = 15000, ReadOnly, AtLeast(0), Applied;
        /// Minimum delivery limit that a share group can be configured with.
        group_share_min_delivery_count_limit: i32, "group.share.min.delivery.count.limit" = 2, ReadOnly, Between(2, 5), Applied;
        /// Maximum delivery limit that a share group can be configured with.
        group_share_max_delivery_count_limit: i32, "group.share.max.delivery.count.limit" = 10, ReadOnly, Between(5, 25), Applied;
        /// Minimum number of record locks per partition that a share group can be configured with.
        group_share_min_partition_max_record_locks: i32, "group.share.min.partition.max.record.locks" = 100, ReadOnly, Between(100, 2_000), Applied;
        /// Maximum number of record locks per partition that a share group can be configured with.
        group_share_max_partition_max_record_locks: i32, "group.share.max.partition.max.record.locks" = 4000, ReadOnly, Between(2_000, 10_000), Applied;
        /// Number of updates between two snapshots of share group state.
        share_coordinator_snapshot_update_records_per_snapshot: i32, "share.coordinator.snapshot.update.records.per.snapshot" = 500, ReadOnly, Between(0, 500), Applied;
        /// Value of min.insync.replicas for __share_group_state. If a partition has fewer replicas than this, all its
        /// replicas must be in sync.
        share_coordinator_state_topic_min_isr: i16, "share.coordinator.state.topic.min.isr" = 2, ReadOnly, AtLeast(1), Applied;
        /// Number of partitions of __share_group_state. Do not change it once the topic exists.
        share_coordinator_state_topic_num_partitions: i32, "share.coordinator.state.topic.num.partitions" = 50, ReadOnly, AtLeast(1), Applied;
        /// Replication factor of __share_group_state. A single node always uses 1. A cluster creates the topic only
        /// when it has this many brokers, and share groups cannot work until then.
        share_coordinator_state_topic_replication_factor: i16, "share.coordinator.state.topic.replication.factor" = 3, ReadOnly, AtLeast(1), Applied;
        /// Segment size of __share_group_state, in bytes.
        share_coordinator_state_topic_segment_bytes: i32, "share.coordinator.state.topic.segment.bytes" = 104857600, ReadOnly, AtLeast(1), Applied;
        /// How long the broker retries a write of share group state while the share coordinator is not available, in
        /// ms.
        share_coordinator_write_timeout_ms: i32, "share.coordinator.write.timeout.ms" = 5000, ReadOnly, AtLeast(1), Applied;
        /// Maximum memory for all share sessions, in bytes. The broker refuses new sessions when 75 % of this memory is
        /// in use. One session may use 1/16 of the limit.
        ottla_share_sessions_memory_bytes: i64, "ottla.share.sessions.memory.bytes" = 67108864, ReadOnly, AtLeast(1_048_576), Applied;
        /// Compression of the batches in __share_group_state: 0 is none, 1 gzip, 2 snappy, 3 lz4 and 4 zstd.
        share_coordinator_state_topic_compression_codec: i32, "share.coordinator.state.topic.compression.codec" = 0, ReadOnly, Any, Applied;
    }
    without_field {
        /// Server-side assignors for share groups.
        List "group.share.assignors" = "simple", ReadOnly, EachOf(&["simple", "org.apache.kafka.coordinator.group.assignor.SimpleAssignor"]), NoEffect;
        /// How long the share coordinator batches writes before it appends them, in ms.
        Int "share.coordinator.append.linger.ms" = "-1", ReadOnly, AtLeast(-1), NoEffect;
        /// Maximum size of the write buffer that the share coordinator keeps, in bytes.
        Int "share.coordinator.cached.buffer.max.bytes" = 1048588, ClusterWide, AtLeast(524_288), NoEffect;
        /// Batch size for loading share group state, in bytes.
        Int "share.coordinator.load.buffer.size" = 5242880, ReadOnly, AtLeast(1), NoEffect;
        /// Number of threads of the share coordinator. In Ottla, each partition of the coordinator is an asynchronous
        /// task and needs no thread of its own.
        Int "share.coordinator.threads" = 1, ReadOnly, AtLeast(1), NoEffect;
    }
}
