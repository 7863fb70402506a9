//! The log of one partition (`UnifiedLog.java`): owns the segments and offsets.
//!
//! There is one writer at a time, which holds the log mutably; readers share its [`LogReader`]. The log reads no clock,
//! starts no threads, and flushes only when the caller requests it.
//!
//! Durability: if the process is killed, no appended record is lost. After a power failure, records from
//! [`Log::durable_offset`] on may be lost; the remaining log is a prefix of the original one and ends after a whole
//! batch.

pub mod append;
mod append_origin;
pub(crate) mod closed_segment;
pub(crate) mod dir_name;
mod disk_state;
pub(crate) mod flush;
mod follower_append;
mod inherited;
mod invariants;
mod joined_segment;
pub(crate) mod journal_mark;
mod kept_memory;
pub(crate) mod kept_tail;
pub mod leader_epoch;
pub(crate) mod local_start;
pub mod log_config;
pub(crate) mod log_copy;
pub(crate) mod log_dir_failure;
mod older_batches;
mod position_cache;
mod producer_append;
pub mod producer_state;
pub mod read;
pub(crate) mod recovery;
mod repaired;
mod replace;
pub mod retention;
mod retention_cache;
mod roll;
mod shared_flush;
pub(crate) mod split;
#[cfg(test)]
mod tests;
pub(crate) mod truncate;
pub(crate) mod unused_space;
pub(crate) mod writeback;

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp, TopicId};

use crate::error::AppendError;
use crate::fs::Fs;
use crate::log::disk_state::DiskState;
use crate::log::journal_mark::Mark;
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::log_config::LogConfig;
use crate::log::log_dir_failure::LogDirFailure;
use crate::log::producer_state::ProducerState;
use crate::log::read::LogReader;
use crate::segment::Segment;
use crate::segment::lazy_file::LogPath;

/// The log of one partition.
pub struct Log {
    fs: Arc<dyn Fs>,
    dir: Arc<LogPath>,
    topic_id: Option<TopicId>,
    config: LogConfig,
    reader: Arc<LogReader>,
    /// The active segment, which is also the last one in `reader`.
    active: Arc<Segment>,
    roll: RollState,
    /// Position up to which disk space is preallocated in the active segment.
    reserved: u64,
    writeback: writeback::Request,
    epochs: LeaderEpochs,
    producers: ProducerState,
    /// Offsets of the producer snapshots in the directory.
    snapshots: BTreeSet<Offset>,
    /// Offsets of the producer snapshots that an earlier process has written, and that were not checked yet.
    unchecked_snapshots: Vec<Offset>,
    /// Log end offset.
    end: Offset,
    disk: DiskState,
    /// Set while the journal of the data directory takes the batches.
    mark: Option<Mark>,
    /// Some of the files were symbolic links when the log was opened, so they may be on another file system.
    linked: bool,
    /// Segments below the log start offset whose files still exist, oldest first, each with its end offset. Readers do
    /// not see them.
    hidden: Vec<(Arc<Segment>, Offset)>,
    /// Files renamed for deletion.
    garbage: Vec<PathBuf>,
    /// The error that took the log offline. Shared with [`PartitionLog`](crate::PartitionLog), which reads it without
    /// the log's lock.
    failure: Arc<OnceLock<Arc<io::Error>>>,
    /// Failure of the data directory that contains the log.
    dir_failure: Arc<LogDirFailure>,
}

/// State that decides when the active segment is rolled.
#[derive(Clone, Copy, Debug)]
struct RollState {
    /// When the segment was created or opened.
    created: Timestamp,
    /// Max timestamp of the first batch; `None` if the segment is empty or the timestamp was not read yet.
    first_timestamp: Option<Timestamp>,
    /// Subtracted from `segment.ms`.
    jitter_ms: i64,
    bytes_since_index_entry: u32,
    /// What its earlier parts hold, if it was split.
    split: Option<split::Split>,
}

/// Properties of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentMeta {
    /// Base offset.
    pub base_offset: Offset,
    /// Base offset of the next segment, or the log end offset.
    pub end_offset: Offset,
    /// Size of the batches in bytes.
    pub size: u64,
    /// Largest timestamp, or [`Timestamp::NONE`] if the records have none.
    pub max_timestamp: Timestamp,
}

