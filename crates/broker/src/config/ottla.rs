//! Keys that Apache Kafka does not have. Their names begin with `ottla.` or `metrics.topic.`.

use super::key::config_keys;
use super::value::Password;

config_keys! {
    /// Keys that Apache Kafka does not have.
    pub struct OttlaSettings, keys KEYS {
        /// Address of the HTTP listener for the status page, metrics and health, as `host:port`. Without a host it
        /// listens on all addresses; empty disables it. With `https://` before it, it uses TLS and the `ssl.*` keys.
        ottla_http_listener: String, "ottla.http.listener" = "127.0.0.1:9404", ReadOnly, Any, Applied;
        /// User for the login of the HTTP listener; `ottla` if only a password is set.
        ottla_http_username: Option<String>, "ottla.http.username" = null, ReadOnly, NonEmpty, Applied;
        /// Password for the login of the HTTP listener. Without one, everybody who can connect sees its pages.
        ottla_http_password: Option<Password>, "ottla.http.password" = null, ReadOnly, Any, Applied;
        /// Whether the status page can show records. It does so without a login only on loopback, and only if the broker
        /// neither authenticates nor authorizes its clients.
        ottla_http_records_enable: bool, "ottla.http.records.enable" = true, ReadOnly, Any, Applied;
        /// Cluster id for new data directories; generated if empty. Data directories with another cluster id are
        /// rejected.
        ottla_cluster_id: String, "ottla.cluster.id" = "", ReadOnly, Any, Applied;
        /// Whether a replication factor above the number of brokers is lowered instead of rejected.
        ottla_replication_factor_clamp: bool, "ottla.replication.factor.clamp" = false, ReadOnly, Any, Applied;
        /// Maximum size of a batch after decompression, bytes. By default 100 MiB or 64 times the compressed size,
        /// whichever is larger.
        ottla_max_decompressed_message_bytes: Option<i32>, "ottla.max.decompressed.message.bytes" = null, ReadOnly, AtLeast(1_024), Applied;
        /// Maximum memory for all requests above 64 KiB while they are received and handled, bytes. A single request
        /// may exceed it if no request could complete otherwise. Slow requests may use half of it: if they use more
        /// while others wait, the connections of the slowest are closed.
        ottla_receive_memory_bytes: i64, "ottla.receive.memory.bytes" = 268435456, ReadOnly, AtLeast(1_048_576), Applied;
        /// Maximum time for receiving the next 64 KiB, or the rest, of a request; after that the connection is closed,
        /// ms.
        ottla_receive_stall_ms: i64, "ottla.receive.stall.ms" = 60000, ReadOnly, AtLeast(1), Applied;
        /// Maximum time for the TLS handshake and the authentication of a new connection, ms.
        ottla_handshake_timeout_ms: i64, "ottla.handshake.timeout.ms" = 10000, ReadOnly, AtLeast(1), Applied;
        /// Maximum number of connections that have not authenticated yet, and at most half of max.connections. A new
        /// connection closes the oldest of them.
        ottla_handshake_max_connections: i32, "ottla.handshake.max.connections" = 1000, ReadOnly, AtLeast(1), Applied;
        /// Threads that read cold segments, so that runtime threads do not block on disk I/O.
        ottla_io_threads: i32, "ottla.io.threads" = 4, ReadOnly, Between(1, 512), Applied;
        /// Whether records are flushed to disk before acks=all is acknowledged, and offset commits too. Otherwise they
        /// are only in the page cache, as in Apache Kafka. In a cluster, followers flush before they acknowledge, too.
        ottla_flush_on_acks_all: bool, "ottla.flush.on.acks.all" = true, ReadOnly, Any, Applied;
        /// Disk space that producers cannot use, bytes. It is reserved for committed offsets, metadata, compaction and
        /// deletions when the disk is full. At most a twentieth of the file system is reserved.
        ottla_disk_reserve_bytes: i64, "ottla.disk.reserve.bytes" = 268435456, ReadOnly, AtLeast(0), Applied;
        /// How long a deleted topic is kept in the trash, from where it can be brought back with id, configs, records
        /// and committed offsets, ms; 0 deletes it at once. If the disk runs short, the trash is emptied first.
        ottla_topic_trash_retention_ms: i64, "ottla.topic.trash.retention.ms" = 0, ReadOnly, AtLeast(0), Applied;
        /// Size of the journal in each data directory, bytes, and at most a twentieth of its file system. One write to it
        /// makes all waiting partitions durable. Below 65536 there is none, and each partition is flushed on its own.
        ottla_journal_bytes: i64, "ottla.journal.bytes" = 134217728, ReadOnly, AtLeast(0), Applied;
        /// Threads that write the journals and flush partitions for producers with acks=all.
        ottla_flush_threads: i32, "ottla.flush.threads" = 8, ReadOnly, Between(1, 512), Applied;
        /// Maximum duration of a controlled shutdown, ms. After that the remaining work is aborted.
        ottla_shutdown_timeout_ms: i64, "ottla.shutdown.timeout.ms" = 30000, ReadOnly, AtLeast(0), Applied;
        /// Whether clients can push their own metrics to the broker (KIP-714), which then appear on `/metrics`.
        ottla_client_metrics_enable: bool, "ottla.client.metrics.enable" = false, ReadOnly, Any, Applied;
        /// Maximum number of topics with their own metric series; the others are combined as `__other__`.
        metrics_topic_series_max: i32, "metrics.topic.series.max" = 2000, ReadOnly, AtLeast(0), Applied;
        /// Log format on standard error: `text` or `json`.
        ottla_log_format: String, "ottla.log.format" = "text", ReadOnly, OneOf(&["text", "json"]), Applied;
        /// Log level, or filter directives such as `info,ottla_broker::network=debug`. RUST_LOG takes precedence.
        ottla_log_level: String, "ottla.log.level" = "info", ReadOnly, NonEmpty, Applied;
    }
}
