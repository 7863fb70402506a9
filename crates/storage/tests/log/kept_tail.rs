//! A follower keeps exactly the batches that it truncates, and a start knows which logs lack records.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};
use ottla_protocol::testing::{Random, seeds};
use ottla_storage::inspect::lost_batches::file_with_lost_batches;
use ottla_storage::{Disposition, LogDir, LogManager, TailKind};

use crate::manager::{fill, start, tp};
use crate::support::{batch, os_fs, small_config};

fn concatenated(paths: &[PathBuf]) -> Vec<u8> {
    let contents = paths.iter().map(|path| fs::read(path).unwrap());
    contents.flatten().collect()
}

fn segments(dir: &Path) -> Vec<u8> {
    let paths = fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    let is_segment = |path: &PathBuf| path.extension().is_some_and(|it| it == "log");
    let mut paths: Vec<_> = paths.filter(is_segment).collect();
    paths.sort();
    concatenated(&paths)
}

#[test]
fn what_is_left_and_what_is_kept_are_the_whole_log() {
    for seed in seeds(12) {
        let (dir, partition) = (tempfile::tempdir().unwrap(), tp("t", 0));
        let (manager, _) = start(&[dir.path()]);
        let log = manager.create(&partition, None, small_config(), Timestamp(0));
        let (log, end) = (log.unwrap(), fill(&manager, &partition, 60));
        let before = segments(&dir.path().join("t-0"));
        let to = match seed % 4 {
            0 => Offset(0),
            _ => Offset(2 * Random(seed).below_i64(end.0 / 2)),
        };
        assert_eq!(manager.kept_tail(&log).unwrap(), None);
        let kept = manager.truncate_and_keep(&log, to, TailKind::Committed, Timestamp(0));
        let (kept, left) = (kept.unwrap(), segments(&dir.path().join("t-0")));
        assert_eq!(log.reader().log_end_offset(), to);
        // Neither new records nor a restart change the files.
        fill(&manager, &partition, 30);
        drop((log, manager));
        let (manager, _) = start(&[dir.path()]);
        assert!(
            [left, concatenated(&kept)].concat() == before,
            "seed {seed}"
        );
        let log = manager.get(&partition).unwrap();
        assert_eq!(manager.kept_tail(&log).unwrap(), Some(TailKind::Committed));
    }
}

#[test]
fn kept_files_follow_the_deletions_of_their_log() {
    const DAY_MS: i64 = 86_400_000;
    let (dir, partition) = (tempfile::tempdir().unwrap(), tp("t", 0));
    let (manager, _) = start(&[dir.path()]);
    let log = manager.create(&partition, None, small_config(), Timestamp(0));
    let (log, end) = (log.unwrap(), fill(&manager, &partition, 60));
    let today = os_fs().stat(dir.path()).unwrap().unwrap().modified;
    let erase_on = |day: i64| {
        manager
            .erase_side_files(Timestamp(today.0 + day * DAY_MS))
            .unwrap()
    };
    let keep_last_two_batches = |end: Offset| {
        let kept = manager.truncate_and_keep(&log, end.plus(-4), TailKind::Committed, today);
        (kept.unwrap(), fill(&manager, &partition, 10))
    };
    erase_on(0);
    let (kept, later_end) = keep_last_two_batches(end);
    log.lock().delete_before(end.plus(-4)).unwrap();
    (0..2).for_each(|_| erase_on(100));
    assert!(
        kept.iter().all(|it| it.exists()),
        "none of its records is deleted"
    );
    log.lock().delete_before(end).unwrap();
    erase_on(0);
    assert!(!kept.iter().any(|it| it.exists()));

    let (kept, _) = keep_last_two_batches(later_end);
    log.lock().delete_before(later_end.plus(-3)).unwrap();
    let journal = dir.path().join("ottla.journal.1.removed");
    fs::write(&journal, "records").unwrap();
    for (day, is_left) in [(0, true), (6, true), (8, false)] {
        erase_on(day);
        assert_eq!(
            [kept[0].exists(), journal.exists()],
            [is_left; 2],
            "day {day}"
        );
    }
}

#[test]
fn any_data_directory_remembers_the_incomplete_replicas() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let listed = BTreeSet::from([tp("t", 0), tp("u", 3)]);
    let (manager, _) = start(&[one.path(), two.path()]);
    manager.save_incomplete_replicas(&listed).unwrap();
    drop(manager);
    let (manager, _) = start(&[two.path()]);
    assert_eq!(manager.incomplete_replicas().unwrap(), listed);
    manager.save_incomplete_replicas(&BTreeSet::new()).unwrap();
    assert!(manager.incomplete_replicas().unwrap().is_empty());
}

#[test]
fn a_replica_whose_first_segment_is_missing_keeps_its_start_offset() {
    let (dir, partition) = (tempfile::tempdir().unwrap(), tp("t", 0));
    let (manager, _) = start(&[dir.path()]);
    drop(manager.create(&partition, None, small_config(), Timestamp(0)));
    fill(&manager, &partition, 60);
    manager.close(1).unwrap();
    drop(manager);
    let opened = |replicated: &[TopicPartition]| {
        fs::remove_file(dir.path().join("t-0/00000000000000000000.log")).unwrap();
        let dirs = vec![LogDir::open(os_fs(), dir.path()).unwrap()];
        let manager = LogManager::find(os_fs(), dirs, 1, Timestamp(0)).unwrap();
        manager.set_replicated(replicated.iter().cloned().collect());
        let open = |_: &TopicPartition, id| Disposition::Open(small_config(), id);
        manager.load(&|_| true, &open, &|_, _| {}, Timestamp(0));
        let log = manager.get(&partition).unwrap();
        let gap = ottla_storage::scrub::gaps_at_start(&log)
            .pop()
            .map(|gap| gap.from..gap.below);
        (log.reader().log_start_offset(), gap)
    };
    let (as_replica, alone) = (opened(std::slice::from_ref(&partition)), opened(&[]));
    assert!(alone.0 > Offset(0) && alone.1.is_none(), "{alone:?}");
    assert_eq!(as_replica, (Offset(0), Some(Offset(0)..alone.0)));
}

#[test]
fn a_kept_file_has_lost_batches_if_one_of_them_is_whole() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("00000000000000000000-at-7.log.removed");
    let whole = batch(&mut Random(1), 3, 50, 0).to_bytes().to_vec();
    let damaged = [&[0; 20][..], &whole[20..]].concat();
    let found = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        file_with_lost_batches(&*os_fs(), dir.path()).unwrap()
    };
    assert_eq!(found(&damaged), None);
    assert_eq!(found(&[damaged, whole].concat()).as_ref(), Some(&path));
}
