//! The evidence that replicas lack acknowledged records, and the files that keep it over a crash. What follows from it is
//! decided in `partition/manager/losses.rs`.
//!
//! | Evidence at the start | Concerns | Is kept in |
//! |---|---|---|
//! | a damaged journal, or a log that ends below what was durable | the data directory | `ottla.records-lost` |
//! | a recovery point without a directory, not even a renamed one | the log | `ottla.incomplete-replicas` |
//! | a crash while commits did not wait for this disk | the log | `ottla.late-replicas` |
//! | leader epochs and a log start below the first segment | these offsets | an empty first segment |
//! | a listed segment without a file (`segment_list.rs`) | these offsets | `ottla.segments` |

use std::collections::{BTreeSet, HashSet};
use std::io;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_protocol::ids::{Offset, TopicPartition};

use super::checkpoints::update;
use super::segment_list;
use super::{Dir, LogManager, Opening};
use crate::checkpoint::{Offsets, RECOVERY_POINT_FILE, lost_records};
use crate::fs::{Fs, remove_if_exists};
use crate::journal::side_files;
use crate::lock::lock;
use crate::log::Log;
use crate::log::dir_name::{DELETE_SUFFIX, DirName, FUTURE_SUFFIX, STRAY_SUFFIX};
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::recovery::files::{CLEANED_SUFFIX, SWAP_SUFFIX};
use crate::segment::{LOG_SUFFIX, create_empty_files, file_name, parse_offset};

/// A checkpoint with the offset 0 in each line. Without it, the empty log that takes the place of a missing one would count
/// as complete at the next start.
const INCOMPLETE_FILE: &str = crate::own_files::INCOMPLETE_REPLICAS;
/// It has the same format.
const LATE_FILE: &str = crate::own_files::LATE_REPLICAS;
/// The name of a renamed directory has at least this much of a long topic name.
const KEPT_OF_TOPIC: usize = 190;

/// A log that had records on disk, and has no directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingLog {
    /// Its partition.
    pub partition: TopicPartition,
    /// Index of the data directory that had it.
    pub dir: usize,
    /// Its checkpointed recovery point.
    pub durable: Offset,
}

/// The partitions that have a directory, also one that was renamed as deleted, as a stray or as a future log.
#[derive(Default)]
pub(crate) struct PartitionDirs {
    logs: HashSet<TopicPartition>,
    /// With shortened topic names.
    renamed: HashSet<TopicPartition>,
}

impl PartitionDirs {
    /// Add an entry of a data directory.
    pub(crate) fn add(&mut self, name: &str) {
        let log = |name| match DirName::parse(name) {
            DirName::Log(partition) => Some(partition),
            DirName::Deleted | DirName::Other => None,
        };
        let suffixes = [DELETE_SUFFIX, STRAY_SUFFIX, FUTURE_SUFFIX];
        if suffixes.iter().any(|suffix| name.ends_with(suffix)) {
            let partition = name.rsplit_once('.').and_then(|(before, _)| log(before));
            self.renamed.extend(partition.as_ref().map(shortened));
        } else {
            self.logs.extend(log(name));
        }
    }

    pub(crate) fn contains(&self, partition: &TopicPartition) -> bool {
        self.logs.contains(partition) || self.renamed.contains(&shortened(partition))
    }
}

fn shortened(of: &TopicPartition) -> TopicPartition {
    TopicPartition {
        topic: of.topic.chars().take(KEPT_OF_TOPIC).collect(),
        partition: of.partition,
    }
}

