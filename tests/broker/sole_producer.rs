//! A producer that causes all flushes gets a thread of its own, which writes the journal.

use std::time::Duration;

use ottla_protocol::messages::ProduceRequest;
use ottla_tests::client::{Client, produce_request};
use ottla_tests::{TestBroker, records};

async fn send(client: &mut Client) -> i32 {
    client
        .send(9, &produce_request("t", 0, records::batch(&["v"]), -1))
        .await
}

async fn receive(client: &mut Client, id: i32) -> i64 {
    let response = client.receive::<ProduceRequest>(9, id).await;
    response.responses[0].partition_responses[0].base_offset
}

/// Sends windows of each size up to more than the broker parks. Returns the next offset.
async fn produce(client: &mut Client, mut next: i64) -> i64 {
    for window in 1..=20 {
        let mut ids = Vec::new();
        for _ in 0..window {
            ids.push(send(client).await);
        }
        for id in ids {
            assert_eq!(receive(client, id).await, next);
            next += 1;
        }
    }
    next
}

#[tokio::test(flavor = "multi_thread")]
async fn its_answers_keep_their_order_while_the_connection_moves() {
    let mut broker = TestBroker::start_with(&[("ottla.journal.bytes", "262144")]).await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    let mut next = produce(&mut client, 0).await;
    // Another kind of request and a pause each send the connection back to the workers.
    client.create_topic("u", 1, &[]).await;
    next = produce(&mut client, next).await;
    tokio::time::sleep(Duration::from_millis(1500)).await;
    next = produce(&mut client, next).await;
    broker.restart().await;
    produce(&mut broker.client().await, next).await;
}
