//! Truncates a log: at its end, to match a new leader, or at its start, for retention and DeleteRecords.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_protocol::ids::{Offset, Timestamp};

use crate::error::{AppendError, ReadError};
use crate::fs::{Fs, OpenMode, Source, is_no_space, remove_if_exists, temporary};
use crate::lock::lock;
use crate::log::Log;
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::producer_state::{ProducerState, snapshot};
use crate::log::recovery::Rebuild;
use crate::log::recovery::files::{DELETED_SUFFIX, remove_segment};
use crate::segment::batch_scan::BatchScan;
use crate::segment::segment_set::SegmentSet;
use crate::segment::time_index::TimestampOffset;
use crate::segment::{SUFFIXES, Segment, file_name};

impl Log {
    /// Remove all batches that contain offset `to` or a later one. The next record gets offset `to`, even if the batch
    /// that contained it started below. If that is in the remote tier, the log begins again at its start offset.
    ///
    /// The files are truncated in place, so a slice that includes removed batches is sent with zeros or newer data.
    /// Consumers never see the removed batches, unless an unclean election has lost committed records; followers check the
    /// CRC and the leader epoch of what they receive. If batches were removed, the remaining log and its leader
    /// epochs are on disk when this returns.
    /// Before anything is appended, the caller must lower the checkpointed recovery point to [`Log::recovery_point`].
    pub fn truncate_to(&mut self, to: Offset, now: Timestamp) -> Result<(), AppendError> {
        self.check_online()?;
        if to >= self.end {
            // A leader epoch that has no records may not exist in the log of the next leader.
            if self.epochs.truncate_from_end(self.end) {
                self.publish_epochs();
                self.disk.flush_conflicts += 1;
                // Usually it was never saved, and a broker may become the follower of thousands of idle partitions.
                let saved = LeaderEpochs::load(&*self.fs, &self.dir.get());
                if !saved.is_ok_and(|mut saved| !saved.truncate_from_end(self.end)) {
                    self.save_epochs().map_err(|error| self.fail(error))?;
                }
            }
            return Ok(());
        }
        self.leave_journal_for_good()?;
        let first = self.reader.segments.load().first().base();
        let start = self.log_start_offset();
        let has_remote = self.reader.is_tiered() && start < first;
        let done = if has_remote && to < first {
            self.restart_at(to.min(start), now)
        } else if !has_remote && to <= first {
            self.restart_at(to, now)
        } else {
            self.cut_end(to, now)
        };
        done.map_err(|error| match error {
            ReadError::Io(error) => self.fail(error),
            other => self.fail(io::Error::new(
                io::ErrorKind::InvalidData,
                other.to_string(),
            )),
        })
    }

    /// Delete all records, and continue with an empty log at `offset`.
    pub fn truncate_fully(&mut self, offset: Offset, now: Timestamp) -> Result<(), AppendError> {
        self.check_online()?;
        self.leave_journal_for_good()?;
        self.restart_at(offset, now).map_err(|error| match error {
            ReadError::Io(error) => self.fail(error),
            other => self.fail(io::Error::other(other.to_string())),
        })
    }

    /// Advance the log start offset to `offset`. Segments that are entirely below it are removed from the log, but
    /// their files are kept until `Log::discard_below`: they may be deleted only once the new log start offset has
    /// been checkpointed, otherwise the next start would find a gap.
    pub fn advance_start(&mut self, offset: Offset) -> Result<(), ReadError> {
        let (start, end) = (self.log_start_offset(), self.end);
        if offset > end {
            return Err(ReadError::OffsetOutOfRange { offset, start, end });
        }
        self.start_at(offset);
        Ok(())
    }

    /// Raise the log start offset to `offset`, which must not be above the log end offset, and hide the segments below
    /// it.
    pub(crate) fn start_at(&mut self, offset: Offset) {
        if offset > self.log_start_offset() {
            self.reader.log_start.store(offset.0, Ordering::Release);
            self.disk.changed = true;
            if self.epochs.truncate_from_start(offset) {
                self.disk.has_trimmed_epochs = true;
                self.show_epochs_to_readers();
            }
        }
        self.hide_below(self.log_start_offset());
        self.assert_invariants();
    }

