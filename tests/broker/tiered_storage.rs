//! A single node with a remote tier in a directory. Crashes and failing stores are simulated in `crates/tiering`.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::{CreateTopicsRequest, DeleteRecordsRequest};
use ottla_tests::TestBroker;
use ottla_tests::client::{Client, fetch_request, topic_name};
use ottla_tests::groups::{GroupMember, committed};
use ottla_tests::records;
use ottla_tests::transactions::{TransactionalProducer, Version, committed_values};
use tempfile::TempDir;
use tokio::time::Instant;

const OFFSET_OUT_OF_RANGE: i16 = 1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
/// Ten records of this size fill a segment.
const RECORD_SIZE: usize = 100_000;
/// Only the active segment stays on the local disk.
const TIERED: [(&str, &str); 5] = [
    ("remote.storage.enable", "true"),
    ("segment.bytes", "1048576"),
    ("retention.ms", "-1"),
    ("local.retention.bytes", "1"),
    ("file.delete.delay.ms", "0"),
];

/// A broker with the tiered topic `t`.
struct Node {
    broker: TestBroker,
    tier: TempDir,
}

impl Node {
    async fn start(more: &[(&str, &str)]) -> Self {
        let tier = TempDir::new().expect("a directory");
        let url = format!("file://{}", tier.path().display());
        let mut properties = vec![
            ("ottla.remote.storage.url", &*url),
            ("ottla.remote.delete.delay.ms", "0"),
            ("remote.log.manager.task.interval.ms", "20"),
            ("rlmm.config.remote.log.metadata.topic.num.partitions", "3"),
            ("offsets.topic.num.partitions", "2"),
            ("transaction.state.log.num.partitions", "2"),
            // Reads never end before the download, however busy the machine is.
            ("remote.fetch.max.wait.ms", "20000"),
        ];
        properties.extend(more);
        let broker = TestBroker::start_with(&properties).await;
        broker.client().await.create_topic("t", 1, &TIERED).await;
        Self { broker, tier }
    }

    /// Write one batch for each number. Its timestamp is a thousand times the number.
    async fn write(&self, numbers: Range<i64>) {
        let mut client = self.broker.client().await;
        for number in numbers {
            let batch = records::at(&[(number * 1000, &padded(number))]);
            assert_eq!(client.produce("t", 0, batch).await.error_code, 0);
        }
    }

    /// The answer to ListOffsets; `None` for an error.
    async fn offset(&self, timestamp: i64) -> Option<i64> {
        let found = self
            .broker
            .client()
            .await
            .list_offset("t", 0, timestamp)
            .await;
        (found.error_code == 0).then_some(found.offset)
    }

    async fn wait_for(&self, timestamp: i64, offset: i64) {
        let what = format!("offset {offset} for the timestamp {timestamp}");
        eventually(&what, async || self.offset(timestamp).await == Some(offset)).await;
    }

    /// The numbers in the records from `offset` to the end.
    async fn read(&self, mut offset: i64) -> Vec<i64> {
        let (mut client, mut numbers) = (self.broker.client().await, Vec::new());
        loop {
            let data = client.fetch("t", 0, offset, 350_000).await;
            assert_eq!(data.error_code, 0, "at {offset}");
            if offset == data.high_watermark {
                return numbers;
            }
            let bytes = data.records.unwrap_or_default();
            offset = records::offsets(&bytes).last().expect("a record") + 1;
            numbers.extend(records::values(&bytes).iter().map(|value| number(value)));
        }
    }

    /// The objects of segments, with their sizes.
    fn objects(&self) -> BTreeMap<PathBuf, u64> {
        let (mut found, mut left) = (BTreeMap::new(), vec![self.tier.path().to_owned()]);
        while let Some(path) = left.pop() {
            if let Ok(entries) = std::fs::read_dir(&path) {
                let paths = entries.flatten().map(|entry| entry.path());
                left.extend(paths.filter(|path| !path.ends_with("_ottla")));
            } else if let Ok(file) = path.metadata() {
                found.insert(path, file.len());
            }
        }
        found
    }

    async fn wait_for_segments(&self, count: usize) {
        let what = format!("{count} segments in the tier");
        eventually(&what, async || self.objects().len() == 3 * count).await;
    }

