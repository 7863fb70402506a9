//! Objects of the tier and backups are deleted only when somebody has asked for it, on one node and on three.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::fs;
use std::path::Path;

use ottla_tests::node::{Node, eventually, segments, voter_list};
use serde_json::Value;
use tempfile::TempDir;

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
const MAP: &str = "__remote_log_metadata";
const RECORDS: usize = 3000;

fn use_tier(node: &mut Node, tier: &TempDir) {
    use_tier_with_delay(node, tier);
    node.set("ottla.remote.delete.delay.ms=0");
}

/// Deleted segments stay in the tier for the default time.
fn use_tier_with_delay(node: &mut Node, tier: &TempDir) {
    node.set(&format!(
        "ottla.remote.storage.url=file://{}",
        tier.path().display()
    ));
    node.set("remote.log.manager.task.interval.ms=100");
    node.set("rlmm.config.remote.log.metadata.topic.num.partitions=3");
    node.set("ottla.topic.trash.retention.ms=0");
}

fn start(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(Node::start);
    nodes.iter().for_each(Node::ready);
}

fn single(tier: &TempDir) -> Node {
    let mut node = Node::new(OTTLA, 1);
    use_tier(&mut node, tier);
    node.start();
    node.ready();
    node
}

fn until(what: &str, is_so: impl Fn() -> bool) {
    eventually(|| is_so().then_some(()).ok_or_else(|| what.to_owned()));
}

/// Create a tiered topic, and fill it until its first records have left the disks of `nodes`.
fn fill(nodes: &[Node], topic: &str, replicas: usize) {
    let configs = "--config remote.storage.enable=true --config segment.bytes=1048576 --config retention.ms=-1 \
                   --config local.retention.bytes=1";
    let line =
        format!("topic create {topic} --partitions 1 --replication-factor {replicas} {configs}");
    eventually(|| nodes[0].ask(&line, ""));
    let lines = format!("{}\n", "x".repeat(999)).repeat(RECORDS);
    nodes[0].ask(&format!("produce {topic}"), &lines).unwrap();
    let is_local = |node: &Node| {
        node.data_dir()
            .join(format!("{topic}-0/{:020}.log", 0))
            .exists()
    };
    until("a segment in the tier", || !nodes.iter().any(is_local));
}

/// The id of a topic that has objects in the tier.
fn id_in(tier: &TempDir, topic: &str) -> Option<String> {
    let names = fs::read_dir(tier.path()).unwrap().flatten();
    let mut names = names.map(|entry| entry.file_name().into_string().unwrap());
    names.find_map(|name| Some(name.strip_prefix(&format!("{topic}-"))?.to_owned()))
}

fn has_all_records(node: &Node, topic: &str) {
    let count = || {
        node.ask(&format!("consume {topic}"), "")
            .map(|read| read.lines().count())
    };
    until("all records", || count() == Ok(RECORDS));
}

fn refuses_to_damage_the_map(node: &Node) {
    for (line, reason) in [
        ("delete {}", "only map"),
        ("alter {} --partitions 9", "only map"),
        ("alter {} --config retention.ms=1", "only map"),
        ("alter {} --config cleanup.policy=compact", "only map"),
        ("trim {} --before end --execute", "olicy"),
    ] {
        let error = node
            .ask(&format!("topic {}", line.replace("{}", MAP)), "")
            .unwrap_err();
        assert!(error.contains(reason), "{line}: {error}");
    }
}

