//! Logs that are moved to another data directory.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp, TopicPartition};
use ottla_protocol::testing::Random;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::{AppendOrigin, Disposition, Log, LogDir, LogManager, Opening, Piece};

use crate::manager::{fill, id, start, tp};
use crate::support::{batch, end_txn, os_fs, produce, read_on, small_config};

mod crash;

/// A manager for two directories with a log in the first one.
fn with_log(dirs: &[&Path], batches: usize) -> (LogManager, TopicPartition) {
    let (manager, _) = start(dirs);
    let partition = tp("t", 0);
    let created = manager.create(&partition, Some(id(9)), small_config(), Timestamp(0));
    assert_eq!(created.unwrap().dir_index(), 0);
    fill(&manager, &partition, batches);
    (manager, partition)
}

fn begin_move(manager: &LogManager, partition: &TopicPartition, dir: usize) {
    let log = manager.get(partition).unwrap();
    manager.begin_move(&log, dir).unwrap();
}

fn move_to(manager: &LogManager, partition: &TopicPartition, dir: usize) {
    begin_move(manager, partition, dir);
    for future in manager.future_logs() {
        let moved = manager.move_log(&future, Timestamp(0), &|_| Ok(()), &|_| Ok(()));
        assert!(moved.unwrap());
    }
    assert_eq!(manager.get(partition).unwrap().dir_index(), dir);
    assert!(manager.future_logs().is_empty());
}

/// Begin a move and stop it after `pieces` pieces.
fn move_partly(manager: &LogManager, partition: &TopicPartition, dir: usize, pieces: u64) {
    begin_move(manager, partition, dir);
    let future = manager.future_logs().remove(0);
    let count = AtomicU64::new(0);
    let pace = |_| match count.fetch_add(1, Ordering::SeqCst) {
        count if count < pieces => Ok(()),
        _ => Err(io::ErrorKind::Interrupted.into()),
    };
    manager
        .move_log(&future, Timestamp(0), &pace, &|_| Ok(()))
        .unwrap_err();
    assert!(future.size() > 0 && future.end() > Offset(0), "{future:?}");
}

/// The base offsets of all batches that can be read, which follow each other up to the log end offset.
fn offsets(manager: &LogManager, partition: &TopicPartition) -> Vec<i64> {
    let log = manager.get(partition).unwrap();
    let found = read_on(log.reader(), log.reader().log_start_offset(), 3000);
    for pair in found.windows(2) {
        assert_eq!(pair[0].0.next_offset(), pair[1].0.base_offset());
    }
    let end = found.last().map(|(header, _)| header.next_offset());
    assert_eq!(end, Some(log.reader().log_end_offset()));
    let bases = found.iter().map(|(header, _)| header.base_offset().0);
    bases.collect()
}

/// Names of the directories in a data directory.
fn logs_in(dir: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(dir).unwrap().map(Result::unwrap);
    let dirs = entries.filter(|entry| entry.path().is_dir());
    dirs.map(|dir| dir.file_name().into_string().unwrap())
        .collect()
}

