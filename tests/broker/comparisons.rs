//! The status page and `ottla cluster status` name what differs between the brokers.

use ottla_tests::node::{Node, eventually};
use ottla_tests::port::Port;

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");

/// Wait until the command and the page both have all `lines`, and none of the `absent` words.
fn shows(node: &Node, lines: &[&str], absent: &[&str]) {
    eventually(|| {
        for view in [node.ask("cluster status --verbose", "")?, node.get("/")] {
            let lower = view.to_lowercase();
            let count = |text: &&str| lower.matches(&text.to_lowercase()).count();
            if lines.iter().any(|it| count(it) != 1) || absent.iter().any(|it| count(it) > 0) {
                return Err(view);
            }
        }
        Ok(())
    });
}

#[test]
fn listeners_racks_and_retention_are_compared_until_they_agree() {
    let mut nodes = Node::voters(OTTLA, 3);
    let ports = [(); 3].map(|()| Port::reserve());
    let add_listener = |node: &mut Node, port: &Port| {
        node.set(&format!(
            "listeners=PLAINTEXT://{},APPS://{},CONTROLLER://{}",
            node.address, port.address, node.controller
        ));
        node.set("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,APPS:PLAINTEXT,CONTROLLER:PLAINTEXT");
    };
    add_listener(&mut nodes[0], &ports[0]);
    add_listener(&mut nodes[1], &ports[1]);
    let settings = [
        ["broker.rack=east", "log.retention.hours=2"],
        ["broker.rack=east", "log.retention.minutes=5"],
        ["broker.rack=east", "log.retention.ms=7200000"],
    ];
    for (node, settings) in nodes.iter_mut().zip(settings) {
        settings.iter().for_each(|setting| node.set(setting));
        node.start();
    }
    nodes.iter().for_each(Node::ready);
    let create = "topic create orders --partitions 3 --replication-factor 2";
    eventually(|| match nodes[0].ask(create, "") {
        // An earlier attempt has lost its answer.
        Err(error) if error.contains("exists") => Ok(String::new()),
        other => other,
    });
    let lines = [
        "clients of listener APPS cannot reach all brokers",
        "listener APPS is missing on broker 3",
        "log.retention.minutes=5 on broker 2, but log.retention.hours=2 on brokers 1,3",
    ];
    shows(
        &nodes[0],
        &lines,
        &["replicas in one of the", "Everything works"],
    );

    eventually(|| nodes[0].ask("cluster config --set log.retention.ms=3d", ""));
    nodes[2].stop();
    add_listener(&mut nodes[2], &ports[2]);
    nodes[2].set("broker.rack=west");
    nodes[2].start();
    let lines = ["all their replicas in one of the 2 racks: orders (partitions "];
    shows(&nodes[1], &lines, &["listener APPS", "what they delete"]);

    eventually(|| nodes[0].ask("cluster rebalance --execute", ""));
    shows(&nodes[1], &[], &["one of the 2 racks"]);
}
