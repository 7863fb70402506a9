//! A refused batch of a producer is not overtaken, and running producers continue in a replaced topic.

use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{IncrementalAlterConfigsRequest, InitProducerIdRequest};
use ottla_tests::TestBroker;
use ottla_tests::client::Client;
use ottla_tests::records;

use crate::undelete::undelete;

const UNKNOWN_TOPIC: i16 = 3;
const TRY_AGAIN: i16 = 19;
const OUT_OF_ORDER: i16 = 45;

async fn new_producer(client: &mut Client) -> i64 {
    let init = InitProducerIdRequest::default()
        .with_transactional_id(None)
        .with_producer_id((-1).into())
        .with_producer_epoch(-1);
    let response = client.call(4, &init).await;
    assert_eq!(response.error_code, 0);
    response.producer_id.0
}

/// The error codes for batches of one record, whose value is its sequence.
async fn send(client: &mut Client, topic: &str, producer: i64, sequences: &[i32]) -> Vec<i16> {
    let mut codes = Vec::new();
    for sequence in sequences {
        let batch = records::idempotent(producer, 0, *sequence, &[&sequence.to_string()]);
        codes.push(client.produce(topic, 0, batch).await.error_code);
    }
    codes
}

async fn values(client: &mut Client, topic: &str) -> Vec<String> {
    let records = client.fetch(topic, 0, 0, 1 << 20).await.records;
    records::values(&records.expect("records"))
}

#[tokio::test]
async fn a_new_producer_begins_an_empty_log_with_sequence_0() {
    let broker = TestBroker::start().await;
    let client = &mut broker.client().await;
    let producer = new_producer(client).await;
    client.create_topic("other", 1, &[]).await;
    client.delete_topic("other").await;
    client.create_topic("t", 1, &[]).await;
    let codes = send(client, "t", producer, &[1, 1, 0, 1]).await;
    assert_eq!(codes, [OUT_OF_ORDER, OUT_OF_ORDER, 0, 0]);
    // A log with records may have forgotten the producer.
    let forgotten = new_producer(client).await;
    assert_eq!(send(client, "t", forgotten, &[7]).await, [0]);

    client.delete_topic("t").await;
    client.create_topic("t", 1, &[]).await;
    let later = new_producer(client).await;
    assert_eq!(
        send(client, "t", later, &[1, 0, 1]).await,
        [OUT_OF_ORDER, 0, 0]
    );
}

#[tokio::test]
async fn batches_wait_for_a_refused_one_also_if_another_producer_was_faster() {
    let broker = TestBroker::start().await;
    let client = &mut broker.client().await;
    let (slow, fast) = (new_producer(client).await, new_producer(client).await);
    assert_eq!(send(client, "t", slow, &[0]).await, [UNKNOWN_TOPIC]);
    client.create_topic("t", 1, &[]).await;
    assert_eq!(send(client, "t", fast, &[0]).await, [0]);
    let codes = send(client, "t", slow, &[1, 2, 0, 1, 2]).await;
    assert_eq!(codes, [TRY_AGAIN, TRY_AGAIN, 0, 0, 0]);
    assert_eq!(values(client, "t").await, ["0", "0", "1", "2"]);
}

#[tokio::test]
async fn batches_of_a_known_producer_are_not_out_of_order_behind_a_refused_one() {
    let broker = TestBroker::start_with(&[("ottla.topic.trash.retention.ms", "3600000")]).await;
    let client = &mut broker.client().await;
    let producer = new_producer(client).await;
    let with_gap = new_producer(client).await;
    client.create_topic("t", 1, &[]).await;
    assert_eq!(send(client, "t", producer, &[0]).await, [0]);
    assert_eq!(send(client, "t", with_gap, &[0]).await, [0]);
    // A topic that comes back from the trash has refused batches, and still knows its producers.
    client.delete_topic("t").await;
    assert_eq!(send(client, "t", producer, &[1]).await, [UNKNOWN_TOPIC]);
    assert_eq!(send(client, "t", with_gap, &[1]).await, [UNKNOWN_TOPIC]);
    assert_eq!(undelete(client, "t", "latest").await.error_code, 0);
    let codes = send(client, "t", producer, &[2, 3, 1, 2, 3, 5]).await;
    assert_eq!(codes, [TRY_AGAIN, TRY_AGAIN, 0, 0, 0, OUT_OF_ORDER]);
    // This one does not repeat the refused batch.
    let codes = send(client, "t", with_gap, &[2, 2]).await;
    assert_eq!(codes, [TRY_AGAIN, OUT_OF_ORDER]);
    assert_eq!(values(client, "t").await, ["0", "0", "1", "2", "3"]);
}

#[tokio::test]
async fn a_running_producer_continues_in_order_when_its_topic_is_created_anew() {
    let broker = TestBroker::start().await;
    let client = &mut broker.client().await;
    let producer = new_producer(client).await;
    client.create_topic("t", 1, &[]).await;
    assert_eq!(send(client, "t", producer, &[0]).await, [0]);

    client.delete_topic("t").await;
    client.create_topic("t", 1, &[]).await;
    assert_eq!(send(client, "t", producer, &[1]).await, [0]);

    client.delete_topic("t").await;
    assert_eq!(send(client, "t", producer, &[2]).await, [UNKNOWN_TOPIC]);
    client.create_topic("t", 1, &[]).await;
    assert_eq!(
        send(client, "t", producer, &[3, 2, 3]).await,
        [TRY_AGAIN, 0, 0]
    );
    assert_eq!(values(client, "t").await, ["2", "3"]);
}

#[tokio::test]
async fn a_producer_whose_past_the_broker_has_not_seen_continues() {
    let mut broker = TestBroker::start().await;
    let client = &mut broker.client().await;
    let before_start = new_producer(client).await;
    broker.restart().await;
    let client = &mut broker.client().await;
    let newest = new_producer(client).await;
    // The last two have their ids from another cluster.
    for producer in [before_start, newest + 1, newest + 1_000_000] {
        let topic = format!("t{producer}");
        client.create_topic(&topic, 1, &[]).await;
        assert_eq!(send(client, &topic, producer, &[7, 8]).await, [0, 0]);
    }
}

#[tokio::test]
async fn a_producer_of_the_source_continues_in_an_empty_mirror_that_is_promoted() {
    const SOURCE: &str = "ottla.mirror.source";
    const ORIGIN: &str = "ottla.mirror.origin";
    let broker = TestBroker::start().await;
    let client = &mut broker.client().await;
    client
        .create_topic("t", 1, &[(SOURCE, "old"), (ORIGIN, "::0")])
        .await;
    // Both clusters count their ids from 0.
    let producer = new_producer(client).await;
    assert_eq!(send(client, "t", producer, &[7]).await, [TRY_AGAIN]);
    let deleted = [SOURCE, ORIGIN, "ottla.mirror.promotion"].map(|key| {
        AlterableConfig::default()
            .with_name(key.into())
            .with_config_operation(1)
    });
    let topic = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name("t".into())
        .with_configs(deleted.into());
    let promotion = IncrementalAlterConfigsRequest::default().with_resources(vec![topic]);
    assert_eq!(client.call(1, &promotion).await.responses[0].error_code, 0);
    assert_eq!(
        send(client, "t", producer, &[8, 7, 8]).await,
        [TRY_AGAIN, 0, 0]
    );
}
