//! Partitions on several disks, of which some are missing or replaced at the next start.

use std::path::PathBuf;

use ottla_metadata::image::MetadataProvenance;
use ottla_metadata::record::{
    DIRECTORY_LOST, DIRECTORY_MIGRATING, DIRECTORY_UNASSIGNED, FeatureLevelRecord,
    METADATA_VERSION_FEATURE, MetadataVersion, PartitionChangeRecord,
};
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_storage::AppendOrigin;
use ottla_storage::meta_properties::MetaProperties;

use super::*;
use crate::testing::batch;

const TOPIC: TopicId = TopicId(Uuid::from_u128(100));
/// Id of the first data directory; the others follow.
const FIRST: u128 = 900;

/// A broker with several data directories, and topic `t` with one partition.
struct Site {
    disk: CrashFs,
    image: MetadataImage,
}

impl Site {
    /// The metadata name `directory` for the partition.
    fn new(directory: Uuid) -> Self {
        let version = FeatureLevelRecord {
            name: METADATA_VERSION_FEATURE.to_owned(),
            feature_level: MetadataVersion::MAXIMUM.0,
        };
        let records = [vec![version.into()], topic("t", TOPIC.0.as_u128()).into()].concat();
        let site = Self {
            disk: CrashFs::default(),
            image: delta(&MetadataImage::default(), &records).image().clone(),
        };
        site.with_directory(directory)
    }

    fn with_directory(mut self, directory: Uuid) -> Self {
        let change = PartitionChangeRecord {
            topic_id: TOPIC,
            partition_id: PartitionIndex(0),
            directories: Some(vec![directory]),
            ..Default::default()
        };
        self.image = delta(&self.image, &[change.into()]).image().clone();
        self
    }

    /// Start with the data directories of these numbers. `lost` are missing.
    fn start(&self, dirs: &[u128], lost: usize) -> PartitionManager {
        let fs: Arc<dyn Fs> = Arc::new(self.disk.clone());
        let opened = dirs.iter().map(|number| {
            let mut dir = LogDir::open(Arc::clone(&fs), &path(*number)).unwrap();
            if dir.meta().is_none() {
                let meta = MetaProperties {
                    cluster_id: "c".to_owned(),
                    node_id: BrokerId(1),
                    directory_id: Some(Uuid::from_u128(FIRST + number)),
                };
                dir.format(meta).unwrap();
            }
            dir
        });
        let lost = (0..lost).map(|number| PathBuf::from(format!("/lost-{number}")));
        let config = Arc::new(BrokerConfig::default());
        let clock = Arc::new(ManualClock::new(Timestamp(0)));
        let telemetry = Arc::new(Telemetry::new(&config, clock.clone()));
        let manager = PartitionManager::open(
            config,
            clock,
            telemetry,
            Arc::clone(&fs),
            opened.collect(),
            lost.collect(),
            &self.image,
        );
        let manager = manager.unwrap();
        manager.load();
        manager
    }

    /// Start a move to `to`, and stop the broker when the controller knows the new directory.
    fn interrupt_move(&self, from: u128, to: u128) {
        let manager = self.start(&[from, to], 0);
        append(&manager);
        let id = manager.topic("t").unwrap();
        let id = id.partitions().next().unwrap().id.clone();
        manager.begin_move(&id, &path(to)).unwrap();
        let assign = |replica: ReplicaDirectory| match replica.directory.as_u128() - FIRST {
            dir if dir == to => Err(io::ErrorKind::Interrupted.into()),
            _ => Ok(()),
        };
        manager.move_logs(&|_, _| Ok(()), &assign);
        assert_eq!(manager.logs().future_logs().len(), 1);
    }
}

fn path(number: u128) -> PathBuf {
    PathBuf::from(format!("/disk-{number}"))
}

fn directory(number: u128) -> Uuid {
    Uuid::from_u128(FIRST + number)
}

fn append(manager: &PartitionManager) {
    let topic = manager.topic("t").unwrap();
    let partition = topic.partitions().next().unwrap();
    let mut log = partition.log().lock();
    log.append(batch(), LeaderEpoch(0), AppendOrigin::Client, Timestamp(0))
        .unwrap();
}

/// The log end offset, or why the partition is offline.
fn end(manager: &PartitionManager) -> Result<Offset, String> {
    let topic = manager.topic("t").unwrap();
    match topic.partitions().next() {
        Some(partition) => Ok(partition.log().reader().log_end_offset()),
        None => Err(manager.offline_summary().unwrap()),
    }
}

/// The directories that the broker reports for the partition.
fn reported(manager: &PartitionManager, image: &MetadataImage) -> Vec<Uuid> {
    let misplaced = manager.misplaced_replicas(image).into_iter();
    misplaced.map(|replica| replica.directory).collect()
}

