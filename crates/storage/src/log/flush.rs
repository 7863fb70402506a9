//! Flushes a log to disk. A flush is planned while the log is locked and runs without the lock, so that appends
//! continue during the sync; the next flush covers them.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{Offset, Timestamp};

use crate::checkpoint::partition_metadata;
use crate::error::AppendError;
use crate::fs::{File, Fs, OpenMode, is_no_space, is_out_of_descriptors, open_if_exists};
use crate::lock::lock;
use crate::log::Log;
use crate::log::journal_mark::SegmentEnd;
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::producer_state::snapshot;
use crate::segment::Segment;
use crate::segment::lazy_file::LazyFile;

/// The files to sync so that everything below an offset is on disk.
#[must_use = "nothing is durable until the plan has run and its result was passed to `Log::flushed`"]
pub struct FlushPlan {
    start: Offset,
    end: SegmentEnd,
    files: Vec<Arc<dyn File>>,
    /// Further files, which are opened one at a time because there may be thousands.
    closed_files: Vec<PathBuf>,
    /// Some of them were not found. Retention or compaction may have deleted them since the flush was planned.
    has_missed_files: AtomicBool,
    /// Ids of the inactive segments whose files are among them.
    segments: Vec<u64>,
    /// Offsets of the producer snapshots among them.
    snapshots: Vec<Offset>,
    fs: Arc<dyn Fs>,
    dir: Arc<PathBuf>,
    /// Set if the directory must be synced: the number of changes in it so far.
    dir_changes: Option<u64>,
    /// The directory is new, so its parent must be synced.
    new_dir: bool,
    /// The leader epochs to write, with their version.
    epochs: Option<(LeaderEpochs, u64)>,
    saved_epochs: Arc<Mutex<u64>>,
    /// A file could not be opened, or the disk was too full for the leader epochs. No sync has failed.
    failed_before_sync: AtomicBool,
    /// A snapshot that has lost its name. Its blocks are freed when this is dropped, which may wait for the disk.
    deleted_snapshot: Option<Arc<dyn File>>,
}

impl FlushPlan {
    /// Everything below this offset is on disk once the plan has run.
    pub fn upto(&self) -> Offset {
        self.end.offset
    }

    /// The end of the active segment when the flush was planned.
    pub(crate) fn end(&self) -> &SegmentEnd {
        &self.end
    }

    /// The version of the leader epochs that it has to write, if any.
    pub(super) fn epochs_version(&self) -> Option<u64> {
        self.epochs.as_ref().map(|(_, version)| *version)
    }

    /// Whether there is nothing to sync.
    pub fn is_empty(&self) -> bool {
        self.files.is_empty()
            && self.closed_files.is_empty()
            && self.dir_changes.is_none()
            && self.epochs.is_none()
    }

    /// Sync the files, and the directory if files in it were created, renamed or deleted. This may take long and needs
    /// no lock.
    pub fn run(&self) -> io::Result<()> {
        for file in &self.files {
            file.sync_data()?;
        }
        self.sync_closed_files()?;
        self.save_epochs()?;
        if self.dir_changes.is_some() {
            self.fs.sync_dir(&self.dir)?;
        }
        match self.dir.parent().filter(|_| self.new_dir) {
            Some(parent) => self.fs.sync_dir(parent),
            None => Ok(()),
        }
    }

    fn sync_closed_files(&self) -> io::Result<()> {
        for path in &self.closed_files {
            let file = open_if_exists(&*self.fs, path, OpenMode::Write)
                .inspect_err(|_| self.failed_before_sync.store(true, Ordering::Relaxed))?;
            match file {
                Some(file) => file.sync_data()?,
                None => self.has_missed_files.store(true, Ordering::Relaxed),
            }
        }
        Ok(())
    }

    fn save_epochs(&self) -> io::Result<()> {
        let Some((epochs, version)) = &self.epochs else {
            return Ok(());
        };
        // If two plans run concurrently, the older one must not overwrite the newer epochs.
        let mut saved = lock(&self.saved_epochs);
        if *saved < *version {
            let outcome = epochs.save(&*self.fs, &self.dir);
            if outcome.as_ref().is_err_and(is_no_space) {
                self.failed_before_sync.store(true, Ordering::Relaxed);
            }
            outcome?;
            *saved = *version;
        }
        Ok(())
    }
}

