//! The status names the real cause of an incident, and its advice follows the evidence.

use std::time::Duration;

use ottla_tests::client::Client;
use ottla_tests::node::{Node, eventually, voter_list};
use ottla_tests::records;

use super::credentials::shows;
use super::{OTTLA, cluster, create, healthy, start, write};

#[test]
fn voters_that_reject_each_other_are_not_called_silent() {
    let mut nodes = Node::voters(OTTLA, 2);
    for node in &mut nodes {
        node.set("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer");
        node.start();
    }
    eventually(|| {
        let page = nodes[0].get("/");
        let is_right =
            page.contains("add User:ANONYMOUS to its super.users") && !page.contains("no answer");
        is_right.then_some(()).ok_or(page)
    });
    nodes[0].says("with an authorizer the voters accept only super users");
}

#[test]
fn a_forgotten_throttle_is_named_until_it_is_removed() {
    let mut nodes = cluster();
    write(&nodes[0], "first");
    let key = "follower.replication.throttled.rate";
    for line in [
        "topic alter t --config follower.replication.throttled.replicas=*".to_owned(),
        format!("cluster config --broker 3 --set {key}=1"),
    ] {
        eventually(|| nodes[0].ask(&line, ""));
    }
    nodes[2].stop();
    // One fetch takes 1 MiB, and the next follows when the quota's window has passed.
    for _ in 0..20 {
        write(&nodes[0], &"x".repeat(700_000));
    }
    nodes[2].start();
    let cause = format!("throttle {key}=1 of broker 3 keeps replicas on broker 3 out of sync");
    let printed = shows(&nodes[0], &[&cause]);
    assert!(!printed.contains("No broker reports a cause"), "{printed}");
    eventually(|| nodes[0].ask(&format!("cluster config --broker 3 --delete {key}"), ""));
    healthy(&nodes[0]);
}

#[tokio::test]
async fn a_follower_that_holds_up_writes_is_named_although_it_stays_in_the_isr() {
    let nodes = cluster();
    write(&nodes[0], "first");
    healthy(&nodes[0]);
    let produce = async |client: &mut Client| client.produce("t", 0, records::batch(&["x"])).await;
    let mut leader = None;
    for (index, node) in nodes.iter().enumerate() {
        let mut client = Client::connect(node.addr()).await.named("shop");
        if produce(&mut client).await.error_code == 0 {
            leader = Some((index, client));
        }
    }
    let (leader, mut client) = leader.unwrap();
    let follower = (leader + 1) % 3;
    let mut status = String::new();
    for _ in 0..150 {
        nodes[follower].signal("STOP");
        let resume = async {
            tokio::time::sleep(Duration::from_millis(400)).await;
            nodes[follower].signal("CONT");
        };
        tokio::join!(produce(&mut client), resume);
        status = (nodes[leader].ask("cluster status --verbose", "")).unwrap_or_else(|it| it);
        if status.contains("the Produce requests of client shop for topic t are slow") {
            let culprit = format!("broker {} needs", follower + 1);
            assert!(status.contains(&culprit), "{status}");
            return;
        }
    }
    panic!("{status}");
}

#[test]
fn followers_say_why_they_cannot_reach_their_leader() {
    let mut nodes = Node::voters(OTTLA, 3);
    for node in &mut nodes {
        let address = &node.address;
        let controller = &node.controller;
        node.set(&format!(
            "listeners=PLAINTEXT://{address},CONTROLLER://{controller},INNER://127.0.0.1:0"
        ));
        node.set("listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,INNER:PLAINTEXT");
        node.set("inter.broker.listener.name=INNER");
    }
    let advertised = format!(
        "advertised.listeners=PLAINTEXT://{},INNER://127.0.0.1:1",
        nodes[0].address
    );
    nodes[0].set(&advertised);
    start(&mut nodes);
    // Each broker leads one of these.
    eventually(
        || match nodes[0].ask("topic create t --partitions 3 --replication-factor 3", "") {
            Err(error) if error.contains("exists") => Ok(String::new()),
            other => other,
        },
    );
    let cause = "cannot replicate from broker 1: cannot connect to 127.0.0.1:1";
    let printed = shows(&nodes[0], &[cause, "advertises the right address"]);
    assert!(printed.contains("is unhealthy"), "{printed}");
}

#[test]
fn a_leader_without_the_schema_registry_is_a_problem_before_any_write() {
    let mut node = Node::voters(OTTLA, 1).remove(0);
    node.set("ottla.schema.registry.listener=127.0.0.1:0");
    let mut node = node.started();
    create(&node, "t", 1);
    eventually(|| {
        node.ask(
            "topic alter t --config confluent.value.schema.validation=true",
            "",
        )
    });
    healthy(&node);
    node.stop();
    node.set("ottla.schema.registry.listener=");
    let node = node.started();
    let printed = shows(&node, &["has no schema registry", "may be affected"]);
    assert!(printed.contains("is unhealthy"), "{printed}");
}

#[test]
fn the_page_of_a_new_group_has_the_ends_of_partitions_that_others_lead() {
    let nodes = cluster();
    write(&nodes[0], "first");
    healthy(&nodes[0]);
    let mut attempt = 0;
    // Each page is opened once, before the coordinator has polled the leader.
    eventually(|| {
        attempt += 1;
        for group in ["a", "b", "c", "d"].map(|it| format!("{it}{attempt}")) {
            nodes[0].ask(
                &format!("group reset-offsets {group} --topic t --to 0 --execute"),
                "",
            )?;
            let page = nodes[0].get(&format!("/groups/{group}"));
            let table = page
                .split_once("Next offset")
                .and_then(|it| it.1.split_once("</table>"));
            if table.is_none_or(|(rows, _)| rows.contains("unknown")) {
                return Err(page);
            }
        }
        Ok(())
    });
}

#[test]
fn a_node_of_another_cluster_is_not_called_stopped() {
    let mut nodes = cluster();
    nodes[2].stop();
    std::fs::remove_dir_all(nodes[2].data_dir()).unwrap();
    (nodes[2].offline("format --cluster-id gKMTPCdQQui26oDVZo-EMA")).unwrap();
    nodes[2].start();
    shows(
        &nodes[0],
        &["3 runs, but", "belongs to cluster gKMTPCdQQui26oDVZo-EMA"],
    );
}

#[test]
fn a_wiped_node_with_a_quorum_of_its_own_is_named_until_it_rejoins() {
    let mut nodes = cluster();
    let meta = std::fs::read_to_string(nodes[2].data_dir().join("meta.properties")).unwrap();
    let same_id = meta.lines().find_map(|it| it.strip_prefix("cluster.id="));
    let same_id = same_id.unwrap();
    let other_id = "b3R0bGEtb3RoZXItMDAwMA";
    let alone = voter_list(&nodes[2..]);
    let together = voter_list(&nodes);
    let restart_empty = |node: &mut Node, voters: &str, id: &str| {
        node.stop();
        std::fs::remove_dir_all(node.data_dir()).unwrap();
        node.set(voters);
        node.set(&format!("ottla.cluster.id={id}"));
        if voters == alone {
            node.offline("format").unwrap();
        }
        node.start();
    };
    let text = "3 runs, but as part of a separate cluster";
    restart_empty(&mut nodes[2], &alone, same_id);
    shows(&nodes[0], &[text, "knows none of the running brokers"]);
    restart_empty(&mut nodes[2], &alone, other_id);
    shows(&nodes[0], &[text, other_id]);
    restart_empty(&mut nodes[2], &together, same_id);
    healthy(&nodes[0]);
}
