//! Tiered storage.

use super::key::config_keys;

config_keys! {
    /// Tiered storage.
    pub struct TieringSettings, keys KEYS {
        /// Whether topics can use tiered storage. Setting ottla.remote.storage.url also enables tiered storage.
        remote_log_storage_system_enable: bool, "remote.log.storage.system.enable" = false, ReadOnly, Any, Applied;
        /// Maximum size of the local cache of remote segments, in bytes. The broker sends remote records to consumers
        /// from this cache.
        ottla_remote_cache_bytes: i64, "ottla.remote.cache.bytes" = 1073741824, ReadOnly, AtLeast(16_777_216), Applied;
        /// Directory for the remote segment cache; it must exist. Cache files are anonymous, so they do not appear in a
        /// listing. Defaults to the first data directory.
        ottla_remote_cache_dir: Option<String>, "ottla.remote.cache.dir" = null, ReadOnly, Any, Applied;
        /// How long the broker keeps the objects of a deleted or expired remote segment, in ms. Backups refer to these
        /// objects, so a backup stays complete for at least that time. 0 deletes them at once.
        ottla_remote_delete_delay_ms: i64, "ottla.remote.delete.delay.ms" = 604800000, ReadOnly, AtLeast(0), Applied;
        /// Interval between checks for segments to copy to remote storage, and for remote and local segments to delete,
        /// in ms.
        remote_log_manager_task_interval_ms: i64, "remote.log.manager.task.interval.ms" = 30000, ReadOnly, AtLeast(1), Applied;
        /// Maximum number of queued lookups of an offset by timestamp in remote storage.
        remote_log_reader_max_pending_tasks: i32, "remote.log.reader.max.pending.tasks" = 100, ReadOnly, AtLeast(1), Applied;
    }
    without_field {
        /// Object storage for the old segments of tiered topics: `s3://BUCKET`, `s3://BUCKET/FOLDER` or
        /// `file:///DIRECTORY`.
        String "ottla.remote.storage.url" = null, ReadOnly, Any, Applied;
        /// Java class of the remote storage manager. Ottla has a built-in equivalent of Aiven's
        /// `io.aiven.kafka.tieredstorage.RemoteStorageManager`. With any other class, tiered topics are offline.
        String "remote.log.storage.manager.class.name" = null, ReadOnly, NonEmpty, Applied;
        /// Class path of the remote storage manager.
        String "remote.log.storage.manager.class.path" = null, ReadOnly, Any, NoEffect;
        /// Prefix of the remote storage manager's configs.
        String "remote.log.storage.manager.impl.prefix" = "rsm.config.", ReadOnly, NonEmpty, Applied;
        /// Java class of the remote log metadata manager. With any class other than the default, tiered topics are
        /// offline.
        String "remote.log.metadata.manager.class.name" = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager", ReadOnly, NonEmpty, Applied;
        /// Class path of the remote log metadata manager.
        String "remote.log.metadata.manager.class.path" = null, ReadOnly, Any, NoEffect;
        /// Prefix of the remote log metadata manager's configs.
        String "remote.log.metadata.manager.impl.prefix" = "rlmm.config.", ReadOnly, NonEmpty, Applied;
        /// Listener that the remote log metadata manager connects to.
        String "remote.log.metadata.manager.listener.name" = null, ReadOnly, NonEmpty, NoEffect;
        /// Maximum size of custom metadata per remote segment, in bytes.
        Int "remote.log.metadata.custom.metadata.max.bytes" = 128, ReadOnly, AtLeast(0), NoEffect;
        /// Maximum disk space for cached indexes of remote segments, in bytes.
        Long "remote.log.index.file.cache.total.size.bytes" = 1073741824, ClusterWide, AtLeast(1), NoEffect;
        /// Default of the topic config remote.copy.lag.bytes: how many bytes of newer segments must follow a segment
        /// before the broker copies it to remote storage.
        Long "log.remote.copy.lag.bytes" = "-1", ClusterWide, AtLeast(-1), Applied;
        /// Default of the topic config remote.copy.lag.ms: how old a segment must be before the broker copies it to
        /// remote storage, in ms.
        Long "log.remote.copy.lag.ms" = 0, ClusterWide, AtLeast(-1), Applied;
        /// Number of threads for tiered storage tasks.
        Int "remote.log.manager.thread.pool.size" = 2, ReadOnly, AtLeast(1), NoEffect;
        /// Number of threads that copy segments to remote storage.
        Int "remote.log.manager.copier.thread.pool.size" = 10, ClusterWide, AtLeast(1), NoEffect;
        /// Number of threads that delete expired remote segments.
        Int "remote.log.manager.expiration.thread.pool.size" = 10, ClusterWide, AtLeast(1), NoEffect;
        /// Maximum rate for copying segments to remote storage, in bytes per second.
        Long "remote.log.manager.copy.max.bytes.per.second" = 9223372036854775807, ClusterWide, AtLeast(1), Applied;
        /// Number of samples for the copy quota.
        Int "remote.log.manager.copy.quota.window.num" = 11, ReadOnly, AtLeast(1), NoEffect;
        /// Length of a sample for the copy quota, in seconds.
        Int "remote.log.manager.copy.quota.window.size.seconds" = 1, ReadOnly, AtLeast(1), NoEffect;
        /// Maximum rate for reading from remote storage, in bytes per second.
        Long "remote.log.manager.fetch.max.bytes.per.second" = 9223372036854775807, ClusterWide, AtLeast(1), Applied;
        /// Number of samples for the fetch quota.
        Int "remote.log.manager.fetch.quota.window.num" = 11, ReadOnly, AtLeast(1), NoEffect;
        /// Length of a sample for the fetch quota, in seconds.
        Int "remote.log.manager.fetch.quota.window.size.seconds" = 1, ReadOnly, AtLeast(1), NoEffect;
        /// Maximum number of threads that read from remote storage. A change takes effect at the next restart.
        Int "remote.log.reader.threads" = 10, ClusterWide, AtLeast(1), Applied;
        /// How long a Fetch request may wait for records from remote storage, in ms. If the request itself allows a
        /// longer wait, the longer time applies.
        Int "remote.fetch.max.wait.ms" = 500, ClusterWide, AtLeast(1), Applied;
        /// Maximum time that a lookup of an offset by timestamp waits for remote storage, in ms.
        Long "remote.list.offsets.request.timeout.ms" = 30000, ClusterWide, AtLeast(1), Applied;
        /// Number of threads for follower tasks of tiered topics.
        Int "remote.log.manager.follower.thread.pool.size" = 2, ClusterWide, AtLeast(1), NoEffect;
    }
}
