//! A topic is deleted and undeleted on three nodes.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_tests::node::{Node, eventually};

use super::{OTTLA, cluster, has, healthy, start, stop, write};

fn undelete(node: &Node, options: &str) {
    eventually(|| node.ask(&format!("topic undelete t{options}"), ""));
}

/// The directories of deleted logs, and their notes.
fn in_trash(node: &Node) -> Vec<std::path::PathBuf> {
    let paths = std::fs::read_dir(node.data_dir())
        .unwrap()
        .map(|it| it.unwrap().path());
    paths
        .filter(|it| it.to_string_lossy().ends_with("-delete"))
        .collect()
}

fn consume(node: &Node, options: &str) -> Vec<String> {
    let read = eventually(|| node.ask(&format!("consume t {options}"), ""));
    read.lines().map(str::to_owned).collect()
}

#[test]
fn a_topic_that_is_deleted_under_load_comes_back_after_every_node_has_restarted() {
    let mut nodes = cluster();
    for node in &mut nodes {
        node.set("auto.create.topics.enable=false");
    }
    stop(&mut nodes);
    start(&mut nodes);
    eventually(|| nodes[0].ask("topic alter t --config retention.ms=-1", ""));
    nodes[0].ask("produce t", "a\nb\nc\n").unwrap();
    eventually(|| nodes[0].ask("group reset-offsets g --topic t --to 2 --execute", ""));

    let is_deleted = AtomicBool::new(false);
    let acknowledged = std::thread::scope(|scope| {
        let writer = &nodes[1];
        let is_deleted = &is_deleted;
        let (began, has_begun) = std::sync::mpsc::channel();
        let load = scope.spawn(move || {
            let mut acknowledged = Vec::new();
            for value in (0..).map(|number| format!("load-{number}")) {
                if is_deleted.load(Ordering::Relaxed) {
                    break;
                }
                if writer.ask("produce t", &format!("{value}\n")).is_ok() {
                    acknowledged.push(value);
                    began.send(()).unwrap();
                }
            }
            acknowledged
        });
        has_begun.iter().take(5).for_each(drop);
        nodes[2].ask("topic delete t", "").unwrap();
        is_deleted.store(true, Ordering::Relaxed);
        load.join().unwrap()
    });
    assert!(nodes[2].ask("topic describe t", "").is_err());

    nodes[0].kill();
    stop(&mut nodes[1..]);
    start(&mut nodes);
    undelete(&nodes[1], "");

    let values = consume(&nodes[0], "--from beginning");
    let distinct = BTreeSet::from_iter(&values);
    assert_eq!(distinct.len(), values.len(), "{values:?}");
    assert_eq!(values[..3], ["a", "b", "c"]);
    assert!(
        acknowledged.iter().all(|it| distinct.contains(it)),
        "{values:?}"
    );
    assert_eq!(consume(&nodes[2], "--group g --max-messages 1"), ["c"]);
    let described = nodes[1].ask("topic describe t", "").unwrap();
    assert!(described.contains("retention.ms"), "{described}");
    healthy(&nodes[0]);
    eventually(|| {
        let events = nodes[0].ask("cluster events", "")?;
        let mut lines = events.lines();
        let is_named = lines.any(|it| it.contains("undeleted topic t") && it.contains("ANONYMOUS"));
        is_named.then_some(()).ok_or(events.clone())
    });
}

#[test]
fn a_replica_that_lacks_records_does_not_bring_a_topic_back() {
    let mut nodes = cluster();
    write(&nodes[0], "a");
    healthy(&nodes[0]);
    nodes[2].stop();
    write(&nodes[0], "b");
    nodes[0].ask("topic delete t", "").unwrap();
    nodes[2].start();
    nodes[2].ready();

    // Broker 1 loses its copy, and broker 2 is down.
    nodes[0].stop();
    for path in in_trash(&nodes[0]) {
        std::fs::remove_dir_all(path).unwrap();
    }
    nodes[0].start();
    nodes[0].ready();
    nodes[1].stop();
    eventually(|| {
        let refusal = nodes[2].ask("topic undelete t", "").unwrap_err();
        let reasons = [
            "broker 1 has purged or lost",
            "broker 2 is down",
            "broker 3 was not in sync",
        ];
        (reasons.iter().all(|it| refusal.contains(it)))
            .then_some(())
            .ok_or(refusal.clone())
    });

    nodes[1].start();
    undelete(&nodes[2], "");
    has(&nodes[2], &["a", "b"]);
    healthy(&nodes[0]);
}

