//! The journal: when it is used, and what happens with full and failing disks, damaged files and other programs.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_protocol::ids::{LeaderEpoch, Timestamp, TopicPartition};
use ottla_protocol::record::BatchBuilder;
use ottla_storage::append::AppendOrigin;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::fs::{OpenMode, read_small, write_all_at};
use ottla_storage::inspect::journal::{self, FILE_NAME};
use ottla_storage::inspect::verify::dir::verify_dir;
use ottla_storage::{
    Disposition, Fs, Journal, Log, LogConfig, LogDir, LogManager, Opening, OsFs, PartitionLog,
};

use crate::manager::{id, tp};
use crate::support::{append, read_on};

mod crash;
mod damage;
mod erasure;
mod wide;

const NOW: Timestamp = Timestamp(0);
const DIR: &str = "/data";
const SIZE: u64 = 256 << 10;
const SEGMENT: &str = "/data/t-0/00000000000000000000.log";

fn is_mark(name: &str) -> bool {
    name.ends_with(".journal.cleaned")
}

/// All batches of a log.
fn stored(log: &PartitionLog) -> Vec<Vec<u8>> {
    let batches = read_on(log.reader(), log.reader().log_start_offset(), 1 << 20);
    batches.into_iter().map(|(_, bytes)| bytes).collect()
}

/// Make the logs durable as the broker does. Returns how many of them a journal has taken.
fn acknowledge(manager: &LogManager, logs: &[Arc<PartitionLog>]) -> usize {
    let mut taken = vec![false; logs.len()];
    for journal in manager.journals() {
        let done = journal.commit(logs);
        (taken.iter_mut().zip(done)).for_each(|(taken, done)| *taken |= done);
    }
    for (log, taken) in logs.iter().zip(&taken) {
        if !taken {
            log.flush_for_journal().unwrap();
        }
        let log = log.lock();
        assert_eq!(log.durable_offset(), log.log_end_offset());
    }
    taken.into_iter().filter(|taken| *taken).count()
}

/// As [`acknowledge`], but many logs that no journal takes share a sync.
fn acknowledge_together(manager: &LogManager, logs: &[Arc<PartitionLog>]) {
    let is_waiting = |log: &Arc<PartitionLog>| {
        let log = log.lock();
        log.durable_offset() < log.log_end_offset()
    };
    let mut waiting = logs.to_vec();
    while !waiting.is_empty() {
        for commit in [Journal::commit, Journal::commit_by_sync] {
            for journal in manager.journals() {
                let mut done = commit(journal, &waiting).into_iter();
                waiting.retain(|_| done.next() == Some(false));
            }
        }
        for log in waiting {
            log.flush_for_journal().unwrap();
        }
        // Batches may have come during a sync.
        waiting = logs.iter().filter(|log| is_waiting(log)).cloned().collect();
    }
}

fn produce(log: &PartitionLog, size: usize) {
    let mut batch = BatchBuilder::new();
    batch.append(NOW, None, Some(&vec![7; size]));
    append(&mut log.lock(), batch.build().unwrap());
}

/// One data directory with the logs `t-0` and following.
struct Broker {
    manager: LogManager,
    logs: Vec<Arc<PartitionLog>>,
}

impl Broker {
    fn open(fs: &Arc<dyn Fs>, dir: &Path) -> io::Result<LogManager> {
        let dir = LogDir::open(Arc::clone(fs), dir).unwrap();
        let decide = |_: &TopicPartition, id| Disposition::Open(LogConfig::default(), id);
        Ok(LogManager::open(Arc::clone(fs), vec![dir], &decide, 2, NOW)?.0)
    }

    fn start(fs: impl Fs + 'static, dir: &Path, partitions: i32, size: u64) -> Self {
        let manager = Self::open(&(Arc::new(fs) as _), dir).unwrap();
        manager.use_journals(size);
        let create =
            |index| manager.create(&tp("t", index), Some(id(1)), LogConfig::default(), NOW);
        let logs = (0..partitions).map(|index| create(index).unwrap());
        let logs = logs.collect();
        Self { manager, logs }
    }