    fn hide_below(&mut self, start: Offset) {
        let set = self.reader.segments.load_full();
        let above = set.all().partition_point(|s| s.base() <= start);
        let (removed, kept) = set.all().split_at(above.saturating_sub(1));
        if removed.is_empty() {
            return;
        }
        let first = kept[0].base();
        let ends = removed.iter().skip(1).map(|s| s.base()).chain([first]);
        // Unsynced segments are still synced: until the log start offset has been checkpointed, recovery reads them,
        // and would truncate the log at a gap.
        self.hidden.extend(removed.iter().cloned().zip(ends));
        let kept = set.without_first(removed.len());
        self.reader.segments.store(Arc::new(kept));
    }

    /// Whether a flush has to come before the log start offset is checkpointed and the segments below it are deleted.
    pub(crate) fn must_flush_to_release(&self) -> bool {
        let is_ahead = self.log_start_offset() > self.disk.recovery_point;
        match self.hidden.last() {
            Some((_, end)) => {
                is_ahead
                    || *end >= self.disk.recovery_point
                    || self.disk.unsynced_snapshots.iter().any(|at| at <= end)
            }
            // Recovery takes a start above the end for a sign of damage.
            None if self.reader.is_tiered() => is_ahead,
            None => self.log_start_offset() > self.durable_offset(),
        }
    }

    /// The log start offset for a checkpoint that has `known` so far. A start that still needs a flush waits for a later
    /// checkpoint.
    pub(crate) fn start_to_checkpoint(&self, known: Option<Offset>) -> Offset {
        let start = self.log_start_offset();
        match self.must_flush_to_release() {
            true => start.min(self.disk.flushed_start.max(known.unwrap_or(Offset(0)))),
            false => start,
        }
    }

    /// Rename the files of segments that end at or below `durable_start` for deletion; see [`Log::take_garbage`]. The
    /// checkpointed log start offset must be at least `durable_start`. Existing slices remain valid. Returns the number
    /// of segments.
    ///
    /// A segment is kept while the next one may be missing after a power failure, because its directory entry was not
    /// synced yet. Otherwise the log could start with a gap.
    pub(crate) fn discard_below(&mut self, durable_start: Offset) -> io::Result<usize> {
        let names_synced = !self.disk.has_unsynced_names();
        let due = self.hidden.iter().take_while(|(segment, end)| {
            let follows = names_synced || *end < self.disk.recovery_point;
            // Compaction is renaming the files of a pinned segment. The next call renames them for deletion.
            *end <= durable_start && follows && !segment.is_pinned()
        });
        let due = due.count();
        let hidden: Vec<_> = self.hidden.drain(..due).collect();
        for (segment, end) in &hidden {
            self.disk
                .unsynced
                .retain(|unsynced| unsynced.base() >= *end);
            self.discard(segment)?;
            let old: Vec<Offset> = self.snapshots.range(..*end).copied().collect();
            for at in old {
                self.discard_snapshot(at)?;
            }
            self.disk.dir_changes += 1;
        }
        Ok(hidden.len())
    }

    /// [`Log::advance_start`] and `Log::discard_below` in one call, for a caller that does not need the checkpoint to
    /// find the log start offset. Returns the number of deleted segments.
    pub fn delete_before(&mut self, offset: Offset) -> Result<usize, ReadError> {
        self.advance_start(offset)?;
        Ok(self.discard_below(self.log_start_offset())?)
    }

    /// Rename the files of a segment for deletion.
    pub(super) fn discard(&mut self, segment: &Segment) -> io::Result<()> {
        SUFFIXES
            .iter()
            .try_for_each(|suffix| self.discard_file(&file_name(segment.base(), suffix)))
    }

    /// Rename a producer snapshot for deletion. Freeing its blocks may wait for the disk, and appends would wait with it.
    pub(super) fn discard_snapshot(&mut self, at: Offset) -> io::Result<()> {
        self.snapshots.remove(&at);
        self.discard_file(&snapshot::file_name(at))
    }