#[test]
fn an_undeleted_topic_can_be_read_with_fewer_replicas_than_its_minimum() {
    let mut nodes = cluster();
    eventually(|| nodes[0].ask("topic alter t --config min.insync.replicas=3", ""));
    write(&nodes[0], "a");
    for node in &nodes {
        eventually(|| {
            let path = node.data_dir().join("replication-offset-checkpoint");
            let text = std::fs::read_to_string(path).unwrap_or_default();
            let mut offsets = text.lines().filter_map(|it| it.strip_prefix("t 0 "));
            offsets
                .any(|it| it != "0")
                .then_some(())
                .ok_or(text.clone())
        });
    }
    nodes[0].ask("topic delete t", "").unwrap();
    for node in &nodes {
        eventually(|| {
            (in_trash(node).len() == 2)
                .then_some(())
                .ok_or(String::new())
        });
    }
    stop(&mut nodes);
    start(&mut nodes[..2]);
    undelete(&nodes[0], "");
    has(&nodes[1], &["a"]);
}

#[test]
fn a_new_topic_with_the_same_name_leaves_the_offsets_alone_and_a_purge_is_final() {
    let nodes = cluster();
    nodes[0].ask("produce t", "a\nb\nc\n").unwrap();
    eventually(|| nodes[0].ask("group reset-offsets g --topic t --to 2 --execute", ""));
    nodes[0].ask("topic delete t", "").unwrap();
    super::create(&nodes[0], "t", 3);
    write(&nodes[0], "new");
    eventually(|| nodes[0].ask("group reset-offsets g --topic t --to 1 --execute", ""));
    let refusal = nodes[0].ask("topic undelete t", "").unwrap_err();
    assert!(refusal.contains("already exists"), "{refusal}");
    nodes[0].ask("topic delete t --purge", "").unwrap();
    undelete(&nodes[0], "");
    assert_eq!(consume(&nodes[1], "--group g --max-messages 1"), ["c"]);

    nodes[0].ask("topic delete t", "").unwrap();
    assert_eq!(nodes[0].ask("topic purge --all", "").unwrap(), "purged t\n");
    let refusal = nodes[0].ask("topic undelete t", "").unwrap_err();
    assert!(refusal.contains("it is empty"), "{refusal}");
    for node in &nodes {
        eventually(|| {
            let left = in_trash(node);
            left.is_empty().then_some(()).ok_or(format!("{left:?}"))
        });
    }
}

#[test]
fn a_broker_with_the_only_copy_of_a_deleted_topic_is_not_decommissioned() {
    let mut nodes = Node::voters(OTTLA, 4);
    start(&mut nodes);
    healthy(&nodes[0]);
    eventually(|| nodes[0].ask("topic create lone -p 8 -r 1", ""));
    eventually(|| nodes[0].ask("topic create replicated -p 8 -r 2", ""));
    nodes[0].ask("topic delete lone replicated", "").unwrap();
    let plan = "cluster decommission 4";
    let refusal = nodes[0].ask(&format!("{plan} --execute"), "").unwrap_err();
    assert!(refusal.contains("deleted topics: lone."), "{refusal}");
    nodes[0].ask("topic purge lone", "").unwrap();
    eventually(|| nodes[0].ask(plan, ""));
}

#[test]
fn a_reset_is_undone_although_all_nodes_were_killed_right_after_it() {
    let mut nodes = cluster();
    nodes[0].ask("produce t", "a\nb\nc\n").unwrap();
    for offset in 0..3 {
        let reset = format!("group reset g --offsets t:0={offset} --execute");
        eventually(|| nodes[0].ask(&reset, ""));
    }
    nodes.iter_mut().for_each(Node::kill);
    start(&mut nodes);
    let undone = eventually(|| nodes[0].ask("group reset g --undo --export", ""));
    assert_eq!(undone, "t,0,1\n");
}
