//! Cuts the power before every change that a workload with journals makes to two data directories, and now and then
//! again before every change of the start that follows. All acknowledged batches must be there, without a gap before
//! them, and none that was removed. Planted faults check that this finds errors.
//!
//! A second workload rolls often and lets its logs share syncs of the file system, during which it changes them.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp, TopicId, TopicPartition};
use ottla_protocol::record::{BatchBuilder, BatchHeader};
use ottla_protocol::testing::{Random, is_default_run, seeds};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{Entry, LockError, LockGuard, OpenMode, Stat, WholeFs};
use ottla_storage::inspect::journal::FILE_NAME;
use ottla_storage::{
    AppendOrigin, CleanerLimits, Disposition, File, Fs, LogCleaner, LogConfig, LogDir, LogManager,
    PartitionLog,
};

use super::{NOW, acknowledge, acknowledge_together, is_mark, stored};
use crate::manager::{id, tp};
use crate::support::stop_and_verify;

const DIRS: [&str; 2] = ["/one", "/two"];
const TOPICS: [&str; 3] = ["a", "b", "compacted"];
const COMPACTED: usize = 2;
const KEYS: u64 = 4;

/// What a log must and may contain.
#[derive(Clone)]
struct History {
    id: TopicId,
    /// Each has one record, so its index is its offset.
    batches: Vec<Arc<Vec<u8>>>,
    acknowledged: usize,
    /// The log start offset that was asked for, and the one that was confirmed.
    start: usize,
    confirmed_start: usize,
}

/// For each topic its history; two while a step may or may not be on disk.
type Model = [Vec<History>; 3];

fn config(topic: &str) -> LogConfig {
    LogConfig {
        segment_bytes: 6000,
        index_interval_bytes: 300,
        file_delete_delay_ms: 0,
        compact: topic == TOPICS[COMPACTED],
        min_cleanable_dirty_ratio: 0.0,
        ..LogConfig::default()
    }
}

fn start(fs: &Arc<dyn Fs>) -> LogManager {
    let dirs = DIRS.map(|dir| LogDir::open(Arc::clone(fs), Path::new(dir)).unwrap());
    let decide = |of: &TopicPartition, id| Disposition::Open(config(&of.topic), id);
    let (manager, loaded) = LogManager::open(Arc::clone(fs), dirs.into(), &decide, 1, NOW).unwrap();
    assert!(loaded.failed.is_empty(), "{:?}", loaded.failed);
    manager
}

fn offset_of(batch: &[u8]) -> usize {
    BatchHeader::read(batch).unwrap().base_offset().0 as usize
}

/// The key is the last byte of the value, too. After it comes the number of headers.
fn key_of(batch: &[u8]) -> u8 {
    batch[batch.len() - 2]
}

impl History {
    fn new(id: TopicId) -> Self {
        Self {
            id,
            batches: Vec::new(),
            acknowledged: 0,
            start: 0,
            confirmed_start: 0,
        }
    }

    fn check(&self, log: Option<&PartitionLog>) -> Result<(), String> {
        let Some(log) = log else {
            return ensure(self.acknowledged == 0, "the log is missing");
        };
        let (found_id, is_compacted) = {
            let log = log.lock();
            (log.topic_id(), log.config().compact)
        };
        let is_its_log = found_id.map_or(self.acknowledged == 0, |found| found == self.id);
        ensure(is_its_log, "another topic")?;
        let reader = log.reader();
        let (start, end) = (reader.log_start_offset().0, reader.log_end_offset().0);
        let (start, end) = (start as usize, end as usize);
        ensure(end >= self.acknowledged, "acknowledged records are lost")?;
        ensure(end <= self.batches.len(), "removed records are back")?;
        ensure(start >= self.confirmed_start, "deleted records are back")?;
        let found = stored(log);
        for batch in &found {
            let offset = offset_of(batch);
            ensure(*self.batches[offset] == *batch, "a batch differs")?;
            let epoch = BatchHeader::read(batch).unwrap().leader_epoch();
            let epochs = log.lock().epochs().entries().to_vec();
            let known = epochs.iter().rfind(|it| it.start_offset.0 <= offset as i64);
            let is_known = offset < self.start || known.is_some_and(|it| it.epoch == epoch);
            ensure(is_known, "a wrong epoch")?;
        }
        let is_there = |offset: usize| {
            let is_successor = |batch: &[u8]| {
                offset_of(batch) > offset && key_of(batch) == key_of(&self.batches[offset])
            };
            (found.iter()).any(|it| offset_of(it) == offset || is_compacted && is_successor(it))
        };
        let needed = if is_compacted { self.acknowledged } else { end };
        ensure((self.start..needed).all(is_there), "the log has a gap")
    }
}

