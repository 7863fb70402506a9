//! Partition logs: directories, segments, retention and compaction.
//!
//! Most keys here have no field: they are defaults for topic configs and are read through `TopicConfig`.

use super::key::config_keys;

config_keys! {
    /// Partition logs: directories, segments, retention and compaction.
    pub struct LogSettings, keys KEYS {
        /// Comma-separated data directories. List several to use multiple disks (JBOD).
        log_dirs: Option<Vec<String>>, "log.dirs" = null, ReadOnly, Any, Applied;
        /// A single data directory. The broker ignores this key if log.dirs is set.
        log_dir: Vec<String>, "log.dir" = "./ottla-data", ReadOnly, Any, Applied;
        /// Number of logs per data directory that are loaded in parallel at startup.
        num_recovery_threads_per_data_dir: i32, "num.recovery.threads.per.data.dir" = 2, ClusterWide, AtLeast(1), Applied;
        /// Interval between checks for segments to delete, in ms.
        log_retention_check_interval_ms: i64, "log.retention.check.interval.ms" = 300000, ReadOnly, AtLeast(1), Applied;
        /// Interval between checks for logs that are due for a flush, in ms. If this key is not set, the broker checks
        /// once per second.
        log_flush_scheduler_interval_ms: i64, "log.flush.scheduler.interval.ms" = 9223372036854775807, ReadOnly, Any, Applied;
        /// Interval at which recovery points are checkpointed, in ms.
        log_flush_offset_checkpoint_interval_ms: i32, "log.flush.offset.checkpoint.interval.ms" = 60000, ReadOnly, AtLeast(0), Applied;
        /// Interval at which log start offsets are checkpointed, in ms.
        log_flush_start_offset_checkpoint_interval_ms: i32, "log.flush.start.offset.checkpoint.interval.ms" = 60000, ReadOnly, AtLeast(0), NoEffect;
        /// Whether the log cleaner runs. Without the cleaner, the broker compacts no topics.
        log_cleaner_enable: bool, "log.cleaner.enable" = true, ReadOnly, Any, Applied;
        /// Number of log cleaner threads, at most 64.
        log_cleaner_threads: i32, "log.cleaner.threads" = 1, ClusterWide, AtLeast(0), Applied;
        /// Memory for deduplication in all cleaner threads together, in bytes.
        log_cleaner_dedupe_buffer_size: i64, "log.cleaner.dedupe.buffer.size" = 134217728, ClusterWide, Any, Applied;
        /// Memory for I/O buffers in all cleaner threads together, in bytes.
        log_cleaner_io_buffer_size: i32, "log.cleaner.io.buffer.size" = 524288, ClusterWide, AtLeast(0), Applied;
        /// Maximum I/O rate of the log cleaner, in bytes per second.
        log_cleaner_io_max_bytes_per_second: f64, "log.cleaner.io.max.bytes.per.second" = "1.7976931348623157E308", ClusterWide, Any, Applied;
        /// Maximum load factor of the deduplication buffer.
        log_cleaner_io_buffer_load_factor: f64, "log.cleaner.io.buffer.load.factor" = "0.9", ClusterWide, Any, Applied;
        /// How long the log cleaner sleeps if there is nothing to clean, in ms.
        log_cleaner_backoff_ms: i64, "log.cleaner.backoff.ms" = 15000, ClusterWide, AtLeast(0), Applied;
        /// How long the state of an inactive producer is kept, in ms.
        producer_id_expiration_ms: i32, "producer.id.expiration.ms" = 86400000, ClusterWide, AtLeast(1), Applied;
        /// Delay between startup and the first retention check and checkpoint, in ms. If unset, a task with a shorter
        /// interval first runs after that interval.
        log_initial_task_delay_ms: i64, "log.initial.task.delay.ms" = 30000, ReadOnly, AtLeast(0), Applied;
        /// Interval between checks for producers that have been inactive for producer.id.expiration.ms, in ms.
        producer_id_expiration_check_interval_ms: i32, "producer.id.expiration.check.interval.ms" = 600000, ReadOnly, AtLeast(1), Applied;
    }
    without_field {
        /// How long a broker keeps running if a data directory has failed and the broker cannot report that to the
        /// controller, in ms.
        Long "log.dir.failure.timeout.ms" = 30000, ReadOnly, AtLeast(1), NoEffect;
        /// Maximum size of a segment, in bytes.
        Int "log.segment.bytes" = 1073741824, ClusterWide, AtLeast(1_048_576), Applied;
        /// Age of the active segment at which the broker rolls a new one, even if the active segment is not full, in
        /// ms.
        Long "log.roll.ms" = null, ClusterWide, Any, Applied, from [hours("log.roll.hours")];
        /// The same as log.roll.ms, in hours.
        Int "log.roll.hours" = 168, ReadOnly, AtLeast(1), Applied;
        /// Maximum random jitter subtracted from log.roll.ms, in ms, so that segments do not all roll at once.
        Long "log.roll.jitter.ms" = null, ClusterWide, Any, Applied, from [hours("log.roll.jitter.hours")];
        /// The same as log.roll.jitter.ms, in hours.
        Int "log.roll.jitter.hours" = 0, ReadOnly, AtLeast(0), Applied;
        /// Retention time of segments, in ms. -1 means no limit.
        Long "log.retention.ms" = null, ClusterWide, Any, Applied, from [minutes("log.retention.minutes"), hours("log.retention.hours")];
        /// The same as log.retention.ms, in minutes.
        Int "log.retention.minutes" = null, ReadOnly, Any, Applied;
        /// The same as log.retention.ms, in hours.
        Int "log.retention.hours" = 168, ReadOnly, Any, Applied;
        /// Size of a partition above which the broker deletes old segments, in bytes. -1 means no limit.
        Long "log.retention.bytes" = "-1", ClusterWide, Any, Applied;
        /// Whether old records are deleted (`delete`), compacted (`compact`), or both.
        List "log.cleanup.policy" = "delete", ClusterWide, EachOf(&["compact", "delete"]), Applied;
        /// Maximum size of an index file, in bytes.
        Int "log.index.size.max.bytes" = 10485760, ClusterWide, AtLeast(4), Applied;
        /// Bytes of records between two index entries.
        Int "log.index.interval.bytes" = 4096, ClusterWide, AtLeast(0), Applied;
        /// Whether new segment files are preallocated.
        Boolean "log.preallocate" = false, ClusterWide, Any, Applied;
        /// How long a deleted file is kept under another name before it is removed, in ms.
        Long "log.segment.delete.delay.ms" = 60000, ClusterWide, AtLeast(0), Applied;
        /// Number of records after which a log is flushed to disk (fsync).
        Long "log.flush.interval.messages" = 9223372036854775807, ClusterWide, AtLeast(1), Applied;
        /// Maximum time before a log is flushed to disk (fsync), in ms.
        Long "log.flush.interval.ms" = null, ClusterWide, Any, Applied, from [same("log.flush.scheduler.interval.ms")];
        /// Maximum size of a record batch, in bytes. For a compressed batch, the compressed size counts.
        Int "message.max.bytes" = 1048588, ClusterWide, AtLeast(0), Applied;
        /// Codec with which the broker stores batches. With `producer` each batch keeps the codec that its producer
        /// chose.
        String "compression.type" = "producer", ClusterWide, OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), Applied;
        /// Compression level for gzip, if compression.type is gzip.
        Int "compression.gzip.level" = "-1", ClusterWide, GzipLevel, Applied;
        /// Compression level for lz4, if compression.type is lz4.
        Int "compression.lz4.level" = 9, ClusterWide, Between(1, 17), Applied;
        /// Compression level for zstd, if compression.type is zstd.
        Int "compression.zstd.level" = 3, ClusterWide, Between(-131_072, 22), Applied;
        /// Whether the timestamp of a record is set by the producer (`CreateTime`) or by the broker (`LogAppendTime`).
        String "log.message.timestamp.type" = "CreateTime", ClusterWide, OneOf(&["CreateTime", "LogAppendTime"]), Applied;
        /// Maximum time that a producer's timestamp may be behind the broker's clock, in ms.
        Long "log.message.timestamp.before.max.ms" = 9223372036854775807, ClusterWide, AtLeast(0), Applied;
        /// Maximum time that a producer's timestamp may be ahead of the broker's clock, in ms.
        Long "log.message.timestamp.after.max.ms" = 3600000, ClusterWide, AtLeast(0), Applied;
        /// Minimum number of in-sync replicas for writes with acks=all. If no node of a cluster sets it, it is 2 once
        /// there are three brokers.
        Int "min.insync.replicas" = 1, ClusterWide, AtLeast(1), Applied;
        /// Maximum size of a record in a compressed batch after decompression, in bytes.
        Int "max.decompressed.message.bytes" = 2147483639, ClusterWide, Between(1, 2_147_483_639), Applied;
        /// Whether a replica outside of the ISR can become the leader when no in-sync replica is available. Such an
        /// election can lose records.
        Boolean "unclean.leader.election.enable" = false, ClusterWide, Any, Applied;
        /// How long the broker keeps the segments of a tiered topic on its own disk, in ms. -2 means the value of
        /// log.retention.ms.
        Long "log.local.retention.ms" = "-2", ClusterWide, AtLeast(-2), Applied;
        /// How much of a tiered partition the broker keeps on its own disk, in bytes. -2 means the value of
        /// log.retention.bytes.
        Long "log.local.retention.bytes" = "-2", ClusterWide, AtLeast(-2), Applied;
        /// Fraction of a log that must be dirty (not compacted yet) before the log cleaner compacts the log.
        Double "log.cleaner.min.cleanable.ratio" = "0.5", ClusterWide, Fraction(0.0, 1.0), Applied;
        /// How long tombstones are kept after cleaning, in ms.
        Long "log.cleaner.delete.retention.ms" = 86400000, ClusterWide, AtLeast(0), Applied;
        /// Minimum time that a record stays uncompacted, in ms.
        Long "log.cleaner.min.compaction.lag.ms" = 0, ClusterWide, AtLeast(0), Applied;
        /// Maximum time that a record stays uncompacted, in ms.
        Long "log.cleaner.max.compaction.lag.ms" = 9223372036854775807, ClusterWide, AtLeast(1), Applied;
    }
}
