//! Logs that could not be created or opened: the next attempt opens them in the same directory, with their checkpoints.

use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{
    LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, TopicPartition,
};
use ottla_protocol::testing::Random;
use ottla_storage::fs::Fs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::log_manager::{Outcome, PartitionLog};
use ottla_storage::{AppendOrigin, Disposition, LogDir, LogManager, OpenError};

use crate::support::{batch, os_fs, small_config};

const NOW: Timestamp = Timestamp(0);

fn tp(partition: i32) -> TopicPartition {
    TopicPartition {
        topic: "t".to_owned(),
        partition: PartitionIndex(partition),
    }
}

fn id(number: u128) -> TopicId {
    TopicId(uuid::Uuid::from_u128(number))
}

fn find(fs: &Arc<dyn Fs>, dirs: &[&Path]) -> LogManager {
    let dirs = dirs.iter().map(|dir| LogDir::open(Arc::clone(fs), dir));
    let dirs = dirs.map(Result::unwrap).collect();
    LogManager::find(Arc::clone(fs), dirs, 1, NOW).unwrap()
}

fn create(manager: &LogManager, partition: i32) -> Result<Arc<PartitionLog>, OpenError> {
    manager.create(&tp(partition), Some(id(1)), small_config(), NOW)
}

/// Opens partition 0, which was found at startup.
fn load(manager: &LogManager) -> Outcome {
    let outcome = std::sync::Mutex::new(None);
    manager.load(
        &|partition| *partition == tp(0),
        &|_, id| Disposition::Open(small_config(), id),
        &|_, what| *outcome.lock().unwrap() = Some(what),
        NOW,
    );
    let outcome = outcome.into_inner().unwrap();
    outcome.expect("an unopened log")
}

/// Creates partition 0 with 50 batches and log start offset 7, and shuts down cleanly. Returns the log end offset.
fn closed_log(dir: &Path) -> Offset {
    let manager = find(&os_fs(), &[dir]);
    let log = create(&manager, 0).unwrap();
    for at in 0..50 {
        let batch = batch(&mut Random(at), 2, 50, at as i64);
        (log.lock()
            .append(batch, LeaderEpoch(0), AppendOrigin::Client, NOW))
        .unwrap();
    }
    log.lock().advance_start(Offset(7)).unwrap();
    manager.close(1).unwrap();
    log.reader().log_end_offset()
}

#[test]
fn a_log_is_opened_later_with_its_checkpoints() {
    let dir = tempfile::tempdir().unwrap();
    let end = closed_log(dir.path());
    let (metadata, aside) = (
        dir.path().join("t-0/partition.metadata"),
        dir.path().join("x"),
    );
    std::fs::rename(&metadata, &aside).unwrap();
    std::fs::create_dir(&metadata).unwrap();
    let manager = find(&os_fs(), &[dir.path()]);
    for _ in 0..2 {
        assert!(matches!(load(&manager), Outcome::Failed(error) if error.may_pass()));
    }
    // Its checkpointed offsets are kept in the meantime.
    create(&manager, 1).unwrap();
    manager.checkpoint().unwrap();
    std::fs::remove_dir(&metadata).unwrap();
    std::fs::rename(&aside, &metadata).unwrap();
    let Outcome::Open(log) = load(&manager) else {
        panic!("the log can be opened now");
    };
    let reader = log.reader();
    assert_eq!(
        (reader.log_start_offset(), reader.log_end_offset()),
        (Offset(7), end)
    );
    assert_eq!(log.lock().recovery_point(), end, "no recovery");
}

#[test]
fn a_log_whose_directory_is_missing_is_not_created_again() {
    let dir = tempfile::tempdir().unwrap();
    closed_log(dir.path());
    let manager = find(&os_fs(), &[dir.path()]);
    let (here, away) = (dir.path().join("t-0"), dir.path().join("away"));
    std::fs::rename(&here, &away).unwrap();
    assert!(matches!(load(&manager), Outcome::Failed(_)));
    assert!(!here.exists());
    std::fs::rename(&away, &here).unwrap();
    assert!(matches!(load(&manager), Outcome::Open(_)));
}

#[test]
fn a_corrupt_log_is_not_changed() {
    let dir = tempfile::tempdir().unwrap();
    closed_log(dir.path());
    std::fs::write(dir.path().join("t-0/partition.metadata"), "version: 7").unwrap();
    let manager = find(&os_fs(), &[dir.path()]);
    assert!(matches!(load(&manager), Outcome::Failed(error) if !error.may_pass()));
    assert!(create(&manager, 0).is_err());
    let first = dir.path().join("t-0/00000000000000000000.log");
    assert!(first.metadata().unwrap().len() > 0);
}

#[test]
fn a_partly_created_log_is_completed_in_its_directory_or_deleted() {
    for completed in [true, false] {
        let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let faulty = FaultFs::new(os_fs(), Fault::Error(io::ErrorKind::PermissionDenied));
        let fs: Arc<dyn Fs> = Arc::new(faulty.clone());
        let manager = find(&fs, &[one.path(), two.path()]);
        faulty.only_below(&one.path().join("t-0"));
        // The directory was created, but no files in it.
        faulty.fail_at(1, u64::MAX);
        assert!(create(&manager, 0).is_err());
        faulty.heal();
        assert!(one.path().join("t-0").exists());
        // The incomplete log counts, so the next one is created in the other data directory.
        assert_eq!(create(&manager, 1).unwrap().dir_index(), 1);
        if completed {
            assert!(matches!(load(&manager), Outcome::Open(log) if log.dir_index() == 0));
        } else {
            assert!(manager.delete(&tp(0), NOW).unwrap());
            assert!(!one.path().join("t-0").exists());
            let next = manager.create(&tp(0), Some(id(2)), small_config(), NOW);
            // The first data directory has fewer logs again.
            assert_eq!(next.unwrap().dir_index(), 0);
        }
    }
}
