//! Transactions and their state.

use super::key::config_keys;

config_keys! {
    /// Transactions and their state.
    pub struct TransactionSettings, keys KEYS {
        /// Number of partitions of __transaction_state. Do not change it once the topic exists.
        transaction_state_log_num_partitions: i32, "transaction.state.log.num.partitions" = 50, ReadOnly, AtLeast(1), Applied;
        /// Replication factor of __transaction_state. A single node always uses 1. A cluster creates the topic only
        /// when it has this many brokers, and transactions cannot work until then.
        transaction_state_log_replication_factor: i16, "transaction.state.log.replication.factor" = 3, ReadOnly, AtLeast(1), Applied;
        /// Value of min.insync.replicas for __transaction_state. If a partition has fewer replicas than this, all its
        /// replicas must be in sync.
        transaction_state_log_min_isr: i32, "transaction.state.log.min.isr" = 2, ReadOnly, AtLeast(1), Applied;
        /// Segment size of __transaction_state, in bytes.
        transaction_state_log_segment_bytes: i32, "transaction.state.log.segment.bytes" = 104857600, ReadOnly, AtLeast(1), Applied;
        /// Maximum transaction timeout that a producer can request, in ms.
        transaction_max_timeout_ms: i32, "transaction.max.timeout.ms" = 900000, ReadOnly, AtLeast(1), Applied;
        /// How long an inactive transactional id is kept, in ms.
        transactional_id_expiration_ms: i32, "transactional.id.expiration.ms" = 604800000, ReadOnly, AtLeast(1), Applied;
        /// Interval between checks for timed-out transactions, in ms. Ottla aborts a transaction as soon as it times out.
        transaction_abort_timed_out_transaction_cleanup_interval_ms: i32, "transaction.abort.timed.out.transaction.cleanup.interval.ms" = 10000, ReadOnly, AtLeast(1), NoEffect;
        /// Interval between checks for expired transactional ids, in ms.
        transaction_remove_expired_transaction_cleanup_interval_ms: i32, "transaction.remove.expired.transaction.cleanup.interval.ms" = 3600000, ReadOnly, AtLeast(1), Applied;
        /// Whether the broker asks the transaction coordinator if a transaction is open, before it appends records of
        /// that transaction to a partition.
        transaction_partition_verification_enable: bool, "transaction.partition.verification.enable" = true, ClusterWide, Any, Applied;
        /// Maximum memory for transactions, in bytes. Transactional ids may use 75 % of it. The lists of partitions in
        /// open transactions may use the other 25 %.
        ottla_transactions_memory_bytes: i64, "ottla.transactions.memory.bytes" = 1073741824, ReadOnly, AtLeast(1_048_576), Applied;
        /// Maximum memory for the state of idempotent producers, in bytes. A producer has one entry in each partition
        /// that it has written to.
        ottla_producer_ids_memory_bytes: i64, "ottla.producer.ids.memory.bytes" = "2147483648", ReadOnly, AtLeast(1_048_576), Applied;
    }
    without_field {
        /// Batch size for loading transactions, in bytes.
        Int "transaction.state.log.load.buffer.size" = 5242880, ReadOnly, AtLeast(1), NoEffect;
        /// Whether producers can use two-phase commit with an external transaction coordinator (KIP-939). That needs
        /// version 6 of InitProducerId, which Apache Kafka 4.4 has not released and Ottla does not serve.
        Boolean "transaction.two.phase.commit.enable" = false, ReadOnly, Any, NoEffect;
    }
}
