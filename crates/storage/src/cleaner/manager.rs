//! Selects the next log to clean, and checkpoints the cleaned offset of each log (`LogCleanerManager.java`).

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};

use super::clean::{Cleaned, CleanerLimits, clean};
use super::cleanable::{Cleanable, LogState, SegmentState, cleanable};
use super::error::CleanError;
use crate::checkpoint::{CLEANER_FILE, Offsets};
use crate::error::ReadError;
use crate::fs::Source;
use crate::fs::{Fs, remove_if_exists, write_atomically};
use crate::lock::lock;
use crate::log::log_config::LogConfig;
use crate::log_dir::log_manager::{LogManager, PartitionLog};
use crate::segment::Segment;

/// State of compaction for all logs of a node. Shared by all cleaner threads.
pub struct LogCleaner {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// End of the last run on each log.
    cleaned: HashMap<TopicPartition, CleanedLog>,
    /// Logs that are being cleaned.
    in_progress: HashSet<TopicPartition>,
    /// Logs that cannot be cleaned until they are repaired or opened again, each with its number of repairs so far.
    uncleanable: HashMap<TopicPartition, (Weak<PartitionLog>, u64)>,
    last_run: Option<Timestamp>,
    /// The data directories whose checkpoint lacks a run.
    unsaved: BTreeSet<usize>,
}

/// End of the last run on a log. It does not apply to a new log with the same name, nor after a repair: a copy from another
/// replica may have records that this one had removed.
struct CleanedLog {
    log: Weak<PartitionLog>,
    mends: u64,
    dir: usize,
    upto: Offset,
}

impl CleanedLog {
    fn is_current(&self, logs: &LogManager) -> bool {
        self.log.upgrade().is_some_and(|log| is_current(logs, &log))
    }
}

/// The log to clean next.
pub struct LogToClean {
    /// The log.
    pub log: Arc<PartitionLog>,
    /// The part that can be cleaned.
    pub cleanable: Cleanable,
}

impl LogCleaner {
    /// Read the checkpoints of all data directories. If one cannot be read, its logs are cleaned from the start.
    pub fn new(logs: &LogManager) -> Self {
        let mut state = State::default();
        for (dir, log_dir) in logs.dirs().enumerate() {
            let offsets = log_dir.read_checkpoint(CLEANER_FILE).unwrap_or_else(|error| {
                tracing::warn!(%error, "cannot read the cleaner checkpoint: all logs in this directory will be cleaned from the start");
                Offsets::new()
            });
            for (partition, upto) in offsets {
                let Some(log) = logs.get(&partition).filter(|log| log.dir_index() == dir) else {
                    continue;
                };
                if is_marked_as_dirty(&log) {
                    continue;
                }
                let (log, mends) = (Arc::downgrade(&log), 0);
                let cleaned = CleanedLog {
                    log,
                    mends,
                    dir,
                    upto,
                };
                state.cleaned.insert(partition, cleaned);
            }
        }
        Self {
            state: Mutex::new(state),
        }
    }

    /// Select the log with the highest dirty ratio among those that are due for cleaning. `logs` are given with their
    /// last stable offset. The selected log is reserved until [`Self::clean`] is called for it. Logs that are not
    /// compacted or are offline are skipped.
    pub fn next(
        &self,
        logs: impl Iterator<Item = (Arc<PartitionLog>, Offset)>,
        now: Timestamp,
    ) -> Option<LogToClean> {
        let dirtiest = self.find_due(logs, now).into_iter().next();
        // Another thread may have reserved the log in the meantime.
        dirtiest.filter(|found| {
            let partition = found.log.topic_partition().clone();
            self.state().in_progress.insert(partition)
        })
    }

    /// All logs that [`Self::next`] could select, the dirtiest first. None of them is reserved.
    pub fn due(
        &self,
        logs: impl Iterator<Item = (Arc<PartitionLog>, Offset)>,
        now: Timestamp,
    ) -> Vec<Arc<PartitionLog>> {
        let due = self.find_due(logs, now).into_iter();
        due.map(|found| found.log).collect()
    }