impl Log {
    /// Reads the log without its lock.
    pub fn reader(&self) -> Arc<LogReader> {
        Arc::clone(&self.reader)
    }

    /// The directory.
    pub fn dir(&self) -> Arc<PathBuf> {
        self.dir.get()
    }

    /// The directory, which changes when it is renamed.
    pub(crate) fn log_path(&self) -> Arc<LogPath> {
        Arc::clone(&self.dir)
    }

    /// The file system.
    pub(crate) fn fs(&self) -> Arc<dyn Fs> {
        Arc::clone(&self.fs)
    }

    /// The directory was renamed to `dir`.
    pub(crate) fn set_dir(&self, dir: &Path) {
        self.dir.set(dir);
    }

    /// Whether some files were symbolic links when the log was opened, so they may be on another file system.
    pub(crate) fn has_links(&self) -> bool {
        self.linked
    }

    /// Whether files of segments below the log start offset still exist.
    pub(crate) fn has_segments_below_start(&self) -> bool {
        !self.hidden.is_empty()
    }

    /// The topic id, if known.
    pub fn topic_id(&self) -> Option<TopicId> {
        self.topic_id
    }

    /// The current settings.
    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    /// Apply changed settings.
    pub fn set_config(&mut self, config: LogConfig) {
        self.roll.jitter_ms = jitter_ms(&config, &self.dir.get(), self.active.base());
        self.config = config;
    }

    /// Log start offset: the first offset that can be read.
    pub fn log_start_offset(&self) -> Offset {
        self.reader.log_start_offset()
    }

    /// Log end offset: the offset of the next record.
    pub fn log_end_offset(&self) -> Offset {
        self.end
    }

    /// Everything below this offset is on disk.
    pub fn recovery_point(&self) -> Offset {
        self.disk.recovery_point
    }

    /// The leader epochs and their start offsets.
    pub fn epochs(&self) -> &LeaderEpochs {
        &self.epochs
    }

    /// The producer state.
    pub fn producers(&self) -> &ProducerState {
        &self.producers
    }

    /// The error that took the log or its data directory offline.
    pub fn failure(&self) -> Option<&Arc<io::Error>> {
        self.failure.get().or(self.dir_failure.error())
    }

    /// The error that took this log offline, which can be read without the log's lock.
    pub(crate) fn own_failure(&self) -> Arc<OnceLock<Arc<io::Error>>> {
        Arc::clone(&self.failure)
    }

    /// Share the failure state of the data directory.
    pub(crate) fn set_dir_failure(&mut self, failure: Arc<LogDirFailure>) {
        self.dir_failure = failure;
    }

    /// Advance the last stable offset past the transactions whose markers are below `high_watermark`.
    pub fn on_high_watermark(&mut self, high_watermark: Offset) {
        self.producers.on_high_watermark(high_watermark);
        self.publish_first_unstable();
    }

    /// Remove the state of idempotent producers that have been idle for `producer.id.expiration.ms`.
    pub fn expire_producers(&mut self, now: Timestamp) {
        let idle_ms = self.config.producer_id_expiration_ms;
        self.producers.remove_expired(idle_ms, now);
    }

    /// Start `epoch` at the log end offset, for a leader that may never append: the epoch reaches the disk with its first
    /// records.
    pub fn start_epoch(&mut self, epoch: LeaderEpoch) {
        if self.epochs.assign(epoch, self.end) {
            self.disk.epochs_version += 1;
            self.show_epochs_to_readers();
        }
    }

    /// The segments, oldest first.
    pub fn segment_metas(&self) -> io::Result<Vec<SegmentMeta>> {
        let set = self.reader.segments.load();
        let ends = set.all().iter().skip(1).map(|next| next.base());
        let ends = ends.chain([self.end]);
        set.all()
            .iter()
            .zip(ends)
            .map(|(segment, end_offset)| {
                Ok(SegmentMeta {
                    base_offset: segment.base(),
                    end_offset,
                    size: segment.size().into(),
                    max_timestamp: segment.max_timestamp()?.timestamp,
                })
            })
            .collect()
    }

    /// The files renamed for deletion. The caller removes them without holding a lock, because that may take long.
    pub fn take_garbage(&mut self) -> Vec<PathBuf> {
        std::mem::take(&mut self.garbage)
    }

