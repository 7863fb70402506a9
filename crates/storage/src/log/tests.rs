//! Counts the reads of a log whose files are not in the page cache. The checks of its indexes must cost few of them, and
//! still find the damage.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use ottla_protocol::record::{BatchBuilder, EndTxnMarker};
use ottla_protocol::testing::{Random, seeds, skip};
use tempfile::TempDir;

use crate::error::AppendError;
use crate::fs::fault::{Fault, FaultFs};
use crate::fs::{Fs, OpenMode, OsFs, Source};
use crate::scrub::scrub;
use crate::{
    AppendOrigin, Disposition, Log, LogConfig, LogDir, LogManager, LogReader, LogSlice, Opening,
    Retention,
};

const MIB: u64 = 1 << 20;
const BATCHES_PER_MIB: i64 = 64;
const END: Offset = Offset(i64::MAX);
/// Later than the timestamps of all other batches.
const RECENT: i64 = 1_000_000;

/// A log on a file system that has nothing in its page cache, and keeps nothing there.
struct Cold {
    dir: TempDir,
    fs: FaultFs,
    log: Log,
}

#[derive(Debug)]
struct Cost {
    reads: u64,
    bytes: u64,
}

fn open(fs: &FaultFs, dir: &Path, opening: Opening) -> Log {
    let config = LogConfig {
        producer_id_expiration_ms: i64::MAX,
        ..LogConfig::default()
    };
    let fs: Arc<dyn Fs> = Arc::new(fs.clone());
    let opened = Log::open(fs, &dir.join("t-0"), None, config, opening, Timestamp(0));
    opened.unwrap().0
}

fn append(log: &mut Log, builder: BatchBuilder) -> Result<Offset, AppendError> {
    let batch = builder.build().unwrap();
    let info = log.append(batch, LeaderEpoch(0), AppendOrigin::Client, Timestamp(0))?;
    Ok(info.base_offset)
}

fn batch_of(producer: i64, sequence: i32, is_transactional: bool) -> BatchBuilder {
    let builder =
        BatchBuilder::new().producer(ProducerId(producer), ProducerEpoch(0), Sequence(sequence));
    if is_transactional {
        builder.transactional()
    } else {
        builder
    }
}

fn produce(
    log: &mut Log,
    producer: i64,
    sequence: i32,
    is_transactional: bool,
) -> Result<Offset, AppendError> {
    let mut builder = batch_of(producer, sequence, is_transactional);
    builder.append(Timestamp(5), None, Some(&[7; 100]));
    append(log, builder)
}

fn end_txn(log: &mut Log, producer: i64, committed: bool) {
    let marker = EndTxnMarker {
        committed,
        coordinator_epoch: 1,
    };
    let batch = marker.batch(ProducerId(producer), ProducerEpoch(0), Timestamp(6));
    let origin = AppendOrigin::Coordinator;
    (log.append(batch.unwrap(), LeaderEpoch(0), origin, Timestamp(6))).unwrap();
}

