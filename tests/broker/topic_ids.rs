//! Requests of versions that have topic ids instead of names, and other versions that only the newest clients send.

use ottla_protocol::declared::describe_log_dirs::DescribeLogDirsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use ottla_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use ottla_protocol::messages::{
    FindCoordinatorRequest, GroupId, ListOffsetsRequest, OffsetCommitRequest, OffsetFetchRequest,
    TransactionalId, TxnOffsetCommitRequest, WriteTxnMarkersRequest,
};
use ottla_tests::TestBroker;
use ottla_tests::client::{Client, topic_name};
use ottla_tests::transactions::{TransactionalProducer, Version, committed_values};
use uuid::Uuid;

const COORDINATOR_LOAD_IN_PROGRESS: i16 = 14;
const INVALID_PRODUCER_EPOCH: i16 = 47;
const GROUP_ID_NOT_FOUND: i16 = 69;
const UNKNOWN_TOPIC_ID: i16 = 100;

const UNKNOWN: Uuid = Uuid::from_u128(77);

/// Commits offset 5 for partition 0 of each topic. Returns topic ids and error codes.
async fn commit(client: &mut Client, ids: &[Uuid]) -> Vec<(Uuid, i16)> {
    let topics = ids.iter().map(|id| {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(5);
        OffsetCommitRequestTopic::default()
            .with_topic_id(*id)
            .with_partitions(vec![partition])
    });
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId("g".into()))
        .with_topics(topics.collect());
    loop {
        let response = client.call(10, &request).await;
        let codes = response
            .topics
            .iter()
            .map(|topic| (topic.topic_id, topic.partitions[0].error_code));
        let codes: Vec<_> = codes.collect();
        if !codes
            .iter()
            .any(|(_, code)| *code == COORDINATOR_LOAD_IN_PROGRESS)
        {
            return codes;
        }
        tokio::task::yield_now().await;
    }
}

/// The offsets of partition 0 of these topics, or of all: topic ids, error codes and offsets.
async fn committed(client: &mut Client, ids: Option<&[Uuid]>) -> Vec<(Uuid, i16, i64)> {
    let topics = ids.map(|ids| {
        let topic = |id: &Uuid| {
            OffsetFetchRequestTopics::default()
                .with_topic_id(*id)
                .with_partition_indexes(vec![0])
        };
        ids.iter().map(topic).collect()
    });
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(GroupId("g".into()))
        .with_topics(topics);
    let request = OffsetFetchRequest::default().with_groups(vec![group]);
    let response = client.call(10, &request).await;
    assert_eq!(response.groups[0].error_code, 0);
    let topics = response.groups[0].topics.iter();
    topics
        .map(|topic| {
            let first = &topic.partitions[0];
            (topic.topic_id, first.error_code, first.committed_offset)
        })
        .collect()
}

#[tokio::test]
async fn offsets_are_committed_and_fetched_by_topic_id() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    let id = client.create_topic("t", 1, &[]).await.0;
    let find = FindCoordinatorRequest::default().with_coordinator_keys(vec!["g".into()]);
    client.call(4, &find).await;
    let other = Uuid::from_u128(78);
    let results = commit(&mut client, &[UNKNOWN, id, other]).await;
    let unknown = |id| (id, UNKNOWN_TOPIC_ID);
    assert_eq!(results, [unknown(UNKNOWN), (id, 0), unknown(other)]);
    let found = committed(&mut client, Some(&[UNKNOWN, id])).await;
    assert_eq!(found, [(id, 0, 5), (UNKNOWN, UNKNOWN_TOPIC_ID, -1)]);
    assert_eq!(committed(&mut client, None).await, [(id, 0, 5)]);
}

