//! Who does what: the table of clients on the status page and in `ottla cluster clients`, and the warnings of refusals.

use std::net::SocketAddr;
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::ottla_problems::OttlaProblemsRequest;
use ottla_protocol::declared::ottla_usage::{OttlaUsageRequest, UsageRow};
use ottla_protocol::messages::MetadataRequest;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_tests::client::{Client, produce_request, topic_name};
use ottla_tests::node::{Node, eventually};
use ottla_tests::port::Port;
use ottla_tests::{TestBroker, records};
use serde_json::Value;
use tokio::time::Instant;

use crate::sasl;

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");

async fn rows(client: &mut Client) -> Vec<UsageRow> {
    let response = client.call(1, &OttlaUsageRequest::default()).await;
    assert_eq!(response.error_code, 0);
    response.rows
}

async fn ask_for(client: &mut Client, topic: &str, may_create: bool) -> i16 {
    let topic = MetadataRequestTopic::default().with_name(Some(topic_name(topic)));
    let request = MetadataRequest::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(may_create);
    client.call(9, &request).await.topics[0].error_code
}

#[tokio::test]
async fn a_row_has_the_bytes_of_all_connections_and_outlives_them() {
    let broker = TestBroker::start().await;
    let mut admin = broker.client().await;
    admin.create_topic("a", 1, &[]).await;
    admin.create_topic("b", 1, &[]).await;
    let batch = records::batch(&["value"]);
    for topics in [["a", "b", "a"], ["b", "a", "a"]] {
        let mut writer = broker.client().await.named("writer");
        for topic in topics {
            assert_eq!(writer.produce(topic, 0, batch.clone()).await.error_code, 0);
        }
    }
    let mut reader = broker.client().await.named("reader");
    reader.fetch("b", 0, 0, 1 << 20).await;
    assert_eq!(ask_for(&mut reader, "created-now", true).await, 0);
    drop(reader);

    let size = batch.len() as i64;
    let mut rows = rows(&mut admin).await;
    rows.sort_by_key(|it| (it.client_id.clone(), it.topic.clone()));
    let rows = rows.iter().map(|it| {
        let batches = (it.bytes_in / size, it.bytes_out / size);
        (&*it.client_id, &*it.topic, batches, it.refusals)
    });
    assert_eq!(
        Vec::from_iter(rows),
        [
            ("reader", "b", (0, 2), 0),
            ("writer", "a", (4, 0), 0),
            ("writer", "b", (2, 0), 0)
        ]
    );
}

#[tokio::test]
async fn ever_new_client_ids_fill_only_the_table_and_hide_no_flood() {
    let broker = TestBroker::start().await;
    let mut flood = broker.client().await.named("flood");
    flood.create_topic("t", 1, &[]).await;
    let large = records::batch(&[&"x".repeat(100_000)]);
    let small = produce_request("t", 0, records::batch(&["x"]), 0);
    let mut client = broker.client().await;
    for number in 0..25_000 {
        if number % 5000 == 0 {
            assert_eq!(flood.produce("t", 0, large.clone()).await.error_code, 0);
        }
        client = client.named(&format!("producer-{number}"));
        client.send(9, &small).await;
    }
    let rows = rows(&mut client).await;
    assert!((7500..=10_000).contains(&rows.len()), "{}", rows.len());
    let flood = rows.iter().find(|it| it.client_id == "flood").unwrap();
    assert_eq!(flood.bytes_in, 5 * large.len() as i64);
}

/// Three voters with ACLs, and the ports of their listeners with SASL.
fn secured_cluster() -> (Vec<Node>, [Port; 3]) {
    let (mut nodes, ports) = (Node::voters(OTTLA, 3), [(); 3].map(|()| Port::reserve()));
    for (node, port) in nodes.iter_mut().zip(&ports) {
        let (open, controller, sasl) = (&node.address, &node.controller, port.address);
        let listeners = format!(
            "listeners=PLAINTEXT://{open},SASL_PLAINTEXT://{sasl},CONTROLLER://{controller}"
        );
        for setting in [
            &listeners,
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config=\
             org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"secret\";",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "super.users=User:ANONYMOUS",
            "connection.failed.authentication.delay.ms=1",
        ] {
            node.set(setting);
        }
        node.start();
    }
    nodes.iter().for_each(Node::ready);
    (nodes, ports)
}

async fn alice(address: SocketAddr, id: &str) -> Client {
    let mut client = Client::connect(address).await.named(id);
    let answer = sasl::log_in(&mut client, "\0alice\0secret").await;
    assert_eq!(answer.error_code, 0);
    client
}

/// Each client does to one node what it always does. The node leads only some of the partitions.
async fn misbehave(address: SocketAddr) {
    let batch = |size| records::batch(&[&"x".repeat(size)]);
    for (id, topic, size) in [
        ("pdf-maker", "invoices", 2000),
        ("price-feed", "prices", 10),
        ("exporter", "salaries", 10),
        ("web-shop", "orders", 10),
        ("backfill", "orders", 200_000),
        ("limited", "invoices", 900),
    ] {
        let mut client = alice(address, id).await;
        client.produce(topic, 0, batch(size)).await;
    }
    let unknown = ResponseError::UnknownTopicOrPartition.code();
    let error = ask_for(&mut alice(address, "mailer").await, "ordres", false).await;
    assert_eq!(error, unknown);
    let mut client = Client::connect(address).await.named("billing");
    assert_ne!(
        sasl::log_in(&mut client, "\0alice\0old").await.error_code,
        0
    );
}