fn ensure(holds: bool, otherwise: &str) -> Result<(), String> {
    holds.then_some(()).ok_or_else(|| otherwise.to_owned())
}

/// Bring back the topics in the trash, and compare all logs with the model.
fn check(manager: &LogManager, model: &Model) {
    for (topic, histories) in TOPICS.iter().zip(model) {
        let partition = tp(topic, 0);
        let in_trash = |history: &&History| !manager.in_trash(history.id).is_empty();
        if let Some(history) = histories.iter().find(in_trash) {
            let back = manager.create(&partition, Some(history.id), config(topic), NOW);
            back.unwrap();
        }
        let log = manager.get(&partition);
        let outcomes = histories.iter().map(|it| it.check(log.as_deref()));
        let outcomes: Vec<_> = outcomes.collect();
        assert!(outcomes.iter().any(Result::is_ok), "{topic}: {outcomes:?}");
    }
}

/// Start on what a power failure has left. With `again`, the power also fails during that start, and after it.
fn check_start(image: &CrashFs, model: &Model, again: Option<u64>) -> LogManager {
    if let Some(seed) = again {
        let (model, point) = (model.clone(), AtomicU64::new(0));
        image.observe(Box::new(move |disk| {
            let point = point.fetch_add(1, Ordering::Relaxed);
            check_start(&disk.crash(seed ^ point, point % 3 * 40), &model, None);
        }));
    }
    let manager = start(&(Arc::new(image.clone()) as _));
    image.observe(Box::new(|_| {}));
    if again.is_some() {
        check_start(&image.crash(0, 0), model, None);
    }
    check(&manager, model);
    // A truncation lowers the checkpointed recovery point only after it has removed the batches.
    let is_changing = model.iter().any(|histories| histories.len() > 1);
    assert!(is_changing || !manager.may_have_lost_records());
    manager
}

/// Which steps are frequent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mix {
    Writes,
    /// Rolls, and whatever changes closed segments. With even seeds the logs share their syncs.
    Rolls,
}

/// What all lives of the broker share.
struct World {
    seed: u64,
    mix: Mix,
    plant: Option<Plant>,
    model: Mutex<Model>,
    /// Number of power failures so far.
    points: AtomicU64,
    /// Number of writes to the journals in earlier lives.
    writes: AtomicU64,
}

/// One life of the broker.
#[derive(Clone)]
struct Workload {
    world: Arc<World>,
    disk: CrashFs,
    fs: Arc<Planted>,
    manager: Arc<LogManager>,
    random: Random,
    epoch: i32,
}

impl Workload {
    fn start(world: Arc<World>, disk: CrashFs, random: Random, epoch: i32) -> Self {
        let seen = Arc::clone(&world);
        disk.observe(Box::new(move |disk| {
            let point = seen.points.fetch_add(1, Ordering::Relaxed);
            let percent = [0, 30, 60, 90, 100][(point % 5) as usize];
            let seed = seen.seed ^ point << 20;
            let model = seen.model.lock().unwrap().clone();
            let again = point.is_multiple_of(41).then_some(seed);
            let image = disk.crash(seed, percent);
            let manager = check_start(&image, &model, again);
            if point.is_multiple_of(3) {
                stop_and_verify(&manager, &image);
            }
        }));
        let fs = Planted::new(&disk, world.plant);
        fs.is_active.store(
            matches!(
                world.plant,
                Some(Plant::ReplayNotSynced | Plant::NamesNotSyncedByReplay)
            ),
            Ordering::Relaxed,
        );
        let manager = start(&(Arc::clone(&fs) as _));
        fs.is_active.store(false, Ordering::Relaxed);
        // With one block for a frame, or three.
        manager.use_journals(64 << 10 << (world.seed % 2));
        if world.mix == Mix::Rolls {
            manager
                .journals()
                .iter()
                .for_each(|journal| journal.maintain(&|_| true));
        }
        if world.mix == Mix::Rolls && world.seed.is_multiple_of(2) {
            manager.share_syncs_from(1);
        }
        let work = Self {
            world,
            disk,
            fs,
            manager: Arc::new(manager),
            random,
            epoch,
        };
        (0..TOPICS.len()).for_each(|topic| drop(work.log(topic)));
        work
    }

