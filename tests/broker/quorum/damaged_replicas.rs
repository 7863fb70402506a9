//! Damaged replicas are found and mended, and a replica that was away brings nothing back.

use std::path::PathBuf;

use ottla_protocol::declared::ottla_diagnosis::OttlaDiagnosisRequest;
use ottla_protocol::declared::ottla_status::OffsetStatus;
use ottla_tests::client::Client;
use ottla_tests::port::Port;

use super::*;

const RECORDS: usize = 400;

/// Three nodes whose topic `t` has four segments or more, and the lines that a consumer reads from it.
fn filled() -> (Vec<Node>, String) {
    let mut nodes = Node::voters(OTTLA, 3);
    start(&mut nodes);
    let create =
        "topic create t --partitions 1 --replication-factor 3 --config segment.bytes=1048576";
    eventually(|| nodes[0].ask(create, ""));
    healthy(&nodes[0]);
    let lines: Vec<_> = (0..RECORDS)
        .map(|number| format!("{number:010000}\n"))
        .collect();
    for part in lines.chunks(40) {
        nodes[0].ask("produce t", &part.concat()).unwrap();
    }
    are_equal(&nodes, &segments(&log_dir(&nodes[leader(&nodes[0])])));
    (nodes, lines.concat())
}

fn log_dir(node: &Node) -> PathBuf {
    node.data_dir().join("t-0")
}

/// The index of the node that leads `t`.
fn leader(node: &Node) -> usize {
    eventually(|| {
        let printed = node.ask("topic describe t --json", "")?;
        let (_, after) = printed.split_once("\"leader\":").ok_or(printed.clone())?;
        let id: usize = after[..1].parse().map_err(|_| printed.clone())?;
        Ok(id - 1)
    })
}

fn segment_path(node: &Node, index: usize) -> PathBuf {
    log_dir(node).join(&segments(&log_dir(node))[index].0)
}

fn flip(node: &Node, index: usize) {
    use std::os::unix::fs::FileExt;
    let path = segment_path(node, index);
    let byte = fs::read(&path).unwrap()[5000];
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.write_all_at(&[byte ^ 1], 5000).unwrap();
}

fn remove(node: &Node, index: usize) {
    let path = segment_path(node, index);
    for suffix in ["log", "index", "timeindex"] {
        fs::remove_file(path.with_extension(suffix)).unwrap();
    }
}

/// Wait until all replicas have the batches of these segments.
fn are_equal(nodes: &[Node], expected: &[(String, Vec<u8>)]) {
    let expected: Vec<u8> = expected
        .iter()
        .flat_map(|(_, bytes)| bytes)
        .copied()
        .collect();
    for node in nodes {
        eventually(|| {
            let entries = fs::read_dir(log_dir(node)).map_err(|error| error.to_string())?;
            let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
            paths.retain(|path| path.extension().is_some_and(|suffix| suffix == "log"));
            paths.sort();
            // A file that is being replaced has another name for a moment.
            let files: Vec<_> = paths.iter().flat_map(fs::read).collect();
            let differs = || format!("node {} has other batches", node.id);
            (files.concat() == expected)
                .then_some(())
                .ok_or_else(differs)
        });
    }
}

fn reads(node: &Node, lines: &str) {
    let read = eventually(|| node.ask("consume t", ""));
    assert!(read == lines, "{} lines were read", read.lines().count());
}

#[test]
fn a_scrub_mends_three_replicas_that_are_damaged_in_different_places() {
    let (nodes, lines) = filled();
    let whole = segments(&log_dir(&nodes[0]));
    flip(&nodes[0], 1);
    remove(&nodes[1], 2);
    flip(&nodes[2], whole.len() - 1);
    // It exits with 1 if a broker has found its damage already.
    drop(nodes[0].ask("cluster scrub --start", ""));
    are_equal(&nodes, &whole);
    healthy(&nodes[0]);
    reads(&nodes[0], &lines);
    for node in &nodes {
        assert_eq!(metric(node, "ottla_segments_mended_total").unwrap(), "1");
        assert_eq!(metric(node, "ottla_replicas_damaged").unwrap(), "0");
        assert_eq!(metric(node, "ottla_log_dir_hung").unwrap(), "0");
    }
}

