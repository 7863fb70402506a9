//! `ottla cluster replicate` and `decommission` on nodes with both roles.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use ottla_tests::node::{Node, eventually, voter_list};
use serde_json::Value;

use super::{OTTLA, create, has, has_voters, healthy, start, write};

/// Wait until the output of a command has these words, whether it succeeds or not.
fn prints(node: &Node, line: &str, words: &str) {
    eventually(|| {
        let (Ok(printed) | Err(printed)) = node.ask(line, "");
        printed.contains(words).then_some(()).ok_or(printed)
    });
}

/// Wait until a topic has this `min.insync.replicas`.
fn needs_in_sync(node: &Node, topic: &str, count: usize) {
    eventually(|| {
        let printed = node.ask(&format!("topic describe {topic} --all-configs"), "")?;
        let wanted = ["min.insync.replicas", &count.to_string()];
        let mut lines = printed.lines();
        (lines.any(|line| line.split_whitespace().skip(1).take(2).eq(wanted)))
            .then_some(())
            .ok_or(printed.clone())
    });
}

/// Wait until each partition of a topic has this many replicas, all in sync.
fn has_replicas(node: &Node, topic: &str, count: usize) {
    eventually(|| {
        let printed = node.ask(&format!("topic describe {topic} --json"), "")?;
        let described: Value = serde_json::from_str(&printed).unwrap();
        let is_complete = |one: &Value| {
            ["replicas", "inSyncReplicas"].map(|key| one[key].as_array().unwrap().len())
                == [count; 2]
        };
        let mut partitions = described["partitions"].as_array().unwrap().iter();
        partitions.all(is_complete).then_some(()).ok_or(printed)
    });
}

#[test]
fn topics_get_their_replicas_while_they_take_writes_and_after_an_interruption() {
    let mut nodes = Node::voters(OTTLA, 3);
    start(&mut nodes);
    let node = &nodes[0];
    healthy(node);
    create(node, "t", 1);
    create(node, "large", 1);
    let ask = |line| eventually(|| node.ask(line, ""));
    ask("topic alter large --config min.insync.replicas=2");
    ask("topic create strict -r 3 --config min.insync.replicas=3");
    needs_in_sync(node, "large", 2);
    write(node, "a");
    let records = format!("{}\n", "x".repeat(100_000)).repeat(60);
    eventually(|| node.ask("produce large", &records));
    let plan = ask("cluster replicate --json");
    assert_eq!(plan.matches("newReplicas").count(), 2, "{plan}");
    has_replicas(node, "large", 1);

    let mut slow = Command::new(OTTLA)
        .args(["cluster", "replicate", "--execute", "--throttle", "1kB"])
        .args(["-b", &node.address])
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    prints(node, "cluster status --verbose", " moving");
    // With min.insync.replicas=2, this write would wait for the end of the copy.
    node.ask("produce large", "meanwhile\n").unwrap();
    needs_in_sync(node, "t", 1);
    assert_eq!(slow.try_wait().unwrap(), None, "the copy is throttled");
    slow.kill().unwrap();
    slow.wait().unwrap();

    node.ask("cluster replicate --execute --throttle off", "")
        .unwrap();
    for (topic, minimum) in [("t", 2), ("large", 2), ("strict", 3)] {
        has_replicas(node, topic, 3);
        needs_in_sync(node, topic, minimum);
    }
    assert_eq!(ask("cluster replicate --json"), "");
    assert_eq!(ask("cluster replicate -r 2 --min-insync-replicas 1"), "");
    assert!(!ask("topic describe large").contains("throttled"));
    has(node, &["a"]);
}

