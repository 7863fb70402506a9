//! Backups of a log manager with a metadata log, which stand for a broker.

mod speed;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::slice::from_ref;
use std::sync::Arc;
use std::time::Duration;

use ottla_protocol::ids::{
    BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, TopicPartition,
};
use ottla_protocol::record::BatchBuilder;
use ottla_protocol::testing::skip;
use tempfile::TempDir;
use uuid::Uuid;

use super::*;
use crate::cleaner::{CleanerLimits, LogCleaner, LogToClean};
use crate::fs::fault::{Fault, FaultFs};
use crate::inspect::verify::dir::verify_dir;
use crate::log_dir::log_manager::{Disposition, PartitionLog};
use crate::{AppendOrigin, Fs, Log, LogConfig, LogDir, LogManager, MetaProperties, Opening, OsFs};

const NOW: Timestamp = Timestamp(1);
const NAME: &str = "2026-12-22T22-50-00Z";

/// The logs of a broker.
pub(super) struct Logs {
    pub(super) fs: Arc<dyn Fs>,
    pub(super) manager: LogManager,
    metadata: Log,
    dir: PathBuf,
    /// Number of bytes that had to be recovered.
    recovered: u64,
}

impl Logs {
    /// Open the data directory at `dir`, which is formatted if it is new.
    pub(super) fn open(dir: &Path) -> Self {
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        let mut log_dir = LogDir::open(Arc::clone(&fs), dir).unwrap();
        if log_dir.meta().is_none() {
            let meta = MetaProperties {
                cluster_id: "c".to_owned(),
                node_id: BrokerId(1),
                directory_id: Some(Uuid::from_u128(500)),
            };
            log_dir.format(meta).unwrap();
        }
        let decide = |_: &TopicPartition, id| Disposition::Open(config(), id);
        let (manager, report) =
            LogManager::open(Arc::clone(&fs), vec![log_dir], &decide, 2, NOW).unwrap();
        assert!(report.failed.is_empty(), "{report:?}");
        let recovered = report.recovered.iter();
        let recovered = recovered
            .map(|(_, recovered)| recovered.bytes_scanned)
            .sum();
        let path = dir.join("__cluster_metadata-0");
        let id = Some(TopicId::METADATA);
        let (metadata, _) =
            Log::open(Arc::clone(&fs), &path, id, config(), Opening::UNKNOWN, NOW).unwrap();
        Self {
            fs,
            manager,
            metadata,
            dir: dir.to_owned(),
            recovered,
        }
    }

    /// The log of a partition of `t`, which is created if it does not exist.
    pub(super) fn log(&self, partition: i32) -> Arc<PartitionLog> {
        let id = Some(TopicId(Uuid::from_u128(1000)));
        self.manager
            .create(&tp(partition), id, config(), NOW)
            .unwrap()
    }

    /// Append records with `bytes` bytes each.
    pub(super) fn append(&self, partition: i32, count: usize, bytes: usize) {
        for _ in 0..count {
            append(&mut self.log(partition).lock(), bytes);
        }
    }

    pub(super) fn take(&self) -> (Staging, Image) {
        let metadata = MetadataLogFiles {
            dir: self.dir.join("__cluster_metadata-0"),
            reader: self.metadata.reader(),
        };
        Staging::take(&self.fs, &self.manager, &metadata, NOW, &|| Duration::ZERO).unwrap()
    }

    fn back_up(&self, to: &Path) -> (PathBuf, Stored) {
        let (_staging, image) = self.take();
        let destination = Destination::open(&self.fs, to, from_ref(&self.dir)).unwrap();
        destination.store(&image, NAME, &mut |_| {}).unwrap()
    }

    fn ends(&self) -> Vec<(String, Offset)> {
        let logs = self.manager.list();
        let ends = logs.iter().map(|log| {
            (
                log.topic_partition().to_string(),
                log.reader().log_end_offset(),
            )
        });
        let mut ends: Vec<_> = ends.collect();
        ends.sort();
        ends
    }

    fn close(mut self) {
        self.manager.close(1).unwrap();
        self.metadata.close().unwrap();
    }
}

fn config() -> LogConfig {
    LogConfig {
        segment_bytes: 1 << 20,
        ..LogConfig::default()
    }
}