#[tokio::test]
async fn page_and_commands_name_cause_and_culprit_in_a_cluster() {
    let (nodes, ports) = secured_cluster();
    let run = |line: &str| eventually(|| nodes[0].ask(line, ""));
    run("topic create invoices --config max.message.bytes=1000");
    run("topic create prices --config cleanup.policy=compact");
    run("topic create salaries");
    run("topic create orders --partitions 6");
    run("quota set --client-id limited producer_byte_rate=10");
    run(
        "acl add --principal alice --operation write --topic invoices --topic prices --topic orders --topic ordres",
    );
    run("acl add --principal alice --operation write --topic salaries");
    run("acl remove --principal alice --operation write --topic salaries");
    for port in &ports {
        let mut client = alice(port.address, "mailer").await;
        let deadline = Instant::now() + Duration::from_secs(60);
        while ask_for(&mut client, "orders", false).await != 0 {
            assert!(Instant::now() < deadline, "the topic or its ACL is missing");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
    let warnings = [
        "invoices keeps refusing the records of client pdf-maker",
        "prices keeps refusing the records of client price-feed",
        "on topic salaries keeps being denied to client exporter",
        "ordres is missing for client mailer",
        "logins of client billing keep failing",
    ];
    // Refusals are lasting after 10 s, and the redirects of the other nodes after 20 s.
    for _ in 0..13 {
        let next_round = Instant::now() + Duration::from_secs(1);
        for port in &ports {
            misbehave(port.address).await;
        }
        tokio::time::sleep_until(next_round).await;
    }

    let (status, page) = (run("cluster status --verbose"), nodes[1].get("/"));
    for text in [&status, &page] {
        for warning in warnings {
            assert_eq!(text.matches(warning).count(), 1, "{warning}: {text}");
        }
        // Its quota delays it for longer than a request may take.
        assert!(text.contains("requests of client limited"), "{text}");
        for innocent in ["client web-shop", "client backfill"] {
            assert!(!text.contains(innocent), "{text}");
        }
    }
    assert!(status.contains("User:alice") && !page.contains("Everything works"));
    assert!(
        page.contains("throttled by its quota producer_byte_rate"),
        "{page}"
    );

    let topic = nodes[2].get("/topics/orders");
    assert!(topic.contains("Partition 0 is hot"), "{topic}");
    assert!(topic.find("backfill").unwrap() < topic.find("web-shop").unwrap());
    // Without a password, the pages of a broker with ACLs tell neither principals nor whether a user exists.
    for page in [page, topic, nodes[0].get("/clients")] {
        assert!(
            !page.contains("alice") && !page.contains("wrong password"),
            "{page}"
        );
    }
    assert!(!nodes[0].get("/clients?q=alice").contains("backfill"));

    let lines = run("cluster clients --json");
    let rows = lines
        .lines()
        .map(|it| serde_json::from_str::<Value>(it).unwrap());
    let rows: Vec<_> = rows.collect();
    assert_eq!(rows[0]["clientId"], "backfill");
    for (id, reason) in [
        ("pdf-maker", "exceeds max.message.bytes (1000)"),
        ("price-feed", "has no key"),
        ("exporter", "no ACL allows WRITE on topic salaries"),
        ("billing", "wrong password"),
        ("limited", "producer_byte_rate"),
    ] {
        let row = rows.iter().find(|it| it["clientId"] == id).unwrap();
        assert!(
            row["lastReason"].as_str().unwrap().contains(reason),
            "{row}"
        );
        assert_eq!(row["principal"], "User:alice");
    }
    let of = |id: &str| rows.iter().find(|it| it["clientId"] == id).unwrap();
    assert_eq!(of("exporter")["refusals"], 39, "those of all nodes");
    assert_eq!(of("web-shop")["refusals"], 0, "it has only asked followers");

    let mut client = alice(ports[0].address, "curious").await;
    let response = client.call(1, &OttlaUsageRequest::default()).await;
    let denied = ResponseError::ClusterAuthorizationFailed.code();
    assert_eq!((response.error_code, response.rows), (denied, Vec::new()));

    // With Alter on the cluster, she learns which clients fail, but not in a topic that she may not describe.
    run("acl add --principal alice --operation alter --cluster");
    let request = OttlaProblemsRequest {
        lists_problems: true,
        ..OttlaProblemsRequest::default()
    };
    let deadline = Instant::now() + Duration::from_secs(60);
    while client.call(1, &request).await.error_code == denied {
        assert!(Instant::now() < deadline, "the ACL is missing");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    misbehave(ports[0].address).await;
    let listed = format!("{:?}", client.call(1, &request).await.problems);
    assert!(
        listed.contains("exporter") && listed.contains("ordres") && !listed.contains("salaries"),
        "{listed}"
    );

    run("topic create ordres");
    eventually(|| {
        let status = nodes[0].ask("cluster status --verbose", "")?;
        (!status.contains("mailer")).then_some(()).ok_or(status)
    });
}
