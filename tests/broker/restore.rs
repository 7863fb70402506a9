//! Clients that outlive the restore of a backup, and remember what happened after it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use ottla_protocol::declared::share_group_heartbeat::ShareGroupHeartbeatRequest;
use ottla_protocol::declared::streams_group_heartbeat::{
    StreamsGroupHeartbeatRequest, Subtopology, Topology,
};
use ottla_protocol::ids::PartitionIndex;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, CreatePartitionsRequest, InitProducerIdRequest,
};
use ottla_storage::backup::restored;
use ottla_tests::TestBroker;
use ottla_tests::client::{Client, topic_name};
use ottla_tests::groups::{GroupMember, committed};
use ottla_tests::records;
use ottla_tests::transactions::{TransactionalProducer, Version, committed_values};
use tempfile::TempDir;

const UNKNOWN_MEMBER_ID: i16 = 25;
const OUT_OF_ORDER_SEQUENCE: i16 = 45;
const PRODUCER_FENCED: i16 = 90;
const TIMEOUT_MS: i32 = 60_000;

struct Backup {
    path: PathBuf,
    _dir: TempDir,
}

impl Backup {
    async fn from_broker(broker: &TestBroker) -> Self {
        let dir = TempDir::new().expect("a directory");
        let mut command = Command::new(env!("CARGO_BIN_EXE_ottla-under-test"));
        let data = format!("log.dirs={}", broker.data_dir().display());
        command.arg("backup").arg(dir.path());
        command.args(["--override", &data]).env_clear();
        let output = tokio::task::spawn_blocking(move || command.output());
        let output = output.await.expect("a result").expect("the command runs");
        let line = String::from_utf8_lossy(&output.stdout);
        let (path, _) = line.split_once(": ").expect("PATH: ...");
        Self {
            path: path.into(),
            _dir: dir,
        }
    }

    async fn restore(&self, broker: &mut TestBroker) {
        broker.stop().await;
        let data: &Path = broker.data_dir();
        std::fs::remove_dir_all(data).expect("the old directory is removed");
        let copied = Command::new("cp")
            .arg("-a")
            .arg(&self.path)
            .arg(data)
            .status();
        assert!(copied.expect("cp runs").success());
        broker.run().await;
    }
}

