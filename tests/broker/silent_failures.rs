//! The status names clients that make no progress, although they get no error.

use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::alter_configs_request::AlterConfigsResource;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AlterConfigsRequest, ApiVersionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    FetchRequest, InitProducerIdRequest, MetadataRequest, OffsetCommitRequest, ProduceRequest,
};
use ottla_tests::client::{Client, fetch_request, produce_request, topic_name};
use ottla_tests::groups::GroupMember;
use ottla_tests::node::{Node, eventually};
use ottla_tests::records;
use ottla_tests::transactions::{TransactionalProducer, Version};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
/// The assignment of partition 0 of topic t.
const OF_PARTITION_0: &str = "\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\0\0\0\0";

#[tokio::test]
async fn consumers_that_keep_starting_over_are_named() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let addr = broker.addr();
    let connect = async |id| Client::connect(addr).await.named(id);
    let mut producer = connect("producer").await;
    producer.create_topic("t", 1, &[]).await;
    let mut status = String::new();
    for offset in 0..60 {
        producer.produce("t", 0, records::batch(&["x"])).await;
        for (id, from) in [("stuck", 0), ("tidy", offset)] {
            let request = fetch_request("t", &[(0, from)], 1 << 20);
            connect(id).await.call(12, &request).await;
        }
        let mut tidy = GroupMember::new(connect("tidy").await, "jobs", 6_000).await;
        let crasher = GroupMember::new(connect("crasher").await, "billing", 6_000).await;
        let mut crasher = crasher.with_instance("pod");
        let mut hasty = GroupMember::new(connect("hasty").await, "checks", 6_000).await;
        tokio::join!(tidy.join(), crasher.join(), hasty.join());
        assert_eq!(tidy.sync(&[]).await.0, 0);
        let mut leaving = GroupMember::new(connect("tidy").await, "jobs", 6_000).await;
        leaving.id = tidy.id.clone();
        assert_eq!([leaving.leave().await, hasty.leave().await], [0, 0]);
        drop((tidy, crasher));
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        if status.contains("group billing keeps losing client crasher")
            && status.contains("client hasty: it joins, and leaves again before")
            && status.contains("client stuck keeps fetching the same records of topic t")
        {
            assert!(!status.contains("client tidy"), "{status}");
            assert!(
                status.contains("with no compression, often on a new connection"),
                "{status}"
            );
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn members_that_reconnect_for_a_rebalance_have_not_crashed() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let connect = async || Client::connect(broker.addr()).await.named("reader");
    for _ in 0..4 {
        let mut member = GroupMember::new(connect().await, "g", 6_000).await;
        member.join().await;
        member = member.reconnect(connect().await);
        tokio::time::sleep(Duration::from_secs(4)).await;
        assert_eq!(member.join().await.error_code, 0);
        assert_eq!(member.leave().await, 0);
    }
    let status = broker.ask("cluster status", "").unwrap();
    assert!(!status.contains("keeps losing"), "{status}");
}

#[tokio::test]
async fn a_member_that_leaves_within_its_poll_interval_is_called_slow_only_if_it_says_so() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let churn = async |group, reason| {
        let mut member = GroupMember::new(Client::connect(broker.addr()).await, group, 6_000).await;
        for _ in 0..4 {
            member.id = StrBytes::default();
            member.join().await;
            member.sync(&[]).await;
            assert_eq!(member.leave_because(reason).await, 0);
        }
    };
    tokio::join!(
        churn("late", Some("consumer poll timeout has expired.")),
        churn("restless", None)
    );
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status.contains("group late has a consumer that seems to poll too slowly")
            && status.contains(
                "group restless has a consumer that keeps leaving and rejoining on purpose"
            ),
        "{status}"
    );
}

#[tokio::test]
async fn a_member_that_keeps_giving_up_its_session_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let client = Client::connect(broker.addr()).await.named("quiet");
    let mut member = GroupMember::new(client, "g", 6_000).await;
    for pause_ms in [6_500, 6_500, 0] {
        member.id = StrBytes::default();
        member.join().await;
        member.sync(&[]).await;
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status.contains("keeps removing consumers that are still running: 2 times")
            && status.contains("quiet at 127.0.0.1 has joined group g as a new member"),
        "{status}"
    );
}