#[test]
fn a_log_is_written_and_read_while_it_moves() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let dirs = [one.path(), two.path()];
    let (manager, partition) = with_log(&dirs, 200);
    let log = manager.get(&partition).unwrap();
    let (is_done, appended) = (AtomicBool::new(false), AtomicU64::new(200));
    // Each small segment of the copy is synced, so on a slow disk the copy would never catch up without a limit.
    let allowed = AtomicU64::new(200);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                if appended.load(Ordering::SeqCst) < allowed.load(Ordering::SeqCst) {
                    let batch = batch(&mut Random(7), 2, 50, 0);
                    let mut log = log.lock();
                    log.append(batch, LeaderEpoch(0), AppendOrigin::Client, Timestamp(0))
                        .unwrap();
                    appended.fetch_add(1, Ordering::SeqCst);
                }
                std::thread::sleep(Duration::from_micros(100));
            }
        });
        scope.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                let (reader, end) = (log.reader(), log.reader().log_end_offset());
                let slice = reader.read(Offset(0), end, 1 << 20, true).unwrap();
                assert_eq!(slice.first_batch_base_offset, Offset(0));
                log.flush().unwrap();
                manager.checkpoint().unwrap();
            }
        });
        for turn in 1..=7 {
            allowed.fetch_add(500, Ordering::SeqCst);
            move_to(&manager, &partition, turn % 2);
        }
        is_done.store(true, Ordering::SeqCst);
    });
    let count = appended.load(Ordering::SeqCst) as usize;
    assert_eq!(offsets(&manager, &partition).len(), count);
    manager.housekeeping(Timestamp(i64::MAX)).unwrap();
    assert_eq!(logs_in(dirs[0]), [""; 0]);
    assert_eq!(logs_in(dirs[1]), ["t-0"]);
    // Killed.
    drop((log, manager));
    let (manager, loaded) = start(&dirs);
    assert!(loaded.failed.is_empty(), "{loaded:?}");
    assert_eq!(offsets(&manager, &partition).len(), count);
}

#[test]
fn offsets_producers_and_transactions_move_along() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let dirs = [one.path(), two.path()];
    let (manager, partition) = with_log(&dirs, 100);
    let log = manager.get(&partition).unwrap();
    {
        let mut log = log.lock();
        log.delete_before(Offset(33)).unwrap();
        produce(&mut log, 5, 0, true).unwrap();
        end_txn(&mut log, 5, false);
        produce(&mut log, 6, 0, true).unwrap();
    }
    let epochs = log.lock().epochs().clone();
    move_to(&manager, &partition, 1);
    let state = |manager: &LogManager| {
        let log = manager.get(&partition).unwrap();
        let (reader, end) = (log.reader(), log.reader().log_end_offset());
        log.lock().on_high_watermark(end);
        let all = reader.read(Offset(33), end, 1 << 20, true).unwrap();
        let aborted = reader.aborted_transactions(&all).unwrap();
        let repeated = produce(&mut log.lock(), 6, 0, true).unwrap();
        assert_eq!(*log.lock().epochs(), epochs);
        (
            reader.log_start_offset(),
            reader.first_unstable_offset(),
            aborted.len(),
            repeated,
        )
    };
    let moved = state(&manager);
    assert_eq!(moved, (Offset(33), Some(Offset(202)), 1, Offset(202)));
    drop((log, manager));
    let (manager, loaded) = start(&dirs);
    assert_eq!(state(&manager), moved);
    assert_eq!(manager.get(&partition).unwrap().dir_index(), 1);
    let scanned = loaded
        .recovered
        .iter()
        .map(|(_, found)| found.bytes_scanned);
    assert!(scanned.sum::<u64>() < 5000, "{loaded:?}");
}

#[test]
fn records_that_are_deleted_during_a_move_stay_deleted() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let dirs = [one.path(), two.path()];
    let (manager, partition) = with_log(&dirs, 200);
    move_partly(&manager, &partition, 1, 20);
    let log = manager.get(&partition).unwrap();
    log.lock().advance_start(Offset(151)).unwrap();
    manager.release(&[Arc::clone(&log)]).unwrap();
    manager
        .truncate_to(&log, Offset(390), Timestamp(0))
        .unwrap();
    fill(&manager, &partition, 7);
    move_to(&manager, &partition, 1);
    let expected: Vec<i64> = (150..404).step_by(2).collect();
    assert_eq!(offsets(&manager, &partition), expected);
    drop((log, manager));
    let (manager, _) = start(&dirs);
    let log = manager.get(&partition).unwrap();
    assert_eq!(log.reader().log_start_offset(), Offset(151));
    assert_eq!(offsets(&manager, &partition), expected);
}

