//! Data directories that were changed by administrators: symbolic links to other disks, mount points and unmounted
//! disks.

use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::{Disposition, LogDir, LogManager};

use crate::manager::{fill, id, start, start_with, tp};
use crate::support::{os_fs, small_config};

/// Creates a data directory with the log `t-0`, whose first seven records were deleted, and shuts down cleanly. Returns
/// the path of the log and its end offset.
fn stopped(dir: &Path) -> (PathBuf, Offset) {
    let (manager, _) = start(&[dir]);
    create(&manager, 1);
    let end = fill(&manager, &tp("t", 0), 50);
    let log = manager.get(&tp("t", 0)).unwrap();
    log.lock().advance_start(Offset(7)).unwrap();
    manager.close(1).unwrap();
    (dir.join("t-0"), end)
}

/// Gets the log `t-0`, or creates it with this topic id. Returns its start and end offsets.
fn create(manager: &LogManager, number: u128) -> (Offset, Offset) {
    let log = manager.create(&tp("t", 0), Some(id(number)), small_config(), Timestamp(0));
    offsets(&log.unwrap())
}

fn offsets(log: &ottla_storage::PartitionLog) -> (Offset, Offset) {
    let reader = log.reader();
    (reader.log_start_offset(), reader.log_end_offset())
}

fn names(dir: &Path) -> Vec<String> {
    let names = fs::read_dir(dir).unwrap().map(|e| e.unwrap().file_name());
    let mut names: Vec<_> = names.map(|name| name.into_string().unwrap()).collect();
    names.sort();
    names
}

fn logs_in(dir: &Path) -> Vec<String> {
    let mut names = names(dir);
    names.retain(|name| name.starts_with("t-"));
    names
}

#[test]
fn a_name_that_differs_only_in_case_never_takes_the_directory_of_another_log() {
    let dir = tempfile::tempdir().unwrap();
    let (path, end) = stopped(dir.path());
    let (manager, _) = start(&[dir.path()]);
    let (other, alias) = (tp("T", 0), dir.path().join("T-0"));
    if !alias.exists() {
        // As if the file system ignored case.
        symlink(&path, &alias).unwrap();
    }
    let created = manager.create(&other, Some(id(2)), small_config(), Timestamp(0));
    let error = created.map(drop).unwrap_err().to_string();
    assert!(error.ends_with("the directory is that of t-0"), "{error}");
    assert!(!manager.delete(&other, Timestamp(0)).unwrap());
    assert!(alias.join("partition.metadata").exists());
    assert_eq!(create(&manager, 1), (Offset(7), end));
}

#[test]
fn the_files_of_a_linked_log_are_deleted_with_its_topic() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let disk = tempfile::tempdir().unwrap();
    let (path, end) = stopped(two.path());
    let moved = disk.path().join("moved");
    fs::rename(&path, &moved).unwrap();
    symlink(&moved, &path).unwrap();
    fs::write(moved.join("notes.txt"), "of the administrator").unwrap();

    let (manager, loaded) = start(&[one.path(), two.path()]);
    assert!(loaded.failed.is_empty(), "{loaded:?}");
    assert_eq!(create(&manager, 1), (Offset(7), end));
    assert_eq!(logs_in(one.path()), [""; 0]);

    assert!(manager.delete(&tp("t", 0), Timestamp(0)).unwrap());
    assert_eq!(create(&manager, 2), (Offset(0), Offset(0)));
    manager.housekeeping(Timestamp(i64::MAX)).unwrap();
    assert_eq!(names(&moved), ["notes.txt"]);
    assert_eq!(
        logs_in(two.path()),
        [""; 0],
        "the new log is in the directory with fewer logs"
    );
    assert_eq!(logs_in(one.path()), ["t-0"]);
}

#[test]
fn the_target_of_a_linked_segment_is_not_deleted() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (path, end) = stopped(dir.path());
    let segment = path.join("00000000000000000000.log");
    let moved = disk.path().join("segment");
    fs::copy(&segment, &moved).unwrap();
    fs::remove_file(&segment).unwrap();
    symlink(&moved, &segment).unwrap();
    let (manager, _) = start(&[dir.path()]);
    assert_eq!(create(&manager, 1), (Offset(7), end));
    assert!(manager.delete(&tp("t", 0), Timestamp(0)).unwrap());
    manager.housekeeping(Timestamp(i64::MAX)).unwrap();
    assert_eq!(logs_in(dir.path()), [""; 0]);
    assert!(moved.exists());
}

