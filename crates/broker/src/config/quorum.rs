//! The metadata quorum and the metadata log.

use super::key::config_keys;

config_keys! {
    /// The metadata quorum and the metadata log.
    pub struct QuorumSettings, keys KEYS {
        /// Comma-separated `id@host:port` of the controllers. A node with the role controller founds a quorum with the others,
        /// or joins theirs; empty means only this node.
        controller_quorum_voters: Vec<String>, "controller.quorum.voters" = "", ReadOnly, Any, Applied;
        /// Comma-separated `host:port` of controllers whose cluster this node joins with process.roles=broker. A controller
        /// without other voters may name only itself.
        controller_quorum_bootstrap_servers: Vec<String>, "controller.quorum.bootstrap.servers" = "", ReadOnly, Any, Applied;
        /// Names of the controller listeners.
        controller_listener_names: Option<Vec<String>>, "controller.listener.names" = null, ReadOnly, Any, Applied;
        /// Directory of the metadata log; by default the first of log.dirs.
        metadata_log_dir: Option<String>, "metadata.log.dir" = null, ReadOnly, Any, Applied;
        /// Bytes of metadata records after which a snapshot is created.
        metadata_log_max_record_bytes_between_snapshots: i64, "metadata.log.max.record.bytes.between.snapshots" = 20971520, ReadOnly, AtLeast(1), Applied;
        /// Maximum time between two metadata snapshots, ms; 0 disables them.
        metadata_log_max_snapshot_interval_ms: i64, "metadata.log.max.snapshot.interval.ms" = 3600000, ReadOnly, AtLeast(0), Applied;
        /// Maximum segment size of the metadata log, bytes.
        metadata_log_segment_bytes: i32, "metadata.log.segment.bytes" = 1073741824, ReadOnly, AtLeast(8_388_608), Applied;
        /// Age at which a new segment of the metadata log is rolled, ms.
        metadata_log_segment_ms: i64, "metadata.log.segment.ms" = 604800000, ReadOnly, Any, Applied;
        /// Maximum size of metadata log and snapshots before old ones are deleted, bytes.
        metadata_max_retention_bytes: i64, "metadata.max.retention.bytes" = 104857600, ReadOnly, Any, Applied;
        /// Retention time of metadata segments and snapshots, ms.
        metadata_max_retention_ms: i64, "metadata.max.retention.ms" = 604800000, ReadOnly, Any, Applied;
        /// How long a broker waits for an answer from the metadata quorum before it asks another controller, ms.
        controller_quorum_request_timeout_ms: i32, "controller.quorum.request.timeout.ms" = 2000, ReadOnly, AtLeast(0), Applied;
        /// Interval between broker heartbeats to the controller, ms.
        broker_heartbeat_interval_ms: i32, "broker.heartbeat.interval.ms" = 2000, ReadOnly, Any, Applied;
        /// Time without heartbeats after which the controllers fence a broker, ms; set it to the same value everywhere.
        /// Unless it is set, Ottla's controllers fence Ottla's brokers sooner when they have evidence of a failure.
        broker_session_timeout_ms: i32, "broker.session.timeout.ms" = 9000, ReadOnly, Any, Applied;
        /// Maximum size of a fetch from the metadata log, bytes.
        controller_quorum_fetch_max_bytes: i32, "controller.quorum.fetch.max.bytes" = 1048576, ReadOnly, AtLeast(1), Applied;
        /// Maximum size of a fetch from a metadata snapshot, bytes.
        controller_quorum_fetch_snapshot_max_bytes: i32, "controller.quorum.fetch.snapshot.max.bytes" = 1048576, ReadOnly, AtLeast(1), Applied;
        /// Maximum memory for the topics, partitions, configs, quotas, ACLs, users and tokens of which this node is the
        /// controller, bytes. New topics and partitions are refused from three quarters of it on.
        ottla_metadata_memory_bytes: i64, "ottla.metadata.memory.bytes" = "4294967296", ReadOnly, AtLeast(1_048_576), Applied;
    }
    without_field {
        /// Timeout for an election, ms.
        Int "controller.quorum.election.timeout.ms" = 1000, ReadOnly, AtLeast(0), NoEffect;
        /// How long a voter goes without hearing from the leader before it starts an election, ms. A leader resigns after 1.5
        /// times this without a majority. Unless this key is set, a leader whose process is gone is replaced at once.
        Int "controller.quorum.fetch.timeout.ms" = 2000, ReadOnly, AtLeast(0), Applied;
        /// Maximum backoff between two elections, ms.
        Int "controller.quorum.election.backoff.max.ms" = 1000, ReadOnly, AtLeast(0), NoEffect;
        /// How long the leader batches metadata writes before it appends them, ms.
        Int "controller.quorum.append.linger.ms" = 25, ReadOnly, AtLeast(0), NoEffect;
        /// Backoff before a quorum request is retried, ms.
        Int "controller.quorum.retry.backoff.ms" = 20, ReadOnly, AtLeast(0), NoEffect;
        /// Interval at which the idle controller of a cluster writes no-op records, ms; 0 disables them.
        Int "metadata.max.idle.interval.ms" = 500, ReadOnly, AtLeast(0), Applied;
        /// Whether a node with both roles is a voter although controller.quorum.voters has no other. It then opens its
        /// controller listeners for other brokers, and is a quorum of one.
        Boolean "ottla.controller.listener.enable" = false, ReadOnly, Any, Applied;
        /// Whether a controller joins a dynamic quorum automatically.
        Boolean "controller.quorum.auto.join.enable" = false, ReadOnly, Any, NoEffect;
    }
}
