//! The metadata quorum and the metadata log.

use super::key::config_keys;

config_keys! {
    /// The metadata quorum and the metadata log.
    pub struct QuorumSettings, keys KEYS {
        /// The controllers, as a comma-separated list of `id@host:port`. A node with the role `controller` forms a new
        /// quorum with the other nodes in the list, or joins the quorum that they already have. If the list is empty,
        /// such a node is the only controller.
        controller_quorum_voters: Vec<String>, "controller.quorum.voters" = "", ReadOnly, Any, Applied;
        /// Controllers of the cluster that a node with process.roles=broker joins, as a comma-separated list of
        /// `host:port`. A node with the role `controller` may name other nodes here only if controller.quorum.voters
        /// lists the voters.
        controller_quorum_bootstrap_servers: Vec<String>, "controller.quorum.bootstrap.servers" = "", ReadOnly, Any, Applied;
        /// Names of the controller listeners; CONTROLLER if it is not set and controller.quorum.voters lists several nodes.
        controller_listener_names: Option<Vec<String>>, "controller.listener.names" = null, ReadOnly, Any, Applied;
        /// Directory of the metadata log. The default is the first directory in log.dirs.
        metadata_log_dir: Option<String>, "metadata.log.dir" = null, ReadOnly, Any, Applied;
        /// Bytes of metadata records after which a snapshot is created.
        metadata_log_max_record_bytes_between_snapshots: i64, "metadata.log.max.record.bytes.between.snapshots" = 20971520, ReadOnly, AtLeast(1), Applied;
        /// Maximum time between two metadata snapshots, in ms. With 0, the node creates no time-based
        /// snapshot.
        metadata_log_max_snapshot_interval_ms: i64, "metadata.log.max.snapshot.interval.ms" = 3600000, ReadOnly, AtLeast(0), Applied;
        /// Maximum segment size of the metadata log, in bytes.
        metadata_log_segment_bytes: i32, "metadata.log.segment.bytes" = 1073741824, ReadOnly, AtLeast(8_388_608), Applied;
        /// Age at which a new segment of the metadata log is rolled, in ms.
        metadata_log_segment_ms: i64, "metadata.log.segment.ms" = 604800000, ReadOnly, Any, Applied;
        /// Total size of the metadata log and its snapshots above which the node deletes old segments and snapshots, in
        /// bytes.
        metadata_max_retention_bytes: i64, "metadata.max.retention.bytes" = 104857600, ReadOnly, Any, Applied;
        /// Retention time of metadata segments and snapshots, in ms.
        metadata_max_retention_ms: i64, "metadata.max.retention.ms" = 604800000, ReadOnly, Any, Applied;
        /// How long a broker waits for an answer from the metadata quorum before it asks another controller, in ms.
        controller_quorum_request_timeout_ms: i32, "controller.quorum.request.timeout.ms" = 2000, ReadOnly, AtLeast(0), Applied;
        /// Interval between broker heartbeats to the controller, in ms.
        broker_heartbeat_interval_ms: i32, "broker.heartbeat.interval.ms" = 2000, ReadOnly, Any, Applied;
        /// Time without heartbeats after which the controllers fence a broker, in ms. Use the same value on all nodes.
        /// If unset, Ottla's controllers fail over sooner: they fence an Ottla broker when its connection closes or
        /// after 3 seconds of silence.
        broker_session_timeout_ms: i32, "broker.session.timeout.ms" = 9000, ReadOnly, Any, Applied;
        /// Maximum size of a fetch from the metadata log, in bytes.
        controller_quorum_fetch_max_bytes: i32, "controller.quorum.fetch.max.bytes" = 1048576, ReadOnly, AtLeast(1), Applied;
        /// Maximum size of a fetch from a metadata snapshot, in bytes.
        controller_quorum_fetch_snapshot_max_bytes: i32, "controller.quorum.fetch.snapshot.max.bytes" = 1048576, ReadOnly, AtLeast(1), Applied;
        /// Maximum memory for topics, partitions, configs, quotas, ACLs, users and delegation tokens, in bytes. The
        /// limit applies on the node that is the controller. That node refuses new topics and partitions when 75 % of
        /// this memory is in use.
        ottla_metadata_memory_bytes: i64, "ottla.metadata.memory.bytes" = "4294967296", ReadOnly, AtLeast(1_048_576), Applied;
        /// How long a voter waits to hear from the leader before it starts an election, in ms. A leader resigns if it
        /// has not heard from a majority of the voters for 1.5 times this long. If this key is not set and the leader's
        /// process ends, the voters elect a new leader without waiting for the timeout.
        controller_quorum_fetch_timeout_ms: i32, "controller.quorum.fetch.timeout.ms" = 2000, ReadOnly, AtLeast(0), Applied;
        /// Interval at which the controller of a cluster writes no-op records while it is idle, in ms. With 0 it writes
        /// none.
        metadata_max_idle_interval_ms: i32, "metadata.max.idle.interval.ms" = 500, ReadOnly, AtLeast(0), Applied;
        /// Whether a node with both roles runs as a quorum of one voter when controller.quorum.voters lists no other
        /// node. The node then opens its controller listeners, so that other brokers can join. Otherwise it runs as a
        /// single node. If the key is not set, a new node enables it when it has a controller listener and its settings
        /// ask for more than one replica.
        ottla_controller_listener_enable: bool, "ottla.controller.listener.enable" = false, ReadOnly, Any, Applied;
        /// Whether voters started on the directories of Apache Kafka's controllers take over that cluster, in a
        /// migration. They do so only once all of those controllers have been replaced. Afterwards the key has no
        /// effect.
        ottla_metadata_import_enable: bool, "ottla.metadata.import.enable" = false, ReadOnly, Any, Applied;
    }
    without_field {
        /// Timeout for an election, in ms.
        Int "controller.quorum.election.timeout.ms" = 1000, ReadOnly, AtLeast(0), NoEffect;
        /// Maximum backoff between two elections, in ms.
        Int "controller.quorum.election.backoff.max.ms" = 1000, ReadOnly, AtLeast(0), NoEffect;
        /// How long the leader batches metadata writes before it appends them, in ms.
        Int "controller.quorum.append.linger.ms" = 25, ReadOnly, AtLeast(0), NoEffect;
        /// Backoff before a quorum request is retried, in ms.
        Int "controller.quorum.retry.backoff.ms" = 20, ReadOnly, AtLeast(0), NoEffect;
        /// Whether a controller joins a dynamic quorum automatically.
        Boolean "controller.quorum.auto.join.enable" = false, ReadOnly, Any, NoEffect;
    }
}