impl Log {
    /// Plan a flush of everything appended so far. The caller runs it and passes the result to [`Log::flushed`].
    pub fn flush_plan(&mut self) -> Result<FlushPlan, AppendError> {
        self.check_online()?;
        self.plan_files().map_err(|error| self.io_error(error))
    }

    /// Handle the result of a plan. After a failed sync the log is taken offline: the kernel may have dropped the data
    /// that it could not write, and later syncs would succeed without it. If only disk space or file descriptors
    /// were missing, the log stays online; nothing counts as flushed, and the next plan retries.
    pub fn flushed(
        &mut self,
        plan: &FlushPlan,
        outcome: io::Result<()>,
    ) -> Result<(), AppendError> {
        if let Err(error) = outcome {
            if plan.failed_before_sync.load(Ordering::Relaxed) || is_out_of_descriptors(&error) {
                return Err(self.postpone_flush(error));
            }
            return Err(self.fail(error));
        }
        self.check_online()?;
        if plan.has_missed_files.load(Ordering::Relaxed) {
            self.disk
                .check_unsynced_segments_exist()
                .map_err(|error| self.postpone_flush(error))?;
        }
        self.disk.dir_synced = self.disk.dir_synced.max(plan.dir_changes.unwrap_or(0));
        self.disk.new_dir &= !plan.new_dir;
        // The log may have been truncated in the meantime.
        let upto = plan.upto().min(self.end);
        self.disk.recovery_point = self.disk.recovery_point.max(upto);
        self.disk.flushed_start = self
            .disk
            .flushed_start
            .max(plan.start)
            .min(self.log_start_offset());
        self.segments_synced(&plan.end);
        (self.disk.unsynced_snapshots).retain(|at| !plan.snapshots.contains(at));
        // A segment that was rolled meanwhile has its batches on disk, but not its indexes.
        self.disk.unsynced.retain(|segment| {
            let synced = plan.segments.contains(&segment.id());
            if synced {
                segment.close_files();
            }
            !synced
        });
        self.disk.unflushed_since = None;
        self.assert_invariants();
        self.advance_mark(plan.end.segment.base())
    }

    /// Handle an error that no sync has returned. If the log stays online, the next checkpoint flushes it.
    fn postpone_flush(&mut self, error: io::Error) -> AppendError {
        self.repeat_checkpoint();
        self.io_error(error)
    }

    /// Flush everything appended so far on this thread.
    pub fn flush(&mut self) -> Result<(), AppendError> {
        let plan = self.flush_plan()?;
        let outcome = plan.run();
        self.flushed(&plan, outcome)
    }

    /// A count that grows with each appended byte.
    pub fn appended_bytes(&self) -> i64 {
        self.active.appended_before + i64::from(self.active.size())
    }

    /// Number of bytes that this process has appended since the segments were last synced.
    pub(crate) fn unsynced_bytes(&self) -> u64 {
        u64::try_from(self.appended_bytes() - self.disk.synced_bytes).unwrap_or(0)
    }

    /// Whether the number of unflushed records has reached `flush.messages`. The caller of an append must then flush
    /// before it acknowledges the batch (`UnifiedLog.append`).
    pub fn flush_messages_reached(&self) -> bool {
        self.end.0 - self.disk.recovery_point.0 >= self.config.flush_messages
    }

    /// Whether `flush.ms` has elapsed since the first call that found unflushed records.
    pub fn flush_due(&mut self, now: Timestamp) -> bool {
        if self.disk.recovery_point == self.end {
            self.disk.unflushed_since = None;
            return false;
        }
        let since = *self.disk.unflushed_since.get_or_insert(now);
        now.0.saturating_sub(since.0) >= self.config.flush_ms
    }

    /// Write indexes and a producer snapshot and plan a flush, so that recovery after an unclean shutdown only scans
    /// later records. `None` if nothing has changed since the last checkpoint.
    pub fn checkpoint_plan(&mut self) -> Result<Option<FlushPlan>, AppendError> {
        self.check_online()?;
        if !self.disk.changed {
            return Ok(None);
        }
        let prepared = self.prepare_checkpoint();
        let deleted_snapshot = prepared.map_err(|error| self.io_error(error))?;
        let mut plan = self.flush_plan()?;
        plan.deleted_snapshot = deleted_snapshot;
        self.disk.checkpointed();
        Ok(Some(plan))
    }

