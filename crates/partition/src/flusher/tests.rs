//! Concurrent producers with a power failure after any disk write: records that were acknowledged with acks=all or
//! visible to consumers are still there afterwards. Also with a failing disk: all waiting producers receive an error.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use ottla_config::{BrokerConfig, TopicConfig};
use ottla_protocol::ids::{
    LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, TopicPartition,
};
use ottla_protocol::record::{BatchBuilder, ValidBatch};
use ottla_protocol::testing::{is_default_run, seeds};
use ottla_runtime::clock::SystemClock;
use ottla_storage::append::AppendOrigin;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::{Disposition, Fs, LogConfig, LogDir, LogManager, PartitionLog};

use super::*;
use crate::pending_commits::PendingCommits;
use crate::topic_rules::TopicRules;

const PRODUCERS: usize = 3;
const BATCHES: usize = 25;

fn open(fs: &Arc<dyn Fs>) -> Arc<PartitionLog> {
    open_with_journal(fs, 0)
}

fn open_with_journal(fs: &Arc<dyn Fs>, bytes: u64) -> Arc<PartitionLog> {
    let config = LogConfig {
        segment_bytes: 1500,
        ..LogConfig::default()
    };
    let dir = LogDir::open(Arc::clone(fs), Path::new("/data")).unwrap();
    let decide = |_: &TopicPartition, id| Disposition::Open(config.clone(), id);
    let now = Timestamp(0);
    let (logs, _) = LogManager::open(Arc::clone(fs), vec![dir], &decide, 1, now).unwrap();
    logs.use_journals(bytes);
    let id = TopicPartition {
        topic: "t".to_owned(),
        partition: PartitionIndex(0),
    };
    logs.create(&id, None, config.clone(), now).unwrap()
}

fn lead(log: Arc<PartitionLog>) -> Arc<Partition> {
    lead_with(
        log,
        Arc::new(Flusher::start(1, 2, Arc::new(SystemClock)).unwrap()),
    )
}

fn lead_with(log: Arc<PartitionLog>, flusher: Arc<Flusher>) -> Arc<Partition> {
    let rules = TopicRules::new(&TopicConfig::default(), &BrokerConfig::default());
    assert!(rules.flush_on_acks_all);
    Partition::new(
        log.topic_partition().clone(),
        TopicId::METADATA,
        log,
        Arc::new(rules),
        flusher,
        Arc::new(DiskSpace::new(0, u64::MAX)),
    )
    .led()
}

fn batch(size: usize) -> ValidBatch {
    let mut batch = BatchBuilder::new();
    batch.append(Timestamp(5), None, Some(&vec![7; size]));
    batch.build().unwrap()
}

/// Produce with acks=all as the request handler does. Returns the offset after the batch if it was acknowledged.
async fn produce(partition: &Arc<Partition>, size: usize) -> Option<Offset> {
    let produced = partition
        .produce(batch(size), None, true, Timestamp(5))
        .ok()?;
    let records = produced.commit_upto.expect("acks=all waits");
    let wait = CommitWait::default();
    partition.commit_upto(records, &wait);
    wait.done().await;
    partition.is_flushed(records.upto).then_some(records.upto)
}