#[tokio::test]
async fn a_client_that_drops_its_member_id_is_not_said_to_crash() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let connect = async || Client::connect(broker.addr()).await.named("old");
    for _ in 0..4 {
        let mut member = GroupMember::new(connect().await, "g", 6_000).await;
        assert_eq!(member.join_once().await.error_code, 79);
        tokio::time::sleep(Duration::from_secs(4)).await;
    }
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status.contains("it gets MEMBER_ID_REQUIRED, but never joins"),
        "{status}"
    );
    assert!(!status.contains("keeps losing"), "{status}");
}

#[tokio::test]
async fn an_existing_topic_is_noted_only_if_it_has_too_few_partitions() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await;
    client.create_topic("t", 2, &[]).await;
    for partitions in [1, 2, 3] {
        let topic = CreatableTopic::default()
            .with_name(topic_name("t"))
            .with_num_partitions(partitions)
            .with_replication_factor(1);
        client
            .call(5, &CreateTopicsRequest::default().with_topics(vec![topic]))
            .await;
        let status = broker.ask("cluster status", "").unwrap();
        assert_eq!(
            status.contains("but it exists with 2"),
            partitions == 3,
            "{status}"
        );
    }
}

#[tokio::test]
async fn the_offsets_topic_is_deleted_only_by_force_and_then_reported() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    GroupMember::new(Client::connect(broker.addr()).await, "g", 6_000).await;
    let mut operator = Client::connect(broker.addr()).await.named("operator");
    let request = DeleteTopicsRequest::default()
        .with_topic_names(vec![topic_name("__consumer_offsets")])
        .with_timeout_ms(10_000);
    let refused = operator.call(5, &request).await.responses[0].error_code;
    assert_eq!(refused, ResponseError::PolicyViolation.code());
    operator.named("ottla-force").call(5, &request).await;
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status.contains("client ottla-force has deleted the internal topic __consumer_offsets"),
        "{status}"
    );
}

#[tokio::test]
async fn a_member_that_keeps_outlasting_its_session_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let settings = ["group.min.session.timeout.ms=100"];
    let broker = Node::on(OTTLA, dir.path()).with(&settings).started();
    for has_returned in [false, true] {
        let client = Client::connect(broker.addr()).await.named("slow");
        let mut member = GroupMember::new(client, "g", 1_000).await;
        member.join().await;
        member.sync(&[]).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        let status = broker.ask("cluster status", "").unwrap();
        assert_eq!(status.contains("still running"), has_returned, "{status}");
        assert!(!status.contains("keeps removing"), "{status}");
        assert_eq!(member.heartbeat().await, 25);
    }
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status.contains("group g keeps removing consumers that are still running"),
        "{status}"
    );
    assert!(status.contains("slow at 127.0.0.1"), "{status}");
}

