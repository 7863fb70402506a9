//! Makes the logs of a data directory durable through its journal, and syncs their segments to free it.
//!
//! The journal only ever saves a flush. A log that it does not take is flushed: one without a mark, one with a long run of
//! batches, which are not worth writing twice, and all while there is no journal. Many such logs share a sync.
//!
//! It has no thread. The caller runs [`Journal::commit`] for those who wait, and [`Journal::maintain`] on another thread
//! whenever [`Journal::take_due`] says so. `recovery` replays it after a crash, and `erasure` removes the records
//! that it no longer needs.

use std::collections::HashMap;
use std::fmt;
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use ottla_protocol::ids::{Offset, TopicId, TopicPartition};
use ottla_protocol::record::stored::split_stored;
use uuid::Uuid;

use super::shared_sync::SharedSync;
use super::writeback::Backlog;
use super::{LogManager, PartitionLog};
use crate::error::AppendError;
use crate::fs::{Fs, is_no_space, is_out_of_descriptors, read_up_to, temporary};
use crate::journal::FILE_NAME;
use crate::journal::format::Entry;
use crate::journal::replay::Replay;
use crate::journal::ring::{MIN_SIZE, Place, Ring, file_size};
use crate::kafka_barrier::KafkaBarrier;
use crate::lock::order::Rank;
use crate::lock::{lock, try_lock};
use crate::log::Log;
use crate::log::journal_mark::{Mark, Run, Stretch};
use crate::log::log_dir_failure::LogDirFailure;
use erasure::History;
use long_runs::LongRuns;

mod erasure;
mod long_runs;
mod recovery;

/// The journal is needed after one flush for each of this many bytes of it, so that a broker with little to do has none.
const BYTES_PER_FLUSH: u64 = 1 << 20;
/// The journal takes at most the size of the file system divided by this.
const MIN_TOTAL_TO_JOURNAL: u64 = 20;
/// Segments are synced once the journal has this many bytes for each of them. More would keep the disk busy for so long
/// that producers notice it.
const BYTES_PER_SYNC: u64 = 8 << 20;
/// More logs than this share a sync to free the journal, because their own syncs would take too much CPU time.
const MAX_SEPARATE_SYNCS: usize = 2_000;
/// How fast the journal fills is judged by at least this many syncs.
const MIN_SAMPLE: usize = 16;
/// The logs are also flushed after this many rolls, because the files of their closed segments stay open until then.
const MAX_ROLLS: usize = 512;

/// The journal of a data directory.
pub struct Journal {
    fs: Arc<dyn Fs>,
    path: PathBuf,
    failure: Arc<LogDirFailure>,
    /// Size that the file should have; 0 for no journal.
    size: AtomicU64,
    is_ready: AtomicBool,
    is_due: AtomicBool,
    /// Flushes that a journal could have saved.
    flushes: AtomicU64,
    long_runs: LongRuns,
    /// Held during a commit. Logs are locked after it.
    open: Mutex<Option<Open>>,
    /// Held while the file is created, segments are synced or frames are erased, and locked before `open`.
    maintenance: Mutex<()>,
    history: Mutex<History>,
    pub(super) shared: SharedSync,
    pub(super) backlog: Backlog,
    /// Number of logs that were opened since [`LogManager::mark_logs`] last looked.
    opened_logs: AtomicUsize,
    /// What a crash has left and could not be replayed yet. While that is in the file of the ring, the file is not written.
    unreplayed: Mutex<Option<Replay>>,
    /// For the logs that were replayed and are not open yet: everything below this offset was durable.
    durable_ends: Mutex<HashMap<TopicPartition, Offset>>,
    /// The entries of failed logs could not be saved in another file. The next checkpoint tries again.
    is_blocked: AtomicBool,
    used: AtomicU64,
    writes: AtomicU64,
    written: AtomicU64,
    times_full: AtomicU64,
}

