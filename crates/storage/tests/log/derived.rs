//! Each file of a data directory that is not a segment is removed, emptied or replaced by an older copy, after a clean
//! stop and after a kill. Readers and compaction must then find what they find in the untouched directory.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use ottla_protocol::record::{BatchBuilder, EndTxnMarker};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{EntryKind, OpenMode, read_small, write_atomically};
use ottla_storage::scrub::{Fetched, Mended, Replicas, mend, scrub, with_missing_files};
use ottla_storage::{
    AppendOrigin, CleanerLimits, Disposition, Fs, LogCleaner, LogConfig, LogDir, LogManager,
    PartitionLog, ReadError,
};

use crate::manager::{id, tp};
use crate::support::{batches, bytes, read_on, stop_and_verify};

const NOW: Timestamp = Timestamp(10_000);
/// The log start offset, which is inside the first segment.
const START: Offset = Offset(3);
const LIMITS: CleanerLimits = CleanerLimits {
    map_bytes: 1 << 16,
    map_load_factor: 0.9,
    io_buffer_bytes: 4096,
    max_content: 1 << 20,
};

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 1500,
        index_interval_bytes: 200,
        compact: true,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 0,
        producer_id_expiration_ms: i64::MAX,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    }
}

struct NoReplicas;

impl Replicas for NoReplicas {
    fn count(&self) -> usize {
        0
    }

    fn fetch(&self, _: usize, _: Offset) -> Fetched {
        Fetched::Unavailable
    }
}

/// What clients and other replicas can learn from a log.
#[derive(Debug, PartialEq)]
struct View {
    end: Offset,
    first_unstable: Option<Offset>,
    committed: Vec<Offset>,
    /// That of each batch. Nothing tells the epochs of those that compaction has removed.
    epochs: Vec<Option<i32>>,
    sequences: BTreeMap<ProducerId, Sequence>,
    by_time: Vec<Option<Offset>>,
}

struct Node {
    manager: LogManager,
    log: Arc<PartitionLog>,
}

impl Node {
    fn start(disk: &CrashFs) -> Self {
        let fs: Arc<dyn Fs> = Arc::new(disk.clone());
        let dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
        let decide = |_: &_, _| Disposition::Open(config(), Some(id(1)));
        let (manager, loaded) = LogManager::open(fs, vec![dir], &decide, 1, NOW).unwrap();
        assert!(loaded.failed.is_empty(), "{:?}", loaded.failed);
        let log = manager.create(&tp("t", 0), Some(id(1)), config(), NOW);
        let log = log.unwrap();
        Self { manager, log }
    }

    /// In each round one of three producers ends its transaction, and all write a record. So transactions overlap and
    /// span segments.
    fn write(&self, rounds: std::ops::Range<i64>) {
        let mut log = self.log.lock();
        for round in rounds {
            let epoch = LeaderEpoch(round as i32 / 4);
            let marker = EndTxnMarker {
                committed: round % 4 < 2,
                coordinator_epoch: 1,
            };
            let batch = marker.batch(ProducerId(round % 3 + 1), ProducerEpoch(0), Timestamp(1));
            (log.append(batch.unwrap(), epoch, AppendOrigin::Coordinator, NOW)).unwrap();
            for producer in 1..=3 {
                let mut batch = BatchBuilder::new()
                    .producer(
                        ProducerId(producer),
                        ProducerEpoch(0),
                        Sequence(round as i32),
                    )
                    .transactional();
                let key = [((round + producer) % 5) as u8];
                batch.append(Timestamp(100 + round), Some(&key), Some(b"value"));
                (log.append(batch.build().unwrap(), epoch, AppendOrigin::Client, NOW)).unwrap();
            }
        }
    }

    /// What the broker does when a reader has failed.
    fn repair(&self) {
        let suspects = with_missing_files(&self.log).unwrap();
        let mended = mend(
            &self.manager,
            &self.log,
            suspects[0],
            &NoReplicas,
            NOW,
            &|_| true,
        );
        assert_eq!(mended.unwrap(), Mended::Changed);
    }

    fn until_repaired<T, E>(&self, attempt: impl Fn() -> Result<T, E>) -> T {
        let mut attempts = (0..30).map(|_| attempt().inspect_err(|_| self.repair()));
        attempts.find_map(Result::ok).unwrap()
    }