impl Cold {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let fs = FaultFs::new(Arc::new(OsFs), Fault::Error(io::ErrorKind::Other));
        fs.cache(0);
        let log = open(&fs, dir.path(), Opening::UNKNOWN);
        Self { dir, fs, log }
    }

    /// `None` if the file system has no extended attributes.
    fn with_stamps() -> Option<Self> {
        let cold = Self::new();
        let file = OsFs.open(&cold.file(".index"), OpenMode::Read).unwrap();
        if file.write_attribute("user.test", b"1").is_err() {
            skip("a temporary directory with extended attributes");
            return None;
        }
        Some(cold)
    }

    /// A file of the first segment.
    fn file(&self, suffix: &str) -> PathBuf {
        self.dir.path().join(format!("t-0/{:020}{suffix}", 0))
    }

    /// Append a batch of 16 KiB with one record.
    fn append(&mut self, mut builder: BatchBuilder, at: i64) {
        builder.append(Timestamp(at), None, Some(&[7; (16 << 10) - 72]));
        append(&mut self.log, builder).unwrap();
    }

    /// Append batches whose timestamps are their offsets.
    fn fill(&mut self, batches: i64) {
        for _ in 0..batches {
            self.append(BatchBuilder::new(), self.log.log_end_offset().0);
        }
    }

    /// Append batches of producer 1.
    fn fill_as_producer(&mut self, batches: i64, is_transactional: bool) {
        for _ in 0..batches {
            let known = self.log.producers().get(ProducerId(1));
            let next = known.map_or(0, |entry| entry.last_sequence().0 + 1);
            self.append(batch_of(1, next, is_transactional), 5);
        }
    }

    fn checkpoint(&mut self) {
        if let Some(plan) = self.log.checkpoint_plan().unwrap() {
            self.log.flushed(&plan, plan.run()).unwrap();
        }
    }

    /// Open the log again after a clean stop or a kill, and after `change`. Returns the cost of the start.
    fn restart_after(&mut self, clean: bool, change: impl Fn(&Self)) -> Cost {
        if clean {
            self.log.close().unwrap();
        }
        change(self);
        let opening = Opening {
            clean,
            recovery_point: self.log.recovery_point(),
            log_start_offset: Offset(0),
        };
        let (log, cost) = self.cost(|_| open(&self.fs, self.dir.path(), opening));
        self.log = log;
        cost
    }

    fn restart(&mut self) -> Cost {
        self.restart_after(true, |_| {})
    }

    fn cost<T>(&self, work: impl FnOnce(&LogReader) -> T) -> (T, Cost) {
        let reads = self.fs.waits();
        let bytes = self.fs.awaited_bytes();
        let result = work(&self.log.reader());
        let cost = Cost {
            reads: self.fs.waits() - reads,
            bytes: self.fs.awaited_bytes() - bytes,
        };
        (result, cost)
    }

    /// Replace the first segment's file by a copy, which has no stamp.
    fn remove_stamp(&self) {
        let bytes = std::fs::read(self.file(".log")).unwrap();
        std::fs::remove_file(self.file(".log")).unwrap();
        std::fs::write(self.file(".log"), bytes).unwrap();
    }

    fn change_time_index(&self, change: impl Fn(&mut Vec<u8>)) {
        let mut bytes = std::fs::read(self.file(".timeindex")).unwrap();
        change(&mut bytes);
        std::fs::write(self.file(".timeindex"), bytes).unwrap();
    }
}

/// The fetches of a consumer that reads the whole log.
fn fetches(reader: &LogReader) -> Vec<LogSlice> {
    let mut slices: Vec<LogSlice> = Vec::new();
    let mut next = Offset(0);
    while next < reader.log_end_offset() {
        let slice = reader.read(next, END, MIB as u32, true).unwrap();
        next = slice.next_offset;
        slices.push(slice);
    }
    slices
}

fn search(reader: &LogReader, at: i64) -> Option<i64> {
    let found = reader.offset_for_timestamp(Timestamp(at), END).unwrap();
    found.map(|it| it.offset.0)
}

/// The first offset that retention keeps if all timestamps below `at` have expired.
fn first_kept(reader: &LogReader, at: i64) -> i64 {
    let policy = Retention { ms: 0, bytes: -1 };
    let expiry = reader.expired_segments(&policy, END, Timestamp(at));
    expiry.unwrap().start.0
}

fn transactions() -> Cold {
    let mut cold = Cold::new();
    for number in 0..8 {
        cold.fill_as_producer(2 * BATCHES_PER_MIB, true);
        end_txn(&mut cold.log, 1, number != 5);
    }
    cold
}

#[test]
fn read_committed_reads_transactions_from_the_disk_in_large_pieces() {
    let mut cold = transactions();
    cold.restart();
    let slices = fetches(&cold.log.reader());
    let check = |reader: &LogReader| {
        let aborted = slices.iter().map(|it| reader.aborted_transactions(it));
        aborted.flat_map(Result::unwrap).count()
    };
    let (aborted, cost) = cold.cost(check);
    assert!((2..=3).contains(&aborted), "{aborted}");
    assert!(cost.reads < 16 * 12, "{cost:?} for 1,024 batches");
    // Only the transaction index is read again.
    assert!(cold.cost(check).1.bytes < 1000);
}

/// The lookup leaves the first headers in the page cache. A gap between them would block the thread that sends the batches.
#[test]
fn read_committed_also_loads_the_batches_of_which_only_the_header_was_cached() {
    let mut cold = Cold::new();
    cold.fill(32);
    cold.restart();
    let probe = OsFs.open(&cold.file(".log"), OpenMode::Read).unwrap();
    if probe.read_cached_at(&mut [0], 0).is_err() {
        return skip("a temporary directory whose file system tells what is in the page cache");
    }
    let slice = fetches(&cold.log.reader()).remove(0);
    cold.fs.cache(3);
    let (_, cost) = cold.cost(|reader| reader.aborted_transactions(&slice).unwrap());
    assert!(cost.bytes >= u64::from(slice.len), "{cost:?}");
}