#[test]
fn a_log_on_an_unmounted_disk_is_not_created_again() {
    type Hide = fn(&Path, &Path);
    let ways: [(Hide, Hide, &str); 3] = [
        (
            |log, disk| {
                fs::rename(log, disk).unwrap();
                symlink(disk.join("not/mounted"), log).unwrap();
            },
            |log, disk| {
                fs::remove_file(log).unwrap();
                fs::rename(disk, log).unwrap();
            },
            "is its disk mounted?",
        ),
        (
            // Without its file system, a mount point is an empty directory.
            |log, disk| {
                fs::rename(log, disk).unwrap();
                fs::create_dir(log).unwrap();
            },
            |log, disk| {
                fs::remove_dir(log).unwrap();
                fs::rename(disk, log).unwrap();
            },
            "mount its disk, or remove the directory",
        ),
        (
            |log, disk| {
                let segment = log.join("00000000000000000000.log");
                fs::rename(&segment, disk).unwrap();
                symlink(disk.join("not/mounted"), &segment).unwrap();
            },
            |log, disk| {
                let segment = log.join("00000000000000000000.log");
                fs::remove_file(&segment).unwrap();
                fs::rename(disk, &segment).unwrap();
            },
            "is its disk mounted?",
        ),
    ];
    for (hide, bring_back, words) in ways {
        let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (path, end) = stopped(two.path());
        let disk = one.path().join("disk");
        hide(&path, &disk);
        let dirs = [one.path(), two.path()];
        let (manager, loaded) = start(&dirs);
        let error = loaded.failed[0].1.to_string();
        assert!(error.contains(words), "{error}");
        let again = manager.create(&tp("t", 0), Some(id(1)), small_config(), Timestamp(0));
        assert!(again.is_err(), "{words}");
        assert!(manager.dir_failures().all(|dir| dir.error().is_none()));
        manager.checkpoint().unwrap();
        manager.close(1).unwrap();
        drop(manager);

        bring_back(&path, &disk);
        let (manager, loaded) = start(&dirs);
        assert!(loaded.failed.is_empty(), "{loaded:?}");
        assert_eq!(create(&manager, 1), (Offset(7), end), "{words}");
    }
}

#[test]
fn a_log_that_could_not_be_opened_is_deleted_with_its_topic() {
    let dir = tempfile::tempdir().unwrap();
    let (path, _) = stopped(dir.path());
    fs::remove_dir_all(&path).unwrap();
    symlink("/not/mounted", &path).unwrap();
    let (manager, loaded) = start(&[dir.path()]);
    assert_eq!(loaded.failed.len(), 1);
    assert!(manager.delete(&tp("t", 0), Timestamp(0)).unwrap());
    assert!(!manager.delete(&tp("t", 0), Timestamp(0)).unwrap());
    assert_eq!(create(&manager, 2), (Offset(0), Offset(0)));
    manager.housekeeping(Timestamp(0)).unwrap();
    assert_eq!(logs_in(dir.path()), ["t-0"]);
}

#[test]
fn a_log_in_a_mount_point_is_deleted_without_its_directory() {
    for kind in [ErrorKind::ResourceBusy, ErrorKind::CrossesDevices] {
        let dir = tempfile::tempdir().unwrap();
        let (path, _) = stopped(dir.path());
        let fault = FaultFs::new(os_fs(), Fault::Error(kind));
        let open = |decide: &(dyn Fn(&TopicPartition, _) -> Disposition + Sync)| {
            let dirs = vec![LogDir::open(os_fs(), dir.path()).unwrap()];
            let fs = Arc::new(fault.clone());
            LogManager::open(fs, dirs, decide, 1, Timestamp(0)).unwrap()
        };
        let (manager, _) = open(&|_, id| Disposition::Open(small_config(), id));
        fault.fail_at(0, 1);
        assert!(manager.delete(&tp("t", 0), Timestamp(0)).unwrap());
        let kept = names(&path);
        assert!(
            matches!(&kept[..], [name] if name.ends_with("-delete")),
            "{kept:?}"
        );
        drop(manager);

        // The old records do not reappear, and the remaining files are deleted.
        fault.fail_at(0, 1);
        let (manager, loaded) = open(&|_, _| Disposition::Stray);
        assert!(
            loaded.strays.is_empty() && loaded.failed.is_empty(),
            "{loaded:?}"
        );
        assert_eq!(names(&path), [""; 0]);
        assert_eq!(create(&manager, 2), (Offset(0), Offset(0)));
    }
}