#[test]
fn a_topic_that_a_damaged_metadata_log_has_lost_keeps_its_objects_until_they_are_discarded() {
    let tier = TempDir::new().unwrap();
    let mut nodes = [single(&tier)];
    fill(&nodes, "first", 1);
    let older = segments(&nodes[0].metadata_dir());
    fill(&nodes, "second", 1);
    let [node] = &mut nodes;
    node.kill();
    for (name, bytes) in older {
        fs::write(node.metadata_dir().join(name), bytes).unwrap();
    }
    node.start();
    node.says("remote segments are kept");
    let id = id_in(&tier, "second").unwrap();
    let discard = |id: &str, more: &str| {
        node.offline(&format!("remote discard {id} -b {}{more}", node.address))
    };
    assert!(discard(&id, "").unwrap().contains("would be deleted"));
    let refused = discard(&id_in(&tier, "first").unwrap(), " --execute");
    assert!(refused.unwrap_err().contains("exists"));
    assert!(id_in(&tier, "second").is_some());
    discard(&id, " --execute").unwrap();
    until("no objects", || id_in(&tier, "second").is_none());
    has_all_records(node, "first");
}

#[test]
fn a_deletion_outlives_a_kill_and_the_map_stays_until_the_objects_are_gone() {
    let tier = TempDir::new().unwrap();
    let mut nodes = [single(&tier)];
    fill(&nodes, "t", 1);
    let [node] = &mut nodes;
    node.stop();
    node.set("remote.log.manager.task.interval.ms=3600000");
    node.start();
    node.ready();
    refuses_to_damage_the_map(node);
    node.ask("topic delete t", "").unwrap();
    refuses_to_damage_the_map(node);
    node.kill();
    assert!(id_in(&tier, "t").is_some());
    node.set("remote.log.manager.task.interval.ms=100");
    node.start();
    node.says("deleting the remote segments of a deleted topic");
    until("no objects", || id_in(&tier, "t").is_none());
    eventually(|| node.ask(&format!("topic delete {MAP}"), ""));
    fill(&nodes, "later", 1);
    has_all_records(&nodes[0], "later");
}

#[test]
fn the_only_broker_with_a_tier_learns_of_a_deletion_that_happened_while_it_was_down() {
    let tier = TempDir::new().unwrap();
    let mut nodes = Node::voters(OTTLA, 3);
    use_tier(&mut nodes[0], &tier);
    nodes[0].set("rlmm.config.remote.log.metadata.topic.replication.factor=1");
    nodes[1..].iter_mut().for_each(Node::only_controller);
    (nodes[1..].iter_mut()).for_each(|node| node.set("remote.log.storage.system.enable=true"));
    start(&mut nodes);
    fill(&nodes[..1], "t", 1);
    nodes[0].kill();
    let mut other = Node::new(OTTLA, 4);
    other.only_broker(&nodes);
    other.start();
    other.ready();
    eventually(|| other.ask("topic delete t", ""));
    assert!(id_in(&tier, "t").is_some());
    nodes[0].start();
    until("no objects", || id_in(&tier, "t").is_none());
}

#[test]
fn the_map_grows_with_the_cluster_and_is_rebuilt_there() {
    let tier = TempDir::new().unwrap();
    let mut nodes: Vec<Node> = (1..=3).map(|id| Node::new(OTTLA, id)).collect();
    nodes.iter_mut().for_each(|node| use_tier(node, &tier));
    start(&mut nodes[..1]);
    fill(&nodes[..1], "t", 1);
    nodes[0].stop();
    let voters = voter_list(&nodes);
    nodes.iter_mut().for_each(|node| node.set(&voters));
    start(&mut nodes);
    eventually(|| nodes[0].ask("topic alter t --replication-factor 3", ""));
    until("three replicas of the map", || {
        let described = nodes[1].ask(&format!("topic describe {MAP} --json"), "");
        let described: Value =
            serde_json::from_str(&described.unwrap_or_default()).unwrap_or_default();
        (0..3).all(|index| described["partitions"][index]["inSyncReplicas"][2].is_number())
    });
    eventually(|| nodes[1].ask("cluster status", ""));
    refuses_to_damage_the_map(&nodes[2]);

    nodes.iter().for_each(|node| node.signal("TERM"));
    for node in &mut nodes {
        node.ended();
        for index in 0..3 {
            fs::remove_dir_all(node.data_dir().join(format!("{MAP}-{index}"))).unwrap();
        }
    }
    start(&mut nodes);
    let verify = |more: &str| {
        eventually(|| nodes[1].offline(&format!("remote verify -b {}{more}", nodes[2].address)))
    };
    assert!(verify("").contains("orphan: t-"));
    assert!(verify(" --rebuild").contains("0 damaged; 0 orphans"));
    has_all_records(&nodes[0], "t");

    nodes[0].kill();
    eventually(|| nodes[1].ask("topic delete t", ""));
    until("no objects", || id_in(&tier, "t").is_none());
}

