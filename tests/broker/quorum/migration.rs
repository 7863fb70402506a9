//! Voters take the directories of Apache Kafka's controllers over, and hand them back. Here a rollback stands in for
//! Kafka; the suite `migration` of `compat-tests` has the real one.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::Duration;

use ottla_protocol::testing::{Random, rounds, seed};

use ottla_storage::own_files::VOTER_BARRIER;

use super::*;

const IMPORT: &str = "ottla.metadata.import.enable=true";

fn roll_back(nodes: &[Node]) {
    for node in nodes {
        let printed = node.offline("metadata rollback").unwrap();
        assert!(printed.contains("is ready for Apache Kafka"), "{printed}");
        assert!(is_kafkas(node));
    }
}

fn is_kafkas(node: &Node) -> bool {
    let state = fs::read_to_string(node.metadata_dir().join("quorum-state")).unwrap();
    state.contains(r#""data_version":0"#) && !node.metadata_dir().join("kafka").exists()
}

/// Three stopped nodes with the directories of a static quorum, whose topic `t` has the record `a`.
fn kafka_nodes() -> Vec<Node> {
    let mut nodes = cluster();
    write(&nodes[0], "a");
    stop(&mut nodes);
    roll_back(&nodes);
    nodes
}

fn files(node: &Node) -> BTreeMap<String, Vec<u8>> {
    let entries = fs::read_dir(node.metadata_dir())
        .unwrap()
        .map(Result::unwrap);
    let read = |it: fs::DirEntry| {
        Some((
            it.file_name().into_string().ok()?,
            fs::read(it.path()).ok()?,
        ))
    };
    entries.filter_map(read).collect()
}

#[test]
fn nothing_changes_without_the_setting_or_without_all_voters() {
    let mut nodes = kafka_nodes();
    let before: Vec<_> = nodes.iter().map(files).collect();
    nodes[0].start();
    assert_eq!(nodes[0].ended(), Some(78));
    nodes[0].says(IMPORT);
    nodes.iter_mut().for_each(|node| node.set(IMPORT));
    nodes[..2].iter_mut().for_each(Node::start);
    nodes[0].says("no answer from 3");
    nodes[1].says("no answer from 3");
    // The third has lost its log.
    let lost = nodes[2].data_dir().join("lost");
    fs::rename(nodes[2].metadata_dir(), &lost).unwrap();
    let away = nodes[2].data_dir().with_extension("lost");
    fs::rename(&lost, &away).unwrap();
    nodes[2].start();
    eventually(|| {
        let says = |node: &Node| node.log().contains("has not brought its metadata log");
        nodes.iter().any(says).then_some(()).ok_or(nodes[0].log())
    });
    nodes.iter_mut().for_each(Node::kill);
    fs::remove_dir_all(nodes[2].metadata_dir()).unwrap();
    fs::rename(&away, nodes[2].metadata_dir()).unwrap();
    assert!(nodes.iter().map(files).eq(before));
    start(&mut nodes);
    has(&nodes[2], &["a"]);
}

#[test]
fn the_longest_log_is_taken_and_a_killed_voter_hands_back_all_that_it_has() {
    let mut nodes = cluster();
    write(&nodes[0], "a");
    nodes[0].stop();
    create(&nodes[1], "late", 2);
    nodes[1..].iter_mut().for_each(Node::kill);
    // After a power cut, only the Raft files have the end of the metadata log.
    for node in &nodes[1..] {
        let (last, _) = segments(&node.metadata_dir()).pop().unwrap();
        fs::write(node.metadata_dir().join(last), "").unwrap();
    }
    roll_back(&nodes);
    nodes.iter_mut().for_each(|node| node.set(IMPORT));
    start(&mut nodes);
    assert!(!nodes[0].log().contains("taking the metadata over"));
    lists(&nodes[0], &["late", "t"]);
    has(&nodes[0], &["a"]);
    healthy(&nodes[0]);
}

#[test]
fn after_a_kill_during_the_take_over_the_cluster_goes_on_or_back() {
    let mut random = Random(seed(1));
    let mut nodes = kafka_nodes();
    nodes.iter_mut().for_each(|node| node.set(IMPORT));
    for round in 0..rounds(6) {
        nodes.iter_mut().for_each(Node::start);
        let has_begun = |node: &Node| {
            !fs::read_to_string(node.metadata_dir().join("quorum-state"))
                .unwrap()
                .contains("currentVoters")
        };
        while !nodes.iter().any(has_begun) {
            assert!(
                nodes.iter().all(|node| !node.log().contains("has failed")),
                "{}",
                nodes[0].log()
            );
            sleep(Duration::from_millis(1));
        }
        let limit = random.one_of(&[5, 100, 1000]);
        sleep(Duration::from_millis(random.below(limit)));
        nodes.iter_mut().for_each(Node::kill);
        if round % 2 == 0 {
            start(&mut nodes);
            has(&nodes[1], &["a"]);
            stop(&mut nodes);
        }
        roll_back(&nodes);
    }
    start(&mut nodes);
    has(&nodes[0], &["a"]);
    healthy(&nodes[0]);
}

#[test]
fn a_log_that_the_founder_has_not_compared_is_not_given_up() {
    let mut nodes = cluster();
    nodes[2].stop();
    roll_back(&nodes[2..]);
    let before = files(&nodes[2]);
    nodes[2].set(IMPORT);
    nodes[2].start();
    assert_ne!(nodes[2].ended(), Some(0));
    nodes[2].says("has begun without this node's metadata log");
    assert_eq!(files(&nodes[2]), before);
    nodes[2].offline("quorum leave").unwrap();
    nodes[2].start();
    healthy(&nodes[0]);
}

#[test]
fn the_import_takes_the_nodes_own_directory() {
    let mut nodes = kafka_nodes();
    let dirs = [0, 1, 1].map(|at| nodes[at].data_dir().display().to_string());
    let printed = nodes[0]
        .offline(&format!("metadata import {}", dirs.join(" ")))
        .unwrap();
    assert!(printed.contains("imported cluster"), "{printed}");
    for node in &nodes[1..] {
        node.offline("quorum leave").unwrap();
    }
    start(&mut nodes);
    has(&nodes[2], &["a"]);
}

#[test]
fn a_voter_of_a_dynamic_quorum_is_told_the_list_of_voters() {
    let mut nodes = cluster();
    stop(&mut nodes);
    let list = voter_list(&nodes);
    let servers = Vec::from_iter(nodes.iter().map(|it| it.controller.clone())).join(",");
    nodes[1].set(&format!("controller.quorum.bootstrap.servers={servers}"));
    nodes[1].offline("metadata rollback").unwrap();
    nodes[1].set("controller.quorum.voters=");
    nodes[1].start();
    assert_eq!(nodes[1].ended(), Some(78));
    nodes[1].says(&list);
}

/// What the start scripts of Strimzi and Bitnami do.
fn delete_quorum_state(node: &Node) {
    fs::remove_file(node.metadata_dir().join("quorum-state")).unwrap();
}

/// Three stopped nodes after a rollback without `ottla metadata rollback`: their metadata logs have the topic `later`, and their Raft
/// files are from before it.
fn with_stale_raft_files() -> Vec<Node> {
    let mut nodes = cluster();
    write(&nodes[0], "a");
    stop(&mut nodes);
    let raft = |node: &Node| node.metadata_dir().join("raft");
    let kept = |node: &Node| node.data_dir().with_extension("raft");
    for node in &nodes {
        let mut copy = Command::new("cp");
        let copied = copy.arg("-R").args([raft(node), kept(node)]).status();
        assert!(copied.unwrap().success());
    }
    start(&mut nodes);
    create(&nodes[0], "later", 3);
    nodes.iter().for_each(|node| lists(node, &["later", "t"]));
    stop(&mut nodes);
    roll_back(&nodes);
    for node in &nodes {
        fs::rename(kept(node), raft(node)).unwrap();
    }
    nodes
}

#[test]
fn a_second_migration_keeps_what_was_added_beside_stale_raft_files() {
    let mut nodes = with_stale_raft_files();
    let before = files(&nodes[0]);
    nodes[0].start();
    assert_eq!(nodes[0].ended(), Some(78));
    nodes[0].says(IMPORT);
    assert_eq!(files(&nodes[0]), before);
    delete_quorum_state(&nodes[1]);
    roll_back(&nodes[2..]);
    assert!(!nodes[2].metadata_dir().join("raft").exists());
    nodes.iter_mut().for_each(|node| node.set(IMPORT));
    start(&mut nodes);
    lists(&nodes[0], &["later", "t"]);
    has(&nodes[1], &["a"]);
    healthy(&nodes[0]);
}

#[test]
fn a_voter_that_missed_the_rollback_does_not_bring_old_metadata_back() {
    let mut nodes = cluster();
    stop(&mut nodes);
    start(&mut nodes[..2]);
    create(&nodes[0], "later", 2);
    stop(&mut nodes[..2]);
    roll_back(&nodes[..2]);
    nodes.iter_mut().for_each(|node| node.set(IMPORT));
    let started = tokio::time::Instant::now();
    nodes.iter_mut().for_each(Node::start);
    nodes[0].says("a rollback has missed them");
    // Each migration has this state for a moment, and its operator must not be told to stop it.
    assert!(started.elapsed() >= Duration::from_secs(10));
    nodes.iter_mut().for_each(Node::kill);
    roll_back(&nodes);
    start(&mut nodes);
    lists(&nodes[2], &["later", "t"]);
}

#[test]
fn a_recovery_does_not_use_stale_raft_files() {
    let mut nodes = with_stale_raft_files();
    let printed = nodes[0].offline("quorum recover --execute");
    assert!(printed.is_ok(), "{printed:?}");
    let alone = voter_list(&nodes[..1]);
    nodes[0].set(&alone);
    nodes[0].set("ottla.controller.listener.enable=true");
    start(&mut nodes[..1]);
    lists(&nodes[0], &["later", "t"]);
}

#[test]
fn voters_that_have_only_lost_their_mark_go_on_or_back() {
    let mut nodes = cluster();
    write(&nodes[0], "a");
    nodes.iter_mut().for_each(Node::kill);
    nodes.iter().for_each(delete_quorum_state);
    start(&mut nodes);
    has(&nodes[0], &["a"]);
    stop(&mut nodes);
    nodes.iter().for_each(delete_quorum_state);
    let blocks_kafka = |node: &Node| node.metadata_dir().join(VOTER_BARRIER).exists();
    assert!(nodes.iter().all(blocks_kafka));
    roll_back(&nodes);
    assert!(!nodes.iter().any(blocks_kafka));
}

#[test]
fn the_check_reports_the_error_of_a_start_and_changes_nothing() {
    let mut nodes = cluster();
    healthy(&nodes[0]);
    let file = nodes[2].data_dir().with_extension("properties");
    let settings = format!(
        "process.roles=broker,controller\nnode.id=3\ncontroller.listener.names=CONTROLLER\n\
         listeners=PLAINTEXT://{},CONTROLLER://{}\nlog.dirs={}\n{}\n",
        nodes[2].address,
        nodes[2].controller,
        nodes[2].data_dir().display(),
        voter_list(&nodes)
    );
    fs::write(&file, settings).unwrap();
    nodes[2].stop();
    roll_back(&nodes[2..]);
    let address = nodes[0].address.clone();
    let check = || {
        let mut command = Command::new(OTTLA);
        command.args(["config", "check", "--migrate", "-b", &address]);
        String::from_utf8(command.arg(&file).output().unwrap().stdout).unwrap()
    };
    let before = files(&nodes[2]);
    let printed = check();
    assert!(printed.contains("Steps:"), "{printed}");
    assert!(!printed.contains("would not start"), "{printed}");
    assert!(!printed.contains("whether Ottla starts"), "{printed}");
    assert_eq!(files(&nodes[2]), before);

    let meta = nodes[2].data_dir().join("meta.properties");
    let text = fs::read_to_string(&meta).unwrap();
    fs::write(&meta, text.replace("node.id=3", "node.id=7")).unwrap();
    let reason = format!("{} belongs to node 7", nodes[2].data_dir().display());
    let printed = check();
    assert!(printed.contains(&reason), "{printed}");
    nodes[2].start();
    nodes[2].says(&reason);
}
