//! Recovery keeps whatever it removes, except a torn tail, and does not touch what it does not understand.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::BatchBuilder;
use ottla_protocol::testing::Random;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::fs::{OpenMode, read_small, write_all_at};
use ottla_storage::inspect::repair::plan;
use ottla_storage::inspect::verify::verify_log;
use ottla_storage::{Fs, Log, OpenError};

use crate::manager::{start, tp};
use crate::support::{Opening, batch, small_config};

const DIR: &str = "/t-0";

type Files = BTreeMap<String, Vec<u8>>;

/// The batch at `offset`, which has one record.
fn batch_at(offset: i64) -> Vec<u8> {
    let mut batch = batch(&mut Random(offset as u64), 1, 100, offset);
    batch.header_mut().set_base_offset(Offset(offset));
    batch.to_bytes().to_vec()
}

fn batches(offsets: std::ops::Range<i64>) -> Vec<u8> {
    offsets.flat_map(batch_at).collect()
}

fn name(base: i64) -> String {
    format!("{base:020}.log")
}

fn kept_name(base: i64, position: usize) -> String {
    format!("{base:020}-at-{position}.log.removed")
}

fn disk(files: &Files) -> CrashFs {
    let disk = CrashFs::default();
    disk.create_dir(Path::new(DIR)).unwrap();
    for (name, bytes) in files {
        let file = disk.open(&Path::new(DIR).join(name), OpenMode::Truncate);
        let file = file.unwrap();
        write_all_at(&*file, &[bytes], 0).unwrap();
        file.sync_data().unwrap();
    }
    disk.sync_dir(Path::new("/")).unwrap();
    disk.sync_dir(Path::new(DIR)).unwrap();
    disk
}

/// The files with batches.
fn files(disk: &CrashFs) -> Files {
    let entries = disk.list(Path::new(DIR)).unwrap().into_iter();
    let names = entries.map(|entry| entry.name);
    let read = |name: String| {
        let bytes = read_small(disk, &Path::new(DIR).join(&name), 1 << 30);
        (name, bytes.unwrap().unwrap())
    };
    names.filter(|it| it.contains(".log")).map(read).collect()
}

fn open(fs: impl Fs + 'static, opening: Opening) -> Result<Log, OpenError> {
    let dir = Path::new(DIR);
    Log::open(
        Arc::new(fs),
        dir,
        None,
        small_config(),
        opening,
        Timestamp(0),
    )
    .map(|it| it.0)
}

/// The files after a recovery and a power cut.
fn recovered(before: &Files, opening: Opening) -> Files {
    let disk = disk(before);
    open(disk.clone(), opening).unwrap();
    files(&disk.crash(1, 0))
}

#[test]
fn a_torn_tail_is_not_kept() {
    let (valid, torn) = (batches(0..3), batch_at(3));
    for len in 0..torn.len() {
        // Apache Kafka may preallocate its segments.
        for zeros in [0, 100_000] {
            let bytes = [&valid, &torn[..len], &vec![0; zeros]].concat();
            let after = recovered(&[(name(0), bytes)].into(), Opening::UNKNOWN);
            if zeros == 0 || len + 17 < torn.len() {
                assert_eq!(after.len(), 1, "{len}, {zeros}");
                assert_eq!(after[&name(0)], valid);
            }
        }
    }
}

#[test]
fn everything_after_a_damaged_bit_is_kept() {
    for victim in [1, 3] {
        let (valid, rest) = (batches(0..victim), batches(victim..4));
        // No checksum covers offset and leader epoch, and the magic has its own test.
        for at in (8..12).chain(17..batch_at(victim).len()) {
            for bit in [0, 6] {
                let mut rest = rest.clone();
                rest[at] ^= 1 << bit;
                let before = [(name(0), [&valid[..], &rest].concat())].into();
                let after = [(name(0), valid.clone()), (kept_name(0, valid.len()), rest)];
                assert_eq!(recovered(&before, Opening::UNKNOWN), after.into(), "{at}");
            }
        }
    }
}

