//! A quorum of one controls a cluster of brokers through its controller listener.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use ottla_handlers::{APIS, CONTROLLER_APIS};
use ottla_metadata::features::supported_features;
use ottla_metadata::image::{MetadataImage, PartitionRegistration};
use ottla_protocol::declared::broker_heartbeat::BrokerHeartbeatRequest;
use ottla_protocol::declared::ottla_raft::OttlaRaftRequest;
use ottla_protocol::declared::ottla_usage::OttlaUsageRequest;
use ottla_protocol::ids::{PartitionIndex, Timestamp, TopicId};
use ottla_protocol::kafka_protocol::protocol::{Encodable, Request, StrBytes};
use ottla_protocol::messages::broker_registration_request::Feature;
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_protocol::messages::*;
use ottla_protocol::{api as wire, ids};
use ottla_security::tls::TrialCertificates;
use ottla_tests::client::{Client, topic_name};
use ottla_tests::{TestBroker, records};
use uuid::Uuid;

use super::sasl::log_in;

/// The node id of a controller without a broker.
const CONTROLLER: i32 = 100;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;

const EVERY_NODE: [(&str, &str); 3] = [
    ("controller.listener.names", "CONTROLLER"),
    ("broker.heartbeat.interval.ms", "100"),
    ("ottla.journal.bytes", "1048576"),
];