    /// A broker whose logs have two flushed batches each, and whose journal takes the next ones.
    fn warm(fs: impl Fs + 'static, dir: &Path, partitions: i32, size: u64) -> Self {
        let broker = Self::start(fs, dir, partitions, size);
        assert_eq!(broker.round(100), 0);
        broker.journal().maintain(&|_| true);
        assert_eq!(broker.round(100), 0, "the logs get their marks");
        broker
    }

    fn journal(&self) -> &Arc<Journal> {
        &self.manager.journals()[0]
    }

    /// Acknowledge a batch in each log. Returns how many of them the journal has taken.
    fn round(&self, size: usize) -> usize {
        self.logs.iter().for_each(|log| produce(log, size));
        acknowledge(&self.manager, &self.logs)
    }

    fn content(&self) -> Vec<Vec<Vec<u8>>> {
        self.logs.iter().map(|log| stored(log)).collect()
    }
}

fn warm(disk: &CrashFs, partitions: i32) -> Broker {
    Broker::warm(disk.clone(), Path::new(DIR), partitions, SIZE)
}

fn restart(disk: &CrashFs, partitions: i32) -> Broker {
    Broker::start(disk.clone(), Path::new(DIR), partitions, SIZE)
}

/// What a power failure leaves of a log whose last three of five batches are only in the journal, and these five.
fn after_power_failure() -> (CrashFs, Vec<Vec<u8>>) {
    let disk = CrashFs::default();
    let broker = warm(&disk, 1);
    (0..3).for_each(|_| assert_eq!(broker.round(100), 1));
    (disk.crash(0, 0), stored(&broker.logs[0]))
}

fn names(fs: &dyn Fs, dir: impl AsRef<Path>) -> Vec<String> {
    let entries = fs.list(dir.as_ref()).unwrap();
    entries.into_iter().map(|entry| entry.name).collect()
}

fn read(fs: &dyn Fs, path: impl AsRef<Path>) -> Option<Vec<u8>> {
    read_small(fs, path.as_ref(), 1 << 20).unwrap()
}

fn overwrite(fs: &dyn Fs, path: impl AsRef<Path>, at: u64, bytes: &[u8]) {
    let file = fs.open(path.as_ref(), OpenMode::Write).unwrap();
    write_all_at(&*file, &[bytes], at).unwrap();
}

fn path() -> std::path::PathBuf {
    Path::new(DIR).join(FILE_NAME)
}

/// Count the changes that are made to `disk` from now on.
fn count_changes(disk: &CrashFs) -> impl Fn() -> usize {
    let count = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&count);
    disk.observe(Box::new(move |_| {
        counter.fetch_add(1, Ordering::Relaxed);
    }));
    move || count.swap(0, Ordering::Relaxed)
}

#[test]
fn one_write_makes_all_logs_durable_with_the_batches_that_nobody_waited_for() {
    let disk = CrashFs::default();
    let broker = warm(&disk, 24);
    for _ in 0..2 {
        broker.logs.iter().for_each(|log| produce(log, 200));
    }
    let changes = count_changes(&disk);
    assert_eq!(acknowledge(&broker.manager, &broker.logs), 24);
    assert_eq!(changes(), 2, "a write and its sync");
    assert_eq!(restart(&disk.crash(0, 0), 24).content(), broker.content());
}

#[test]
fn a_batch_stays_in_memory_exactly_until_it_is_durable() {
    let disk = CrashFs::default();
    let broker = warm(&disk, 1);
    let log = &broker.logs[0];
    let append_to_flush = || {
        let mut batch = BatchBuilder::new();
        batch.append(NOW, None, Some(&[7; 100]));
        let batch = batch.build().unwrap();
        let body = batch.body().clone();
        let (epoch, origin) = (LeaderEpoch(0), AppendOrigin::Client);
        (log.lock().append_to_flush(batch, epoch, origin, NOW)).unwrap();
        body
    };
    let flushed = append_to_flush();
    assert!(!flushed.is_unique());
    log.flush().unwrap();
    assert!(flushed.is_unique());

    // The journal does not read it from the segment, where it is damaged.
    let (position, journaled) = (log.reader().size(), append_to_flush());
    let expected = broker.content();
    overwrite(&disk, SEGMENT, position + 80, b"damage");
    assert_eq!(acknowledge(&broker.manager, &broker.logs), 1);
    assert!(journaled.is_unique());
    assert_eq!(restart(&disk.crash(0, 0), 1).content(), expected);

    // After a batch that is not in memory, all are read.
    produce(log, 50);
    let behind = append_to_flush();
    assert_eq!(acknowledge(&broker.manager, &broker.logs), 1);
    assert!(behind.is_unique());
    let left = restart(&disk.crash(0, 0), 1).content();
    assert_eq!(left[0].len(), expected[0].len() + 2);
}