    fn find_due(
        &self,
        logs: impl Iterator<Item = (Arc<PartitionLog>, Offset)>,
        now: Timestamp,
    ) -> Vec<LogToClean> {
        self.state().last_run = Some(now);
        let logs = logs.filter(|(log, _)| !self.is_excluded(log));
        let mut due = Vec::from_iter(logs.filter_map(|(log, stable)| {
            let cleanable = self.find_cleanable(&log, stable, now)?;
            Some(LogToClean { log, cleanable })
        }));
        due.sort_by(|a, b| b.cleanable.ratio().total_cmp(&a.cleanable.ratio()));
        due
    }

    /// Flush logs that are about to be cleaned, and checkpoint their recovery points together. Otherwise each run writes
    /// that checkpoint, which has a line for every log. If anything fails, the runs do so, and report it.
    pub fn prepare(&self, logs: &LogManager, due: &[Arc<PartitionLog>]) {
        let active = |log: &PartitionLog| log.reader().segment_set().active().base();
        let is_behind = |log: &Arc<PartitionLog>| !logs.is_checkpointed(log, active(log));
        let (behind, mut unflushed): (Vec<_>, Vec<_>) = due.iter().cloned().partition(is_behind);
        unflushed.retain(|log| log.lock().unsynced_bytes() > 0);
        unflushed.extend_from_slice(&behind);
        let left = logs.flush_together(&unflushed);
        if behind.len() > 1 {
            for log in left.into_iter().filter(is_behind) {
                let _ = log.flush();
            }
            let online = behind.iter().filter(|log| log.failure().is_none());
            for dir in BTreeSet::from_iter(online.map(|log| log.dir_index())) {
                let _ = logs.write_checkpoints(dir);
            }
        }
    }

    /// Clean a log returned by [`Self::next`]: flush it, compact it, and checkpoint the cleaned offset. `pace` is
    /// called with the number of bytes read or written. It may block to throttle the run, and returns false to cancel
    /// it.
    ///
    /// # Errors
    /// After an error that is not transient, the log is not cleaned again until it is repaired or reopened.
    pub fn clean(
        &self,
        logs: &LogManager,
        target: &LogToClean,
        limits: &CleanerLimits,
        now: Timestamp,
        pace: &dyn Fn(u64) -> bool,
    ) -> Result<Cleaned, CleanError> {
        let cleaned = self.clean_unsaved(logs, target, limits, now, pace)?;
        self.save(logs)?;
        Ok(cleaned)
    }

    /// As [`Self::clean`], but leaves the checkpoint to [`Self::save`], so that many runs can share one write. After a
    /// crash before that, the log is cleaned again.
    pub fn clean_unsaved(
        &self,
        logs: &LogManager,
        target: &LogToClean,
        limits: &CleanerLimits,
        now: Timestamp,
        pace: &dyn Fn(u64) -> bool,
    ) -> Result<Cleaned, CleanError> {
        let pace = |bytes| match pace(bytes) {
            true => Ok(()),
            false => Err(CleanError::GivenUp),
        };
        let log = &target.log;
        let _no_mend = log.hold_rewrites();
        let dir = log.dir_index();
        let outcome = flush_below(logs, log, target.cleanable.first_uncleanable)
            .and_then(|()| clean(log, target.cleanable, limits, now, &pace))
            .and_then(|cleaned| {
                log.note_compaction(cleaned.upto);
                self.note_run(log, cleaned.upto);
                if is_marked_as_dirty(log) {
                    self.state().write(logs, dir)?;
                    let (fs, path) = dirty_mark(log);
                    remove_if_exists(&*fs, &path)?;
                }
                Ok(cleaned)
            });
        log.restore_segment_list();
        // The old files of a log that has moved are being deleted.
        let outcome = outcome.map_err(|error| match log.dir_index() == dir {
            true => error,
            false => CleanError::GivenUp,
        });
        let mut state = self.state();
        let partition = log.topic_partition();
        state.in_progress.remove(partition);
        if outcome.as_ref().is_err_and(|error| !error.is_transient()) {
            let known = (Arc::downgrade(log), log.mends());
            state.uncleanable.insert(partition.clone(), known);
        }
        outcome
    }

