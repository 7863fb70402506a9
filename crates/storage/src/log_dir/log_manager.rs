//! All logs of the node (`LogManager.java`): opens them in parallel, and creates, deletes, checkpoints and closes them.
//!
//! The log manager has no threads and reads no clock: the broker calls it and passes the time. Operations on all logs
//! process several at a time, and an error in one log does not stop the others.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, RwLock};

use ottla_protocol::ids::{Offset, Timestamp, TopicId, TopicPartition};

use crate::checkpoint::Offsets;
use crate::error::{AppendError, OpenError};
use crate::fs::Fs;
use crate::lock::order::{OrderedGuard, Rank};
use crate::lock::{lock, unpoisoned};
use crate::log::Log;
use crate::log::flush::FlushPlan;
use crate::log::log_config::LogConfig;
use crate::log::log_dir_failure::LogDirFailure;
use crate::log::read::LogReader;
use crate::log::recovery::{Opening, Recovered};
use crate::log_dir::LogDir;

mod abandoned;
mod checkpoints;
mod cleaned_offsets;
mod close;
mod duplicates;
mod future_log;
mod high_watermarks;
mod hold;
mod inherited;
mod journal;
mod kept_tails;
mod load;
mod load_order;
pub(crate) mod losses;
mod parallel;
mod preferred_dirs;
mod recovery_sync;
mod removal;
mod removed_files;
mod removed_replicas;
mod segment_list;
mod shared_dirs;
mod shared_sync;
mod strays;
mod tiered;
mod trash;
mod unopened;
mod writeback;

use checkpoints::{Checkpoints, LogStart};
use future_log::FutureLogs;
pub use future_log::{Assign, FutureLog};
pub use journal::{Journal, JournalStats};
pub use load::{Decide, Disposition, LoadReport, Outcome};
use load_order::RequestedTopics;
use losses::LostRecords;
pub use losses::MissingLog;
use recovery_sync::RecoverySync;
use removal::{PendingDelete, RenamedFiles};
pub use removed_replicas::StrayRecords;
use segment_list::SegmentList;
pub(crate) use shared_dirs::check_targets;
pub use strays::Stray;
use trash::Trash;
use unopened::{Found, Unopened};
pub use writeback::Writeback;

/// The log of a partition, shared between threads.
pub struct PartitionLog {
    topic_partition: TopicPartition,
    /// Changes when the log is moved to another data directory.
    dir: AtomicUsize,
    reader: Arc<LogReader>,
    log: Mutex<Log>,
    /// Held from planning a flush to handling its result. The kernel reports a failed write only once, so the second of
    /// two concurrent syncs could succeed although data was lost.
    flushing: Mutex<()>,
    failure: Arc<OnceLock<Arc<io::Error>>>,
    /// Failure states of all data directories.
    dir_failures: Arc<[Arc<LogDirFailure>]>,
    /// Journals of all data directories.
    journals: Arc<[Arc<Journal>]>,
    /// Held while compaction renames files, mostly without the log's lock, and while the log is truncated.
    swapping: Mutex<()>,
    /// Held while a segment is written anew, by compaction or to repair it. Both use the same file names.
    rewriting: Mutex<()>,
    /// Number of segments that were repaired.
    mends: AtomicU64,
    /// Where the last compaction ended, while the cleaner's checkpoint lacks it.
    pub(crate) unsaved_compaction: Mutex<Option<Offset>>,
    /// Where the last compaction before the start of the broker ended.
    compacted_at_start: Offset,
    /// Not held during I/O.
    segment_list: Mutex<SegmentList>,
    /// The log is being copied to another data directory, so it is not compacted.
    is_moving: AtomicBool,
    /// False once its directory was found to have no `*.removed` file.
    may_have_removed_files: AtomicBool,
}

