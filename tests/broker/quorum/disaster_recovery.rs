//! The procedures of the manual: the recovery of a quorum, and the restore of a cluster from its backups.

use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use ottla_tests::client::{Client, topic_name};
use ottla_tests::transactions::{TransactionalProducer, Version};

use super::*;

/// Longer than the tests, so that no transaction times out.
const TIMEOUT_MS: i32 = 900_000;

#[test]
fn a_survivor_leads_although_it_has_proposed_its_own_shutdown() {
    let mut nodes = cluster();
    write(&nodes[0], "a");
    healthy(&nodes[0]);
    let mut survivor = nodes.remove(has_voters(&nodes[0], &[1, 2, 3]));
    // A leader notices hung voters only after its next proposal.
    nodes.iter().for_each(|lost| lost.signal("STOP"));
    survivor.stop();
    for lost in &mut nodes {
        lost.kill();
        fs::remove_dir_all(lost.data_dir()).unwrap();
    }
    survivor.offline("quorum recover --execute").unwrap();
    survivor.start();
    has(&survivor, &["a"]);
    start(&mut nodes);
    healthy(&survivor);
    has(&nodes[0], &["a"]);
}

/// Create a topic whose only replica is on `node`, and wait until all `nodes` know it.
async fn create_on(nodes: &[Node], node: &Node, topic: &str) {
    let assignment = CreatableReplicaAssignment::default().with_broker_ids(vec![node.id.into()]);
    let new = CreatableTopic::default()
        .with_name(topic_name(topic))
        .with_num_partitions(-1)
        .with_replication_factor(-1)
        .with_assignments(vec![assignment]);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![new])
        .with_timeout_ms(60_000);
    let response = Client::connect(node.addr()).await.call(7, &request).await;
    assert_eq!(response.topics[0].error_code, 0, "{response:?}");
    for node in nodes {
        eventually(|| node.ask(&format!("topic describe {topic}"), ""));
    }
}

/// The producer, with a connection to `node`.
async fn at<'a>(
    node: &Node,
    producer: &'a mut TransactionalProducer,
) -> &'a mut TransactionalProducer {
    producer.client = Client::connect(node.addr()).await;
    producer
}

async fn begin(node: &Node, version: Version) -> TransactionalProducer {
    let client = Client::connect(node.addr()).await;
    TransactionalProducer::begin(client, "p", version, TIMEOUT_MS).await
}

async fn write_at(node: &Node, producer: &mut TransactionalProducer, topic: &str, value: &str) {
    let producer = at(node, producer).await;
    assert_eq!(producer.write(topic, 0, &[value]).await.0, 0, "{value}");
}

#[tokio::test]
async fn no_transaction_outlasts_the_restore_of_backups_from_different_moments() {
    let mut nodes = Node::voters(OTTLA, 3);
    start(&mut nodes);
    let [older, coordinator, newer] = &nodes[..] else {
        panic!("three nodes");
    };
    create_on(&nodes, coordinator, "__transaction_state").await;
    create_on(&nodes, older, "__consumer_offsets").await;
    create_on(&nodes, older, "older").await;
    create_on(&nodes, newer, "newer").await;
    let backups = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let run = |node: &Node, command: &str| {
        let folder = backups[node.id as usize - 1].path().display();
        node.offline(&format!("{command} {folder}")).unwrap();
    };

    let mut producer = begin(coordinator, Version::V2).await;
    write_at(older, &mut producer, "older", "aborted").await;
    assert_eq!(producer.commit_offset("g", "older", 77).await, 0);
    run(older, "backup");
    assert_eq!(at(coordinator, &mut producer).await.end(false).await, 0);
    write_at(newer, &mut producer, "newer", "committed").await;
    run(coordinator, "backup");
    assert_eq!(at(coordinator, &mut producer).await.end(true).await, 0);
    write_at(newer, &mut producer, "newer", "open").await;
    run(newer, "backup");

    nodes.iter_mut().for_each(Node::kill);
    nodes.iter().for_each(|node| run(node, "restore"));
    let refusal = nodes[2].offline("quorum recover --execute").unwrap_err();
    assert!(refusal.contains("--transactions"), "{refusal}");
    nodes[2]
        .offline("quorum recover --execute --transactions abort")
        .unwrap();
    for node in &nodes[..2] {
        node.offline("quorum leave").unwrap();
    }
    start(&mut nodes);
    nodes.iter().for_each(healthy);

    let mut producer = begin(&nodes[1], Version::V2).await;
    write_at(&nodes[0], &mut producer, "older", "after").await;
    write_at(&nodes[2], &mut producer, "newer", "after").await;
    assert_eq!(at(&nodes[1], &mut producer).await.end(true).await, 0);
    for (topic, expected) in [("older", "after\n"), ("newer", "committed\nafter\n")] {
        let read = eventually(|| {
            let read = nodes[0].ask(&format!("consume {topic}"), "")?;
            read.contains("after").then(|| read.clone()).ok_or(read)
        });
        assert_eq!(read, expected);
    }
    eventually(|| {
        let hanging = nodes[0].ask("transaction list --hanging --json", "")?;
        hanging.is_empty().then_some(()).ok_or(hanging)
    });
    let (Ok(group) | Err(group)) = nodes[0].ask("group describe g", "");
    assert!(!group.contains(" 77 "), "{group}");
}