#[test]
fn records_that_a_killed_broker_had_not_flushed_are_on_disk_before_they_are_served() {
    let mut site = Site::new(directory(1));
    append(&site.start(&[1], 0));
    site.disk = site.disk.kill();
    assert_eq!(end(&site.start(&[1], 0)), Ok(Offset(1)));
    site.disk = site.disk.crash(0, 0);
    assert_eq!(end(&site.start(&[1], 0)), Ok(Offset(1)));
}

#[test]
fn the_checkpoint_of_a_deleted_topic_is_no_loss_for_a_new_one_of_that_name() {
    let mut site = Site::new(directory(1));
    let manager = site.start(&[1], 0);
    append(&manager);
    manager.logs().checkpoint().unwrap();
    site.disk = site.disk.kill();
    let deleted = format!("t-0.{}-delete", Uuid::from_u128(7).simple());
    let renamed = (site.disk).rename(&path(1).join("t-0"), &path(1).join(deleted));
    renamed.unwrap();
    assert!(!site.start(&[1], 0).logs().may_have_lost_records());
}

#[test]
fn a_deleted_log_is_never_missing_whenever_the_power_fails() {
    let site = Site::new(directory(1));
    let manager = site.start(&[1], 0);
    append(&manager);
    manager.logs().checkpoint().unwrap();
    let (image, logs) = (site.image.clone(), manager.logs());
    let check = move |disk: &CrashFs| {
        let (disk, image) = (disk.crash(0, 50), image.clone());
        let after = Site { disk, image }.start(&[1], 0);
        assert!(!after.logs().may_have_lost_records());
    };
    site.disk.observe(Box::new(check.clone()));
    let id = logs.list()[0].topic_partition().clone();
    logs.delete(&id, Timestamp(0)).unwrap();
    logs.housekeeping(Timestamp(i64::MAX)).unwrap();
    site.disk.observe(Box::new(|_| {}));
    site.disk.sync_dir(&path(1)).unwrap();
    let left = site.disk.list(&path(1)).unwrap();
    assert!(left.iter().all(|entry| !entry.name.starts_with("t-0")));
    check(&site.disk);
}

#[test]
fn only_a_missing_disk_can_be_given_up_and_not_one_that_has_failed() {
    // The controller may not have heard where the log is, or may have been told that it is lost.
    for named in [directory(1), DIRECTORY_UNASSIGNED, DIRECTORY_LOST] {
        let site = Site::new(named);
        append(&site.start(&[1, 2], 0));
        let failed = site.start(&[2], 1);
        failed.give_up_missing_dirs();
        assert!(end(&failed).unwrap_err().contains("has failed"));
        drop(failed);
        for _ in 0..2 {
            assert!(
                end(&site.start(&[3, 2], 0))
                    .unwrap_err()
                    .contains("missing")
            );
        }
        assert_eq!(end(&site.start(&[1, 2], 0)), Ok(Offset(1)));
        let manager = site.start(&[2], 0);
        manager.give_up_missing_dirs();
        assert_eq!(end(&manager), Ok(Offset(0)));
    }
}

#[test]
fn many_recovered_logs_share_one_sync_unless_they_are_on_another_file_system() {
    let mut site = Site::new(directory(1));
    let records = Vec::from_iter((0..100).flat_map(|it| topic(&format!("u{it}"), 200 + it)));
    site.image = delta(&site.image, &records).image().clone();
    let logs = |manager: &PartitionManager| -> Vec<_> {
        let of = |it| {
            manager
                .topic(&format!("u{it}"))
                .unwrap()
                .partitions()
                .next()
                .unwrap()
                .log()
                .clone()
        };
        (0..100).map(of).collect()
    };
    for log in logs(&site.start(&[1], 0)) {
        log.lock()
            .append(batch(), LeaderEpoch(0), AppendOrigin::Client, Timestamp(0))
            .unwrap();
    }
    site.disk = site.disk.kill();
    (0..100)
        .step_by(10)
        .for_each(|it| site.disk.mount(&path(1).join(format!("u{it}-0"))));
    let recovered = logs(&site.start(&[1], 0));
    let flushed = recovered
        .iter()
        .filter(|log| log.lock().recovery_point() > Offset(0));
    assert!(flushed.count() < 50);
    site.disk = site.disk.crash(0, 0);
    for log in logs(&site.start(&[1], 0)) {
        assert_eq!(
            log.reader().log_end_offset(),
            Offset(1),
            "{}",
            log.topic_partition()
        );
    }
}

#[test]
fn the_broker_reports_directories_that_the_metadata_do_not_know() {
    let unknown = [
        DIRECTORY_MIGRATING,
        DIRECTORY_UNASSIGNED,
        DIRECTORY_LOST,
        directory(7),
    ];
    for named in unknown {
        let site = Site::new(DIRECTORY_UNASSIGNED);
        site.start(&[1, 2, 7], 0);
        let site = site.with_directory(named);
        let manager = site.start(&[1, 2], 0);
        let [found] = reported(&manager, &site.image)[..] else {
            panic!("no report instead of {named}");
        };
        assert!([directory(1), directory(2)].contains(&found));
        assert!(reported(&manager, &site.image).is_empty(), "again");
        // The controller moves it to where it is not, which is corrected, and then where it is.
        for (named, expected) in [(named, vec![found]), (found, vec![])] {
            let change = PartitionChangeRecord {
                topic_id: TOPIC,
                partition_id: PartitionIndex(0),
                directories: Some(vec![named]),
                ..Default::default()
            };
            let change = delta(&site.image, &[change.into()]);
            manager.apply(&change);
            assert_eq!(reported(&manager, change.image()), expected);
        }
    }
}