/// A start takes the time of the scrubber's checkpoint for the end of the last pass.
#[test]
fn damage_between_two_passes_does_not_postpone_the_next_one() {
    let mut node = Node::new(OTTLA, 1).started();
    node.ask("produce t", "one\n").unwrap();
    node.stop();
    let checkpoint = node.data_dir().join(ottla_storage::own_files::SCRUB);
    let last_pass = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_700_000_000);
    fs::write(&checkpoint, "0\n0\n").unwrap();
    fs::File::open(&checkpoint)
        .unwrap()
        .set_modified(last_pass)
        .unwrap();
    let node = node.started();
    fs::write(segment_path(&node, 0), []).unwrap();
    eventually(|| {
        drop(node.ask("consume t --follow --timeout-ms 500", ""));
        let text = fs::read_to_string(&checkpoint).unwrap();
        let has_kept_its_time = checkpoint.metadata().unwrap().modified().unwrap() == last_pass;
        (text.contains("\nt 0 ") && has_kept_its_time)
            .then_some(())
            .ok_or(text)
    });
}

#[test]
fn a_new_replica_makes_its_leader_find_a_corrupt_batch() {
    let (mut nodes, lines) = filled();
    let leader = leader(&nodes[0]);
    let (whole, follower) = (segments(&log_dir(&nodes[leader])), (leader + 1) % 3);
    flip(&nodes[leader], 1);
    nodes[follower].stop();
    fs::remove_dir_all(log_dir(&nodes[follower])).unwrap();
    nodes[follower].start();
    are_equal(&nodes, &whole);
    reads(&nodes[leader], &lines);
}

#[test]
fn a_segment_that_fails_while_it_is_sent_is_mended() {
    let (nodes, lines) = filled();
    let leader = leader(&nodes[0]);
    let whole = segments(&log_dir(&nodes[leader]));
    // Only the last bytes are gone, so a fetch finds the headers that it needs.
    let path = segment_path(&nodes[leader], 1);
    let file = fs::OpenOptions::new().write(true).open(path).unwrap();
    file.set_len(whole[1].1.len() as u64 - 100).unwrap();
    reads(&nodes[leader], &lines);
    are_equal(&nodes, &whole);
}

#[test]
fn records_that_went_missing_during_a_stop_are_copied_back() {
    let (mut nodes, lines) = filled();
    let whole = segments(&log_dir(&nodes[0]));
    stop(&mut nodes);
    remove(&nodes[0], 0);
    remove(&nodes[1], 1);
    flip(&nodes[2], 2);
    let repair = Command::new(OTTLA)
        .args(["log", "repair", "--yes"])
        .arg(nodes[2].data_dir())
        .output();
    assert!(repair.unwrap().status.success());
    start(&mut nodes);
    are_equal(&nodes, &whole);
    reads(&nodes[0], &lines);
}

/// Change the last header of a stopped replica, and wait until it has the batches of the others again.
fn recovers_from_last_header(spoil: impl FnOnce(&mut [u8])) {
    let (mut nodes, lines) = filled();
    let whole = segments(&log_dir(&nodes[0]));
    nodes[2].stop();
    let (name, mut bytes) = segments(&log_dir(&nodes[2])).pop().unwrap();
    let mut last = 0;
    let size = |at: usize| u32::from_be_bytes(bytes[at + 8..at + 12].try_into().unwrap()) as usize;
    while last + 12 + size(last) < bytes.len() {
        last += 12 + size(last);
    }
    spoil(&mut bytes[last..last + 61]);
    fs::write(log_dir(&nodes[2]).join(name), bytes).unwrap();
    nodes[2].start();
    nodes[2].ready();
    are_equal(&nodes, &whole);
    healthy(&nodes[0]);
    reads(&nodes[2], &lines);
}

#[test]
fn a_replica_with_a_corrupt_last_header_is_copied_anew() {
    recovers_from_last_header(|header| header.fill(0xa5));
}

#[test]
fn a_last_batch_with_a_raised_offset_is_fetched_again() {
    recovers_from_last_header(|header| header[5] ^= 1);
}

#[test]
fn a_scrub_fails_if_a_replica_is_offline() {
    let (mut nodes, _) = filled();
    stop(&mut nodes);
    fs::write(
        log_dir(&nodes[2]).join("partition.metadata"),
        "version: 9\nother: text\n",
    )
    .unwrap();
    start(&mut nodes[..2]);
    nodes[2].start();
    eventually(|| match nodes[0].ask("cluster scrub", "") {
        Err(said) if said.contains("broker 3 cannot check") && said.contains("t-0") => Ok(()),
        Ok(said) | Err(said) => Err(said),
    });
}