    fn discard_file(&mut self, name: &str) -> io::Result<()> {
        let to = self.dir.join(&format!("{name}{DELETED_SUFFIX}"));
        match self.fs.rename(&self.dir.join(name), &to) {
            Ok(()) => self.garbage.push(to),
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn cut_end(&mut self, to: Offset, now: Timestamp) -> Result<(), ReadError> {
        let set = self.reader.segments.load_full();
        let keep = set.all().partition_point(|segment| segment.base() < to);
        let (kept, removed) = set.all().split_at(keep.max(1));
        let active = kept.last().expect("invariant: a log has a segment");
        let first_removed = active.find(to, active.size(), Source::Disk)?;
        let position = first_removed.map_or(active.size(), |batch| batch.position as u32);
        self.reader.abort_check.truncate(to);
        self.reader
            .segments
            .store(Arc::new(SegmentSet::new(kept.to_vec())));
        active.publish(position, to);
        active.markers.truncate(position);
        // Records below the log start offset may be in the same segment.
        self.reader.log_start.fetch_min(to.0, Ordering::AcqRel);
        self.reader.newest.clear();
        self.reader.cursors.clear();
        self.reader.remembered.clear();
        // Delete snapshots with removed batches before new batches are appended at the same offsets.
        let beyond: Vec<Offset> = self.snapshots.range(Offset(to.0 + 1)..).copied().collect();
        for at in beyond {
            self.remove_snapshot(at)?;
        }
        remove_from_the_end(&*self.fs, &self.dir.get(), removed)?;
        active.unshare(&*self.fs, &self.dir.get())?;
        cut_segment(active, position, to)?;
        self.after_cut(Arc::clone(active), to, now)?;
        self.assert_invariants();
        self.rebuild_producers(kept, to, now)
    }

    fn restart_at(&mut self, offset: Offset, now: Timestamp) -> Result<(), ReadError> {
        self.reader.abort_check.truncate(Offset(0));
        let set = self.reader.segments.load_full();
        self.reader.newest.clear();
        self.reader.cursors.clear();
        self.reader.remembered.clear();
        // Keep segments below the new start until the new segment exists. The log start offset has not been
        // checkpointed yet, so a power failure without them would leave a log that starts at 0.
        let below = self.hidden.partition_point(|(_, end)| *end <= offset);
        let above: Vec<_> = self.hidden.drain(below..).map(|(s, _)| s).collect();
        remove_from_the_end(&*self.fs, &self.dir.get(), &[&above, set.all()].concat())?;
        for at in std::mem::take(&mut self.snapshots) {
            self.remove_snapshot(at)?;
        }
        self.producers = ProducerState::starting_at(offset);
        self.disk.unsynced.clear();
        let active = self.create_segment(offset)?;
        self.reader.log_start.store(offset.0, Ordering::Release);
        self.reader.remote_below.store(0, Ordering::Release);
        let fresh = SegmentSet::new(vec![Arc::clone(&active)]);
        self.reader.segments.store(Arc::new(fresh));
        self.epochs = LeaderEpochs::default();
        self.after_cut(active, offset, now)?;
        self.disk.flushed_start = offset;
        self.publish_first_unstable();
        // Delete the oldest first, so that a power failure leaves no gap.
        let dir = self.dir.get();
        for (segment, _) in std::mem::take(&mut self.hidden) {
            remove_segment(&*self.fs, &dir, segment.base())?;
            self.fs.sync_dir(&dir)?;
        }
        self.assert_invariants();
        Ok(())
    }

    /// Update everything except the producer state for a lower log end offset.
    fn after_cut(&mut self, active: Arc<Segment>, end: Offset, now: Timestamp) -> io::Result<()> {
        active.log.get()?.sync_data()?;
        self.fs.sync_dir(&self.dir.get())?;
        self.disk
            .unsynced
            .retain(|segment| segment.base() < active.base());
        self.active = active;
        self.end = end;
        self.disk.truncate_to(end);
        self.reserved = 0;
        self.truncate_splits();
        self.roll = self.fresh_roll_state(now);
        self.epochs.truncate_from_end(end);
        self.publish_epochs();
        self.save_epochs()
    }

    /// Save the leader epochs after a truncation, before records of other epochs take the place of the removed ones. On a
    /// full disk they are left to the next flush: a truncation frees space and must not fail for lack of it, and until
    /// that flush recovery compares the file with the new batches.
    fn save_epochs(&self) -> io::Result<()> {
        let mut saved = lock(&self.disk.saved_epochs);
        match self.epochs.save(&*self.fs, &self.dir.get()) {
            Ok(()) => *saved = self.disk.epochs_version,
            Err(error) if is_no_space(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn rebuild_producers(
        &mut self,
        segments: &[Arc<Segment>],
        end: Offset,
        now: Timestamp,
    ) -> Result<(), ReadError> {
        let dir = self.dir.get();
        let rebuild = Rebuild {
            fs: &self.fs,
            dir: &dir,
            segments,
            config: &self.config,
            reindex_from: None,
        };
        let (producers, _) = rebuild.run(&mut self.snapshots, |at| at <= end, end, now)?;
        self.producers = producers;
        self.publish_first_unstable();
        Ok(())
    }
}

/// Truncate the files of one segment.
fn cut_segment(segment: &Segment, position: u32, end: Offset) -> Result<(), ReadError> {
    let file = segment.log.get()?;
    file.set_len(position.into())?;
    // Otherwise a power cut could leave aborted records without their entries in the transaction index.
    file.sync_data()?;
    segment.offset_index.truncate_position(position)?;
    segment.time_index.truncate_offset(end)?;
    segment.txn_index.truncate(end)?;
    // The largest timestamp is that of the last entry in the time index, or of a later batch.
    let mut max = segment.time_index.last()?;
    let from = segment
        .offset_index
        .lookup(max.offset, Source::Disk)?
        .position;
    let mut scan = BatchScan::headers(&*file, from.into(), position.into());
    while let Some(batch) = scan.next()? {
        if batch.header.max_timestamp() > max.timestamp {
            max = TimestampOffset {
                timestamp: batch.header.max_timestamp(),
                offset: batch.header.last_offset(),
            };
        }
    }
    segment.set_max_timestamp(Some(max));
    Ok(())
}

/// Delete the files returned by [`Log::take_garbage`].
pub fn remove_garbage(fs: &dyn Fs, garbage: &[PathBuf]) -> io::Result<()> {
    garbage.iter().try_for_each(|path| remove_file(fs, path))
}

/// Delete a file if it exists. As in Apache Kafka, the target of a symbolic link is not deleted: it may be on a disk
/// that is managed separately.
pub(crate) fn remove_file(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    if let Ok(Some(target)) = fs.read_link(path) {
        tracing::info!(link = %path.display(), target = %target.display(), "deleting a symbolic link of a log; its target is kept, but no longer used");
    }
    remove_if_exists(fs, path)
}

impl Segment {
    /// Replace the files of a segment that a backup shares by copies, because they are about to change.
    fn unshare(&self, fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        for suffix in SUFFIXES {
            let path = dir.join(file_name(self.base(), suffix));
            if fs.has_hard_links(&path)? {
                let copy = temporary(&path);
                remove_if_exists(fs, &copy)?;
                let len = fs.stat(&path)?.map_or(0, |stat| stat.len);
                fs.copy(&path, &copy, len)?;
                fs.open(&copy, OpenMode::Write)?.sync_data()?;
                fs.rename(&copy, &path)?;
                // The next use opens the copies.
                self.close_files();
            }
        }
        Ok(())
    }
}

/// Delete the files of segments, starting with the last one and syncing each deletion, so that a power failure
/// leaves no gap.
fn remove_from_the_end(fs: &dyn Fs, dir: &Path, segments: &[Arc<Segment>]) -> io::Result<()> {
    for segment in segments.iter().rev() {
        remove_segment(fs, dir, segment.base())?;
        fs.sync_dir(dir)?;
    }
    Ok(())
}