/// Simulate a power failure after each disk write. Returns their number, and a message for each one that lost records.
/// With `early`, batches are acknowledged before the sync. Even seeds have a journal.
fn simulate_power_failures(seed: u64, early: bool) -> (usize, Vec<String>) {
    let disk = CrashFs::default();
    let fs: Arc<dyn Fs> = Arc::new(disk.clone());
    let journal_bytes = if seed.is_multiple_of(2) { 64 << 10 } else { 0 };
    let partition = lead(open_with_journal(&fs, journal_bytes));
    let promised = Arc::new(AtomicI64::new(0));
    let (points, missing) = (
        Arc::new(AtomicUsize::new(0)),
        Arc::new(Mutex::new(Vec::new())),
    );
    let check = {
        let (partition, promised) = (Arc::clone(&partition), Arc::clone(&promised));
        let (points, missing) = (Arc::clone(&points), Arc::clone(&missing));
        move |disk: &CrashFs| {
            // Read before the crash: records acknowledged after it need not be there.
            let visible = partition.offsets().high_watermark.0;
            let promised = promised.load(Ordering::SeqCst).max(visible);
            let point = points.fetch_add(1, Ordering::SeqCst) as u64;
            let left: Arc<dyn Fs> =
                Arc::new(disk.crash(seed ^ point << 20, [0, 50][point as usize % 2]));
            let end = open(&left).reader().log_end_offset().0;
            if end < promised {
                let lost = format!(
                    "seed {seed}, power failure {point}: promised up to {promised}, log ends at {end}"
                );
                missing.lock().unwrap().push(lost);
            }
        }
    };
    disk.observe(Box::new(check.clone()));
    std::thread::scope(|scope| {
        for producer in 0..PRODUCERS {
            let (partition, promised) = (&partition, &promised);
            scope.spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread();
                let runtime = { runtime }.build().unwrap();
                for at in 0..BATCHES {
                    let size = (seed as usize * 31 + producer * 17 + at * 41) % 400;
                    let upto = if early {
                        let origin = AppendOrigin::Client;
                        let info = partition
                            .append(batch(size), origin, LeaderEpoch(0), Timestamp(5))
                            .unwrap();
                        info.last_offset.plus(1)
                    } else {
                        runtime.block_on(produce(partition, size)).unwrap()
                    };
                    promised.fetch_max(upto.0, Ordering::SeqCst);
                }
            });
        }
    });
    check(&disk);
    disk.observe(Box::new(|_| {}));
    let missing = missing.lock().unwrap().clone();
    (points.load(Ordering::SeqCst), missing)
}

#[test]
fn a_power_failure_loses_no_acknowledged_or_visible_record() {
    let mut points = 0;
    for seed in seeds(5) {
        let (tried, missing) = simulate_power_failures(seed, false);
        assert!(missing.is_empty(), "{missing:?}");
        points += tried;
    }
    println!("{points} power failures");
    assert!(points > 500 || !is_default_run(), "{points}");
}

#[test]
fn the_simulation_detects_an_acknowledgement_before_the_sync() {
    let (_, missing) = simulate_power_failures(1, true);
    assert!(!missing.is_empty());
}

#[test]
fn requests_that_wait_together_share_one_write_to_the_journal() {
    let disk = CrashFs::default();
    let fs: Arc<dyn Fs> = Arc::new(disk.clone());
    let partition = lead(open_with_journal(&fs, 64 << 10));
    partition.hold_flushes();
    let group_commit = |batches: usize| {
        let mut commits = PendingCommits::default();
        for _ in 0..batches {
            let produced = partition.produce(batch(10), None, true, Timestamp(5));
            commits.add((), &partition, produced.unwrap().commit_upto.unwrap());
        }
        assert!(!commits.wait().is_done());
        partition.run_flushes();
        assert!(commits.into_results().all(|(_, outcome)| outcome.is_ok()));
        partition.log().journal().stats().writes
    };
    // The first flush asks for the journal, and the second one marks the log.
    assert_eq!([1, 1, 5, 1].map(group_commit), [0, 0, 1, 2]);
    assert_eq!(partition.log().lock().recovery_point(), Offset(2));
    assert_eq!(partition.offsets().high_watermark, Offset(8));
    let left: Arc<dyn Fs> = Arc::new(disk.crash(1, 0));
    assert_eq!(open(&left).reader().log_end_offset(), Offset(8));
}