#[test]
fn real_files_are_replayed_after_many_laps_with_and_without_direct_writes() {
    // A tmpfs has direct writes only since Linux 6.6.
    for parent in [std::env::temp_dir(), "/dev/shm".into()] {
        let Ok(home) = tempfile::tempdir_in(parent) else {
            continue;
        };
        let broker = Broker::warm(OsFs, home.path(), 3, SIZE);
        (0..40).for_each(|round| assert_eq!(broker.round(round * 200), 3));
        let stats = broker.journal().stats();
        assert!(
            stats.written > 2 * SIZE && stats.times_full > 0,
            "{stats:?}"
        );
        broker.journal().maintain(&|_| true);
        let synced = broker.logs[1].reader().size();
        assert_eq!(broker.round(5000), 3);
        let expected = broker.content();
        drop(broker);
        let segment = home.path().join("t-1/00000000000000000000.log");
        let segment = OsFs.open(&segment, OpenMode::Write).unwrap();
        segment.set_len(synced + 10).unwrap();
        let broker = Broker::start(OsFs, home.path(), 3, SIZE);
        assert_eq!(broker.content(), expected);
    }
}

#[test]
fn real_files_are_replayed_from_a_journal_with_the_largest_frames() {
    // Only such a journal is written from a huge page.
    const LARGE: u64 = 18 << 20;
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::warm(OsFs, home.path(), 3, LARGE);
    let synced = broker.logs[1].reader().size();
    (0..5).for_each(|round| assert_eq!(broker.round(round * 2000), 3));
    let expected = broker.content();
    drop(broker);
    let segment = home.path().join("t-1/00000000000000000000.log");
    let segment = OsFs.open(&segment, OpenMode::Write).unwrap();
    segment.set_len(synced).unwrap();
    let broker = Broker::start(OsFs, home.path(), 3, LARGE);
    assert_eq!(broker.content(), expected);
}

#[test]
fn the_file_is_made_when_it_is_needed_and_there_is_space() {
    let disk = CrashFs::default();
    let broker = Broker::start(disk.clone(), Path::new(DIR), 1, 2 << 20);
    for has_space in [false, true] {
        for is_due in [false, false, true] {
            assert_eq!(broker.round(10), 0);
            assert_eq!(broker.journal().take_due(), is_due);
        }
        assert_eq!(disk.stat(&path()).unwrap(), None);
        (broker.journal()).maintain(&|bytes| has_space && bytes == 2 << 20);
        assert_eq!(broker.journal().is_ready(), has_space);
    }
    assert_eq!(disk.stat(&path()).unwrap().unwrap().len, 2 << 20);
    assert_eq!([broker.round(10), broker.round(10)], [0, 1]);

    // It is replayed before it is deleted.
    let left = disk.crash(0, 0);
    let without = Broker::start(left.clone(), Path::new(DIR), 1, 0);
    assert_eq!(without.content(), broker.content());
    assert_eq!(left.stat(&path()).unwrap(), None);
}

#[test]
fn long_runs_and_topics_with_flush_messages_and_logs_on_other_disks_are_flushed() {
    let disk = CrashFs::default();
    disk.mount(Path::new("/data/t-2"));
    let broker = Broker::warm(disk.clone(), Path::new(DIR), 3, 16 << 20);
    assert_eq!(broker.round(10), 2);
    assert_eq!(broker.round(1 << 20), 0);
    broker.logs[1].lock().set_config(LogConfig {
        flush_messages: 1000,
        ..LogConfig::default()
    });
    assert_eq!(broker.round(10), 1);
    let flushed = |index: usize| broker.logs[index].lock().recovery_point().0;
    assert_eq!([0, 1, 2].map(flushed), [4, 5, 5]);
}

