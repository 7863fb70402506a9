//! What a node says while it joins its cluster, and when it has caught up.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use ottla_tests::node::{Node, eventually};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");

fn wait_for_probe(node: &Node, words: &str) {
    eventually(|| match node.get("/readyz?caught-up&verbose") {
        page if page.contains(words) => Ok(()),
        page => Err(page),
    });
}

#[test]
fn a_restarted_node_has_caught_up_only_when_it_is_back_in_the_isr() {
    let mut nodes = Node::voters(OTTLA, 3);
    for node in &mut nodes {
        // The leader that is paused must stay the leader.
        node.set("broker.session.timeout.ms=600000");
        node.start();
    }
    for node in &nodes {
        wait_for_probe(node, "check passed");
    }
    let mut follower = Node::new(OTTLA, 4);
    let mut leader = Node::new(OTTLA, 5);
    for broker in [&mut follower, &mut leader] {
        broker.only_broker(&nodes);
        broker.start();
        broker.ready();
    }
    let create = "topic create t --partitions 5 --replication-factor 5";
    eventually(|| match nodes[0].ask(create, "") {
        Err(error) if error.contains("exists") => Ok(String::new()),
        other => other,
    });
    follower.stop();
    leader.signal("STOP");
    follower.start();
    follower.ready();
    wait_for_probe(&follower, "[-]replicas failed: replicas that are not");
    leader.signal("CONT");
    wait_for_probe(&follower, "check passed");
}

#[test]
fn a_broker_beside_a_single_node_names_the_key_that_lets_it_join() {
    let voter = [Node::new(OTTLA, 1)];
    for id in ["", "c2FtZS1pZC1ldmVyeXdoZQ"] {
        let mut broker = Node::new(OTTLA, 2);
        broker.only_broker(&voter);
        broker.set(&format!("ottla.cluster.id={id}"));
        broker.start();
        broker.says("ottla.controller.listener.enable=true");
    }
}
