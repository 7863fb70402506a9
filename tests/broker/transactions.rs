//! Transactions, with both protocol versions.

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use ottla_protocol::messages::*;
use ottla_tests::client::{Client, produce_request, topic_name};
use ottla_tests::transactions::{
    TransactionalProducer, Version, committed_values, fetch_committed,
};
use ottla_tests::{TestBroker, records};

const TIMEOUT_MS: i32 = 60_000;

async fn producer(broker: &TestBroker, id: &str, version: Version) -> TransactionalProducer {
    TransactionalProducer::begin(broker.client().await, id, version, TIMEOUT_MS).await
}

async fn group_offset(client: &mut Client, group: &str, require_stable: bool) -> (i16, i64) {
    let find = FindCoordinatorRequest::default()
        .with_coordinator_keys(vec![StrBytes::from_string(group.to_owned())]);
    client.call(4, &find).await;
    let topic = OffsetFetchRequestTopics::default()
        .with_name(StrBytes::from_static_str("t").into())
        .with_partition_indexes(vec![0]);
    let group = OffsetFetchRequestGroup::default()
        .with_group_id(StrBytes::from_string(group.to_owned()).into())
        .with_topics(Some(vec![topic]));
    let request = OffsetFetchRequest::default()
        .with_groups(vec![group])
        .with_require_stable(require_stable);
    loop {
        let response = client.call(8, &request).await;
        let group = &response.groups[0];
        // COORDINATOR_LOAD_IN_PROGRESS is transient.
        if group.error_code != 14 {
            assert_eq!(group.error_code, 0);
            let partition = &group.topics[0].partitions[0];
            return (partition.error_code, partition.committed_offset);
        }
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn read_committed_returns_only_committed_transactions() {
    for version in Version::ALL {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", 1, &[]).await;
        let mut one = producer(&broker, "one", version).await;
        let mut two = producer(&broker, "two", version).await;
        assert_eq!(one.write("t", 0, &["a1", "a2"]).await, (0, 0));
        assert_eq!(two.write("t", 0, &["b1"]).await, (0, 2));
        let open = fetch_committed(&mut client, "t", 0, 0).await;
        assert_eq!((open.last_stable_offset, open.high_watermark), (0, 3));
        assert_eq!(two.end(false).await, 0);
        assert_eq!(committed_values(&mut client, "t").await, [""; 0]);
        assert_eq!(one.write("t", 0, &["a3"]).await, (0, 4));
        assert_eq!(one.end(true).await, 0);
        assert_eq!(
            committed_values(&mut client, "t").await,
            ["a1", "a2", "a3"],
            "{version:?}"
        );
        for round in 0..20 {
            let value = round.to_string();
            assert_eq!(one.write("t", 0, &[&value]).await.0, 0);
            assert_eq!(one.end(round % 3 != 0).await, 0, "{version:?} {round}");
        }
        let committed = (0..20).filter(|round| round % 3 != 0);
        let expected: Vec<_> = committed.map(|round: i32| round.to_string()).collect();
        assert_eq!(committed_values(&mut client, "t").await[3..], expected);
    }
}

/// Most of the cost of a transaction, apart from its records, are flushes.
#[tokio::test]
async fn a_transaction_causes_only_the_necessary_flushes() {
    const ROUNDS: u32 = 20;
    // Flushes for adding the partition, the batch, the outcome and the marker. The completion is flushed with the next
    // write.
    const EACH: u32 = 4;
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    let mut one = producer(&broker, "one", Version::V2).await;
    let before = flushes(&broker).await;
    for _ in 0..ROUNDS {
        assert_eq!(one.write("t", 0, &["a"]).await.0, 0);
        assert_eq!(one.end(true).await, 0);
    }
    let taken = flushes(&broker).await - before;
    // A flush is counted shortly after the requests that wait for it have continued.
    let expected = f64::from(EACH * ROUNDS - 1)..=f64::from(EACH * ROUNDS + 1);
    assert!(expected.contains(&taken), "{taken} flushes");
}

async fn flushes(broker: &TestBroker) -> f64 {
    let series = "kafka_log_logflushstats_logflushrateandtimems_count ";
    broker.metric(series).await.expect("the series")
}

#[tokio::test]
async fn a_second_producer_with_the_id_fences_the_first() {
    for version in Version::ALL {
        let broker = TestBroker::start().await;
        broker.client().await.create_topic("t", 1, &[]).await;
        let mut zombie = producer(&broker, "id", version).await;
        assert_eq!(zombie.write("t", 0, &["zombie"]).await.0, 0);
        let mut new = producer(&broker, "id", version).await;
        assert_eq!(new.producer_id, zombie.producer_id);
        assert!(new.epoch > zombie.epoch);
        // INVALID_PRODUCER_EPOCH for Produce requests, PRODUCER_FENCED for others.
        let version_of_produce = if version == Version::V1 { 11 } else { 12 };
        let written = zombie.produce(version_of_produce, "t", 0, &["again"]).await;
        assert_eq!(written.0, 47);
        assert_eq!(zombie.end(true).await, 90);
        assert_eq!(
            zombie.commit_offset("g", "t", 1).await,
            if version == Version::V1 { 90 } else { 47 }
        );
        assert_eq!(new.write("t", 0, &["new"]).await.0, 0);
        assert_eq!(new.end(true).await, 0);
        let mut client = broker.client().await;
        assert_eq!(committed_values(&mut client, "t").await, ["new"]);
    }
}

#[tokio::test]
async fn a_transaction_is_aborted_after_its_timeout() {
    for version in Version::ALL {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", 1, &[]).await;
        let connection = broker.client().await;
        let mut slow = TransactionalProducer::begin(connection, "id", version, 2_000).await;
        assert_eq!(slow.write("t", 0, &["late"]).await.0, 0);
        // The marker advances the last stable offset.
        let data = fetch_committed(&mut client, "t", 0, 20_000).await;
        assert_eq!(data.last_stable_offset, 2);
        assert_eq!(committed_values(&mut client, "t").await, [""; 0]);
        let commit = slow.end(true).await;
        assert_eq!(commit, 90, "PRODUCER_FENCED");
        if version == Version::V2 {
            // The producer gets its new epoch when it aborts, and continues.
            assert_eq!(slow.end(false).await, 0);
            assert_eq!(slow.write("t", 0, &["next"]).await.0, 0);
            assert_eq!(slow.end(true).await, 0);
            assert_eq!(committed_values(&mut client, "t").await, ["next"]);
        }
    }
}

#[tokio::test]
async fn offsets_of_a_transaction_are_visible_after_its_commit() {
    for version in Version::ALL {
        let broker = TestBroker::start().await;
        let mut client = broker.client().await;
        client.create_topic("t", 1, &[]).await;
        assert_eq!(group_offset(&mut client, "g", true).await, (0, -1));
        let mut producer = producer(&broker, "id", version).await;
        assert_eq!(producer.commit_offset("g", "t", 7).await, 0);
        assert_eq!(group_offset(&mut client, "g", false).await, (0, -1));
        // UNSTABLE_OFFSET_COMMIT
        assert_eq!(group_offset(&mut client, "g", true).await, (88, -1));
        assert_eq!(producer.end(true).await, 0);
        assert_eq!(group_offset(&mut client, "g", true).await, (0, 7));
        assert_eq!(producer.commit_offset("g", "t", 9).await, 0);
        assert_eq!(producer.end(false).await, 0);
        assert_eq!(group_offset(&mut client, "g", true).await, (0, 7));
    }
}

#[tokio::test]
async fn open_transactions_survive_a_restart() {
    for version in Version::ALL {
        let mut broker = TestBroker::start().await;
        broker.client().await.create_topic("t", 1, &[]).await;
        let mut before = producer(&broker, "id", version).await;
        assert_eq!(before.write("t", 0, &["kept"]).await.0, 0);
        assert_eq!(before.end(true).await, 0);
        assert_eq!(before.write("t", 0, &["open"]).await.0, 0);
        assert_eq!(before.commit_offset("g", "t", 3).await, 0);
        broker.restart().await;
        before.client = broker.client().await;
        let mut client = broker.client().await;
        assert_eq!(committed_values(&mut client, "t").await, ["kept"]);
        assert_eq!(group_offset(&mut client, "g", true).await, (88, -1));
        assert_eq!(before.end(true).await, 0, "{version:?}");
        assert_eq!(committed_values(&mut client, "t").await, ["kept", "open"]);
        assert_eq!(group_offset(&mut client, "g", true).await, (0, 3));
        // Completed transactions remain completed.
        assert_eq!(before.commit_offset("g", "t", 4).await, 0);
        assert_eq!(before.end(false).await, 0);
        broker.restart().await;
        let mut client = broker.client().await;
        assert_eq!(committed_values(&mut client, "t").await, ["kept", "open"]);
        assert_eq!(group_offset(&mut client, "g", true).await, (0, 3));
    }
}

#[tokio::test]
async fn a_write_outside_of_the_transaction_is_rejected() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    let mut producer = producer(&broker, "id", Version::V1).await;
    // INVALID_TXN_STATE to old clients, TRANSACTION_ABORTABLE to newer ones.
    assert_eq!(producer.produce(10, "t", 0, &["x"]).await.0, 48);
    assert_eq!(producer.produce(11, "t", 0, &["x"]).await.0, 120);
    assert_eq!(producer.add_partition("t", 0).await, 0);
    assert_eq!(producer.add_partition("none", 0).await, 3);
    assert_eq!(producer.produce(10, "t", 0, &["x"]).await.0, 0);
    assert_eq!(producer.end(true).await, 0);
    assert_eq!(producer.produce(11, "t", 0, &["y"]).await.0, 120);
    producer.epoch += 1;
    assert_eq!(producer.produce(11, "t", 0, &["y"]).await.0, 47);
    producer.producer_id += 1000;
    // INVALID_PRODUCER_ID_MAPPING
    assert_eq!(producer.produce(11, "t", 0, &["y"]).await.0, 49);
    assert_eq!(producer.end(true).await, 49);
    assert_eq!(committed_values(&mut client, "t").await, ["x"]);
}

#[tokio::test]
async fn transaction_timeouts_are_limited() {
    let broker = TestBroker::start_with(&[("transaction.max.timeout.ms", "5000")]).await;
    let mut producer =
        TransactionalProducer::begin(broker.client().await, "id", Version::V1, 5000).await;
    // INVALID_TRANSACTION_TIMEOUT
    assert_eq!(producer.initialize(5001).await, 50);
    assert_eq!(producer.initialize(0).await, 50);
}

#[tokio::test]
async fn the_coordinator_starts_again_after_its_topic_is_deleted() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await.named("ottla-force");
    client.create_topic("t", 1, &[]).await;
    for round in 0..2 {
        let mut one = producer(&broker, "one", Version::V2).await;
        assert_eq!(one.write("t", 0, &["a"]).await.0, 0);
        assert_eq!(one.end(true).await, 0);
        // InitProducerId returns after the markers are written.
        producer(&broker, "one", Version::V2).await;
        assert_eq!(committed_values(&mut client, "t").await.len(), round + 1);
        client.delete_topic("__transaction_state").await;
    }
}

