//! A planned restart loses nothing that was acknowledged, even with acks=1.

use std::collections::HashSet;

use ottla_protocol::ResponseError;
use ottla_tests::client::{Client, produce_request};
use ottla_tests::node::{Node, eventually};
use ottla_tests::records;

use super::{OTTLA, cluster, healthy, write};

/// Writes `value` with acks=1, and returns the error code.
async fn produce(client: &mut Client, value: &str) -> i16 {
    let request = produce_request("t", 0, records::batch(&[value]), 1);
    client.call(9, &request).await.responses[0].partition_responses[0].error_code
}

async fn leader_of(nodes: &[Node]) -> (usize, Client) {
    for (index, node) in nodes.iter().enumerate() {
        let mut client = Client::connect(node.addr()).await;
        if produce(&mut client, "probe").await == 0 {
            return (index, client);
        }
    }
    panic!("no node leads the partition");
}

#[tokio::test]
async fn writes_with_acks_1_survive_the_shutdown_of_their_leader() {
    let mut nodes = cluster();
    write(&nodes[0], "first");
    healthy(&nodes[0]);
    let (leader, mut client) = leader_of(&nodes).await;
    let mut acknowledged = Vec::new();
    for number in 0.. {
        if number == 200 {
            nodes[leader].signal("TERM");
        }
        let value = number.to_string();
        let error = produce(&mut client, &value).await;
        if error != 0 {
            assert_eq!(error, ResponseError::NotLeaderOrFollower.code());
            break;
        }
        acknowledged.push(value);
    }
    assert_eq!(nodes[leader].ended(), Some(0));
    let other = &nodes[(leader + 1) % 3];
    write(other, "last");
    let read = eventually(|| other.ask("consume t", ""));
    let read: HashSet<_> = read.lines().collect();
    acknowledged.retain(|it| !read.contains(it.as_str()));
    assert_eq!(acknowledged, [""; 0]);
}

#[test]
fn a_second_signal_ends_a_broker_that_waits_for_its_controller() {
    let mut voters = Node::voters(OTTLA, 1);
    voters[0].only_controller();
    voters[0].start();
    let mut broker = Node::new(OTTLA, 2);
    broker.only_broker(&voters);
    for _ in 0..3 {
        broker.start();
        broker.ready();
        voters[0].signal("STOP");
        // Signals of one kind can merge.
        broker.signal("INT");
        broker.signal("TERM");
        assert!(matches!(broker.ended(), Some(130 | 143)));
        assert!(!broker.log().contains("panicked"), "{}", broker.log());
        voters[0].signal("CONT");
    }
}
