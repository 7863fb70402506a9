//! Random work on a compacted log with simulated time. After each cleaning, the log must contain exactly the expected
//! records, for all kinds of readers.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ids::{Offset, PartitionIndex, ProducerId, Timestamp, TopicPartition};
use ottla_protocol::testing::{Random, is_default_run, seeds};
use ottla_storage::cleaner::CleanerLimits;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::{Fs, LogConfig};

use oracle::{Bench, LIMITS, config, view};

mod crash;
mod many_logs;
mod oracle;
mod speed;

const DIR: &str = "/data";

fn bench(config: LogConfig) -> Bench {
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    Bench::new(fs, Path::new(DIR), config)
}

/// Compares the log with the oracle.
fn check(bench: &Bench, random: &mut Random) {
    let oracle = &bench.oracle;
    let end = Offset(oracle.end);
    assert_eq!(bench.log.reader().log_end_offset(), end);
    let max_bytes = 200 + random.below(3000) as u32;
    let all = view(&bench.log, end, max_bytes);
    let alive = oracle
        .alive
        .iter()
        .map(|o| (*o, oracle.records[o].content.clone()));
    let alive: BTreeMap<_, _> = alive.collect();
    assert_eq!(all.all, alive, "every record");
    let stable = bench.stable();
    let committed = view(&bench.log, stable, max_bytes).committed;
    assert_eq!(committed, oracle.committed(stable.0), "committed records");
    // Compaction keeps the last value of each key, except expired tombstones.
    for (key, at) in oracle.latest(stable.0) {
        let left = committed.get(&at);
        assert!(
            left.is_some() || oracle.records[&at].content.1.is_none(),
            "{key:?} has no value"
        );
    }
    // A transaction marker is kept as long as any batch of its transaction.
    let last = |id| all.headers.iter().rfind(|h| h.producer_id() == id);
    for id in (4..7).map(ProducerId) {
        let open = bench.log.lock().producers().get(id).cloned();
        let open = open.is_some_and(|entry| entry.txn_first_offset.is_some());
        assert!(last(id).is_none_or(|header| open || header.is_control()));
    }
    // Consumers may start at any offset, including removed ones.
    let start = bench.log.reader().log_start_offset().0;
    let from = start + random.below((end.0 - start + 1) as u64) as i64;
    let slice = bench
        .log
        .reader()
        .read(Offset(from), end, 500, true)
        .unwrap();
    let first = all.headers.iter().find(|h| h.last_offset().0 >= from);
    assert_eq!(
        (!slice.is_empty()).then_some(slice.first_batch_base_offset),
        first.map(|header| header.base_offset()),
    );
}

/// The producer state of the log.
fn producers(bench: &Bench) -> BTreeMap<i64, (i16, i32, Option<Offset>, i32)> {
    let log = bench.log.lock();
    let known = log.producers().producers();
    known
        .map(|(id, entry)| {
            let open = entry.txn_first_offset;
            let last = entry.last_sequence().0;
            (id.0, (entry.epoch.0, last, open, entry.coordinator_epoch))
        })
        .collect()
}

/// Deletes all snapshots and restarts. The producer state is rebuilt from the remaining batches.
fn rebuild_producers(bench: &mut Bench) {
    let before = producers(bench);
    bench.log.flush().unwrap();
    let dir = bench.log.lock().dir();
    for entry in bench.fs.list(&dir).unwrap() {
        if entry.name.ends_with(".snapshot") {
            bench.fs.remove_file(&dir.join(entry.name)).unwrap();
        }
    }
    bench.reopen(false);
    let after = producers(bench);
    for (id, (epoch, sequence, open, coordinator)) in before {
        let Some((e, s, o, c)) = after.get(&id) else {
            panic!("no state of producer {id}");
        };
        assert_eq!((epoch, sequence, open), (*e, *s, *o), "producer {id}");
        // Only the marker had this state, and compaction may have removed it.
        assert!(*c == coordinator || *c == -1, "producer {id}");
    }
}

fn run(seed: u64, steps: usize) -> usize {
    let mut random = Random(seed);
    let mut bench = bench(config());
    let mut rounds = 0;
    for _ in 0..steps {
        match random.below(100) {
            0..55 => bench.append(&mut random).unwrap(),
            55..72 => bench.end_txn(&mut random).unwrap(),
            72..76 => bench.log.lock().roll(Timestamp(bench.now)).unwrap(),
            76..80 => bench.now += random.below(900) as i64,
            80..92 => {
                let limits = CleanerLimits {
                    map_bytes: if random.chance(30) { 120 } else { 1 << 20 },
                    ..LIMITS
                };
                if bench.clean(&limits).unwrap().is_some() {
                    rounds += 1;
                }
                check(&bench, &mut random);
            }
            92..95 => bench.manager.housekeeping(Timestamp(i64::MAX)).unwrap(),
            95..96 => bench.manager.checkpoint().unwrap(),
            96..98 => {
                let clean = random.chance(50);
                bench.reopen(clean);
                check(&bench, &mut random);
            }
            _ => {
                rebuild_producers(&mut bench);
                check(&bench, &mut random);
            }
        }
    }
    check(&bench, &mut random);
    rounds
}

#[test]
fn compaction_keeps_exactly_the_expected_records() {
    let rounds: usize = seeds(40).map(|seed| run(seed, 300)).sum();
    println!("{rounds} rounds");
    assert!(rounds > 400 || !is_default_run(), "{rounds}");
}

/// Locking each of thousands of logs would take longer than the compaction itself.
#[test]
fn a_log_is_compacted_without_locking_the_others() {
    let mut bench = bench(config());
    for _ in 0..60 {
        bench.append(&mut Random(1)).unwrap();
    }
    let other = TopicPartition {
        topic: "other".to_owned(),
        partition: PartitionIndex(0),
    };
    let other = (bench.manager).create(&other, None, config(), Timestamp(0));
    let other = other.unwrap();
    let locked = other.lock();
    let (done, finished) = std::sync::mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| done.send(bench.clean(&LIMITS).unwrap().is_some()));
        let cleaned = finished.recv_timeout(Duration::from_secs(20));
        drop(locked);
        assert_eq!(cleaned, Ok(true), "the cleaner waits for the other log");
    });
}
