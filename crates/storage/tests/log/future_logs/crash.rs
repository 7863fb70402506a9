//! Kills the broker, or cuts the power, after every change that a workload with moves makes to two data directories. The
//! partition must then have exactly one log, with every record once, and the move goes on. What Apache Kafka would find
//! is checked, too.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp, TopicPartition};
use ottla_protocol::testing::{Random, is_default_run, seeds};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::{
    AppendOrigin, Disposition, Fs, Log, LogConfig, LogDir, LogManager, Opening, PartitionLog,
};

use crate::manager::{id, tp};
use crate::support::{batch, read_on};

const DIRS: [&str; 2] = ["/one", "/two"];

/// What the log must contain.
#[derive(Clone, Default)]
struct Model {
    /// The log was created.
    is_created: bool,
    /// The batches, the last of which may not have been appended yet.
    batches: Vec<Vec<u8>>,
    /// Number of batches that were appended, and offset up to which they were flushed.
    appended: usize,
    flushed: Offset,
    /// Log start offset, and the one that was checkpointed.
    start: Offset,
    noted: Offset,
    /// Index of the data directory that the metadata name.
    assigned: Option<usize>,
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 1500,
        index_interval_bytes: 300,
        file_delete_delay_ms: 0,
        ..LogConfig::default()
    }
}

fn start(fs: &Arc<dyn Fs>) -> LogManager {
    let dirs = DIRS.map(|dir| LogDir::open(Arc::clone(fs), Path::new(dir)).unwrap());
    let decide = |_: &TopicPartition, id| Disposition::Open(config(), id);
    let opened = LogManager::open(Arc::clone(fs), dirs.into(), &decide, 1, Timestamp(0));
    let (manager, loaded) = opened.unwrap();
    assert!(loaded.failed.is_empty(), "{:?}", loaded.failed);
    manager
}

fn workload(fs: &Arc<dyn Fs>, model: &Mutex<Model>, seed: u64, steps: usize) {
    let mut random = Random(seed);
    let mut manager = start(fs);
    let partition = tp("t", 0);
    manager
        .create(&partition, Some(id(9)), config(), Timestamp(0))
        .unwrap();
    manager.checkpoint().unwrap();
    model.lock().unwrap().is_created = true;
    for _ in 0..steps {
        let log = manager.get(&partition).unwrap();
        match random.below(100) {
            0..50 => append(&log, model, &mut random),
            50..57 => {
                let upto = log.flush().unwrap();
                let mut model = model.lock().unwrap();
                model.flushed = model.flushed.max(upto);
            }
            57..63 => {
                let (start, end) = (
                    log.reader().log_start_offset(),
                    log.reader().log_end_offset(),
                );
                let to = start.plus(random.below((end.0 - start.0) as u64 / 2 + 1) as i64);
                model.lock().unwrap().start = to;
                log.lock().advance_start(to).unwrap();
                manager.release(&[log]).unwrap();
                model.lock().unwrap().noted = to;
            }
            63..68 => manager.housekeeping(Timestamp(i64::MAX)).unwrap(),
            68..73 => manager.checkpoint().unwrap(),
            73..78 => {
                drop((log, manager));
                manager = start(fs);
            }
            _ => {
                manager.begin_move(&log, random.below(2) as usize).unwrap();
                let left = AtomicU64::new(random.below(60));
                let pace = |_| match left.fetch_sub(1, Ordering::Relaxed) {
                    0 => Err(io::ErrorKind::Interrupted.into()),
                    _ => Ok(()),
                };
                // The metadata are on another disk, and changes are on it at once.
                let assign = |dir| {
                    model.lock().unwrap().assigned = Some(dir);
                    Ok(())
                };
                for future in manager.future_logs() {
                    // It may be stopped.
                    let _ = manager.move_log(&future, Timestamp(0), &pace, &assign);
                }
            }
        }
    }
}