impl PartitionLog {
    fn new(
        topic_partition: TopicPartition,
        dir: usize,
        mut log: Log,
        manager: &LogManager,
    ) -> Self {
        let dir_failures = &manager.dir_failures;
        log.set_dir_failure(Arc::clone(&dir_failures[dir]));
        Self {
            compacted_at_start: manager.dirs[dir].compacted_below(&topic_partition),
            topic_partition,
            dir: AtomicUsize::new(dir),
            reader: log.reader(),
            failure: log.own_failure(),
            log: Mutex::new(log),
            flushing: Mutex::new(()),
            dir_failures: Arc::clone(dir_failures),
            journals: Arc::clone(&manager.journals),
            swapping: Mutex::new(()),
            rewriting: Mutex::new(()),
            mends: AtomicU64::new(0),
            unsaved_compaction: Mutex::new(None),
            segment_list: Mutex::default(),
            is_moving: AtomicBool::new(false),
            may_have_removed_files: AtomicBool::new(true),
        }
    }

    /// Whether the data directory has failed. The log is then neither read nor written.
    pub fn is_offline(&self) -> bool {
        self.dir_failure().error().is_some()
    }

    /// The error that took the log or its data directory offline, if any. The log accepts no appends until it is
    /// reopened.
    pub fn failure(&self) -> Option<&Arc<io::Error>> {
        self.dir_failure().error().or(self.failure.get())
    }

    /// The partition.
    pub fn topic_partition(&self) -> &TopicPartition {
        &self.topic_partition
    }

    /// Index of the data directory that contains the log.
    pub fn dir_index(&self) -> usize {
        self.dir.load(Ordering::Acquire)
    }

    fn dir_failure(&self) -> &LogDirFailure {
        &self.dir_failures[self.dir_index()]
    }

    /// The reader of the log, which needs no lock.
    pub fn reader(&self) -> &Arc<LogReader> {
        &self.reader
    }

    /// Whether the log is being copied to another data directory.
    pub fn is_moving(&self) -> bool {
        self.is_moving.load(Ordering::Relaxed)
    }

    /// The file system, and the directory of the log in it.
    pub(crate) fn files(&self) -> (Arc<dyn Fs>, Arc<PathBuf>) {
        let log = self.lock();
        (log.fs(), log.dir())
    }

    /// Prevent other threads from renaming the files of the log while the guard is held.
    pub(crate) fn hold_names(&self) -> OrderedGuard<'_, ()> {
        Rank::Names.lock(&self.swapping)
    }

    /// Prevent other threads from writing a segment anew while the guard is held.
    pub(crate) fn hold_rewrites(&self) -> OrderedGuard<'_, ()> {
        Rank::Rewrite.lock(&self.rewriting)
    }

    /// The number of segments that were repaired since the log was opened.
    pub fn mends(&self) -> u64 {
        self.mends.load(Ordering::Relaxed)
    }

    pub(crate) fn count_mend(&self) {
        self.mends.fetch_add(1, Ordering::Relaxed);
    }

    /// Lock the log. Do not hold the guard while waiting.
    pub fn lock(&self) -> MutexGuard<'_, Log> {
        Rank::Log.assert_is_next();
        // After a panic during an append, readers still see the state before it.
        lock(&self.log)
    }

    /// Flush everything appended so far without blocking appends. Returns the offset below which everything is on disk.
    pub fn flush(&self) -> Result<Offset, AppendError> {
        let _one_at_a_time = Rank::Flush.lock(&self.flushing);
        let plan = self.lock().flush_plan()?;
        self.run_flush(&plan)
    }

    /// As [`Self::flush`], and also write indexes and a producer snapshot, to shorten recovery. False if nothing has
    /// changed since the last checkpoint.
    fn checkpoint(&self) -> Result<bool, AppendError> {
        let _one_at_a_time = Rank::Flush.lock(&self.flushing);
        let plan = self.lock().checkpoint_plan()?;
        plan.map_or(Ok(false), |plan| self.run_flush(&plan).map(|_| true))
    }

    fn run_flush(&self, plan: &FlushPlan) -> Result<Offset, AppendError> {
        let outcome = plan.run();
        self.lock().flushed(plan, outcome)?;
        Ok(plan.upto())
    }
}

