//! Tiered storage.

use super::key::config_keys;

config_keys! {
    /// Tiered storage.
    pub struct TieringSettings, keys KEYS {
        /// Whether topics can use tiered storage. ottla.remote.storage.url turns it on.
        remote_log_storage_system_enable: bool, "remote.log.storage.system.enable" = false, ReadOnly, Any, Applied;
    }
    without_field {
        /// Where tiered topics keep old segments: `s3://BUCKET`, `s3://BUCKET/FOLDER` or `file:///DIRECTORY`.
        String "ottla.remote.storage.url" = null, ReadOnly, Any, Applied;
        /// Maximum size of the cache from which remote segments are sent, bytes.
        Long "ottla.remote.cache.bytes" = 1073741824, ReadOnly, AtLeast(16_777_216), Applied;
        /// Existing directory for the unnamed files of that cache; by default the first data directory.
        String "ottla.remote.cache.dir" = null, ReadOnly, Any, Applied;
        /// How long the objects of deleted remote segments are kept, so that older backups can still read them, ms.
        Long "ottla.remote.delete.delay.ms" = 0, ReadOnly, AtLeast(0), Applied;
        /// Java class of the remote storage manager. Aiven's, `io.aiven.kafka.tieredstorage.RemoteStorageManager`, is
        /// built in; with another one, tiered topics are offline.
        String "remote.log.storage.manager.class.name" = null, ReadOnly, NonEmpty, Applied;
        /// Class path of the remote storage manager.
        String "remote.log.storage.manager.class.path" = null, ReadOnly, Any, NoEffect;
        /// Prefix of the remote storage manager's configs.
        String "remote.log.storage.manager.impl.prefix" = "rsm.config.", ReadOnly, NonEmpty, Applied;
        /// Java class of the remote log metadata manager. With another one than the default, tiered topics are offline.
        String "remote.log.metadata.manager.class.name" = "org.apache.kafka.server.log.remote.metadata.storage.TopicBasedRemoteLogMetadataManager", ReadOnly, NonEmpty, Applied;
        /// Class path of the remote log metadata manager.
        String "remote.log.metadata.manager.class.path" = null, ReadOnly, Any, NoEffect;
        /// Prefix of the remote log metadata manager's configs.
        String "remote.log.metadata.manager.impl.prefix" = "rlmm.config.", ReadOnly, NonEmpty, Applied;
        /// Listener that the remote log metadata manager connects to.
        String "remote.log.metadata.manager.listener.name" = null, ReadOnly, NonEmpty, NoEffect;
        /// Maximum size of custom metadata per remote segment, bytes.
        Int "remote.log.metadata.custom.metadata.max.bytes" = 128, ReadOnly, AtLeast(0), NoEffect;
        /// Maximum disk space for cached indexes of remote segments, bytes.
        Long "remote.log.index.file.cache.total.size.bytes" = 1073741824, ClusterWide, AtLeast(1), NoEffect;
        /// Interval between checks for segments to copy to remote storage, and to delete there and locally, ms.
        Long "remote.log.manager.task.interval.ms" = 30000, ReadOnly, AtLeast(1), Applied;
        /// Newer records of a partition after which a segment is copied to remote storage, bytes.
        Long "log.remote.copy.lag.bytes" = "-1", ClusterWide, AtLeast(-1), Applied;
        /// Age at which a segment is copied to remote storage, ms.
        Long "log.remote.copy.lag.ms" = 0, ClusterWide, AtLeast(-1), Applied;
        /// Number of threads for tiered storage tasks.
        Int "remote.log.manager.thread.pool.size" = 2, ReadOnly, AtLeast(1), NoEffect;
        /// Number of threads that copy segments to remote storage.
        Int "remote.log.manager.copier.thread.pool.size" = 10, ClusterWide, AtLeast(1), NoEffect;
        /// Number of threads that delete expired remote segments.
        Int "remote.log.manager.expiration.thread.pool.size" = 10, ClusterWide, AtLeast(1), NoEffect;
        /// Maximum rate for copying segments to remote storage, bytes per second.
        Long "remote.log.manager.copy.max.bytes.per.second" = 9223372036854775807, ClusterWide, AtLeast(1), Applied;
        /// Number of samples for the copy quota.
        Int "remote.log.manager.copy.quota.window.num" = 11, ReadOnly, AtLeast(1), NoEffect;
        /// Length of a sample for the copy quota, seconds.
        Int "remote.log.manager.copy.quota.window.size.seconds" = 1, ReadOnly, AtLeast(1), NoEffect;
        /// Maximum rate for reading from remote storage, bytes per second.
        Long "remote.log.manager.fetch.max.bytes.per.second" = 9223372036854775807, ClusterWide, AtLeast(1), Applied;
        /// Number of samples for the fetch quota.
        Int "remote.log.manager.fetch.quota.window.num" = 11, ReadOnly, AtLeast(1), NoEffect;
        /// Length of a sample for the fetch quota, seconds.
        Int "remote.log.manager.fetch.quota.window.size.seconds" = 1, ReadOnly, AtLeast(1), NoEffect;
        /// Maximum number of threads that read from remote storage. A change takes effect at the next start.
        Int "remote.log.reader.threads" = 10, ClusterWide, AtLeast(1), Applied;
        /// Maximum number of queued searches by time in remote storage.
        Int "remote.log.reader.max.pending.tasks" = 100, ReadOnly, AtLeast(1), Applied;
        /// Time that a Fetch request waits for remote storage if its own maximum is shorter, ms.
        Int "remote.fetch.max.wait.ms" = 500, ClusterWide, AtLeast(1), Applied;
        /// Maximum time that a search by time waits for remote storage, ms.
        Long "remote.list.offsets.request.timeout.ms" = 30000, ClusterWide, AtLeast(1), Applied;
        /// Number of threads for follower tasks of tiered topics.
        Int "remote.log.manager.follower.thread.pool.size" = 2, ClusterWide, AtLeast(1), NoEffect;
    }
}