struct Open {
    ring: Ring,
    /// The logs with entries after `listed_from`, and those that could not be synced before.
    logs: Vec<Weak<PartitionLog>>,
    listed_from: Place,
    /// Number of the list.
    list: u64,
    /// Number of rolls after `listed_from`.
    rolls: usize,
}

/// Figures of a journal since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JournalStats {
    /// Size in bytes; 0 while it is not in use.
    pub size: u64,
    /// Bytes that cannot be overwritten before segments are synced.
    pub used: u64,
    /// Number of writes for those who wait.
    pub writes: u64,
    /// Bytes in these writes.
    pub written: u64,
    /// How often a write had to wait for room.
    pub times_full: u64,
}

impl Journal {
    /// The journal of `dir`, which is not used before [`LogManager::use_journals`].
    pub(super) fn new(fs: &Arc<dyn Fs>, dir: &Path, failure: &Arc<LogDirFailure>) -> Self {
        Self {
            fs: Arc::clone(fs),
            path: dir.join(FILE_NAME),
            failure: Arc::clone(failure),
            size: AtomicU64::new(0),
            is_ready: AtomicBool::new(false),
            is_due: AtomicBool::new(false),
            flushes: AtomicU64::new(0),
            long_runs: LongRuns::default(),
            open: Mutex::default(),
            maintenance: Mutex::default(),
            history: Mutex::default(),
            shared: SharedSync::new(fs, dir),
            backlog: Backlog::default(),
            opened_logs: AtomicUsize::new(0),
            unreplayed: Mutex::default(),
            durable_ends: Mutex::default(),
            is_blocked: AtomicBool::new(false),
            used: AtomicU64::new(0),
            writes: AtomicU64::new(0),
            written: AtomicU64::new(0),
            times_full: AtomicU64::new(0),
        }
    }

    /// Whether [`Self::commit`] may take any log.
    pub fn is_ready(&self) -> bool {
        self.is_ready.load(Ordering::Relaxed)
    }

    /// Whether it is neither off nor stopped, and its disk works.
    fn is_in_service(&self) -> bool {
        self.size.load(Ordering::Relaxed) > 0 && self.failure.error().is_none()
    }

    /// Its figures.
    pub fn stats(&self) -> JournalStats {
        let get = |figure: &AtomicU64| figure.load(Ordering::Relaxed);
        JournalStats {
            size: if self.is_ready() { get(&self.size) } else { 0 },
            used: get(&self.used),
            writes: get(&self.writes),
            written: get(&self.written),
            times_full: get(&self.times_full),
        }
    }

    /// Make everything durable that was appended to `logs` so far, mostly with one write. Returns for each log whether that
    /// is done; the others need [`Self::commit_by_sync`] or [`PartitionLog::flush_for_journal`]. If the journal is full, this
    /// waits until segments are synced.
    pub fn commit(&self, logs: &[Arc<PartitionLog>]) -> Vec<bool> {
        let mut done = Vec::with_capacity(logs.len());
        while done.len() < logs.len()
            && let Some(mut open) = self.lock_with_room()
            && let Some(open) = open.as_mut()
        {
            self.write_frame(open, logs, &mut done);
        }
        done.resize(logs.len(), false);
        done
    }

    /// Whether [`Self::commit_by_sync`] may do anything for this many logs.
    pub fn is_worth_shared_sync(&self, logs: usize) -> bool {
        self.size.load(Ordering::Relaxed) > 0 && self.shared.file_system.is_worth(logs)
    }

    /// As [`Self::commit`], for logs that it has not taken: if they are many, one sync of the file system makes them durable,
    /// and lets the journal take them from now on. This takes long, and commits go on meanwhile.
    pub fn commit_by_sync(&self, logs: &[Arc<PartitionLog>]) -> Vec<bool> {
        if !self.is_worth_shared_sync(logs.len()) {
            return vec![false; logs.len()];
        }
        let would_save = |log: &Arc<PartitionLog>| {
            !self.is_ready() && self.long_runs.is_short(log.lock().unsynced_bytes(), 0)
        };
        let saved: Vec<_> = logs.iter().map(would_save).collect();
        let done = self.shared.commit(logs, |log| self.saves_syncs_of(log));
        for _ in (done.iter().zip(saved)).filter(|(is_done, is_saved)| **is_done && *is_saved) {
            self.count_flush();
        }
        done
    }