#[test]
fn a_deleted_log_that_is_still_open_on_nfs_is_removed_later() {
    let dir = tempfile::tempdir().unwrap();
    stopped(dir.path());
    let fault = FaultFs::new(os_fs(), Fault::Error(ErrorKind::DirectoryNotEmpty));
    let dirs = vec![LogDir::open(os_fs(), dir.path()).unwrap()];
    let manager = LogManager::find(Arc::new(fault.clone()), dirs, 1, Timestamp(0)).unwrap();
    manager.delete(&tp("t", 0), Timestamp(0)).unwrap();
    fault.fail_at(0, 1);
    for left in [1, 0] {
        manager.housekeeping(Timestamp(0)).unwrap();
        assert_eq!(logs_in(dir.path()).len(), left);
    }
}

#[test]
fn among_two_logs_of_a_partition_only_the_one_with_the_topic_id_is_opened() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let mut ends = Vec::new();
    for (dir, number) in dirs.iter().zip([1, 2]) {
        let (manager, _) = start(&[dir.path()]);
        create(&manager, number);
        ends.push(fill(&manager, &tp("t", 0), 10 * number as usize));
        manager.close(1).unwrap();
    }
    let paths = [dirs[0].path(), dirs[1].path()];
    let both = dirs
        .each_ref()
        .map(|dir| LogDir::open(os_fs(), dir.path()).unwrap());
    let open_all = |_: &TopicPartition, found| Disposition::Open(small_config(), found);
    let refused = LogManager::open(os_fs(), both.into(), &open_all, 1, Timestamp(0));
    let error = refused.map(|_| ()).unwrap_err().to_string();
    for path in paths {
        assert!(
            error.contains(&*path.join("t-0").to_string_lossy()),
            "{error}"
        );
    }

    let (manager, loaded) = start_with(&paths, &|_, found| match found == Some(id(2)) {
        true => Disposition::Open(small_config(), found),
        false => Disposition::Stray,
    });
    assert!(loaded.failed.is_empty());
    assert_eq!(create(&manager, 2), (Offset(0), ends[1]));
    let stray = logs_in(paths[0]);
    assert!(
        matches!(&stray[..], [name] if name.ends_with("-stray")),
        "{stray:?}"
    );
}

#[test]
fn two_partitions_cannot_share_a_directory() {
    let (dir, disk) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (path, _) = stopped(dir.path());
    let refused = || {
        let dirs = vec![LogDir::open(os_fs(), dir.path()).unwrap()];
        let found = LogManager::find(os_fs(), dirs, 1, Timestamp(0));
        found.map(|_| ()).unwrap_err().to_string()
    };
    symlink("t-0", dir.path().join("t-1")).unwrap();
    assert!(refused().contains("are the same directory"));
    let moved = disk.path().join("moved");
    fs::rename(&path, &moved).unwrap();
    fs::remove_file(dir.path().join("t-1")).unwrap();
    for partition in ["t-0", "t-1"] {
        symlink(&moved, dir.path().join(partition)).unwrap();
    }
    assert!(refused().contains("are the same directory"));
}

#[test]
fn unopened_logs_count_when_a_directory_is_chosen_for_a_new_log() {
    let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let paths = [dirs[0].path(), dirs[1].path()];
    let create = |manager: &LogManager, index| {
        let log = manager.create(&tp("t", index), None, small_config(), Timestamp(0));
        log.unwrap().dir_index()
    };
    let (manager, _) = start(&paths);
    let places: Vec<usize> = (0..6).map(|index| create(&manager, index)).collect();
    assert_eq!(places, [0, 1, 0, 1, 0, 1]);
    for index in [1, 3] {
        manager.delete(&tp("t", index), Timestamp(0)).unwrap();
    }
    assert_eq!(create(&manager, 6), 1);
    drop(manager);
    let open = paths.map(|path| LogDir::open(os_fs(), path).unwrap());
    let manager = LogManager::find(os_fs(), open.into(), 1, Timestamp(0)).unwrap();
    let places: Vec<usize> = (7..10).map(|index| create(&manager, index)).collect();
    assert_eq!(places, [1, 0, 1]);
}