    /// Change the latest history of a topic.
    fn history<T>(&self, topic: usize, change: impl FnOnce(&mut History) -> T) -> T {
        change(self.world.model.lock().unwrap()[topic].last_mut().unwrap())
    }

    /// Run a step after which the topic has the history `next`.
    fn replace(&self, topic: usize, next: History, step: impl FnOnce()) {
        self.world.model.lock().unwrap()[topic].push(next);
        step();
        self.world.model.lock().unwrap()[topic].remove(0);
    }

    fn log(&self, topic: usize) -> Arc<PartitionLog> {
        let (name, id) = (TOPICS[topic], self.history(topic, |it| it.id));
        let log = self
            .manager
            .create(&tp(name, 0), Some(id), config(name), NOW);
        log.unwrap()
    }

    fn append(&mut self, topic: usize) {
        let (log, key) = (self.log(topic), self.random.below(KEYS) as u8);
        let most = if self.random.chance(10) { 3000 } else { 300 };
        let size = self.random.index(most);
        let value = [self.random.bytes(size), vec![key]].concat();
        let mut batch = BatchBuilder::new();
        batch.append(NOW, Some(&[key]), Some(&value));
        let mut batch = batch.build().unwrap();
        let (end, epoch) = (log.reader().log_end_offset(), LeaderEpoch(self.epoch));
        batch.header_mut().set_base_offset(end);
        batch.header_mut().set_leader_epoch(epoch);
        let bytes = Arc::new(batch.to_bytes().to_vec());
        self.history(topic, |it| it.batches.push(Arc::clone(&bytes)));
        let mut log = log.lock();
        let origin = AppendOrigin::Client;
        match self.random.below(4) {
            0 => log.append(batch, epoch, origin, NOW).map(drop),
            1 => log.append_as_follower(&bytes, epoch, NOW).map(drop),
            _ => log.append_to_flush(batch, epoch, origin, NOW).map(drop),
        }
        .unwrap();
    }

    /// Append to some topics with acks=all.
    fn produce(&mut self) {
        let topics: Vec<usize> = (0..3).filter(|_| self.random.chance(70)).collect();
        topics.iter().for_each(|topic| self.append(*topic));
        let logs: Vec<_> = topics.iter().map(|topic| self.log(*topic)).collect();
        match self.world.mix {
            Mix::Writes => _ = acknowledge(&self.manager, &logs),
            Mix::Rolls => acknowledge_together(&self.manager, &logs),
        }
        for topic in topics {
            self.history(topic, |it| it.acknowledged = it.batches.len());
        }
        // Sometimes late, so that the ring becomes full.
        if self.world.seed % 3 != 2 || !self.manager.journals().iter().all(|it| it.is_ready()) {
            self.maintain();
        }
    }

    fn maintain(&self) {
        let skips = self.world.plant == Some(Plant::FreedWithoutSync);
        self.fs.is_active.store(skips, Ordering::Relaxed);
        for journal in self.manager.journals().iter().filter(|it| it.take_due()) {
            journal.maintain(&|_| true);
        }
        self.fs.is_active.store(false, Ordering::Relaxed);
    }

    /// Remove the last batches. Others of a new epoch take their offsets.
    fn truncate(&mut self, topic: usize) {
        let mut next = self.history(topic, |it| it.clone());
        let len = next.batches.len().saturating_sub(self.random.index(4));
        let len = len.max(next.start + 1).min(next.batches.len());
        next.batches.truncate(len);
        next.acknowledged = next.acknowledged.min(len);
        // Segments are removed one by one, so an interrupted truncation may end anywhere between the two.
        self.history(topic, |it| it.acknowledged = next.acknowledged);
        let log = self.log(topic);
        let cut = || self.manager.truncate_to(&log, Offset(len as i64), NOW);
        self.replace(topic, next, || cut().unwrap());
        self.epoch += 1;
    }

