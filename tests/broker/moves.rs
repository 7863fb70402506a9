//! Partitions that are moved to another data directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    AlterReplicaLogDirsRequest, CreateTopicsRequest, DescribeConfigsRequest,
    IncrementalAlterConfigsRequest,
};
use ottla_tests::TestBroker;
use ottla_tests::client::{Client, topic_name};
use ottla_tests::records;
use tempfile::TempDir;
use tokio::time::Instant;

const RATE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";

/// A broker with two data directories, and topic `t` with one partition.
struct Site {
    _home: TempDir,
    dirs: [PathBuf; 2],
    broker: TestBroker,
}

impl Site {
    async fn new() -> Self {
        let home = TempDir::new().expect("a temporary directory");
        let dirs = ["one", "two"].map(|name| home.path().join(name));
        let log_dirs = format!("{},{}", dirs[0].display(), dirs[1].display());
        let broker = TestBroker::start_with(&[("log.dirs", &log_dirs)]).await;
        broker.client().await.create_topic("t", 1, &[]).await;
        Self {
            _home: home,
            dirs,
            broker,
        }
    }

    /// Index of the directory that has the log.
    fn place(&self) -> usize {
        let has_log = |dir: &PathBuf| dir.join("t-0/partition.metadata").is_file();
        let place = self.dirs.iter().position(has_log);
        place.expect("the log")
    }

    /// The id of the directory that the metadata name.
    fn assigned(&self) -> String {
        let metadata = self.broker.metadata();
        let topic = metadata.topics.by_name("t").expect("the topic");
        let partition = topic.partition(PartitionIndex(0)).expect("the partition");
        let directory = partition.directory(BrokerId(1));
        TopicId(directory.expect("a replica")).to_string()
    }

    async fn begin_move(&self, client: &mut Client, to: usize) {
        assert_eq!(self.choose(client, "t", vec![0], to).await, 0);
    }

    /// Returns the error code of the first partition.
    async fn choose(
        &self,
        client: &mut Client,
        topic: &str,
        partitions: Vec<i32>,
        to: usize,
    ) -> i16 {
        let topic = AlterReplicaLogDirTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions);
        let path = self.dirs[to].display().to_string();
        let dir = AlterReplicaLogDir::default()
            .with_path(StrBytes::from_string(path))
            .with_topics(vec![topic]);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
        let response = client.call(2, &request).await;
        response.results[0].partitions[0].error_code
    }

    /// Waits until the metadata name the directory that has the log.
    async fn reported(&self) {
        let deadline = Instant::now() + Duration::from_secs(20);
        while self.assigned() != id_of(&self.dirs[self.place()]) {
            assert!(Instant::now() < deadline, "{}", self.assigned());
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    async fn moved(&self, to: usize) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while self.place() != to {
            assert!(Instant::now() < deadline, "timeout");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// `directory.id` of a data directory.
fn id_of(dir: &Path) -> String {
    let properties = fs::read_to_string(dir.join("meta.properties")).expect("meta.properties");
    let mut lines = properties.lines();
    let id = lines.find_map(|line| line.strip_prefix("directory.id="));
    id.expect("an id").to_owned()
}

#[tokio::test]
async fn the_metadata_name_the_directory_to_which_a_partition_has_moved() {
    let mut site = Site::new().await;
    let mut client = site.broker.client().await;
    for round in 0..3 {
        client.produce("t", 0, records::batch(&["v"])).await;
        let to = 1 - site.place();
        site.begin_move(&mut client, to).await;
        site.moved(to).await;
        assert_eq!(site.assigned(), id_of(&site.dirs[to]), "round {round}");
    }
    drop(client);
    let place = site.place();
    site.broker.stop().await;
    site.broker.run().await;
    assert_eq!(site.place(), place);
    assert_eq!(site.assigned(), id_of(&site.dirs[place]));
    let data = site.broker.client().await.fetch("t", 0, 0, 1 << 20).await;
    assert_eq!(records::values(&data.records.expect("records")).len(), 3);
}

/// The controller does not know in which directory the broker creates a log, and an administrator may move it.
#[tokio::test]
async fn the_metadata_name_the_directory_in_which_a_log_was_found() {
    let mut site = Site::new().await;
    site.reported().await;
    let (from, to) = (site.place(), 1 - site.place());
    site.broker.stop().await;
    let log = |place: usize| site.dirs[place].join("t-0");
    fs::rename(log(from), log(to)).expect("the log in the other directory");
    site.broker.run().await;
    assert_eq!(site.place(), to);
    site.reported().await;
}

/// Value of the limit as DescribeConfigs shows it, if it is set.
async fn limit(client: &mut Client) -> Option<String> {
    let broker = DescribeConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("1".into())
        .with_configuration_keys(Some(vec![RATE.into()]));
    let request = DescribeConfigsRequest::default().with_resources(vec![broker]);
    let mut response = client.call(4, &request).await;
    let entry = response.results.remove(0).configs.pop()?;
    Some(entry.value?.to_string())
}

#[tokio::test]
async fn a_move_keeps_to_the_limit_until_that_is_raised() {
    let site = Site::new().await;
    let mut client = site.broker.client().await;
    assert_eq!(limit(&mut client).await, None);
    client.alter_brokers(&[(RATE, "1000")]).await;
    assert_eq!(limit(&mut client).await.as_deref(), Some("1000"));
    let value = "v".repeat(500_000);
    client.produce("t", 0, records::batch(&[&value])).await;
    let from = site.place();
    site.begin_move(&mut client, 1 - from).await;
    // It would take 500 seconds.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(site.place(), from);
    client.alter_brokers(&[(RATE, "100000000")]).await;
    site.moved(1 - from).await;
}

#[tokio::test]
async fn a_replica_is_created_in_the_directory_that_was_chosen_before() {
    let site = Site::new().await;
    let mut client = site.broker.client().await;
    let to = site.place();
    assert_eq!(
        site.choose(&mut client, "later", vec![0, 1, 2], to).await,
        3
    );
    client.create_topic("later", 3, &[]).await;
    assert!((0..3).all(|index| site.dirs[to].join(format!("later-{index}")).is_dir()));
}

/// Sets `cordoned.log.dirs`, and returns the error code.
async fn cordon(client: &mut Client, dirs: &str) -> i16 {
    let config = AlterableConfig::default()
        .with_name(StrBytes::from_static_str("cordoned.log.dirs"))
        .with_value(Some(StrBytes::from_string(dirs.to_owned())));
    let resource = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name(StrBytes::from_static_str("1"))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    client.call(1, &request).await.responses[0].error_code
}

#[tokio::test]
async fn a_single_node_creates_no_partitions_while_all_its_directories_are_cordoned() {
    let site = Site::new().await;
    let mut client = site.broker.client().await;
    let [one, two] = site.dirs.each_ref().map(|dir| dir.display().to_string());
    let topic = CreatableTopic::default()
        .with_name(topic_name("new"))
        .with_num_partitions(2)
        .with_replication_factor(1);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]);
    assert_eq!(
        cordon(&mut client, &format!("{one},{two}-mistyped")).await,
        42
    );
    for all in ["*".to_owned(), format!("{one}, {two}")] {
        assert_eq!(cordon(&mut client, &all).await, 0);
        assert_eq!(client.call(5, &create).await.topics[0].error_code, 38);
    }
    assert_eq!(cordon(&mut client, &one).await, 0);
    client.create_topic("new", 2, &[]).await;
    assert!((0..2).all(|index| site.dirs[1].join(format!("new-{index}")).is_dir()));
}