#[tokio::test]
async fn a_hanging_transaction_makes_the_status_unhealthy_until_it_is_aborted() {
    let unverified = ["transaction.partition.verification.enable=false"];
    let node = Node::new(OTTLA, 1).with(&unverified).started();
    create(&node, "t", 1);
    create(&node, "known", 1);
    let mut producer = begin(&node, Version::V1).await;
    assert_eq!(producer.write("known", 0, &["open"]).await.0, 0);
    // It never tells its coordinator about this partition.
    assert_eq!(producer.produce(11, "t", 0, &["hanging"]).await.0, 0);
    let status = eventually(|| match node.ask("cluster status --verbose", "") {
        Ok(healthy) => Err(healthy),
        Err(unhealthy) => Ok(unhealthy),
    });
    assert!(status.contains("hangs in t-0"), "{status}");
    assert!(!status.contains("known-0"), "{status}");
    let abort = format!("transaction abort --hanging {}", producer.producer_id);
    node.ask(&abort, "").unwrap();
    healthy(&node);
}

#[test]
fn a_cluster_with_a_separate_controller_is_restored() {
    let mut nodes = Node::voters(OTTLA, 1);
    nodes[0].only_controller();
    let mut broker = Node::new(OTTLA, 2);
    broker.only_broker(&nodes);
    nodes.push(broker);
    start(&mut nodes);
    create(&nodes[1], "t", 1);
    write(&nodes[1], "a");
    let [running, stopped, of_broker] = [(); 3].map(|()| tempfile::tempdir().unwrap());
    let run = |node: &Node, command: &str, folder: &tempfile::TempDir| {
        node.offline(&format!("{command} {}", folder.path().display()))
    };
    eventually(|| run(&nodes[0], "backup", &running));
    run(&nodes[1], "backup", &of_broker).unwrap();
    nodes[1].stop();
    nodes[0].stop();
    run(&nodes[0], "backup", &stopped).unwrap();

    for of_controller in [&running, &stopped] {
        run(&nodes[0], "restore", of_controller).unwrap();
        run(&nodes[1], "restore", &of_broker).unwrap();
        // The controller's backup says nothing about the brokers. A repeated command keeps the last choice.
        let refusal = nodes[0].offline("quorum recover --execute").unwrap_err();
        assert!(refusal.contains("--transactions"), "{refusal}");
        for (option, aborts) in [
            (" --transactions keep", false),
            (" --transactions abort", true),
            ("", true),
        ] {
            let printed = nodes[0].offline(&format!("quorum recover --execute{option}"));
            assert_eq!(printed.unwrap().contains("will be aborted"), aborts);
            let state = fs::read(nodes[0].metadata_dir().join("quorum-state")).unwrap();
            let state: Value = serde_json::from_slice(&state).unwrap();
            assert_eq!(state["recovery"]["restore"], aborts);
        }
        nodes[1].offline("quorum leave").unwrap();
        start(&mut nodes);
        has(&nodes[1], &["a"]);
        write(&nodes[1], "after the backup");
        // A later recovery must not count as a restore.
        assert!(!nodes[0].data_dir().join("from-backup").exists());
        nodes.iter_mut().for_each(Node::kill);
    }
    let refusal = run(&nodes[0], "backup", &stopped).unwrap_err();
    assert!(refusal.contains("not closed cleanly"), "{refusal}");
}

