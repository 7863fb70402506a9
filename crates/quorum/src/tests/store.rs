//! The files of a voter under power cuts, full disks and damage.

use std::io;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::BrokerId;
use ottla_storage::Fs;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::fs::{OpenMode, read_small, write_all_at, write_atomically};
use ottla_storage::lock::lock;

use super::{DIR, companion, entry, group, log_id, member};
use crate::codec::checksum;
use crate::limits::BATCH_LEN;
use crate::raft_types::{Companion, Entry, LogId, Vote};
use crate::store::{DIR_NAME, IDENTITY, Identity, LOG, SNAPSHOT, Store, StoreError, VOTE};

const FILES: [&str; 4] = [IDENTITY, VOTE, LOG, SNAPSHOT];

#[derive(Clone, Debug, PartialEq)]
struct Content {
    identity: Identity,
    vote: Option<Vote>,
    snapshot: Option<Companion>,
    purged: Option<LogId>,
    entries: Vec<Entry>,
}

fn content(store: &Store) -> Content {
    Content {
        identity: store.identity().clone(),
        vote: store.vote(),
        snapshot: store.snapshot().cloned(),
        purged: store.log.purged(),
        entries: store.log.entries(0..u64::MAX, usize::MAX).unwrap(),
    }
}

fn create(fs: impl Fs + 'static) -> Store {
    Store::create(Arc::new(fs), Path::new(DIR), member(1, 0)).unwrap()
}

fn open(fs: &CrashFs) -> Result<Store, StoreError> {
    Store::open(Arc::new(fs.clone()), Path::new(DIR), BrokerId(1))
}

fn path(name: &str) -> PathBuf {
    Path::new(DIR).join(DIR_NAME).join(name)
}

fn read(fs: &CrashFs, name: &str) -> Option<Vec<u8>> {
    read_small(fs, &path(name), usize::MAX).unwrap()
}

type Operation = fn(&mut Store) -> io::Result<()>;

/// The life of a member. Each operation is atomic.
const LIFE: [Operation; 13] = [
    |it| it.found(group("c", 1), companion(0, 0)),
    |it| it.save_vote(Vote::new(1, member(1, 0))),
    |it| it.log.append(&[entry(1, 1, 10)]),
    |it| (it.log).append(&[entry(1, 2, 700), entry(1, 3, 0), entry(1, 4, 900)]),
    |it| it.save_was_voter(),
    |it| it.save_vote(Vote::new_committed(2, member(2, 0))),
    |it| it.log.truncate(3),
    |it| it.log.append(&[entry(2, 3, 600), entry(2, 4, 30)]),
    |it| it.save_snapshot(companion(2, 3)),
    |it| it.log.purge(log_id(1, 2)),
    |it| it.log.append(&[entry(4, 5, 1500)]),
    // A snapshot from a leader that has other entries.
    |it| {
        it.save_snapshot(companion(3, 9))?;
        it.log.purge(log_id(3, 9))
    },
    |it| it.log.append(&[entry(5, 10, 5)]),
];

/// Collects the disk after a kill, and after various power cuts, before each change.
fn record_crashes(fs: &CrashFs) -> Arc<Mutex<Vec<CrashFs>>> {
    let images = Arc::new(Mutex::new(Vec::new()));
    let taken = Arc::clone(&images);
    fs.observe(Box::new(move |fs| {
        let mut taken = lock(&taken);
        taken.extend([fs.kill(), fs.crash(0, 0)]);
        taken.extend((0..8).map(|seed| fs.crash(seed, 50)));
    }));
    images
}

/// The disk has one of the `allowed` contents, keeps it through a power cut after the start, and can be written.
fn check(image: &CrashFs, allowed: &[&Content]) {
    let mut store = open(image).unwrap();
    let found = content(&store);
    assert!(allowed.contains(&&found), "{found:?}\n{allowed:?}");
    assert_eq!(content(&open(&image.crash(0, 0)).unwrap()), found);
    let next = store.log.last_id().map_or(0, |last| last.index + 1);
    store.log.append(&[entry(9, next, 40)]).unwrap();
    assert_eq!(content(&open(&image.crash(0, 0)).unwrap()), content(&store));
}

#[test]
fn a_power_cut_at_any_step_leaves_the_state_before_or_after_the_operation() {
    let fs = CrashFs::default();
    let mut store = create(fs.clone());
    let images = record_crashes(&fs);
    for operation in LIFE {
        let before = content(&store);
        operation(&mut store).unwrap();
        let after = content(&store);
        assert_ne!(before, after);
        check(&fs.crash(0, 0), &[&after]);
        for image in std::mem::take(&mut *lock(&images)) {
            check(&image, &[&before, &after]);
        }
    }
}

#[test]
fn a_power_cut_at_any_step_of_the_creation_or_of_a_repair_does_no_harm() {
    let fs = CrashFs::default();
    let images = record_crashes(&fs);
    let mut store = open(&fs).unwrap();
    assert_eq!(content(&open(&fs.crash(0, 0)).unwrap()), content(&store));
    for image in std::mem::take(&mut *lock(&images)) {
        let created = content(&open(&image).unwrap());
        assert_eq!((created.vote, created.entries.len()), (None, 0));
        check(&image, &[&created]);
    }
    LIFE[..11].iter().for_each(|it| it(&mut store).unwrap());
    store.save_snapshot(companion(3, 9)).unwrap();
    let torn = fs.kill();
    let log = torn.open(&path(LOG), OpenMode::Write).unwrap();
    write_all_at(&*log, &[&[1; 700]], log.len().unwrap()).unwrap();
    let images = record_crashes(&torn);
    let repaired = content(&open(&torn).unwrap());
    assert_eq!(repaired.purged, Some(log_id(3, 9)));
    for image in std::mem::take(&mut *lock(&images)) {
        check(&image, &[&repaired]);
    }
}

