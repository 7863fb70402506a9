//! Quota windows, and configs of Java metrics, which have no effect.

use super::key::config_keys;

config_keys! {
    /// Quota windows, and configs of Java metrics, which have no effect.
    pub struct QuotaSettings, keys KEYS {
        /// Number of samples for client quotas.
        quota_window_num: i32, "quota.window.num" = 11, ReadOnly, AtLeast(1), Applied;
        /// Length of a sample for client quotas, in seconds.
        quota_window_size_seconds: i32, "quota.window.size.seconds" = 1, ReadOnly, AtLeast(1), Applied;
        /// Number of samples for controller mutation quotas.
        controller_quota_window_num: i32, "controller.quota.window.num" = 11, ReadOnly, AtLeast(1), Applied;
        /// Length of a sample for controller mutation quotas, in seconds.
        controller_quota_window_size_seconds: i32, "controller.quota.window.size.seconds" = 1, ReadOnly, AtLeast(1), Applied;
        /// Number of samples for replication quotas.
        replication_quota_window_num: i32, "replication.quota.window.num" = 11, ReadOnly, AtLeast(1), Applied;
        /// Length of a sample for replication quotas, in seconds.
        replication_quota_window_size_seconds: i32, "replication.quota.window.size.seconds" = 1, ReadOnly, AtLeast(1), Applied;
        /// Maximum size of a client metrics push (KIP-714), both compressed and decompressed, in bytes.
        telemetry_max_bytes: i32, "telemetry.max.bytes" = 1048576, ReadOnly, AtLeast(1), Applied;
    }
    without_field {
        /// Maximum rate at which this broker sends records of throttled replicas
        /// (`leader.replication.throttled.replicas`), in bytes per second. It can only be set dynamically.
        Long "leader.replication.throttled.rate" = 9223372036854775807, ClusterWide, AtLeast(0), Applied;
        /// Maximum rate at which this broker fetches records for throttled replicas
        /// (`follower.replication.throttled.replicas`), in bytes per second. It can only be set dynamically.
        Long "follower.replication.throttled.rate" = 9223372036854775807, ClusterWide, AtLeast(0), Applied;
        /// Maximum rate at which this broker copies partitions to other data directories, in bytes per second. It can
        /// only be set dynamically.
        Long "replica.alter.log.dirs.io.max.bytes.per.second" = 9223372036854775807, ClusterWide, AtLeast(0), Applied;
        /// Number of samples for quotas on moves between data directories.
        Int "alter.log.dirs.replication.quota.window.num" = 11, ReadOnly, AtLeast(1), NoEffect;
        /// Length of a sample for quotas on moves between data directories, in seconds.
        Int "alter.log.dirs.replication.quota.window.size.seconds" = 1, ReadOnly, AtLeast(1), NoEffect;
        /// Java class that determines quotas.
        Class "client.quota.callback.class" = null, ReadOnly, Any, Unsafe("quotas are set per user, client id and IP with kafka-configs");
        /// Java classes that report metrics.
        List "metric.reporters" = "", ClusterWide, Any, Unsupported("scrape /metrics on ottla.http.listener instead");
        /// Java classes that report metrics.
        List "kafka.metrics.reporters" = "", ReadOnly, Any, Unsupported("scrape /metrics on ottla.http.listener instead");
        /// Polling interval of Java metric reporters, in seconds.
        Int "kafka.metrics.polling.interval.secs" = 10, ReadOnly, AtLeast(1), NoEffect;
        /// Number of samples in Java metrics.
        Int "metrics.num.samples" = 2, ReadOnly, AtLeast(1), NoEffect;
        /// Recording level of Java metrics.
        String "metrics.recording.level" = "INFO", ReadOnly, Any, NoEffect;
        /// Length of a sample in Java metrics, in ms.
        Long "metrics.sample.window.ms" = 30000, ReadOnly, AtLeast(1), NoEffect;
    }
}

/// Broker configs that only take effect if they are set dynamically (`QuotaConfig.brokerQuotaConfigs`). As in Apache
/// Kafka, they are described only where they are set.
pub const DYNAMIC_ONLY_KEYS: [&str; 3] = [
    "follower.replication.throttled.rate",
    "leader.replication.throttled.rate",
    "replica.alter.log.dirs.io.max.bytes.per.second",
];
