//! The status names clients that make no progress, although they get no error.

use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::streams_group_heartbeat::StreamsGroupHeartbeatRequest;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::alter_configs_request::AlterConfigsResource;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_protocol::messages::{
    AlterConfigsRequest, DeleteTopicsRequest, InitProducerIdRequest, MetadataRequest,
    OffsetCommitRequest,
};
use ottla_tests::client::{Client, fetch_request, topic_name};
use ottla_tests::groups::GroupMember;
use ottla_tests::node::{Node, eventually};
use ottla_tests::records;
use ottla_tests::transactions::{TransactionalProducer, Version};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
/// Waits until the status has all these words, and returns it. Groups are evaluated only every few seconds.
fn shows(broker: &Node, words: &[&str]) -> String {
    eventually(|| {
        let status = broker.ask("cluster status --verbose", "")?;
        if words.iter().all(|it| status.contains(it)) {
            Ok(status)
        } else {
            Err(status)
        }
    })
}

/// The assignment of partition 0 of topic t.
const OF_PARTITION_0: &str = "\0\0\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\0\0\0\0\0";

#[tokio::test]
async fn a_member_that_leaves_is_called_slow_only_if_it_says_so() {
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
    shows(
        &broker,
        &[
            "group late has a consumer that polls too slowly",
            "group restless has a consumer that keeps leaving and rejoining",
        ],
    );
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
    let status = broker.ask("cluster status --verbose", "").unwrap();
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
        let status = shows(
            &broker,
            if has_returned {
                &["still running"]
            } else {
                &[]
            },
        );
        assert_eq!(status.contains("still running"), has_returned, "{status}");
        assert!(!status.contains("keeps removing"), "{status}");
        assert_eq!(member.heartbeat().await, 25);
    }
    shows(
        &broker,
        &[
            "group g keeps removing consumers that are still running",
            "slow at 127.0.0.1",
        ],
    );
}

#[tokio::test]
async fn all_stuck_groups_are_counted_although_only_some_are_listed() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path())
        .with(&["group.initial.rebalance.delay.ms=0"])
        .started();
    let mut producer = Client::connect(broker.addr()).await;
    producer.create_topic("t", 1, &[]).await;
    producer.produce("t", 0, records::batch(&["x", "y"])).await;
    for number in 10..40 {
        let client = Client::connect(broker.addr()).await;
        let mut member = GroupMember::new(client, &format!("g{number}"), 300_000).await;
        let id = member.join().await.member_id;
        member.sync(&[(&id, OF_PARTITION_0)]).await;
        assert_eq!(member.commit(0, 0).await, 0);
    }
    tokio::time::sleep(Duration::from_secs(70)).await;
    shows(
        &broker,
        &["do not get past an offset: g10, g11, g12, g13, g14, g15 and 24 more"],
    );
    let series = r#"ottla_problems{kind="group_stuck",severity="warning",subject=""} 30"#;
    assert!(broker.get("/metrics").contains(series));
    assert!(broker.get("/groups/g39").contains("g39 is stuck"));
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
        "client absent does not fetch it",
        "client paused does not fetch it",
        "client looping keeps getting the same records",
        "group ahead is out of range",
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
        status = broker.ask("cluster status --verbose", "").unwrap();
        assert!(!status.contains("reading"), "{status}");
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
        status = broker.ask("cluster status --verbose", "").unwrap();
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
    assert!(
        !broker
            .ask("cluster status --verbose", "")
            .unwrap()
            .contains("broken")
    );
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
        status = broker.ask("cluster status --verbose", "").unwrap();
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
        status = broker.ask("cluster status --verbose", "").unwrap();
        if expected.iter().all(|it| status.contains(it)) {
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
        let status = broker.ask("cluster status --verbose", "")?;
        if status.contains("topic lost right after they were written: its retention.ms was 1") {
            Ok(status)
        } else {
            Err(status)
        }
    });
    assert!(!status.contains("topic kept"), "{status}");
}

