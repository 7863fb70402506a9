//! Files that an older release or the disk has damaged, also below the recovery point and after a clean stop.

use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_storage::Retention;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::fs::{Fs, read_small, write_atomically};
use ottla_storage::inspect::repair::plan;
use ottla_storage::inspect::verify::dir::verify_dir;

use crate::power_cuts::Life;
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

#[test]
fn an_unreadable_old_segment_does_not_keep_the_log_closed() {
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
    for disk in [stopped(), killed.kill(), killed_after_a_roll.kill()] {
        let end = Life::start(&disk.kill()).log.reader().log_end_offset();
        let faults = FaultFs::new(Arc::new(disk), Fault::ShortWrite);
        faults.fail_reads(Some(Path::new("/data/t-0/00000000000000000000.log")));
        let life = Life::start_on(Arc::new(faults.clone()));
        assert_eq!(life.log.reader().log_end_offset(), end);
        life.produce(0, 100);

        faults.fail_reads(None);
        assert_eq!(life.log.reader().log_start_offset(), Offset(0));
        life.check();
    }
}

#[test]
fn damaged_headers_in_an_old_segment_do_not_keep_the_log_closed() {
    let disk = with(&stopped(), ".log", |bytes| bytes[4000..].fill(0xff));
    let log = Life::start(&disk).log;
    assert_eq!(log.reader().log_start_offset(), Offset(0));
    assert_eq!(log.reader().log_end_offset(), Offset(100));
}