/// All logs of the node.
pub struct LogManager {
    fs: Arc<dyn Fs>,
    dirs: Vec<Dir>,
    /// Failure states of the data directories.
    dir_failures: Arc<[Arc<LogDirFailure>]>,
    journals: Arc<[Arc<Journal>]>,
    logs: RwLock<HashMap<TopicPartition, Arc<PartitionLog>>>,
    unopened: Unopened,
    requested: Mutex<RequestedTopics>,
    /// Second logs of partitions that are also in `unopened`.
    duplicates: Mutex<Vec<(TopicPartition, Found)>>,
    /// Held while a log is created.
    creating: Mutex<()>,
    threads: parallel::Threads,
    pending_deletes: Mutex<Vec<PendingDelete>>,
    garbage: Mutex<Vec<RenamedFiles>>,
    trash: Trash,
    future_logs: FutureLogs,
    preferred_dirs: preferred_dirs::PreferredDirs,
    /// Names of the topics whose logs are opened as tiered.
    tiered: Mutex<HashSet<String>>,
    /// See [`Self::set_replicated`].
    replicated: Mutex<HashSet<TopicPartition>>,
    /// See [`Self::set_once_tiered`].
    once_tiered: Mutex<HashSet<String>>,
    /// See [`Self::keep_for`].
    kept_dirs: Mutex<(Vec<usize>, HashSet<TopicPartition>)>,
}

struct Dir {
    log_dir: LogDir,
    failure: Arc<LogDirFailure>,
    /// The last shutdown was clean.
    was_clean: bool,
    /// The start has found a checkpoint of the recovery points.
    had_recovery_points: bool,
    /// The cleaner's checkpoint at the start.
    compacted_at_start: Offsets,
    lost_records: LostRecords,
    recovery_sync: RecoverySync,
    /// New logs are created in other directories, if there are any.
    is_cordoned: AtomicBool,
    /// Number of logs in the directory.
    logs: AtomicUsize,
    /// Content of the checkpoint files. Locked while they are written.
    checkpoints: Mutex<Checkpoints>,
    /// Checkpointed high watermarks; `None` until they are needed, which is only the case for partitions with several
    /// replicas.
    high_watermarks: Mutex<Option<Offsets>>,
    /// Content of the cleaner's checkpoint; `None` until the next log is created.
    cleaned_offsets: Mutex<Option<Offsets>>,
    /// Logs whose log start offsets are waiting to be checkpointed by [`LogManager::checkpoint_log_starts`].
    pending_starts: Mutex<Vec<LogStart>>,
}

impl LogManager {
    pub(crate) fn fs(&self) -> &dyn Fs {
        &*self.fs
    }

    /// The data directories.
    pub fn dirs(&self) -> impl ExactSizeIterator<Item = &LogDir> {
        self.dirs.iter().map(|dir| &dir.log_dir)
    }

    /// Failure state of the data directories, in the order of [`Self::dirs`].
    pub fn dir_failures(&self) -> impl ExactSizeIterator<Item = &Arc<LogDirFailure>> {
        self.dirs.iter().map(|dir| &dir.failure)
    }

    /// Take the data directories offline that have been removed or unmounted. Writes to their open files would still
    /// succeed, but the next start would not find the records.
    pub fn fail_missing_dirs(&self) {
        for dir in &self.dirs {
            if dir.failure.error().is_none() && dir.log_dir.is_gone() {
                dir.failure.report_gone();
            }
        }
    }

    /// Create new logs only in the other data directories. Those that are there stay.
    pub fn cordon(&self, is_cordoned: impl Fn(&Path) -> bool) {
        for dir in &self.dirs {
            let is_cordoned = is_cordoned(dir.log_dir.path());
            dir.is_cordoned.store(is_cordoned, Ordering::Relaxed);
        }
    }

    /// Whether a data directory gets no new logs.
    pub fn is_cordoned(&self, dir: usize) -> bool {
        let dir = self.dirs.get(dir);
        dir.is_some_and(|dir| dir.is_cordoned.load(Ordering::Relaxed))
    }