#[test]
fn a_move_continues_after_a_restart() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let dirs = [one.path(), two.path()];
    let (manager, partition) = with_log(&dirs, 200);
    move_partly(&manager, &partition, 1, 20);
    fill(&manager, &partition, 3);
    drop(manager);
    let (manager, _) = start(&dirs);
    let future = manager.future_logs().remove(0);
    let found = (future.topic_partition(), future.dir_index());
    assert_eq!(found, (&partition, 1));
    let written = AtomicU64::new(0);
    let pace = |piece| {
        if let Piece::Copied(bytes) = piece {
            written.fetch_add(bytes, Ordering::SeqCst);
        }
        Ok(())
    };
    assert!(
        manager
            .move_log(&future, Timestamp(0), &pace, &|_| Ok(()))
            .unwrap()
    );
    let log = manager.get(&partition).unwrap();
    assert_eq!(log.dir_index(), 1);
    assert_eq!(offsets(&manager, &partition).len(), 203);
    let written = written.load(Ordering::SeqCst);
    assert!(written < log.reader().size(), "complete segments are kept");
}

#[test]
fn a_move_ends_when_another_directory_is_requested() {
    let dirs = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let paths = [dirs[0].path(), dirs[1].path(), dirs[2].path()];
    let (manager, partition) = with_log(&paths, 50);
    let log = manager.get(&partition).unwrap();
    begin_move(&manager, &partition, 1);
    let first = manager.future_logs().remove(0);
    begin_move(&manager, &partition, 2);
    let moved = manager.move_log(&first, Timestamp(0), &|_| Ok(()), &|_| Ok(()));
    assert!(!moved.unwrap(), "replaced by the move to the third");
    assert_eq!(manager.future_logs()[0].dir_index(), 2);
    begin_move(&manager, &partition, 0);
    assert!(manager.future_logs().is_empty() && log.dir_index() == 0);
    manager.housekeeping(Timestamp(1)).unwrap();
    assert_eq!(logs_in(paths[0]), ["t-0"]);
    assert!(logs_in(paths[1]).is_empty() && logs_in(paths[2]).is_empty());
    assert_eq!(offsets(&manager, &partition).len(), 50);
}

#[test]
fn the_copy_of_a_deleted_log_is_deleted() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (manager, partition) = with_log(&[one.path(), two.path()], 50);
    begin_move(&manager, &partition, 1);
    manager.delete(&partition, Timestamp(0)).unwrap();
    assert!(manager.future_logs().is_empty());
    manager.housekeeping(Timestamp(i64::MAX)).unwrap();
    assert!(logs_in(one.path()).is_empty() && logs_in(two.path()).is_empty());
}

/// The disk with the log was replaced by an empty one.
#[test]
fn the_copy_takes_the_place_of_a_lost_log() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let dirs = [one.path(), two.path()];
    let create = |manager: &LogManager, topic: u128| {
        let created = manager.create(&tp("t", 0), Some(id(topic)), small_config(), Timestamp(0));
        created.unwrap().dir_index()
    };
    let interrupt = |pieces| {
        let (manager, partition) = with_log(&dirs, 200);
        move_partly(&manager, &partition, 1, pieces);
        let copied = manager.future_logs()[0].end();
        drop(manager);
        std::fs::remove_dir_all(dirs[0].join("t-0")).unwrap();
        copied
    };
    for (round, pieces) in [1, 8, 20].into_iter().enumerate() {
        let copied = interrupt(pieces);
        let (manager, _) = start(&dirs);
        assert_eq!(create(&manager, 9), 1);
        let found = offsets(&manager, &tp("t", 0));
        assert!(
            found.len() as i64 * 2 >= copied.0 && copied > Offset(0),
            "{round}"
        );
        assert_eq!(fill(&manager, &tp("t", 0), 1).0, found.len() as i64 * 2 + 2);
        assert!(manager.future_logs().is_empty());
        manager.delete(&tp("t", 0), Timestamp(0)).unwrap();
        manager.housekeeping(Timestamp(i64::MAX)).unwrap();
    }
    // The copy of an earlier topic with the same name is deleted.
    interrupt(20);
    let (manager, _) = start(&dirs);
    assert!(!manager.recover_abandoned(&tp("t", 0), id(10)).unwrap());
    create(&manager, 10);
    let log = manager.get(&tp("t", 0)).unwrap();
    assert_eq!(log.reader().log_end_offset(), Offset(0));
    assert!(manager.future_logs().is_empty());
}

