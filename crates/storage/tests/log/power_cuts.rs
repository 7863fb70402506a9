//! Cuts the power before every change of a workload with transactions and timestamps in any order, which goes on through
//! kills and earlier power cuts. Everything that is derived from the batches must then agree with them: aborted transactions,
//! searches by time and the producers. After one start and a clean stop, `ottla log verify` must find nothing.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ottla_protocol::ids::{
    LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicPartition,
};
use ottla_protocol::record::{BatchBuilder, BatchHeader};
use ottla_protocol::testing::{Random, is_default_run, seeds};
use ottla_storage::fs::Source;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::{AppendOrigin, Disposition, Fs, LogConfig, LogDir, LogManager, PartitionLog};

use crate::manager::{id, tp};
use crate::support::{end_txn, read_on, stop_and_verify};

pub(crate) const NOW: Timestamp = Timestamp(0);

pub(crate) fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 5000,
        index_interval_bytes: 100,
        producer_id_expiration_ms: i64::MAX,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    }
}

/// One life of a broker with one log.
pub(crate) struct Life {
    pub(crate) manager: LogManager,
    pub(crate) log: Arc<PartitionLog>,
}

impl Life {
    pub(crate) fn start(disk: &CrashFs) -> Self {
        Self::start_on(Arc::new(disk.clone()))
    }

    fn start_on(fs: Arc<dyn Fs>) -> Self {
        let dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
        let decide = |_: &TopicPartition, _| Disposition::Open(config(), Some(id(1)));
        let (manager, loaded) = LogManager::open(fs, vec![dir], &decide, 1, NOW).unwrap();
        assert!(loaded.failed.is_empty(), "{:?}", loaded.failed);
        let log = manager.create(&tp("t", 0), Some(id(1)), config(), NOW);
        let log = log.unwrap();
        Self { manager, log }
    }

    /// Append a record to the transaction of a producer.
    pub(crate) fn produce(&self, producer: i64, at: i64) {
        let mut log = self.log.lock();
        let known = log.producers().get(ProducerId(producer));
        let sequence = Sequence(known.map_or(0, |entry| entry.last_sequence().0 + 1));
        let mut batch = BatchBuilder::new()
            .producer(ProducerId(producer), ProducerEpoch(0), sequence)
            .transactional();
        batch.append(Timestamp(at), None, Some(b"record"));
        let batch = batch.build().unwrap();
        let appended = log.append(batch, LeaderEpoch(0), AppendOrigin::Client, NOW);
        appended.unwrap();
    }

    pub(crate) fn end_txn(&self, producer: i64, committed: bool) {
        end_txn(&mut self.log.lock(), producer, committed);
    }

    /// Make everything durable as the broker does.
    fn acknowledge(&self) {
        let journal = self.log.journal();
        if journal.commit(std::slice::from_ref(&self.log)) != [true] {
            self.log.flush_for_journal().unwrap();
        }
        if journal.take_due() {
            journal.maintain(&|_| true);
        }
    }

    /// Compare what the indexes and the producer state say with the batches.
    pub(crate) fn check(&self) {
        let reader = self.log.reader();
        let (start, end) = (reader.log_start_offset(), reader.log_end_offset());
        let batches = read_on(reader, start, 1 << 20);
        let (mut open, mut aborted) = (BTreeMap::new(), Vec::new());
        for (header, bytes) in &batches {
            let (producer, offset) = (header.producer_id(), header.base_offset());
            if !header.is_control() {
                open.entry(producer).or_insert(offset);
            } else if let Some(first) = open.remove(&producer)
                && is_abort(bytes)
            {
                aborted.push((producer, first, offset));
            }
        }
        let mut indexed = Vec::new();
        (reader.collect_aborted(Source::Disk, (start, end), &mut indexed)).unwrap();
        // Nothing is known of the records below the start.
        let first_from_start = |producer, last: Offset| {
            let is_its = |it: &&(BatchHeader, _)| it.0.producer_id() == producer;
            let first = batches.iter().find(is_its).map(|it| it.0.base_offset());
            first.filter(|first| *first < last)
        };
        let indexed = indexed.iter().filter_map(|txn| {
            let first = match txn.first_offset < start {
                true => first_from_start(txn.producer_id, txn.last_offset)?,
                false => txn.first_offset,
            };
            Some((txn.producer_id, first, txn.last_offset))
        });
        assert_eq!(indexed.collect::<Vec<_>>(), aborted);
        for producer in open.keys() {
            let log = self.log.lock();
            let known = log.producers().get(*producer);
            assert!(known.is_some_and(|it| it.txn_first_offset.is_some()));
        }
        let mut max = Timestamp::NONE;
        for (header, _) in &batches {
            if header.max_timestamp() > max {
                max = header.max_timestamp();
                let found = reader.offset_for_timestamp(max, end).unwrap();
                assert_eq!(found.map(|it| it.offset), Some(header.base_offset()));
            }
        }
    }
}

