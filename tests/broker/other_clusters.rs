//! An address leads to another cluster than the one that is meant. Commands and followers notice, and change nothing.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use ottla_client::{Client, ClientConfig};
use ottla_config::Endpoint;
use ottla_tests::TestBroker;
use ottla_tests::node::{Node, eventually};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");

/// A running single node with these settings.
fn single(settings: &[String]) -> Node {
    let mut node = Node::new(OTTLA, 1);
    settings.iter().for_each(|setting| node.set(setting));
    node.start();
    node.ready();
    node
}

/// The setting with which a node sends its clients to `other`.
fn advertising(other: &Node) -> String {
    format!("advertised.listeners=PLAINTEXT://{}", other.address)
}

#[test]
fn no_command_follows_an_advertised_address_into_another_cluster() {
    let other = single(&[]);
    other.ask("produce t", "precious\n").unwrap();
    other.ask("consume t --group g", "").unwrap();
    let mut named = single(&[]);
    named.ask("produce t", "own\n").unwrap();
    named.stop();
    named.set(&advertising(&other));
    named.start();
    named.ready();
    let groups = other.ask("group describe g", "").unwrap();
    for line in [
        "topic delete t",
        "topic trim t --before end --execute",
        "topic create u",
        "group delete g",
        "group reset-offsets g --to beginning --topic t --execute",
        "produce t",
        "consume t",
    ] {
        let error = named.ask(line, "stray\n").unwrap_err();
        let is_explained = error.contains("another cluster") && error.contains("advertised");
        assert!(is_explained, "{line}: {error}");
    }
    assert_eq!(other.ask("consume t", "").unwrap(), "precious\n");
    assert_eq!(other.ask("group describe g", "").unwrap(), groups);
}

#[test]
fn a_topic_of_another_cluster_with_the_same_id_is_neither_trimmed_nor_deleted() {
    let id = ["ottla.cluster.id=c2FtZS1pZC1ldmVyeXdoZQ".to_owned()];
    let (other, mut named) = (single(&id), single(&id));
    other.ask("produce t", "precious\n").unwrap();
    named.ask("produce t", "own\n").unwrap();
    named.stop();
    named.set(&advertising(&other));
    named.start();
    named.ready();
    let trimmed = named.ask("topic trim t --before end --execute", "");
    assert!(trimmed.unwrap_err().contains("has another topic named t"));
    assert_eq!(named.ask("topic delete t", "").unwrap(), "deleted t\n");
    assert_eq!(other.ask("consume t", "").unwrap(), "precious\n");
}

#[tokio::test]
async fn a_client_does_not_continue_at_a_bootstrap_server_of_another_cluster() {
    let (mut first, second) = (TestBroker::start().await, TestBroker::start().await);
    let endpoint = |broker: &TestBroker| Endpoint::parse(&broker.addr().to_string()).unwrap();
    let config = ClientConfig::plaintext(vec![endpoint(&first), endpoint(&second)]);
    let client = Client::connect(config).await.unwrap();
    let connection = client.any().await.unwrap();
    first.stop().await;
    while !connection.is_closed() {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let error = client.metadata(None, false).await.unwrap_err();
    assert!(error.is_retriable(), "the first may come back: {error}");
}

#[test]
fn a_follower_does_not_fetch_from_another_cluster_at_the_address_of_its_leader() {
    let mut nodes = Node::voters(OTTLA, 3);
    for node in &mut nodes {
        // The leader that is killed must stay the leader.
        node.set("broker.session.timeout.ms=600000");
        node.start();
    }
    nodes.iter().for_each(Node::ready);
    let create = "topic create t --partitions 3 --replication-factor 3";
    eventually(|| match nodes[0].ask(create, "") {
        Err(error) if error.contains("exists") => Ok(String::new()),
        other => other,
    });
    nodes[2].kill();
    let _other = single(&[format!(
        "listeners=PLAINTEXT://{},CONTROLLER://127.0.0.1:0",
        nodes[2].address
    )]);
    nodes[0].says("belongs to another cluster: its cluster id is");
}

#[test]
fn a_command_refuses_bootstrap_servers_of_different_clusters() {
    let id = "ottla.cluster.id=c2FtZS1pZC1ldmVyeXdoZQ".to_owned();
    let first = single(std::slice::from_ref(&id));
    let mut others = [single(&[]), single(&[id, "node.id=2".to_owned()])];
    let causes = ["their cluster ids are", "knows only broker"];
    for (other, cause) in others.iter_mut().zip(causes) {
        let line = format!("topic list -b {}", other.address);
        // A server that is slow to answer is passed over.
        let error = eventually(|| first.ask(&line, "").err().ok_or("it works".to_owned()));
        let is_explained = error.contains("different clusters") && error.contains(cause);
        assert!(is_explained, "{error}");
        other.stop();
        first.ask(&line, "").unwrap();
    }
}