    /// Whether `log` gains anything from [`Self::commit_by_sync`].
    pub fn wants_shared_sync(&self, log: &PartitionLog) -> bool {
        self.saves_syncs_of(&log.lock())
    }

    fn saves_syncs_of(&self, log: &Log) -> bool {
        // A long run in the same segment needs one sync, and several of these in parallel write it sooner.
        let needs_several = !self.is_ready() || !log.has_mark() || log.has_rolled_since_durable();
        needs_several && log.allows_journal() && !log.has_too_many_unflushed_segments()
    }

    /// Lock the journal once it has room for a frame. `None` if it cannot be written.
    fn lock_with_room(&self) -> Option<MutexGuard<'_, Option<Open>>> {
        let if_room = || {
            let open = lock(&self.open);
            let has_room = open.as_ref().is_some_and(|open| open.ring.has_room());
            (has_room && self.is_ready()).then_some(open)
        };
        if_room().or_else(|| {
            self.is_ready().then_some(())?;
            self.times_full.fetch_add(1, Ordering::Relaxed);
            let maintenance = lock(&self.maintenance);
            if_room().or_else(|| {
                self.free(&maintenance);
                if_room()
            })
        })
    }

    /// Write one frame with the logs after those in `done`, as many as fit, and add them to `done`.
    fn write_frame(&self, open: &mut Open, logs: &[Arc<PartitionLog>], done: &mut Vec<bool>) {
        let mut runs = Vec::with_capacity(logs.len() - done.len());
        let mut taken = 0;
        open.ring.begin_frame();
        for log in &logs[done.len()..] {
            let Some((run, topic_id)) = self.run_of(log) else {
                done.push(false);
                continue;
            };
            let entry = |stretch| entry_for(log.topic_partition(), topic_id, &run, stretch);
            let size: usize = run.stretches().map(|it| entry(it).size()).sum();
            let is_short = self.long_runs.is_short(run.size() as u64, taken);
            if size == 0 || !is_short || size > open.ring.max_entry() {
                done.push(size == 0);
                continue;
            }
            // All in one frame, so that a segment never has entries without the batches before it.
            let Some(mut place) = open.ring.next_entry(size) else {
                break;
            };
            let is_copied = run.stretches().all(|stretch| {
                let entry = entry(stretch);
                let out = place.split_off_mut(..entry.size());
                out.is_some_and(|out| copy_batches(stretch, entry.encode(out)))
            });
            if is_copied {
                open.ring.keep_entry(size);
                taken += size as u64;
                // Without its files, because a frame can have thousands of runs.
                runs.push((done.len(), run.generation, run.end, run.has_rolled));
            }
            done.push(false);
        }
        if runs.is_empty() {
            return;
        }
        let written = match open.ring.write_frame() {
            Ok(written) => written,
            Err(error) => return self.give_up(error),
        };
        let mut has_many_open_files = false;
        for (index, generation, end, has_rolled) in runs {
            let mut log = logs[index].lock();
            if has_rolled {
                open.rolls += 1;
                has_many_open_files |= open.rolls >= MAX_ROLLS || log.has_many_unflushed_segments();
            }
            let is_new = log.journaled(generation, end, open.list);
            done[index] = is_new.is_some();
            if is_new == Some(true) {
                open.logs.push(Arc::downgrade(&logs[index]));
            }
        }
        self.writes.fetch_add(1, Ordering::Relaxed);
        self.written.fetch_add(written as u64, Ordering::Relaxed);
        self.used.store(open.ring.used(), Ordering::Relaxed);
        let enough = (open.logs.len() as u64 * BYTES_PER_SYNC).min(open.ring.capacity() / 8 * 3);
        if has_many_open_files || open.ring.bytes_since(open.listed_from) >= enough {
            self.is_due.store(true, Ordering::Relaxed);
        }
    }

    /// What `log` needs from this journal, and its topic id.
    fn run_of(&self, log: &PartitionLog) -> Option<(Run, Option<TopicId>)> {
        let mut locked = log.lock();
        // It may have moved to another data directory.
        let run = (locked.journal_run()).filter(|_| std::ptr::eq(self, &**log.journal()))?;
        Some((run, locked.topic_id()))
    }

    /// Write no more after `error`. If the disk has failed, the data directory goes offline.
    fn give_up(&self, error: io::Error) {
        self.is_ready.store(false, Ordering::Relaxed);
        self.size.store(0, Ordering::Relaxed);
        tracing::error!(path = %self.path.display(), %error, "cannot write the journal: it is not used until the next start");
        self.failure.report(&Arc::new(error));
    }

    /// Whether [`Self::maintain`] has work that no thread is doing. Only one caller learns of it.
    pub fn take_due(&self) -> bool {
        self.is_due.load(Ordering::Relaxed)
            && try_lock(&self.maintenance).is_some()
            && self.is_due.swap(false, Ordering::Relaxed)
    }

    /// Create the journal if it is needed and `take_space` grants its size, or sync the segments of its entries. This takes
    /// long, and commits go on meanwhile. If another thread is at it, this returns at once.
    pub fn maintain(&self, take_space: &dyn Fn(u64) -> bool) {
        // Threads that waited here would be missing for the commits.
        let Some(maintenance) = try_lock(&self.maintenance) else {
            return self.is_due.store(true, Ordering::Relaxed);
        };
        if lock(&self.open).is_some() {
            return self.free(&maintenance);
        }
        match self.open_ring(take_space) {
            Ok(None) => {}
            Ok(Some(ring)) => {
                tracing::debug!(path = %self.path.display(), direct = ring.is_direct(), "the journal is in use");
                *lock(&self.open) = Some(Open {
                    listed_from: ring.head(),
                    ring,
                    logs: Vec::new(),
                    list: 0,
                    rolls: 0,
                });
                self.is_ready.store(true, Ordering::Relaxed);
            }
            // The broker stops, or later flushes ask again.
            Err(error)
                if error.kind() == io::ErrorKind::Interrupted
                    || is_no_space(&error)
                    || is_out_of_descriptors(&error) => {}
            // No record depends on it yet. If the disk has failed, the next flush finds that out.
            Err(error) => {
                self.size.store(0, Ordering::Relaxed);
                tracing::warn!(path = %self.path.display(), %error, "cannot create the journal: segments are flushed instead until the next start");
            }
        }
    }

    fn open_ring(&self, take_space: &dyn Fn(u64) -> bool) -> io::Result<Option<Ring>> {
        let (fs, size) = (&*self.fs, self.size.load(Ordering::Relaxed));
        if size == 0 || self.has_unreplayed_entries() || self.failure.error().is_some() {
            return Ok(None);
        }
        let is_wanted = || self.size.load(Ordering::Relaxed) > 0;
        let ring = if fs.stat(&self.path)?.is_some_and(|stat| stat.len == size) {
            Ring::open(fs, &self.path, size)?
        } else if take_space(size) {
            Ring::create(fs, &self.path, size, &is_wanted)?
        } else {
            return Ok(None);
        };
        KafkaBarrier::Journal.create(fs, self.dir())?;
        // Also for the ring: a killed broker may have given it its name.
        fs.sync_dir(self.dir())?;
        Ok(Some(ring))
    }

    /// Sync the segments of all entries so far, and free their room.
    fn free(&self, _maintenance: &MutexGuard<'_, ()>) {
        let (listed, tail, capacity) = {
            let mut open = lock(&self.open);
            let Some(open) = open.as_mut().filter(|open| open.ring.used() > 0) else {
                return;
            };
            (open.listed_from, open.list) = (open.ring.head(), open.list + 1);
            open.rolls = 0;
            let listed = std::mem::take(&mut open.logs);
            (listed, open.listed_from, open.ring.capacity())
        };
        let mut unsynced = self.sync_listed(&listed, capacity);
        let mut open = lock(&self.open);
        let Some(open) = open.as_mut() else { return };
        // Logs may have asked for the flush that they have just got. One that needs another asks again at its next roll.
        (self.is_due).store(open.rolls >= MAX_ROLLS, Ordering::Relaxed);
        let is_online = |log: Arc<PartitionLog>| log.failure().is_none();
        let can_retry = unsynced.iter().filter_map(Weak::upgrade).any(is_online);
        if self.failure.error().is_some() || can_retry || !self.save_entries_of(&unsynced) {
            // The journal has the only good copy of their batches, which the next start replays.
            return open.logs.append(&mut unsynced);
        }
        if let Err(error) = open.ring.free_up_to(tail) {
            self.give_up(error);
        }
        self.used.store(open.ring.used(), Ordering::Relaxed);
    }

    /// Sync the segments of these logs. Returns those whose entries the journal has to keep.
    fn sync_listed(&self, listed: &[Weak<PartitionLog>], capacity: u64) -> Vec<Weak<PartitionLog>> {
        let logs = listed.iter().filter_map(Weak::upgrade);
        let logs = logs.filter(|log| log.lock().only_in_journal().is_some());
        let (mut logs, small): (Vec<_>, Vec<_>) =
            logs.partition(|log| log.lock().needs_writeback());
        logs.extend(small);
        let mut failed = Vec::new();
        let mut sync = |log: &Arc<PartitionLog>| {
            if !log.sync_journaled() {
                failed.push(Arc::downgrade(log));
            }
        };
        let used_before = self.used.load(Ordering::Relaxed);
        // One after the other, so that a commit never waits for the disk behind much.
        for (done, log) in logs.iter().enumerate() {
            let (rest, used) = (&logs[done..], self.used.load(Ordering::Relaxed));
            let would_fill = would_fill(capacity, used_before..used, done, rest.len());
            // Most of them would take one sync, and not several as in a flush.
            if (would_fill || rest.len() > MAX_SEPARATE_SYNCS && self.shared.is_quick())
                && self.shared.file_system.is_worth(rest.len() / 2)
            {
                self.shared.flush_anyway(rest).iter().for_each(sync);
                break;
            }
            sync(log);
        }
        failed
    }

    /// Copy the entries of logs that have failed to a file of their own, which the next start replays. False if the ring has
    /// to keep them. The caller holds `open`.
    fn save_entries_of(&self, failed: &[Weak<PartitionLog>]) -> bool {
        if failed.is_empty() {
            return true;
        }
        if self.is_blocked.load(Ordering::Relaxed) {
            return false;
        }
        let logs = failed.iter().filter_map(Weak::upgrade);
        let partitions: Vec<_> = logs.map(|log| log.topic_partition().clone()).collect();
        let saved = Replay::save_pending(&*self.fs, self.dir(), &partitions);
        match &saved {
            Ok(kept) => {
                tracing::warn!(logs = partitions.len(), kept = %kept.display(), "moved the entries of failed logs from the journal to a file that the next start replays");
            }
            Err(error) => {
                tracing::error!(path = %self.path.display(), %error, "cannot move the entries of failed logs out of the journal: once it is full, the other logs are flushed instead, which is slower");
                self.is_blocked.store(true, Ordering::Relaxed);
            }
        }
        saved.is_ok()
    }

    fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new(""))
    }

    /// Count a flush that a journal could have saved.
    fn count_flush(&self) {
        let size = self.size.load(Ordering::Relaxed);
        if size > 0 && self.flushes.fetch_add(1, Ordering::Relaxed) >= size / BYTES_PER_FLUSH {
            self.flushes.store(0, Ordering::Relaxed);
            self.is_due.store(true, Ordering::Relaxed);
        }
    }

    pub(super) fn add_opened_log(&self, log: &Arc<PartitionLog>) {
        self.shared.add(log);
        log.join_writeback();
        self.opened_logs.fetch_add(1, Ordering::Relaxed);
    }

    /// Free the journal after its logs were flushed, and retry what could not be replayed.
    pub(super) fn checkpoint(&self) {
        if self.failure.error().is_none() {
            let _reported_with_its_log = self.replay(None, 1);
            self.is_blocked.store(false, Ordering::Relaxed);
            self.free(&lock(&self.maintenance));
        }
    }

    /// Write no more, and give up a file that is being created.
    pub(super) fn stop(&self) {
        self.size.store(0, Ordering::Relaxed);
        let _not_being_created = lock(&self.maintenance);
        self.is_ready.store(false, Ordering::Relaxed);
    }

    /// Let earlier releases open the file, if [`Self::checkpoint`] has emptied it after [`Self::stop`].
    pub(super) fn close(&self) {
        let open = lock(&self.open).take();
        if let Some(mut open) = open.filter(|_| self.failure.error().is_none())
            && let Err(error) = open.ring.close()
        {
            self.give_up(error);
        }
    }

    /// Give the journal `size` bytes from now on, and delete files that are of no use for that.
    fn set_size(&self, size: u64) {
        self.size.store(size, Ordering::Relaxed);
        let is_needed = self.has_unreplayed_entries() || self.failure.error().is_some();
        for (path, wanted) in [(&self.path, Some(size)), (&temporary(&self.path), None)] {
            if let Ok(Some(stat)) = self.fs.stat(path)
                && Some(stat.len) != wanted
                && !is_needed
                && let Err(error) = self.fs.remove_file(path)
            {
                tracing::warn!(%error, "cannot delete a journal that is no longer used");
            }
        }
    }
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Journal").field(&self.path).finish()
    }
}