    /// Checkpoint the cleaned offsets of logs that have moved to another data directory there.
    pub fn follow_moves(&self, logs: &LogManager) -> io::Result<()> {
        let mut state = self.state();
        let mut changed_dirs = BTreeSet::new();
        for cleaned in state.cleaned.values_mut() {
            let dir = cleaned.log.upgrade().map(|log| log.dir_index());
            if let Some(dir) = dir.filter(|dir| *dir != cleaned.dir) {
                changed_dirs.extend([cleaned.dir, dir]);
                cleaned.dir = dir;
            }
        }
        let mut changed_dirs = changed_dirs.into_iter();
        changed_dirs.try_for_each(|dir| state.write(logs, dir))
    }

    /// Number of logs in each data directory that cannot be cleaned.
    pub fn uncleanable(&self, logs: &LogManager) -> Vec<(PathBuf, usize)> {
        let state = self.state();
        let dirs: Vec<usize> = (state.uncleanable.values())
            .filter_map(|(log, mends)| log.upgrade().filter(|log| log.mends() == *mends))
            .filter(|log| is_current(logs, log))
            .map(|log| log.dir_index())
            .collect();
        let count = |dir| dirs.iter().filter(|d| **d == dir).count();
        let counted = logs.dirs().enumerate();
        counted
            .map(|(dir, log_dir)| (log_dir.path().to_owned(), count(dir)))
            .collect()
    }

    /// When [`Self::next`] or [`Self::due`] was last called.
    pub fn last_run(&self) -> Option<Timestamp> {
        self.state().last_run
    }

    /// End of the last run on a log.
    pub fn cleaned_up_to(&self, log: &Arc<PartitionLog>) -> Option<Offset> {
        let state = self.state();
        let cleaned = state.cleaned.get(log.topic_partition())?;
        let same = std::ptr::eq(cleaned.log.as_ptr(), Arc::as_ptr(log));
        (same && cleaned.mends == log.mends()).then_some(cleaned.upto)
    }

    /// Whether the log is being cleaned or moved, lacks records, or cannot be cleaned.
    fn is_excluded(&self, log: &Arc<PartitionLog>) -> bool {
        let state = self.state();
        let partition = log.topic_partition();
        let uncleanable = state.uncleanable.get(partition);
        log.is_moving()
            || !log.lost_ranges().is_empty()
            || state.in_progress.contains(partition)
            || uncleanable.is_some_and(|(known, mends)| {
                std::ptr::eq(known.as_ptr(), Arc::as_ptr(log)) && *mends == log.mends()
            })
    }

    /// The part of a log that can be cleaned, if cleaning is due.
    fn find_cleanable(
        &self,
        log: &Arc<PartitionLog>,
        stable: Offset,
        now: Timestamp,
    ) -> Option<Cleanable> {
        let config = {
            let locked = log.lock();
            let may_clean = locked.config().compact && locked.failure().is_none();
            may_clean.then(|| locked.config().clone())?
        };
        let cleaned_upto = self.cleaned_up_to(log);
        match state_of(log, &config, stable) {
            Ok(state) => {
                let found = cleanable(&state, cleaned_upto, &config, now);
                found
                    .is_due(config.min_cleanable_dirty_ratio)
                    .then_some(found)
            }
            Err(error) => {
                tracing::warn!(partition = %log.topic_partition(), %error, "cannot determine the dirty ratio of the log");
                None
            }
        }
    }

    fn note_run(&self, log: &Arc<PartitionLog>, upto: Offset) {
        let (mut state, dir) = (self.state(), log.dir_index());
        let cleaned = CleanedLog {
            log: Arc::downgrade(log),
            mends: log.mends(),
            dir,
            upto,
        };
        state.cleaned.insert(log.topic_partition().clone(), cleaned);
        state.unsaved.insert(dir);
        *lock(&log.unsaved_compaction) = Some(upto);
    }

    /// Write the checkpoints that lack a run. They then have no deleted logs either.
    ///
    /// # Errors
    /// A checkpoint cannot be written. The next call tries again, unless the data directory has failed.
    pub fn save(&self, logs: &LogManager) -> io::Result<()> {
        let mut state = self.state();
        let mut dirs = std::mem::take(&mut state.unsaved);
        if dirs.is_empty() {
            return Ok(());
        }
        state.cleaned.retain(|_, cleaned| {
            let current = cleaned.is_current(logs);
            if !current {
                dirs.insert(cleaned.dir);
            }
            current
        });
        let mut outcome = Ok(());
        for dir in dirs {
            if let Err(error) = state.write(logs, dir) {
                if (logs.dir_failures().nth(dir)).is_some_and(|it| it.error().is_none()) {
                    state.unsaved.insert(dir);
                }
                outcome = Err(error);
            }
        }
        outcome
    }

    fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

impl State {
    fn write(&self, logs: &LogManager, dir: usize) -> io::Result<()> {
        let here = self
            .cleaned
            .iter()
            .filter(|(_, cleaned)| cleaned.dir == dir);
        logs.checkpoint_cleaned_offsets(dir, || {
            (here.clone())
                .filter(|(_, cleaned)| cleaned.is_current(logs))
                .map(|(tp, cleaned)| (tp.clone(), cleaned.upto))
                .collect()
        })?;
        for log in here.filter_map(|(_, cleaned)| cleaned.log.upgrade()) {
            *lock(&log.unsaved_compaction) = None;
        }
        Ok(())
    }
}

/// An empty file in the directory of a log whose entry in the cleaner's checkpoint does not count.
fn dirty_mark(log: &PartitionLog) -> (Arc<dyn Fs>, PathBuf) {
    let locked = log.lock();
    (locked.fs(), locked.dir().join(crate::own_files::DIRTY))
}

fn is_marked_as_dirty(log: &PartitionLog) -> bool {
    let (fs, path) = dirty_mark(log);
    matches!(fs.stat(&path), Ok(Some(_)))
}

/// Have a log cleaned from its start also after a restart, because it is about to get records that it may have removed.
pub(crate) fn mark_as_dirty(log: &PartitionLog) -> io::Result<()> {
    let (fs, path) = dirty_mark(log);
    write_atomically(&*fs, &path, &[])
}

/// Flush a log and checkpoint its recovery point, so that recovery does not take an offset gap left by compaction for
/// data loss.
pub(crate) fn flush(logs: &LogManager, log: &Arc<PartitionLog>) -> Result<(), CleanError> {
    log.flush()?;
    Ok(logs.checkpoint_log(log)?)
}

/// As [`flush`] for a compaction that ends at `end`. A checkpoint that is beyond it already stays as it is.
fn flush_below(logs: &LogManager, log: &Arc<PartitionLog>, end: Offset) -> Result<(), CleanError> {
    match logs.is_checkpointed(log, end) {
        true => Ok(log.flush().map(drop)?),
        false => flush(logs, log),
    }
}

/// Whether this is still the current log of its partition.
fn is_current(logs: &LogManager, log: &Arc<PartitionLog>) -> bool {
    let current = logs.get(log.topic_partition());
    current.is_some_and(|current| Arc::ptr_eq(&current, log))
}

/// The state of a log that [`cleanable`] needs. Timestamps are read only if a compaction lag is configured.
fn state_of(log: &PartitionLog, config: &LogConfig, stable: Offset) -> Result<LogState, ReadError> {
    let reader = log.reader();
    let set = reader.segment_set();
    let mut segments = Vec::with_capacity(set.all().len());
    for segment in reader.whole_segments(&set) {
        let mut max_timestamp = Timestamp::NONE;
        if config.min_compaction_lag_ms > 0 && segment.size() > 0 {
            for part in segment.parts {
                part.check_indexes()?;
            }
            max_timestamp = segment.largest_timestamp()?;
        }
        let first_timestamp = match config.max_compaction_lag_ms < i64::MAX {
            true => first_timestamp(&segment.parts[0])?,
            false => Timestamp::NONE,
        };
        segments.push(SegmentState {
            base: segment.base(),
            size: segment.size(),
            max_timestamp,
            first_timestamp,
        });
    }
    Ok(LogState {
        segments,
        start: reader.log_start_offset(),
        end: reader.log_end_offset(),
        stable,
    })
}

fn first_timestamp(segment: &Segment) -> Result<Timestamp, ReadError> {
    if segment.size() == 0 {
        return Ok(Timestamp::NONE);
    }
    let file = segment.log.get()?;
    let first = segment.header_at(&*file, 0, segment.size(), Source::Disk)?;
    Ok(first.header.max_timestamp())
}