    fn delete_records(&mut self, topic: usize) {
        let (from, to) = self.history(topic, |it| (it.start, it.acknowledged));
        let start = from + self.random.index(to.saturating_sub(from) + 1);
        let log = self.log(topic);
        self.history(topic, |it| it.start = start);
        log.lock().advance_start(Offset(start as i64)).unwrap();
        self.manager.release(&[log]).unwrap();
        self.history(topic, |it| it.confirmed_start = start);
    }

    fn recreate(&mut self, topic: usize) {
        let next = History::new(id(self.random.bits().into()));
        let delete = || self.manager.delete(&tp(TOPICS[topic], 0), NOW);
        self.replace(topic, next, || assert!(delete().unwrap()));
        self.log(topic);
    }

    fn delete_and_bring_back(&self, topic: usize) {
        let (name, id) = (TOPICS[topic], self.history(topic, |it| it.id));
        self.manager.create_note(name, id, |_| Ok(())).unwrap();
        self.manager.delete(&tp(name, 0), NOW).unwrap();
        self.manager.seal_note(name, id).unwrap();
        // The checkpoints of the data directory no longer have its start, which the broker takes from the note.
        self.history(topic, |it| it.confirmed_start = 0);
        self.manager.checkpoint().unwrap();
        self.log(topic);
        assert!(self.manager.remove_note(id).unwrap());
    }

    fn move_log(&self, topic: usize) {
        let log = self.log(topic);
        self.manager.begin_move(&log, 1 - log.dir_index()).unwrap();
        let future = self.manager.future_log(log.topic_partition()).unwrap();
        let moved = self
            .manager
            .move_log(&future, NOW, &|_| Ok(()), &|_| Ok(()));
        assert!(moved.unwrap());
    }

    fn compact(&self) {
        let (log, cleaner) = (self.log(COMPACTED), LogCleaner::new(&self.manager));
        log.lock().roll(NOW).unwrap();
        let end = log.reader().log_end_offset();
        if let Some(target) = cleaner.next([(log, end)].into_iter(), NOW) {
            let limits = CleanerLimits {
                map_bytes: 1 << 10,
                map_load_factor: 0.9,
                io_buffer_bytes: 700,
                max_content: 1 << 20,
            };
            let cleaned = cleaner.clean(&self.manager, &target, &limits, NOW, &|_| true);
            cleaned.unwrap();
        }
    }

    /// End this life, and begin the next on `disk`.
    fn restart(self, disk: CrashFs) -> Self {
        let journals = self.manager.journals().iter();
        let writes = journals.map(|journal| journal.stats().writes).sum();
        self.world.writes.fetch_add(writes, Ordering::Relaxed);
        Self::start(self.world, disk, self.random, self.epoch + 1)
    }

    /// Kill the broker. A program that knows no journal removes records and appends others, and is killed, too.
    fn run_another_program(mut self) -> Self {
        let disk = self.disk.kill();
        self.manager = Arc::new(start(&(Planted::new(&disk, Some(Plant::NoJournal)) as _)));
        for topic in 0..COMPACTED {
            self.truncate(topic);
            if self.random.chance(50) {
                self.append(topic);
            }
        }
        for topic in 0..TOPICS.len() {
            self.log(topic).flush().unwrap();
        }
        self.restart(disk.kill())
    }

    /// Run `step`, and change the logs right after one of its first syncs of the file system, as other threads would.
    fn interrupted(&mut self, step: impl FnOnce(&mut Self)) {
        let mut other = Self {
            random: Random(self.random.bits()),
            ..self.clone()
        };
        let mut skipped = self.random.below(2);
        *self.fs.after_sync.lock().unwrap() = Some(Box::new(move || {
            if skipped == 0 {
                (0..3).for_each(|_| other.interrupt());
            }
            skipped = skipped.wrapping_sub(1);
        }));
        step(self);
        *self.fs.after_sync.lock().unwrap() = None;
        // Above those of the three truncations that it may have made.
        self.epoch += 4;
    }