    /// Wait until the broker has tiered a segment of another topic, and so has given every partition a turn.
    async fn wait_for_pass(&self) {
        let mut client = self.broker.client().await;
        let before = self.objects().len();
        client.create_topic("other", 1, &TIERED).await;
        for number in 0..11 {
            client
                .produce("other", 0, records::batch(&[&padded(number)]))
                .await;
        }
        eventually("a pass", async || self.objects().len() >= before + 3).await;
        client
            .alter_topic(
                "other",
                &[("retention.bytes", "1"), ("ottla.retention.mode", "strict")],
            )
            .await;
        eventually("a pass", async || self.objects().len() <= before).await;
    }

    fn url(&self) -> String {
        format!("file://{}", self.tier.path().display())
    }

    /// Run `ottla` with the configuration of the broker. Returns whether it has succeeded, and what it has printed.
    async fn command(&self, arguments: &[&str]) -> (bool, String) {
        let data = format!("log.dirs={}", self.broker.data_dir().display());
        let tier = format!("ottla.remote.storage.url={}", self.url());
        let partitions = "rlmm.config.remote.log.metadata.topic.num.partitions=3";
        let settings = [
            "--override",
            &data,
            "--override",
            &tier,
            "--override",
            partitions,
        ];
        ottla(&[arguments, &settings].concat()).await
    }

    async fn run(&self, arguments: &[&str]) -> String {
        let (has_succeeded, printed) = self.command(arguments).await;
        assert!(has_succeeded, "{arguments:?}: {printed}");
        printed
    }
}

async fn ottla(arguments: &[&str]) -> (bool, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_ottla-under-test"));
    command.args(arguments).env_clear();
    command.env("AWS_EC2_METADATA_DISABLED", "true");
    let output = tokio::task::spawn_blocking(move || command.output());
    let output = output.await.expect("a result").expect("the command runs");
    let printed = [output.stdout, output.stderr].concat();
    (
        output.status.success(),
        String::from_utf8_lossy(&printed).into(),
    )
}

fn padded(number: i64) -> String {
    format!("{number}{}", " ".repeat(RECORD_SIZE))
}

fn number(value: &str) -> i64 {
    value.trim_end().parse().expect("a number")
}

fn all(numbers: Range<i64>) -> Vec<i64> {
    numbers.collect()
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a path in UTF-8")
}

