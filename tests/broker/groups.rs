//! Classic groups: members join, leave and time out, static members return, and committed offsets survive a kill. Also
//! the topic regular expressions of consumer groups, protocols that are turned off, and the sessions of share groups.

use std::time::Duration;

use ottla_protocol::declared::share_fetch::{FetchPartition, FetchTopic, ShareFetchRequest};
use ottla_protocol::declared::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::{
    ConsumerGroupHeartbeatRequest, FindCoordinatorRequest, MetadataRequest,
};
use ottla_tests::TestBroker;
use ottla_tests::client::Client;
use ottla_tests::groups::{GroupMember, committed};
use ottla_tests::node::Node;
use tempfile::TempDir;
use tokio::time::Instant;

const NOT_COORDINATOR: i16 = 16;
const REBALANCE_IN_PROGRESS: i16 = 27;
const UNKNOWN_MEMBER_ID: i16 = 25;
const FENCED_INSTANCE_ID: i16 = 82;
const SESSION_MS: i32 = 30_000;

async fn broker() -> TestBroker {
    TestBroker::start_with(&[
        ("group.initial.rebalance.delay.ms", "0"),
        ("group.min.session.timeout.ms", "100"),
    ])
    .await
}

async fn member(broker: &TestBroker, session_ms: i32) -> GroupMember {
    GroupMember::new(broker.client().await, "g", session_ms).await
}

/// Both join. The existing member rejoins when its heartbeat returns REBALANCE_IN_PROGRESS.
async fn join_both(old: &mut GroupMember, new: &mut GroupMember) {
    let (_, _) = tokio::join!(new.join(), async {
        old.heartbeat_until(REBALANCE_IN_PROGRESS).await;
        assert_eq!(old.join().await.error_code, 0);
    });
    assert_eq!(old.generation, new.generation);
}

#[tokio::test]
async fn members_join_leave_and_time_out() {
    let broker = broker().await;
    let mut a = member(&broker, SESSION_MS).await;
    let joined = a.join().await;
    assert_eq!((joined.error_code, joined.generation_id), (0, 1));
    assert_eq!(joined.leader, a.id);
    let id = a.id.clone();
    assert_eq!(a.sync(&[(&id, "all")]).await, (0, "all".into()));
    assert_eq!(a.heartbeat().await, 0);

    let mut b = member(&broker, SESSION_MS).await;
    join_both(&mut a, &mut b).await;
    let (a_id, b_id) = (a.id.clone(), b.id.clone());
    let parts = [(&a_id, "half"), (&b_id, "rest")];
    let (of_a, of_b) = tokio::join!(a.sync(&parts), b.sync(&[]));
    assert_eq!((of_a, of_b), ((0, "half".into()), (0, "rest".into())));
    assert_eq!((a.heartbeat().await, b.heartbeat().await), (0, 0));

    assert_eq!(b.leave().await, 0);
    assert_eq!(b.heartbeat().await, UNKNOWN_MEMBER_ID);
    assert_eq!(a.heartbeat().await, REBALANCE_IN_PROGRESS);
    assert_eq!((a.join().await.generation_id, a.generation), (3, 3));
    assert_eq!(a.sync(&[(&a_id, "all")]).await, (0, "all".into()));

    let mut dies = member(&broker, 500).await;
    join_both(&mut a, &mut dies).await;
    let dies_id = dies.id.clone();
    assert_eq!(a.sync(&[(&a_id, "half"), (&dies_id, "rest")]).await.0, 0);
    assert_eq!(dies.sync(&[]).await, (0, "rest".into()));
    drop(dies);
    a.heartbeat_until(REBALANCE_IN_PROGRESS).await;
    let alone = a.join().await;
    assert_eq!((alone.generation_id, alone.members.len()), (5, 1));
}