fn tp(partition: i32) -> TopicPartition {
    TopicPartition {
        topic: "t".to_owned(),
        partition: PartitionIndex(partition),
    }
}

fn append(log: &mut Log, bytes: usize) {
    let mut batch = BatchBuilder::new();
    batch.append(Timestamp(100), None, Some(&vec![b'x'; bytes]));
    log.append(
        batch.build().unwrap(),
        LeaderEpoch(3),
        AppendOrigin::Client,
        NOW,
    )
    .unwrap();
}

/// All files below `dir` with their content.
fn content(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => found.extend(content(&path)),
            false => drop(found.insert(path.clone(), fs::read(&path).unwrap())),
        }
    }
    found
}

/// A data directory and one for backups.
fn home() -> (TempDir, PathBuf, PathBuf) {
    let home = tempfile::tempdir().unwrap();
    let (data, backups) = (home.path().join("data"), home.path().join("backups"));
    fs::create_dir(&backups).unwrap();
    (home, data, backups)
}

#[test]
fn a_backup_has_the_records_of_one_moment_and_needs_no_recovery() {
    let (_home, data, backups) = home();
    let mut logs = Logs::open(&data);
    append(&mut logs.metadata, 10);
    logs.append(0, 30, 100_000);
    logs.append(1, 5, 10);
    drop(logs.log(2));
    let (staging, image) = logs.take();
    let expected = logs.ends();
    // Later records are left out, also those of new segments and partitions.
    append(&mut logs.metadata, 10);
    logs.append(0, 30, 100_000);
    logs.append(1, 5, 10);
    logs.append(3, 5, 10);
    let destination = Destination::open(&logs.fs, &backups, &[]).unwrap();
    let (path, _) = destination.store(&image, NAME, &mut |_| {}).unwrap();
    drop(staging);
    assert_eq!(path, backups.join(NAME));
    let report = verify_dir(&OsFs, &path, 1).unwrap();
    assert_eq!(report.all_findings().count(), 0, "{report:?}");

    let restored = Logs::open(&path);
    assert_eq!(restored.recovered, 0);
    assert_eq!(restored.ends(), expected);
    assert_eq!(restored.metadata.log_end_offset(), Offset(1));
    assert_eq!(restored.log(0).lock().epochs(), logs.log(0).lock().epochs());
    restored.close();
    let left = fs::read_dir(&data)
        .unwrap()
        .map(|entry| entry.unwrap().file_name());
    let left: Vec<_> = left
        .filter(|name| name.to_string_lossy().contains("delete"))
        .collect();
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn a_broker_on_a_backup_changes_neither_the_data_directory_nor_other_backups() {
    let (_home, data, backups) = home();
    let mut logs = Logs::open(&data);
    append(&mut logs.metadata, 10);
    logs.append(0, 30, 100_000);
    logs.append(1, 5, 10);
    let (first, _) = logs.back_up(&backups);
    let (second, stored) = logs.back_up(&backups);
    assert_eq!(second, backups.join(format!("{NAME}-2")));
    assert!(stored.copied_bytes < 1000, "{stored:?}");
    logs.close();
    let before = (content(&data), content(&second));
    for _ in 0..2 {
        let mut restored = Logs::open(&first);
        append(&mut restored.metadata, 10);
        restored.append(0, 30, 100_000);
        restored.append(1, 5, 10);
        restored.log(0).lock().delete_before(Offset(20)).unwrap();
        restored.manager.checkpoint().unwrap();
        restored.close();
    }
    assert!(before == (content(&data), content(&second)));
    // The other way round.
    let before = content(&second);
    let logs = Logs::open(&data);
    logs.append(0, 30, 100_000);
    logs.append(1, 5, 10);
    logs.close();
    assert!(before == content(&second));
}

#[test]
fn a_restored_log_goes_on_in_the_segment_that_was_active() {
    let (home, data, backups) = home();
    let logs = Logs::open(&data);
    logs.append(0, 15, 100_000);
    logs.append(1, 5, 10);
    logs.append(2, 5, 10);
    logs.log(2).lock().roll(NOW).unwrap();
    drop(logs.log(3));
    let (path, _) = logs.back_up(&backups);
    let before = content(&path);
    let backup = Backup::at(&OsFs, &path).unwrap().unwrap();
    let to = DataDirs {
        dirs: vec![home.path().join("restored")],
        of_metadata: 0,
        separate: None,
    };
    replace(&OsFs, &backup, &to, "1", &mut |_| {}).unwrap();
    let restored = Logs::open(&to.dirs[0]);
    for partition in 0..4 {
        let [original, copy] = [&logs, &restored].map(|logs| {
            logs.append(partition, 2, 10);
            logs.log(partition).reader().segment_starts(None).unwrap()
        });
        assert_eq!(copy, original, "partition {partition}");
    }
    assert_eq!(restored.ends(), logs.ends());
    restored.close();
    assert!(before == content(&path));
}

#[test]
fn recovery_after_a_kill_does_not_change_backups() {
    let (_home, data, backups) = home();
    let logs = Logs::open(&data);
    logs.append(0, 30, 100_000);
    let (path, _) = logs.back_up(&backups);
    let before = content(&path);
    logs.append(0, 30, 100_000);
    drop(logs);
    let logs = Logs::open(&data);
    assert!(
        logs.recovered > 3_000_000 && logs.recovered < 4_500_000,
        "{}",
        logs.recovered
    );
    assert!(before == content(&path));
}

#[test]
fn a_log_that_has_lost_its_last_segment_does_not_change_backups() {
    let (_home, data, backups) = home();
    let logs = Logs::open(&data);
    logs.append(0, 3, 400_000);
    let (path, _) = logs.back_up(&backups);
    let before = content(&path);
    logs.close();
    fs::remove_file(data.join("t-0/00000000000000000002.log")).unwrap();
    let logs = Logs::open(&data);
    logs.append(0, 1, 10);
    assert_eq!(logs.ends()[0].1, Offset(3));
    logs.close();
    assert!(before == content(&path));
}

/// A compacted log with four closed segments of two records and an active one of one, each split after its first record.
fn split_and_compacted(logs: &Logs) -> (Arc<PartitionLog>, LogCleaner, LogToClean) {
    let log = logs.log(0);
    log.lock().set_config(LogConfig {
        compact: true,
        ..config()
    });
    for key in 0..9 {
        let mut batch = BatchBuilder::new();
        batch.append(Timestamp(100), Some(&[key]), Some(&vec![0; 300_000]));
        let mut log = log.lock();
        (log.append(
            batch.build().unwrap(),
            LeaderEpoch(3),
            AppendOrigin::Client,
            NOW,
        ))
        .unwrap();
        (if key % 2 == 0 {
            log.split(NOW)
        } else {
            log.roll(NOW)
        })
        .unwrap();
    }
    let cleaner = LogCleaner::new(&logs.manager);
    let target = cleaner
        .next([(Arc::clone(&log), Offset(9))].into_iter(), NOW)
        .unwrap();
    (log, cleaner, target)
}

#[test]
fn compaction_takes_the_parts_of_a_split_segment_together_and_keeps_the_others_listed() {
    let (_home, data, _) = home();
    let logs = Logs::open(&data);
    let (log, cleaner, target) = split_and_compacted(&logs);
    log.save_segment_list().unwrap();
    let is_listed = |_| {
        fs::read_to_string(data.join("t-0/ottla.segments"))
            .is_ok_and(|list| list.contains("\n8 9 "))
    };
    let limits = CleanerLimits {
        map_bytes: 1 << 20,
        map_load_factor: 0.9,
        io_buffer_bytes: 1 << 20,
        max_content: 1 << 20,
    };
    let cleaned = cleaner.clean(&logs.manager, &target, &limits, NOW, &is_listed);
    assert_eq!(cleaned.unwrap().upto, Offset(8));
    let list = fs::read_to_string(data.join("t-0/ottla.segments")).unwrap();
    assert!(list.contains("\ncompacted 8\n"), "{list}");
    let segments = log.lock().segment_metas().unwrap();
    assert_eq!(
        Vec::from_iter(segments.iter().map(|it| it.base_offset.0)),
        [0, 2, 4, 6, 8, 9]
    );
}

#[test]
fn a_truncation_does_not_change_backups() {
    let (_home, data, backups) = home();
    let logs = Logs::open(&data);
    logs.append(0, 30, 100_000);
    let (path, _) = logs.back_up(&backups);
    let before = content(&path);
    // Into the first segment, which the backup shares.
    let log = logs.manager.get(&tp(0)).unwrap();
    logs.manager.truncate_to(&log, Offset(5), NOW).unwrap();
    logs.append(0, 20, 100_000);
    logs.close();
    assert!(before == content(&path));
    let logs = Logs::open(&data);
    assert_eq!(logs.ends()[0].1, Offset(25));
}

#[test]
fn a_repeat_on_another_file_system_copies_only_what_is_new() {
    let (_home, data, _) = home();
    let device = |path: &Path| fs::metadata(path).unwrap().dev();
    let is_elsewhere = |dir: &TempDir| device(dir.path()) != device(data.parent().unwrap());
    let Some(backups) = tempfile::tempdir_in("/dev/shm").ok().filter(is_elsewhere) else {
        return skip("/dev/shm on another file system than the temporary directory");
    };
    let logs = Logs::open(&data);
    logs.append(0, 30, 100_000);
    logs.append(1, 5, 1000);
    let (_, first) = logs.back_up(backups.path());
    assert!(first.copied_bytes > 3_000_000, "{first:?}");
    logs.append(1, 1, 1000);
    let (path, second) = logs.back_up(backups.path());
    // The last segment of the changed log, and a few small files.
    assert!((6000..8000).contains(&second.copied_bytes), "{second:?}");
    assert!(second.linked_bytes >= 3_000_000, "{second:?}");
    let ends = logs.ends();
    logs.close();
    let restored = Logs::open(&path);
    assert_eq!(restored.ends(), ends);
    restored.close();
}

#[test]
fn a_stopped_broker_is_backed_up_if_it_was_closed_cleanly() {
    let (_home, data, backups) = home();
    let logs = Logs::open(&data);
    logs.append(0, 30, 100_000);
    logs.append(1, 5, 1000);
    let ends = logs.ends();
    let open = || vec![LogDir::open(Arc::new(OsFs), &data).unwrap()];
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    drop(logs);
    let error = stopped::image(&fs, &open(), &data).unwrap_err().to_string();
    assert!(error.contains("was not closed cleanly"), "{error}");
    let decide = |_: &TopicPartition, id| Disposition::Open(config(), id);
    let (manager, _) = LogManager::open(Arc::clone(&fs), open(), &decide, 2, NOW).unwrap();
    manager.close(1).unwrap();
    drop(manager);

    let dirs = open();
    let image = stopped::image(&fs, &dirs, &data).unwrap();
    let destination = Destination::open(&fs, &backups, from_ref(&data)).unwrap();
    let (path, _) = destination.store(&image, NAME, &mut |_| {}).unwrap();
    let restored = Logs::open(&path);
    assert_eq!(restored.ends(), ends);
    restored.close();
}

#[test]
fn a_failed_or_interrupted_backup_leaves_nothing() {
    let (_home, data, backups) = home();
    let logs = Logs::open(&data);
    logs.append(0, 5, 1000);
    let (_staging, image) = logs.take();
    fs::create_dir_all(backups.join(".unfinished/t-0")).unwrap();
    let full = FaultFs::new(Arc::new(OsFs), Fault::Error(io::ErrorKind::StorageFull));
    let fs: Arc<dyn Fs> = Arc::new(full.clone());
    let destination = Destination::open(&fs, &backups, &[]).unwrap();
    assert!(!backups.join(".unfinished").exists());
    let mut at = 0;
    loop {
        full.fail_at(at, 1);
        let stored = destination.store(&image, NAME, &mut |_| {});
        full.heal();
        let names = || {
            fs::read_dir(&backups)
                .unwrap()
                .map(|entry| entry.unwrap().file_name())
        };
        match stored {
            Ok(_) => break,
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::StorageFull, "{error}"),
        }
        assert_eq!(names().collect::<Vec<_>>(), [".lock"], "failure {at}");
        at += 1;
    }
    assert!(at > 10, "{at}");
}