/// The error codes of one Produce request with a batch for each of these partitions of `t`.
async fn produce_to_all(
    producer: &mut TransactionalProducer,
    version: i16,
    partitions: std::ops::Range<i32>,
    sequence: i32,
) -> Vec<i16> {
    let batch = records::transactional(producer.producer_id, producer.epoch, sequence, &["x"]);
    let id = StrBytes::from_string(producer.id.clone());
    let mut request = produce_request("t", 0, batch, -1).with_transactional_id(Some(id.into()));
    let data = &mut request.topic_data[0].partition_data;
    let one = data.remove(0);
    data.extend(partitions.map(|index| one.clone().with_index(index)));
    let response = producer.client.call(version, &request).await;
    let partitions = response.responses[0].partition_responses.iter();
    partitions.map(|partition| partition.error_code).collect()
}

#[tokio::test]
async fn the_partitions_of_a_request_join_the_transaction_together() {
    let broker = TestBroker::start_with(&[("transaction.state.log.num.partitions", "1")]).await;
    let mut client = broker.client().await;
    client.create_topic("t", 5, &[]).await;
    let mut producer = producer(&broker, "id", Version::V2).await;
    let before = client
        .list_offset("__transaction_state", 0, -1)
        .await
        .offset;
    // The last one does not exist.
    let codes = produce_to_all(&mut producer, 12, 0..6, 0).await;
    assert_eq!(codes, [0, 0, 0, 0, 0, 3]);
    let after = client
        .list_offset("__transaction_state", 0, -1)
        .await
        .offset;
    assert_eq!(after, before + 1);
}