/// Whether a journal would be nearly full after the syncs that are `left`, if its use has had this `growth` during those `done`.
fn would_fill(capacity: u64, growth: Range<u64>, done: usize, left: usize) -> bool {
    let per_sync = growth.end.saturating_sub(growth.start) / done.max(MIN_SAMPLE) as u64;
    growth.end > capacity / 4 * 3 || growth.end + per_sync * left as u64 > capacity / 8 * 7
}

fn entry_for<'a>(
    of: &'a TopicPartition,
    topic_id: Option<TopicId>,
    run: &Run,
    stretch: &Stretch,
) -> Entry<'a> {
    Entry {
        generation: run.generation,
        topic_id: topic_id.unwrap_or(TopicId(Uuid::nil())),
        topic: &of.topic,
        partition: of.partition,
        segment: stretch.segment,
        position: stretch.positions.start,
        len: stretch.positions.len() as u32,
    }
}

/// Copy the batches of `stretch` to `out`, which has their size. False if they cannot be read.
fn copy_batches(stretch: &Stretch, mut out: &mut [u8]) -> bool {
    if stretch.batches.is_empty() {
        return read_batches(stretch, out);
    }
    let mut put = |bytes: &[u8]| out.write_all(bytes).is_ok();
    (stretch.batches.iter()).all(|batch| put(batch.header().as_bytes()) && put(batch.body()))
}

