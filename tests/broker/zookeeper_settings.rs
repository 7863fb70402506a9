//! Nodes with the settings of Kafka's time with ZooKeeper neither split into several clusters nor lose their ACLs.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use ottla_tests::node::{Node, eventually};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
const ACL_AUTHORIZER: &str = "authorizer.class.name=kafka.security.authorizer.AclAuthorizer";

fn assert_refused(node: &mut Node, words: &str) {
    node.start();
    assert_eq!(node.ended(), Some(78));
    node.says(words);
}

#[test]
fn a_broker_that_needs_siblings_starts_only_with_data_and_then_warns() {
    let mut node = Node::new(OTTLA, 2);
    node.set("zookeeper.connect=zookeeper:2181");
    node.set("offsets.topic.replication.factor=3");
    for _ in 0..2 {
        assert_refused(&mut node, "controller.quorum.voters=1@HOST1:9491,2@");
    }
    node.offline("format").unwrap();
    node.start();
    node.ready();
    node.says("this broker runs alone");
    let status = node.ask("cluster status --verbose", "").unwrap();
    assert!(status.contains("broker 2: it runs alone"), "{status}");
    eventually(|| match node.get("/") {
        page if page.contains("it runs alone") => Ok(()),
        page => Err(page),
    });
}

#[test]
fn the_old_authorizer_is_ours_in_a_directory_that_began_with_it() {
    let mut node = Node::new(OTTLA, 1);
    node.set(ACL_AUTHORIZER);
    for _ in 0..2 {
        node.start();
        node.ready();
        let error = node.ask("topic create t", "").unwrap_err();
        assert!(error.contains("may not do that"), "{error}");
        node.stop();
    }
}

#[test]
fn the_old_authorizer_is_refused_in_any_other_directory() {
    let mut node = Node::new(OTTLA, 1);
    node.offline("format").unwrap();
    node.set(ACL_AUTHORIZER);
    node.offline("format --ignore-formatted").unwrap();
    assert_refused(&mut node, "keeps ACLs in ZooKeeper");
}
