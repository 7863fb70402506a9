//! Startup: each partition is available as soon as its own log is open.

use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::format::{METADATA_DIR, feature_records};
use ottla_metadata::record::MetadataVersion;
use ottla_metadata::snapshot::{SnapshotId, SnapshotReader, SnapshotWriter};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Timestamp};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{MetadataRequest, MetadataResponse};
use ottla_storage::fs::OsFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_tests::client::{Client, topic_name};
use ottla_tests::{TestBroker, records};

/// Restarts a broker with the topics `fast` and `slow`, which have one partition with one record each, and the deleted
/// topic `gone`. The log of `slow` cannot be opened yet.
async fn start_with_a_slow_log() -> (TestBroker, FaultFs) {
    let fs = FaultFs::new(
        Arc::new(OsFs),
        Fault::Error(std::io::ErrorKind::StorageFull),
    );
    let mut broker = TestBroker::start_on(Arc::new(fs.clone()), &[]).await;
    let mut client = broker.client().await;
    for topic in ["fast", "slow"] {
        client.create_topic(topic, 1, &[]).await;
        client.produce(topic, 0, records::batch(&["before"])).await;
    }
    drop(client);
    broker.stop().await;
    fs.hold(&broker.data_dir().join("slow-0"));
    broker.run_loading().await;
    (broker, fs)
}

async fn leader(client: &mut Client, topic: &str) -> (i16, i32) {
    let metadata: MetadataResponse = client
        .call(12, &MetadataRequest::default().with_topics(None))
        .await;
    let topic = metadata
        .topics
        .iter()
        .find(|of| of.name == Some(topic_name(topic)));
    let partition = &topic.expect("the topic").partitions[0];
    (partition.error_code, partition.leader_id.0)
}