    /// Close the file descriptors of the log, except those with unsynced writes. Files are reopened when needed.
    pub fn close_idle_files(&self) {
        let set = self.reader.segments.load();
        let unsynced =
            |segment: &Arc<Segment>| self.disk.unsynced.iter().any(|s| Arc::ptr_eq(s, segment));
        let clean = self.disk.recovery_point == self.end;
        for segment in set.all() {
            // Keep descriptors with unsynced writes open: a sync reports failed writes only on these.
            if !unsynced(segment) && (clean || !Arc::ptr_eq(segment, &self.active)) {
                segment.close_files();
            }
        }
    }

    pub(crate) fn assign_epoch(&mut self, epoch: LeaderEpoch, start: Offset) {
        if self.epochs.assign(epoch, start) {
            self.publish_epochs();
        }
    }

    /// Make the epochs visible to readers. The next flush writes them to disk.
    pub(crate) fn publish_epochs(&mut self) {
        self.disk.epochs_version += 1;
        self.disk.changed = true;
        self.show_epochs_to_readers();
    }

    fn show_epochs_to_readers(&self) {
        debug_assert!(
            (self.epochs.entries())
                .is_sorted_by(|a, b| a.epoch < b.epoch && a.start_offset < b.start_offset),
            "invariant: leader epochs and their start offsets rise"
        );
        self.reader.epochs.store(Arc::new(self.epochs.clone()));
    }

    pub(crate) fn publish_first_unstable(&self) {
        let first = self.producers.first_unstable_offset();
        let first = first.map_or(-1, |offset| offset.0);
        self.reader.first_unstable.store(first, Ordering::Release);
    }

    pub(crate) fn check_online(&self) -> Result<(), AppendError> {
        match self.failure() {
            None => Ok(()),
            Some(error) => Err(AppendError::Storage(Arc::clone(error))),
        }
    }

    /// Take the log offline, because its state on disk is unknown. All further appends are rejected.
    pub(crate) fn fail(&mut self, error: io::Error) -> AppendError {
        let error = Arc::new(error);
        tracing::error!(dir = %self.dir.get().display(), %error, "log taken offline");
        self.failure.get_or_init(|| Arc::clone(&error));
        if !crate::fs::is_unreadable(&error) {
            self.dir_failure.report(&error);
        }
        self.dir_failure.count_log();
        AppendError::Storage(error)
    }

    /// As [`Self::fail`], but the error is that of another data directory.
    pub(crate) fn fail_alone(&self, error: io::Error) -> AppendError {
        let error = Arc::new(error);
        tracing::error!(dir = %self.dir.get().display(), %error, "log taken offline");
        self.failure.get_or_init(|| Arc::clone(&error));
        self.dir_failure.count_log();
        AppendError::Storage(error)
    }

    /// Reject all further appends, because the log is being deleted.
    pub(crate) fn retire(&mut self) {
        let deleted = || Arc::new(io::Error::other("the partition was deleted"));
        self.failure.get_or_init(deleted);
        self.dir_failure.count_log();
        self.mark = None;
    }

    /// Handle an error that occurred before anything was changed. The log stays online if disk space, file descriptors
    /// or permissions are missing; any other error takes it offline.
    pub(crate) fn io_error(&mut self, error: io::Error) -> AppendError {
        if crate::fs::is_no_space(&error) {
            return AppendError::NoSpace(Arc::new(error));
        }
        let is_denied = error.kind() == io::ErrorKind::PermissionDenied;
        if is_denied || crate::fs::is_out_of_descriptors(&error) {
            return AppendError::Storage(Arc::new(error));
        }
        self.fail(error)
    }
}

/// The roll jitter of one segment, which is subtracted from `segment.ms`. It differs between segments and does not
/// change when the log is reopened.
pub(crate) fn jitter_ms(config: &LogConfig, dir: &Path, base: Offset) -> i64 {
    let limit = config.segment_jitter_ms.min(config.segment_ms);
    if limit <= 0 {
        return 0;
    }
    let mut hasher = DefaultHasher::new();
    (dir, base.0).hash(&mut hasher);
    (hasher.finish() % limit as u64) as i64
}
