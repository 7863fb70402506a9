//! Many logs that are due at once share the writes of the checkpoints, which have a line for each of them.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, PartitionIndex, Timestamp, TopicPartition};
use ottla_protocol::record::BatchBuilder;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::fs::{OpenMode, read_up_to};
use ottla_storage::log_manager::LogManager;
use ottla_storage::scrub::examine;
use ottla_storage::{Fs, LogCleaner, LogConfig, PartitionLog};

use super::DIR;
use super::oracle::{LIMITS, config, partition, start, view};
use crate::support::append;

const LOGS: i32 = 12;
const NOW: Timestamp = Timestamp(1);

/// Appends `count` records with the same key, and starts a new segment.
fn overwrite(log: &PartitionLog, count: i32) {
    for _ in 0..count {
        let mut batch = BatchBuilder::new();
        batch.append(NOW, Some(b"key"), Some(b"value"));
        append(&mut log.lock(), batch.build().unwrap());
    }
    log.lock().roll(NOW).unwrap();
}

fn with_end(log: &Arc<PartitionLog>) -> (Arc<PartitionLog>, Offset) {
    (Arc::clone(log), log.reader().log_end_offset())
}

fn dirty_logs(disk: &(impl Fs + Clone + 'static)) -> (LogManager, Vec<Arc<PartitionLog>>) {
    let manager = restart(disk.clone());
    let logs = Vec::from_iter((0..LOGS).map(|index| {
        let id = TopicPartition {
            partition: PartitionIndex(index),
            ..partition()
        };
        manager.create(&id, None, config(), NOW).unwrap()
    }));
    logs.iter().for_each(|log| overwrite(log, 3));
    (manager, logs)
}

fn restart(disk: impl Fs + 'static) -> LogManager {
    let fs: Arc<dyn Fs> = Arc::new(disk);
    start(&fs, Path::new(DIR), &config())
}

#[test]
fn logs_are_listed_by_their_dirty_ratio() {
    let (manager, logs) = dirty_logs(&CrashFs::default());
    let cleaner = LogCleaner::new(&manager);
    while let Some(target) = cleaner.next(logs.iter().map(with_end), NOW) {
        (cleaner.clean(&manager, &target, &LIMITS, NOW, &|_| true)).unwrap();
    }
    for (index, count) in [(2, 1), (5, 7), (9, 4)] {
        overwrite(&logs[index], count);
    }
    let due = cleaner.due(logs.iter().map(with_end), NOW);
    let indexes = due.iter().map(|log| log.topic_partition().partition.0);
    assert_eq!(Vec::from_iter(indexes), [5, 9, 2]);
}

#[test]
fn runs_write_no_checkpoint_of_their_own_and_survive_a_power_cut() {
    let disk = CrashFs::default();
    let (manager, logs) = dirty_logs(&disk);
    let cleaner = LogCleaner::new(&manager);
    let checkpoints = || {
        ["recovery-point", "cleaner"].map(|name| {
            let path = Path::new(DIR).join(format!("{name}-offset-checkpoint"));
            let (file, mut bytes) = (disk.open(&path, OpenMode::Read).ok()?, vec![0; 4096]);
            read_up_to(&*file, &mut bytes, 0).unwrap();
            Some(bytes)
        })
    };
    cleaner.prepare(&manager, &cleaner.due(logs.iter().map(with_end), NOW));
    let prepared = checkpoints();
    for log in &logs {
        // Producers go on.
        let mut batch = BatchBuilder::new();
        batch.append(NOW, Some(b"other"), Some(b"value"));
        append(&mut log.lock(), batch.build().unwrap());
        let target = cleaner.next([with_end(log)].into_iter(), NOW).unwrap();
        (cleaner.clean_unsaved(&manager, &target, &LIMITS, NOW, &|_| true)).unwrap();
        assert_eq!(checkpoints(), prepared);
    }
    let unsaved = disk.crash(0, 0);
    cleaner.save(&manager).unwrap();
    for (image, expected) in [(unsaved, None), (disk.crash(0, 0), Some(Offset(3)))] {
        let manager = restart(image);
        let cleaner = LogCleaner::new(&manager);
        assert_eq!(manager.list().len(), logs.len());
        for log in manager.list() {
            assert_eq!(cleaner.cleaned_up_to(&log), expected);
            let offsets = view(&log, Offset(4), 1_000).all.into_keys();
            assert_eq!(Vec::from_iter(offsets), [2, 3]);
        }
    }
}

#[test]
fn a_new_log_does_not_inherit_the_cleaned_offset_of_a_deleted_one() {
    let disk = CrashFs::default();
    let (manager, logs) = dirty_logs(&disk);
    let cleaner = LogCleaner::new(&manager);
    while let Some(target) = cleaner.next(logs.iter().map(with_end), NOW) {
        (cleaner.clean(&manager, &target, &LIMITS, NOW, &|_| true)).unwrap();
    }
    let (replaced, other) = (logs[0].topic_partition(), logs[1].topic_partition());
    manager.delete(replaced, NOW).unwrap();
    let restarted_disk = disk.kill();
    let restarted = restart(restarted_disk.clone());
    for (disk, manager) in [(disk, manager), (restarted_disk, restarted)] {
        overwrite(&manager.create(replaced, None, config(), NOW).unwrap(), 5);
        let manager = restart(disk.kill());
        let cleaner = LogCleaner::new(&manager);
        let cleaned = |id| cleaner.cleaned_up_to(&manager.get(id).unwrap());
        assert_eq!((cleaned(replaced), cleaned(other)), (None, Some(Offset(3))));
    }
}

#[test]
fn many_logs_share_the_flush_before_their_runs() {
    let disk = CrashFs::default();
    let (manager, logs) = dirty_logs(&disk);
    manager.share_syncs_from(logs.len());
    let (cleaner, before) = (LogCleaner::new(&manager), disk.syncs());
    cleaner.prepare(&manager, &logs);
    // The file system twice, and two checkpoints with their directory.
    assert_eq!(disk.syncs() - before, 6);
    cleaner.prepare(&manager, &logs);
    assert_eq!(disk.syncs() - before, 6);
    while let Some(target) = cleaner.next(logs.iter().map(with_end), NOW) {
        (cleaner.clean_unsaved(&manager, &target, &LIMITS, NOW, &|_| true)).unwrap();
    }
    let left = restart(disk.crash(0, 0)).list();
    let offsets = |log: &Arc<_>| Vec::from_iter(view(log, Offset(3), 1_000).all.into_keys());
    assert_eq!(
        Vec::from_iter(left.iter().map(offsets)),
        [[2]; LOGS as usize]
    );
}

#[test]
fn the_gap_of_a_run_is_no_damage_with_or_without_its_checkpoint() {
    let disk = CrashFs::default();
    let (manager, logs) = dirty_logs(&disk);
    let (cleaner, log) = (LogCleaner::new(&manager), &logs[0]);
    let target = cleaner.next([with_end(log)].into_iter(), NOW).unwrap();
    (cleaner.clean_unsaved(&manager, &target, &LIMITS, NOW, &|_| true)).unwrap();
    log.lock().set_config(LogConfig {
        compact: false,
        ..config()
    });
    let gaps = || examine(&manager, log, Offset(0)).unwrap().damage.len();
    assert_eq!(gaps(), 0);
    cleaner.save(&manager).unwrap();
    assert_eq!(gaps(), 0);
    (disk.remove_file(&Path::new(DIR).join("cleaner-offset-checkpoint"))).unwrap();
    assert_eq!(gaps(), 0);
}

#[test]
fn a_checkpoint_that_found_no_space_is_written_by_the_next_call() {
    let fault = Fault::Error(ErrorKind::StorageFull);
    let disk = FaultFs::new(Arc::new(CrashFs::default()), fault);
    let (manager, logs) = dirty_logs(&disk);
    let (cleaner, log) = (LogCleaner::new(&manager), &logs[0]);
    let target = cleaner.next([with_end(log)].into_iter(), NOW).unwrap();
    (cleaner.clean_unsaved(&manager, &target, &LIMITS, NOW, &|_| true)).unwrap();
    disk.fail_at(0, 1_000);
    cleaner.save(&manager).unwrap_err();
    disk.heal();
    cleaner.save(&manager).unwrap();
    let saved = LogCleaner::new(&manager).cleaned_up_to(log);
    assert_eq!(saved, Some(Offset(3)));
}
