//! Knows whether a data directory may lack records that were acknowledged.
//!
//! A replica that has flushed all that it acknowledged is as complete after a crash as after a clean stop, unless the disk
//! has damaged what was flushed. The start notices that in the journal, and in a log that is missing or ends below what was
//! durable.

use std::io;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_protocol::ids::{Offset, TopicPartition};

use super::checkpoints::update;
use super::{Dir, LogManager, Opening};
use crate::checkpoint::{RECOVERY_POINT_FILE, lost_records};
use crate::error::OpenError;
use crate::journal::side_files;
use crate::lock::lock;
use crate::log::Log;

/// What one data directory may have lost.
#[derive(Default)]
pub(super) struct LostRecords {
    /// This process has found a loss, or the note of one.
    was_found: AtomicBool,
    /// The cluster may not know of it yet.
    is_pending: AtomicBool,
    /// Held while the note is written or deleted.
    note: Mutex<()>,
}

impl LostRecords {
    fn set(&self) {
        self.was_found.store(true, Ordering::Release);
        self.is_pending.store(true, Ordering::Release);
    }
}

impl LogManager {
    /// Whether any log may lack records that were acknowledged as durable.
    ///
    /// After [`Self::find`] this covers damaged journals, and losses that an earlier start or `ottla log repair` has noted.
    /// A log that ends below its recovery point, or below batches of the journal, counts from the moment that it is open.
    /// It stays true, also after a crash, until [`Self::forget_lost_records`] or a clean stop with a broker epoch.
    pub fn may_have_lost_records(&self) -> bool {
        (self.dirs.iter()).any(|dir| dir.lost_records.is_pending.load(Ordering::Acquire))
    }

    /// The cluster knows that these replicas may be incomplete, so a later start need not say it again.
    pub fn forget_lost_records(&self) -> io::Result<()> {
        let mut online =
            (0..self.dirs.len()).filter(|dir| self.dirs[*dir].failure.error().is_none());
        online.try_for_each(|dir| self.forget_lost_records_in(dir))
    }

    /// Whether this process has found that the data directory with this index may lack acknowledged records. Unlike
    /// [`Self::may_have_lost_records`], this is for operators, and is not forgotten.
    pub fn has_found_loss_in(&self, dir: usize) -> bool {
        let dir = self.dirs.get(dir);
        dir.is_some_and(|dir| dir.lost_records.was_found.load(Ordering::Acquire))
    }

    pub(super) fn forget_lost_records_in(&self, dir: usize) -> io::Result<()> {
        let (lost, path) = (&self.dirs[dir].lost_records, self.dirs[dir].log_dir.path());
        let _one_at_a_time = lock(&lost.note);
        if lost.is_pending.load(Ordering::Acquire) {
            lost_records::forget(&*self.fs, path)?;
            lost.is_pending.store(false, Ordering::Release);
        }
        Ok(())
    }

    /// Read the note of a data directory after its journal was replayed.
    pub(super) fn find_lost_records(&self, dir: usize, has_damaged_journal: bool) {
        let path = self.dirs[dir].log_dir.path();
        let is_noted = lost_records::is_noted(&*self.fs, path).unwrap_or(false);
        if has_damaged_journal || is_noted {
            self.dirs[dir].lost_records.set();
            let kept: Vec<PathBuf> = side_files::damaged(&*self.fs, path).unwrap_or_default();
            tracing::warn!(dir = %path.display(), damaged_journals = ?kept, "the data directory may lack records that were acknowledged");
        }
    }

    /// Make [`Self::has_found_loss_in`] true, for a loss that says nothing about the other logs in the data directory.
    pub fn show_loss_in(&self, dir: usize) {
        (self.dirs[dir].lost_records.was_found).store(true, Ordering::Release);
    }

    /// Remember that the data directory with this index has lost records, also across a crash.
    pub fn note_lost_records(&self, dir: usize, reason: &str) -> io::Result<()> {
        let (lost, path) = (&self.dirs[dir].lost_records, self.dirs[dir].log_dir.path());
        let _one_at_a_time = lock(&lost.note);
        lost.set();
        lost_records::note(&*self.fs, path, reason)
    }

    /// Compare the end of a log that was just opened with what was known to be durable. If it is lower, the loss is noted
    /// and the checkpointed recovery point is lowered.
    pub(super) fn check_complete(
        &self,
        partition: &TopicPartition,
        dir: usize,
        opening: &Opening,
        log: &Log,
    ) -> Result<(), OpenError> {
        let journaled = self.journals[dir].take_durable_end(partition);
        let durable = opening.recovery_point.max(journaled.unwrap_or(Offset(0)));
        let end = log.log_end_offset();
        if end >= durable {
            return Ok(());
        }
        tracing::error!(%partition, %end, %durable, "the log ends below the offset up to which it was on disk: acknowledged records may be missing");
        let Dir {
            log_dir,
            checkpoints,
            ..
        } = &self.dirs[dir];
        let reason = format!("{partition} was on disk up to offset {durable}, but ends at {end}");
        let noted = self.note_lost_records(dir, &reason);
        // Otherwise the next recovery would take new batches at these offsets for flushed ones.
        let lowered = vec![(partition.clone(), log.recovery_point())];
        let lower = |()| {
            let points = &mut lock(checkpoints).recovery_points;
            update(log_dir, RECOVERY_POINT_FILE, points, lowered)
        };
        noted.and_then(lower).map_err(|error| OpenError::Io {
            dir: log_dir.path().to_owned(),
            error,
        })
    }
}
