//! Files that an older release or the disk has damaged, also below the recovery point and after a clean stop.

use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{Fs, read_small, write_atomically};
use ottla_storage::inspect::repair::plan;
use ottla_storage::inspect::verify::dir::verify_dir;
use ottla_storage::log_manager::{Disposition, LogManager};
use ottla_storage::{LogDir, Retention};

use crate::manager::{id, tp};
use crate::power_cuts::{Life, NOW, config};
use crate::support::stop_and_verify;

/// Timestamp of the record at offset 10. All others are far older.
const RECENT: i64 = 1_000_000;

/// A directory that was stopped cleanly, with two segments of transactions of producer 0.
fn stopped() -> CrashFs {
    let disk = CrashFs::default();
    let life = Life::start(&disk);
    for number in 0..50 {
        life.produce(0, if number == 5 { RECENT } else { 100 + number });
        life.end_txn(0, number % 3 != 2);
    }
    assert_eq!(life.log.reader().segments(), 2);
    life.manager.close(1).unwrap();
    disk
}

/// A copy of `disk` in which the first file whose name ends with `suffix` is changed.
fn with(disk: &CrashFs, suffix: &str, change: impl Fn(&mut Vec<u8>)) -> CrashFs {
    let (disk, dir) = (disk.kill(), Path::new("/data/t-0"));
    let entries = disk.list(dir).unwrap();
    let entry = entries.iter().find(|it| it.name.ends_with(suffix));
    let path = dir.join(&entry.unwrap().name);
    let mut bytes = read_small(&disk, &path, 1 << 20).unwrap().unwrap();
    change(&mut bytes);
    write_atomically(&disk, &path, &bytes).unwrap();
    disk
}

fn is_named_by_verify(disk: &CrashFs, suffix: &str) -> bool {
    let report = verify_dir(disk, Path::new("/data"), 1).unwrap();
    let mut paths = report.all_findings().map(|it| it.path.to_string_lossy());
    paths.any(|path| path.ends_with(suffix))
}

#[test]
fn a_transaction_index_with_zeros_is_rebuilt() {
    let disk = stopped();
    let changes: [fn(&mut Vec<u8>); 6] = [
        |bytes| bytes.extend([0; 34]),
        |bytes| drop(bytes.splice(34..34, [0; 68])),
        |bytes| bytes[34..68].fill(0),
        |bytes| bytes[34 + 20..68].fill(0),
        |bytes| bytes.fill(0),
        |bytes| bytes.truncate(50),
    ];
    for change in changes {
        let disk = with(&disk, ".txnindex", change);
        assert!(is_named_by_verify(&disk, ".txnindex"));
        let life = Life::start(&disk);
        life.check();
        stop_and_verify(&life.manager, &disk);
    }
}

#[test]
fn retention_and_searches_do_not_believe_a_time_index_that_lacks_entries() {
    let disk = stopped();
    let changes: [fn(&mut Vec<u8>); 4] = [
        |bytes| bytes.truncate(12),
        |bytes| bytes[12..].fill(0),
        |bytes| bytes.clear(),
        // As if a broker had gone on with a short file: timestamp 120 at offset 40.
        |bytes| {
            bytes.truncate(12);
            bytes.extend(120_i64.to_be_bytes());
            bytes.extend(40_i32.to_be_bytes());
        },
    ];
    for change in changes {
        let disk = with(&disk, ".timeindex", change);
        assert!(is_named_by_verify(&disk, ".timeindex"));
        Life::start(&disk.kill()).check();

        let log = Life::start(&disk.kill()).log;
        let policy = Retention { ms: 10, bytes: -1 };
        let expiry = (log.reader()).expired(&policy, Offset(100), Timestamp(RECENT));
        assert_eq!(expiry.unwrap().start, Offset(10));

        stop_and_verify(&Life::start(&disk).manager, &disk);
    }
}

#[test]
fn the_largest_timestamp_survives_a_clean_stop_after_a_checkpoint_or_without_a_final_entry() {
    let disk = CrashFs::default();
    let life = Life::start(&disk);
    life.produce(0, RECENT);
    life.manager.checkpoint().unwrap();
    life.manager.close(1).unwrap();
    let without_entry = with(&disk.crash(0, 0), ".timeindex", |bytes| {
        assert_eq!(std::mem::take(bytes).len(), 12);
    });
    let metas = Life::start(&without_entry).log.lock().segment_metas();
    assert_eq!(metas.unwrap()[0].max_timestamp, Timestamp(RECENT));
}

#[test]
fn a_zeroed_snapshot_that_no_start_needs_is_deleted() {
    let disk = with(&stopped(), ".snapshot", |bytes| bytes.fill(0));
    assert!(is_named_by_verify(&disk, ".snapshot"));
    stop_and_verify(&Life::start(&disk).manager, &disk);
}

#[test]
fn a_repair_leaves_no_unfinished_topic_id_and_no_missing_aborts() {
    for (suffix, len) in [
        ("partition.metadata", 0),
        ("partition.metadata", 30),
        (".txnindex", 34),
    ] {
        let disk = with(&stopped(), suffix, |bytes| bytes.truncate(len));
        assert!(is_named_by_verify(&disk, suffix));
        let report = verify_dir(&disk, Path::new("/data"), 1).unwrap();
        for step in plan(report.all_findings(), &disk, Some(Path::new("/data"))).unwrap() {
            step.perform(&disk).unwrap();
        }
        assert!(!is_named_by_verify(&disk, suffix));
        Life::start(&disk).check();
    }
}

