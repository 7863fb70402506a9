//! A leader hands its partition over while a request waits for its followers.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use ottla_protocol::ResponseError;
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use ottla_protocol::messages::{BrokerId, CreateTopicsRequest, DeleteRecordsRequest};
use ottla_tests::client::{Client, topic_name};
use ottla_tests::node::{Node, eventually};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");

#[tokio::test]
async fn delete_records_fails_if_the_next_leader_still_has_the_records() {
    // The follower is no voter, so the controller goes on working while it hangs.
    let mut controllers = Node::voters(OTTLA, 1);
    controllers[0].only_controller();
    let mut brokers = [2, 3].map(|id| Node::new(OTTLA, id));
    for broker in &mut brokers {
        broker.only_broker(&controllers);
    }
    for node in controllers.iter_mut().chain(&mut brokers) {
        node.set("broker.session.timeout.ms=600000");
        node.start();
    }
    brokers.iter().for_each(Node::ready);
    let [leader, follower] = &brokers;
    let mut client = Client::connect(leader.address.parse().unwrap()).await;
    let replicas =
        CreatableReplicaAssignment::default().with_broker_ids(vec![BrokerId(2), BrokerId(3)]);
    let topic = CreatableTopic::default()
        .with_name(topic_name("t"))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![replicas]);
    let create = CreateTopicsRequest::default().with_topics(vec![topic]);
    let created = client.call(7, &create.with_timeout_ms(30_000)).await;
    assert_eq!(created.topics[0].error_code, 0);
    eventually(|| leader.ask("produce t", "secret\nkept\n"));

    follower.signal("STOP");
    let partition = DeleteRecordsPartition::default().with_offset(1);
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![partition]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]);
    let id = client.send(2, &request.with_timeout_ms(60_000)).await;
    // The request waits for the follower once the leader has deleted its own copy.
    eventually(|| {
        let read = leader.ask("consume t", "")?;
        read.starts_with("kept").then_some(()).ok_or(read)
    });
    leader.signal("TERM");
    let response = client.receive::<DeleteRecordsRequest>(2, id).await;
    let result = &response.topics[0].partitions[0];
    let refused = (ResponseError::NotLeaderOrFollower.code(), -1);
    assert_eq!((result.error_code, result.low_watermark), refused);
}
