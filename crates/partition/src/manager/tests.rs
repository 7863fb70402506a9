mod directories;
mod many_replicas;
mod refusal;
mod retention;
mod roles;
mod stale_elr;

use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

use ottla_metadata::record::{ConfigRecord, MetadataRecord, PartitionRecord, TopicRecord};
use ottla_protocol::ids::{BrokerId, PartitionIndex, Timestamp};
use ottla_runtime::clock::ManualClock;
use ottla_storage::fs::crash::CrashFs;
use uuid::Uuid;

use super::*;

/// A topic of one partition on this broker.
fn topic(name: &str, id: u128) -> [MetadataRecord; 2] {
    let topic_id = TopicId(Uuid::from_u128(id));
    let topic = TopicRecord {
        name: name.to_owned(),
        topic_id,
    };
    let partition = PartitionRecord {
        topic_id,
        replicas: vec![BrokerId(1)],
        isr: vec![BrokerId(1)],
        leader: BrokerId(1),
        partition_id: PartitionIndex(0),
        ..Default::default()
    };
    [topic.into(), partition.into()]
}

fn config(resource: ConfigResource, name: &str, value: &str) -> MetadataRecord {
    ConfigRecord {
        resource_type: resource.resource_type.0,
        resource_name: resource.name,
        name: name.to_owned(),
        value: Some(value.to_owned()),
    }
    .into()
}

/// The change of `image` by `records`.
fn delta(image: &MetadataImage, records: &[MetadataRecord]) -> MetadataDelta {
    let mut delta = MetadataDelta::new(Arc::new(image.clone()));
    (records.iter()).for_each(|record| delta.replay(record).unwrap());
    delta
}

/// Topics `a` and `b`.
fn two_topics() -> (PartitionManager, MetadataImage) {
    let records = [topic("a", 100), topic("b", 101)].concat();
    let image = delta(&MetadataImage::default(), &records).image().clone();
    let fs: Arc<dyn Fs> = Arc::new(CrashFs::default());
    let dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
    (open(fs, dir, &image), image)
}

fn open(fs: Arc<dyn Fs>, dir: LogDir, image: &MetadataImage) -> PartitionManager {
    open_with(BrokerConfig::default(), fs, dir, vec![], image)
}

/// `lost`: the data directories that have failed.
fn open_with(
    config: BrokerConfig,
    fs: Arc<dyn Fs>,
    dir: LogDir,
    lost: Vec<std::path::PathBuf>,
    image: &MetadataImage,
) -> PartitionManager {
    let config = Arc::new(config);
    let clock = Arc::new(ManualClock::new(Timestamp(0)));
    let telemetry = Arc::new(Telemetry::new(&config, clock.clone()));
    PartitionManager::open(config, clock, telemetry, fs, vec![dir], lost, image).unwrap()
}

#[test]
fn a_config_change_is_applied_to_the_affected_topics_only() {
    let (manager, image) = two_topics();
    let affected = |resource: ConfigResource| {
        let changed = delta(&image, &[config(resource, "flush.ms", "7")]);
        let mut names: Vec<_> = (manager.reconfigured(&changed).iter())
            .map(|topic| topic.name.to_string())
            .collect();
        names.sort();
        names
    };
    assert_eq!(affected(ConfigResource::topic("a")), ["a"]);
    assert_eq!(affected(ConfigResource::all_brokers()), ["a", "b"]);
    assert_eq!(affected(ConfigResource::broker(BrokerId(1))), ["a", "b"]);
    assert!(affected(ConfigResource::broker(BrokerId(2))).is_empty());
    assert!(affected(ConfigResource::group("a")).is_empty());
}

/// The check runs every second, and there may be thousands of other logs.
#[test]
fn only_logs_with_flush_ms_are_checked_for_a_due_flush() {
    let (manager, image) = two_topics();
    manager.apply(&delta(
        &image,
        &[config(ConfigResource::topic("a"), "flush.ms", "7")],
    ));
    let topic = |name| manager.topic(name).unwrap();
    let timed = &manager.topics.load().flushed_by_time;
    assert_eq!(
        timed.values().map(|topic| &*topic.name).collect::<Vec<_>>(),
        ["a"]
    );
    let other = topic("b");
    let locked = other.partitions().next().unwrap().log().lock();
    let (done, finished) = mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(|| {
            manager.flush_due();
            done.send(())
        });
        let result = finished.recv_timeout(Duration::from_secs(20));
        drop(locked);
        assert_eq!(
            result,
            Ok(()),
            "it waits for the lock of a log without flush.ms"
        );
    });
}