#[tokio::test]
async fn transactions_commit_offsets_by_topic_id() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    let id = client.create_topic("t", 1, &[]).await.0;
    let mut producer =
        TransactionalProducer::begin(broker.client().await, "x", Version::V2, 60_000).await;
    // Finds the coordinator of the group, and waits for it.
    assert_eq!(producer.commit_offset("g", "t", 1).await, 0);
    let request = |generation, ids: &[Uuid]| {
        let topics = ids.iter().map(|id| {
            let partition = TxnOffsetCommitRequestPartition::default().with_committed_offset(7);
            TxnOffsetCommitRequestTopic::default()
                .with_topic_id(*id)
                .with_partitions(vec![partition])
        });
        TxnOffsetCommitRequest::default()
            .with_transactional_id(TransactionalId("x".into()))
            .with_group_id(GroupId(if generation < 0 { "g" } else { "none" }.into()))
            .with_producer_id(producer.producer_id.into())
            .with_producer_epoch(producer.epoch)
            .with_generation_id_or_member_epoch(generation)
            .with_topics(topics.collect())
    };
    let response = client.call(6, &request(-1, &[id, UNKNOWN])).await;
    let codes: Vec<_> = (response.topics.iter())
        .map(|topic| (topic.topic_id, topic.partitions[0].error_code))
        .collect();
    assert_eq!(codes, [(id, 0), (UNKNOWN, UNKNOWN_TOPIC_ID)]);
    // The other group is in another partition, which may not be loaded yet.
    let mut code = COORDINATOR_LOAD_IN_PROGRESS;
    while code == COORDINATOR_LOAD_IN_PROGRESS {
        code = client.call(6, &request(3, &[id])).await.topics[0].partitions[0].error_code;
    }
    assert_eq!(code, GROUP_ID_NOT_FOUND);
    assert_eq!(producer.end(true).await, 0);
    let found = committed(&mut client, Some(&[id])).await;
    assert_eq!(found, [(id, 0, 7)]);
}

#[tokio::test]
async fn offsets_are_stored_with_the_id_of_their_topic_also_in_a_transaction() {
    let broker = TestBroker::start_with(&[("offsets.topic.num.partitions", "1")]).await;
    let mut client = broker.client().await;
    let id = client.create_topic("t", 1, &[]).await.0;
    let mut producer =
        TransactionalProducer::begin(broker.client().await, "x", Version::V1, 60_000).await;
    assert_eq!(producer.commit_offset("g", "t", 1).await, 0);
    assert_eq!(producer.end(true).await, 0);
    let stored = client.fetch("__consumer_offsets", 0, 0, 1 << 20).await;
    let stored = stored.records.expect("records");
    assert!(stored.windows(16).any(|bytes| bytes == id.as_bytes()));
}

#[tokio::test]
async fn a_late_marker_does_not_end_the_next_transaction() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    let mut producer =
        TransactionalProducer::begin(broker.client().await, "x", Version::V2, 60_000).await;
    assert_eq!(producer.write("t", 0, &["a"]).await.0, 0);
    let topic = WritableTxnMarkerTopic::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![0]);
    let abort = WritableTxnMarker::default()
        .with_producer_id(producer.producer_id.into())
        .with_producer_epoch(producer.epoch)
        .with_topics(vec![topic])
        .with_transaction_version(2);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![abort]);
    let response = client.call(2, &request).await;
    let code = response.markers[0].topics[0].partitions[0].error_code;
    assert_eq!(code, INVALID_PRODUCER_EPOCH);
    assert_eq!(producer.end(true).await, 0);
    assert_eq!(committed_values(&mut client, "t").await, ["a"]);
}

#[tokio::test]
async fn versions_without_new_fields_are_answered() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    let dirs = client.call(5, &DescribeLogDirsRequest::default()).await;
    assert!(!dirs.results[0].is_cordoned);

    // The first record that is not in tiered storage yet.
    let pending_upload = ListOffsetsPartition::default().with_timestamp(-6);
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![pending_upload]);
    let request = ListOffsetsRequest::default().with_topics(vec![topic]);
    let response = client.call(11, &request).await;
    let found = &response.topics[0].partitions[0];
    assert_eq!((found.error_code, found.offset), (0, -1));
}