    /// Create no other logs than those of `partitions` in the data directories `dirs`, as long as another one works.
    pub fn keep_for(&self, dirs: Vec<usize>, partitions: HashSet<TopicPartition>) {
        *lock(&self.kept_dirs) = (dirs, partitions);
    }

    /// Release the disk space preallocated by the logs in a data directory.
    pub fn release_reserves(&self, dir: usize) {
        for log in self.list().into_iter().filter(|log| log.dir_index() == dir) {
            if let Err(error) = log.lock().stop_preallocating() {
                tracing::warn!(partition = %log.topic_partition, %error, "cannot release preallocated disk space");
            }
        }
    }

    /// The log of a partition, if it is open.
    pub fn get(&self, partition: &TopicPartition) -> Option<Arc<PartitionLog>> {
        self.read().get(partition).cloned()
    }

    /// All open logs, in no particular order.
    pub fn list(&self) -> Vec<Arc<PartitionLog>> {
        self.read().values().cloned().collect()
    }

    /// The log of a partition. If it exists but is not open, it is opened; if it is in the trash, it is taken back; if only
    /// its future log exists, that is used; otherwise the log is created in the data directory with the fewest logs.
    /// Checkpointed offsets of a deleted log with the same name are deleted first. If this fails after the directory was created, the log counts as existing but not open, and
    /// [`Self::load`] opens it there.
    pub fn create(
        &self,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        config: LogConfig,
        now: Timestamp,
    ) -> Result<Arc<PartitionLog>, OpenError> {
        let _one_at_a_time = lock(&self.creating);
        let mut found = self.unopened.take(partition);
        if let Some(log) = self.get(partition) {
            return check_topic_id(&log, topic_id);
        }
        let is_new = found.is_none();
        let created = self.create_at(&mut found, partition, topic_id, config, now);
        if is_new && matches!(created, Err(OpenError::TopicId { .. })) {
            // Otherwise the directory would count as this log's, and be deleted with it.
            self.check_case(partition)?;
        }
        if let Some(found) = found {
            let exists = created.is_ok() || self.keep_if_created(partition, found);
            if is_new && exists {
                self.dirs[found.dir].logs.fetch_add(1, Ordering::Relaxed);
            }
        }
        created
    }

    /// Fails if another log has the same name but for its case, which the file systems of macOS and Windows ignore.
    fn check_case(&self, partition: &TopicPartition) -> Result<(), OpenError> {
        let mut known = self.unopened.waiting();
        known.extend(self.read().keys().cloned());
        let other = known.iter().find(|other| {
            other.partition == partition.partition
                && other.topic.eq_ignore_ascii_case(&partition.topic)
        });
        other.map_or(Ok(()), |other| {
            Err(OpenError::Io {
                dir: partition.to_string().into(),
                error: io::Error::other(format!(
                    "this file system ignores case, and the directory is that of {other}"
                )),
            })
        })
    }

    /// Open the log at `found`, or create one in the directory with the fewest logs and set `found` to it.
    fn create_at(
        &self,
        found: &mut Option<Found>,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        config: LogConfig,
        now: Timestamp,
    ) -> Result<Arc<PartitionLog>, OpenError> {
        if found.is_none() {
            *found = self.take_abandoned(partition, topic_id)?;
        }
        self.remove_stale_entries(partition)?;
        if found.is_none() {
            *found = self.take_back(partition, topic_id)?;
        }
        let Some((dir, opening)) = self.choose_dir(partition, *found) else {
            return Err(OpenError::Io {
                dir: partition.to_string().into(),
                error: io::Error::other("the data directory has failed"),
            });
        };
        let is_known = found.replace(Found { dir, opening }).is_some();
        if is_known {
            self.check_present(partition, dir)?;
        }
        let Dir {
            log_dir, failure, ..
        } = &self.dirs[dir];
        let path = log_dir.path().join(partition.to_string());
        let fs = Arc::clone(&self.fs);
        let gaps_below = self.dirs[dir].gaps_below(partition);
        let config = (config, self.is_tiered(partition), gaps_below);
        let opened = (self.journals[dir].replay_for(partition, &path))
            .and_then(|()| Log::open_as(fs, &path, topic_id, config, opening, now));
        let (log, _) = opened.map_err(|error| failure.report_open_error(error))?;
        if is_known {
            let checked = self.check_complete(partition, dir, &opening, &log);
            checked.map_err(|error| OpenError::Io { dir: path, error })?;
        } else {
            let _of_an_earlier_log = self.journals[dir].take_durable_end(partition);
        }
        let log = Arc::new(PartitionLog::new(partition.clone(), dir, log, self));
        self.register(&log);
        Ok(log)
    }