    /// Whether the next checkpoint has anything to do.
    pub(crate) fn needs_checkpoint(&self) -> bool {
        self.disk.changed && self.failure().is_none()
    }

    /// The first half of [`Self::checkpoint_plan`], for many logs that share their flush. If the flush then fails, the caller
    /// calls [`Self::repeat_checkpoint`]. Returns a deleted file, which is best closed without the lock.
    pub(crate) fn begin_checkpoint(&mut self) -> Result<Option<Arc<dyn File>>, AppendError> {
        self.check_online()?;
        let prepared = self.prepare_checkpoint();
        let deleted_snapshot = prepared.map_err(|error| self.io_error(error))?;
        // There may be ten thousand logs.
        self.active.offset_index.file().close();
        self.active.time_index.file().close();
        self.disk.checkpointed();
        Ok(deleted_snapshot)
    }

    /// Let the next checkpoint do what this one could not.
    pub(crate) fn repeat_checkpoint(&mut self) {
        self.disk.changed = true;
    }

    /// Close the log so that it needs no recovery: complete the indexes, release preallocated space, write a producer
    /// snapshot at the log end offset, and sync all files.
    pub fn close(&mut self) -> Result<(), AppendError> {
        if self.prepare_close()? {
            let plan = self.checkpoint_plan()?;
            if let Some(plan) = plan {
                let outcome = plan.run().and_then(|()| self.sync_active_indexes());
                self.flushed(&plan, outcome)?;
                self.disk.needs_close = false;
            }
        }
        self.leave_journal()?;
        self.close_files();
        Ok(())
    }

    /// The first half of [`Self::close`], for many logs that are synced together: write everything that is still in
    /// memory. False if there is nothing to sync. The caller then syncs the file system and calls
    /// [`Self::close_synced`], or calls `close`.
    pub(crate) fn prepare_close(&mut self) -> Result<bool, AppendError> {
        self.check_online()?;
        self.disk.flush_conflicts += 1;
        if self.disk.is_closed_at(self.end) {
            return Ok(false);
        }
        self.disk.changed = true;
        let prepared = self.seal_active().and_then(|()| self.prepare_checkpoint());
        prepared.map_err(|error| self.fail(error))?;
        // Keep the `.log` file open until it is synced: a sync reports failed writes only on this descriptor.
        self.active.offset_index.file().close();
        self.active.time_index.file().close();
        Ok(true)
    }

    /// Write changed leader epochs to a temporary file, without a sync.
    pub(crate) fn write_temporary_epochs(&mut self) -> Result<(), AppendError> {
        if self.disk.has_unsaved_epochs() {
            let written = self
                .epochs
                .write_temporary(&*self.fs, &self.dir.get())
                .map(drop);
            written.map_err(|error| self.fail(error))?;
        }
        Ok(())
    }

    /// The second half of [`Self::close`], after all files and directories were synced. The rename of the leader epochs
    /// in this method is not synced yet.
    pub(crate) fn close_synced(&mut self) -> Result<(), AppendError> {
        self.check_online()?;
        if self.disk.has_unsaved_epochs() {
            let placed = LeaderEpochs::rename_temporary(&*self.fs, &self.dir.get());
            placed.map_err(|error| self.fail(error))?;
        }
        self.disk.all_synced(self.end);
        self.disk.flushed_start = self.log_start_offset();
        self.disk.unflushed_since = None;
        self.disk.needs_close = false;
        self.disk.changed = false;
        self.segments_synced(&self.active_end());
        self.leave_journal()?;
        self.close_files();
        Ok(())
    }

    fn close_files(&self) {
        let set = self.reader.segments.load();
        set.all().iter().for_each(|segment| segment.close_files());
    }