/// An earlier log was in a mount point, which is still there.
#[test]
fn a_log_does_not_move_to_where_another_directory_is() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (manager, partition) = with_log(&[one.path(), two.path()], 20);
    begin_move(&manager, &partition, 1);
    let future = manager.future_logs().remove(0);
    std::fs::create_dir_all(two.path().join("t-0/other")).unwrap();
    let moved = manager.move_log(&future, Timestamp(0), &|_| Ok(()), &|_| Ok(()));
    moved.unwrap_err();
    assert_eq!(manager.get(&partition).unwrap().dir_index(), 0);
    fill(&manager, &partition, 1);
    assert_eq!(offsets(&manager, &partition).len(), 21);
    manager.end_move(&future);
    let log = manager.get(&partition).unwrap();
    assert!(!log.is_offline());
    let refused = manager.begin_move(&log, 1).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::AlreadyExists);
}

/// Apache Kafka continues with the copy if the broker was stopped meanwhile.
#[test]
fn an_unfinished_copy_has_the_state_of_the_producers() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (manager, partition) = with_log(&[one.path(), two.path()], 0);
    let log = manager.get(&partition).unwrap();
    for count in 0..100 {
        produce(&mut log.lock(), 5 + count % 3, count as i32 / 3, true).unwrap();
    }
    move_partly(&manager, &partition, 1, 8);
    let path = two.path().join(&logs_in(two.path())[0]);
    let opening = Opening {
        clean: true,
        recovery_point: Offset(0),
        log_start_offset: Offset(0),
    };
    let copy = Log::open(os_fs(), &path, None, small_config(), opening, Timestamp(0));
    let copy = copy.unwrap().0;
    let end = copy.log_end_offset();
    assert!(
        end > Offset(3) && end < log.reader().log_end_offset(),
        "{end}"
    );
    assert_eq!(copy.producers().producers().len(), 3);
    assert_eq!(copy.reader().first_unstable_offset(), Some(Offset(0)));
    assert_eq!(copy.reader().latest_epoch(), Some(LeaderEpoch(0)));
}

/// Whatever cannot be written, the log stays where it is, or has moved.
#[test]
fn a_failed_move_loses_nothing() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let dirs = [one.path(), two.path()];
    let (manager, partition) = with_log(&dirs, 50);
    manager.close(1).unwrap();
    drop(manager);
    let (mut failed, mut place) = (0, 0);
    for at in 0.. {
        let fs = Arc::new(FaultFs::new(
            os_fs(),
            Fault::Error(io::ErrorKind::StorageFull),
        ));
        let opened = dirs.map(|dir| LogDir::open(Arc::clone(&fs) as _, dir).unwrap());
        let decide = |_: &TopicPartition, id| Disposition::Open(small_config(), id);
        let manager = LogManager::open(fs.clone(), opened.into(), &decide, 1, Timestamp(0));
        let (manager, _) = manager.unwrap();
        let log = manager.get(&partition).unwrap();
        assert_eq!(log.dir_index(), place, "after a failure at change {at}");
        // A failed sync of the log itself would take it offline.
        log.flush().unwrap();
        begin_move(&manager, &partition, 1 - place);
        let future = manager.future_logs().remove(0);
        fs.fail_at(at, 1);
        let moved = manager.move_log(&future, Timestamp(0), &|_| Ok(()), &|_| Ok(()));
        fs.heal();
        failed += usize::from(moved.is_err());
        manager.end_move(&future);
        place = log.dir_index();
        fill(&manager, &partition, 1);
        assert_eq!(offsets(&manager, &partition).len(), 51 + at as usize);
        manager.housekeeping(Timestamp(i64::MAX)).unwrap();
        if fs.calls() < at {
            break;
        }
        drop((log, manager));
    }
    assert!(failed > 50, "{failed}");
}