#[tokio::test]
async fn each_partition_of_a_request_is_verified_and_keeps_the_order_of_its_batches() {
    let broker = TestBroker::start().await;
    broker.client().await.create_topic("t", 3, &[]).await;
    let mut producer = producer(&broker, "id", Version::V1).await;
    assert_eq!(producer.add_partition("t", 1).await, 0);
    // TRANSACTION_ABORTABLE
    let codes = produce_to_all(&mut producer, 11, 0..3, 0).await;
    assert_eq!(codes, [120, 0, 120]);
    assert_eq!(producer.add_partition("t", 0).await, 0);
    // OUT_OF_ORDER_SEQUENCE_NUMBER: the first batch is still missing.
    let codes = produce_to_all(&mut producer, 11, 0..3, 1).await;
    assert_eq!(codes, [45, 0, 120]);
    for sequence in [0, 1] {
        assert_eq!(produce_to_all(&mut producer, 11, 0..1, sequence).await, [0]);
    }
}

#[tokio::test]
async fn a_late_marker_ends_neither_records_nor_offsets_of_the_next_transaction() {
    use ottla_protocol::messages::write_txn_markers_request as markers;
    let broker = TestBroker::start_with(&[("offsets.topic.num.partitions", "1")]).await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    let mut producer = producer(&broker, "id", Version::V2).await;
    for (value, offset) in [("committed", 1), ("aborted", 2)] {
        assert_eq!(producer.write("t", 0, &[value]).await.0, 0);
        assert_eq!(producer.commit_offset("g", "t", offset).await, 0);
        if value == "committed" {
            assert_eq!(producer.end(true).await, 0);
        }
    }
    let topics = ["__consumer_offsets", "none", "t"].map(|name| {
        markers::WritableTxnMarkerTopic::default()
            .with_name(topic_name(name))
            .with_partition_indexes(vec![0])
    });
    let again = markers::WritableTxnMarker::default()
        .with_producer_id(producer.producer_id.into())
        .with_producer_epoch(producer.epoch)
        .with_transaction_result(true)
        .with_topics(topics.into())
        .with_transaction_version(2);
    let request = markers::WriteTxnMarkersRequest::default().with_markers(vec![again]);
    let response = client.call(2, &request).await;
    let topics = response.markers[0].topics.iter();
    let codes: Vec<_> = topics.map(|topic| topic.partitions[0].error_code).collect();
    // INVALID_PRODUCER_EPOCH
    assert_eq!(codes, [47, 3, 47]);
    assert_eq!(producer.end(false).await, 0);
    // InitProducerId returns after the markers are written.
    assert_eq!(producer.initialize(TIMEOUT_MS).await, 0);
    assert_eq!(committed_values(&mut client, "t").await, ["committed"]);
    assert_eq!(group_offset(&mut client, "g", true).await, (0, 1));
}

#[tokio::test]
async fn a_producer_is_told_to_retry_and_why_while_there_is_no_coordinator() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    let batch = records::transactional(7, 0, 0, &["x"]);
    let id = StrBytes::from_static_str("id");
    let request = produce_request("t", 0, batch, -1).with_transactional_id(Some(id.into()));
    for version in [11, 12] {
        let response = client.call(version, &request).await;
        let answer = &response.responses[0].partition_responses[0];
        // NOT_ENOUGH_REPLICAS
        assert_eq!(answer.error_code, 19);
        let message = answer.error_message.as_deref().unwrap();
        assert!(message.contains("NotCoordinator"), "{message}");
    }
}
