//! Compares the search for batches by log append time with a linear search.

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::BatchBuilder;
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::fs::Source;
use ottla_storage::{AppendOrigin, AppendedUntil, Log, LogConfig};

use crate::support::{Opening, open, small_config};

/// A batch of the log.
struct Batch {
    base: Offset,
    timestamp: Timestamp,
    /// The log append time, if the batch has one.
    appended: Option<Timestamp>,
}

/// Append batches with log append times that mostly increase, and some with the producer's timestamps.
fn fill(log: &mut Log, random: &mut Random, count: usize) -> Vec<Batch> {
    let mut now = 1000;
    let append = |_| {
        now += random.below(8) as i64;
        if random.chance(2) {
            now -= 200;
        }
        let by_producer = random.chance(15);
        let timestamp = match by_producer {
            true => Timestamp(random.below(5000) as i64),
            false => Timestamp(now),
        };
        let mut batch = BatchBuilder::new();
        if !by_producer {
            batch = batch.log_append_time(timestamp);
        }
        for _ in 0..=random.below(3) {
            batch.append(timestamp, None, Some(&[b'x'; 40]));
        }
        let batch = batch.build().unwrap();
        let info = log
            .append(batch, LeaderEpoch(0), AppendOrigin::Client, Timestamp(now))
            .unwrap();
        Batch {
            base: info.base_offset,
            timestamp,
            appended: (!by_producer).then_some(timestamp),
        }
    };
    (0..count).map(append).collect()
}

fn expected(batches: &[Batch], at: Timestamp, from: Offset, below: Offset) -> AppendedUntil {
    let searched = batches
        .iter()
        .filter(|batch| (from..below).contains(&batch.base));
    let mut later = searched.filter_map(|batch| Some((batch.base, batch.appended?)));
    match later.find(|(_, appended)| *appended > at) {
        Some((end, appended)) => AppendedUntil {
            end,
            next: Some(appended),
        },
        None => AppendedUntil {
            end: below,
            next: None,
        },
    }
}

#[test]
fn the_first_batch_that_was_appended_after_a_time() {
    for seed in seeds(6) {
        let mut random = Random(seed);
        let dir = tempfile::tempdir().unwrap();
        let config = LogConfig {
            index_interval_bytes: 300,
            ..small_config()
        };
        let mut log = open(dir.path(), config.clone(), Opening::UNKNOWN);
        let batches = fill(&mut log, &mut random, 400);
        for reopened in [false, true] {
            if reopened {
                log.close().unwrap();
                log = open(dir.path(), config.clone(), Opening::UNKNOWN);
            }
            let end = log.log_end_offset();
            for _ in 0..500 {
                let mut boundary = || batches[random.below(400) as usize].base;
                let (from, below) = (boundary(), boundary());
                let below = if below < from { end } else { below };
                let at = Timestamp(900 + random.below(1500) as i64);
                let found = log.reader().appended_until(at, from, below, Source::Disk);
                assert_eq!(
                    found.unwrap(),
                    expected(&batches, at, from, below),
                    "at {at:?}, from {from} to {below}"
                );
            }
        }
    }
}

#[test]
fn the_largest_timestamp_below_an_offset() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open(dir.path(), small_config(), Opening::UNKNOWN);
    let batches = fill(&mut log, &mut Random(7), 300);
    for (count, below) in batches.iter().map(|batch| batch.base).enumerate() {
        let latest = batches[..count].iter().map(|batch| batch.timestamp).max();
        let first = batches.iter().find(|batch| Some(batch.timestamp) == latest);
        let found = log.reader().max_timestamp_offset_below(below).unwrap();
        assert_eq!(
            found.map(|found| (found.offset, found.timestamp)),
            first.map(|batch| (batch.base, batch.timestamp)),
            "below {below}"
        );
    }
}