#[test]
fn an_incomplete_batch_below_the_recovery_point_is_kept() {
    let (valid, torn) = (batches(0..3), batch_at(3)[..80].to_vec());
    let before = [(name(0), [&valid[..], &torn].concat())].into();
    let flushed = Opening {
        recovery_point: Offset(4),
        ..Opening::UNKNOWN
    };
    let after = [(kept_name(0, valid.len()), torn), (name(0), valid)];
    assert_eq!(recovered(&before, flushed), after.into());
}

#[test]
fn segments_after_a_gap_are_kept_under_unused_names() {
    let before = [
        (name(0), batches(0..3)),
        (name(5), batches(5..7)),
        (kept_name(5, 0), b"earlier".to_vec()),
        (name(7), batches(7..9)),
        (name(9), Vec::new()),
    ];
    let after = [
        (name(0), batches(0..3)),
        (kept_name(5, 0), b"earlier".to_vec()),
        (format!("{:020}-at-0-2.log.removed", 5), batches(5..7)),
        (kept_name(7, 0), batches(7..9)),
    ];
    assert_eq!(recovered(&before.into(), Opening::UNKNOWN), after.into());
}

#[test]
fn a_log_that_ends_below_its_checkpointed_start_is_kept() {
    let before = [(name(0), batches(0..3)), (name(3), batches(3..5))].into();
    let start_at = |offset| {
        let opening = Opening {
            log_start_offset: Offset(offset),
            ..Opening::UNKNOWN
        };
        let disk = disk(&before);
        open(disk.clone(), opening).unwrap();
        files(&disk)
    };
    assert_eq!(start_at(5), [(name(3), batches(3..5))].into());
    let after = [
        (kept_name(0, 0), batches(0..3)),
        (kept_name(3, 0), batches(3..5)),
        (name(6), Vec::new()),
    ];
    assert_eq!(start_at(6), after.into());
}

#[test]
fn after_a_clean_stop_a_start_above_the_end_is_damage_and_changes_nothing() {
    let before: Files = [(name(0), batches(0..3))].into();
    let opening = Opening {
        clean: true,
        recovery_point: Offset(3),
        log_start_offset: Offset(4),
    };
    let disk = disk(&before);
    let error = open(disk.clone(), opening).err().unwrap().to_string();
    assert!(error.contains("starts at 4"), "{error}");
    assert_eq!(files(&disk), before);
}

/// Each change of the recovery fails in turn, and then the power.
#[test]
fn nothing_is_removed_before_it_is_kept() {
    let (valid, mut rest) = (batches(0..2), batches(2..5));
    rest[100] ^= 1;
    let before: Files = [
        (name(0), [&valid[..], &rest].concat()),
        (name(5), batches(5..7)),
    ]
    .into();
    let mut refusals = 0;
    for failing in 0.. {
        let disk = disk(&before);
        let full = FaultFs::new(
            Arc::new(disk.clone()),
            Fault::TornWrite(io::ErrorKind::StorageFull),
        );
        full.fail_at(failing, u64::MAX);
        let Err(error) = open(full, Opening::UNKNOWN) else {
            break;
        };
        assert!(error.may_pass(), "{error}");
        if error.to_string().contains("is left unchanged") {
            refusals += 1;
            let mut found = files(&disk);
            found.retain(|name, _| name.ends_with(".log"));
            assert_eq!(found, before);
        }
        for percent in [0, 50, 100] {
            let disk = disk.crash(failing, percent);
            let log = open(disk.clone(), Opening::UNKNOWN).unwrap();
            assert_eq!(log.log_end_offset(), Offset(2));
            let found = files(&disk);
            assert_eq!(found[&kept_name(0, valid.len())], rest);
            assert_eq!(found[&kept_name(5, 0)], batches(5..7));
            assert!(found.keys().all(|name| !name.ends_with(".tmp")));
        }
    }
    assert!(refusals >= 3, "{refusals}");
}