#[test]
fn keep_spares_the_backups_from_before_a_lost_disk_and_from_before_a_restore() {
    for scheme in ["", "file://"] {
        let dir = TempDir::new().unwrap();
        let place = format!("{scheme}{}", dir.path().display());
        let mut node = Node::new(OTTLA, 1);
        let begin = |node: &mut Node| {
            node.offline("format --cluster-id 4L6g3nShT-eMCtK--X86sw")
                .unwrap();
            start(std::slice::from_mut(node));
        };
        // The name of the backup, and the number of those that it has removed.
        let back_up = |node: &Node| {
            let printed = node
                .offline(&format!("backup {place} --keep 1 --json"))
                .unwrap();
            let result: Value = serde_json::from_str(&printed).unwrap();
            (
                result["backup"].as_str().unwrap().to_owned(),
                result["removed"].as_array().unwrap().len(),
            )
        };
        begin(&mut node);
        let (good, _) = back_up(&node);
        node.kill();
        fs::remove_dir_all(node.data_dir()).unwrap();
        begin(&mut node);
        assert_eq!((back_up(&node).1, back_up(&node).1), (0, 1), "{place}");
        node.stop();
        let refused = node.offline(&format!("restore {place}")).unwrap_err();
        assert!(refused.contains("loss of a disk"), "{refused}");
        node.offline(&format!("restore {good}")).unwrap();
        start(std::slice::from_mut(&mut node));
        assert_eq!((back_up(&node).1, back_up(&node).1), (0, 1), "{place}");
    }
}

#[test]
fn nothing_is_written_to_the_mount_point_of_the_tier_or_into_the_data_directory() {
    let (tier, volume) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let mut nodes = [single(&tier)];
    fill(&nodes, "t", 1);
    let [node] = &mut nodes;
    node.stop();
    fs::rename(tier.path(), volume.path().join("unmounted")).unwrap();
    fs::create_dir(tier.path()).unwrap();
    let url = |dir: &Path| format!("backup file://{}", dir.display());
    for line in [
        url(tier.path()),
        format!("backup {}", tier.path().display()),
        "remote adopt".into(),
    ] {
        assert!(
            node.offline(&line)
                .unwrap_err()
                .contains("mount its volume"),
            "{line}"
        );
    }
    assert_eq!(fs::read_dir(tier.path()).unwrap().count(), 0);
    let refused = node.offline(&url(&node.data_dir())).unwrap_err();
    assert!(refused.contains("is in the data directory"), "{refused}");
}