/// A broker with the topic `t`.
async fn start() -> TestBroker {
    let broker = TestBroker::start_with(&[
        ("offsets.topic.num.partitions", "2"),
        ("transaction.state.log.num.partitions", "2"),
        ("share.coordinator.state.topic.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
    ])
    .await;
    broker.client().await.create_topic("t", 1, &[]).await;
    broker
}

fn init_request() -> InitProducerIdRequest {
    InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_producer_id((-1).into())
        .with_producer_epoch(-1)
}

async fn producer_id(client: &mut Client) -> i64 {
    let response = client.call(4, &init_request()).await;
    assert_eq!(response.error_code, 0);
    response.producer_id.0
}

fn leader_epoch(broker: &TestBroker, partition: i32) -> i32 {
    let image = broker.metadata();
    let topic = image.topics.by_name("t").expect("the topic");
    let partition = topic.partition(PartitionIndex(partition));
    partition.expect("the partition").leader_epoch.0
}

#[tokio::test]
async fn a_producer_continues_in_a_partition_that_is_empty_in_the_backup() {
    let mut broker = start().await;
    let backup = Backup::from_broker(&broker).await;
    let mut client = broker.client().await;
    let id = producer_id(&mut client).await;
    let batch = |sequence| records::idempotent(id, 0, sequence, &["x"]);
    assert_eq!(client.produce("t", 0, batch(0)).await.error_code, 0);
    backup.restore(&mut broker).await;
    let produced = broker.client().await.produce("t", 0, batch(1)).await;
    assert_eq!((produced.error_code, produced.base_offset), (0, 0));
}

#[tokio::test]
async fn producer_ids_and_leader_epochs_are_never_used_again() {
    let mut broker = start().await;
    let mut client = broker.client().await;
    let old = producer_id(&mut client).await;
    let batch = |id, sequence| records::idempotent(id, 0, sequence, &["x"]);
    assert_eq!(client.produce("t", 0, batch(old, 0)).await.error_code, 0);
    let backup = Backup::from_broker(&broker).await;
    let mut ids = vec![old];
    for is_of_first_release in [false, true] {
        if is_of_first_release {
            std::fs::remove_file(backup.path.join(restored::FILE_NAME)).expect("the mark");
        }
        broker.restart().await;
        let mut client = broker.client().await;
        ids.push(producer_id(&mut client).await);
        assert_eq!(client.produce("t", 0, batch(old, 1)).await.error_code, 0);
        let remembered = leader_epoch(&broker, 0);

        backup.restore(&mut broker).await;
        let mut client = broker.client().await;
        let new = producer_id(&mut client).await;
        assert!(ids.iter().all(|id| *id < new), "{new} after {ids:?}");
        ids.push(new);
        assert_eq!(client.produce("t", 0, batch(new, 0)).await.base_offset, 1);
        // A consumer at offset 2 learns that the log differs from offset 1 on.
        let current = leader_epoch(&broker, 0);
        assert!(current > remembered, "{current} after {remembered}");
        assert_eq!(
            client.epoch_end("t", 0, current, remembered).await,
            (0, 0, 1)
        );
        // A producer learns that records are missing.
        let gap = client.produce("t", 0, batch(old, 2)).await;
        assert_eq!(gap.error_code, OUT_OF_ORDER_SEQUENCE);
    }
    let more = CreatePartitionsTopic::default()
        .with_name(topic_name("t"))
        .with_count(2)
        .with_assignments(None);
    let request = CreatePartitionsRequest::default().with_topics(vec![more]);
    broker.client().await.call(3, &request).await;
    assert_eq!(leader_epoch(&broker, 1), leader_epoch(&broker, 0));
}

#[tokio::test]
async fn no_transactional_producer_outlives_a_restore() {
    let mut broker = start().await;
    let begin = async |broker: &TestBroker, id: &str, version| {
        TransactionalProducer::begin(broker.client().await, id, version, TIMEOUT_MS).await
    };
    let mut old = Vec::new();
    for version in Version::ALL {
        for is_open in [false, true] {
            let mut producer = begin(&broker, &format!("{version:?}-{is_open}"), version).await;
            assert_eq!(producer.write("t", 0, &["kept"]).await.0, 0);
            assert_eq!(producer.end(true).await, 0);
            if is_open {
                assert_eq!(producer.write("t", 0, &["open"]).await.0, 0);
                assert_eq!(producer.commit_offset("g", "t", 7).await, 0);
            }
            old.push(producer);
        }
    }
    let backup = Backup::from_broker(&broker).await;
    // Successors fence them.
    for at in 0..old.len() {
        let successor = begin(&broker, &old[at].id, old[at].version).await;
        old.push(successor);
    }
    old.push(begin(&broker, "younger than the backup", Version::V2).await);
    backup.restore(&mut broker).await;
    for zombie in &mut old {
        zombie.client = broker.client().await;
        // Only a commit could make this record visible.
        zombie.write("t", 0, &["zombie"]).await;
        assert_ne!(zombie.end(true).await, 0, "{}", zombie.id);
        let again = init_request()
            .with_transactional_id(Some(StrBytes::from_string(zombie.id.clone()).into()))
            .with_transaction_timeout_ms(TIMEOUT_MS)
            .with_producer_id(zombie.producer_id.into())
            .with_producer_epoch(zombie.epoch);
        let code = settled(async || zombie.client.call(4, &again).await.error_code).await;
        assert_eq!(code, PRODUCER_FENCED, "{}", zombie.id);
    }
    let mut new = Vec::new();
    for zombie in &old[..4] {
        new.push(begin(&broker, &zombie.id, zombie.version).await);
    }
    // A further start is no restore.
    broker.restart().await;
    for producer in &mut new {
        assert!(
            old.iter()
                .all(|old| old.producer_id != producer.producer_id)
        );
        producer.client = broker.client().await;
        settled(async || producer.write("t", 0, &["new"]).await.0).await;
        assert_eq!(producer.end(true).await, 0);
    }
    let mut client = broker.client().await;
    let expected = [["kept"; 4], ["new"; 4]].concat();
    assert_eq!(committed_values(&mut client, "t").await, expected);
    assert_eq!(committed(&mut client, "g", 0).await, -1);
}

/// The error code once the coordinator is ready.
async fn settled(mut call: impl AsyncFnMut() -> i16) -> i16 {
    loop {
        match call().await {
            14 | 15 | 16 | 51 => tokio::time::sleep(Duration::from_millis(5)).await,
            code => return code,
        }
    }
}

/// A member of a group in which the coordinator assigns the partitions.
struct Member {
    kind: &'static str,
    group: String,
    epoch: i32,
}

impl Member {
    /// Send a heartbeat, which joins the group in epoch 0. Returns the error code.
    async fn heartbeat(&mut self, client: &mut Client) -> i16 {
        settled(async || {
            let (code, epoch) = self.send(client).await;
            self.epoch = if code == 0 { epoch } else { self.epoch };
            code
        })
        .await
    }

    async fn send(&self, client: &mut Client) -> (i16, i32) {
        let (group_id, member_id) = (self.group.clone(), "m".to_owned());
        let (member_epoch, joins) = (self.epoch, self.epoch == 0);
        match self.kind {
            "consumer" => {
                let request = ConsumerGroupHeartbeatRequest::default()
                    .with_group_id(StrBytes::from_string(group_id).into())
                    .with_member_id(StrBytes::from_string(member_id))
                    .with_member_epoch(member_epoch)
                    .with_rebalance_timeout_ms(TIMEOUT_MS)
                    .with_subscribed_topic_names(Some(vec![topic_name("t")]))
                    .with_topic_partitions(joins.then(Vec::new));
                let response = client.call(1, &request).await;
                (response.error_code, response.member_epoch)
            }
            "share" => {
                let request = ShareGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    subscribed_topic_names: Some(vec!["t".to_owned()]),
                    ..Default::default()
                };
                let response = client.call(1, &request).await;
                (response.error_code, response.member_epoch)
            }
            _ => {
                let subtopology = Subtopology {
                    subtopology_id: "0".to_owned(),
                    source_topics: vec!["t".to_owned()],
                    ..Default::default()
                };
                let request = StreamsGroupHeartbeatRequest {
                    group_id,
                    member_id,
                    member_epoch,
                    rebalance_timeout_ms: TIMEOUT_MS,
                    topology: joins.then(|| Topology {
                        epoch: 0,
                        subtopologies: vec![subtopology],
                    }),
                    active_tasks: joins.then(Vec::new),
                    standby_tasks: joins.then(Vec::new),
                    warmup_tasks: joins.then(Vec::new),
                    process_id: Some("p".to_owned()),
                    ..Default::default()
                };
                let response = client.call(1, &request).await;
                (response.error_code, response.member_epoch)
            }
        }
    }
}