fn append(log: &PartitionLog, model: &Mutex<Model>, random: &mut Random) {
    let size = random.below(400) as usize;
    let batch = batch(random, 1, size, 0);
    let mut stored = batch.clone();
    let offset = log.reader().log_end_offset();
    stored.header_mut().set_base_offset(offset);
    stored.header_mut().set_leader_epoch(LeaderEpoch(1));
    let bytes = stored.to_bytes().to_vec();
    model.lock().unwrap().batches.push(bytes);
    log.lock()
        .append(batch, LeaderEpoch(1), AppendOrigin::Client, Timestamp(0))
        .unwrap();
    model.lock().unwrap().appended += 1;
}

fn check(image: &CrashFs, model: &Model, is_kill: bool) {
    let fs: Arc<dyn Fs> = Arc::new(image.clone());
    check_for_kafka(image, model, is_kill);
    check_without_log(image, model, is_kill);
    let manager = start(&fs);
    let Some(log) = manager.get(&tp("t", 0)) else {
        assert!(!model.is_created, "the log is missing");
        return;
    };
    check_content(&log, model, is_kill);
    for future in manager.future_logs() {
        let moved = manager.move_log(&future, Timestamp(0), &|_| Ok(()), &|_| Ok(()));
        assert!(moved.unwrap());
        assert_eq!(log.dir_index(), future.dir_index());
    }
    check_content(&log, model, is_kill);
    manager.housekeeping(Timestamp(i64::MAX)).unwrap();
    let dirs = DIRS.map(|dir| names(&fs, Path::new(dir)));
    assert_eq!(dirs.concat(), ["t-0"]);
    drop((log, manager));
    let log = start(&fs).get(&tp("t", 0)).unwrap();
    check_content(&log, model, is_kill);
}

fn check_content(log: &PartitionLog, model: &Model, is_kill: bool) {
    let reader = log.reader();
    let (from, end) = (reader.log_start_offset(), reader.log_end_offset());
    assert!(
        from >= model.noted && from <= model.start,
        "starts at {from}"
    );
    let least = match is_kill {
        true => model.appended as i64,
        false => model.flushed.0.min(model.appended as i64),
    };
    assert!(end.0 >= least, "ends at {end}, not at {least}");
    let found = read_on(reader, from, 700);
    let found: Vec<&[u8]> = found.iter().map(|(_, bytes)| &**bytes).collect();
    let expected = &model.batches[from.0 as usize..end.0 as usize];
    assert!(found == expected, "other records than the appended ones");
}

/// Partition directories in a data directory, except those to be deleted.
fn names(fs: &Arc<dyn Fs>, dir: &Path) -> Vec<String> {
    let entries = fs.list(dir).unwrap_or_default().into_iter();
    let names = entries.map(|entry| entry.name);
    names
        .filter(|name| name.starts_with("t-0") && !name.ends_with("-delete"))
        .collect()
}

/// Apache Kafka ignores logs without a topic id, refuses to start with two logs of a partition, and continues moves with
/// the records that are there. But it replaces the log by a future log in the directory that the metadata name.
fn check_for_kafka(image: &CrashFs, model: &Model, is_kill: bool) {
    let copy: Arc<dyn Fs> = Arc::new(image.crash(0, 100));
    let fs = &copy;
    let (mut logs, mut future_logs) = (0, 0);
    for (index, dir) in DIRS.map(Path::new).into_iter().enumerate() {
        let is_assigned = model.assigned == Some(index);
        for name in names(fs, dir) {
            let path = dir.join(&name);
            let has_id = fs.stat(&path.join("partition.metadata")).unwrap().is_some();
            if name == "t-0" {
                logs += usize::from(has_id);
                continue;
            }
            future_logs += 1;
            if !is_kill && !is_assigned {
                continue;
            }
            assert!(has_id, "a future log has a topic id");
            // Without recovery, which would hide a gap.
            let opening = Opening {
                clean: true,
                recovery_point: Offset(0),
                log_start_offset: Offset(0),
            };
            let log = Log::open(Arc::clone(fs), &path, None, config(), opening, Timestamp(0));
            let reader = log.unwrap().0.reader();
            let (start, end) = (reader.log_start_offset(), reader.log_end_offset());
            let found = read_on(&reader, start, 700);
            let found: Vec<&[u8]> = found.iter().map(|(_, bytes)| &**bytes).collect();
            let expected = &model.batches[start.0 as usize..end.0 as usize];
            assert!(found == expected, "the future log is not a part of the log");
            if is_assigned {
                let least = match is_kill {
                    true => Offset(model.appended as i64),
                    false => model.flushed,
                };
                assert!(end >= least, "an incomplete log replaces the log");
            }
        }
    }
    if is_kill {
        assert!(logs == 1 || !model.is_created, "{logs} logs");
        assert!(future_logs <= 1, "{future_logs} future logs");
    }
}