/// Whether a control batch aborts. Its record ends with the key's type, and 8 bytes for the value and the headers.
fn is_abort(batch: &[u8]) -> bool {
    batch[batch.len() - 9] == 0
}

/// Let the power fail before each change of `disk`.
fn observe(disk: &CrashFs, seed: u64, points: &Arc<AtomicU64>) {
    let points = Arc::clone(points);
    disk.observe(Box::new(move |disk| {
        let point = points.fetch_add(1, Ordering::Relaxed);
        let image = disk.crash(
            seed ^ point << 20,
            [0, 30, 50, 70, 90][(point % 5) as usize],
        );
        let checked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let life = Life::start(&image);
            life.check();
            stop_and_verify(&life.manager, &image);
        }));
        assert!(checked.is_ok(), "seed {seed}, power cut {point}");
    }));
}

fn walk(seed: u64, points: &Arc<AtomicU64>) {
    let (mut random, mut disk) = (Random(seed), CrashFs::default());
    for _ in 0..5 {
        observe(&disk, seed, points);
        let life = Life::start(&disk);
        life.manager.use_journals((64 << 10) * (seed % 2));
        for _ in 0..random.below(90) {
            step(&life, &mut random);
        }
        if random.chance(25) {
            life.manager.close(1).unwrap();
        }
        disk = match random.chance(50) {
            true => disk.kill(),
            false => disk.crash(random.bits(), 50),
        };
    }
}

fn step(life: &Life, random: &mut Random) {
    let (manager, log) = (&life.manager, &life.log);
    let (start, end) = (
        log.reader().log_start_offset(),
        log.reader().log_end_offset(),
    );
    let producer = random.below_i64(3);
    match random.below(100) {
        0..45 => life.produce(producer, 10 * end.0 + random.below_i64(30)),
        45..48 => life.produce(producer, 10 * end.0 + random.below_i64(3000)),
        48..73 => life.end_txn(producer, random.chance(40)),
        73..86 => life.acknowledge(),
        86..92 => manager.checkpoint().unwrap(),
        92..95 => log.lock().roll(NOW).unwrap(),
        95..98 => {
            let to = end.plus(-random.below_i64(12));
            if to > start {
                manager.truncate_to(log, to, NOW).unwrap();
            }
        }
        _ => {
            let to = start.plus(random.below_i64(end.0 - start.0 + 1) / 2);
            log.lock().advance_start(to).unwrap();
            manager.release(&[Arc::clone(log)]).unwrap();
        }
    }
}

#[test]
fn indexes_and_producers_agree_with_the_batches_after_any_power_cut() {
    let mut total = 0;
    for seed in seeds(6) {
        let points = Arc::default();
        walk(seed, &points);
        total += points.load(Ordering::Relaxed);
    }
    assert!(total > 2000 || !is_default_run(), "{total}");
}

#[test]
fn a_producer_whose_batches_were_deleted_is_known_after_a_kill_and_a_power_cut() {
    for is_checkpointed in [false, true] {
        let disk = CrashFs::default();
        let life = Life::start(&disk);
        life.produce(0, 1);
        life.log.flush().unwrap();
        life.log.lock().roll(NOW).unwrap();
        life.produce(1, 1);
        life.log.lock().advance_start(Offset(1)).unwrap();
        life.manager.release(&[Arc::clone(&life.log)]).unwrap();
        if is_checkpointed {
            life.manager.checkpoint().unwrap();
        }
        for left in [disk.kill(), disk.crash(0, 0)] {
            let log = Life::start(&left).log;
            let known = log.lock().producers().get(ProducerId(0)).cloned();
            assert_eq!(known.unwrap().txn_first_offset, Some(Offset(0)));
        }
    }
}

#[test]
fn a_clean_stop_leaves_no_unsynced_snapshot_from_before_a_roll() {
    for records_after_the_roll in 0..2 {
        let disk = CrashFs::default();
        let life = Life::start(&disk);
        life.produce(0, 1);
        life.manager.checkpoint().unwrap();
        life.produce(0, 2);
        life.log.lock().roll(NOW).unwrap();
        (0..records_after_the_roll).for_each(|_| life.produce(0, 3));
        stop_and_verify(&life.manager, &disk);
    }
}

