//! Replication between brokers, and leader election.

use super::key::config_keys;

config_keys! {
    /// Replication between brokers, and leader election.
    pub struct ReplicationSettings, keys KEYS {
        /// Number of fetcher threads per source broker. If the key is not set, the broker uses one for every four cores,
        /// from 1 to 8.
        num_replica_fetchers: i32, "num.replica.fetchers" = 1, ClusterWide, AtLeast(1), Applied;
        /// Whether a new follower of a tiered topic starts after the last tiered offset.
        follower_fetch_last_tiered_offset_enable: bool, "follower.fetch.last.tiered.offset.enable" = false, ClusterWide, Any, Applied;
        /// Maximum bytes per partition in a follower fetch.
        replica_fetch_max_bytes: i32, "replica.fetch.max.bytes" = 1048576, ReadOnly, AtLeast(0), Applied;
        /// Maximum bytes in the response to a follower fetch.
        replica_fetch_response_max_bytes: i32, "replica.fetch.response.max.bytes" = 10485760, ReadOnly, AtLeast(0), Applied;
        /// Maximum wait time of a follower fetch, in ms.
        replica_fetch_wait_max_ms: i32, "replica.fetch.wait.max.ms" = 500, ReadOnly, Any, Applied;
        /// Minimum bytes in the response to a follower fetch.
        replica_fetch_min_bytes: i32, "replica.fetch.min.bytes" = 1, ReadOnly, Any, Applied;
        /// Follower backoff after a failed fetch, in ms. While a new leader has not yet learned of its election, the
        /// follower starts with a shorter backoff.
        replica_fetch_backoff_ms: i32, "replica.fetch.backoff.ms" = 1000, ReadOnly, AtLeast(0), Applied;
        /// Time after which a follower that has not caught up is removed from the ISR, in ms.
        replica_lag_time_max_ms: i64, "replica.lag.time.max.ms" = 30000, ReadOnly, Any, Applied;
        /// Socket timeout of follower fetches, in ms.
        replica_socket_timeout_ms: i32, "replica.socket.timeout.ms" = 30000, ReadOnly, Any, Applied;
        /// Java class that selects the replica a consumer fetches from (follower fetching). If unset, consumers fetch
        /// from the leader.
        replica_selector_class: Option<String>, "replica.selector.class" = null, ReadOnly, Any, BuiltIn("org.apache.kafka.common.replica.RackAwareReplicaSelector");
        /// Interval at which high watermarks are checkpointed, in ms.
        replica_high_watermark_checkpoint_interval_ms: i64, "replica.high.watermark.checkpoint.interval.ms" = 5000, ReadOnly, Any, Applied;
        /// Whether the controller of a cluster moves leadership back to the preferred replicas automatically.
        auto_leader_rebalance_enable: bool, "auto.leader.rebalance.enable" = true, ReadOnly, Any, Applied;
        /// Interval between checks for leader imbalance, in seconds.
        leader_imbalance_check_interval_seconds: i64, "leader.imbalance.check.interval.seconds" = 300, ReadOnly, AtLeast(1), Applied;
        /// Interval between checks for partitions without a leader whose topics allow an unclean election, in ms.
        unclean_leader_election_interval_ms: i64, "unclean.leader.election.interval.ms" = 300000, ReadOnly, AtLeast(1), Applied;
    }
    without_field {
        /// Number of threads that move replicas between data directories.
        Int "num.replica.alter.log.dirs.threads" = null, ReadOnly, Any, NoEffect;
        /// Receive buffer size of follower connections, in bytes.
        Int "replica.socket.receive.buffer.bytes" = 65536, ReadOnly, Any, NoEffect;
        /// Socket timeout of requests to the controller, in ms.
        Int "controller.socket.timeout.ms" = 30000, ReadOnly, Any, NoEffect;
        /// Initial backoff before a transaction is verified again, in ms.
        Int "add.partitions.to.txn.retry.backoff.ms" = 20, ReadOnly, AtLeast(1), NoEffect;
        /// Maximum backoff before a transaction is verified again, in ms.
        Int "add.partitions.to.txn.retry.backoff.max.ms" = 100, ReadOnly, AtLeast(0), NoEffect;
    }
}