#[test]
fn unsuitable_destinations_are_explained() {
    let (home, data, backups) = home();
    drop(Logs::open(&data));
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    let open = |dir: &Path| Destination::open(&fs, dir, from_ref(&data));
    let reason = |dir: &Path| open(dir).map(drop).unwrap_err().to_string();
    assert!(
        reason(&home.path().join("none")).ends_with("does not exist: create it, or mount its disk")
    );
    assert!(reason(&data.join("meta.properties")).ends_with("is not a directory"));
    let inside = data.join("__cluster_metadata-0");
    assert!(
        reason(&inside).contains("is in the data directory"),
        "{}",
        reason(&inside)
    );
    std::os::unix::fs::symlink(&data, home.path().join("link")).unwrap();
    assert!(reason(&home.path().join("link")).contains("is in the data directory"));
    let _held = open(&backups).unwrap();
    let busy = reason(&backups);
    assert!(
        busy.starts_with("another backup to") && busy.contains("in process"),
        "{busy}"
    );
}

#[test]
fn an_image_survives_its_json() {
    let (_home, data, _) = home();
    let logs = Logs::open(&data);
    logs.append(0, 5, 1000);
    let (_staging, image) = logs.take();
    assert_eq!(image.partitions(), 1);
    assert_eq!(Image::from_json(&image.to_json()), Some(image));
    assert_eq!(Image::from_json(&json!({"error": "no"})), None);
}