#[test]
fn a_full_disk_at_any_step_is_an_error_that_leaves_the_state_before_or_after() {
    for step in 0.. {
        let fs = CrashFs::default();
        let full = Fault::TornWrite(ErrorKind::StorageFull);
        let faults = FaultFs::new(Arc::new(fs.clone()), full);
        let (mut store, mut model) = (create(faults.clone()), create(CrashFs::default()));
        faults.fail_at(step, u64::MAX);
        let has_failed = LIFE.iter().any(|operation| {
            let before = content(&model);
            operation(&mut model).unwrap();
            let Err(error) = operation(&mut store) else {
                return false;
            };
            assert_eq!(error.kind(), ErrorKind::StorageFull);
            check(&fs.kill(), &[&before, &content(&model)]);
            true
        });
        if !has_failed {
            assert!(step > 40, "{step}");
            break;
        }
    }
}

fn lived() -> CrashFs {
    let fs = CrashFs::default();
    let mut store = create(fs.clone());
    LIFE[..10].iter().for_each(|it| it(&mut store).unwrap());
    store.log.append(&[entry(2, 5, 0)]).unwrap();
    fs
}

/// The store is refused because of this file, and stays as it is. Returns the reason.
fn refusal(fs: &CrashFs, name: &str) -> String {
    let before = FILES.map(|name| read(fs, name));
    let Err(StoreError::Unusable {
        path: found,
        reason,
    }) = open(fs)
    else {
        panic!("{name} is not refused");
    };
    assert_eq!(found, path(name));
    assert_eq!(FILES.map(|name| read(fs, name)), before);
    reason
}

#[test]
fn damage_to_any_byte_but_those_of_the_last_write_is_refused() {
    let fs = lived();
    let last_write = {
        let longer = fs.kill();
        (open(&longer).unwrap().log.append(&[entry(2, 6, 0)])).unwrap();
        read(&longer, LOG).unwrap().len() - read(&fs, LOG).unwrap().len()
    };
    for name in FILES {
        let bytes = read(&fs, name).unwrap();
        let file = fs.open(&path(name), OpenMode::Write).unwrap();
        let end = bytes.len() - if name == LOG { last_write } else { 0 };
        for (position, byte) in (0..).zip(&bytes[..end]) {
            write_all_at(&*file, &[&[byte ^ 4]], position).unwrap();
            refusal(&fs, name);
            write_all_at(&*file, &[&[*byte]], position).unwrap();
        }
    }
}

#[test]
fn a_file_that_is_missing_of_another_member_or_of_a_later_version_is_refused() {
    let other = CrashFs::default();
    let mut store = Store::create(Arc::new(other.clone()), Path::new(DIR), member(1, 1)).unwrap();
    LIFE[0](&mut store).unwrap();
    for name in FILES {
        let fs = lived();
        fs.remove_file(&path(name)).unwrap();
        assert!(refusal(&fs, name).contains("missing"));
    }
    for name in [VOTE, LOG, SNAPSHOT] {
        let fs = lived();
        write_atomically(&fs, &path(name), &read(&other, name).unwrap()).unwrap();
        assert!(refusal(&fs, name).contains("another member"));
    }
    let fs = lived();
    let later = [&[2, 3][..], &checksum(&[2, 3]).to_be_bytes()].concat();
    write_atomically(&fs, &path(IDENTITY), &later).unwrap();
    assert!(refusal(&fs, IDENTITY).contains("format version 2"));
}

#[test]
fn the_format_of_the_files_is_fixed() {
    let fs = lived();
    // A later release has to read these. A change of this needs a new version, and a decoder for the old one.
    let all = FILES.map(|name| read(&fs, name).unwrap()).concat();
    assert_eq!((all.len(), checksum(&all)), (1205, 2978897161));
}

#[test]
fn an_entry_that_is_damaged_after_the_start_is_not_returned() {
    let fs = lived();
    let store = open(&fs).unwrap();
    let log = fs.open(&path(LOG), OpenMode::Write).unwrap();
    write_all_at(&*log, &[b"x"], 400).unwrap();
    let error = store.log.entries(3..4, usize::MAX).unwrap_err();
    assert!(error.to_string().ends_with("the checksum is wrong"));
}

#[test]
fn entries_are_written_read_and_kept_by_their_size() {
    let fs = CrashFs::default();
    let mut store = create(fs.clone());
    LIFE[0](&mut store).unwrap();
    let lens = [100, BATCH_LEN + 1, 100, 100];
    let entries: Vec<_> = (1..).zip(lens).map(|(at, len)| entry(1, at, len)).collect();
    store.log.append(&entries).unwrap();
    let error = store.log.append(&[entry(1, 6, 0)]).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput);
    let log = open(&fs).unwrap().log;
    assert_eq!(log.entries(1..9, BATCH_LEN).unwrap(), entries[..1]);
    assert_eq!(log.entries(2..9, BATCH_LEN).unwrap(), entries[1..2]);
    assert_eq!(log.entries(3..9, BATCH_LEN).unwrap(), entries[2..]);
    assert_eq!(log.purge_point(4, 1000), Some(2));
    assert_eq!(log.purge_point(4, 200), Some(3));
    assert_eq!(log.purge_point(1, 1000), None);
}
