//! Settings that few users change, but whose effects clients see as they do with Apache Kafka.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::time::Duration;

use ottla_protocol::messages::describe_producers_request::TopicRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{
    DescribeClusterRequest, DescribeProducersRequest, FindCoordinatorRequest,
    InitProducerIdRequest, MetadataRequest,
};
use ottla_tests::client::{Client, topic_name};
use ottla_tests::node::{Node, eventually};
use ottla_tests::{TestBroker, records};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
/// A node with this setting is the controller of a cluster that other brokers can join.
const IN_CLUSTER: &str = "ottla.controller.listener.enable=true";

#[tokio::test]
async fn inactive_producers_are_forgotten_at_the_configured_interval() {
    let broker = TestBroker::start_with(&[
        ("producer.id.expiration.ms", "1"),
        ("producer.id.expiration.check.interval.ms", "10"),
    ])
    .await;
    let mut client = broker.client().await;
    client.create_topic("t", 1, &[]).await;
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let id = client.call(4, &request).await.producer_id.0;
    let batch = records::idempotent(id, 0, 0, &["a"]);
    assert_eq!(client.produce("t", 0, batch).await.error_code, 0);
    let topic = TopicRequest::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![0]);
    let request = DescribeProducersRequest::default().with_topics(vec![topic]);
    for _ in 0..6_000 {
        let described = client.call(0, &request).await;
        let partition = &described.topics[0].partitions[0];
        assert_eq!(partition.error_code, 0);
        if partition.active_producers.is_empty() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("the producer is still known after a minute");
}

#[tokio::test]
async fn a_topic_for_which_brokers_are_lacking_is_only_unknown_in_a_cluster() {
    const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
    const LEADER_NOT_AVAILABLE: i16 = 5;
    let node = Node::new(OTTLA, 1).with(&[IN_CLUSTER, "default.replication.factor=3"]);
    let node = node.started();
    node.ready();
    let mut client = Client::connect(node.addr()).await;
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    // That is the answer if the controller takes too long.
    let mut error = LEADER_NOT_AVAILABLE;
    for _ in 0..60 {
        if error == LEADER_NOT_AVAILABLE {
            error = client.call(12, &request).await.topics[0].error_code;
        }
    }
    assert_eq!(error, UNKNOWN_TOPIC_OR_PARTITION);
}

#[tokio::test]
async fn below_metadata_version_3_7_a_controller_describes_the_cluster_only_to_nodes() {
    const UNSUPPORTED_VERSION: i16 = 35;
    let controller = Node::new(OTTLA, 1).with(&[IN_CLUSTER]);
    controller.offline("format --release-version 3.6").unwrap();
    let controllers = [controller.started()];
    // A broker with a new data directory asks for the cluster id.
    let mut broker = Node::new(OTTLA, 2);
    broker.only_broker(&controllers);
    broker.start();
    broker.ready();
    let mut client = Client::connect(controllers[0].controller.parse().unwrap()).await;
    let request = DescribeClusterRequest::default().with_endpoint_type(2);
    assert_eq!(
        client.call(1, &request).await.error_code,
        UNSUPPORTED_VERSION
    );
}

#[tokio::test]
async fn the_status_names_a_cordon_that_keeps_groups_from_their_topic() {
    for kind in [IN_CLUSTER, "ottla.controller.listener.enable=false"] {
        let settings = [
            kind,
            "cordoned.log.dirs=*",
            "offsets.topic.replication.factor=1",
        ];
        let node = Node::new(OTTLA, 1).with(&settings).started();
        node.ready();
        // In a cluster, the cordon counts once the broker has reported it.
        if kind == IN_CLUSTER {
            let cordoned = |status: &String| status.contains("cordoned");
            eventually(|| {
                node.ask("cluster status --verbose", "")
                    .ok()
                    .filter(cordoned)
                    .ok_or(node.log())
            });
        }
        let mut client = Client::connect(node.addr()).await;
        let find = FindCoordinatorRequest::default().with_coordinator_keys(vec!["g".into()]);
        assert_ne!(client.call(4, &find).await.coordinators[0].error_code, 0);
        eventually(|| {
            let page = node.get("/");
            let is_named = page.contains("Remove a directory from cordoned.log.dirs");
            is_named.then_some(()).ok_or(page)
        });
    }
}
