//! Reads from the page cache: they return the same as reads from disk, or an error if they need the disk, and never
//! block.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, ProducerId, Timestamp};
use ottla_protocol::testing::{Random, skip};
use ottla_storage::error::ReadError;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::fs::{Fs, OpenMode, OsFs, Source};
use ottla_storage::read::AbortedTransaction;
use ottla_storage::{Log, LogConfig, LogReader};

use crate::support::{Opening, append, batch, end_txn, open, produce, small_config};

/// More page cache reads than any operation needs.
const ENOUGH: u64 = 300;

/// Position and length of each range, the next offset, and the aborted transactions.
type Found = (Vec<(u64, u32)>, Offset, Vec<AbortedTransaction>);

fn look(
    reader: &LogReader,
    source: Source,
    from: Offset,
    below: Offset,
    max_bytes: u32,
) -> Result<Found, ReadError> {
    let slice = reader.read_via(source, from, below, max_bytes, true)?;
    let aborted = reader.aborted_transactions_via(source, &slice)?;
    let ranges = slice.ranges.iter().map(|range| (range.position, range.len));
    Ok((ranges.collect(), slice.next_offset, aborted))
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 3000,
        index_interval_bytes: 200,
        ..small_config()
    }
}

fn open_on(fs: &FaultFs) -> Log {
    let opening = Opening {
        clean: true,
        ..Opening::UNKNOWN
    };
    let fs: Arc<dyn Fs> = Arc::new(fs.clone());
    Log::open(fs, Path::new("/t-0"), None, config(), opening, Timestamp(0))
        .unwrap()
        .0
}

/// A log with several segments and transactions, half of which were aborted.
fn fill(log: &mut Log) {
    for round in 0..12 {
        let id = ProducerId(round % 3);
        for _ in 0..5 {
            let known = log.producers().get(id);
            let next = known.map_or(0, |entry| entry.last_sequence().0 + 1);
            produce(log, id.0, next, true).unwrap();
        }
        end_txn(log, id.0, round % 2 == 0);
    }
    assert!(log.segment_metas().unwrap().len() > 3);
}

#[test]
fn page_cache_reads_equal_disk_reads_or_need_the_disk() {
    compare_with_disk_reads(0);
}

#[test]
fn short_and_empty_page_cache_reads_are_not_the_end_of_a_file() {
    for most_bytes in [50, 4096] {
        compare_with_disk_reads(most_bytes);
    }
}

fn compare_with_disk_reads(most_bytes: usize) {
    let disk = CrashFs::default();
    let fs = FaultFs::new(Arc::new(disk), Fault::Error(io::ErrorKind::Other));
    fs.shorten_cached_reads(most_bytes);
    let mut log = open_on(&fs);
    fill(&mut log);
    let end = log.log_end_offset();
    let mut random = Random(5);
    let mut refused = 0;
    for _ in 0..600 {
        let from = Offset(random.below(end.0 as u64) as i64);
        let below = Offset(from.0 + random.below(30) as i64);
        let max_bytes = [1, 300, 900, 1 << 20][random.below(4) as usize];
        if random.chance(20) {
            log.close_idle_files();
        }
        // After some reads, the positions of all batches are cached.
        if random.chance(20) {
            log.close().unwrap();
            drop(log);
            log = open_on(&fs);
        }
        let look = |source| look(&log.reader(), source, from, below, max_bytes);
        let mut cached = 0;
        let found = loop {
            fs.cache(cached);
            let waits = fs.waits();
            let found = look(Source::PageCache);
            assert_eq!(fs.waits(), waits, "it waited");
            match found {
                Ok(found) => break found,
                Err(error) => assert!(error.needs_disk(), "{error}"),
            }
            refused += 1;
            cached += 1;
            if cached == ENOUGH {
                // A file is not open, or an index has not been read yet.
                cached = 0;
                look(Source::Disk).unwrap();
            }
        };
        assert_eq!(found, look(Source::Disk).unwrap(), "{from:?} {below:?}");
    }
    assert!(refused > 600, "{refused}");
}

#[test]
fn the_first_read_after_opening_needs_the_disk() {
    let fs = FaultFs::new(
        Arc::new(CrashFs::default()),
        Fault::Error(io::ErrorKind::Other),
    );
    let mut log = open_on(&fs);
    fill(&mut log);
    log.close().unwrap();
    drop(log);
    let log = open_on(&fs);
    let waits = fs.waits();
    for offset in 0..log.log_end_offset().0 {
        let from = Offset(offset);
        let found = look(
            &log.reader(),
            Source::PageCache,
            from,
            Offset(i64::MAX),
            1000,
        );
        assert!(found.unwrap_err().needs_disk(), "{offset}");
    }
    assert_eq!(fs.waits(), waits);
}

/// Whether the file system supports page cache reads. Overlayfs does not.
fn tells_cached(dir: &Path) -> bool {
    let file = OsFs.open(&dir.join("probe"), OpenMode::Create).unwrap();
    let _ = file.read_cached_at(&mut [0], 0);
    file.tells_cached()
}

#[test]
fn ranges_have_the_age_of_their_batches() {
    let dir = tempfile::tempdir().unwrap();
    let config = LogConfig {
        segment_bytes: 100 << 20,
        ..config()
    };
    let mut log = open(dir.path(), config.clone(), Opening::UNKNOWN);
    let three_mib = batch(&mut Random(1), 1, 3 << 20, 0);
    append(&mut log, three_mib.clone());
    append(&mut log, three_mib);
    let ages = |log: &Log| {
        let age = |from| {
            let slice = log.reader().read(Offset(from), Offset(i64::MAX), 1, true);
            let range = &slice.unwrap().ranges[0];
            (range.recently_written, range.is_newest)
        };
        [age(0), age(1)]
    };
    assert_eq!(ages(&log), [(true, false), (true, true)]);
    drop(log);
    // The age is unknown if another process wrote the batches.
    let log = open(dir.path(), config, Opening::UNKNOWN);
    assert_eq!(ages(&log), [(false, false); 2]);
}

#[test]
fn new_batches_are_read_from_the_page_cache() {
    let dir = tempfile::tempdir().unwrap();
    if !tells_cached(dir.path()) {
        return skip("a temporary directory whose file system tells what is in the page cache");
    }
    let mut log = open(dir.path(), config(), Opening::UNKNOWN);
    fill(&mut log);
    let active = log.segment_metas().unwrap().last().unwrap().base_offset;
    for offset in active.0..log.log_end_offset().0 {
        look(
            &log.reader(),
            Source::PageCache,
            Offset(offset),
            Offset(i64::MAX),
            1000,
        )
        .unwrap();
    }
}