#[test]
fn a_command_that_follows_a_topic_outlives_its_bootstrap_server() {
    let mut nodes = Node::voters(OTTLA, 3);
    start(&mut nodes);
    healthy(&nodes[0]);
    create(&nodes[0], "t", 3);
    write(&nodes[0], "before");
    let mut follower = Command::new(OTTLA)
        .args(["consume", "t", "-f", "-n", "2", "-b", &nodes[0].address])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "before");
    nodes[0].stop();
    write(&nodes[1], "after");
    assert_eq!(lines.next().unwrap().unwrap(), "after");
    assert!(follower.wait().unwrap().success());
}

#[test]
fn the_leader_retires_itself_and_a_dead_voter_is_retired_but_never_one_that_is_needed() {
    let mut nodes = Node::voters(OTTLA, 4);
    // It has the settings of a voter, but is not in their list.
    let mut broker = Node::new(OTTLA, 5);
    broker.set(&voter_list(&nodes));
    broker.start();
    start(&mut nodes);
    broker.ready();
    healthy(&broker);
    create(&broker, "t", 4);
    eventually(|| broker.ask("topic create spread -p 10 -r 2", ""));
    let mut leader = nodes.remove(has_voters(&broker, &[1, 2, 3, 4]));
    let values: Vec<_> = (0..20).map(|number| number.to_string()).collect();
    let retire = |node: &Node| format!("cluster decommission {} --execute", node.id);
    std::thread::scope(|scope| {
        scope.spawn(|| values.iter().for_each(|value| write(&broker, value)));
        let printed = leader.ask(&retire(&leader), "").unwrap();
        assert!(printed.ends_with(&format!("decommissioned node {}\n", leader.id)));
    });
    assert_eq!(leader.ended(), Some(0));
    has_voters(&broker, &Vec::from_iter(nodes.iter().map(|node| node.id)));
    healthy(&broker);
    prints(&broker, &retire(&leader), "has been decommissioned already");

    prints(&broker, &retire(&nodes[0]), "would survive no failure");
    let forced = format!("{} --force", retire(&nodes[0]));
    prints(&broker, &forced, "3 brokers remain");
    assert!(
        !broker
            .ask("cluster status --verbose", "")
            .unwrap()
            .contains("cordoned")
    );
    prints(
        &broker,
        &format!("cluster unregister {}", nodes[0].id),
        "is also a voter",
    );

    eventually(|| broker.ask("topic alter t --replication-factor 3", ""));
    has_replicas(&broker, "t", 3);
    let mut dead = nodes.remove(2);
    dead.kill();
    prints(
        &broker,
        "quorum status",
        &format!("down or behind {}", dead.id),
    );
    prints(&broker, &forced, &format!("voter {} is down", dead.id));
    broker.ask(&retire(&dead), "").unwrap();
    has_voters(&broker, &[nodes[0].id, nodes[1].id]);
    healthy(&broker);
    has_replicas(&broker, "t", 3);
    has(&broker, &Vec::from_iter(values.iter().map(String::as_str)));
}

#[test]
fn a_single_node_that_grows_without_settings_replicates_its_offsets_and_new_topics() {
    let mut nodes = Vec::from_iter((1..=3).map(|id| Node::new(OTTLA, id)));
    nodes.iter_mut().for_each(Node::default_replication);
    nodes[0].set("offsets.topic.num.partitions=2");
    start(&mut nodes[..1]);
    create(&nodes[0], "t", 1);
    write(&nodes[0], "a");
    eventually(|| nodes[0].ask("group reset-offsets g -t t --to 1 --execute", ""));
    nodes[0].stop();

    let list = voter_list(&nodes);
    nodes.iter_mut().for_each(|node| node.set(&list));
    start(&mut nodes);
    eventually(|| nodes[0].ask("topic create new", ""));
    for topic in ["__consumer_offsets", "new"] {
        has_replicas(&nodes[0], topic, 3);
        needs_in_sync(&nodes[0], topic, 2);
    }
    has_replicas(&nodes[0], "t", 1);

    for node in &mut nodes {
        node.stop();
        node.set("min.insync.replicas=1");
        node.start();
        node.ready();
    }
    needs_in_sync(&nodes[0], "new", 1);
}
