//! A client with the replica id -2 asks each replica about its own log.

use std::time::Duration;

use ottla_protocol::messages::ListOffsetsRequest;
use ottla_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use ottla_tests::client::{Client, topic_name};
use tokio::time::Instant;

use super::{cluster, write};

/// The error code and the end offset of `t`.
async fn end(client: &mut Client, replica_id: i32) -> (i16, i64) {
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(-1)]);
    let request = ListOffsetsRequest::default()
        .with_replica_id(replica_id.into())
        .with_topics(vec![topic]);
    let answer = &client.call(5, &request).await.topics[0].partitions[0];
    (answer.error_code, answer.offset)
}

#[tokio::test]
async fn followers_tell_their_end_only_to_a_debugging_client() {
    let nodes = cluster();
    write(&nodes[0], "a");
    let deadline = Instant::now() + Duration::from_secs(60);
    let mut refusals = 0;
    for node in &nodes {
        let mut client = Client::connect(node.addr()).await;
        while !matches!(end(&mut client, -2).await, (0, 1..)) {
            assert!(
                Instant::now() < deadline,
                "the replica does not tell its end"
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        refusals += usize::from(end(&mut client, -1).await.0 == 6);
    }
    assert!(refusals > 0);
}