/// The disk with the log is replaced by an empty one as well: what was copied to the other one is still there.
fn check_without_log(image: &CrashFs, model: &Model, is_kill: bool) {
    let fs: Arc<dyn Fs> = Arc::new(image.crash(0, 100));
    let has_log = |dir: &&str| fs.stat(&Path::new(dir).join("t-0")).unwrap().is_some();
    let copy = |dir: &str| {
        let entries = fs.list(Path::new(dir)).unwrap_or_default().into_iter();
        let mut names = entries.map(|entry| entry.name);
        names.find(|name| name.contains("-future"))
    };
    let (lost, left) = match DIRS.map(|dir| has_log(&dir)) {
        [true, false] => (0, 1),
        [false, true] => (1, 0),
        _ => return,
    };
    let Some(name) = copy(DIRS[left]) else {
        return;
    };
    fs.remove_dir(Path::new(DIRS[lost])).unwrap();
    let manager = start(&fs);
    let created = manager.create(&tp("t", 0), Some(id(9)), config(), Timestamp(0));
    let log = created.unwrap();
    assert_eq!(log.dir_index(), left);
    let (reader, end) = (log.reader(), log.reader().log_end_offset());
    let start = reader.log_start_offset();
    let found = read_on(reader, start, 700);
    let found: Vec<&[u8]> = found.iter().map(|(_, bytes)| &**bytes).collect();
    let expected = &model.batches[start.0 as usize..end.0 as usize];
    assert!(found == expected, "not a part of the log");
    if is_kill && name.ends_with("-future") && model.assigned == Some(left) {
        assert_eq!(end.0, model.appended as i64, "the copy was complete");
    }
}

/// Simulates a kill or a power failure after each change of one workload. Returns the number of changes.
fn walk(seed: u64, steps: usize) -> u64 {
    let disk = CrashFs::default();
    let (model, points) = (Arc::<Mutex<Model>>::default(), Arc::new(AtomicU64::new(0)));
    let (seen, count) = (Arc::clone(&model), Arc::clone(&points));
    disk.observe(Box::new(move |disk| {
        let point = count.fetch_add(1, Ordering::Relaxed);
        let percent = [100, 0, 100, 50][(point % 4) as usize];
        let image = disk.crash(seed ^ point << 20, percent);
        let model = seen.lock().unwrap().clone();
        let checked = catch_unwind(AssertUnwindSafe(|| check(&image, &model, percent == 100)));
        if checked.is_err() {
            panic!("seed {seed}, crash after change {point}, {percent} % kept");
        }
    }));
    workload(&(Arc::new(disk) as _), &model, seed, steps);
    points.load(Ordering::Relaxed)
}

#[test]
fn a_crash_during_a_move_leaves_one_log_with_all_records() {
    let mut points = 0;
    for seed in seeds(12) {
        points += walk(seed, 50);
    }
    println!("{points} points");
    assert!(points > 2000 || !is_default_run(), "{points}");
}