#[test]
fn a_batch_of_a_later_format_is_neither_recovered_nor_repaired() {
    let mut bytes = batches(0..4);
    bytes[batches(0..2).len() + 16] = 3;
    let before: Files = [(name(0), bytes), (name(4), batches(4..6))].into();
    for has_indexes in [false, true] {
        let mut all = before.clone();
        for suffix in ["index", "timeindex"].iter().filter(|_| has_indexes) {
            all.insert(format!("{:020}.{suffix}", 0), Vec::new());
        }
        let disk = disk(&all);
        let report = verify_log(&disk, Path::new(DIR), &Opening::UNKNOWN).unwrap();
        assert!(!report.is_sound());
        assert_eq!(plan(report.findings.iter(), &disk, None).unwrap(), []);
        for _ in 0..2 {
            let error = open(disk.clone(), Opening::UNKNOWN).err().unwrap();
            assert!(error.to_string().contains("magic above 2"), "{error}");
            assert_eq!(files(&disk), before);
        }
    }
}

#[test]
fn stale_bytes_in_place_of_the_magic_are_no_later_format() {
    let (valid, torn) = (batches(0..3), batch_at(3));
    for len in 8..=16 {
        for stale in [5, b'x', 0x7f, 0xff] {
            let tail = [&torn[..len], &vec![stale; torn.len() - len]].concat();
            let before = [(name(0), [&valid[..], &tail].concat())].into();
            let after = recovered(&before, Opening::UNKNOWN);
            assert_eq!(after[&name(0)], valid, "{len}, {stale}");
        }
    }
}

#[test]
fn a_later_format_is_known_by_its_magic_its_checksum_or_the_next_batch() {
    let later = |offset, magic, has_our_checksum: bool| {
        let mut bytes = batch_at(offset);
        bytes[16] = magic;
        bytes[17] ^= u8::from(!has_our_checksum);
        bytes
    };
    for tail in [
        later(3, 3, false),
        later(3, 99, true),
        [later(3, 99, false), later(4, 99, false)].concat(),
    ] {
        let before: Files = [(name(0), [batches(0..3), tail].concat())].into();
        let disk = disk(&before);
        assert!(open(disk.clone(), Opening::UNKNOWN).is_err());
        assert_eq!(files(&disk), before);
    }
}

#[test]
fn a_control_batch_of_an_unknown_type_is_copied_and_recovered() {
    let mut builder = BatchBuilder::new().control();
    builder.append(Timestamp(0), Some(&[0, 0, 0, 99]), Some(b"new"));
    let bytes = builder.build().unwrap().to_bytes().to_vec();
    let disk = disk(&Files::new());
    let mut log = open(disk.clone(), Opening::UNKNOWN).unwrap();
    let appended = log.append_as_follower(&bytes, LeaderEpoch(0), Timestamp(0));
    assert_eq!(appended.unwrap(), bytes.len());
    open(disk.clone(), Opening::UNKNOWN).unwrap();
    assert_eq!(files(&disk), [(name(0), bytes)].into());
}

#[test]
fn kept_files_move_with_their_log_and_only_our_temporary_files_are_deleted() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let dir = one.path().join("t-0");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join(name(0)), batches(0..2)).unwrap();
    fs::write(dir.join(name(5)), batches(5..7)).unwrap();
    fs::write(
        one.path().join("recovery-point-offset-checkpoint"),
        "0\n0\n",
    )
    .unwrap();
    let temporary = ["notes.tmp", "quorum-state.tmp", "partition.metadata.tmp"];
    for name in temporary {
        fs::write(dir.join(name), b"x").unwrap();
    }
    let (manager, _) = start(&[one.path(), two.path()]);
    let left = temporary.map(|name| dir.join(name).exists());
    assert_eq!(left, [true, false, false]);
    let log = manager.get(&tp("t", 0)).unwrap();
    manager.begin_move(&log, 1).unwrap();
    let future = manager.future_logs().remove(0);
    let moved = manager.move_log(&future, Timestamp(0), &|_| Ok(()), &|_| Ok(()));
    assert!(moved.unwrap());
    let kept = fs::read(two.path().join("t-0").join(kept_name(5, 0)));
    assert_eq!(kept.unwrap(), batches(5..7));
}
