//! Simulates a power failure after every change that a workload makes to its files. After the restart, the log must
//! contain everything that was flushed, be a part of what was appended without gaps, and accept appends.
//!
//! Simulated bugs in the file system check that this test detects errors.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{
    LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId,
    TopicPartition,
};
use ottla_protocol::record::{BatchBuilder, BatchHeader, ValidBatch};
use ottla_protocol::testing::{Random, is_default_run, seeds};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{Entry, LockError, LockGuard, OpenMode, Stat};
use ottla_storage::{
    AppendOrigin, Disposition, File, Fs, LogConfig, LogDir, LogManager, PartitionLog, Retention,
};

use crate::support::{read_on, stop_and_verify};

mod scenarios;

const DIR: &str = "/data";
/// Flag in a seed: the workload has retention, and checkpoints the log start offset immediately or later.
const RETENTION: u64 = 1 << 32;

/// What the log must and may contain.
#[derive(Clone, Default)]
struct Model {
    /// The appended batches. There are two alternatives while a truncation may or may not be on disk.
    histories: Vec<Vec<Vec<u8>>>,
    /// Everything below this offset was flushed.
    flushed: Offset,
    /// Log start offset.
    start: Offset,
    /// Checkpointed log start offset. Records below it must not reappear.
    noted: Offset,
}

impl Model {
    fn empty() -> Arc<Mutex<Self>> {
        Arc::new(Mutex::new(Self {
            histories: vec![Vec::new()],
            ..Self::default()
        }))
    }

    fn history(&mut self) -> &mut Vec<Vec<u8>> {
        self.histories.last_mut().unwrap()
    }
}

fn partition() -> TopicPartition {
    TopicPartition {
        topic: "t".to_owned(),
        partition: PartitionIndex(0),
    }
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 1500,
        index_interval_bytes: 300,
        producer_id_expiration_ms: i64::MAX,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    }
}

fn header(bytes: &[u8]) -> BatchHeader {
    BatchHeader::read(bytes).unwrap()
}

fn start(fs: &Arc<dyn Fs>) -> LogManager {
    let dir = LogDir::open(Arc::clone(fs), Path::new(DIR)).unwrap();
    let decide = |_: &TopicPartition, id| Disposition::Open(config(), id);
    let (manager, loaded) =
        LogManager::open(Arc::clone(fs), vec![dir], &decide, 1, Timestamp(0)).unwrap();
    assert!(loaded.failed.is_empty(), "{:?}", loaded.failed);
    manager
}

fn log(manager: &LogManager) -> Arc<PartitionLog> {
    let id = Some(TopicId(uuid::Uuid::from_u128(5)));
    manager
        .create(&partition(), id, config(), Timestamp(0))
        .unwrap()
}

/// The next batch of one of three idempotent producers.
fn next_batch(random: &mut Random, sequences: &mut BTreeMap<i64, i32>) -> ValidBatch {
    let id = random.below(3) as i64;
    let count = 1 + random.below(3) as i32;
    let sequence = sequences.entry(id).or_insert(0);
    let mut builder =
        BatchBuilder::new().producer(ProducerId(id), ProducerEpoch(0), Sequence(*sequence));
    *sequence += count;
    // All batches have different sizes. Some are larger than an atomic write of the disk.
    let large = random.chance(12);
    let size = random.below(if large { 900 } else { 90 });
    for _ in 0..count {
        let value = random.bytes((size / count as u64) as usize);
        builder.append(Timestamp(0), None, Some(&value));
    }
    builder.build().unwrap()
}

fn append(log: &PartitionLog, batch: ValidBatch) -> Result<Offset, ottla_storage::AppendError> {
    let info = log
        .lock()
        .append(batch, LeaderEpoch(1), AppendOrigin::Client, Timestamp(0))?;
    assert!(!info.duplicate);
    Ok(info.last_offset.plus(1))
}

/// A log whose model is updated before and after each step.
struct Workload<'a> {
    fs: &'a Arc<dyn Fs>,
    model: &'a Mutex<Model>,
    log: Arc<PartitionLog>,
    manager: LogManager,
}

impl<'a> Workload<'a> {
    fn start(fs: &'a Arc<dyn Fs>, model: &'a Mutex<Model>) -> Self {
        let manager = start(fs);
        Self {
            fs,
            model,
            log: log(&manager),
            manager,
        }
    }