#[test]
fn a_follower_rejoins_a_leader_whose_log_leaves_a_remote_segment_in_its_middle() {
    let tier = TempDir::new().unwrap();
    let mut nodes = Node::voters(OTTLA, 3);
    nodes[2].only_controller();
    for node in &mut nodes {
        use_tier(node, &tier);
        node.set("unclean.leader.election.enable=true");
        node.set("rlmm.config.remote.log.metadata.topic.replication.factor=2");
        node.set("rlmm.config.remote.log.metadata.topic.min.isr=1");
    }
    // It keeps the metadata of the tier while the replicas of the topic take turns.
    let mut keeper = Node::new(OTTLA, 4);
    keeper.only_broker(&nodes);
    use_tier(&mut keeper, &tier);
    keeper.set("rlmm.config.remote.log.metadata.topic.min.isr=1");
    start(&mut nodes);
    fill(&nodes[..2], "t", 2);
    start(std::slice::from_mut(&mut keeper));
    eventually(|| keeper.ask(&format!("topic alter {MAP} --replication-factor 3"), ""));
    let describe = |topic: &str| -> Value {
        let described = keeper.ask(&format!("topic describe {topic} --json"), "");
        serde_json::from_str(&described.unwrap_or_default()).unwrap_or_default()
    };
    let in_sync = |topic: &str, count: usize| {
        let has_count = |one: &Value| one["inSyncReplicas"].as_array().unwrap().len() == count;
        (describe(topic)["partitions"].as_array()).is_some_and(|all| all.iter().all(has_count))
    };
    until("three replicas of the map", || in_sync(MAP, 3));
    let local = |node: &Node| -> Vec<String> {
        let files = fs::read_dir(node.data_dir().join("t-0")).unwrap().flatten();
        let names = files.map(|file| file.file_name().into_string().unwrap());
        names.filter(|name| name.ends_with(".log")).collect()
    };
    until("one local segment", || {
        nodes[..2].iter().all(|node| local(node).len() == 1)
    });
    nodes[1].stop();
    let shared = nodes[0].data_dir().join("t-0").join(&local(&nodes[0])[0]);
    let lost = format!("{}\n", "y".repeat(999)).repeat(RECORDS);
    // A large batch would begin a new segment.
    nodes[0].ask("produce t", "small\n").unwrap();
    nodes[0].ask("produce t", &lost).unwrap();
    until("a copy with records that get lost", || !shared.exists());
    nodes[0].kill();
    nodes[1].start();
    nodes[1].ready();
    until("an unclean election", || {
        describe("t")["partitions"][0]["leader"] == 2
    });
    eventually(|| keeper.ask("topic alter t --config local.retention.ms=1", ""));
    until("an empty local log", || {
        local(&nodes[1]) == [format!("{RECORDS:020}.log")]
    });
    nodes[0].start();
    nodes[0].says("the log continues after the remote tier");
    until("two replicas in sync", || in_sync("t", 2));
    nodes[1].kill();
    has_all_records(&nodes[0], "t");
}

#[test]
fn a_default_that_a_topic_could_not_have_of_its_own_is_refused() {
    let tier = TempDir::new().unwrap();
    let node = single(&tier);
    for configs in [
        "tiered -c remote.storage.enable=true",
        "delayed -c message.timestamp.type=LogAppendTime -c ottla.delivery.delay.ms=1h",
    ] {
        eventually(|| node.ask(&format!("topic create {configs}"), ""));
    }
    for (change, topic) in [
        ("--set log.cleanup.policy=compact,delete", "tiered"),
        ("--broker 1 --set log.cleanup.policy=compact", "tiered"),
        ("--set log.retention.ms=1m", "delayed"),
    ] {
        let line = format!("cluster config --yes {change}");
        let refusal = node.ask(&line, "").unwrap_err();
        assert!(refusal.contains(&format!("{topic} inherits")), "{refusal}");
    }
    for line in [
        "topic alter tiered -c cleanup.policy=delete",
        "cluster config --yes --set log.cleanup.policy=compact,delete",
        "produce tiered",
    ] {
        node.ask(line, "a\n").expect(line);
    }
}