#[tokio::test]
async fn a_static_member_rejoins_without_a_rebalance() {
    let broker = broker().await;
    let mut a = member(&broker, SESSION_MS).await.with_instance("a");
    let mut b = member(&broker, SESSION_MS).await.with_instance("b");
    a.join().await;
    let id = a.id.clone();
    a.sync(&[(&id, "all")]).await;
    join_both(&mut a, &mut b).await;
    let b_id = b.id.clone();
    assert_eq!(a.sync(&[(&id, "half"), (&b_id, "rest")]).await.0, 0);
    assert_eq!(b.sync(&[]).await.0, 0);

    let mut again = member(&broker, SESSION_MS).await.with_instance("b");
    let joined = again.join().await;
    assert_eq!((joined.error_code, joined.generation_id), (0, a.generation));
    assert_ne!(again.id, b_id);
    assert_eq!(again.sync(&[]).await, (0, "rest".into()));
    assert_eq!(a.heartbeat().await, 0, "no rebalance");
    assert_eq!(b.heartbeat().await, FENCED_INSTANCE_ID);
}

#[tokio::test]
async fn groups_and_commits_survive_sigkill() {
    let dir = TempDir::new().unwrap();
    let program = env!("CARGO_BIN_EXE_ottla-under-test");
    let mut broker = Node::on(program, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await;
    client.create_topic("t", 3, &[]).await;
    let connection = Client::connect(broker.addr()).await;
    let mut member = GroupMember::new(connection, "g", SESSION_MS).await;
    member.join().await;
    let id = member.id.clone();
    assert_eq!(member.sync(&[(&id, "all")]).await.0, 0);
    for round in 0..3 {
        for offset in 0..20 {
            assert_eq!(member.commit(round, offset).await, 0);
        }
        broker.kill();
        broker = Node::on(program, dir.path()).started();
        let mut client = Client::connect(broker.addr()).await;
        for partition in 0..3 {
            let expected = if partition <= round { 19 } else { -1 };
            assert_eq!(committed(&mut client, "g", partition).await, expected);
        }
        // The member continues in its generation, on a new connection.
        member = member.reconnect(client);
        assert_eq!(member.heartbeat().await, 0);
    }
}

#[tokio::test]
async fn the_offsets_topic_is_created_on_first_use() {
    let broker = TestBroker::start_with(&[("offsets.topic.num.partitions", "7")]).await;
    let mut client = broker.client().await;
    let all = MetadataRequest::default().with_topics(None);
    assert!(client.call(12, &all).await.topics.is_empty());
    let _ = member(&broker, SESSION_MS).await;
    let topics = client.call(12, &all).await.topics;
    assert_eq!(topics.len(), 1);
    assert_eq!(
        topics[0].name.as_ref().unwrap().as_str(),
        "__consumer_offsets"
    );
    assert!(topics[0].is_internal);
    assert_eq!(topics[0].partitions.len(), 7);
}

#[tokio::test]
async fn the_coordinator_starts_again_after_its_topic_is_deleted() {
    let broker = broker().await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    for round in 0..2 {
        let mut a = member(&broker, SESSION_MS).await;
        assert_eq!(committed(&mut client, "g", 0).await, -1, "{round}");
        assert_eq!(a.join().await.error_code, 0);
        let id = a.id.clone();
        assert_eq!(a.sync(&[(&id, "all")]).await, (0, "all".into()));
        assert_eq!(a.commit(0, 5).await, 0);
        assert_eq!(committed(&mut client, "g", 0).await, 5);
        let mut forcing = broker.client().await.named("ottla-force");
        forcing.delete_topic("__consumer_offsets").await;
        assert_eq!(a.heartbeat().await, NOT_COORDINATOR);
    }
}

/// Apache Kafka's coordinator includes internal topics, and clients leave the matching to the broker.
#[tokio::test]
async fn the_regular_expression_of_a_consumer_group_matches_internal_topics() {
    let broker = TestBroker::start_with(&[("offsets.topic.num.partitions", "1")]).await;
    let mut client = broker.client().await;
    let text = StrBytes::from_static_str;
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g")]);
    assert_eq!(client.call(4, &find).await.coordinators[0].error_code, 0);
    let mut heartbeat = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("g").into())
        .with_member_id(text("m"))
        .with_rebalance_timeout_ms(10_000)
        .with_subscribed_topic_names(Some(Vec::new()))
        .with_subscribed_topic_regex(Some(text("__consumer_.*")))
        .with_topic_partitions(Some(Vec::new()));
    let deadline = Instant::now() + Duration::from_secs(20);
    let assigned = loop {
        let answer = client.call(1, &heartbeat).await;
        let topics = answer
            .assignment
            .map(|assignment| assignment.topic_partitions);
        if let Some(topic) = topics.and_then(|topics| topics.into_iter().next()) {
            break topic;
        }
        assert!(Instant::now() < deadline, "no partition was assigned");
        if answer.error_code == 0 {
            heartbeat.member_epoch = answer.member_epoch;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    assert_eq!(assigned.partitions, [0]);
}

#[tokio::test]
async fn only_the_listed_group_protocols_are_served() {
    for (protocols, consumer, streams) in [
        ("classic,streams", false, true),
        ("classic,consumer", true, false),
    ] {
        let broker =
            TestBroker::start_with(&[("group.coordinator.rebalance.protocols", protocols)]).await;
        let mut client = broker.client().await;
        let answer = client
            .call(1, &ConsumerGroupHeartbeatRequest::default())
            .await;
        assert_eq!(answer.error_code != 35, consumer, "{protocols}");
        let answer = client
            .call(0, &StreamsGroupHeartbeatRequest::default())
            .await;
        assert_eq!(answer.error_code != 35, streams, "{protocols}");
    }
}

#[tokio::test]
async fn a_share_fetch_lists_an_empty_partition_when_it_is_new_in_the_session() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    client.create_topic("t", 2, &[]).await;
    let topic_id = broker
        .metadata()
        .topics
        .by_name("t")
        .expect("the topic")
        .id();
    for (epoch, named, expected) in [(0, 0..1, vec![0]), (1, 0..2, vec![1]), (2, 0..2, vec![])] {
        let partitions = named.map(|partition_index| FetchPartition {
            partition_index,
            ..Default::default()
        });
        // With no room for records, the group needs no state.
        let request = ShareFetchRequest {
            group_id: Some("g".to_owned()),
            member_id: Some("m".to_owned()),
            share_session_epoch: epoch,
            max_records: 0,
            topics: vec![FetchTopic {
                topic_id,
                partitions: partitions.collect(),
            }],
            ..Default::default()
        };
        let answer = client.call(1, &request).await;
        let listed = answer.responses.iter().flat_map(|topic| &topic.partitions);
        let listed: Vec<_> = listed.map(|it| it.partition_index).collect();
        assert_eq!((answer.error_code, listed), (0, expected), "epoch {epoch}");
    }
}

#[tokio::test]
async fn the_command_describes_a_group_while_only_the_classic_protocol_is_served() {
    let dir = TempDir::new().unwrap();
    let broker = Node::on(env!("CARGO_BIN_EXE_ottla-under-test"), dir.path())
        .with(&["group.coordinator.rebalance.protocols=classic"])
        .started();
    let mut client = Client::connect(broker.addr()).await;
    client.create_topic("t", 1, &[]).await;
    let mut member = GroupMember::new(client, "g", SESSION_MS).await;
    member.join().await;
    let id = member.id.clone();
    assert_eq!(member.sync(&[(&id, "")]).await.0, 0);
    assert_eq!(member.commit(0, 0).await, 0);
    let described = broker.ask("group describe g", "").unwrap();
    let is_row = |line: &str| line.split_whitespace().take(4).eq(["g", "t", "0", "0"]);
    assert!(described.lines().any(is_row), "{described}");
    assert!(described.contains("has no partitions"), "{described}");
}