#[test]
fn read_committed_copies_no_records_from_the_page_cache() {
    let mut cold = transactions();
    cold.restart();
    cold.fs.cache(u64::MAX);
    let probe = OsFs.open(&cold.file(".log"), OpenMode::Read).unwrap();
    if probe.read_cached_at(&mut [0], 0).is_err() {
        return skip("a temporary directory whose file system tells what is in the page cache");
    }
    for slice in fetches(&cold.log.reader()) {
        let (_, cost) = cold.cost(|reader| reader.aborted_transactions(&slice).unwrap());
        assert!(cost.bytes < 32 << 10, "{cost:?}");
    }
}

#[test]
fn read_committed_finds_a_missing_transaction_index_in_cold_batches() {
    let mut cold = transactions();
    cold.restart_after(true, |cold| {
        std::fs::remove_file(cold.file(".txnindex")).unwrap();
    });
    let reader = cold.log.reader();
    let first_aborted = Offset(5 * (2 * BATCHES_PER_MIB + 1));
    let mut slices = fetches(&reader).into_iter();
    let slice = slices.find(|it| it.next_offset > first_aborted).unwrap();
    assert!(reader.aborted_transactions(&slice).is_err());
}

#[test]
fn the_scrubber_checks_transaction_indexes_with_the_batches_that_it_has_read() {
    for is_damaged in [false, true] {
        let mut cold = transactions();
        cold.log.close().unwrap();
        let fs: Arc<dyn Fs> = Arc::new(cold.fs.clone());
        let dir = LogDir::open(Arc::clone(&fs), cold.dir.path()).unwrap();
        let decide = |_: &_, _| Disposition::Open(LogConfig::default(), None);
        let (logs, _) = LogManager::open(fs, vec![dir], &decide, 1, Timestamp(0)).unwrap();
        let log = &logs.list()[0];
        if is_damaged {
            std::fs::write(cold.file(".txnindex"), [0; 34]).unwrap();
        }
        let (suspect, cost) = cold.cost(|_| {
            let mut from = Offset(0);
            loop {
                let scrubbed = scrub(log, from, 4 * MIB).unwrap();
                match scrubbed.next.filter(|_| scrubbed.suspect.is_none()) {
                    Some(next) => from = next,
                    None => return scrubbed.suspect,
                }
            }
        });
        assert_eq!(suspect, is_damaged.then_some(Offset(0)));
        assert!(cost.bytes < 20 * MIB && cost.reads < 100, "{cost:?}");
    }
}

#[test]
fn read_committed_reads_only_the_end_of_a_segment_without_transactions() {
    let Some(mut cold) = Cold::with_stamps() else {
        return;
    };
    for _ in 0..2 {
        cold.fill(3 * BATCHES_PER_MIB);
        cold.restart();
        for (number, slice) in fetches(&cold.log.reader()).iter().enumerate() {
            let (_, cost) = cold.cost(|reader| reader.aborted_transactions(slice).unwrap());
            assert!(cost.reads <= if number == 0 { 4 } else { 0 }, "{cost:?}");
            assert!(cost.bytes < MIB / 4, "{cost:?}");
        }
    }
}

#[test]
fn a_missing_transaction_index_is_found_when_nothing_is_left_of_the_producer() {
    for (has_stamp, batches_after) in [(true, 0), (true, 3), (false, 3)] {
        let mut cold = Cold::new();
        cold.fill(3 * BATCHES_PER_MIB);
        cold.restart();
        let first_aborted = cold.log.log_end_offset();
        cold.fill_as_producer(2, true);
        end_txn(&mut cold.log, 1, false);
        cold.fill(batches_after * BATCHES_PER_MIB);
        cold.log.on_high_watermark(cold.log.log_end_offset());
        cold.log.producers.remove_expired(0, Timestamp(6));
        assert_eq!(cold.log.producers().producers().len(), 0);
        cold.restart_after(true, |cold| {
            std::fs::remove_file(cold.file(".txnindex")).unwrap();
            if !has_stamp {
                cold.remove_stamp();
            }
        });
        let reader = cold.log.reader();
        let mut slices = fetches(&reader).into_iter();
        let failed = slices.find(|slice| reader.aborted_transactions(slice).is_err());
        assert!(failed.unwrap().first_batch_base_offset <= first_aborted);
    }
}