    fn append(&self, batch: ValidBatch) {
        let mut stored = batch.clone();
        let end = self.log.reader().log_end_offset();
        stored.header_mut().set_base_offset(end);
        stored.header_mut().set_leader_epoch(LeaderEpoch(1));
        let stored = stored.to_bytes().to_vec();
        self.model.lock().unwrap().history().push(stored);
        append(&self.log, batch).unwrap();
    }

    fn flush(&self) {
        let upto = self.log.flush().unwrap();
        self.model.lock().unwrap().flushed = upto;
    }

    fn checkpoint(&self) {
        let upto = self.log.reader().log_end_offset();
        self.manager.checkpoint().unwrap();
        self.model.lock().unwrap().flushed = upto;
    }

    fn roll(&self) {
        self.log.lock().roll(Timestamp(0)).unwrap();
    }

    /// Advances the log start offset without a checkpoint.
    fn advance_start(&self, to: Offset) {
        self.model.lock().unwrap().start = to;
        self.log.lock().advance_start(to).unwrap();
    }

    /// Truncates the last `count` batches, or as many as there are.
    fn cut(&self, count: usize) {
        let start = self.log.reader().log_start_offset();
        let mut to = self.log.reader().log_end_offset();
        let mut model = self.model.lock().unwrap();
        let mut kept = model.history().clone();
        for _ in 0..count {
            match kept.pop_if(|bytes| header(bytes).base_offset() >= start) {
                Some(bytes) => to = header(&bytes).base_offset(),
                None => break,
            }
        }
        model.flushed = model.flushed.min(to);
        model.histories.push(kept);
        drop(model);
        let truncated = self.manager.truncate_to(&self.log, to, Timestamp(0));
        truncated.unwrap();
        self.model.lock().unwrap().histories.remove(0);
    }

    fn restart(self) -> Self {
        let (fs, model) = (self.fs, self.model);
        let upto = self.log.reader().log_end_offset();
        self.manager.close(7).unwrap();
        model.lock().unwrap().flushed = upto;
        drop(self);
        Self::start(fs, model)
    }
}

/// Runs random steps.
fn workload(fs: &Arc<dyn Fs>, model: &Mutex<Model>, seed: u64, steps: usize) {
    let mut random = Random(seed);
    let mut sequences = BTreeMap::new();
    let mut work = Workload::start(fs, model);
    for _ in 0..steps {
        match random.below(100) {
            0..60 => work.append(next_batch(&mut random, &mut sequences)),
            60..72 => work.flush(),
            72..80 => work.checkpoint(),
            80..84 => work.roll(),
            84..88 if seed & RETENTION != 0 => retain(&work.manager, &work.log, model, &mut random),
            84..88 => {
                let from = work.log.reader().log_start_offset();
                let span = work.log.reader().log_end_offset().0 - from.0;
                work.advance_start(from.plus(random.below_i64(span + 1) / 2));
            }
            88..91 => work.manager.housekeeping(Timestamp(1)).unwrap(),
            91..95 => {
                work.cut(random.index(6));
                // The producers continue with the state in the truncated log.
                let state = work.log.lock();
                sequences = (state.producers().producers())
                    .map(|(id, entry)| (id.0, entry.last_sequence().0 + 1))
                    .collect();
            }
            _ => work = work.restart(),
        }
    }
}

/// Advances the log start offset, and checkpoints it or not.
fn retain(
    manager: &LogManager,
    log: &Arc<PartitionLog>,
    model: &Mutex<Model>,
    random: &mut Random,
) {
    let policy = Retention {
        ms: -1,
        bytes: random.below(2 * log.reader().size() + 1) as i64,
    };
    let end = log.reader().log_end_offset();
    let expiry = log.reader().expired(&policy, end, Timestamp(0)).unwrap();
    model.lock().unwrap().start = expiry.start;
    log.lock().expire(&expiry, Timestamp(0)).unwrap();
    let logs = [Arc::clone(log)];
    match random.below(3) {
        0 => return,
        1 => manager.checkpoint_log_starts(&logs).unwrap(),
        _ => manager.release(&logs).unwrap(),
    }
    model.lock().unwrap().noted = expiry.start;
}