/// Whether a log with this recovery point had records on disk.
pub(crate) fn had_records(partition: &TopicPartition, point: Offset, starts: &Offsets) -> bool {
    point > starts.get(partition).copied().unwrap_or(Offset(0))
}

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
        (self.online_dirs()).try_for_each(|dir| dir.forget_lost_records(&*self.fs))
    }

    /// Whether this process has found that the data directory with this index may lack acknowledged records. Unlike
    /// [`Self::may_have_lost_records`], this is for operators, and is not forgotten.
    pub fn has_found_loss_in(&self, dir: usize) -> bool {
        let dir = self.dirs.get(dir);
        dir.is_some_and(|dir| dir.lost_records.was_found.load(Ordering::Acquire))
    }

    /// Read the note of a data directory after its journal was replayed.
    pub(super) fn find_lost_records(&self, dir: usize, has_damaged_journal: bool) {
        let path = self.dirs[dir].log_dir.path();
        let is_noted = lost_records::is_noted(&*self.fs, path).unwrap_or(false);
        if has_damaged_journal || is_noted {
            self.dirs[dir].lost_records.set();
            let kept = side_files::damaged(&*self.fs, path).unwrap_or_default();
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
    ) -> io::Result<()> {
        let journaled = self.journals[dir].take_durable_end(partition);
        let durable = opening.recovery_point.max(journaled.unwrap_or(Offset(0)));
        let end = log.log_end_offset();
        if end >= durable {
            return Ok(());
        }
        tracing::error!(%partition, %end, %durable, "the log ends below the offset up to which it was on disk: acknowledged records may be missing");
        let reason = format!("{partition} was on disk up to offset {durable}, but ends at {end}");
        self.note_lost_records(dir, &reason)?;
        // Otherwise the next recovery would take new batches at these offsets for flushed ones.
        let lowered = vec![(partition.clone(), log.recovery_point())];
        let dir = &self.dirs[dir];
        let points = &mut lock(&dir.checkpoints).recovery_points;
        update(&dir.log_dir, RECOVERY_POINT_FILE, points, lowered)
    }

    /// The logs that had records on disk, and are in no data directory now. Call this before the first [`Self::create`], which
    /// removes the evidence. While a data directory has failed, there are none, because they may be in it.
    pub fn missing_logs(&self) -> io::Result<Vec<MissingLog>> {
        let mut missing = Vec::new();
        for (index, dir) in self.dirs.iter().enumerate() {
            if dir.failure.error().is_some() {
                return Ok(Vec::new());
            }
            let checkpoints = lock(&dir.checkpoints);
            let points = checkpoints.recovery_points.iter();
            let unknown = points.filter(|(id, _)| !checkpoints.unopened.contains(id));
            let filled =
                unknown.filter(|(id, point)| had_records(id, **point, &checkpoints.starts));
            missing.extend(filled.map(|(id, point)| MissingLog {
                partition: id.clone(),
                dir: index,
                durable: *point,
            }));
        }
        if !missing.is_empty() {
            let mut present = PartitionDirs::default();
            for dir in self.dirs() {
                let entries = self.fs.list(dir.path())?;
                entries.iter().for_each(|entry| present.add(&entry.name));
            }
            missing.retain(|log| !present.contains(&log.partition));
        }
        Ok(missing)
    }

    /// Remove the recovery points of deleted logs from the checkpoints, so that their directories can go. A directory is
    /// removed even if this fails, because that may be what makes room on a full disk.
    pub(super) fn forget_deleted_logs(&self) {
        let _no_new_log = lock(&self.creating);
        for dir in self.online_dirs() {
            let mut checkpoints = lock(&dir.checkpoints);
            let mut kept = checkpoints.recovery_points.clone();
            kept.retain(|log, _| checkpoints.unopened.contains(log) || self.get(log).is_some());
            if kept.len() < checkpoints.recovery_points.len() {
                match dir.log_dir.write_checkpoint(RECOVERY_POINT_FILE, &kept) {
                    Ok(()) => checkpoints.recovery_points = kept,
                    Err(error) => drop(dir.failure.report_error(error)),
                }
            }
        }
    }

    /// Name the logs that have other replicas, before they are opened.
    pub fn set_replicated(&self, partitions: HashSet<TopicPartition>) {
        *lock(&self.replicated) = partitions;
    }

    /// Name the topics that are or were tiered, before their logs are opened. Their first segments are missing on purpose.
    pub fn set_once_tiered(&self, topics: HashSet<String>) {
        *lock(&self.once_tiered) = topics;
    }

    /// Whether a log has other replicas, and should have all its segments on this disk.
    pub(super) fn has_all_segments_here(&self, partition: &TopicPartition) -> bool {
        lock(&self.replicated).contains(partition)
            && !lock(&self.once_tiered).contains(&partition.topic)
    }

    /// Create an empty first segment if both the checkpoint and the leader epochs say that the replica in `dir` has records
    /// before its first segment. Otherwise it would start there, and as a leader have its followers delete their copies.
    /// Apache Kafka leaves a log out of the checkpoint if it starts with a segment, so that alone says nothing.
    pub(super) fn keep_start(
        &self,
        partition: &TopicPartition,
        dir: &Path,
        opening: &Opening,
    ) -> io::Result<()> {
        if !self.has_all_segments_here(partition) {
            return Ok(());
        }
        // What cannot be read here is reported when the log is opened.
        let entries = self.fs.list(dir).unwrap_or_default();
        let names = entries.iter().map(|entry| &entry.name);
        // The start completes the replacement of a segment, unless one of its files is still being written.
        let is_unfinished = |base: &str| {
            let mut names = names.clone();
            names.any(|name| name.starts_with(base) && name.ends_with(CLEANED_SUFFIX))
        };
        let bases = names.clone().filter_map(|name| {
            let swap = name.strip_suffix(SWAP_SUFFIX);
            let base = swap.unwrap_or(name).strip_suffix(LOG_SUFFIX)?;
            parse_offset(base).filter(|_| swap.is_none() || !is_unfinished(base))
        });
        let Some(first) = bases.min().filter(|base| *base > opening.log_start_offset) else {
            return Ok(());
        };
        let epochs = LeaderEpochs::load(&*self.fs, dir).unwrap_or_default();
        let start = epochs.entries().first().map(|it| it.start_offset);
        // The list can be behind a deletion, so it counts only if the leader epochs are gone too.
        let start = (start.or_else(|| segment_list::first_listed(&*self.fs, dir))).unwrap_or(first);
        // A follower that begins its log again creates an empty segment before it changes the two files.
        let stat = self.fs.stat(&dir.join(file_name(first, LOG_SUFFIX)));
        if start >= first || !stat.is_ok_and(|it| it.is_some_and(|stat| stat.len > 0)) {
            return Ok(());
        }
        let start = start.max(opening.log_start_offset);
        if *opening == Opening::UNKNOWN {
            // After a kill, the leader epochs can be behind a deletion.
            tracing::info!(%partition, %start, below = %first, "no checkpoint tells whether the records before the first segment were deleted: the other replicas decide");
        } else {
            tracing::warn!(%partition, %start, below = %first, "the first segments of the log are missing, although their records were not deleted");
        }
        create_empty_files(&*self.fs, dir, start)
    }

    /// The partitions that any data directory lists.
    pub fn incomplete_replicas(&self) -> io::Result<BTreeSet<TopicPartition>> {
        self.read_list(INCOMPLETE_FILE)
    }

    /// The partitions that any data directory lists as possibly ahead of their disks.
    pub fn late_replicas(&self) -> io::Result<BTreeSet<TopicPartition>> {
        self.read_list(LATE_FILE)
    }

    fn read_list(&self, file: &str) -> io::Result<BTreeSet<TopicPartition>> {
        let mut listed = BTreeSet::new();
        for dir in self.online_dirs() {
            listed.extend(dir.log_dir.read_checkpoint(file)?.into_keys());
        }
        Ok(listed)
    }

    /// Replace the list in all data directories that work. It is on disk when this returns.
    pub fn save_incomplete_replicas(&self, listed: &BTreeSet<TopicPartition>) -> io::Result<()> {
        self.save_list(INCOMPLETE_FILE, listed)
    }

    /// As [`Self::save_incomplete_replicas`], for [`Self::late_replicas`].
    pub fn save_late_replicas(&self, listed: &BTreeSet<TopicPartition>) -> io::Result<()> {
        self.save_list(LATE_FILE, listed)
    }

    fn save_list(&self, file: &str, listed: &BTreeSet<TopicPartition>) -> io::Result<()> {
        let lines: Offsets = listed.iter().map(|id| (id.clone(), Offset(0))).collect();
        let save = |dir: &Dir| {
            if !lines.is_empty() {
                return dir.log_dir.write_checkpoint(file, &lines);
            }
            remove_if_exists(&*self.fs, &dir.log_dir.path().join(file))?;
            self.fs.sync_dir(dir.log_dir.path())
        };
        // A full disk must not keep the list from the others.
        let saved: Vec<_> = self.online_dirs().map(save).collect();
        saved.into_iter().collect()
    }

    pub(super) fn online_dirs(&self) -> impl Iterator<Item = &Dir> {
        self.dirs.iter().filter(|dir| dir.failure.error().is_none())
    }
}

impl Dir {
    pub(super) fn forget_lost_records(&self, fs: &dyn Fs) -> io::Result<()> {
        let lost = &self.lost_records;
        let _one_at_a_time = lock(&lost.note);
        if lost.is_pending.load(Ordering::Acquire) {
            lost_records::forget(fs, self.log_dir.path())?;
            lost.is_pending.store(false, Ordering::Release);
        }
        Ok(())
    }
}