async fn join_all_kinds(client: &mut Client, suffix: &str) -> Vec<Member> {
    let mut members = Vec::new();
    for kind in ["consumer", "share", "streams"] {
        let group = format!("{kind}-{suffix}");
        let mut member = Member {
            kind,
            group,
            epoch: 0,
        };
        assert_eq!(member.heartbeat(client).await, 0, "{}", member.group);
        members.push(member);
    }
    members
}

#[tokio::test]
async fn members_of_all_kinds_of_groups_join_again_and_commit_nothing_from_before() {
    let mut broker = start().await;
    let mut classic = GroupMember::new(broker.client().await, "g", 30_000).await;
    classic.join().await;
    let id = classic.id.clone();
    classic.sync(&[(&id, "all")]).await;
    assert_eq!(classic.commit(0, 2).await, 0);
    let mut client = broker.client().await;
    let mut members = join_all_kinds(&mut client, "before").await;
    let backup = Backup::from_broker(&broker).await;
    members.extend(join_all_kinds(&mut client, "after").await);

    backup.restore(&mut broker).await;
    let mut classic = classic.reconnect(broker.client().await);
    assert_eq!(classic.commit(0, 100).await, UNKNOWN_MEMBER_ID);
    let mut client = broker.client().await;
    assert_eq!(committed(&mut client, "g", 0).await, 2);
    for member in &mut members {
        let code = member.heartbeat(&mut client).await;
        assert_eq!(code, UNKNOWN_MEMBER_ID, "{}", member.group);
        member.epoch = 0;
        assert_eq!(member.heartbeat(&mut client).await, 0, "{}", member.group);
    }
}
