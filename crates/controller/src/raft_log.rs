//! The metadata log `__cluster_metadata-0`, as a KRaft quorum with this node as its single voter.
//!
//! ```text
//! LogReplay::open -> iterate over the records -> lead -> MetadataLog: append, snapshot
//! ```
//!
//! With one voter there are no elections: at each start the node increments the epoch in `quorum-state`, appends a
//! LeaderChange control record and becomes leader. A record is committed once it is synced, so the high watermark
//! equals the log end offset, and [`MetadataLog::append`] returns only then. After a failed write or sync the content
//! on disk is unknown: all further calls fail, and the broker has to stop.
//!
//! The directory is compatible with Apache Kafka in both directions: regular log segments, snapshots
//! ([`ottla_metadata::snapshot`]) and `quorum-state` ([`ottla_metadata::quorum_state`]). The records are interpreted by the image.

mod committed;
mod controller_migration;
mod follower;
mod replay;
pub mod voter_log;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::ValidBatch;
use ottla_storage::backup::MetadataLogFiles;
use ottla_storage::{AppendError, AppendOrigin, Fs, Log, OpenError, ReadError, remove_garbage};
use tokio::sync::watch;

pub use committed::{CommittedLog, Continuation};
pub use controller_migration::LogMigration;
pub use follower::FollowedLog;
pub use ottla_metadata::quorum::Identity;
pub use replay::LogReplay;

use super::record_log::RecordLog;
use ottla_metadata::quorum::{NotSoleVoter, Quorum};
use ottla_metadata::quorum_state::QuorumStateError;
use ottla_metadata::raft_batch;
use ottla_metadata::raft_batch::{DecodeBatchError, EncodeBatchError, LogState, MAX_BATCH_LEN};
use ottla_metadata::record::control::Voter;
use ottla_metadata::record::{MetadataRecord, MetadataVersion};
use ottla_metadata::snapshot::download::DownloadError;
use ottla_metadata::snapshot::{ReadSnapshotError, SnapshotId, SnapshotWriter, WriteSnapshotError};

/// Number of records passed to the snapshot writer at a time.
const SNAPSHOT_CHUNK_RECORDS: usize = 4096;

/// Settings of the metadata log, with Kafka's defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataLogConfig {
    /// Size in bytes at which a segment is rolled (`metadata.log.segment.bytes`).
    pub segment_bytes: u32,
    /// Age in milliseconds at which a segment is rolled (`metadata.log.segment.ms`).
    pub segment_ms: i64,
    /// Bytes of new records after which a snapshot is due (`metadata.log.max.record.bytes.between.snapshots`).
    pub snapshot_bytes: u64,
    /// Milliseconds after which a snapshot is due if there are new records (`metadata.log.max.snapshot.interval.ms`); 0
    /// disables this.
    pub snapshot_ms: i64,
    /// Maximum size of the log and its snapshots, above which the oldest are deleted if there is a newer snapshot
    /// (`metadata.max.retention.bytes`); negative for no limit.
    pub retention_bytes: i64,
    /// Maximum age of a snapshot, above which it is deleted if there is a newer one (`metadata.max.retention.ms`);
    /// negative for no limit.
    pub retention_ms: i64,
}

impl Default for MetadataLogConfig {
    fn default() -> Self {
        const WEEK_MS: i64 = 7 * 24 * 60 * 60 * 1000;
        Self {
            segment_bytes: 1024 * 1024 * 1024,
            segment_ms: WEEK_MS,
            snapshot_bytes: 20 * 1024 * 1024,
            snapshot_ms: 60 * 60 * 1000,
            retention_bytes: 100 * 1024 * 1024,
            retention_ms: WEEK_MS,
        }
    }
}