    fn interrupt(&mut self) {
        let (any, plain) = (self.random.index(3), self.random.index(2));
        match self.random.below(6) {
            0 => self.append(any),
            1 => self.log(any).lock().roll(NOW).unwrap(),
            2 => _ = self.log(any).flush_for_journal().unwrap(),
            3 => self.compact(),
            _ => {
                self.truncate(plain);
                self.append(plain);
            }
        }
    }

    fn step(mut self) -> Self {
        let (any, plain) = (self.random.index(3), self.random.index(2));
        if self.world.mix == Mix::Rolls && self.random.chance(60) {
            match self.random.below(20) {
                0..8 => {
                    self.log(any).lock().roll(NOW).unwrap();
                    self.produce();
                }
                8..10 => self.compact(),
                10..12 => self.delete_records(plain),
                12..14 => self.interrupted(|it| it.manager.checkpoint().unwrap()),
                14..16 => {
                    self.truncate(plain);
                    self.interrupted(Self::produce);
                }
                16 => self.interrupted(|it| it.manager.mark_logs()),
                17 => self.manager.journals()[any % 2].maintain(&|_| true),
                _ => self.epoch += 1,
            }
            return self;
        }
        match self.random.below(100) {
            0..62 => self.produce(),
            62..74 => self.append(any),
            74..76 => self.log(any).lock().roll(NOW).unwrap(),
            76..81 => self.truncate(plain),
            81..83 => self.delete_records(plain),
            83..85 => self.compact(),
            85..87 => self.maintain(),
            87 => self.manager.checkpoint().unwrap(),
            88 => self.manager.housekeeping(Timestamp(i64::MAX)).unwrap(),
            89..91 => self.recreate(any),
            91..93 => self.delete_and_bring_back(any),
            93 => self.move_log(any),
            94..97 => {
                let disk = self.disk.kill();
                return self.restart(disk);
            }
            97..99 => return self.run_another_program(),
            _ => {
                self.manager.close(1).unwrap();
                let disk = self.disk.kill();
                return self.restart(disk);
            }
        }
        self
    }
}

/// Run one workload. Returns the number of power failures, and of writes to the journals.
fn walk(seed: u64, mix: Mix, steps: usize, plant: Option<Plant>) -> (u64, u64) {
    let world = Arc::new(World {
        seed,
        mix,
        plant,
        model: Mutex::new([1, 2, 3].map(|topic| vec![History::new(id(topic))])),
        points: AtomicU64::new(0),
        writes: AtomicU64::new(0),
    });
    let first = Workload::start(Arc::clone(&world), CrashFs::default(), Random(seed), 0);
    let last = (0..steps).fold(first, |work, _| work.step());
    let disk = last.disk.kill();
    drop(last.restart(disk));
    let get = |count: &AtomicU64| count.load(Ordering::Relaxed);
    (get(&world.points), get(&world.writes))
}

#[test]
fn a_power_failure_loses_nothing_acknowledged_and_brings_back_nothing_removed() {
    let (mut points, mut writes) = (0, 0);
    for seed in seeds(4) {
        let (tried, written) = walk(seed, Mix::Writes, 70, None);
        (points, writes) = (points + tried, writes + written);
    }
    println!("{points} power failures, {writes} writes to journals");
    assert!(points > 2000 && writes > 80 || !is_default_run());
}

#[test]
fn planted_faults_are_found() {
    for plant in [
        Plant::JournalNotSynced,
        Plant::FreedWithoutSync,
        Plant::ReplayNotSynced,
        Plant::MarksStay,
    ] {
        let is_found = |seed| {
            catch_unwind(AssertUnwindSafe(|| {
                walk(seed, Mix::Writes, 70, Some(plant))
            }))
            .is_err()
        };
        assert!((0..12).any(is_found), "{plant:?} was not found");
    }
}

#[test]
fn a_power_failure_loses_nothing_after_rolls_or_shared_syncs() {
    let (mut points, mut writes) = (0, 0);
    for seed in seeds(4) {
        let (tried, written) = walk(seed, Mix::Rolls, 40, None);
        (points, writes) = (points + tried, writes + written);
    }
    println!("{points} power failures, {writes} writes to journals");
    assert!(points > 1500 && writes > 40 || !is_default_run());
}