/// Read the batches of `stretch`, usually from the page cache. False unless they are intact: the kernel may have dropped
/// what it could not write, which the flush then reports.
fn read_batches(stretch: &Stretch, out: &mut [u8]) -> bool {
    let read = read_up_to(&*stretch.file, out, stretch.positions.start.into());
    if !read.is_ok_and(|read| read == out.len()) {
        return false;
    }
    let mut rest = &*out;
    while let Some((header, batch, after)) = split_stored(rest)
        && header.matches_crc(batch)
    {
        rest = after;
    }
    rest.is_empty()
}

impl PartitionLog {
    /// The journal of its data directory.
    pub fn journal(&self) -> &Arc<Journal> {
        &self.journals[self.dir_index()]
    }

    /// As [`Self::flush`], for a log that [`Journal::commit`] has not taken, so that it can from now on.
    pub fn flush_for_journal(&self) -> Result<Offset, AppendError> {
        let _one_at_a_time = Rank::Flush.lock(&self.flushing);
        let mut log = self.lock();
        let plan = log.flush_plan()?;
        let size = log.unsynced_bytes();
        drop(log);
        let journal = self.journal();
        let is_short = journal.long_runs.is_short(size, 0);
        let flushing = journal.long_runs.begin_flush(size);
        let flushed = self.run_flush(&plan)?;
        drop(flushing);
        let log = self.lock();
        if !log.allows_journal() || log.has_mark() {
            return Ok(flushed);
        }
        let dir = log.dir();
        drop(log);
        if !journal.is_ready() {
            // Creating the journal writes all of it, which would only slow down long runs.
            if is_short {
                journal.count_flush();
            }
        } else if journal.shared.covers(&dir) {
            // Another disk may be missing when the journal is replayed.
            match Mark::create(&*journal.fs, &dir, plan.end().clone()) {
                Ok(mark) => self.lock().set_mark(mark),
                // The next flush tries again, unless the disk has failed.
                Err(error) => journal.failure.report(&Arc::new(error)),
            }
        }
        Ok(flushed)
    }