#[test]
fn a_share_fetch_reads_its_batches_at_once() {
    let mut cold = Cold::new();
    cold.fill(2 * BATCHES_PER_MIB);
    cold.restart();
    let slice = &fetches(&cold.log.reader())[0];
    let (batches, cost) = cold.cost(|_| slice.batches_via(Source::Disk, END).unwrap());
    assert!(batches.len() > 50 && cost.reads == 1, "{cost:?}");
}

#[test]
fn a_start_reads_no_old_batches_of_producers_until_one_is_retried() {
    let mut few = Cold::new();
    few.fill_as_producer(3, false);
    let mut many = Cold::new();
    many.fill_as_producer(100, false);
    assert_eq!(many.restart().reads, few.restart().reads);

    let before = many.fs.waits();
    assert!(produce(&mut many.log, 1, 105, false).is_err(), "a gap");
    assert_eq!(many.fs.waits(), before);
    many.fill_as_producer(1, false);
    many.log.roll(Timestamp(0)).unwrap();
    for (sequence, may_wait) in [(96, true), (101, false)] {
        let mut builder = batch_of(1, sequence, false);
        builder.append(Timestamp(5), None, None);
        let batch = builder.build().unwrap();
        assert_eq!(many.log.may_sync_for(&batch, Timestamp(0)), may_wait);
    }
    for sequence in 96..=100 {
        let original = produce(&mut many.log, 1, sequence, false);
        assert_eq!(original.unwrap(), Offset(sequence.into()));
    }
    let before = many.fs.waits();
    assert!(produce(&mut many.log, 1, 95, false).is_err(), "too old");
    assert_eq!(many.fs.waits(), before);
}

#[test]
fn a_start_looks_for_few_markers_of_producer_0() {
    let mut cold = Cold::new();
    for sequence in 0..600 {
        produce(&mut cold.log, 0, sequence, true).unwrap();
        end_txn(&mut cold.log, 0, false);
    }
    let cost = cold.restart();
    assert!(cost.reads < 300, "{cost:?}");
}

#[test]
fn timestamps_that_do_not_ascend_cost_no_scan_after_any_restart() {
    for clean in [true, false] {
        let Some(mut cold) = Cold::with_stamps() else {
            return;
        };
        cold.fill(10);
        cold.append(BatchBuilder::new(), RECENT);
        // The segment is too small for a stamp at first.
        for batches in [0, 200, 200, 200] {
            cold.fill(batches);
            cold.checkpoint();
            cold.fill(2);
            let cost = cold.restart_after(clean, |_| {});
            assert!(cost.bytes < MIB / 2, "{cost:?}");
        }
        cold.log.roll(Timestamp(0)).unwrap();
        cold.fill(1);
        cold.restart();
        let (found, cost) = cold.cost(|reader| search(reader, RECENT + 1));
        assert!(found.is_none() && cost.reads < 40, "{cost:?}");
        let (kept, cost) = cold.cost(|reader| first_kept(reader, RECENT + 1));
        assert_eq!(kept, cold.log.log_end_offset().0);
        assert!(cost.bytes < MIB / 8, "{cost:?}");
    }
}

/// A closed segment of 8 MiB whose batch at offset 100 is recent.
fn with_one_recent_batch(mut cold: Cold) -> Cold {
    cold.fill(100);
    cold.append(BatchBuilder::new(), RECENT);
    cold.fill(8 * BATCHES_PER_MIB - 101);
    cold.log.roll(Timestamp(0)).unwrap();
    cold
}

#[test]
fn without_a_stamp_only_retention_reads_the_batches() {
    let mut cold = with_one_recent_batch(Cold::new());
    cold.restart_after(true, Cold::remove_stamp);
    let (found, cost) = cold.cost(|reader| search(reader, RECENT));
    assert!(found == Some(100) && cost.bytes < MIB / 8, "{cost:?}");
    let (kept, cost) = cold.cost(|reader| first_kept(reader, RECENT + 1));
    assert_eq!(kept, 8 * BATCHES_PER_MIB);
    assert!(cost.bytes > 6 * MIB && cost.reads < 40, "{cost:?}");
}