/// Restarts after the power failure and checks the log.
fn check(image: &CrashFs, model: &Model) {
    let fs: Arc<dyn Fs> = Arc::new(image.clone());
    let manager = start(&fs);
    if manager.get(&partition()).is_none() {
        assert_eq!(model.flushed, Offset(0), "the log is missing");
    }
    let partition_log = log(&manager);
    let found = check_content(&partition_log, model);
    // If the log was truncated to its start, the producer state does not include records that are visible again because
    // the log start offset was not checkpointed.
    let readable = found.partition_point(|bytes| header(bytes).last_offset() < model.start);
    check_producers(&partition_log, &found[readable..]);
    // Append more records and restart again. The log must contain exactly these and the previous ones.
    let mut end = partition_log.reader().log_end_offset();
    for sequence in 0..6 {
        let mut builder =
            BatchBuilder::new().producer(ProducerId(9), ProducerEpoch(0), Sequence(sequence));
        builder.append(Timestamp(0), None, Some(b"one more"));
        end = end.plus(1);
        let appended = append(&partition_log, builder.build().unwrap());
        assert_eq!(appended.unwrap(), end);
    }
    let from = partition_log.reader().log_start_offset();
    let expected = read_on(partition_log.reader(), from, 700);
    drop((partition_log, manager));
    let manager = start(&fs);
    let partition_log = log(&manager);
    let again = read_on(partition_log.reader(), from, 500);
    assert!(again == expected, "the same records after another restart");
    let again: Vec<Vec<u8>> = (again.into_iter().map(|(_, bytes)| bytes))
        .skip_while(|bytes| header(bytes).last_offset() < model.start)
        .collect();
    check_producers(&partition_log, &again);
    stop_and_verify(&manager, image);
}

fn check_content(log: &PartitionLog, model: &Model) -> Vec<Vec<u8>> {
    let reader = log.reader();
    let (from, end) = (reader.log_start_offset(), reader.log_end_offset());
    // Before the first flush, the first segment may be missing although later ones exist.
    let promised = model.flushed > Offset(0);
    assert!(
        from <= model.start || !promised,
        "the log starts at {from}, not at {}",
        model.start
    );
    assert!(
        from >= model.noted,
        "deleted records from {from} on reappeared"
    );
    assert!(
        end >= model.flushed,
        "the log ends at {end}, but was flushed up to {}",
        model.flushed
    );
    let found: Vec<Vec<u8>> = read_on(reader, from, 700)
        .into_iter()
        .map(|(_, bytes)| bytes)
        .collect();
    let holds = |history: &Vec<Vec<u8>>| {
        let first = history.partition_point(|bytes| header(bytes).last_offset() < from);
        history[first..].starts_with(&found)
    };
    assert!(
        model.histories.iter().any(holds),
        "the records differ from the appended ones"
    );
    let last = found
        .last()
        .map_or(from, |bytes| header(bytes).next_offset());
    assert_eq!(last, end, "records are missing at the end");
    found
}

/// Checks that the last batch of each producer is detected as a duplicate.
fn check_producers(log: &PartitionLog, found: &[Vec<u8>]) {
    let mut last = BTreeMap::new();
    for bytes in found {
        last.insert(header(bytes).producer_id().0, bytes);
    }
    for bytes in last.into_values() {
        let repeated = ValidBatch::from_trusted_bytes(bytes.clone().into()).unwrap();
        let info = log
            .lock()
            .append(repeated, LeaderEpoch(1), AppendOrigin::Client, Timestamp(0));
        let info = info.unwrap();
        assert!(info.duplicate && info.base_offset == header(bytes).base_offset());
    }
}

/// Simulates a power failure after each change of one workload. Returns the number of changes.
fn walk(seed: u64, steps: usize, plant: Option<Plant>) -> usize {
    let disk = CrashFs::default();
    let model = Model::empty();
    let points = Arc::new(Mutex::new(0_usize));
    let (seen, count) = (Arc::clone(&model), Arc::clone(&points));
    disk.observe(Box::new(move |disk| {
        let point = {
            let mut count = count.lock().unwrap();
            *count += 1;
            *count as u64
        };
        let percent = [0, 30, 60, 90, 100][(point % 5) as usize];
        let image = disk.crash(seed ^ point << 20, percent);
        let model = seen.lock().unwrap().clone();
        let checked = catch_unwind(AssertUnwindSafe(|| check(&image, &model)));
        if checked.is_err() {
            panic!("seed {seed}, power failure after change {point}, {percent} % kept");
        }
    }));
    let fs: Arc<dyn Fs> = match plant {
        None => Arc::new(disk),
        Some(plant) => Arc::new(Planted { disk, plant }),
    };
    workload(&fs, &model, seed, steps);
    *points.lock().unwrap()
}