    /// Handle a log that could not be created. If its directory exists, the log is kept as unopened, so that the next
    /// attempt does not create another one in a different data directory. Returns whether the directory exists.
    fn keep_if_created(&self, partition: &TopicPartition, found: Found) -> bool {
        let Dir {
            log_dir,
            checkpoints,
            ..
        } = &self.dirs[found.dir];
        let path = log_dir.path().join(partition.to_string());
        let exists = !matches!(self.fs.stat(&path), Ok(None));
        if exists {
            lock(checkpoints).unopened.insert(partition.clone());
            self.unopened.put_back(partition, found);
        }
        exists
    }

    /// The data directory for a log and how to open it there: where it was found, or else the preferred directory or
    /// the one with the fewest logs, which is only cordoned if all are. `None` if that directory has failed.
    fn choose_dir(
        &self,
        partition: &TopicPartition,
        found: Option<Found>,
    ) -> Option<(usize, Opening)> {
        let preferred = self.preferred_dirs.take(partition);
        let online = |dir: &usize| self.dirs[*dir].failure.error().is_none();
        if let Some(Found { dir, opening }) = found {
            return online(&dir).then_some((dir, opening));
        }
        let (kept_dirs, kept_for) = &*lock(&self.kept_dirs);
        let is_for_others = |dir| kept_dirs.contains(&dir) && !kept_for.contains(partition);
        let emptiest = (0..self.dirs.len()).filter(online).min_by_key(|dir| {
            let logs = self.dirs[*dir].logs.load(Ordering::Relaxed);
            let is_second = preferred != Some(*dir);
            (self.is_cordoned(*dir), is_for_others(*dir), is_second, logs)
        });
        emptiest.map(|dir| (dir, Opening::UNKNOWN))
    }

    /// Flush the logs in `due` for which `flush.ms` has elapsed.
    pub fn flush_due(&self, mut due: Vec<Arc<PartitionLog>>, now: Timestamp) {
        due.retain(|log| log.lock().flush_due(now));
        self.threads.for_each(&due, |log| {
            let _offline = log.flush();
        });
    }

    /// Remove the state of idle producers.
    pub fn expire_producers(&self, now: Timestamp) {
        for log in self.list() {
            log.lock().expire_producers(now);
        }
    }

    /// Flush every changed log and checkpoint recovery points and log start offsets, which shortens recovery. Then
    /// delete segments below the checkpointed log start offsets. A log that fails goes offline and keeps its old
    /// recovery point. Idle file descriptors are closed, and reopened when needed.
    pub fn checkpoint(&self) -> io::Result<()> {
        self.mend_inherited_files();
        let changed = self.checkpoint_logs();
        self.journals
            .iter()
            .for_each(|journal| journal.checkpoint());
        let online = |dir: &usize| self.dirs[*dir].failure.error().is_none();
        (changed.into_iter().filter(online)).try_for_each(|dir| self.write_checkpoints(dir))
    }

