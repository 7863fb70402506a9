//! Consumer, share and streams groups, and committed offsets.

use super::key::config_keys;

config_keys! {
    /// Consumer, share and streams groups, and committed offsets.
    pub struct GroupSettings, keys KEYS {
        /// How long an empty classic group waits for more members before its first rebalance, in ms.
        group_initial_rebalance_delay_ms: i32, "group.initial.rebalance.delay.ms" = 3000, ReadOnly, Any, Applied;
        /// Minimum session timeout of classic group members, in ms.
        group_min_session_timeout_ms: i32, "group.min.session.timeout.ms" = 6000, ReadOnly, Any, Applied;
        /// Maximum session timeout of classic group members, in ms.
        group_max_session_timeout_ms: i32, "group.max.session.timeout.ms" = 1800000, ReadOnly, Any, Applied;
        /// Maximum number of members in a classic group.
        group_max_size: i32, "group.max.size" = 2147483647, ReadOnly, AtLeast(1), Applied;
        /// Group protocols that the broker serves. `classic` cannot be turned off, and share groups depend only on the
        /// feature `share.version`.
        group_coordinator_rebalance_protocols: Vec<String>, "group.coordinator.rebalance.protocols" = "classic,consumer,streams", ReadOnly, EachOf(&["consumer", "classic", "share", "streams"]), Applied;
        /// How long the group coordinator batches writes before it appends them, in ms.
        group_coordinator_append_linger_ms: i32, "group.coordinator.append.linger.ms" = "-1", ReadOnly, AtLeast(-1), NoEffect;
        /// Default session timeout of consumer group members (KIP-848), in ms.
        group_consumer_session_timeout_ms: i32, "group.consumer.session.timeout.ms" = 45000, ReadOnly, AtLeast(1), Applied;
        /// Minimum session timeout that a consumer group can be configured with, in ms.
        group_consumer_min_session_timeout_ms: i32, "group.consumer.min.session.timeout.ms" = 45000, ReadOnly, AtLeast(1), Applied;
        /// Maximum session timeout that a consumer group can be configured with, in ms.
        group_consumer_max_session_timeout_ms: i32, "group.consumer.max.session.timeout.ms" = 60000, ReadOnly, AtLeast(1), Applied;
        /// Default heartbeat interval of consumer group members, in ms.
        group_consumer_heartbeat_interval_ms: i32, "group.consumer.heartbeat.interval.ms" = 5000, ReadOnly, AtLeast(1), Applied;
        /// Minimum heartbeat interval that a consumer group can be configured with, in ms.
        group_consumer_min_heartbeat_interval_ms: i32, "group.consumer.min.heartbeat.interval.ms" = 5000, ReadOnly, AtLeast(1), Applied;
        /// Maximum heartbeat interval that a consumer group can be configured with, in ms.
        group_consumer_max_heartbeat_interval_ms: i32, "group.consumer.max.heartbeat.interval.ms" = 15000, ReadOnly, AtLeast(1), Applied;
        /// Maximum number of members in a consumer group.
        group_consumer_max_size: i32, "group.consumer.max.size" = 2147483647, ReadOnly, AtLeast(1), Applied;
        /// Maximum number of members in a streams group.
        group_streams_max_size: i32, "group.streams.max.size" = 2147483647, ReadOnly, AtLeast(1), Applied;
        /// Server-side assignors that consumers may ask for. The first one is the default.
        group_consumer_assignors: Vec<String>, "group.consumer.assignors" = "uniform,range", ReadOnly, EachOf(&["uniform", "range", "org.apache.kafka.coordinator.group.assignor.UniformAssignor", "org.apache.kafka.coordinator.group.assignor.RangeAssignor"]), Applied;
        /// Which conversions between the classic and the consumer group protocol are allowed.
        group_consumer_migration_policy: String, "group.consumer.migration.policy" = "bidirectional", ReadOnly, OneOfIgnoreCase(&["DISABLED", "DOWNGRADE", "UPGRADE", "BIDIRECTIONAL"]), Applied;
        /// Number of partitions of __consumer_offsets. Do not change it once the topic exists.
        offsets_topic_num_partitions: i32, "offsets.topic.num.partitions" = 50, ReadOnly, AtLeast(1), Applied;
        /// Replication factor of __consumer_offsets. A single node always uses 1. A cluster creates the topic only when
        /// it has this many brokers, and groups cannot work until then.
        offsets_topic_replication_factor: i16, "offsets.topic.replication.factor" = 3, ReadOnly, AtLeast(1), Applied;
        /// Segment size of __consumer_offsets, in bytes.
        offsets_topic_segment_bytes: i32, "offsets.topic.segment.bytes" = 104857600, ReadOnly, AtLeast(1), Applied;
        /// How long committed offsets are kept after a group has become empty, in minutes.
        offsets_retention_minutes: i32, "offsets.retention.minutes" = 10080, ReadOnly, AtLeast(1), Applied;
        /// Interval between checks for expired offsets, in ms.
        offsets_retention_check_interval_ms: i64, "offsets.retention.check.interval.ms" = 600000, ReadOnly, AtLeast(1), Applied;
        /// Maximum size of the metadata string that a client commits with an offset, in bytes.
        offset_metadata_max_bytes: i32, "offset.metadata.max.bytes" = 4096, ReadOnly, Any, Applied;
        /// How long an offset commit waits for replication, in ms.
        offsets_commit_timeout_ms: i32, "offsets.commit.timeout.ms" = 5000, ReadOnly, AtLeast(1), Applied;
        /// Maximum memory for the members of all groups, with their subscriptions, topologies and assignments, in
        /// bytes. The broker refuses new groups when 75 % of this memory is in use.
        ottla_group_members_memory_bytes: i64, "ottla.group.members.memory.bytes" = 536870912, ReadOnly, AtLeast(1_048_576), Applied;
        /// Maximum memory for all groups, their committed offsets and the progress of share groups, in bytes. The
        /// broker refuses new groups when 75 % of this memory is in use.
        ottla_group_offsets_memory_bytes: i64, "ottla.group.offsets.memory.bytes" = 1073741824, ReadOnly, AtLeast(1_048_576), Applied;
        /// Compression of the batches in __consumer_offsets: 0 is none, 1 gzip, 2 snappy, 3 lz4 and 4 zstd.
        offsets_topic_compression_codec: i32, "offsets.topic.compression.codec" = 0, ReadOnly, Any, Applied;
    }
    without_field {
        /// Number of threads of the group coordinator. In Ottla, each partition of the coordinator is an asynchronous
        /// task and needs no thread of its own.
        Int "group.coordinator.threads" = 4, ReadOnly, AtLeast(1), NoEffect;
        /// Default heartbeat interval of streams group members, in ms.
        Int "group.streams.heartbeat.interval.ms" = 5000, ReadOnly, AtLeast(1), Applied;
        /// Minimum heartbeat interval of streams group members, in ms.
        Int "group.streams.min.heartbeat.interval.ms" = 5000, ReadOnly, AtLeast(1), Applied;
        /// Maximum heartbeat interval of streams group members, in ms.
        Int "group.streams.max.heartbeat.interval.ms" = 15000, ReadOnly, AtLeast(1), Applied;
        /// Default session timeout of streams group members, in ms.
        Int "group.streams.session.timeout.ms" = 45000, ReadOnly, AtLeast(1), Applied;
        /// Minimum session timeout of streams group members, in ms.
        Int "group.streams.min.session.timeout.ms" = 45000, ReadOnly, AtLeast(1), Applied;
        /// Maximum session timeout of streams group members, in ms.
        Int "group.streams.max.session.timeout.ms" = 60000, ReadOnly, AtLeast(1), Applied;
        /// Default number of standby replicas per task of a streams group.
        Int "group.streams.num.standby.replicas" = 0, ReadOnly, AtLeast(0), Applied;
        /// Maximum number of standby replicas that a streams group can be configured with.
        Int "group.streams.max.standby.replicas" = 2, ReadOnly, AtLeast(0), Applied;
        /// Batch size for loading offsets, in bytes.
        Int "offsets.load.buffer.size" = 5242880, ReadOnly, AtLeast(1), NoEffect;
        /// Minimum time between two assignments in a consumer group, in ms.
        Int "group.consumer.assignment.interval.ms" = 1000, ClusterWide, AtLeast(0), Applied;
        /// Minimum assignment interval that a consumer group can be configured with, in ms.
        Int "group.consumer.min.assignment.interval.ms" = 0, ReadOnly, AtLeast(0), Applied;
        /// Maximum assignment interval that a consumer group can be configured with, in ms.
        Int "group.consumer.max.assignment.interval.ms" = 15000, ReadOnly, AtLeast(0), Applied;
        /// Number of threads that compute assignments. Ottla's runtime always has one thread per core.
        Int "group.coordinator.background.threads" = 2, ReadOnly, AtLeast(1), NoEffect;
        /// Maximum size of the write buffer that a group coordinator keeps, in bytes.
        Int "group.coordinator.cached.buffer.max.bytes" = 1048588, ClusterWide, AtLeast(524_288), NoEffect;
        /// Minimum time between two assignments in a streams group, in ms.
        Int "group.streams.assignment.interval.ms" = 1000, ClusterWide, AtLeast(0), Applied;
        /// Minimum assignment interval that a streams group can be configured with, in ms.
        Int "group.streams.min.assignment.interval.ms" = 0, ReadOnly, AtLeast(0), Applied;
        /// Maximum assignment interval that a streams group can be configured with, in ms.
        Int "group.streams.max.assignment.interval.ms" = 15000, ReadOnly, AtLeast(0), Applied;
        /// How long an empty streams group waits for more members before its first rebalance, in ms.
        Int "group.streams.initial.rebalance.delay.ms" = 3000, ReadOnly, AtLeast(0), Applied;
        /// Default interval at which streams group members report their task offsets, in ms.
        Int "group.streams.task.offset.interval.ms" = 60000, ReadOnly, AtLeast(1), Applied;
        /// Minimum task offset interval that a streams group can be configured with, in ms.
        Int "group.streams.min.task.offset.interval.ms" = 15000, ReadOnly, AtLeast(1), Applied;
        /// Default lag up to which a warm-up task of a streams group counts as caught up, in offsets.
        Long "group.streams.acceptable.recovery.lag" = 10000, ReadOnly, AtLeast(0), Applied;
        /// Default for the maximum number of warm-up tasks in a streams group. Apache Kafka 4.4 has the default 2, but never
        /// assigns a warm-up task.
        Int "group.streams.num.warmup.replicas" = 0, ReadOnly, AtLeast(0), Applied;
        /// Maximum number of warm-up tasks that a streams group can be configured with.
        Int "group.streams.max.warmup.replicas" = 20, ReadOnly, AtLeast(0), Applied;
        /// Task assignors for streams groups.
        List "group.streams.assignors" = "sticky", ReadOnly, EachOf(&["sticky"]), NoEffect;
        /// Client tags that all members of a streams group should have. The broker reports members that lack them. The
        /// tags do not affect the assignment.
        List "group.streams.rack.aware.assignment.tags" = "", ReadOnly, Any, Applied;
    }
}