#[test]
fn the_syncs_before_an_answer_do_not_grow_with_the_partitions() {
    let syncs = |count: i32| {
        let disk = CrashFs::default();
        let fs: Arc<dyn Fs> = Arc::new(disk.clone());
        let dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
        let logs = LogManager::find(fs, vec![dir], 1, Timestamp(0)).unwrap();
        logs.use_journals(1 << 20);
        let flusher = Arc::new(Flusher::start(1, 2, Arc::new(SystemClock)).unwrap());
        let create = |index| {
            let (topic, partition) = ("t".to_owned(), PartitionIndex(index));
            let id = TopicPartition { topic, partition };
            let log = logs.create(&id, None, LogConfig::default(), Timestamp(0));
            lead_with(log.unwrap(), Arc::clone(&flusher))
        };
        let partitions = Vec::from_iter((0..count).map(create));
        partitions[0].hold_flushes();
        let write = |rolls: bool| {
            let (before, mut commits) = (disk.syncs(), PendingCommits::default());
            for partition in &partitions {
                if rolls {
                    partition.log().lock().roll(Timestamp(5)).unwrap();
                }
                let produced = partition.produce(batch(10), None, true, Timestamp(5));
                commits.add((), partition, produced.unwrap().commit_upto.unwrap());
            }
            assert!(!commits.wait().is_done());
            partitions[0].run_flushes();
            assert!(commits.into_results().all(|(_, outcome)| outcome.is_ok()));
            disk.syncs() - before
        };
        // The first write also has the journal created.
        [false, false, true].map(write)
    };
    let few = syncs(40);
    assert_eq!(few[1..], [1, 1]);
    assert_eq!(syncs(400), few);
}

#[test]
fn a_commit_takes_no_lock_of_another_data_directory() {
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let open = |path| LogDir::open(Arc::clone(&fs), Path::new(path)).unwrap();
    let dirs = vec![open("/one"), open("/two")];
    let logs = LogManager::find(Arc::clone(&fs), dirs, 1, Timestamp(0)).unwrap();
    let flusher = Arc::new(Flusher::start(2, 2, Arc::new(SystemClock)).unwrap());
    let partitions = [0, 1].map(|index| {
        let id = TopicPartition {
            topic: "t".to_owned(),
            partition: PartitionIndex(index),
        };
        let log = logs.create(&id, None, LogConfig::default(), Timestamp(0));
        lead_with(log.unwrap(), Arc::clone(&flusher))
    });
    let commit = |partitions: &[Arc<Partition>]| {
        let mut commits = PendingCommits::default();
        for partition in partitions {
            let produced = partition.produce(batch(10), None, true, Timestamp(5));
            commits.add((), partition, produced.unwrap().commit_upto.unwrap());
        }
        commits.wait().block();
        assert!(commits.into_results().all(|(_, outcome)| outcome.is_ok()));
    };
    // One request wakes both pools.
    commit(&partitions);
    for partition in &partitions {
        let _held = flusher.pools[1 - partition.log.dir_index()].lock();
        commit(std::slice::from_ref(partition));
    }
    assert_ne!(partitions[0].log.dir_index(), partitions[1].log.dir_index());
    assert_eq!(flusher.requests(), 3);
}

#[tokio::test]
async fn a_failed_sync_fails_all_waiting_producers_and_leaves_the_high_watermark_unchanged() {
    let disk = CrashFs::default();
    let faulty = FaultFs::new(
        Arc::new(disk.clone()),
        Fault::FailedSync(io::ErrorKind::Other),
    );
    let fs: Arc<dyn Fs> = Arc::new(faulty.clone());
    let partition = lead(open(&fs));
    let acknowledged = produce(&partition, 10).await.unwrap();
    faulty.fail_at(0, u64::MAX);
    let producers: Vec<_> = (0..5)
        .map(|_| {
            let partition = Arc::clone(&partition);
            tokio::spawn(async move { produce(&partition, 10).await })
        })
        .collect();
    for producer in producers {
        assert_eq!(producer.await.unwrap(), None);
    }
    faulty.heal();
    assert_eq!(
        produce(&partition, 10).await,
        None,
        "the log stays offline after a failed sync"
    );
    assert_eq!(partition.offsets().high_watermark, acknowledged);
    assert!(partition.is_offline());
    let left: Arc<dyn Fs> = Arc::new(disk.crash(1, 0));
    assert_eq!(open(&left).reader().log_end_offset(), acknowledged);
}