#[test]
fn a_log_is_used_wherever_it_is_found() {
    let site = Site::new(DIRECTORY_UNASSIGNED);
    append(&site.start(&[1], 0));
    // The metadata may name a directory that was replaced long ago.
    for named in [directory(2), directory(1), DIRECTORY_MIGRATING] {
        let site = Site {
            disk: site.disk.clone(),
            image: site.image.clone(),
        };
        let site = site.with_directory(named);
        // Another broker has run on the directory, or it is from a backup.
        let known_dirs = path(1).join(ottla_storage::own_files::DIRECTORIES);
        site.disk.remove_file(&known_dirs).unwrap();
        assert_eq!(end(&site.start(&[1], 1)), Ok(Offset(1)));
        assert_eq!(end(&site.start(&[1], 0)), Ok(Offset(1)));
    }
}

#[test]
fn changes_are_compared_with_the_metadata_that_have_them() {
    let site = Site::new(directory(1));
    let manager = site.start(&[1, 2], 0);
    reported(&manager, &site.image);
    let change = PartitionChangeRecord {
        topic_id: TOPIC,
        partition_id: PartitionIndex(0),
        directories: Some(vec![directory(7)]),
        ..Default::default()
    };
    let mut change = delta(&site.image, &[change.into()]);
    change.set_provenance(MetadataProvenance {
        last_contained_offset: Offset(5),
        ..site.image.provenance
    });
    manager.apply(&change);
    assert!(
        reported(&manager, &site.image).is_empty(),
        "not published yet"
    );
    assert_eq!(reported(&manager, change.image()).len(), 1);
}

#[test]
fn the_mount_point_of_a_moved_log_is_no_log_while_a_disk_is_missing() {
    let site = Site::new(directory(1));
    append(&site.start(&[1], 0));
    let log = path(1).join("t-0");
    site.disk.remove_dir(&log).unwrap();
    site.disk.create_dir(&log).unwrap();
    let error = end(&site.start(&[1], 1)).unwrap_err();
    assert!(error.contains("a data directory has failed"), "{error}");
}

#[test]
fn all_directories_are_reported_once_the_metadata_can_name_them() {
    let level = |level: MetadataVersion| FeatureLevelRecord {
        name: METADATA_VERSION_FEATURE.to_owned(),
        feature_level: level.0,
    };
    let mut site = Site::new(DIRECTORY_MIGRATING);
    let old = MetadataVersion(MetadataVersion::IBP_3_7_IV2.0 - 1);
    site.image = delta(&site.image, &[level(old).into()]).image().clone();
    let manager = site.start(&[1, 2], 0);
    assert!(reported(&manager, &site.image).is_empty());
    let upgrade = delta(&site.image, &[level(MetadataVersion::MAXIMUM).into()]);
    manager.apply(&upgrade);
    assert_eq!(reported(&manager, upgrade.image()).len(), 1);
}

#[test]
fn the_copy_of_a_moved_log_is_used_when_its_disk_was_replaced() {
    for named in [1, 2] {
        let site = Site::new(directory(1));
        site.interrupt_move(1, 2);
        let site = site.with_directory(directory(named));
        // The disk may come back, and the copy was not complete.
        let error = end(&site.start(&[2], 1)).unwrap_err();
        assert!(error.contains("a data directory has failed"), "{error}");
        let manager = site.start(&[3, 2], 0);
        assert!(end(&manager).is_err());
        manager.give_up_missing_dirs();
        assert_eq!(end(&manager), Ok(Offset(1)));
        assert!(manager.logs().future_logs().is_empty());
    }
}

/// Apache Kafka does the same: it was about to use the copy when the disk failed.
#[test]
fn a_complete_copy_is_used_while_the_disk_of_the_log_is_missing() {
    let site = Site::new(directory(1));
    site.interrupt_move(1, 2);
    let fs: &dyn Fs = &site.disk;
    let entries = fs.list(&path(2)).unwrap();
    let copy = entries.iter().find(|entry| entry.name.contains("-future"));
    let from = path(2).join(&copy.unwrap().name);
    let shown = from.to_string_lossy().replace("-future-delete", "-future");
    fs.rename(&from, Path::new(&shown)).unwrap();
    assert!(
        end(&site.start(&[2], 1)).is_err(),
        "the metadata name the other one"
    );
    let site = site.with_directory(directory(2));
    assert_eq!(end(&site.start(&[2], 1)), Ok(Offset(1)));
}