#[test]
fn a_backup_brings_back_deleted_remote_segments_or_is_refused() {
    let tier = TempDir::new().unwrap();
    let backups = TempDir::new().unwrap();
    let mut nodes = [Node::new(OTTLA, 1)];
    use_tier_with_delay(&mut nodes[0], &tier);
    start(&mut nodes);
    fill(&nodes, "deleted", 1);
    fill(&nodes, "trimmed", 1);
    let [node] = &mut nodes;
    let folder = backups.path().display();
    node.offline(&format!("backup {folder}")).unwrap();
    node.ask("topic delete deleted", "").unwrap();
    node.ask("topic trim trimmed --before end --execute", "")
        .unwrap();
    until("both topics to give up their segments", || {
        let report = node.offline("remote verify");
        report.is_ok_and(|it| it.contains(": 0 segments"))
    });
    node.stop();
    let restore = format!("restore {folder}");
    node.offline(&restore).unwrap();
    node.start();
    node.ready();
    has_all_records(node, "deleted");
    has_all_records(node, "trimmed");

    node.stop();
    let id = id_in(&tier, "deleted").unwrap();
    let objects = fs::read_dir(tier.path().join(format!("deleted-{id}/0"))).unwrap();
    let objects = objects.map(|entry| entry.unwrap().path());
    let first = objects.filter(|it| it.extension().unwrap() == "log").min();
    fs::remove_file(first.unwrap()).unwrap();
    let refusal = node.offline(&restore).unwrap_err();
    assert!(refusal.contains("deleted-0, offsets 0 to"), "{refusal}");
    assert!(!refusal.contains("trimmed-0"), "{refusal}");
    node.offline(&format!("{restore} --allow-partial")).unwrap();
}

#[test]
fn a_brokers_backup_is_checked_without_the_metadata_of_its_remote_segments() {
    let tier = TempDir::new().unwrap();
    let mut nodes = Node::voters(OTTLA, 3);
    for node in &mut nodes {
        use_tier_with_delay(node, &tier);
        node.set("rlmm.config.remote.log.metadata.topic.num.partitions=1");
    }
    start(&mut nodes);
    fill(&nodes, "t", 3);
    let backups = TempDir::new().unwrap();
    let folder = backups.path().display();
    let printed = nodes[0]
        .offline(&format!("backup {folder} --json"))
        .unwrap();
    let printed: Value = serde_json::from_str(printed.lines().next().unwrap()).unwrap();
    let backup = Path::new(printed["backup"].as_str().unwrap());
    nodes.iter_mut().for_each(Node::kill);
    // As if only other brokers had replicas of the map.
    fs::remove_dir_all(backup.join(format!("{MAP}-0"))).unwrap();
    fs::remove_file(backup.join("backup-segments")).unwrap();
    fs::remove_file(backup.join("recovery-point-offset-checkpoint")).unwrap();
    let restore = format!("restore {folder}");
    nodes[0].offline(&restore).unwrap();
    let id = id_in(&tier, "t").unwrap();
    fs::remove_dir_all(tier.path().join(format!("t-{id}"))).unwrap();
    let refusal = nodes[0].offline(&restore).unwrap_err();
    assert!(refusal.contains("t-0, offsets 0 to"), "{refusal}");
}

#[test]
fn compaction_as_the_default_in_the_file_leaves_a_tiered_topic_online() {
    let tier = TempDir::new().unwrap();
    let mut nodes = [single(&tier)];
    fill(&nodes, "t", 1);
    nodes[0].stop();
    nodes[0].set("log.cleanup.policy=compact");
    start(&mut nodes);
    has_all_records(&nodes[0], "t");
    nodes[0].ask("produce t", "without a key\n").unwrap();
    until("a warning", || {
        let status = nodes[0].ask("cluster status", "");
        status.is_ok_and(|it| it.contains("topic t has an invalid config"))
    });
}

#[test]
fn the_segments_of_a_topic_that_acls_hide_are_not_discarded() {
    let tier = TempDir::new().unwrap();
    let mut nodes = [Node::new(OTTLA, 1)];
    use_tier(&mut nodes[0], &tier);
    nodes[0].set("authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    nodes[0].set("allow.everyone.if.no.acl.found=true");
    start(&mut nodes);
    fill(&nodes, "t", 1);
    let [node] = &nodes;
    let acl = "--principal alice --operation all --topic t";
    node.ask(&format!("acl add {acl}"), "").unwrap();
    let id = id_in(&tier, "t").unwrap();
    let discard = format!("remote discard {id} -b {} --execute", node.address);
    let refusal = node.offline(&discard).unwrap_err();
    assert!(refusal.contains("the ACLs hide t"), "{refusal}");
    node.ask(&format!("acl remove {acl}"), "").unwrap();
    has_all_records(node, "t");
}