#[tokio::test]
async fn a_restored_broker_reports_open_transactions_until_a_recovery_aborts_them() {
    let mut nodes = Node::voters(OTTLA, 1);
    nodes[0].only_controller();
    let mut broker = Node::new(OTTLA, 2);
    broker.only_broker(&nodes);
    nodes.push(broker);
    start(&mut nodes);
    for topic in ["__transaction_state", "t"] {
        create_on(&nodes[1..], &nodes[1], topic).await;
    }
    let mut producer = begin(&nodes[1], Version::V2).await;
    write_at(&nodes[1], &mut producer, "t", "aborted").await;
    let backup = tempfile::tempdir().unwrap();
    let folder = backup.path().display();
    nodes[1].offline(&format!("backup {folder}")).unwrap();
    assert_eq!(producer.end(false).await, 0);
    let recover = |nodes: &mut [Node], command: &str| {
        nodes[0].offline(command).unwrap();
        nodes[1].offline("quorum leave").unwrap();
        start(nodes);
    };

    nodes.iter_mut().rev().for_each(Node::stop);
    nodes[1].offline(&format!("restore {folder}")).unwrap();
    recover(&mut nodes, "quorum recover --execute --transactions keep");
    eventually(|| match nodes[1].ask("cluster status --verbose", "") {
        Err(status) if status.contains("open in the restored backup of t-0") => Ok(()),
        Ok(status) | Err(status) => Err(status),
    });

    nodes.iter_mut().rev().for_each(Node::stop);
    recover(&mut nodes, "quorum recover --execute --transactions abort");
    healthy(&nodes[1]);
    let mut producer = begin(&nodes[1], Version::V2).await;
    write_at(&nodes[1], &mut producer, "t", "after").await;
    assert_eq!(producer.end(true).await, 0);
    let read = eventually(|| {
        let read = nodes[1].ask("consume t", "")?;
        read.contains("after").then(|| read.clone()).ok_or(read)
    });
    assert_eq!(read, "after\n");
}

#[tokio::test]
async fn no_list_of_transactions_passes_for_complete_while_a_partition_has_no_leader() {
    let mut nodes = Node::voters(OTTLA, 3);
    start(&mut nodes);
    create_on(&nodes, &nodes[1], "__transaction_state").await;
    create_on(&nodes, &nodes[2], "t").await;
    let fails_with = |node: &Node, line: &str, reason: &str| {
        eventually(|| match node.ask(line, "") {
            Err(error) if error.contains(reason) => Ok(()),
            Ok(other) | Err(other) => Err(other),
        });
    };
    eventually(|| nodes[0].ask("transaction list --hanging", ""));
    nodes[2].stop();
    for line in [
        "transaction list --hanging",
        "transaction abort --hanging 7",
    ] {
        fails_with(&nodes[0], line, "1 partition without a leader");
    }
    start(&mut nodes[2..]);
    nodes[1].stop();
    fails_with(
        &nodes[0],
        "transaction list",
        "__transaction_state-0 has no leader",
    );
}

#[tokio::test]
async fn a_restore_finishes_a_prepared_commit_and_commits_no_earlier_transaction() {
    for version in [Version::V1, Version::V2] {
        let mut nodes = Node::voters(OTTLA, 3);
        start(&mut nodes);
        create_on(&nodes, &nodes[1], "__transaction_state").await;
        create_on(&nodes, &nodes[0], "older").await;
        create_on(&nodes, &nodes[2], "unmarked").await;
        let backups = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let run = |node: &Node, command: &str| {
            let folder = backups[node.id as usize - 1].path().display();
            node.offline(&format!("{command} {folder}")).unwrap();
        };

        let write = async |producer: &mut TransactionalProducer,
                           leader: usize,
                           topic: &str,
                           value: &str| {
            let mut produce_version = 12;
            if version == Version::V1 {
                assert_eq!(
                    at(&nodes[1], producer).await.add_partition(topic, 0).await,
                    0
                );
                produce_version = 11;
            }
            let producer = at(&nodes[leader], producer).await;
            assert_eq!(
                producer
                    .produce(produce_version, topic, 0, &[value])
                    .await
                    .0,
                0
            );
        };

        let mut producer = begin(&nodes[1], version).await;
        write(&mut producer, 0, "older", "aborted").await;
        run(&nodes[0], "backup");
        assert_eq!(at(&nodes[1], &mut producer).await.end(false).await, 0);
        write(&mut producer, 0, "older", "lost").await;
        write(&mut producer, 2, "unmarked", "committed").await;
        run(&nodes[2], "backup");
        nodes[2].stop();
        assert_eq!(at(&nodes[1], &mut producer).await.end(true).await, 0);
        run(&nodes[1], "backup");

        nodes.iter_mut().for_each(Node::kill);
        nodes.iter().for_each(|node| run(node, "restore"));
        let recover = "quorum recover --execute --transactions abort";
        nodes[1].offline(recover).unwrap();
        for other in [0, 2] {
            nodes[other].offline("quorum leave").unwrap();
        }
        start(&mut nodes);
        for (topic, expected) in [("older", ""), ("unmarked", "committed\n")] {
            let read = eventually(|| nodes[0].ask(&format!("consume {topic}"), ""));
            assert_eq!(read, expected);
        }
    }
}

#[tokio::test]
async fn a_survivor_that_lacks_partitions_must_be_told_what_to_do_with_transactions() {
    let mut nodes = Node::voters(OTTLA, 3);
    start(&mut nodes);
    create_on(&nodes, &nodes[0], "__transaction_state").await;
    create_on(&nodes, &nodes[1], "t").await;
    nodes.iter_mut().for_each(Node::kill);
    let refusal = nodes[0].offline("quorum recover --execute").unwrap_err();
    assert!(refusal.contains("--transactions"), "{refusal}");
}