#[tokio::test]
async fn a_stuck_group_is_explained_by_the_fetches_of_its_consumer() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut producer = Client::connect(broker.addr()).await;
    producer.create_topic("t", 1, &[]).await;
    producer.produce("t", 0, records::batch(&["x", "y"])).await;
    let mut members = Vec::new();
    for name in ["absent", "paused", "looping", "reading", "ahead"] {
        let client = Client::connect(broker.addr()).await.named(name);
        let mut member = GroupMember::new(client, name, 300_000).await;
        let id = member.join().await.member_id;
        member.sync(&[(&id, OF_PARTITION_0)]).await;
        assert_eq!(member.commit(0, 0).await, 0);
        members.push((member, Client::connect(broker.addr()).await.named(name)));
    }
    let from = |offset| fetch_request("t", &[(0, offset)], 1 << 20);
    members[1].1.call(12, &from(0)).await;
    let expected = [
        "has not fetched it from its leader",
        "its last fetch of this partition was",
        "it keeps getting the same records",
        "it has fetched up to offset 2",
        "group ahead has been out of range",
    ];
    let mut status = String::new();
    for round in 0..60 {
        assert_eq!(members[4].0.commit(0, 100 + round).await, 0);
        for (member, _) in &mut members {
            member.heartbeat().await;
        }
        members[2].1.call(12, &from(0)).await;
        members[3].1.call(12, &from(2)).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        status = broker.ask("cluster status", "").unwrap();
        if expected.iter().all(|it| status.contains(it)) {
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn a_producer_that_only_aborts_is_named_until_it_commits() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let addr = broker.addr();
    Client::connect(addr).await.create_topic("t", 1, &[]).await;
    let begin = async |id| {
        let client = Client::connect(addr).await.named(id);
        TransactionalProducer::begin(client, id, Version::V2, 60_000).await
    };
    let mut producers = [begin("broken").await, begin("picky").await];
    let mut status = String::new();
    for round in 0..60 {
        for (producer, commits) in producers.iter_mut().zip([false, round % 3 == 0]) {
            assert_eq!(producer.write("t", 0, &["x"]).await.0, 0);
            assert_eq!(producer.end(commits).await, 0);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        assert!(!status.contains("picky"), "{status}");
        if status.contains("broken") {
            break;
        }
    }
    assert!(
        status.contains("keep being aborted by client broken"),
        "{status}"
    );
    producers[0].write("t", 0, &["x"]).await;
    assert_eq!(producers[0].end(true).await, 0);
    assert!(!broker.ask("cluster status", "").unwrap().contains("broken"));
}

#[tokio::test]
async fn a_producer_that_keeps_crashing_in_its_first_transaction_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let addr = broker.addr();
    Client::connect(addr).await.create_topic("t", 1, &[]).await;
    let mut status = String::new();
    for _ in 0..60 {
        let client = Client::connect(addr).await.named("crashing");
        let mut producer = TransactionalProducer::begin(client, "id", Version::V2, 60_000).await;
        assert_eq!(producer.write("t", 0, &["x"]).await.0, 0);
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        if status.contains("keep being aborted by client crashing") {
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn a_producer_is_said_to_be_replaced_only_if_another_one_was_initialized() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let begin = async |client, id| {
        let client = Client::connect(broker.addr()).await.named(client);
        TransactionalProducer::begin(client, id, Version::V1, 60_000).await
    };
    let mut producers = [begin("zombie", "a").await, begin("ahead", "b").await];
    begin("successor", "a").await;
    producers[1].epoch += 1;
    let expected = [
        "its epoch 0 is outdated, because client successor",
        "its epoch 1 is not the coordinator's",
    ];
    let mut status = String::new();
    for _ in 0..60 {
        for producer in &mut producers {
            assert_ne!(producer.end(true).await, 0);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        if expected.iter().all(|it| status.contains(it)) {
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn only_a_busy_loop_that_gets_no_records_is_noted() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut spinner = Client::connect(broker.addr()).await.named("spinner");
    let mut reader = Client::connect(broker.addr()).await.named("reader");
    reader.create_topic("t", 1, &[]).await;
    reader.produce("t", 0, records::batch(&["x"])).await;
    let mut status = String::new();
    for _ in 0..90 {
        for (client, from) in [(&mut spinner, 1), (&mut reader, 0)] {
            let request = fetch_request("t", &[(0, from)], 1 << 20).with_max_wait_ms(0);
            for _ in 0..400 {
                client.call(12, &request).await;
            }
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        if status.contains("the Fetch requests of client spinner come in a busy loop") {
            assert!(status.contains("Its fetches do not wait"), "{status}");
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn records_that_expire_at_once_are_noted() {
    let dir = tempfile::tempdir().unwrap();
    let settings = [
        "log.retention.check.interval.ms=200",
        "log.initial.task.delay.ms=0",
    ];
    let broker = Node::on(OTTLA, dir.path()).with(&settings).started();
    let mut client = Client::connect(broker.addr()).await;
    for (topic, retention_ms) in [("kept", "-1"), ("lost", "1")] {
        client
            .create_topic(topic, 1, &[("retention.ms", retention_ms)])
            .await;
        client.produce(topic, 0, records::batch(&["x"])).await;
    }
    let status = eventually(|| {
        let status = broker.ask("cluster status", "")?;
        if status.contains("topic lost right after they were written: its retention.ms was 1") {
            Ok(status)
        } else {
            Err(status)
        }
    });
    assert!(!status.contains("topic kept"), "{status}");
}

#[tokio::test]
async fn a_group_that_lacks_a_partition_and_reads_nothing_is_noted() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut producer = Client::connect(broker.addr()).await;
    producer.create_topic("t", 2, &[]).await;
    let client = Client::connect(broker.addr()).await.named("hung");
    let mut member = GroupMember::new(client, "g", 300_000).await;
    let id = member.join().await.member_id;
    assert_eq!(member.sync(&[(&id, OF_PARTITION_0)]).await.0, 0);
    let mut status = String::new();
    for _ in 0..60 {
        producer.produce("t", 0, records::batch(&["x"])).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        if status.contains("note: group g reads nothing from topic t")
            && status.contains("note: group g has no consumer for partitions 1 of topic t")
        {
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn an_application_with_a_producer_for_each_record_is_noted() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut steady = Client::connect(broker.addr()).await.named("steady");
    steady.create_topic("t", 1, &[]).await;
    let mut status = String::new();
    for _ in 0..60 {
        for _ in 0..10 {
            let mut producer = Client::connect(broker.addr()).await.named("wasteful");
            producer.produce("t", 0, records::batch(&["x"])).await;
            steady.produce("t", 0, records::batch(&["x"])).await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        if status.contains("client wasteful keeps opening short-lived connections for topic t") {
            assert!(!status.contains("steady"), "{status}");
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn a_client_that_gives_up_a_long_poll_is_named_before_the_poll_ends() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut patient = Client::connect(broker.addr()).await.named("patient");
    patient.create_topic("t", 1, &[]).await;
    let request = fetch_request("t", &[(0, 0)], 1 << 20)
        .with_min_bytes(1)
        .with_max_wait_ms(600_000);
    patient.send(12, &request).await;
    let mut status = String::new();
    for _ in 0..90 {
        let mut client = Client::connect(broker.addr()).await.named("impatient");
        client.call(0, &ApiVersionsRequest::default()).await;
        client.send(12, &request).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        drop(client);
        status = broker.ask("cluster status", "").unwrap();
        if status.contains("the Fetch requests of client impatient keep being abandoned") {
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn a_running_consumer_that_skips_records_of_a_new_partition_is_named_until_it_goes_back() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let connect = async |id| Client::connect(broker.addr()).await.named(id);
    let fetch = |partition, offset| fetch_request("t", &[(partition, offset)], 1 << 20);
    let mut producer = connect("producer").await;
    producer.create_topic("t", 1, &[]).await;
    producer.produce("t", 0, records::batch(&["x"])).await;
    let mut running = connect("running").await;
    running.call(12, &fetch(0, 0)).await;
    broker.ask("topic alter t --partitions 4", "").unwrap();
    for partition in 1..4 {
        let batch = records::batch(&["x", "y"]);
        assert_eq!(producer.produce("t", partition, batch).await.error_code, 0);
    }
    let mut new = connect("new").await;
    new.call(12, &fetch(1, 0)).await;
    new.call(12, &fetch(2, 2)).await;
    for partition in 1..4 {
        running.call(12, &fetch(partition, 2)).await;
    }
    let status = broker.ask("cluster status", "").unwrap();
    let expected = "client running has skipped the first records of a new partition of topic t: it has fetched t-3";
    assert!(status.contains(expected), "{status}");
    assert_eq!(status.matches("has skipped").count(), 1, "{status}");
    running.call(12, &fetch(3, 0)).await;
    assert!(
        !broker
            .ask("cluster status", "")
            .unwrap()
            .contains("skipped")
    );
}

#[tokio::test]
async fn a_cleanup_policy_that_alter_configs_has_dropped_is_named_until_it_is_back() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await.named("tool");
    let compact = [("cleanup.policy", "compact")];
    client.create_topic("t", 1, &compact).await;
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name("t".into());
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    let is_named = || {
        let status = broker.ask("cluster status", "").unwrap();
        status.contains("client tool has removed cleanup.policy=compact from topic t")
    };
    client
        .call(1, &request.clone().with_validate_only(true))
        .await;
    assert!(!is_named());
    client.call(1, &request).await;
    assert!(is_named());
    broker
        .ask("topic alter t --config cleanup.policy=compact --yes", "")
        .unwrap();
    assert!(!is_named());
}

#[tokio::test]
async fn a_member_that_keeps_committing_another_topic_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await.named("confused");
    client.create_topic("other", 1, &[]).await;
    let mut member = GroupMember::new(client, "g", 300_000).await;
    let joined = member.join().await;
    assert_eq!(member.sync(&[]).await.0, 0);
    let mut client = Client::connect(broker.addr()).await.named("confused");
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("other"))
        .with_partitions(vec![OffsetCommitRequestPartition::default()]);
    let request = OffsetCommitRequest::default()
        .with_group_id(StrBytes::from("g").into())
        .with_member_id(joined.member_id)
        .with_generation_id_or_member_epoch(joined.generation_id)
        .with_topics(vec![topic]);
    let mut status = String::new();
    for _ in 0..60 {
        client.call(8, &request).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        if status.contains("group g keeps committing offsets of a topic that it does not read") {
            assert!(status.contains("client confused"), "{status}");
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn only_a_jump_over_records_that_nobody_has_read_is_noted() {
    let dir = tempfile::tempdir().unwrap();
    let selector =
        "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector";
    let broker = Node::on(OTTLA, dir.path()).with(&[selector]).started();
    let mut producer = Client::connect(broker.addr()).await;
    producer.create_topic("t", 1, &[]).await;
    let mut step = async |id, rack: &'static str, offset| {
        producer.produce("t", 0, records::batch(&["x", "y"])).await;
        let request = fetch_request("t", &[(0, offset)], 1 << 20).with_rack_id(rack.into());
        let mut consumer = Client::connect(broker.addr()).await.named(id);
        consumer.call(12, &request).await;
        let status = broker.ask("cluster status", "").unwrap();
        status.contains("has skipped records of topic t: it has fetched t-0")
    };
    assert!(!step("app-1", "", 2).await && !step("app-1", "", 2).await);
    assert!(step("app-2", "", 6).await);
    assert!(!step("app-2", "", 4).await, "it has gone back");
    assert!(!step("tail", "", 10).await, "it is another application");
    assert!(!step("tail", "a", 12).await && !step("tail", "a", 14).await);
    assert!(!step("lost", "", 99).await && step("lost", "", 18).await);
}

#[tokio::test]
async fn duplicates_of_what_an_earlier_leader_has_stored_are_not_reported() {
    let dir = tempfile::tempdir().unwrap();
    let batch = records::idempotent(7, 0, 0, &["x"]);
    let earlier = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(earlier.addr()).await;
    client.create_topic("retried", 1, &[]).await;
    assert_eq!(
        client.produce("retried", 0, batch.clone()).await.error_code,
        0
    );
    drop(earlier);
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await;
    client.create_topic("reused", 1, &[]).await;
    for _ in 0..23 {
        for topic in ["retried", "reused"] {
            assert_eq!(client.produce(topic, 0, batch.clone()).await.error_code, 0);
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status.contains("topic reused keeps dropping") && !status.contains("topic retried"),
        "{status}"
    );
}

#[test]
fn a_misspelled_key_is_noted_but_a_stray_line_is_not_shown() {
    let dir = tempfile::tempdir().unwrap();
    let settings = ["log.retention.hour=1", "hunter2=x"];
    let broker = Node::on(OTTLA, dir.path()).with(&settings).started();
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status
            .contains("log.retention.hour looks like a mistake: did you mean log.retention.hours?")
            && !status.contains("hunter2"),
        "{status}"
    );
}

#[tokio::test]
async fn an_auto_created_topic_is_noted_if_it_looks_misspelled() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await.named("app");
    client.create_topic("orders", 1, &[]).await;
    client.create_topic("shard-1", 1, &[]).await;
    let topics = ["ordres", "shard-2", "payments"]
        .map(|name| MetadataRequestTopic::default().with_name(Some(topic_name(name))));
    let request = MetadataRequest::default().with_topics(Some(topics.to_vec()));
    client
        .call(9, &request.with_allow_auto_topic_creation(true))
        .await;
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status.contains("client app has auto-created topic ordres"),
        "{status}"
    );
    assert_eq!(status.matches("auto-created").count(), 1, "{status}");
}

#[tokio::test]
async fn a_deleted_topic_that_comes_back_is_noted_with_both_clients() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut operator = Client::connect(broker.addr()).await.named("operator");
    operator.create_topic("t", 3, &[]).await;
    operator.delete_topic("t").await;
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let request = MetadataRequest::default().with_topics(Some(vec![topic]));
    let mut exporter = Client::connect(broker.addr()).await.named("exporter");
    exporter.call(9, &request).await;
    let status = broker.ask("cluster status", "").unwrap();
    let expected = "client exporter has recreated topic t: client operator had deleted it";
    assert!(status.contains(expected), "{status}");
}

#[tokio::test]
async fn a_refusal_quotes_the_last_change_of_its_topic() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut operator = Client::connect(broker.addr()).await.named("operator");
    operator.create_topic("t", 1, &[]).await;
    operator
        .alter_topic("t", &[("max.message.bytes", "10")])
        .await;
    let mut producer = Client::connect(broker.addr()).await.named("shop");
    producer.produce("t", 0, records::batch(&["x"])).await;
    let status = broker.ask("cluster status", "").unwrap();
    let change = status.lines().find(|it| it.contains("may be related"));
    assert!(
        change.is_some_and(|it| it.contains("operator") && it.contains("max.message.bytes")),
        "{status}"
    );
}

#[tokio::test]
async fn a_scram_password_that_is_not_hashed_is_named_until_it_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await.named("provisioner");
    for (length, is_named) in [(8, true), (32, false)] {
        let upsertion = ScramCredentialUpsertion::default()
            .with_name("alice".into())
            .with_mechanism(1)
            .with_iterations(4096)
            .with_salt(vec![length; 16].into())
            .with_salted_password(vec![7; length.into()].into());
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(vec![upsertion]);
        assert_eq!(client.call(0, &request).await.results[0].error_code, 0);
        let status = broker.ask("cluster status", "").unwrap();
        assert_eq!(
            status.contains("client provisioner has stored"),
            is_named,
            "{status}"
        );
    }
}

#[tokio::test]
async fn the_instance_that_shuts_a_streams_application_down_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await.named("billing-2");
    let request = StreamsGroupHeartbeatRequest {
        group_id: "billing".to_owned(),
        shutdown_application: true,
        ..Default::default()
    };
    client.call(0, &request).await;
    let status = broker.ask("cluster status", "").unwrap();
    assert!(status.contains("billing-2 has shut down"), "{status}");
}

#[tokio::test]
async fn writes_that_wait_behind_a_long_poll_are_noted() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut shared = Client::connect(broker.addr()).await.named("shared");
    let mut patient = Client::connect(broker.addr()).await.named("patient");
    shared.create_topic("in", 1, &[]).await;
    shared.create_topic("out", 1, &[]).await;
    let poll = fetch_request("in", &[(0, 0)], 1 << 20)
        .with_min_bytes(1)
        .with_max_wait_ms(1_500);
    let write = produce_request("out", 0, records::batch(&["x"]), 1);
    for _ in 0..12 {
        let polled = shared.send(12, &poll).await;
        let waiting = patient.send(12, &poll).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
        let written = shared.send(9, &write).await;
        shared.receive::<FetchRequest>(12, polled).await;
        shared.receive::<ProduceRequest>(9, written).await;
        patient.receive::<FetchRequest>(12, waiting).await;
        patient.call(9, &write).await;
    }
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status.contains("the Produce requests of client shared are slow")
            && status.contains("behind the client's own fetch"),
        "{status}"
    );
    assert!(!status.contains("patient"), "{status}");
}

#[tokio::test]
async fn clients_that_never_get_to_their_records_are_noted() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let connect = async |id| Client::connect(broker.addr()).await.named(id);
    let mut busy = connect("busy").await;
    busy.create_topic("t", 1, &[]).await;
    let mut blocked = connect("blocked").await;
    let mut doubter = connect("doubter").await;
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("t")));
    let lookup = MetadataRequest::default().with_topics(Some(vec![topic]));
    let expected = [
        "note: client blocked keeps looking up topic t, but sends nothing to the leaders",
        "note: client picky keeps disconnecting right after the ApiVersions response",
        "it keeps validating its position in t-0 against leader epoch 0",
        "the Produce requests of client hasty keep being abandoned",
    ];
    let mut status = String::new();
    for _ in 0..90 {
        blocked.call(9, &lookup).await;
        busy.call(9, &lookup).await;
        busy.produce("t", 0, records::batch(&["x"])).await;
        doubter.epoch_end("t", 0, 0, 0).await;
        for id in ["picky", "busy"] {
            connect(id)
                .await
                .call(0, &ApiVersionsRequest::default())
                .await;
        }
        let write = produce_request("t", 0, records::batch(&["x"]), -1);
        connect("hasty").await.send(9, &write).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        assert!(!status.contains("client busy"), "{status}");
        if expected
            .iter()
            .all(|it| status.replace("broker 1: ", "").contains(it))
        {
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn a_transaction_that_nobody_ends_is_noted_after_its_timeout() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await.named("sink");
    client.create_topic("t", 1, &[]).await;
    let mut producer = TransactionalProducer::begin(client, "job-7", Version::V2, 2_000).await;
    assert_eq!(producer.write("t", 0, &["x"]).await.0, 0);
    eventually(|| {
        let status = broker.ask("cluster status", "").unwrap();
        let note = "transactional id job-7 (client sink at 127.0.0.1) has timed out recently";
        status.contains(note).then_some(()).ok_or(status)
    });
}

#[tokio::test]
async fn a_standalone_consumer_that_stops_and_a_client_that_keeps_asking_are_noted() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let connect = async |id| Client::connect(broker.addr()).await.named(id);
    let mut asker = connect("asker").await;
    asker.create_topic("t", 1, &[]).await;
    asker.produce("t", 0, records::batch(&["x"; 5])).await;
    let mut worker = GroupMember::new(connect("worker").await, "g", 6_000).await;
    for offset in [1, 2] {
        assert_eq!(worker.commit(0, offset).await, 0);
    }
    let expected = [
        "group g no longer gets commits",
        "client worker at 127.0.0.1 commits for it without being a member",
        "the ListOffsets requests of client asker come in a busy loop",
    ];
    let mut status = String::new();
    for _ in 0..90 {
        for _ in 0..40 {
            asker.list_offset("t", 0, -1).await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        if expected.iter().all(|it| status.contains(it)) {
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn a_producer_that_keeps_raising_its_epoch_within_a_transaction_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let connect = async || Client::connect(broker.addr()).await.named("payer");
    connect().await.create_topic("t", 1, &[]).await;
    let mut status = String::new();
    for _ in 0..60 {
        let mut producer =
            TransactionalProducer::begin(connect().await, "id", Version::V1, 60_000).await;
        assert_eq!(producer.write("t", 0, &["x"]).await.0, 0);
        let bump = InitProducerIdRequest::default()
            .with_transactional_id(Some(StrBytes::from("id").into()))
            .with_transaction_timeout_ms(60_000)
            .with_producer_id(producer.producer_id.into())
            .with_producer_epoch(producer.epoch);
        producer.client.call(4, &bump).await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        if status
            .contains("by client payer: it asks for a new epoch in the middle of a transaction")
        {
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn the_event_of_a_rebalance_says_if_it_has_assigned_nothing_new() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let client = Client::connect(broker.addr()).await.named("app");
    let mut member = GroupMember::new(client, "g", 6_000).await;
    for assignment in [OF_PARTITION_0, OF_PARTITION_0, "\0\0\0\0\0\0\0\0\0\0"] {
        let id = member.join().await.member_id;
        assert_eq!(member.sync(&[(&id, assignment)]).await.0, 0);
    }
    eventually(|| {
        let events = broker.ask("cluster events", "").unwrap();
        let outcomes = [
            "No assignment has changed",
            "has given no partitions to 1 member",
        ];
        let has_each_once = outcomes.iter().all(|it| events.matches(it).count() == 1);
        has_each_once.then_some(()).ok_or(events)
    });
}

#[tokio::test]
async fn a_consumer_that_advances_but_keeps_going_back_is_noted() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await.named("pausing");
    client.create_topic("t", 1, &[]).await;
    client.produce("t", 0, records::batch(&["x"; 100])).await;
    let mut status = String::new();
    for position in 0..60 {
        for offset in [position, 100] {
            client
                .call(12, &fetch_request("t", &[(0, offset)], 1 << 20))
                .await;
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
        status = broker.ask("cluster status", "").unwrap();
        if status.contains("the fetches of client pausing keep going back in topic t") {
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn the_rebalance_after_a_spare_member_has_left_is_not_called_needless() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let member = async || GroupMember::new(Client::connect(broker.addr()).await, "g", 6_000).await;
    let mut owner = member().await;
    let mut spare = member().await;
    let id = owner.join().await.member_id;
    owner.sync(&[(&id, OF_PARTITION_0)]).await;
    let rejoin = async {
        while owner.heartbeat().await == 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        owner.join().await
    };
    tokio::join!(rejoin, spare.join());
    assert_eq!(owner.sync(&[(&id, OF_PARTITION_0)]).await.0, 0);
    assert_eq!(spare.leave().await, 0);
    owner.join().await;
    assert_eq!(owner.sync(&[(&id, OF_PARTITION_0)]).await.0, 0);
    let events = eventually(|| {
        let events = broker.ask("cluster events", "").unwrap();
        events
            .contains(") left")
            .then(|| events.clone())
            .ok_or(events)
    });
    let after_leave = events.lines().find(|it| it.contains(") left")).unwrap();
    assert!(
        !after_leave.contains("No assignment has changed"),
        "{events}"
    );
}

#[tokio::test]
async fn a_client_that_declines_auto_creation_is_told_so() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name("ingest")));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(false);
    Client::connect(broker.addr())
        .await
        .named("reader")
        .call(9, &request)
        .await;
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status.contains("the client does not ask to auto-create it"),
        "{status}"
    );
}

#[tokio::test]
async fn a_refused_timestamp_is_quoted_with_its_limits() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await.named("mirror");
    client
        .create_topic("t", 1, &[("message.timestamp.before.max.ms", "1000")])
        .await;
    client.produce("t", 0, records::at(&[(1234, "old")])).await;
    let status = broker.ask("cluster status", "").unwrap();
    assert!(
        status.contains("Timestamp 1234 is out of range. The timestamp should be within ["),
        "{status}"
    );
}

#[tokio::test]
async fn a_new_epoch_that_keeps_its_old_sequence_numbers_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    let mut client = Client::connect(broker.addr()).await.named("app");
    client.create_topic("t", 1, &[]).await;
    for epoch in [0, 1] {
        client
            .produce("t", 0, records::idempotent(7, epoch, epoch.into(), &["x"]))
            .await;
    }
    eventually(|| {
        let status = broker.ask("cluster status", "").unwrap();
        let is_named = status.contains("producer 7 begins its epoch 1 at sequence 1 instead of 0");
        is_named.then_some(()).ok_or(status)
    });
}
