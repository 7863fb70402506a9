//! The steps by which one log takes part in a sync of the whole file system, which it shares with many others.
//!
//! The log is locked only during each step, and no flush is kept away between them. So each step after a sync first checks
//! that the log is still the one that the sync was meant for.

use std::sync::Arc;

use crate::lock::lock;
use crate::log::Log;
use crate::log::flush::FlushPlan;
use crate::log::journal_mark::{Mark, SegmentEnd};
use crate::log::leader_epoch::LeaderEpochs;
use crate::segment::Segment;

/// A flush that has begun. It takes one sync of the file system, and a second one if there are leader epochs to rename.
pub(crate) struct SharedFlush {
    plan: FlushPlan,
    /// See `Log::flush_conflicts`.
    conflicts: u64,
}

impl SharedFlush {
    pub(crate) fn has_epochs(&self) -> bool {
        self.plan.epochs_version().is_some()
    }
}

/// A commit that has begun. One sync of the file system makes the batches durable, as a write to the journal would: the
/// recovery point stays, so recovery rebuilds indexes and leader epochs.
pub(crate) struct SharedCommit {
    end: SegmentEnd,
    dir_changes: u64,
    /// That of the reader, which changes when the log is truncated or moved.
    generation: u64,
    /// For a log that has none.
    mark: Option<Mark>,
}

impl Log {
    /// Begin a flush of everything appended so far. `None` if the log has to be flushed by itself.
    pub(crate) fn begin_shared_flush(&mut self) -> Option<SharedFlush> {
        self.check_online().ok().filter(|()| !self.linked)?;
        let plan = self.plan_without_files();
        if plan.epochs_version().is_some() {
            (self.epochs.write_temporary(&*self.fs, &self.dir.get())).ok()?;
        }
        let conflicts = self.disk.flush_conflicts;
        Some(SharedFlush { plan, conflicts })
    }

    /// Give the leader epochs their name, after the first sync. False if the log has to be flushed by itself.
    pub(crate) fn continue_shared_flush(&self, flush: &SharedFlush) -> bool {
        self.has_no_conflict_with(flush)
            && LeaderEpochs::rename_temporary(&*self.fs, &self.dir.get()).is_ok()
    }

    /// End the flush after the last sync. False if the log has to be flushed by itself.
    pub(crate) fn end_shared_flush(&mut self, flush: &SharedFlush) -> bool {
        if !self.has_no_conflict_with(flush) {
            return false;
        }
        if let Some(version) = flush.plan.epochs_version() {
            *lock(&self.disk.saved_epochs) = version;
        }
        self.flushed(&flush.plan, Ok(())).is_ok()
    }

    fn has_no_conflict_with(&self, flush: &SharedFlush) -> bool {
        self.disk.flush_conflicts == flush.conflicts && self.failure().is_none()
    }

    /// Begin to make everything durable that was appended so far, and to give the log a mark. `None` if it has to be flushed
    /// by itself, which also reports what is wrong with it.
    pub(crate) fn begin_shared_commit(&mut self) -> Option<SharedCommit> {
        self.check_online().ok()?;
        let create = || Mark::create_unsynced(&*self.fs, &self.dir.get(), self.active_end());
        let created = (!self.has_mark()).then(create).transpose().ok()?;
        Some(SharedCommit {
            end: self.active_end(),
            dir_changes: self.disk.dir_changes,
            generation: self.reader.generation(),
            mark: created.map(|(mark, _)| mark),
        })
    }

    /// End the commit after the sync, which may have failed. True if [`Log::durable_offset`] has reached its batches. The
    /// caller keeps flushes away, because they also make marks.
    pub(crate) fn end_shared_commit(&mut self, mut commit: SharedCommit, is_synced: bool) -> bool {
        let is_valid =
            is_synced && self.failure().is_none() && self.reader.generation() == commit.generation;
        // After a roll, the segment in the name of the new mark may have been compacted already.
        let can_mark = !self.has_mark() && Arc::ptr_eq(&commit.end.segment, &self.active);
        if let Some(mark) = commit.mark.take_if(|_| is_valid && can_mark) {
            self.set_mark(mark);
        }
        if let Some(unused) = commit.mark {
            unused.discard(&*self.fs, &self.dir.get());
        }
        if is_valid {
            self.disk.dir_synced = self.disk.dir_synced.max(commit.dir_changes);
            self.disk.new_dir = false;
            self.segments_synced(&commit.end);
            let is_synced = |segment: &&Arc<Segment>| segment.base() < commit.end.segment.base();
            (self.disk.unsynced.iter().filter(is_synced)).for_each(|segment| segment.close_files());
        }
        is_valid && self.has_mark()
    }
}