#[test]
fn a_large_round_flushes_shorter_runs_too() {
    let broker = Broker::warm(CrashFs::default(), Path::new(DIR), 20, 64 << 20);
    assert_eq!(broker.round(80 << 10), 20);
    assert_eq!(broker.round(128 << 10), 4);
}

#[test]
fn long_runs_create_no_journal() {
    let broker = Broker::start(CrashFs::default(), Path::new(DIR), 1, SIZE);
    for (size, is_needed) in [(1 << 20, false), (10, true)] {
        broker.round(size);
        assert_eq!(broker.journal().take_due(), is_needed);
    }
}

#[test]
fn a_clean_stop_leaves_no_marks_and_a_kill_leaves_complete_segments() {
    for partitions in [1, 20] {
        let disk = CrashFs::default();
        let broker = warm(&disk, partitions);
        broker.round(10);
        assert!(names(&disk, "/data/t-0").iter().any(|name| is_mark(name)));
        let batches = stored(&broker.logs[0]).concat();
        let killed = disk.kill();
        assert_eq!(read(&killed, SEGMENT).unwrap(), batches);
        assert_eq!(journal::verify(&killed, Path::new(DIR), None), []);
        broker.manager.close(1).unwrap();
        assert!(!names(&disk, "/data/t-0").iter().any(|name| is_mark(name)));
        assert_eq!(read(&disk.crash(0, 0), SEGMENT).unwrap(), batches);
    }
}

#[test]
fn verify_names_what_only_the_journal_has_and_a_repair_restores_it() {
    let (disk, batches) = after_power_failure();
    let report = verify_dir(&disk, Path::new(DIR), 1).unwrap();
    let of_journal = |it: &&ottla_storage::inspect::verify::Finding| it.path == path();
    let findings: Vec<_> = report.all_findings().filter(of_journal).collect();
    let expected = format!("has {} bytes", batches[2..].concat().len());
    assert!(
        matches!(findings[..], [one] if one.what.contains(&expected) && one.what.contains("t-0"))
    );
    assert!(
        !report
            .all_findings()
            .any(|it| is_mark(&it.path.to_string_lossy()))
    );
    assert_eq!(
        journal::verify(&disk, Path::new(DIR), Some(&tp("t", 1))),
        []
    );

    journal::replay(&(Arc::new(disk.clone()) as _), Path::new(DIR)).unwrap();
    let disk = disk.crash(0, 0);
    assert_eq!(read(&disk, SEGMENT).unwrap(), batches.concat());
    // What a later step of the repair removes stays removed.
    let segment = disk.open(Path::new(SEGMENT), OpenMode::Write).unwrap();
    segment.set_len(batches[..3].concat().len() as u64).unwrap();
    assert_eq!(restart(&disk, 1).content(), [&batches[..3]]);
}

#[test]
fn nothing_is_replayed_into_a_log_that_another_program_has_opened() {
    let (disk, batches) = after_power_failure();
    let (fs, dir) = (Arc::new(disk.clone()), Path::new("/data/t-0"));
    Log::open(fs, dir, None, LogConfig::default(), Opening::UNKNOWN, NOW).unwrap();
    assert_eq!(journal::verify(&disk, Path::new(DIR), None), []);
    assert_eq!(restart(&disk, 1).content(), [&batches[..2]]);
}

#[test]
fn batches_that_do_not_follow_their_segment_are_kept_in_a_file() {
    let (disk, batches) = after_power_failure();
    // The first batch was cut out, and another one has taken the place of the second.
    overwrite(&disk, SEGMENT, 0, &batches[1..3].concat());
    let broker = restart(&disk, 1);
    assert_eq!(broker.content(), [&batches[1..3]]);
    let kept = format!(
        "/data/t-0/{:020}-at-{}.log.removed",
        0,
        2 * batches[0].len()
    );
    assert_eq!(read(&disk, kept).unwrap(), batches[2..].concat());
}