#[tokio::test]
async fn a_future_timestamp_that_blocks_retention_is_named() {
    let dir = tempfile::tempdir().unwrap();
    let settings = [
        "log.retention.check.interval.ms=200",
        "log.initial.task.delay.ms=0",
    ];
    let broker = Node::on(OTTLA, dir.path()).with(&settings).started();
    let mut client = Client::connect(broker.addr()).await;
    let unlimited = i64::MAX.to_string();
    let configs = [
        ("segment.bytes", "1048576"),
        ("message.timestamp.after.max.ms", &unlimited),
    ];
    let large = "x".repeat(600_000);
    for (topic, first) in [
        ("punctual", records::batch(&[&large])),
        ("early", records::at(&[(1 << 43, &large)])),
    ] {
        client.create_topic(topic, 1, &configs).await;
        for batch in [first, records::batch(&[&large])] {
            assert_eq!(client.produce(topic, 0, batch).await.error_code, 0);
        }
    }
    let status = shows(
        &broker,
        &["a timestamp in the future blocks the retention of early-0"],
    );
    assert!(!status.contains("retention of punctual"), "{status}");
}

#[tokio::test]
async fn a_group_that_lacks_a_partition_is_noted() {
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
        status = broker.ask("cluster status --verbose", "").unwrap();
        if status.contains("note: group g has no consumer for partitions 1 of topic t") {
            return;
        }
    }
    panic!("{status}");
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
        let status = broker.ask("cluster status --verbose", "").unwrap();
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
        status = broker.ask("cluster status --verbose", "").unwrap();
        if status.contains("group g keeps committing offsets of a topic that it does not read") {
            assert!(status.contains("client confused"), "{status}");
            return;
        }
    }
    panic!("{status}");
}

#[tokio::test]
async fn the_overview_counts_and_sorts_many_groups_by_their_last_evaluation() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(OTTLA, dir.path()).started();
    GroupMember::new(Client::connect(broker.addr()).await, "g", 6_000).await;
    let mut client = Client::connect(broker.addr()).await;
    client.create_topic("many", 1, &[]).await;
    client.produce("many", 0, records::batch(&["x"])).await;
    for number in 0..1000 {
        let partition =
            OffsetCommitRequestPartition::default().with_committed_offset((number != 777).into());
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name("many"))
            .with_partitions(vec![partition]);
        let request = OffsetCommitRequest::default()
            .with_group_id(StrBytes::from_string(format!("app-{number}")).into())
            .with_topics(vec![topic]);
        let mut attempts = 0..600;
        while client.call(8, &request).await.topics[0].partitions[0].error_code != 0 {
            assert!(attempts.next().is_some(), "its coordinator does not load");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    // Until the next evaluation, the page samples the groups itself.
    tokio::time::sleep(Duration::from_secs(11)).await;
    eventually(|| {
        let page = broker.get("/");
        (page.contains("all 1,000") && page.contains("app-777"))
            .then_some(())
            .ok_or(page)
    });
}

#[test]
fn a_misspelled_key_is_noted_but_a_stray_line_is_not_shown() {
    let dir = tempfile::tempdir().unwrap();
    let settings = ["log.retention.hour=1", "hunter2=x"];
    let broker = Node::on(OTTLA, dir.path()).with(&settings).started();
    let status = broker.ask("cluster status --verbose", "").unwrap();
    assert!(
        status
            .contains("log.retention.hour looks like a mistake: did you mean log.retention.hours?")
            && !status.contains("hunter2"),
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
        let status = broker.ask("cluster status --verbose", "").unwrap();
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
    let status = broker.ask("cluster status --verbose", "").unwrap();
    assert!(status.contains("billing-2 has shut down"), "{status}");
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
        let status = broker.ask("cluster status --verbose", "").unwrap();
        let note = "transactional id job-7 (client sink at 127.0.0.1) has timed out recently";
        status.contains(note).then_some(()).ok_or(status)
    });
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
        status = broker.ask("cluster status --verbose", "").unwrap();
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
    let status = broker.ask("cluster status --verbose", "").unwrap();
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
    let status = broker.ask("cluster status --verbose", "").unwrap();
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
        let status = broker.ask("cluster status --verbose", "").unwrap();
        let is_named = status.contains("producer 7 begins its epoch 1 at sequence 1 instead of 0");
        is_named.then_some(()).ok_or(status)
    });
}