    /// Compacts the whole log, in which no transaction may be open.
    fn compact(&self) {
        self.log.lock().roll(NOW).unwrap();
        let (cleaner, reader) = (LogCleaner::new(&self.manager), self.log.reader());
        self.until_repaired(|| {
            let logs = [(Arc::clone(&self.log), reader.log_end_offset())];
            let target = cleaner.next(logs.into_iter(), NOW).unwrap();
            cleaner.clean(&self.manager, &target, &LIMITS, NOW, &|_| true)
        });
    }

    fn commit_all(&self) {
        for producer in 1..=3 {
            let marker = EndTxnMarker {
                committed: true,
                coordinator_epoch: 1,
            };
            let batch = marker.batch(ProducerId(producer), ProducerEpoch(0), Timestamp(1));
            let epoch = self.log.reader().latest_epoch().unwrap();
            (self
                .log
                .lock()
                .append(batch.unwrap(), epoch, AppendOrigin::Coordinator, NOW))
            .unwrap();
        }
    }

    /// The offsets of the records that a read_committed consumer returns.
    fn committed(&self) -> Result<Vec<Offset>, ReadError> {
        let reader = self.log.reader();
        let below = (reader.first_unstable_offset()).unwrap_or(reader.log_end_offset());
        let (mut next, mut committed) = (START, Vec::new());
        loop {
            let slice = reader.read(next, below, 400, true)?;
            if slice.is_empty() {
                return Ok(committed);
            }
            let mut aborted = reader.aborted_transactions(&slice)?;
            let mut aborting = BTreeSet::new();
            for (header, _) in batches(&bytes(&slice)) {
                let begun = aborted.extract_if(.., |it| it.first_offset <= header.base_offset());
                aborting.extend(begun.map(|it| it.producer_id));
                if header.is_control() {
                    aborting.remove(&header.producer_id());
                } else if header.records_count() > 0 && !aborting.contains(&header.producer_id()) {
                    committed.push(header.base_offset());
                }
                next = header.next_offset();
            }
        }
    }

    fn view(&self) -> View {
        // Apache Kafka forgets a start inside a segment too, if it loses that checkpoint.
        self.log.lock().advance_start(START).unwrap();
        let reader = self.log.reader();
        let end = reader.log_end_offset();
        self.log.lock().on_high_watermark(end);
        let search = |at| reader.offset_for_timestamp(Timestamp(at), end).unwrap();
        let producers = self.log.lock().producers().clone();
        let sequences = producers
            .producers()
            .map(|(id, it)| (id, it.last_sequence()));
        View {
            end,
            first_unstable: reader.first_unstable_offset(),
            committed: self.until_repaired(|| self.committed()),
            epochs: (read_on(reader, START, 1 << 20).iter())
                .map(|(header, _)| reader.epoch_at(header.base_offset()).map(|it| it.0))
                .collect(),
            sequences: sequences.collect(),
            by_time: (100..135)
                .map(|at| search(at).map(|it| it.offset))
                .collect(),
        }
    }
}

type Files = BTreeMap<PathBuf, Vec<u8>>;

fn files_but_segments(disk: &CrashFs) -> Files {
    let mut files = Files::new();
    for dir in ["/data", "/data/t-0"].map(Path::new) {
        for entry in disk.list(dir).unwrap() {
            if entry.kind == EntryKind::File && !entry.name.ends_with(".log") {
                let path = dir.join(entry.name);
                let bytes = read_small(disk, &path, 1 << 24).unwrap().unwrap();
                files.insert(path, bytes);
            }
        }
    }
    files
}

/// A directory after a clean stop or a kill, and older copies of its files.
fn history(is_clean: bool, is_compacted: bool) -> (CrashFs, Files) {
    let disk = CrashFs::default();
    let node = Node::start(&disk);
    node.write(0..13);
    node.manager.close(1).unwrap();
    let (older, disk) = (files_but_segments(&disk), disk.kill());
    let node = Node::start(&disk);
    node.log.lock().advance_start(START).unwrap();
    node.write(13..18);
    if is_compacted {
        // The later runs remove markers as well.
        for _ in 0..3 {
            node.commit_all();
            node.compact();
        }
    }
    node.write(18..28);
    node.log.flush().unwrap();
    node.manager.checkpoint().unwrap();
    node.manager.housekeeping(Timestamp(i64::MAX)).unwrap();
    (node
        .manager
        .checkpoint_high_watermarks(&[(Arc::clone(&node.log), START)]))
    .unwrap();
    node.write(28..30);
    if is_clean {
        node.manager.close(1).unwrap();
    }
    (disk.kill(), older)
}