    fn plan_files(&mut self) -> io::Result<FlushPlan> {
        let mut files = Vec::new();
        if self.disk.new_dir && self.topic_id.is_some() {
            let path = self.dir.join(partition_metadata::FILE_NAME);
            files.push(self.fs.open(&path, OpenMode::Write)?);
        }
        let mut closed_files = Vec::new();
        for segment in &self.disk.unsynced {
            let always = [
                &segment.log,
                segment.offset_index.file(),
                segment.time_index.file(),
            ];
            for file in always.into_iter().chain(txn_index(segment)?) {
                match file.get_if_open() {
                    Some(open) => files.push(open),
                    None => closed_files.push(file.path()),
                }
            }
        }
        for at in &self.disk.unsynced_snapshots {
            closed_files.push(self.dir.join(&snapshot::file_name(*at)));
        }
        if self.disk.recovery_point < self.end {
            files.push(self.active.log.get()?);
            files.extend(txn_index(&self.active)?.map(LazyFile::get).transpose()?);
        }
        Ok(FlushPlan {
            files,
            closed_files,
            ..self.plan_without_files()
        })
    }

    pub(super) fn plan_without_files(&mut self) -> FlushPlan {
        self.disk.flush_conflicts += 1;
        let epochs_changed = self.disk.has_unsaved_epochs();
        let names_change = self.disk.has_unsynced_names();
        FlushPlan {
            start: self.log_start_offset(),
            end: self.active_end(),
            files: Vec::new(),
            closed_files: Vec::new(),
            has_missed_files: AtomicBool::new(false),
            segments: self
                .disk
                .unsynced
                .iter()
                .map(|segment| segment.id())
                .collect(),
            snapshots: self.disk.unsynced_snapshots.clone(),
            fs: Arc::clone(&self.fs),
            dir: self.dir.get(),
            dir_changes: names_change.then_some(self.disk.dir_changes),
            new_dir: self.disk.new_dir,
            epochs: epochs_changed.then(|| (self.epochs.clone(), self.disk.epochs_version)),
            saved_epochs: Arc::clone(&self.disk.saved_epochs),
            failed_before_sync: AtomicBool::new(false),
            deleted_snapshot: None,
        }
    }

    /// Returns one of the snapshots that it has deleted. There is seldom more than one.
    fn prepare_checkpoint(&mut self) -> io::Result<Option<Arc<dyn File>>> {
        self.disk.epochs_version += u64::from(std::mem::take(&mut self.disk.has_trimmed_epochs));
        self.active.offset_index.write_out()?;
        self.active.time_index.write_out()?;
        self.active.stamp_indexes();
        if self.snapshots.last() != Some(&self.end) {
            self.save_snapshot()?;
        }
        let mut deleted = None;
        for old in self.obsolete_snapshots() {
            deleted = self.open_snapshot(old).unwrap_or_default();
            self.remove_snapshot(old)?;
            self.disk.dir_changes += 1;
        }
        Ok(deleted)
    }

    /// The snapshots of earlier checkpoints, also if the log has rolled since. They were never synced, so a power cut would
    /// leave them corrupt even after a clean stop.
    fn obsolete_snapshots(&self) -> Vec<Offset> {
        let set = self.reader.segments.load();
        let is_within_segment = |at: &Offset| {
            let hidden = self
                .hidden
                .get(self.hidden.partition_point(|(_, end)| end <= at));
            hidden
                .map_or(&set.from(*at)[0], |(segment, _)| segment)
                .base()
                < *at
        };
        self.snapshots
            .range(..self.end)
            .copied()
            .filter(is_within_segment)
            .collect()
    }

    pub(crate) fn remove_snapshot(&mut self, at: Offset) -> io::Result<()> {
        self.snapshots.remove(&at);
        let path = self.dir.join(&snapshot::file_name(at));
        crate::fs::remove_if_exists(&*self.fs, &path)
    }

    fn sync_active_indexes(&self) -> io::Result<()> {
        self.active.sync_indexes()?;
        let snapshot = self.open_snapshot(self.producers.end())?;
        snapshot.map_or(Ok(()), |file| file.sync_data())
    }

    /// Open the producer snapshot as of `at`, if there is one.
    fn open_snapshot(&self, at: Offset) -> io::Result<Option<Arc<dyn File>>> {
        open_if_exists(
            &*self.fs,
            &self.dir.join(&snapshot::file_name(at)),
            OpenMode::Write,
        )
    }
}

/// The transaction index of the segment, if it has entries.
fn txn_index(segment: &Segment) -> io::Result<Option<&LazyFile>> {
    Ok((!segment.txn_index.is_empty()?).then(|| segment.txn_index.file()))
}