#[test]
fn a_damaged_journal_gives_what_is_intact_and_one_of_a_later_release_stops_the_start() {
    let (disk, batches) = after_power_failure();
    let damaged = disk.kill();
    overwrite(&damaged, path(), 20, b"?");
    assert_eq!(journal::verify(&damaged, Path::new(DIR), None).len(), 2);
    assert_eq!(restart(&damaged, 1).content(), [&batches[..]]);
    assert_eq!(damaged.stat(&path()).unwrap(), None);

    let torn = disk.kill();
    overwrite(&torn, path(), 3 * 4096 + 150, b"?");
    assert_eq!(restart(&torn, 1).content(), [&batches[..4]]);

    for len in [0, 10, 4096, 4096 + 100] {
        let short = disk.kill();
        let file = short.open(&path(), OpenMode::Write).unwrap();
        file.set_len(len).unwrap();
        assert_eq!(restart(&short, 1).content(), [&batches[..2]]);
    }

    let mut header = read(&disk, path()).unwrap()[..36].to_vec();
    header[15] = 3;
    let crc = ottla_protocol::record::batch::crc32c(&header[4..]);
    header[..4].copy_from_slice(&crc.to_be_bytes());
    overwrite(&disk, path(), 0, &header);
    let refused = Broker::open(&(Arc::new(disk.clone()) as _), Path::new(DIR));
    let message = refused.err().unwrap().to_string();
    assert!(
        message.contains("ottla.journal: a later release"),
        "{message}"
    );
}

#[test]
fn a_log_that_cannot_be_replayed_is_not_opened_and_keeps_its_entries() {
    let disk = CrashFs::default();
    let broker = warm(&disk, 2);
    broker.round(100);
    let disk = disk.crash(0, 0);
    let full = Fault::Error(io::ErrorKind::StorageFull);
    let faulty = FaultFs::new(Arc::new(disk.clone()), full);
    faulty.only_below(Path::new(SEGMENT));
    faulty.fail_at(0, u64::MAX);
    let manager = Broker::open(&(Arc::new(faulty.clone()) as _), Path::new(DIR)).unwrap();
    manager.use_journals(SIZE);
    assert!(manager.get(&tp("t", 0)).is_none());
    let other = manager.get(&tp("t", 1)).unwrap();
    assert_eq!(stored(&other), broker.content()[1]);
    manager.journals()[0].maintain(&|_| true);
    manager.checkpoint().unwrap();
    let others = [other];
    let taken = (0..100).map(|_| {
        produce(&others[0], 100);
        acknowledge(&manager, &others)
    });
    assert_eq!(taken.sum::<usize>(), 99, "the journal serves the other log");
    let expected = [broker.content().remove(0), stored(&others[0])];
    assert_eq!(restart(&disk.crash(0, 0), 2).content(), expected);

    faulty.heal();
    let log = manager.create(&tp("t", 0), Some(id(1)), LogConfig::default(), NOW);
    assert_eq!(stored(&log.unwrap()), broker.content()[0]);
    assert!(!names(&disk, DIR).iter().any(|it| it.ends_with(".pending")));
}

/// A warm broker on a disk on which changes below `path` fail from now on, after one more round.
fn failing(disk: &CrashFs, path: &Path, fault: Fault) -> (Broker, FaultFs) {
    let faulty = FaultFs::new(Arc::new(disk.clone()), fault);
    let broker = Broker::warm(faulty.clone(), Path::new(DIR), 2, SIZE);
    assert_eq!(broker.round(100), 2);
    faulty.only_below(path);
    faulty.fail_at(0, u64::MAX);
    (broker, faulty)
}

#[test]
fn a_failed_write_takes_the_directory_offline_unless_it_only_lacks_space() {
    // The name under which the file was opened.
    let path = Path::new("/data/ottla.journal.tmp");
    let disk = CrashFs::default();
    let (broker, _) = failing(&disk, path, Fault::TornWrite(io::ErrorKind::Other));
    let acknowledged = stored(&broker.logs[1]);
    produce(&broker.logs[0], 3000);
    assert_eq!(broker.journal().commit(&broker.logs[..1]), [false]);
    assert!(broker.logs[0].flush_for_journal().is_err() && broker.logs[1].is_offline());
    assert_eq!(restart(&disk.crash(0, 0), 2).content()[1], acknowledged);

    let disk = CrashFs::default();
    let (broker, _) = failing(&disk, path, Fault::Error(io::ErrorKind::StorageFull));
    assert_eq!([broker.round(100), broker.round(100)], [0, 0]);
    assert_eq!(restart(&disk.crash(0, 0), 2).content(), broker.content());
}