/// Node 1, with both roles.
async fn combined(more: &[(&str, &str)]) -> TestBroker {
    let own = [
        ("ottla.controller.listener.enable", "true"),
        (
            "listeners",
            "PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        ),
    ];
    TestBroker::start_with(&[&EVERY_NODE[..], &own, more].concat()).await
}

async fn controller(more: &[(&str, &str)]) -> TestBroker {
    let own = [
        ("process.roles", "controller"),
        ("node.id", "100"),
        ("listeners", "CONTROLLER://127.0.0.1:0"),
    ];
    TestBroker::start_with(&[&EVERY_NODE[..], &own, more].concat()).await
}

async fn member(id: i32, controller: &TestBroker, more: &[(&str, &str)]) -> TestBroker {
    let (id, address) = (id.to_string(), address_of(controller).to_string());
    let own = [
        ("process.roles", "broker"),
        ("node.id", id.as_str()),
        ("controller.quorum.bootstrap.servers", address.as_str()),
    ];
    TestBroker::start_with(&[&EVERY_NODE[..], &own, more].concat()).await
}

fn address_of(controller: &TestBroker) -> SocketAddr {
    controller.controller_addresses()[0]
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

/// Wait until the metadata of `node` are as wanted.
async fn until(node: &TestBroker, what: &str, holds: impl Fn(&MetadataImage) -> bool) {
    for _ in 0..6_000 {
        if holds(&node.metadata()) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("not within a minute: {what}\n{:?}", node.metadata().topics);
}

/// Wait until `nodes` know that the first partition of `t` has this leader and this number of replicas in sync.
async fn until_led(nodes: &[&TestBroker], leader: i32, in_sync: usize) {
    let is_led = |it: &PartitionRegistration| (it.leader.0, it.isr.len()) == (leader, in_sync);
    for node in nodes {
        until(
            node,
            &format!("leader {leader} with {in_sync} in sync"),
            |image| {
                let topic = image.topics.by_name("t");
                topic
                    .and_then(|topic| topic.partition(PartitionIndex(0)))
                    .is_some_and(is_led)
            },
        )
        .await;
    }
}

/// A request for a topic with one partition.
fn new_topic(name: &str, replicas: &[i32]) -> CreateTopicsRequest {
    let replicas = replicas.iter().map(|id| BrokerId(*id));
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(replicas.collect());
    let topic = CreatableTopic::default()
        .with_name(topic_name(name))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![assignment]);
    CreateTopicsRequest::default().with_topics(vec![topic])
}

async fn create(client: &mut Client, name: &str, replicas: &[i32]) {
    let response = client.call(7, &new_topic(name, replicas)).await;
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
}

async fn write(leader: &TestBroker, value: &str) {
    let batch = records::batch(&[value]);
    assert_eq!(
        leader
            .client()
            .await
            .produce("t", 0, batch)
            .await
            .error_code,
        0
    );
}

fn registration(id: i32, cluster_id: &str, incarnation: u128) -> BrokerRegistrationRequest {
    let features = supported_features().map(|(name, min, max)| {
        Feature::default()
            .with_name(text(name))
            .with_min_supported_version(min)
            .with_max_supported_version(max)
    });
    BrokerRegistrationRequest::default()
        .with_broker_id(BrokerId(id))
        .with_cluster_id(text(cluster_id))
        .with_incarnation_id(Uuid::from_u128(incarnation))
        .with_features(features.collect())
        .with_log_dirs(vec![Uuid::from_u128(1_000 + u128::from(id.unsigned_abs()))])
}

/// Register broker `id`, which is no process, and have it unfenced. Returns its epoch.
async fn pretend(client: &mut Client, id: i32, cluster_id: &str) -> i64 {
    let registered = client.call(4, &registration(id, cluster_id, 1)).await;
    assert_eq!(registered.error_code, 0);
    let heartbeat = BrokerHeartbeatRequest {
        broker_id: id,
        broker_epoch: registered.broker_epoch,
        current_metadata_offset: registered.broker_epoch,
        ..Default::default()
    };
    assert!(!client.call(2, &heartbeat).await.is_fenced);
    registered.broker_epoch
}

fn metadata_fetch(epoch: i32, (offset, last_epoch): (i64, i32)) -> FetchRequest {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(epoch)
        .with_fetch_offset(offset)
        .with_last_fetched_epoch(last_epoch);
    let topic = FetchTopic::default()
        .with_topic_id(TopicId::METADATA.0)
        .with_partitions(vec![partition]);
    FetchRequest::default().with_topics(vec![topic])
}

/// `request` as a broker passes it on for `user`.
fn envelope<R: Request>(user: &str, version: i16, request: &R) -> EnvelopeRequest {
    let mut principal = BytesMut::new();
    principal.put_i16(0);
    let data = DefaultPrincipalData::default().with_type(text("User"));
    data.with_name(text(user))
        .encode(&mut principal, 0)
        .unwrap();
    let frame = wire::encode_request(version, 7, "client", request).unwrap();
    EnvelopeRequest::default()
        .with_request_data(frame.slice(4..))
        .with_request_principal(Some(principal.freeze()))
        .with_client_host_address(Bytes::from_static(&[127, 0, 0, 1]))
}

#[tokio::test]
async fn a_single_node_with_kafkas_sample_settings_opens_no_controller_listener() {
    // If the node tried to listen there, it would not start.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = taken.local_addr().unwrap();
    let node = TestBroker::start_with(&[
        ("process.roles", "broker,controller"),
        (
            "listeners",
            &format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://{address}"),
        ),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.bootstrap.servers", &address.to_string()),
    ])
    .await;
    assert_eq!(node.controller_addresses(), []);
    assert_eq!(node.metadata().cluster.controllers().len(), 0);
}

#[tokio::test]
async fn each_kind_of_listener_serves_only_its_own_apis() {
    let mut node = combined(&[]).await;
    for (address, own, other) in [
        (node.addr(), APIS, CONTROLLER_APIS),
        (address_of(&node), CONTROLLER_APIS, APIS),
    ] {
        let versions = Client::connect(address)
            .await
            .call(0, &ApiVersionsRequest::default())
            .await;
        let is_own = |key: i16| own.iter().any(|api| api.key == key);
        assert!(versions.api_keys.iter().all(|api| is_own(api.api_key)));
        assert!(versions.api_keys.len() + 2 >= own.len());
        assert!(other.iter().any(|api| !is_own(api.key)));
    }
    let cluster_id = node.cluster_id();
    let mut client = node.client().await;
    assert!(
        client
            .try_call(4, &registration(7, &cluster_id, 1))
            .await
            .is_none()
    );
    let mut client = node.client().await;
    assert!(
        client
            .try_call(0, &envelope("root", 7, &new_topic("t", &[1])))
            .await
            .is_none()
    );
    let mut client = Client::connect(address_of(&node)).await;
    assert!(
        client
            .try_call(9, &MetadataRequest::default())
            .await
            .is_none()
    );
    let metadata = node
        .client()
        .await
        .call(17, &metadata_fetch(1, (0, 0)))
        .await;
    assert_eq!(
        metadata.responses[0].partitions[0].error_code, 100,
        "UNKNOWN_TOPIC_ID"
    );
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_controlled_shutdown_a_broker_stops_as_the_leader() {
    let settings = [
        ("controlled.shutdown.enable", "false"),
        ("broker.session.timeout.ms", "600000"),
    ];
    let mut one = combined(&settings).await;
    let mut two = member(2, &one, &settings).await;
    create(&mut one.client().await, "t", &[2, 1]).await;
    until_led(&[&one, &two], 2, 2).await;
    two.stop().await;
    // With this topic, the metadata have all that the controller has decided during the shutdown.
    create(&mut one.client().await, "later", &[1]).await;
    until(&one, "the later topic", |image| {
        image.topics.by_name("later").is_some()
    })
    .await;
    let image = one.metadata();
    let partition = image
        .topics
        .by_name("t")
        .unwrap()
        .partition(PartitionIndex(0));
    assert_eq!(partition.unwrap().leader.0, 2);
    one.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_brokers_replicate_while_each_of_them_restarts() {
    let settings = [
        ("leader.imbalance.check.interval.seconds", "1"),
        ("min.insync.replicas", "1"),
    ];
    let mut one = combined(&settings).await;
    let (mut two, mut three) = (member(2, &one, &[]).await, member(3, &one, &[]).await);
    assert_eq!(three.cluster_id(), one.cluster_id());
    create(&mut three.client().await, "t", &[2, 1, 3]).await;
    until_led(&[&two], 2, 3).await;
    write(&two, "a").await;

    // When the shutdown is granted, the others know the new leader.
    two.stop().await;
    let leader = |node: &TestBroker| {
        let image = node.metadata();
        let topic = image.topics.by_name("t").unwrap();
        topic.partition(PartitionIndex(0)).unwrap().leader.0
    };
    assert_eq!((leader(&one), leader(&three)), (1, 1));
    write(&one, "b").await;

    // The controller's own broker hands over as well. Without a controller, the last replica goes on.
    let listeners = format!("PLAINTEXT://127.0.0.1:0,CONTROLLER://{}", address_of(&one));
    one.set("listeners", &listeners);
    one.stop().await;
    assert_eq!(leader(&three), 3);
    write(&three, "c").await;
    one.run().await;
    two.run().await;

    // Its preferred replica gets the partition back.
    until_led(&[&one, &two, &three], 2, 3).await;
    write(&two, "d").await;
    let read = two.client().await.fetch("t", 0, 0, 1 << 20).await;
    assert_eq!(
        records::values(&read.records.unwrap()),
        ["a", "b", "c", "d"]
    );

    let topic = describe_quorum_request::TopicData::default()
        .with_topic_name(topic_name("__cluster_metadata"))
        .with_partitions(vec![Default::default()]);
    let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
    let described = two.client().await.call(2, &request).await;
    let quorum = &described.topics[0].partitions[0];
    let observers: Vec<_> = quorum.observers.iter().map(|it| it.replica_id.0).collect();
    assert_eq!(
        (quorum.leader_id.0, quorum.leader_epoch, observers),
        (1, 3, vec![2, 3])
    );
    assert_eq!(
        described.nodes[0].listeners[0].port,
        address_of(&one).port()
    );
    for node in [&mut three, &mut two, &mut one] {
        node.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_controller_alone_serves_a_late_broker_from_a_snapshot() {
    let mut controller =
        controller(&[("metadata.log.max.record.bytes.between.snapshots", "1")]).await;
    let mut one = member(1, &controller, &[]).await;
    create(&mut one.client().await, "t", &[1]).await;
    one.client()
        .await
        .alter_brokers(&[("log.retention.ms", "12345")])
        .await;

    let in_pieces = [("controller.quorum.fetch.snapshot.max.bytes", "100")];
    let mut two = member(2, &controller, &in_pieces).await;
    until_led(&[&two], 1, 1).await;
    assert_eq!(two.metadata().configs, controller.metadata().configs);
    let copy = std::fs::read_dir(two.data_dir().join("__cluster_metadata-0")).unwrap();
    let mut names = copy.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    assert!(names.any(|name| name.ends_with(".checkpoint")));
    let image = controller.metadata();
    assert_eq!(image.cluster.brokers().len(), 2);
    assert!(image.cluster.has_controller(CONTROLLER));

    // Each broker gets a block of producer ids of its own.
    let request = InitProducerIdRequest::default().with_transactional_id(None);
    let first = one.client().await.call(2, &request).await;
    let second = two.client().await.call(2, &request).await;
    assert_eq!((first.producer_id.0, second.producer_id.0), (0, 1_000));
    for node in [&mut two, &mut one, &mut controller] {
        node.stop().await;
    }
}

#[tokio::test]
async fn a_broker_without_heartbeats_is_fenced_and_its_id_becomes_free() {
    let mut controller = controller(&[("broker.session.timeout.ms", "200")]).await;
    let (cluster_id, seven) = (controller.cluster_id(), ids::BrokerId(7));
    let mut client = Client::connect(address_of(&controller)).await;
    let epoch = pretend(&mut client, 7, &cluster_id).await;
    until(&controller, "fenced", |image| {
        !image.cluster.is_active(seven)
    })
    .await;
    let next = client.call(4, &registration(7, &cluster_id, 2)).await;
    assert!(next.error_code == 0 && next.broker_epoch > epoch);
    controller.stop().await;
}

#[tokio::test]
async fn requests_of_brokers_are_checked_and_answered() {
    let no_time = [
        ("broker.session.timeout.ms", "600000"),
        ("metadata.max.idle.interval.ms", "0"),
    ];
    let mut controller = controller(&no_time).await;
    let cluster_id = controller.cluster_id();
    let mut client = Client::connect(address_of(&controller)).await;
    let epoch = pretend(&mut client, 7, &cluster_id).await;
    pretend(&mut client, 8, &cluster_id).await;
    for (request, error) in [
        (registration(7, &cluster_id, 2), 101),
        (registration(CONTROLLER, &cluster_id, 2), 101),
        (registration(9, "another", 2), 104),
    ] {
        assert_eq!(client.call(4, &request).await.error_code, error);
    }

    let end = controller.metadata().provenance.last_contained_offset.0 + 1;
    for (epoch, position, error, diverging_at) in [
        (1, (0, 0), 74, -1),
        (3, (0, 0), 75, -1),
        (2, (-1, 0), 42, -1),
        (2, (end + 1, 2), 0, end),
    ] {
        let response = client.call(17, &metadata_fetch(epoch, position)).await;
        let data = &response.responses[0].partitions[0];
        assert_eq!(
            (data.error_code, data.diverging_epoch.end_offset),
            (error, diverging_at)
        );
        let leader = &data.current_leader;
        assert_eq!((leader.leader_id.0, leader.leader_epoch), (CONTROLLER, 2));
        assert_eq!(
            response.node_endpoints[0].port,
            i32::from(address_of(&controller).port())
        );
    }
    let foreign = metadata_fetch(1, (0, 0)).with_cluster_id(Some(text("another")));
    assert_eq!(client.call(13, &foreign).await.error_code, 104);

    // A fetch at the end waits for the next records.
    let mut fetcher = Client::connect(address_of(&controller)).await;
    let waiting = fetcher
        .send(18, &metadata_fetch(2, (end, 2)).with_max_wait_ms(30_000))
        .await;
    create(&mut client, "t", &[7, 8]).await;
    let fetched = fetcher.receive::<FetchRequest>(18, waiting).await;
    let data = &fetched.responses[0].partitions[0];
    assert_eq!(data.high_watermark, end + 2);
    assert_eq!(
        records::offsets(data.records.as_ref().unwrap()),
        [end, end + 1]
    );

    // Brokers before Apache Kafka 3.5 name the members of an ISR without their epochs.
    let partition =
        alter_partition_request::PartitionData::default().with_new_isr(vec![BrokerId(7)]);
    let topic = alter_partition_request::TopicData::default()
        .with_topic_id(controller.metadata().topics.by_name("t").unwrap().id().0)
        .with_partitions(vec![partition]);
    let request = AlterPartitionRequest::default()
        .with_broker_id(BrokerId(7))
        .with_broker_epoch(epoch)
        .with_topics(vec![topic]);
    assert_eq!(
        client.call(2, &request).await.topics[0].partitions[0].isr,
        [BrokerId(7)]
    );

    let valid = || envelope("alice", 7, &new_topic("u", &[7]));
    for (request, error) in [
        (envelope("alice", 4, &registration(9, &cluster_id, 2)), 42),
        (envelope("alice", 0, &valid()), 42),
        (valid().with_request_principal(None), 97),
        (valid().with_client_host_address(Bytes::new()), 42),
        (
            valid().with_request_data(valid().request_data.slice(..20)),
            35,
        ),
        (valid(), 0),
    ] {
        assert_eq!(client.call(0, &request).await.error_code, error);
    }
    controller.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn brokers_log_in_over_tls_and_only_they_may_act_as_brokers() {
    const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"node\" \
                        password=\"node-secret\" user_node=\"node-secret\" user_alice=\"alice-secret\";";
    let now = Timestamp(records::now_ms());
    let certificates = TrialCertificates::new(&["127.0.0.1".to_owned()], "client", now).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let [keys, ca] = [
        ("node.pem", certificates.broker),
        ("ca.pem", certificates.ca),
    ]
    .map(|(name, pem)| {
        std::fs::write(dir.path().join(name), pem).unwrap();
        dir.path().join(name).display().to_string()
    });
    let secured = [
        (
            "listener.security.protocol.map",
            "PLAINTEXT:PLAINTEXT,CONTROLLER:SASL_SSL,LOCAL:SASL_PLAINTEXT",
        ),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", keys.as_str()),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", ca.as_str()),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("sasl.mechanism.controller.protocol", "PLAIN"),
        ("listener.name.controller.plain.sasl.jaas.config", JAAS),
    ];
    let own = [
        ("listeners", "CONTROLLER://127.0.0.1:0,LOCAL://127.0.0.1:0"),
        ("controller.listener.names", "CONTROLLER,LOCAL"),
        ("listener.name.local.plain.sasl.jaas.config", JAAS),
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        ),
        ("super.users", "User:node"),
    ];
    let mut controller = controller(&[&secured[..], &own].concat()).await;
    let mut one = member(1, &controller, &secured).await;
    // The broker has no authorizer, but the controller checks its client.
    let refused = one.client().await.call(7, &new_topic("t", &[1])).await;
    assert_eq!(refused.topics[0].error_code, 29);

    let (cluster_id, local) = (
        controller.cluster_id(),
        controller.controller_addresses()[1],
    );
    let mut stranger = Client::connect(local).await;
    assert!(
        stranger
            .try_call(4, &registration(7, &cluster_id, 1))
            .await
            .is_none()
    );
    let mut alice = Client::connect(local).await;
    assert_eq!(
        log_in(&mut alice, "\0alice\0alice-secret").await.error_code,
        0
    );
    let errors = [
        alice
            .call(4, &registration(7, &cluster_id, 1))
            .await
            .error_code,
        alice
            .call(0, &ControllerRegistrationRequest::default())
            .await
            .error_code,
        alice
            .call(2, &BrokerHeartbeatRequest::default())
            .await
            .error_code,
        alice.call(17, &metadata_fetch(1, (0, 0))).await.error_code,
        alice
            .call(1, &FetchSnapshotRequest::default())
            .await
            .error_code,
        alice
            .call(3, &AlterPartitionRequest::default())
            .await
            .error_code,
        alice
            .call(0, &AllocateProducerIdsRequest::default())
            .await
            .error_code,
        alice
            .call(0, &AssignReplicasToDirsRequest::default())
            .await
            .error_code,
        alice
            .call(0, &envelope("node", 7, &new_topic("t", &[1])))
            .await
            .error_code,
        alice
            .call(1, &DescribeClusterRequest::default().with_endpoint_type(2))
            .await
            .error_code,
    ];
    assert_eq!(errors, [CLUSTER_AUTHORIZATION_FAILED; 10]);

    let mut node = Client::connect(local).await;
    assert_eq!(log_in(&mut node, "\0node\0node-secret").await.error_code, 0);
    // No ACL lets a user act as a voter.
    let on_cluster = create_acls_request::AclCreation::default()
        .with_resource_type(4)
        .with_resource_name(text("kafka-cluster"))
        .with_principal(text("User:alice"))
        .with_host(text("*"))
        .with_permission_type(3);
    let acls = [7, 9].map(|operation| on_cluster.clone().with_operation(operation));
    let request = CreateAclsRequest::default().with_creations(acls.into());
    assert_eq!(node.call(3, &request).await.results[1].error_code, 0);
    assert_eq!(
        alice.call(17, &metadata_fetch(1, (0, 0))).await.error_code,
        0
    );
    let refused = alice.call(0, &OttlaRaftRequest::default()).await;
    assert_eq!(refused.error_code, CLUSTER_AUTHORIZATION_FAILED);
    assert!(
        refused
            .error_message
            .unwrap()
            .contains("add User:alice to its super.users")
    );
    assert_eq!(
        node.call(0, &OttlaRaftRequest::default()).await.error_code,
        0
    );

    for (user, error) in [("alice", 29), ("node", 0)] {
        let response = node
            .call(0, &envelope(user, 7, &new_topic("t", &[1])))
            .await;
        let mut frame = response.response_data.unwrap();
        let (id, created) = wire::decode_response::<CreateTopicsRequest>(&mut frame, 7).unwrap();
        assert_eq!((id, created.topics[0].error_code), (7, error));
    }
    until_led(&[&one], 1, 1).await;
    let described = node
        .call(1, &DescribeClusterRequest::default().with_endpoint_type(2))
        .await;
    assert_eq!(
        (described.controller_id.0, described.brokers[0].port),
        (CONTROLLER, i32::from(local.port()))
    );
    assert_eq!(controller.metadata().cluster.brokers().len(), 1);
    one.stop().await;
    controller.stop().await;
}

#[tokio::test]
async fn only_a_client_that_asks_for_metadata_is_said_to_be_at_the_wrong_listener() {
    let node = combined(&[]).await;
    let hello = ApiVersionsRequest::default()
        .with_client_software_name("apache-kafka-java".into())
        .with_client_software_version("4.4.0".into());
    for id in ["admin", "producer"] {
        let mut client = Client::connect(node.controller_addresses()[0])
            .await
            .named(id);
        client.call(3, &hello).await;
        if id == "admin" {
            let request = DescribeClusterRequest::default().with_endpoint_type(2);
            client.call(1, &request).await;
        } else {
            client
                .send(9, &ottla_protocol::messages::MetadataRequest::default())
                .await;
            assert_eq!(client.receive_raw().await, None);
        }
    }
    let mut operator = node.client().await;
    let rows = loop {
        let rows = operator.call(1, &OttlaUsageRequest::default()).await.rows;
        if !rows.is_empty() {
            break rows;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    assert_eq!(
        Vec::from_iter(rows.iter().map(|it| &it.client_id)),
        ["producer"]
    );
    assert!(rows[0].reason.contains("controller listener CONTROLLER"));
}