#[test]
fn a_damaged_output_of_compaction_replaces_nothing() {
    let disk = stopped();
    let segment = Path::new("/data/t-0/00000000000000000000.log");
    let original = read_small(&disk, segment, 1 << 20).unwrap().unwrap();
    let mut damaged = original.clone();
    damaged[1000..].fill(0);
    write_atomically(&disk, &segment.with_extension("log.swap"), &damaged).unwrap();
    let life = Life::start(&disk);
    assert_eq!(read_small(&disk, segment, 1 << 20).unwrap(), Some(original));
    stop_and_verify(&life.manager, &disk);
}

/// A log after a clean stop, after a kill, and after a kill that has followed a roll.
fn stopped_and_killed() -> [CrashFs; 3] {
    let killed = stopped();
    let life = Life::start(&killed);
    life.produce(0, 100);
    let killed_after_a_roll = CrashFs::default();
    let life = Life::start(&killed_after_a_roll);
    while life.log.reader().segments() == 1 {
        life.log.flush().unwrap();
        life.manager.checkpoint().unwrap();
        life.produce(0, 100);
    }
    [stopped(), killed.kill(), killed_after_a_roll.kill()]
}

#[test]
fn a_bad_sector_costs_no_record_and_no_other_log() {
    let (dir, mut refusals) = (Path::new("/data/t-0"), 0);
    for whole in stopped_and_killed() {
        let end = Life::start(&whole.kill()).log.reader().log_end_offset();
        for entry in whole.list(dir).unwrap() {
            let path = dir.join(&entry.name);
            for position in (0..whole.stat(&path).unwrap().unwrap().len).step_by(256) {
                let (disk, place) = (whole.kill(), format!("{} at {position}", entry.name));
                disk.set_bad_byte(&path, Some(position)).unwrap();
                let fs: Arc<dyn Fs> = Arc::new(disk.clone());
                let data = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
                let decide = |_: &_, _| Disposition::Open(config(), Some(id(1)));
                let (manager, loaded) = LogManager::open(fs, vec![data], &decide, 1, NOW).unwrap();
                if let [(_, error)] = &loaded.failed[..] {
                    assert!(error.is_unreadable(), "{place}: {error}");
                    assert_ne!(entry.name, "00000000000000000000.log", "it is an old one");
                    refusals += 1;
                }
                let other = manager.create(&tp("other", 0), Some(id(2)), config(), NOW);
                assert!(other.is_ok(), "{place}");

                // The start may have deleted an obsolete snapshot.
                drop(disk.set_bad_byte(&path, None));
                let log = manager.create(&tp("t", 0), Some(id(1)), config(), NOW);
                let log = log.unwrap();
                assert_eq!(log.reader().log_start_offset(), Offset(0), "{place}");
                assert_eq!(log.reader().log_end_offset(), end, "{place}");
                Life { manager, log }.check();
            }
        }
    }
    assert!(refusals > 0);
}

#[test]
fn recovery_gives_no_offset_twice_whichever_batch_is_corrupt() {
    let disk = CrashFs::default();
    let life = Life::start(&disk);
    (0..8).for_each(|_| life.produce(0, 100));
    life.manager.close(1).unwrap();
    let disk = disk.kill();
    let life = Life::start(&disk);
    life.produce(0, 100);
    for corrupt in 1..=9 {
        let disk = with(&disk, ".log", |bytes| {
            let last = bytes.len() / 9 * corrupt - 1;
            bytes[last] ^= 1;
        });
        let end = Life::start(&disk).log.reader().log_end_offset();
        let report = verify_dir(&disk, Path::new("/data"), 1).unwrap();
        assert_eq!(end, report.logs[&tp("t", 0)].end, "batch {corrupt}");
    }
}

#[test]
fn an_unreadable_old_segment_does_not_stop_appends() {
    let segment = Path::new("/data/t-0/00000000000000000000.log");
    for disk in stopped_and_killed() {
        disk.set_bad_byte(segment, Some(0)).unwrap();
        let life = Life::start(&disk);
        let end = life.log.reader().log_end_offset();
        life.produce(0, 100);
        assert_eq!(life.log.reader().log_end_offset(), end.plus(1));
        disk.set_bad_byte(segment, None).unwrap();
        life.check();
    }
}

#[test]
fn an_unreadable_first_batch_does_not_stop_appends() {
    let disk = CrashFs::default();
    let life = Life::start(&disk);
    life.produce(0, 100);
    life.manager.close(1).unwrap();
    let disk = disk.kill();
    let life = Life::start(&disk);
    let segment = Path::new("/data/t-0/00000000000000000000.log");
    disk.set_bad_byte(segment, Some(0)).unwrap();
    life.produce(0, 100);
    assert_eq!(life.log.reader().log_end_offset(), Offset(2));
}

#[test]
fn damaged_headers_in_an_old_segment_do_not_keep_the_log_closed() {
    let disk = with(&stopped(), ".log", |bytes| bytes[4000..].fill(0xff));
    let log = Life::start(&disk).log;
    assert_eq!(log.reader().log_start_offset(), Offset(0));
    assert_eq!(log.reader().log_end_offset(), Offset(100));
}
