//! The journal erases the records that it no longer needs, and no others.

use std::cell::{Cell, RefCell};

use ottla_protocol::testing::{Random, seeds};

use super::*;

/// So many calls erase all that was free before the first one.
const CALLS: usize = 7;

fn erase(broker: &Broker, calls: usize) {
    (0..calls).for_each(|_| broker.journal().erase(&|| true).unwrap());
}

/// Whether the file has a part of a value that [`produce`] has written.
fn has_records(fs: &dyn Fs, path: impl AsRef<Path>) -> bool {
    read(fs, path).is_some_and(|bytes| bytes.windows(16).any(|it| it == [7; 16]))
}

/// Acknowledge a batch in each log, with values that [`has_records`] does not look for.
fn other_round(broker: &Broker, size: usize) {
    for log in &broker.logs {
        let mut batch = BatchBuilder::new();
        batch.append(NOW, None, Some(&vec![8; size]));
        append(&mut log.lock(), batch.build().unwrap());
    }
    assert_eq!(
        acknowledge(&broker.manager, &broker.logs),
        broker.logs.len()
    );
}

#[test]
fn records_are_erased_once_their_segments_are_synced() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join(FILE_NAME);
    let broker = Broker::warm(OsFs, home.path(), 2, SIZE);
    (0..3).for_each(|_| assert_eq!(broker.round(3000), 2));
    let needed = read(&OsFs, &file);
    erase(&broker, 2 * CALLS);
    assert!(read(&OsFs, &file) == needed && has_records(&OsFs, &file));
    broker.manager.checkpoint().unwrap();
    erase(&broker, 2);
    assert!(!has_records(&OsFs, &file));
}

#[test]
fn no_power_failure_during_an_erasure_loses_a_record() {
    for seed in seeds(20) {
        let (mut random, disk) = (Random(seed), CrashFs::default());
        let broker = warm(&disk, 2);
        for _ in 0..40 {
            for _ in 0..random.index(5) {
                assert_eq!(broker.round(100 + random.index(9000)), 2);
            }
            if random.chance(30) {
                broker.manager.checkpoint().unwrap();
            }
            let random = RefCell::new(&mut random);
            let commit_and_crash = || {
                assert_eq!(broker.round(100), 2);
                let left = disk.crash(random.borrow_mut().below(1000), 50);
                let restarted = restart(&left, 2);
                assert!(restarted.content() == broker.content(), "seed {seed}");
                assert!(!restarted.manager.has_found_loss_in(0), "seed {seed}");
                true
            };
            broker.journal().erase(&commit_and_crash).unwrap();
        }
        broker.manager.checkpoint().unwrap();
        erase(&broker, CALLS);
        assert!(!has_records(&disk.crash(0, 0), path()), "seed {seed}");
    }
}

#[test]
fn a_busy_journal_erases_only_the_end_that_its_frames_skip() {
    let disk = CrashFs::default();
    let broker = warm(&disk, 1);
    // Frames of one block fill all 63, and those of four blocks then leave out the last three.
    (0..63).for_each(|_| assert_eq!(broker.round(100), 1));
    let writes = Cell::new(0);
    let count = || {
        writes.set(writes.get() + 1);
        true
    };
    for _ in 0..CALLS + 1 {
        (0..15).for_each(|_| other_round(&broker, 14_000));
        broker.journal().erase(&count).unwrap();
    }
    assert!(!has_records(&disk, path()));
    assert_eq!(writes.get(), 2, "one for each call after the first six");
}

#[test]
fn what_an_earlier_start_has_left_is_erased() {
    for is_used in [false, true] {
        let disk = CrashFs::default();
        let broker = warm(&disk, 1);
        (0..20).for_each(|_| assert_eq!(broker.round(100), 1));
        let left = disk.crash(0, 0);
        let restarted = restart(&left, 1);
        assert!(has_records(&left, path()));
        if is_used {
            restarted.journal().maintain(&|_| true);
        }
        erase(&restarted, CALLS);
        let left = left.crash(0, 0);
        assert_eq!(read(&left, path()).is_some(), is_used);
        assert!(!has_records(&left, path()));
        assert_eq!(restart(&left, 1).content(), broker.content());
    }
}

#[test]
fn pending_entries_go_with_their_log() {
    let (disk, pending) = (CrashFs::default(), "/data/ottla.journal.1.pending");
    let fault = Fault::FailedSync(io::ErrorKind::StorageFull);
    let (broker, faulty) = failing(&disk, Path::new(SEGMENT), fault);
    broker.journal().maintain(&|_| true);
    faulty.heal();
    broker.manager.erase_side_files(NOW).unwrap();
    assert!(has_records(&disk, pending));
    assert!(broker.manager.delete(&tp("t", 0), NOW).unwrap());
    broker.manager.erase_side_files(NOW).unwrap();
    assert!(!names(&disk, DIR).iter().any(|it| it.ends_with(".pending")));
}