async fn eventually(what: &str, mut is_so: impl AsyncFnMut() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_so().await {
        assert!(Instant::now() < deadline, "timeout: {what}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

async fn committed_numbers(client: &mut Client) -> Vec<i64> {
    let values = committed_values(client, "t").await;
    values.iter().map(|value| number(value)).collect()
}

#[tokio::test]
async fn old_segments_leave_the_disk_and_are_read_and_searched_in_the_tier() {
    let mut node = Node::start(&[]).await;
    node.write(0..35).await;
    node.wait_for(EARLIEST_LOCAL, 30).await;
    let copied = "kafka_server_brokertopicmetrics_remotecopyrequests_total";
    assert_eq!(node.broker.metric(copied).await, Some(3.0));
    for _start in 0..2 {
        node.wait_for(LATEST_TIERED, 29).await;
        assert_eq!(node.objects().len(), 9);
        for (timestamp, offset) in [
            (EARLIEST, 0),
            (EARLIEST_LOCAL, 30),
            (LATEST, 35),
            (0, 0),
            (14_001, 15),
            (29_000, 29),
            (29_001, 30),
            (34_001, -1),
        ] {
            assert_eq!(node.offset(timestamp).await, Some(offset), "{timestamp}");
        }
        for from in [0, 9, 10, 29] {
            assert_eq!(node.read(from).await, all(from..35));
        }
        assert_eq!(node.broker.warnings(), "");
        node.broker.stop().await;
        let (is_valid, printed) = ottla(&["log", "verify", text(node.broker.data_dir())]).await;
        assert!(is_valid, "{printed}");
        node.broker.run().await;
    }
    let verified = node.run(&["remote", "verify"]).await;
    assert!(verified.contains("3 segments"), "{verified}");
    let is_log = |path: &PathBuf| path.extension().is_some_and(|suffix| suffix == "log");
    let object = node.objects().into_keys().rfind(is_log).unwrap();
    let (_, dump) = ottla(&["log", "dump", text(&object)]).await;
    assert_eq!(dump.matches("baseOffset: 2").count(), 10, "{dump}");
}

#[tokio::test]
async fn a_corrupt_segment_is_copied_only_when_no_replica_can_mend_it() {
    use std::os::unix::fs::FileExt;
    let node = Node::start(&[]).await;
    node.write(0..5).await;
    let segment = node.broker.data_dir().join("t-0/00000000000000000000.log");
    let segment = std::fs::File::options().write(true).open(segment).unwrap();
    segment.write_all_at(b"?", 5000).unwrap();
    node.write(5..11).await;
    node.wait_for_segments(1).await;
    let damaged = node.broker.metric("ottla_replicas_damaged").await;
    assert_eq!(damaged, Some(1.0));
}

#[tokio::test]
async fn a_fetch_serves_all_its_remote_partitions_within_its_limit() {
    let node = Node::start(&[]).await;
    let mut client = node.broker.client().await;
    client.create_topic("wide", 4, &TIERED).await;
    for (partition, number) in (0..4).flat_map(|partition| (0..11).map(move |n| (partition, n))) {
        let batch = records::batch(&[&padded(number)]);
        assert_eq!(client.produce("wide", partition, batch).await.error_code, 0);
    }
    for partition in 0..4 {
        let is_tiered = async || {
            client
                .list_offset("wide", partition, EARLIEST_LOCAL)
                .await
                .offset
                == 10
        };
        eventually("a tiered partition", is_tiered).await;
    }
    let mut counts = async |max_bytes| {
        let request = fetch_request("wide", &[(0, 0), (1, 1), (2, 2), (3, 3)], 250_000);
        let response = client.call(12, &request.with_max_bytes(max_bytes)).await;
        let partitions = response.responses[0].partitions.iter();
        let count = |bytes: Option<&[u8]>| records::offsets(bytes.unwrap_or_default()).len();
        partitions
            .map(|data| count(data.records.as_deref()))
            .collect::<Vec<_>>()
    };
    eventually("all partitions", async || counts(1 << 20).await == [2; 4]).await;
    assert_eq!(counts(310_000).await, [2, 1, 0, 0]);
}

#[tokio::test]
async fn aborted_transactions_in_the_tier_stay_invisible() {
    let node = Node::start(&[]).await;
    let begin = async |id| {
        TransactionalProducer::begin(node.broker.client().await, id, Version::V2, 600_000).await
    };
    let (mut short, mut long) = (begin("short").await, begin("long").await);
    let mut expected = Vec::new();
    for number in 0..45 {
        // Its marker is three segments after its first record, in the local one.
        if number == 12 {
            assert_eq!(long.write("t", 0, &["-1"]).await.0, 0);
        }
        assert_eq!(short.write("t", 0, &[&padded(number)]).await.0, 0);
        let commits = number % 3 != 0;
        assert_eq!(short.end(commits).await, 0);
        expected.extend(commits.then_some(number));
    }
    // Nothing is copied beyond the last stable offset.
    node.wait_for(EARLIEST_LOCAL, 20).await;
    assert_eq!(node.objects().len(), 3);
    assert_eq!(long.end(false).await, 0);
    node.wait_for(EARLIEST_LOCAL, 81).await;
    let mut client = node.broker.client().await;
    assert_eq!(committed_numbers(&mut client).await, expected);
}

#[tokio::test]
async fn retention_and_deleted_records_are_exact_in_the_tier() {
    let mut node = Node::start(&[]).await;
    node.write(0..45).await;
    node.wait_for(EARLIEST_LOCAL, 40).await;
    let mut client = node.broker.client().await;

    let partition = DeleteRecordsPartition::default().with_offset(13);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
    let response = client.call(2, &request.with_timeout_ms(10_000)).await;
    assert_eq!(response.topics[0].partitions[0].low_watermark, 13);
    assert_eq!(node.offset(0).await, Some(13));
    node.wait_for_segments(3).await;

    client
        .alter_topic("t", &[("retention.bytes", "2000000")])
        .await;
    node.wait_for(EARLIEST, 20).await;
    node.wait_for_segments(2).await;
    assert_eq!(node.read(20).await, all(20..45));
    client
        .alter_topic("t", &[("ottla.retention.mode", "strict")])
        .await;
    node.wait_for(EARLIEST, 25).await;
    node.broker.restart().await;
    node.wait_for(LATEST_TIERED, 39).await;
    let mut client = node.broker.client().await;
    let expired = client.fetch("t", 0, 24, 1 << 20).await;
    assert_eq!(expired.error_code, OFFSET_OUT_OF_RANGE);
    assert_eq!(node.read(25).await, all(25..45));

    client
        .alter_topic(
            "t",
            &[("retention.ms", "1000"), ("ottla.retention.mode", "kafka")],
        )
        .await;
    node.wait_for(EARLIEST, 45).await;
    node.wait_for_segments(0).await;
}

#[tokio::test]
async fn turning_it_off_deletes_the_objects_and_keeps_the_local_records() {
    let mut node = Node::start(&[]).await;
    node.write(0..25).await;
    node.wait_for(EARLIEST_LOCAL, 20).await;
    let off = [
        ("remote.storage.enable", "false"),
        ("remote.log.delete.on.disable", "true"),
    ];
    node.broker.client().await.alter_topic("t", &off).await;
    node.wait_for(EARLIEST, 20).await;
    node.wait_for_segments(0).await;
    node.broker.restart().await;
    assert_eq!(node.read(20).await, all(20..25));

    node.broker.client().await.alter_topic("t", &TIERED).await;
    node.write(25..35).await;
    node.wait_for(EARLIEST_LOCAL, 30).await;
    assert_eq!(node.read(20).await, all(20..35));
}

#[tokio::test]
async fn the_objects_of_a_deleted_topic_go_with_it() {
    let node = Node::start(&[("ottla.topic.trash.retention.ms", "0")]).await;
    node.write(0..25).await;
    node.wait_for(EARLIEST_LOCAL, 20).await;
    node.broker.client().await.delete_topic("t").await;
    node.wait_for_segments(0).await;
}

#[tokio::test]
async fn a_topic_in_the_trash_keeps_its_objects() {
    let mut node = Node::start(&[("ottla.topic.trash.retention.ms", "3600000")]).await;
    node.write(0..25).await;
    node.wait_for(EARLIEST_LOCAL, 20).await;
    node.broker.client().await.delete_topic("t").await;
    node.broker.restart().await;
    node.wait_for_pass().await;

    let undelete = CreatableTopicConfig::default()
        .with_name(StrBytes::from_static_str("ottla.topic.undelete"))
        .with_value(Some(StrBytes::from_static_str("latest")));
    let topic = CreatableTopic::default()
        .with_name(topic_name("t"))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_configs(vec![undelete]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    let response = node.broker.client().await.call(7, &request).await;
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    node.wait_for(LATEST_TIERED, 19).await;
    assert_eq!(node.read(0).await, all(0..25));
}

#[tokio::test]
async fn a_missing_object_is_an_alarm_and_never_out_of_range() {
    let node = Node::start(&[]).await;
    node.write(0..25).await;
    node.wait_for(EARLIEST_LOCAL, 20).await;
    let first = node
        .objects()
        .into_keys()
        .next()
        .unwrap()
        .with_extension("log");
    let aside = node.broker.data_dir().join("aside");
    std::fs::copy(&first, &aside).unwrap();
    std::fs::remove_file(&first).unwrap();

    let mut client = node.broker.client().await;
    let code = client.fetch("t", 0, 0, 1 << 20).await.error_code;
    assert!(![0, OFFSET_OUT_OF_RANGE].contains(&code), "{code}");
    eventually("a warning", async || !node.broker.warnings().is_empty()).await;
    assert_eq!(node.offset(EARLIEST).await, Some(0));
    let (is_whole, printed) = node.command(&["remote", "verify"]).await;
    assert!(!is_whole && printed.contains("1 damaged"), "{printed}");

    std::fs::copy(&aside, &first).unwrap();
    eventually("a read", async || {
        client.fetch("t", 0, 0, 1).await.error_code == 0
    })
    .await;
    assert_eq!(node.read(0).await, all(0..25));
}

#[tokio::test]
async fn a_volume_that_is_not_mounted_takes_no_segments() {
    let node = Node::start(&[]).await;
    node.write(0..15).await;
    node.wait_for(EARLIEST_LOCAL, 10).await;
    let (root, volume) = (node.tier.path(), TempDir::new().unwrap());
    let folder = std::fs::read_dir(root).unwrap().next().unwrap().unwrap();
    let elsewhere = volume.path().join("folder");
    std::fs::rename(folder.path(), &elsewhere).unwrap();
    node.write(15..25).await;
    eventually("the problem", async || {
        node.broker.warnings().contains("mount its volume")
    })
    .await;
    assert_eq!(node.offset(EARLIEST_LOCAL).await, Some(10));
    assert!(node.objects().is_empty());
    std::fs::rename(elsewhere, folder.path()).unwrap();
    node.wait_for(EARLIEST_LOCAL, 20).await;
    assert_eq!(node.read(0).await, all(0..25));
}

#[tokio::test]
async fn a_segment_of_many_chunks_is_read_from_anywhere() {
    let node = Node::start(&[]).await;
    let large = [("segment.bytes", "20010000")];
    let configs = [&TIERED[..1], &TIERED[2..], &large].concat();
    node.broker.client().await.alter_topic("t", &configs).await;
    node.write(0..205).await;
    eventually("a segment in the tier", async || {
        node.offset(EARLIEST_LOCAL).await > Some(190)
    })
    .await;
    for from in [123, 41, 0] {
        assert_eq!(node.read(from).await, all(from..205));
    }
}

#[tokio::test]
async fn a_damaged_backup_in_a_store_replaces_no_good_one() {
    let mut node = Node::start(&[]).await;
    let url = node.url();
    node.write(0..5).await;
    node.broker.stop().await;
    node.run(&["backup", &url]).await;
    let segment = node.broker.data_dir().join(format!("t-0/{:020}.log", 0));
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[RECORD_SIZE / 2] ^= 1;
    std::fs::write(segment, bytes).unwrap();
    let (has_succeeded, printed) = node.command(&["backup", &url, "--keep", "1"]).await;
    assert!(!has_succeeded && printed.contains("damaged"), "{printed}");
    let (_, listed) = ottla(&["backup", "list", &url]).await;
    assert_eq!(listed.lines().count(), 2, "{listed}");
}

#[tokio::test]
async fn lost_metadata_is_rebuilt_from_the_manifests() {
    let mut node = Node::start(&[]).await;
    node.write(0..25).await;
    node.wait_for(EARLIEST_LOCAL, 20).await;
    node.broker.stop().await;
    for index in 0..3 {
        let log = format!("__remote_log_metadata-{index}");
        std::fs::remove_dir_all(node.broker.data_dir().join(log)).unwrap();
    }
    node.broker.run().await;
    node.wait_for_pass().await;
    assert_eq!(node.offset(EARLIEST).await, Some(0));
    let verified = node.run(&["remote", "verify"]).await;
    assert!(verified.contains("6 orphans"), "{verified}");

    let address = node.broker.addr().to_string();
    let rebuilt = node
        .run(&["remote", "verify", "--rebuild", "-b", &address])
        .await;
    assert!(rebuilt.contains("; 0 orphans"), "{rebuilt}");
    let mut client = node.broker.client().await;
    for offset in [0, 10] {
        eventually("the metadata of a segment", async || {
            client.fetch("t", 0, offset, 1).await.error_code == 0
        })
        .await;
    }
    assert_eq!(node.read(0).await, all(0..25));
}

/// The committed offset of the group `g`.
async fn position(node: &Node) -> i64 {
    let _with_coordinator = GroupMember::new(node.broker.client().await, "g", 30_000).await;
    committed(&mut node.broker.client().await, "g", 0).await
}

/// Copies the numbers to `t` exactly once: each with the next number as its committed offset.
async fn process(node: &Node, until: i64) {
    let client = node.broker.client().await;
    let mut producer = TransactionalProducer::begin(client, "copier", Version::V2, 600_000).await;
    for number in position(node).await.max(0)..until {
        assert_eq!(producer.write("t", 0, &[&padded(number)]).await.0, 0);
        assert_eq!(producer.commit_offset("g", "t", number + 1).await, 0);
        assert_eq!(producer.end(true).await, 0);
    }
    // It ends in the middle of a transaction.
    assert_eq!(producer.write("t", 0, &["-1"]).await.0, 0);
}

#[tokio::test]
async fn a_lost_node_comes_back_from_the_store_and_changes_nothing_there_until_it_adopts_it() {
    let mut node = Node::start(&[]).await;
    let url = node.url();
    process(&node, 25).await;
    node.wait_for(EARLIEST_LOCAL, 40).await;
    node.run(&["backup", &url]).await;
    process(&node, 32).await;
    node.wait_for(EARLIEST_LOCAL, 62).await;
    let line = node.run(&["backup", &url, "--keep", "1"]).await;
    assert!(line.contains("removed "), "{line}");
    let (_, listed) = ottla(&["backup", "list", &url]).await;
    assert_eq!(listed.lines().count(), 1, "{listed}");
    process(&node, 45).await;
    node.wait_for_segments(4).await;

    node.broker.stop().await;
    std::fs::remove_dir_all(node.broker.data_dir()).unwrap();
    node.run(&["restore", &url]).await;
    node.broker.run().await;
    let before = node.objects();
    assert_eq!(position(&node).await, 32);
    process(&node, 55).await;
    let client = node.broker.client().await;
    let mut client = TransactionalProducer::begin(client, "copier", Version::V2, 1000)
        .await
        .client;
    node.wait_for(LATEST_TIERED, 61).await;
    assert_eq!(committed_numbers(&mut client).await, all(0..55));
    let lag = "kafka_server_brokertopicmetrics_remotecopylagsegments";
    eventually("the lag", async || {
        node.broker.metric(lag).await >= Some(2.0)
    })
    .await;
    assert_eq!(node.objects(), before);
    let warnings = node.broker.warnings();
    assert!(warnings.contains("ottla remote adopt"), "{warnings}");

    node.run(&["remote", "adopt"]).await;
    eventually("copies", async || {
        node.offset(EARLIEST_LOCAL).await > Some(100)
    })
    .await;
    assert_eq!(committed_numbers(&mut client).await, all(0..55));
}

#[tokio::test]
async fn a_timestamp_in_the_future_keeps_no_segment_on_the_disk() {
    let node = Node::start(&[]).await;
    let by_time = [
        ("local.retention.bytes", "-1"),
        ("local.retention.ms", "1"),
        ("message.timestamp.after.max.ms", "9223372036854775807"),
    ];
    node.broker.client().await.alter_topic("t", &by_time).await;
    let year_5000 = 95_617_584_000;
    node.write(year_5000..year_5000 + 1).await;
    node.write(1..5).await;
    node.wait_for(EARLIEST_LOCAL, 5).await;
    assert_eq!(node.read(0).await, [year_5000, 1, 2, 3, 4]);
}

#[tokio::test]
async fn a_backup_goes_elsewhere_while_the_tier_is_down_and_is_restored_within_the_data_directory()
{
    let mut node = Node::start(&[]).await;
    node.write(0..15).await;
    node.wait_for(EARLIEST_LOCAL, 10).await;
    let elsewhere = TempDir::new().unwrap();
    let (url, away) = (
        format!("file://{}", text(elsewhere.path())),
        elsewhere.path().join("tier"),
    );
    std::fs::rename(node.tier.path(), &away).unwrap();
    node.write(15..25).await;
    let printed = node.run(&["backup", &url]).await;
    assert!(printed.contains("cannot be reached"), "{printed}");

    node.broker.stop().await;
    std::fs::rename(away, node.tier.path()).unwrap();
    let interrupted = node.broker.data_dir().join("restore-0.download-stray");
    std::fs::create_dir_all(interrupted.join("backup/left-0")).unwrap();
    node.run(&["restore", &url]).await;
    assert!(!interrupted.exists() && !node.broker.data_dir().join("left-0").exists());
    node.broker.run().await;
    node.wait_for(LATEST_TIERED, 9).await;
    assert_eq!(node.read(0).await, all(0..25));
}