    /// Checkpoint each changed log. Returns the data directories that have any.
    fn checkpoint_logs(&self) -> BTreeSet<usize> {
        let (logs, changed) = (self.list(), Mutex::new(BTreeSet::new()));
        let shares_sync = |log: &Arc<PartitionLog>| {
            let log = log.lock();
            log.needs_checkpoint() && !log.needs_writeback()
        };
        let (mut small, mut others): (Vec<_>, Vec<_>) = logs.into_iter().partition(shares_sync);
        for (dir, journal) in self.journals.iter().enumerate() {
            let is_here = |log: &Arc<PartitionLog>| log.dir_index() == dir;
            if !(journal.shared.file_system)
                .is_worth(small.iter().filter(|log| is_here(log)).count())
            {
                others.extend(small.extract_if(.., |log| is_here(log)));
            }
        }
        // These come first, because the shared sync would write all their batches at once.
        self.threads.for_each_gently(&others, |log| {
            if let Ok(true) = log.checkpoint() {
                lock(&changed).insert(log.dir_index());
            }
            log.lock().close_idle_files();
        });
        small.retain(|log| {
            let deleted_snapshot = log.lock().begin_checkpoint();
            deleted_snapshot.is_ok()
        });
        self.threads
            .for_each_gently(&self.flush_together(&small), |log| {
                if log.flush().is_err() {
                    log.lock().repeat_checkpoint();
                }
            });
        for log in &small {
            lock(&changed).insert(log.dir_index());
            log.lock().close_idle_files();
        }
        unpoisoned(changed.into_inner())
    }

    /// Remove the records of a follower from offset `to` on, and checkpoint the lower recovery point before anything can be
    /// appended.
    pub fn truncate_to(
        &self,
        log: &Arc<PartitionLog>,
        to: Offset,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let is_cut = to < log.reader.log_end_offset();
        self.truncate(log, |log| log.truncate_to(to, now).map(|()| is_cut))
    }

    /// Let a log that was truncated within a batch or a gap end after its last batch, so that the follower fetches the
    /// offsets in between. Otherwise a batch whose header names too high an offset would leave a hole.
    pub fn truncate_to_last_batch(
        &self,
        log: &Arc<PartitionLog>,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        let set = log.reader.segment_set();
        let Ok((end, ..)) = set.active().scan_tail(set.active().size()) else {
            return Ok(());
        };
        self.truncate_to(log, end.max(log.reader.local_start_offset()), now)
    }

    /// Delete all records of a follower, and continue with an empty log at `offset`.
    pub fn truncate_fully(
        &self,
        log: &Arc<PartitionLog>,
        offset: Offset,
        now: Timestamp,
    ) -> Result<(), AppendError> {
        self.truncate(log, |log| log.truncate_fully(offset, now).map(|()| true))
    }

    /// Truncate a log with `cut`, which returns whether records were removed.
    fn truncate(
        &self,
        log: &Arc<PartitionLog>,
        cut: impl FnOnce(&mut Log) -> Result<bool, AppendError>,
    ) -> Result<(), AppendError> {
        let _names = log.hold_names();
        // A flush that was planned before would count later records at the same offsets as flushed.
        let _flushing = Rank::Flush.lock(&log.flushing);
        if cut(&mut log.lock())? {
            let written = self.checkpoint_log(log);
            written.map_err(|error| log.lock().fail(error))?;
        }
        Ok(())
    }

    fn read(&self) -> std::sync::RwLockReadGuard<'_, HashMap<TopicPartition, Arc<PartitionLog>>> {
        unpoisoned(self.logs.read())
    }
}

fn check_topic_id(
    log: &Arc<PartitionLog>,
    expected: Option<TopicId>,
) -> Result<Arc<PartitionLog>, OpenError> {
    let locked = log.lock();
    match (locked.topic_id(), expected) {
        (Some(found), Some(expected)) if found != expected => Err(OpenError::TopicId {
            dir: locked.dir().to_path_buf(),
            found,
            expected,
        }),
        _ => Ok(Arc::clone(log)),
    }
}

impl Dir {
    /// Where the log of a partition is, or would be, in this directory.
    fn path_of(&self, partition: &TopicPartition) -> PathBuf {
        self.log_dir.path().join(partition.to_string())
    }
}