#[test]
fn the_rest_is_served_if_the_first_segment_was_removed_on_all_nodes() {
    let (mut nodes, lines) = filled();
    let rest = segments(&log_dir(&nodes[0])).split_off(1);
    let first: usize = rest[0].0[..20].parse().unwrap();
    for node in &nodes {
        eventually(|| fs::read(log_dir(node).join("ottla.segments")).map_err(|it| it.to_string()));
    }
    stop(&mut nodes);
    nodes.iter().for_each(|node| remove(node, 0));
    start(&mut nodes);
    healthy(&nodes[0]);
    reads(&nodes[0], &lines[first * (lines.len() / RECORDS)..]);
    are_equal(&nodes, &rest);
    for node in &nodes {
        node.says("no replica has them");
    }
    let status = nodes[0].ask("cluster status --verbose", "").unwrap();
    assert!(status.contains("t-0 has lost records"), "{status}");
    stop(&mut nodes);
    for node in &nodes {
        let starts = fs::read_to_string(node.data_dir().join("log-start-offset-checkpoint"));
        assert!(!starts.unwrap().contains("t 0 "), "the log start has moved");
    }
}

#[test]
fn damage_without_a_good_copy_is_reported_also_after_a_restart_and_nothing_is_deleted() {
    let mut node = Node::new(OTTLA, 1);
    node.start();
    node.ready();
    create(&node, "t", 1);
    node.ask("produce t", &format!("{:010000}\n", 0)).unwrap();
    for value in ["b", "c"] {
        node.ask("produce t", &format!("{value:>5000}\n")).unwrap();
    }
    flip(&node, 0);
    let damaged = segments(&log_dir(&node));
    drop(node.ask("cluster scrub --start", ""));
    for _ in 0..2 {
        let words = "the replica of t-0 is damaged: the records at offsets 0 to 0 are corrupt. No replica has";
        eventually(|| match node.ask("cluster status --verbose", "") {
            Err(printed) if printed.contains(words) => Ok(()),
            other => Err(format!("{other:?}")),
        });
        assert!(node.get("/").contains(&words[1..]));
        assert_eq!(metric(&node, "ottla_replicas_damaged").unwrap(), "1");
        assert_eq!(
            node.ask("consume t --from 1", "").unwrap().lines().count(),
            2
        );
        let checkpoint = node.data_dir().join("ottla.scrub-checkpoint");
        let has_entry = || fs::read_to_string(&checkpoint).is_ok_and(|text| text.contains("t 0 1"));
        eventually(|| has_entry().then_some(()).ok_or_else(String::new));
        node.stop();
        assert!(segments(&log_dir(&node)) == damaged);
        node.start();
    }
}

#[test]
fn a_replica_that_has_missed_a_tombstone_copies_the_log_again() {
    let mut nodes = Node::voters(OTTLA, 3);
    nodes
        .iter_mut()
        .for_each(|node| node.set("log.cleaner.backoff.ms=100"));
    start(&mut nodes);
    let configs = [
        "cleanup.policy=compact",
        "delete.retention.ms=0",
        "segment.ms=1",
        "min.cleanable.dirty.ratio=0",
    ];
    let create = format!(
        "topic create t --partitions 1 --replication-factor 3 --config {}",
        configs.join(" --config ")
    );
    eventually(|| nodes[0].ask(&create, ""));
    healthy(&nodes[0]);
    let write = |node: &Node, key: &str, value: Value| {
        let line = serde_json::json!({ "key": key, "value": value });
        eventually(|| node.ask("produce t --json", &format!("{line}\n")));
    };
    let has_key = |node: &Node| {
        let files = fs::read_dir(log_dir(node))
            .unwrap()
            .flatten()
            .map(|entry| entry.path());
        let files = files.filter(|path| !path.to_string_lossy().ends_with(".deleted"));
        files
            .flat_map(fs::read)
            .any(|bytes| bytes.windows(7).any(|it| it == b"old key"))
    };
    write(&nodes[0], "old key", "value".into());
    nodes[2].stop();
    assert!(has_key(&nodes[2]));
    write(&nodes[0], "old key", Value::Null);
    eventually(|| {
        write(&nodes[0], "other", "value".into());
        (!nodes[..2].iter().any(has_key))
            .then_some(())
            .ok_or_else(String::new)
    });
    nodes[2].start();
    nodes[2].says("may have missed deletions");
    healthy(&nodes[0]);
    assert!(!has_key(&nodes[2]));
}

