//! A broker stays within its memory and its descriptors, and goes on serving.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use ottla_protocol::messages::{
    BrokerId, CreateTopicsRequest, DescribeGroupsRequest, GroupId, JoinGroupRequest,
};
use ottla_protocol::record::builder::BatchBuilder;
use ottla_tests::client::{Client, fetch_request, produce_request, topic_name};
use ottla_tests::groups::GroupMember;
use ottla_tests::node::{Node, eventually};
use ottla_tests::records::Codec;
use ottla_tests::{TestBroker, records};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
const MAX_TIMESTAMP: i64 = -3;

#[tokio::test]
async fn requests_that_wait_for_a_follower_leave_the_memory_to_others() {
    let mut controllers = Node::voters(OTTLA, 1);
    controllers[0].only_controller();
    let mut brokers = [2, 3].map(|id| Node::new(OTTLA, id));
    for broker in &mut brokers {
        broker.only_broker(&controllers);
    }
    for node in controllers.iter_mut().chain(&mut brokers) {
        node.set("broker.session.timeout.ms=600000");
        node.set("replica.lag.time.max.ms=600000");
        node.set("ottla.receive.memory.bytes=1MiB");
        node.start();
    }
    brokers.iter().for_each(Node::ready);
    let [leader, follower] = &brokers;
    let connect = || Client::connect(leader.address.parse().unwrap());
    let (mut waiting, mut other) = (connect().await, connect().await);
    let replicas =
        CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(2), BrokerId(3)]);
    let topic = CreatableTopic::default()
        .with_name(topic_name("t"))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![replicas]);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]);
    let created = other.call(7, &create.with_timeout_ms(30_000)).await;
    assert_eq!(created.topics[0].error_code, 0);
    eventually(|| leader.ask("produce t", "first\n"));

    follower.signal("STOP");
    let batch = records::batch(&[&"x".repeat(400_000)]);
    let request = |acks| produce_request("t", 0, batch.clone(), acks).with_timeout_ms(600_000);
    let writes = async {
        for _ in 0..8 {
            waiting.send(9, &request(-1)).await;
        }
        // Until all of those are in the log.
        for own in 0.. {
            let response = other.call(9, &request(1)).await;
            let written = &response.responses[0].partition_responses[0];
            assert_eq!(written.error_code, 0);
            if written.base_offset >= 9 + own {
                break;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let limit = Duration::from_secs(60);
    tokio::time::timeout(limit, writes).await.unwrap();
}

#[tokio::test]
async fn members_that_wait_for_a_rebalance_leave_the_memory_to_others() {
    const WAITING: usize = 8;
    let broker = TestBroker::start_with(&[("ottla.receive.memory.bytes", "1MiB")]).await;
    let mut late = GroupMember::new(broker.client().await, "g", 600_000).await;
    assert_eq!(late.join().await.error_code, 0);
    let group = GroupId(StrBytes::from_static_str("g"));
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(StrBytes::from_static_str("range"))
        .with_metadata(vec![0; 400_000].into());
    let join = JoinGroupRequest::default()
        .with_group_id(group.clone())
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(600_000)
        .with_protocol_type(StrBytes::from_static_str("consumer"))
        .with_protocols(vec![protocol]);
    let describe = DescribeGroupsRequest::default().with_groups(vec![group]);
    let joins = async {
        let (mut clients, mut admin) = (Vec::new(), broker.client().await);
        for _ in 0..WAITING {
            let mut client = broker.client().await;
            client.send(3, &join).await;
            clients.push(client);
        }
        while admin.call(5, &describe).await.groups[0].members.len() <= WAITING {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let limit = Duration::from_secs(60);
    tokio::time::timeout(limit, joins).await.unwrap();
    assert_eq!(late.join().await.members.len(), WAITING + 1);
}

#[tokio::test]
async fn a_long_fetch_request_does_not_hold_its_memory_for_as_long_as_it_likes() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    let mut fetch = fetch_request("t", &[(0, 0)], 1 << 20);
    (fetch.max_wait_ms, fetch.min_bytes) = (i32::MAX, 1);
    (fetch.unknown_tagged_fields).insert(99, vec![0; 100_000].into());
    let response = client.call(12, &fetch).await;
    assert_eq!(response.responses[0].partitions[0].error_code, 0);
}

#[tokio::test]
async fn with_little_memory_only_very_large_records_are_refused() {
    let batch =
        |count, bytes| records::compressed(Codec::Snappy, &vec![&*"x".repeat(bytes); count]);
    let broker = TestBroker::start_with(&[("ottla.memory.bytes", "64MiB")]).await;
    let mut client = broker.client().await;
    let invalid = ResponseError::InvalidRecord.code();
    for (topic, configs, of_largest) in [
        ("usual", &[][..], invalid),
        (
            "records",
            &[("max.decompressed.message.bytes", "9000000")],
            0,
        ),
        ("batches", &[("max.message.bytes", "9000000")], 0),
    ] {
        client.create_topic(topic, 1, configs).await;
        for (count, bytes, code) in [
            (1, 1000, 0),
            (1, 3 << 20, 0),
            (50, 100_000, 0),
            (1, 5 << 20, of_largest),
        ] {
            let written = client.produce(topic, 0, batch(count, bytes)).await;
            assert_eq!(written.error_code, code, "{topic}: {count} of {bytes}");
        }
    }
}

#[tokio::test]
async fn no_search_or_read_uses_up_the_descriptors() {
    const SEGMENTS: i64 = 40;
    const PARTITIONS: i32 = 4;
    let first = records::now_ms() - 100_000;
    let mut broker = TestBroker::start().await;
    let mut client = broker.client().await;
    (client.create_topic("t", PARTITIONS, &[("segment.ms", "1")])).await;
    client.create_topic("other", 1, &[]).await;
    for segment in 0..SEGMENTS {
        for partition in 0..PARTITIONS {
            let batch = records::at(&[(first + 10 * segment, "x")]);
            client
                .call(9, &produce_request("t", partition, batch, 1))
                .await;
        }
    }
    broker.stop().await;

    let limited = Node::on(OTTLA, broker.data_dir())
        .with_open_files(160)
        .started();
    let mut client = Client::connect(limited.addr()).await;
    for partition in 0..PARTITIONS {
        let late = first + 10 * (SEGMENTS - 2);
        for (timestamp, offset) in [(late, SEGMENTS - 2), (MAX_TIMESTAMP, SEGMENTS - 1)] {
            let found = client.list_offset("t", partition, timestamp).await;
            assert_eq!((found.error_code, found.offset), (0, offset));
        }
    }
    let mut positions: Vec<_> = (0..PARTITIONS).map(|partition| (partition, 0)).collect();
    while positions.iter().any(|(_, offset)| *offset < SEGMENTS) {
        let before = positions.clone();
        let response = (client.call(12, &fetch_request("t", &positions, 1 << 20))).await;
        for read in &response.responses[0].partitions {
            assert_eq!(read.error_code, 0);
            let (_, next) = &mut positions[read.partition_index as usize];
            for offset in records::offsets(read.records.as_deref().unwrap_or_default()) {
                assert_eq!(offset, *next);
                *next += 1;
            }
        }
        assert_ne!(positions, before);
    }
    let mut newcomer = Client::connect(limited.addr()).await;
    let written = newcomer.produce("other", 0, records::batch(&["x"])).await;
    assert_eq!(written.error_code, 0);
}

#[tokio::test]
async fn neither_rapid_rolls_nor_their_recovery_use_up_the_descriptors() {
    write_with_few_descriptors(4, 100).await;
}

#[tokio::test]
async fn more_partitions_can_be_written_than_there_are_descriptors() {
    write_with_few_descriptors(200, 2).await;
}

#[tokio::test]
async fn a_log_with_more_segments_than_descriptors_is_compacted() {
    const SEGMENTS: i64 = 200;
    let first = records::now_ms() - 100_000;
    let mut broker = TestBroker::start().await;
    let mut client = broker.client().await;
    (client.alter_brokers(&[("log.cleaner.backoff.ms", "100")])).await;
    broker.stop().await;

    let dir = broker.data_dir();
    let limited = Node::on(OTTLA, dir).with_open_files(160).started();
    let mut client = Client::connect(limited.addr()).await;
    (client.create_topic("t", 1, &[("segment.ms", "1")])).await;
    for offset in 0..SEGMENTS {
        let mut batch = BatchBuilder::new();
        batch.append(Timestamp(first + 10 * offset), Some(b"key"), Some(b"x"));
        let request = produce_request("t", 0, batch.build().unwrap().to_bytes(), 1);
        let response = client.call(9, &request).await;
        assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    }
    (client.alter_topic("t", &[("cleanup.policy", "compact")])).await;
    let last_inactive = dir.join(format!("t-0/{:020}.log", SEGMENTS - 2));
    eventually(|| match last_inactive.exists() {
        true => Err("the last group is not compacted".into()),
        false => Ok(()),
    });
    let read = client.fetch("t", 0, 0, 1 << 20).await;
    assert_eq!(records::offsets(&read.records.unwrap())[0], SEGMENTS - 2);
    // With this limit a group has five segments. After a failed run, the next one would have merged the first groups.
    assert!(dir.join(format!("t-0/{:020}.log", 5)).exists());
}

/// Writes this many segments with acks=1, kills the broker, and writes as many again with acks=all.
async fn write_with_few_descriptors(partitions: i32, segments: i64) {
    let first = records::now_ms() - 100_000;
    let dir = tempfile::tempdir().unwrap();
    for (life, acks) in [(0, 1), (1, -1)] {
        let mut broker = Node::on(OTTLA, dir.path()).with_open_files(160).started();
        let mut client = Client::connect(broker.addr()).await;
        if life == 0 {
            (client.create_topic("t", partitions, &[("segment.ms", "1")])).await;
        }
        for offset in life * segments..(life + 1) * segments {
            for partition in 0..partitions {
                let batch = records::at(&[(first + 10 * offset, "x")]);
                let request = produce_request("t", partition, batch, acks);
                let response = client.call(9, &request).await;
                let written = &response.responses[0].partition_responses[0];
                assert_eq!((written.error_code, written.base_offset), (0, offset));
            }
        }
        broker.kill();
    }
}