#[test]
fn a_power_failure_loses_no_flushed_records() {
    let mut points = 0;
    for seed in seeds(16) {
        points += walk(seed, 60 + (seed / 16 % 60) as usize, None);
    }
    println!("{points} points");
    assert!(points > 1000 || !is_default_run(), "{points}");
}

#[test]
fn deleted_records_do_not_reappear_after_a_power_failure() {
    let mut points = 0;
    for seed in seeds(12) {
        points += walk(RETENTION | seed, 80, None);
    }
    println!("{points} points");
    assert!(points > 1000 || !is_default_run(), "{points}");
}

/// A simulated bug in the file system.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Plant {
    /// Directories are not synced.
    NoDirSync,
    /// Files are not synced.
    NoFileSync,
    /// Every second sync of a file is skipped.
    HalfOfTheSyncs,
    /// An incomplete batch at the end is not truncated.
    NoCut,
    /// Files are not deleted.
    NoRemove,
    /// Checkpoints are not replaced atomically.
    NoRename,
}

#[test]
fn simulated_bugs_are_detected() {
    for plant in [
        Plant::NoDirSync,
        Plant::NoFileSync,
        Plant::HalfOfTheSyncs,
        Plant::NoCut,
        Plant::NoRemove,
        Plant::NoRename,
    ] {
        let found = (0..12)
            .any(|seed| catch_unwind(AssertUnwindSafe(|| walk(seed, 60, Some(plant)))).is_err());
        assert!(found, "{plant:?} was not detected");
    }
}

pub(crate) struct Planted {
    pub(crate) disk: CrashFs,
    pub(crate) plant: Plant,
}

struct PlantedFile {
    file: Arc<dyn File>,
    plant: Plant,
    syncs: Mutex<u32>,
}

impl Fs for Planted {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(PlantedFile {
            file: self.disk.open(path, mode)?,
            plant: self.plant,
            syncs: Mutex::new(0),
        }))
    }
    fn stat(&self, path: &Path) -> io::Result<Option<Stat>> {
        self.disk.stat(path)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<Entry>> {
        self.disk.list(dir)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        if let Plant::NoRename = self.plant {
            let bytes = ottla_storage::fs::read_small(&self.disk, from, 1 << 20)?.unwrap();
            let file = self.disk.open(to, OpenMode::Truncate)?;
            return ottla_storage::fs::write_all_at(&*file, &[&bytes], 0);
        }
        self.disk.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        match self.plant {
            Plant::NoRemove => Ok(()),
            _ => self.disk.remove_file(path),
        }
    }
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.create_dir(dir)
    }
    fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        match self.plant {
            Plant::NoDirSync => Ok(()),
            _ => self.disk.sync_dir(dir),
        }
    }
    fn lock(&self, path: &Path) -> Result<Box<dyn LockGuard>, LockError> {
        self.disk.lock(path)
    }
    fn available(&self, path: &Path) -> io::Result<u64> {
        self.disk.available(path)
    }
}

impl File for PlantedFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_at(buf, at)
    }
    fn read_cached_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        self.file.read_cached_at(buf, at)
    }
    fn write_vectored_at(&self, bufs: &[IoSlice<'_>], at: u64) -> io::Result<usize> {
        self.file.write_vectored_at(bufs, at)
    }
    fn sync_data(&self) -> io::Result<()> {
        let mut syncs = self.syncs.lock().unwrap();
        *syncs += 1;
        match self.plant {
            Plant::NoFileSync => Ok(()),
            Plant::HalfOfTheSyncs if syncs.is_multiple_of(2) => Ok(()),
            _ => self.file.sync_data(),
        }
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        match self.plant {
            Plant::NoCut => Ok(()),
            _ => self.file.set_len(len),
        }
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