#[test]
fn a_start_that_moves_during_the_flush_waits_for_the_next_checkpoint() {
    for is_periodic in [false, true] {
        let disk = CrashFs::default();
        let life = Arc::new(Life::start(&disk));
        life.produce(0, 1);
        life.log.lock().roll(NOW).unwrap();
        life.log.lock().advance_start(Offset(1)).unwrap();
        let (follower, changes) = (Arc::clone(&life), AtomicU64::new(0));
        disk.observe(Box::new(move |_| {
            if changes.fetch_add(1, Ordering::Relaxed) == 0 {
                follower.produce(1, 1);
                follower.log.lock().advance_start(Offset(2)).unwrap();
            }
        }));
        for saved in [1, 2] {
            match is_periodic {
                true => life.manager.checkpoint().unwrap(),
                false => life.manager.release(&[Arc::clone(&life.log)]).unwrap(),
            }
            assert_eq!(life.log.reader().log_start_offset(), Offset(2));
            let log = Life::start(&disk.crash(0, 0)).log;
            assert_eq!(log.reader().log_start_offset(), Offset(saved));
            assert!(log.lock().producers().get(ProducerId(saved - 1)).is_some());
        }
    }
}

#[test]
fn a_start_is_not_released_if_its_flush_fails() {
    let disk = CrashFs::default();
    let faulty = FaultFs::new(
        Arc::new(disk.clone()),
        Fault::Error(std::io::ErrorKind::Other),
    );
    let life = Life::start_on(Arc::new(faulty.clone()));
    life.log.flush().unwrap();
    life.produce(0, 1);
    life.log.lock().advance_start(Offset(1)).unwrap();
    faulty.fail_syncs(1);
    let error = life.manager.release(&[Arc::clone(&life.log)]).unwrap_err();
    assert!(error.to_string().contains("cannot flush t-0"), "{error}");
    let log = Life::start(&disk.crash(0, 0)).log;
    assert_eq!(log.reader().log_start_offset(), Offset(0));
}

#[test]
fn a_start_within_unflushed_records_does_not_outlive_them() {
    let disk = CrashFs::default();
    let life = Life::start(&disk);
    life.log.flush().unwrap();
    life.produce(0, 1);
    life.produce(0, 1);
    life.log.lock().advance_start(Offset(1)).unwrap();
    life.manager.release(&[Arc::clone(&life.log)]).unwrap();
    let log = Life::start(&disk.crash(0, 0)).log;
    assert_eq!(log.reader().log_start_offset(), Offset(1));
    assert_eq!(log.reader().log_end_offset(), Offset(2));
}

#[test]
fn old_segments_are_deleted_without_a_flush_of_the_newest_records() {
    let disk = CrashFs::default();
    let life = Life::start(&disk);
    life.produce(0, 1);
    life.log.lock().roll(NOW).unwrap();
    life.produce(1, 1);
    life.log.flush().unwrap();
    life.produce(2, 1);
    life.log.lock().advance_start(Offset(1)).unwrap();
    life.manager.release(&[Arc::clone(&life.log)]).unwrap();
    assert_eq!(life.log.lock().recovery_point(), Offset(2));
    assert!(!life.log.lock().take_garbage().is_empty());
    for seed in seeds(50) {
        let life = Life::start(&disk.crash(seed, 50));
        let log = life.log.lock();
        assert_eq!(log.log_start_offset(), Offset(1), "seed {seed}");
        assert!(log.log_end_offset() >= Offset(2), "seed {seed}");
        assert!(log.producers().get(ProducerId(0)).is_some(), "seed {seed}");
    }
}

#[test]
fn a_producer_is_known_after_a_power_cut_in_the_roll_of_an_emptied_log() {
    let disk = CrashFs::default();
    let life = Life::start(&disk);
    life.produce(0, 1);
    life.log.flush().unwrap();
    life.log.lock().advance_start(Offset(1)).unwrap();
    life.manager.release(&[Arc::clone(&life.log)]).unwrap();
    life.log.lock().roll(NOW).unwrap();
    for seed in seeds(100) {
        let log = Life::start(&disk.crash(seed, 50)).log;
        let is_known = log.lock().producers().get(ProducerId(0)).is_some();
        assert!(is_known, "seed {seed}");
    }
}

#[test]
fn a_producer_outlives_its_batches_also_if_a_power_cut_has_taken_the_snapshot_of_a_roll() {
    let disk = CrashFs::default();
    let life = Life::start(&disk);
    life.produce(0, 1);
    life.log.flush().unwrap();
    life.log.lock().roll(NOW).unwrap();
    life.produce(1, 1);
    let disk = disk.kill();
    let snapshot = Path::new("/data/t-0/00000000000000000001.snapshot");
    disk.remove_file(snapshot).unwrap();

    let life = Life::start(&disk);
    life.log.lock().advance_start(Offset(1)).unwrap();
    life.manager.release(&[Arc::clone(&life.log)]).unwrap();
    for seed in seeds(20) {
        let log = Life::start(&disk.crash(seed, 50)).log;
        let is_known = log.lock().producers().get(ProducerId(0)).is_some();
        assert!(is_known, "seed {seed}");
    }
}
