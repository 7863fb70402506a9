//! A follower with a backlog asks for the next records while it appends the last ones.

use ottla_tests::client::{Client, produce_request};
use ottla_tests::records;
use tokio::runtime::Runtime;

use super::*;

#[test]
fn a_follower_that_reads_ahead_gets_the_same_log() {
    let runtime = Runtime::new().unwrap();
    let mut nodes = cluster();
    write(&nodes[0], "first");
    let mut candidates = nodes.iter().cycle();
    let mut leader = eventually(|| {
        let mut client = runtime.block_on(Client::connect(candidates.next().unwrap().addr()));
        let error = runtime
            .block_on(client.produce("t", 0, records::batch(&["v"])))
            .error_code;
        (error == 0)
            .then_some(client)
            .ok_or(format!("error {error}"))
    });
    let value = "v".repeat(400_000);
    runtime.block_on(async {
        let request = produce_request("t", 0, records::batch(&[&value, &value]), 1);
        let mut ids = Vec::new();
        for _ in 0..30 {
            ids.push(leader.send(9, &request).await);
        }
        for id in ids {
            let answer = leader.receive::<ottla_protocol::messages::ProduceRequest>(9, id);
            assert_eq!(
                answer.await.responses[0].partition_responses[0].error_code,
                0
            );
        }
    });
    write(&nodes[0], "last");
    let log = |node: &Node| segments(&node.data_dir().join("t-0"));
    eventually(|| {
        let are_equal = nodes.iter().all(|node| log(node) == log(&nodes[0]));
        are_equal.then_some(()).ok_or("the logs differ".to_owned())
    });
    stop(&mut nodes);
    assert!(
        nodes
            .iter()
            .all(|node| !node.log().contains("cannot append"))
    );
}