#[test]
fn client_quotas_do_not_hold_up_a_repair() {
    let (nodes, _) = filled();
    let whole = segments(&log_dir(&nodes[0]));
    flip(&nodes[0], 1);
    remove(&nodes[0], 2);
    let quota = "quota set --default-client-id consumer_byte_rate=1KB";
    nodes[0].ask(quota, "").unwrap();
    drop(nodes[0].ask("cluster scrub --start", ""));
    are_equal(&nodes, &whole);
}

/// Change the byte in the middle of `bytes`, which the first segment in `dir` has.
fn corrupt(dir: &std::path::Path, bytes: &[u8]) {
    use std::os::unix::fs::FileExt;
    let (name, content) = &segments(dir)[0];
    let at = content.windows(bytes.len()).position(|it| it == bytes);
    let file = fs::OpenOptions::new().write(true).open(dir.join(name));
    let position = (at.unwrap() + bytes.len() / 2) as u64;
    file.unwrap().write_all_at(b"?", position).unwrap();
}

#[test]
fn a_coordinator_has_its_corrupt_replica_mended_and_then_loads_it() {
    let mut nodes = Node::voters(OTTLA, 3);
    (nodes.iter_mut()).for_each(|node| node.set("offsets.topic.num.partitions=1"));
    start(&mut nodes);
    create(&nodes[0], "t", 3);
    write(&nodes[0], "a");
    let groups = ["first-group", "second-group", "third-group"];
    for group in groups {
        let line = format!("group reset-offsets {group} --topic t --to 1 --execute");
        eventually(|| nodes[0].ask(&line, ""));
    }
    stop(&mut nodes);
    // Whichever leads has a batch that can be decoded, but names another group.
    for (node, group) in nodes.iter().zip(groups) {
        corrupt(
            &node.data_dir().join("__consumer_offsets-0"),
            group.as_bytes(),
        );
    }
    start(&mut nodes);
    eventually(|| {
        let listed = nodes[0].ask("group list", "")?;
        let has_all = groups.iter().all(|group| listed.contains(group));
        has_all.then_some(()).ok_or(listed.clone())
    });
    healthy(&nodes[0]);
}

#[test]
fn the_schema_registry_has_its_corrupt_topic_mended() {
    let mut nodes = Node::voters(OTTLA, 3);
    let ports = [(); 3].map(|()| Port::reserve());
    for (node, port) in nodes.iter_mut().zip(&ports) {
        node.set(&format!("ottla.schema.registry.listener={}", port.address));
    }
    start(&mut nodes);
    let schema = nodes[0].data_dir().with_file_name("schema.avsc");
    fs::write(&schema, "\"string\"").unwrap();
    let subjects = ["first-subject", "second-subject", "third-subject"];
    for subject in subjects {
        eventually(|| {
            let url = format!("http://{}", ports[0].address);
            let mut register = Command::new(OTTLA);
            register.args(["schema", "register", "-r", &url, subject]);
            let output = register.arg(&schema).output().unwrap();
            output
                .status
                .success()
                .then_some(())
                .ok_or(format!("{output:?}"))
        });
    }
    stop(&mut nodes);
    for (node, subject) in nodes.iter().zip(subjects) {
        corrupt(&node.data_dir().join("_schemas-0"), subject.as_bytes());
    }
    start(&mut nodes);
    for node in &nodes {
        eventually(|| {
            let current = metric(node, "ottla_schema_registry_current");
            (current.as_deref() == Some("1"))
                .then_some(())
                .ok_or(format!("{current:?}"))
        });
    }
}

#[tokio::test]
async fn a_corrupt_batch_at_which_a_group_is_stuck_is_found_and_repaired() {
    let (nodes, _) = filled();
    let leader = &nodes[leader(&nodes[0])];
    let whole = segments(&log_dir(leader));
    let stall = OffsetStatus {
        topic: "t".to_owned(),
        committed: 0,
        ..OffsetStatus::default()
    };
    let request = OttlaDiagnosisRequest {
        stalls: vec![stall],
        ..OttlaDiagnosisRequest::default()
    };
    let mut client = Client::connect(leader.addr()).await;
    flip(leader, 0);
    assert!(client.call(2, &request).await.partitions[0].is_damaged);
    are_equal(&nodes, &whole);
}