/// Why the metadata log cannot be opened, read or written.
#[derive(Debug, thiserror::Error)]
pub enum MetadataLogError {
    /// A file or directory cannot be accessed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// The log cannot be opened.
    #[error("the metadata log cannot be opened: {0}")]
    Open(#[from] OpenError),
    /// The log cannot be read.
    #[error("the metadata log cannot be read: {0}")]
    Read(#[from] ReadError),
    /// The log cannot be written.
    #[error("the metadata log cannot be written: {0}")]
    Append(#[from] AppendError),
    /// A previous write failed, so the content on disk is unknown.
    #[error("a previous write to the metadata log failed; restart to recover")]
    Failed,
    /// The files have the highest possible epoch. As each start uses one epoch, they must be corrupt.
    #[error("the metadata log has reached the highest possible epoch {0}")]
    EpochsExhausted(LeaderEpoch),
    /// The records cannot be encoded. Nothing was written.
    #[error(transparent)]
    Encode(#[from] EncodeBatchError),
    /// A batch of the log cannot be decoded.
    #[error("the metadata log at offset {offset}: {reason}")]
    Batch {
        /// Base offset of the batch.
        offset: Offset,
        /// The cause.
        reason: DecodeBatchError,
    },
    /// A snapshot cannot be read.
    #[error(transparent)]
    ReadSnapshot(#[from] ReadSnapshotError),
    /// A snapshot cannot be written.
    #[error(transparent)]
    WriteSnapshot(#[from] WriteSnapshotError),
    /// `quorum-state` cannot be read or written.
    #[error(transparent)]
    QuorumState(#[from] QuorumStateError),
    /// The log starts after the end of the latest snapshot, so records are missing.
    #[error(
        "the metadata log starts at offset {log_start}, but the latest snapshot ends at offset {snapshot_end}"
    )]
    Gap {
        /// Log start offset.
        log_start: Offset,
        /// End offset of the latest snapshot; 0 if there is none.
        snapshot_end: Offset,
    },
    /// This node is not the only voter.
    #[error(transparent)]
    NotSoleVoter(#[from] NotSoleVoter),
    /// A broker that joins a cluster finds the log that it wrote as a single node.
    #[error(
        "node {0} is itself the controller of this metadata log, and cannot join another cluster with it: set process.roles=broker,controller, let `ottla metadata export` hand it over to the controllers of a cluster, or use other data directories"
    )]
    OwnQuorum(BrokerId),
    /// A snapshot of the leader cannot be used.
    #[error("the metadata snapshot of the controller cannot be used: {0}")]
    Download(#[from] DownloadError),
    /// The leader of the quorum does not have records that were committed.
    #[error(
        "the controllers have lost metadata: their log differs from offset {end_offset} on, but it was committed up to offset {committed}"
    )]
    CommittedRemoved {
        /// Offset from which the logs differ.
        end_offset: Offset,
        /// End offset of the committed records.
        committed: Offset,
    },
}

/// Metadata of a snapshot file.
#[derive(Clone, Copy, Debug)]
struct SnapshotMeta {
    len: u64,
    last_contained: Timestamp,
}

/// The metadata log, with this node as leader.
pub struct MetadataLog {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    config: MetadataLogConfig,
    log: Log,
    snapshots: BTreeMap<SnapshotId, SnapshotMeta>,
    quorum: Quorum,
    state: LogState,
    epoch: LeaderEpoch,
    /// Timestamp of the last record.
    last_timestamp: Timestamp,
    bytes_since_snapshot: u64,
    last_snapshot_at: Timestamp,
    failed: bool,
    /// What brokers may fetch.
    committed: watch::Sender<committed::Committed>,
}

impl MetadataLog {
    /// The epoch in which this node is the leader.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Offset of the next record.
    pub fn end_offset(&self) -> Offset {
        self.log.reader().log_end_offset()
    }

    /// The high watermark, which equals the log end offset with a single voter.
    pub fn high_watermark(&self) -> Offset {
        self.end_offset()
    }

    /// Its files, for a backup.
    pub fn files(&self) -> MetadataLogFiles {
        MetadataLogFiles {
            dir: self.dir.clone(),
            reader: self.log.reader(),
        }
    }

    /// Log start offset.
    pub fn start_offset(&self) -> Offset {
        self.log.reader().log_start_offset()
    }

    /// The finalized `metadata.version`, which determines the versions in which records are written.
    pub fn metadata_version(&self) -> MetadataVersion {
        self.state.level()
    }

    /// Whether a metadata transaction is open.
    pub(crate) fn in_transaction(&self) -> bool {
        self.state.in_transaction()
    }

    /// The latest snapshot, except for the one written by `format`.
    pub(crate) fn latest_snapshot(&self) -> Option<SnapshotId> {
        self.snapshots
            .keys()
            .next_back()
            .copied()
            .filter(|id| *id != SnapshotId::BOOTSTRAP)
    }

    /// Append and sync `records`, and return the offset of the last one. The append is atomic if the records fit into
    /// one batch, which holds 8 MiB, or a segment if that is smaller. Otherwise they are split into several batches and
    /// need a metadata transaction to be atomic.
    ///
    /// # Errors
    /// With [`MetadataLogError::Encode`] a record cannot be encoded at the finalized `metadata.version`, and nothing
    /// was written. After any other error [`Self::is_usable`] returns whether the log can still be used; if not, the
    /// broker has to stop.
    pub fn append(
        &mut self,
        records: &[MetadataRecord],
        now: Timestamp,
    ) -> Result<Offset, MetadataLogError> {
        self.check_usable()?;
        let mut state = self.state;
        let max_len = MAX_BATCH_LEN.min(self.config.segment_bytes as usize);
        let batches = raft_batch::encode(records, &mut state, max_len, now)?;
        self.write(batches, now)?;
        self.state = state;
        Ok(self.end_offset().plus(-1))
    }

    /// Whether a snapshot is due, because of the amount of new records or the age of the last one.
    pub fn should_snapshot(&self, now: Timestamp) -> bool {
        let is_old = self.config.snapshot_ms > 0
            && now.0.saturating_sub(self.last_snapshot_at.0) >= self.config.snapshot_ms;
        let due = self.bytes_since_snapshot >= self.config.snapshot_bytes
            || (is_old && self.bytes_since_snapshot > 0);
        due && !self.in_transaction()
    }

    /// Write a snapshot of the state at the end of the log, given as `records`, and delete expired snapshots and log
    /// segments. The feature level of `metadata.version` must be the first record.
    ///
    /// # Errors
    /// No snapshot was written, and the log can still be used. If only the deletion fails, the log cannot be used any
    /// more.
    pub fn snapshot(
        &mut self,
        records: impl IntoIterator<Item = MetadataRecord>,
        now: Timestamp,
    ) -> Result<SnapshotId, MetadataLogError> {
        let written = self.begin_snapshot(now)?.write(records, now)?;
        let id = written.id;
        self.complete_snapshot(written, now)?;
        Ok(id)
    }

    /// Start a snapshot of the state at the end of the log. It can be written on another thread while the log is in
    /// use.
    pub(crate) fn begin_snapshot(
        &self,
        now: Timestamp,
    ) -> Result<PendingSnapshot, MetadataLogError> {
        let id = SnapshotId {
            epoch: self.epoch,
            end_offset: self.end_offset(),
        };
        self.begin_snapshot_at(id, now)
    }

    /// Start a snapshot of the state at `id`, the part of the log that has been read.
    fn begin_snapshot_at(
        &self,
        id: SnapshotId,
        now: Timestamp,
    ) -> Result<PendingSnapshot, MetadataLogError> {
        self.check_usable()?;
        let path = self.dir.join(id.file_name());
        let head = self.quorum.records();
        let writer = SnapshotWriter::create(
            Arc::clone(&self.fs),
            path,
            id.epoch,
            self.last_timestamp,
            &head,
            now,
        )?;
        Ok(PendingSnapshot {
            id,
            last_contained: self.last_timestamp,
            covered: self.bytes_since_snapshot,
            writer,
        })
    }

    /// Register a snapshot that was written, and delete expired snapshots and log segments.
    pub(crate) fn complete_snapshot(
        &mut self,
        written: WrittenSnapshot,
        now: Timestamp,
    ) -> Result<(), MetadataLogError> {
        self.check_usable()?;
        self.snapshots.insert(written.id, written.meta);
        self.bytes_since_snapshot = self.bytes_since_snapshot.saturating_sub(written.covered);
        self.last_snapshot_at = now;
        self.clean(now).inspect_err(|_| self.failed = true)?;
        self.announce();
        Ok(())
    }

    /// Close the log at a clean shutdown.
    pub fn close(mut self) -> Result<(), MetadataLogError> {
        self.check_usable()?;
        Ok(self.log.close()?)
    }

    /// False if a write or sync has failed, so that the content on disk is unknown.
    pub(crate) fn is_usable(&self) -> bool {
        !self.failed
    }

    fn check_usable(&self) -> Result<(), MetadataLogError> {
        if self.failed {
            Err(MetadataLogError::Failed)
        } else {
            Ok(())
        }
    }

    /// Append and sync. Running out of disk space before the first batch is written leaves the log usable.
    fn write(&mut self, batches: Vec<ValidBatch>, now: Timestamp) -> Result<(), MetadataLogError> {
        self.failed = true;
        for (index, batch) in batches.into_iter().enumerate() {
            let len = batch.size() as u64;
            if let Err(error) = self
                .log
                .append(batch, self.epoch, AppendOrigin::RaftLeader, now)
            {
                self.failed = index > 0 || !matches!(error, AppendError::NoSpace(_));
                return Err(error.into());
            }
            self.bytes_since_snapshot += len;
            self.last_timestamp = now;
        }
        self.log.flush()?;
        self.failed = false;
        self.announce();
        Ok(())
    }

    /// Delete expired snapshots, and the log before the oldest remaining one.
    fn clean(&mut self, now: Timestamp) -> Result<(), MetadataLogError> {
        while let Some((expired, next)) = self.expired_snapshot(now) {
            self.log.delete_before(next.end_offset)?;
            let garbage = self.log.take_garbage();
            remove_garbage(&*self.fs, &garbage).map_err(|source| MetadataLogError::Io {
                path: self.dir.clone(),
                source,
            })?;
            remove(&*self.fs, &self.dir.join(expired.file_name()))?;
            self.snapshots.remove(&expired);
        }
        Ok(())
    }

    /// The oldest snapshot if it has expired, and the next one.
    fn expired_snapshot(&self, now: Timestamp) -> Option<(SnapshotId, SnapshotId)> {
        let mut oldest_first = self.snapshots.iter();
        let (oldest, meta) = oldest_first.next()?;
        let (next, _) = oldest_first.next()?;
        let len =
            self.log.reader().size() + self.snapshots.values().map(|meta| meta.len).sum::<u64>();
        let MetadataLogConfig {
            retention_bytes,
            retention_ms,
            ..
        } = self.config;
        let too_large = u64::try_from(retention_bytes).is_ok_and(|limit| len > limit);
        let too_old =
            retention_ms >= 0 && now.0.saturating_sub(meta.last_contained.0) > retention_ms;
        (too_large || too_old).then_some((*oldest, *next))
    }
}

impl RecordLog for MetadataLog {
    type Error = MetadataLogError;

    fn epoch(&self) -> LeaderEpoch {
        Self::epoch(self)
    }

    fn end_offset(&self) -> Offset {
        Self::end_offset(self)
    }

    fn voter(&self) -> Option<Voter> {
        let voters = &self.quorum.voters.as_ref()?.voters;
        voters.first().cloned()
    }

    fn append(
        &mut self,
        records: &[MetadataRecord],
        now: Timestamp,
    ) -> Result<(), MetadataLogError> {
        Self::append(self, records, now).map(drop)
    }

    fn is_usable(&self) -> bool {
        Self::is_usable(self)
    }

    fn should_snapshot(&self, now: Timestamp) -> bool {
        Self::should_snapshot(self, now)
    }

    fn snapshot(
        &mut self,
        records: Vec<MetadataRecord>,
        now: Timestamp,
    ) -> Result<(), MetadataLogError> {
        Self::snapshot(self, records, now).map(drop)
    }

    fn close(self) -> Result<(), MetadataLogError> {
        Self::close(self)
    }
}

/// A snapshot in progress. It does not reference the log, so any thread can write it.
pub struct PendingSnapshot {
    id: SnapshotId,
    last_contained: Timestamp,
    covered: u64,
    writer: SnapshotWriter,
}

/// A snapshot that was written but is not registered with its log yet.
pub struct WrittenSnapshot {
    id: SnapshotId,
    meta: SnapshotMeta,
    covered: u64,
}

impl PendingSnapshot {
    /// Id of the snapshot.
    pub fn id(&self) -> SnapshotId {
        self.id
    }

    /// Write the records of the state, and make the file durable.
    pub fn write(
        mut self,
        records: impl IntoIterator<Item = MetadataRecord>,
        now: Timestamp,
    ) -> Result<WrittenSnapshot, WriteSnapshotError> {
        let mut records = records.into_iter();
        loop {
            let chunk: Vec<_> = records.by_ref().take(SNAPSHOT_CHUNK_RECORDS).collect();
            if chunk.is_empty() {
                break;
            }
            self.writer.append(&chunk, now)?;
        }
        let len = self.writer.freeze(now)?;
        let meta = SnapshotMeta {
            len,
            last_contained: self.last_contained,
        };
        Ok(WrittenSnapshot {
            id: self.id,
            meta,
            covered: self.covered,
        })
    }
}

fn remove(fs: &dyn Fs, path: &Path) -> Result<(), MetadataLogError> {
    ottla_storage::fs::remove_if_exists(fs, path).map_err(|source| MetadataLogError::Io {
        path: path.to_owned(),
        source,
    })
}

#[cfg(test)]
mod tests;