    /// Sync the batches that are on disk only in the journal. False if it has to keep them.
    fn sync_journaled(&self) -> bool {
        let has_rolled = (self.lock().only_in_journal()).is_some_and(|it| it.has_rolled());
        // Only a flush lets go of the files of closed segments. It may fail for lack of space or descriptors.
        if has_rolled && self.flush().is_ok() {
            return true;
        }
        let _one_at_a_time = Rank::Flush.lock(&self.flushing);
        let Some(unsynced) = self.lock().only_in_journal() else {
            return true;
        };
        if self.failure().is_none()
            && let Err(error) = unsynced.sync(&*self.journal().fs)
        {
            if is_out_of_descriptors(&error) {
                return false;
            }
            self.lock().fail(error);
        }
        // A sync proves nothing after another one has failed.
        let mut log = self.lock();
        let is_online = log.failure().is_none();
        if is_online {
            log.segments_synced(&unsynced.end);
        }
        is_online
    }
}

impl LogManager {
    /// Let each data directory have a journal of `bytes` once it is needed, but of at most a twentieth of its file system.
    /// With less than 64 KiB it has none. To be called once, before anything is appended.
    pub fn use_journals(&self, bytes: u64) {
        for (dir, journal) in self.dirs().zip(self.journals()) {
            let most = dir.total().unwrap_or(u64::MAX) / MIN_TOTAL_TO_JOURNAL;
            let size = file_size(bytes.min(most));
            journal.set_size(if size < MIN_SIZE { 0 } else { size });
        }
    }

    /// Give marks to the logs of each journal in use once many were opened or created, so that their first writes need no
    /// sync. To be called every second.
    pub fn mark_logs(&self) {
        for (dir, journal) in self.journals().iter().enumerate() {
            let opened = journal.opened_logs.load(Ordering::Relaxed);
            if journal.is_ready() && journal.is_worth_shared_sync(opened) {
                journal.opened_logs.fetch_sub(opened, Ordering::Relaxed);
                let mut logs = self.list();
                logs.retain(|log| log.dir_index() == dir);
                journal.shared.commit(&logs, |log| !log.has_mark());
            }
        }
    }

    /// The journals of the data directories, in the order of [`Self::dirs`].
    pub fn journals(&self) -> &[Arc<Journal>] {
        &self.journals
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_growth_of_the_journal_is_projected_onto_the_remaining_syncs() {
        assert!(!would_fill(8000, 3000..3200, 20, 380));
        assert!(would_fill(8000, 3000..3200, 20, 381));
        assert!(!would_fill(8000, 3000..3160, 1, 380), "too small a sample");
        assert!(would_fill(8000, 6001..6001, 0, 1));
    }
}