/// Waits until the partition has a leader.
async fn await_leader(client: &mut Client, topic: &str) {
    while leader(client, topic).await.0 != 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

async fn produce(client: &mut Client, topic: &str) -> (i16, i64) {
    let produced = client.produce(topic, 0, records::batch(&["after"])).await;
    (produced.error_code, produced.base_offset)
}

#[tokio::test]
async fn a_partition_waits_only_for_its_own_log() {
    let (broker, fs) = start_with_a_slow_log().await;
    let mut client = broker.client().await;
    await_leader(&mut client, "fast").await;
    assert_eq!(produce(&mut client, "fast").await, (0, 1));

    let no_leader = (ResponseError::LeaderNotAvailable.code(), -1);
    assert_eq!(leader(&mut client, "slow").await, no_leader);
    let retriable = ResponseError::NotLeaderOrFollower.code();
    assert_eq!(produce(&mut client, "slow").await.0, retriable);
    assert_eq!(
        client.fetch("slow", 0, 0, 1 << 20).await.error_code,
        retriable
    );
    assert!(!broker.is_ready());
    // Configuration changes in the meantime apply to the partition.
    client
        .alter_topic("slow", &[("max.message.bytes", "60")])
        .await;

    fs.release();
    broker.loaded().await;
    assert!(broker.is_ready());
    assert_eq!(leader(&mut client, "slow").await, (0, 1));
    let too_large = ResponseError::MessageTooLarge.code();
    assert_eq!(produce(&mut client, "slow").await.0, too_large);
    let data = client.fetch("slow", 0, 0, 1 << 20).await;
    assert_eq!(records::values(&data.records.unwrap()), ["before"]);
}

#[tokio::test]
async fn the_logs_that_a_client_asks_for_are_opened_first() {
    let fs = FaultFs::new(
        Arc::new(OsFs),
        Fault::Error(std::io::ErrorKind::StorageFull),
    );
    let one_thread = [("num.recovery.threads.per.data.dir", "1")];
    let mut broker = TestBroker::start_on(Arc::new(fs.clone()), &one_thread).await;
    for topic in ["a", "b", "c"] {
        broker.client().await.create_topic(topic, 1, &[]).await;
    }
    broker.stop().await;
    fs.hold(&broker.data_dir().join("a-0"));
    broker.run_loading().await;

    let mut client = broker.client().await;
    let last = MetadataRequestTopic::default().with_name(Some(topic_name("c")));
    let request = MetadataRequest::default().with_topics(Some(vec![last]));
    let _: MetadataResponse = client.call(1, &request).await;
    fs.hold(&broker.data_dir().join("b-0"));
    let led = tokio::time::timeout(Duration::from_secs(30), await_leader(&mut client, "c")).await;
    fs.release();
    assert!(led.is_ok(), "c waits for b");
    assert_eq!(produce(&mut client, "c").await, (0, 0));
}

#[tokio::test]
async fn the_records_of_a_start_are_covered_by_a_snapshot_if_one_is_due() {
    let always = [("metadata.log.max.record.bytes.between.snapshots", "1")];
    let mut broker = TestBroker::start_with(&always).await;
    let mut newest = Vec::new();
    for _ in 0..3 {
        broker.stop().await;
        let files = std::fs::read_dir(broker.data_dir().join(METADATA_DIR)).unwrap();
        let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        newest.push(names.filter(|name| name.ends_with(".checkpoint")).max());
        broker.run().await;
    }
    assert!(newest.is_sorted_by(|a, b| a < b), "{newest:?}");
}

#[tokio::test]
async fn a_topic_can_be_deleted_and_created_again_while_its_log_is_opened() {
    let (broker, fs) = start_with_a_slow_log().await;
    let mut client = broker.client().await;
    await_leader(&mut client, "fast").await;
    client.delete_topic("slow").await;
    fs.release();
    client.create_topic("slow", 1, &[]).await;
    await_leader(&mut client, "slow").await;
    assert_eq!(produce(&mut client, "slow").await, (0, 0));
    broker.loaded().await;
    assert_eq!(produce(&mut client, "slow").await, (0, 1));
}

#[tokio::test]
async fn shutdown_does_not_wait_for_unopened_logs() {
    let (mut broker, fs) = start_with_a_slow_log().await;
    // Only for the one that is being opened.
    fs.release();
    broker.stop().await;
    broker.run().await;
    let mut client = broker.client().await;
    for topic in ["fast", "slow"] {
        assert_eq!(produce(&mut client, topic).await, (0, 1));
    }
}

/// Since 4.4, `kafka-storage format` writes the first records into the snapshot at the beginning of the metadata log, and
/// no `bootstrap.checkpoint`.
#[tokio::test]
async fn a_directory_formatted_by_kafka_4_4_is_opened() {
    let mut broker = TestBroker::start().await;
    broker.stop().await;
    let dir = broker.data_dir().to_owned();
    let meta = std::fs::read_to_string(dir.join("meta.properties")).unwrap();
    let metadata = dir.join(METADATA_DIR);
    let snapshot = metadata.join(SnapshotId::BOOTSTRAP.file_name());
    let (_, head) = SnapshotReader::open(&OsFs, &snapshot).unwrap();
    for entry in std::fs::read_dir(&dir).unwrap() {
        let path = entry.unwrap().path();
        match path.is_dir() {
            true => std::fs::remove_dir_all(path).unwrap(),
            false => std::fs::remove_file(path).unwrap(),
        }
    }
    std::fs::create_dir(&metadata).unwrap();
    let now = Timestamp(1_797_994_545_117);
    let mut writer =
        SnapshotWriter::create(Arc::new(OsFs), snapshot, LeaderEpoch(0), now, &head, now).unwrap();
    let records = feature_records(MetadataVersion::MAXIMUM);
    writer.append(&records, now).unwrap();
    writer.freeze(now).unwrap();
    std::fs::write(dir.join("meta.properties"), meta).unwrap();

    for topic in ["first", "second"] {
        broker.restart().await;
        let features = broker.metadata().features.clone();
        assert_eq!(features.metadata_version(), MetadataVersion::MAXIMUM);
        assert_eq!(features.level("transaction.version"), 2);
        broker.client().await.create_topic(topic, 1, &[]).await;
    }
    assert_eq!(broker.metadata().topics.len(), 2);
}
