//! A mirror catches up over several connections, but not over more than its limit.

use ottla_tests::node::{Node, eventually};
use ottla_tests::{TestBroker, records};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
const PARTITIONS: i32 = 60;

async fn connections_accepted(broker: &TestBroker) -> f64 {
    let name = "kafka_server_socket_server_metrics_connection_creation_total";
    let series = format!("{name}{{listener=\"PLAINTEXT\",networkProcessor=\"0\"}}");
    broker.metric(&series).await.expect("the metric")
}

#[tokio::test(flavor = "multi_thread")]
async fn partitions_that_are_behind_are_copied_over_sixteen_connections() {
    let source = TestBroker::start().await;
    let mut client = source.client().await;
    client.create_topic("t", PARTITIONS, &[]).await;
    let mut written = Vec::from_iter((0..PARTITIONS).map(|index| index.to_string()));
    for (index, value) in (0..).zip(&written) {
        let produced = client.produce("t", index, records::batch(&[value])).await;
        assert_eq!(produced.error_code, 0);
    }
    written.sort();
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, format!("bootstrap.servers={}", source.addr())).expect("room");
    let before = connections_accepted(&source).await;
    let config = format!("ottla.mirror.old.config={}", file.path().display());
    let settings = [&*config, "ottla.mirror.old.topics=t"];
    let mirror = Node::new(OTTLA, 1).with(&settings).started();
    eventually(|| {
        let read = mirror.ask("consume t", "")?;
        let mut copied = Vec::from_iter(read.lines());
        copied.sort_unstable();
        (copied == written).then_some(()).ok_or(read.clone())
    });
    // A few more are for metadata, and for the partitions that have caught up.
    let opened = connections_accepted(&source).await - before;
    assert!((16.0..40.0).contains(&opened), "{opened} connections");
}

#[test]
fn a_verification_of_all_mirrors_is_refused_if_acls_hide_one() {
    let source = Node::new(OTTLA, 1).started();
    for topic in ["hidden", "shown"] {
        source.ask(&format!("produce {topic}"), "a\n").unwrap();
    }
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, format!("bootstrap.servers={}", source.addr())).expect("room");
    let config = format!("ottla.mirror.old.config={}", file.path().display());
    let settings = [
        &*config,
        "ottla.mirror.old.topics=.*",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ];
    let mirror = Node::new(OTTLA, 1).with(&settings).started();
    eventually(|| mirror.ask("mirror verify old hidden shown", ""));
    mirror.ask("mirror verify old", "").unwrap();
    let acl = "acl add --principal alice --operation all --topic hidden";
    mirror.ask(acl, "").unwrap();
    let refusal = mirror.ask("mirror verify old", "").unwrap_err();
    assert!(refusal.contains("the ACLs hide hidden"), "{refusal}");
    mirror.ask("mirror verify old shown", "").unwrap();
}