/// What readers find, and what they find if compaction has come first.
fn outcome(disk: &CrashFs) -> [View; 2] {
    let compacted = Node::start(&disk.kill());
    compacted.log.lock().advance_start(START).unwrap();
    compacted.commit_all();
    compacted.compact();
    [Node::start(&disk.kill()).view(), compacted.view()]
}

#[derive(Clone, Copy, Debug)]
enum Change {
    Remove,
    Empty,
    PutBack,
}

fn try_every_file(is_clean: bool, is_compacted: bool) {
    let (disk, older) = history(is_clean, is_compacted);
    let (expected, current) = (outcome(&disk), files_but_segments(&disk));
    assert!(expected[0].committed.len() > expected[1].committed.len());
    let paths: BTreeSet<&PathBuf> = current.keys().chain(older.keys()).collect();
    let names = paths.iter().map(|path| path.to_str().unwrap());
    // Each file by itself, all of a kind, and all at once.
    let kinds = [
        "index",
        ".index",
        ".timeindex",
        ".txnindex",
        ".snapshot",
        "-checkpoint",
        "",
    ];
    let mut failures = Vec::new();
    for suffix in names.chain(kinds) {
        for change in [Change::Remove, Change::Empty, Change::PutBack] {
            let disk = disk.kill();
            for path in paths
                .iter()
                .filter(|it| it.to_str().unwrap().ends_with(suffix))
            {
                match (change, current.get(*path), older.get(*path)) {
                    (Change::Remove, Some(_), _) => disk.remove_file(path).unwrap(),
                    (Change::Empty, Some(_), _) => write_atomically(&disk, path, &[]).unwrap(),
                    (Change::PutBack, _, Some(old)) => write_atomically(&disk, path, old).unwrap(),
                    _ => {}
                }
            }
            let is_right = std::panic::AssertUnwindSafe(|| assert_eq!(outcome(&disk), expected));
            if std::panic::catch_unwind(is_right).is_err() {
                failures.push(format!("{change:?} *{suffix}"));
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn no_file_but_the_segments_matters_after_a_clean_stop() {
    try_every_file(true, false);
    try_every_file(true, true);
}

#[test]
fn no_file_but_the_segments_matters_after_a_kill() {
    try_every_file(false, false);
    try_every_file(false, true);
}

fn without(suffixes: &[&str]) -> CrashFs {
    let (disk, _) = history(true, false);
    for path in files_but_segments(&disk).keys() {
        if suffixes
            .iter()
            .any(|it| path.to_str().unwrap().ends_with(it))
        {
            disk.remove_file(path).unwrap();
        }
    }
    disk
}

#[test]
fn a_start_without_indexes_writes_the_same_transaction_indexes_again() {
    let transaction_indexes = |disk: &CrashFs| {
        let mut files = files_but_segments(disk);
        files.retain(|path, _| path.extension().is_some_and(|it| it == "txnindex"));
        files
    };
    let expected = transaction_indexes(&without(&[]));
    for suffixes in [&["index"][..], &["index", ".snapshot"]] {
        let disk = without(suffixes);
        let node = Node::start(&disk);
        assert_eq!(transaction_indexes(&disk), expected);
        stop_and_verify(&node.manager, &disk);
    }
}

#[test]
fn a_segment_goes_to_the_tier_only_with_its_aborted_transactions() {
    let size = |node: &Node, base| {
        let closed = node.until_repaired(|| node.log.closed_segment(base, NOW));
        let index = closed.and_then(|it| it.files.txn_index);
        index.map(|file| file.len().unwrap())
    };
    let [whole, changed] = [&[][..], &[".txnindex"]].map(|it| Node::start(&without(it)));
    let metas = whole.log.lock().segment_metas().unwrap();
    for base in metas.iter().map(|it| it.base_offset) {
        assert_eq!(size(&changed, base), size(&whole, base));
    }
}

#[test]
fn a_transaction_index_that_is_emptied_while_the_log_is_open_is_derived_again() {
    let disk = without(&[]);
    let node = Node::start(&disk);
    let expected = node.view();
    let index = Path::new("/data/t-0/00000000000000000000.txnindex");
    disk.open(index, OpenMode::Truncate).unwrap();
    assert!(node.committed().is_err());
    assert_eq!(scrub(&node.log, START, 1).unwrap().suspect, Some(Offset(0)));
    assert_eq!(node.view(), expected);
}