#[test]
fn a_large_segment_does_not_expire_by_a_time_index_that_hides_a_batch() {
    let changes: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes.clear(),
        |bytes| bytes.truncate(bytes.len() - 12),
        |bytes| bytes[600..].fill(0),
        // As if a broker had gone on with a short file, up to the last batch.
        |bytes| {
            bytes.truncate(600);
            bytes.extend(511_i64.to_be_bytes());
            bytes.extend(511_i32.to_be_bytes());
        },
    ];
    let Some(cold) = Cold::with_stamps() else {
        return;
    };
    let mut cold = with_one_recent_batch(cold);
    let sound = std::fs::read(cold.file(".timeindex")).unwrap();
    for has_stamp in [true, false] {
        for change in changes {
            cold.restart_after(true, |cold| {
                if !has_stamp {
                    cold.remove_stamp();
                }
                cold.change_time_index(|bytes| bytes.clone_from(&sound));
                cold.change_time_index(change);
            });
            // A search must not make retention believe the index either.
            let found = search(&cold.log.reader(), RECENT);
            assert!(found == Some(100) || !has_stamp);
            assert_eq!(first_kept(&cold.log.reader(), RECENT), 0);
            assert_eq!(search(&cold.log.reader(), RECENT), Some(100));
        }
    }
}

#[test]
fn a_later_batch_with_the_same_timestamp_does_not_stand_for_a_lost_entry() {
    let Some(mut cold) = Cold::with_stamps() else {
        return;
    };
    cold.fill(100);
    for _ in 0..2 {
        cold.append(BatchBuilder::new(), RECENT);
        cold.fill(199);
    }
    cold.log.roll(Timestamp(0)).unwrap();
    cold.restart_after(true, |cold| {
        cold.change_time_index(|bytes| {
            bytes.truncate(bytes.len() - 24);
            bytes.extend(299_i64.to_be_bytes());
            bytes.extend(299_i32.to_be_bytes());
            bytes.extend(RECENT.to_be_bytes());
            bytes.extend(300_i32.to_be_bytes());
        });
    });
    assert_eq!(search(&cold.log.reader(), RECENT), Some(100));
}

#[test]
fn a_search_reads_the_whole_indexes_of_one_segment_only() {
    let mut cold = Cold::new();
    for _ in 0..8 {
        cold.fill(4 * BATCHES_PER_MIB);
        cold.log.roll(Timestamp(0)).unwrap();
    }
    let last = cold.log.log_end_offset().0 - 1;
    let searches: [fn(&LogReader, i64) -> Option<i64>; 3] = [
        search,
        |reader, _| Some(reader.max_timestamp_offset(END).unwrap()?.offset.0),
        |reader, _| Some(reader.max_timestamp_offset_below(END).unwrap()?.offset.0),
    ];
    for find in searches {
        cold.restart();
        assert_eq!(find(&cold.log.reader(), last), Some(last));
        let set = cold.log.reader().segment_set();
        let unchecked = set.all().iter().filter(|it| it.has_unchecked_indexes());
        assert_eq!(unchecked.count(), 7);
    }
}

#[test]
fn no_stamp_vouches_for_a_damaged_time_index() {
    for seed in seeds(12) {
        let mut random = Random(seed);
        let mut cold = Cold::new();
        let mut timestamps = Vec::new();
        for _ in 0..6 {
            for _ in 0..random.below(90) {
                let ahead = if random.chance(2) { 2000 } else { 1 };
                let at = timestamps.len() as i64 + random.below_i64(ahead);
                cold.append(BatchBuilder::new(), at);
                timestamps.push(at);
                if random.chance(2) {
                    cold.checkpoint();
                }
            }
            let is_damaged = random.chance(30);
            let kept = random.index(40);
            cold.restart_after(random.chance(50), |cold| {
                if is_damaged {
                    cold.change_time_index(|bytes| bytes.truncate(12 * kept));
                }
            });
            if random.chance(20) {
                timestamps.truncate(timestamps.len().saturating_sub(random.index(30)));
                let end = Offset(timestamps.len() as i64);
                cold.log.truncate_to(end, Timestamp(0)).unwrap();
            }
        }
        cold.log.roll(Timestamp(0)).unwrap();
        cold.restart();
        let newest = timestamps.iter().copied().max().unwrap_or(0);
        assert_eq!(first_kept(&cold.log.reader(), newest), 0, "seed {seed}");
        for at in (0..=newest).step_by(37) {
            let expected = timestamps.iter().position(|it| *it >= at);
            let found = search(&cold.log.reader(), at);
            assert_eq!(found, expected.map(|it| it as i64), "seed {seed}");
        }
    }
}