#[test]
fn planted_faults_of_rolls_and_shared_syncs_are_found() {
    for plant in [Plant::SharedSyncDoesNothing, Plant::NamesNotSyncedByReplay] {
        let walk = |seed| walk(seed, Mix::Rolls, 40, Some(plant));
        let is_found = |seed| catch_unwind(AssertUnwindSafe(|| walk(seed))).is_err();
        assert!((0..12).any(is_found), "{plant:?} was not found");
    }
}

/// How the file system differs from a correct one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plant {
    JournalNotSynced,
    /// Segments are not synced when the ring is freed.
    FreedWithoutSync,
    /// Segments are not synced during a start.
    ReplayNotSynced,
    MarksStay,
    SharedSyncDoesNothing,
    /// Directories are not synced during a start.
    NamesNotSyncedByReplay,
    /// No fault: the view of a program that does not know journals.
    NoJournal,
}

/// Runs after each sync of the whole file system.
type Interruption = Box<dyn FnMut() + Send>;

#[derive(Clone)]
struct Planted {
    disk: CrashFs,
    plant: Option<Plant>,
    /// Segments or directories are not synced now.
    is_active: Arc<AtomicBool>,
    after_sync: Arc<Mutex<Option<Interruption>>>,
}

impl Planted {
    fn new(disk: &CrashFs, plant: Option<Plant>) -> Arc<Self> {
        Arc::new(Self {
            disk: disk.clone(),
            plant,
            is_active: Arc::default(),
            after_sync: Arc::default(),
        })
    }
}

struct PlantedFile {
    file: Arc<dyn File>,
    skips_syncs: Arc<AtomicBool>,
}

impl Fs for Planted {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let name = path.file_name().unwrap().to_string_lossy();
        let is_journal = name.starts_with(FILE_NAME);
        if is_journal && self.plant == Some(Plant::NoJournal) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let never_synced = is_journal && self.plant == Some(Plant::JournalNotSynced);
        Ok(Arc::new(PlantedFile {
            file: self.disk.open(path, mode)?,
            skips_syncs: match name.ends_with(".log")
                && self.plant != Some(Plant::NamesNotSyncedByReplay)
            {
                true => Arc::clone(&self.is_active),
                false => Arc::new(AtomicBool::new(never_synced)),
            },
        }))
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        match self.plant == Some(Plant::MarksStay) && is_mark(&path.to_string_lossy()) {
            true => Ok(()),
            false => self.disk.remove_file(path),
        }
    }
    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        self.disk.stat(path)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.disk.list(dir)
    }
    fn read_link(&self, path: &Path) -> io::Result<Option<std::path::PathBuf>> {
        self.disk.read_link(path)
    }
    fn symlink(&self, target: &Path, link: &Path) -> io::Result<()> {
        self.disk.symlink(target, link)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(dir)
    }
    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let is_planted = self.plant == Some(Plant::NamesNotSyncedByReplay);
        match is_planted && self.is_active.load(Ordering::Relaxed) {
            true => Ok(()),
            false => self.disk.sync_dir(dir),
        }
    }

    fn whole(&self, _path: &Path) -> io::Result<Option<Box<dyn WholeFs>>> {
        Ok(Some(Box::new(self.clone())))
    }
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        self.disk.lock(path)
    }
    fn available(&self, path: &Path) -> io::Result<u64> {
        self.disk.available(path)
    }
}

impl WholeFs for Planted {
    fn sync_all(&self) -> io::Result<()> {
        if self.plant != Some(Plant::SharedSyncDoesNothing) {
            self.disk.sync_all()?;
        }
        if let Some(interruption) = self.after_sync.lock().unwrap().as_mut() {
            interruption();
        }
        Ok(())
    }
}

impl File for PlantedFile {
    fn sync_data(&self) -> io::Result<()> {
        match self.skips_syncs.load(Ordering::Relaxed) {
            true => Ok(()),
            false => self.file.sync_data(),
        }
    }
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_at(buf, at)
    }
    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_cached_at(buf, at)
    }
    fn write_vectored_at(&self, bufs: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
        self.file.write_vectored_at(bufs, at)
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }
    fn reserve(&self, at: u64, len: u64) -> io::Result<()> {
        self.file.reserve(at, len)
    }
    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