#[test]
fn entries_of_a_segment_whose_sync_has_failed_are_kept_and_do_not_block_the_others() {
    let disk = CrashFs::default();
    let fault = Fault::FailedSync(io::ErrorKind::StorageFull);
    let (broker, faulty) = failing(&disk, Path::new(SEGMENT), fault);
    broker.journal().maintain(&|_| true);
    assert!(broker.logs[0].failure().is_some() && !broker.logs[1].is_offline());
    faulty.heal();
    let taken = (0..100).map(|_| {
        produce(&broker.logs[1], 100);
        acknowledge(&broker.manager, &broker.logs[1..])
    });
    assert_eq!(taken.sum::<usize>(), 100, "more than one lap");
    let left = disk.crash(0, 0);
    assert_eq!(restart(&left, 2).content(), broker.content());
    assert!(!names(&left, DIR).iter().any(|it| it.ends_with(".pending")));
}

#[test]
fn entries_of_a_failed_log_are_never_overwritten_if_no_other_file_can_take_them() {
    let disk = CrashFs::default();
    let fault = Fault::FailedSync(io::ErrorKind::StorageFull);
    let (broker, faulty) = failing(&disk, Path::new(DIR), fault);
    assert!(broker.logs[0].flush().is_err());
    faulty.only_below(Path::new("/data/ottla.journal.pending.tmp"));
    let taken = |rounds| {
        let taken = (0..rounds).map(|_| {
            produce(&broker.logs[1], 100);
            acknowledge(&broker.manager, &broker.logs[1..])
        });
        taken.sum::<usize>()
    };
    assert!((20..64).contains(&taken(100)), "until it is full");
    assert_eq!(restart(&disk.crash(0, 0), 2).content(), broker.content());
    faulty.heal();
    broker.manager.checkpoint().unwrap();
    assert_eq!(taken(100), 100);
    assert_eq!(restart(&disk.crash(0, 0), 2).content(), broker.content());
}

#[test]
fn many_logs_are_synced_together_when_the_ring_fills_up() {
    let disk = CrashFs::default();
    let broker = warm(&disk, 100);
    while broker.journal().stats().used <= SIZE / 4 * 3 {
        assert_eq!(broker.round(100), 100);
    }
    assert!(broker.journal().take_due());
    let changes = count_changes(&disk);
    broker.journal().maintain(&|_| true);
    assert_eq!(changes(), 3, "one sync, and the header with its own");
    assert_eq!(broker.journal().stats().used, 0);
    assert_eq!(restart(&disk.crash(0, 0), 100).content(), broker.content());
}

#[test]
fn batches_that_come_during_that_sync_cause_no_sync_of_their_own() {
    let disk = CrashFs::default();
    // A smaller journal has no room left when three quarters are used.
    let size = 20 << 20;
    let broker = Arc::new(Broker::warm(disk.clone(), Path::new(DIR), 100, size));
    while broker.journal().stats().used <= size / 4 * 3 {
        assert_eq!(broker.round(2_000), 100);
    }
    let (changes, producer) = (Arc::new(AtomicUsize::new(0)), Arc::clone(&broker));
    let counter = Arc::clone(&changes);
    disk.observe(Box::new(move |_| {
        if counter.fetch_add(1, Ordering::Relaxed) == 0 {
            assert_eq!(producer.round(100), 100);
            counter.store(1, Ordering::Relaxed);
        }
    }));
    broker.journal().maintain(&|_| true);
    disk.observe(Box::new(|_| {}));
    assert_eq!(changes.load(Ordering::Relaxed), 3);
    assert!(broker.journal().stats().used > 0, "they are in the journal");
    assert_eq!(restart(&disk.crash(0, 0), 100).content(), broker.content());
}