#[test]
fn appends_are_held_for_a_limited_time() {
    let (_home, data, _) = home();
    let logs = Logs::open(&data);
    let list = [logs.log(0), logs.log(1)];
    let limit = Duration::from_millis(5);
    let ticks = std::cell::Cell::new(0);
    let clock = || {
        ticks.set(ticks.get() + 1);
        Duration::from_millis(ticks.get())
    };
    let hold = |list: &[Arc<PartitionLog>]| logs.manager.while_held(list, limit, &clock, || ());
    assert!(hold(&list).is_some());
    assert!(hold(&list[..1]).is_none(), "a log is missing");
    std::thread::scope(|scope| {
        let busy = list[1].lock();
        scope
            .spawn(|| assert!(list[0].lock().failure().is_none()))
            .join()
            .unwrap();
        assert!(hold(&list).is_none(), "a log is busy");
        drop(busy);
    });
    assert!(hold(&list).is_some());
}

fn is_restored(dir: &Path) -> bool {
    let dirs = [LogDir::open(Arc::new(OsFs), dir).unwrap()];
    restored::recognize(&OsFs, &dirs).unwrap()
}

#[test]
fn a_backup_is_recognized_until_its_restore_is_complete() {
    for is_marked in [true, false] {
        let (home, data, backups) = home();
        let mut logs = Logs::open(&data);
        append(&mut logs.metadata, 10);
        logs.append(0, 5, 10);
        drop(logs.log(1));
        let (backup, _) = logs.back_up(&backups);
        drop(logs);
        assert!(!is_restored(&data), "a killed broker");
        if !is_marked {
            fs::remove_file(backup.join(restored::FILE_NAME)).unwrap();
        }
        assert!(is_restored(&backup));
        // A start is interrupted after it has written metadata.
        append(&mut Logs::open(&backup).metadata, 10);
        assert!(is_restored(&backup));

        // A broker has run on the backup itself, which is restored later.
        restored::complete(&OsFs, &backup).unwrap();
        assert!(!is_restored(&backup));
        let copy = home.path().join("copy");
        fs::rename(&backup, &copy).unwrap();
        assert!(is_restored(&copy));
        restored::complete(&OsFs, &copy).unwrap();
        fs::rename(&copy, home.path().join("moved")).unwrap();
        assert!(!is_restored(&home.path().join("moved")));
    }
}

#[test]
fn a_backup_has_those_of_our_own_files_that_the_table_names() {
    use crate::own_files::{self, Place};
    let home = TempDir::new().unwrap();
    let logs = Logs::open(&home.path().join("data"));
    logs.append(0, 3, 100);
    let paths = own_files::ALL.iter().filter_map(|file| {
        let dir = match file.place {
            _ if file.backup == own_files::Backup::StaysBehind => return None,
            Place::DataDir => "",
            Place::Log => "t-0",
            Place::MetadataLog | Place::TrashNote => return None,
        };
        Some((
            Path::new(dir).join(file.name.replace('*', "1")),
            file.backup,
        ))
    });
    for (path, _) in paths.clone() {
        fs::write(logs.dir.join(path), "").unwrap();
    }
    let backups = TempDir::new().unwrap();
    let (backup, _) = logs.back_up(backups.path());
    for (path, treatment) in paths {
        let is_copied = treatment == own_files::Backup::Copied;
        assert_eq!(backup.join(&path).exists(), is_copied, "{path:?}");
    }
}
