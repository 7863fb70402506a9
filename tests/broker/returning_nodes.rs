//! Three nodes with both roles and the default timeouts crash at once, and return with all kinds of disks.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use ottla_protocol::testing::{is_default_run, seeds};
use ottla_tests::node::{Node, eventually};

use Disk::{Absent, Empty, Intact, Older};

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
const ORDERS: [[usize; 3]; 6] = [
    [0, 1, 2],
    [2, 1, 0],
    [1, 2, 0],
    [0, 2, 1],
    [1, 0, 2],
    [2, 0, 1],
];
/// The records of each partition; an older image has the first half.
const RECORDS: usize = 6;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disk {
    Intact,
    Empty,
    /// An image that was taken while the node was running.
    Older,
    /// Intact, but its node returns only after the others had their chance to serve.
    Absent,
}

/// Three running nodes, each of which leads one partition of the topic `t`.
fn cluster(settings: &[&str]) -> Vec<Node> {
    let mut nodes = Node::voters(OTTLA, 3);
    for node in &mut nodes {
        node.default_timeouts();
        settings.iter().for_each(|setting| node.set(setting));
        node.start();
    }
    nodes.iter().for_each(Node::ready);
    let line = "topic create t --partitions 3 --replication-factor 3";
    eventually(|| match nodes[0].ask(line, "") {
        Err(error) if error.contains("exists") => Ok(String::new()),
        other => other,
    });
    nodes
}

fn value(partition: usize, number: usize) -> String {
    format!("record-{partition}-{number}.")
}

fn values(numbers: Range<usize>) -> Vec<String> {
    let of = |partition| numbers.clone().map(move |number| value(partition, number));
    (0..3).flat_map(of).collect()
}

fn write(node: &Node, numbers: Range<usize>) {
    for partition in 0..3 {
        let lines = numbers.clone().map(|it| value(partition, it) + "\n");
        let (line, input) = (
            format!("produce t -p {partition}"),
            String::from_iter(lines),
        );
        eventually(|| node.ask(&line, &input));
    }
}

/// Wait until a consumer gets at least these records.
fn reads(node: &Node, numbers: Range<usize>) {
    eventually(|| {
        let (read, wanted) = (node.ask("consume t", "")?, values(numbers.clone()));
        let is_complete = wanted.iter().all(|value| read.contains(value));
        is_complete.then_some(()).ok_or(read)
    });
}

/// What `cluster status` prints; an error unless all replicas are in sync.
fn is_settled(node: &Node) -> Result<String, String> {
    let (Ok(status) | Err(status)) = node.ask("cluster status --verbose", "");
    let mut problems = status.lines().filter(|line| line.starts_with("problem"));
    let is_settled = status.contains("healthy") && problems.all(|it| it.contains("removed"));
    is_settled.then(|| status.clone()).ok_or(status)
}

fn settled(node: &Node) -> String {
    eventually(|| is_settled(node))
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap().flatten() {
        let (kind, target) = (entry.file_type().unwrap(), to.join(entry.file_name()));
        if kind.is_dir() {
            copy(&entry.path(), &target);
        } else if kind.is_file() {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// The content of all files of the topic on a node whose names have `part`.
fn stored(node: &Node, part: &str) -> String {
    let dirs = (0..3).filter_map(|it| fs::read_dir(node.data_dir().join(format!("t-{it}"))).ok());
    let files = dirs.flatten().flatten();
    let files = files.filter(|file| file.file_name().to_string_lossy().contains(part));
    let bytes = files.flat_map(|file| fs::read(file.path()).unwrap_or_default());
    String::from_utf8_lossy(&Vec::from_iter(bytes)).into_owned()
}

fn crash(nodes: &mut [Node]) {
    nodes.iter().for_each(|node| node.signal("STOP"));
    nodes.iter_mut().for_each(Node::kill);
}

/// Write the records, kill all nodes, and give them these disks.
fn crashed(disks: [Disk; 3]) -> Vec<Node> {
    let mut nodes = cluster(&["min.insync.replicas=2"]);
    let image = |node: &Node| node.data_dir().with_extension("image");
    write(&nodes[0], 0..RECORDS / 2);
    for (node, _) in nodes.iter().zip(disks).filter(|(_, disk)| *disk == Older) {
        node.signal("STOP");
        copy(&node.data_dir(), &image(node));
        node.signal("CONT");
    }
    write(&nodes[0], RECORDS / 2..RECORDS);
    settled(&nodes[0]);
    crash(&mut nodes);
    for (node, disk) in nodes.iter().zip(disks) {
        if disk == Empty || disk == Older {
            fs::remove_dir_all(node.data_dir()).unwrap();
        }
        if disk == Older {
            fs::rename(image(node), node.data_dir()).unwrap();
        }
    }
    nodes
}

/// The nodes return in this order. Two that still have their Raft files are a quorum; otherwise the one with the best disk
/// starts a new one, as the manual says.
fn nodes_return(disks: [Disk; 3], order: [usize; 3]) {
    eprintln!("{disks:?} in the order {order:?}");
    let mut nodes = crashed(disks);
    let (late, early): (Vec<_>, Vec<_>) = order.into_iter().partition(|it| disks[*it] == Absent);
    let all = early.iter().chain(&late).copied();
    let voters: Vec<_> = all.filter(|index| disks[*index] != Empty).collect();
    if let [survivor] = voters[..] {
        nodes[survivor].offline("quorum recover --execute").unwrap();
    }
    for index in &early {
        nodes[*index].start();
        sleep(Duration::from_millis(300));
    }
    // The first quorum decides. It cannot know of records that only a later node has.
    let first = &voters[..voters.len().min(2)];
    let is_whole = first.iter().any(|index| disks[*index] != Older);
    let kept = match voters.is_empty() {
        true => 0..0,
        false if is_whole => 0..RECORDS,
        false => 0..RECORDS / 2,
    };
    if !first.is_empty() && first.iter().all(|index| early.contains(index)) {
        reads(&nodes[first[0]], kept.clone());
    }
    late.iter().for_each(|index| nodes[*index].start());
    let all = values(0..RECORDS);
    let has_all = |node: &Node| {
        let bytes = stored(node, ".log");
        all.iter().all(|value| bytes.contains(value))
    };
    if !is_whole {
        // A node with more metadata than the quorum stops. Otherwise it follows, and keeps what it removes.
        let intact = nodes.iter().zip(disks);
        for (node, _) in intact.filter(|(_, disk)| [Intact, Absent].contains(disk)) {
            let has_stopped = || node.log().contains("set back to an older image");
            let is_in_sync = || is_settled(node).is_ok();
            eventually(|| {
                (has_stopped() || is_in_sync())
                    .then_some(())
                    .ok_or(node.log())
            });
            assert!(has_all(node), "node {}", node.id);
        }
        return;
    }
    nodes.iter().for_each(Node::ready);
    let status = settled(&nodes[0]);
    reads(&nodes[1], kept);
    assert!(!status.contains("removed"), "{status}");
    assert!(nodes.iter().all(has_all));
}

/// Each seed is one of the 64 combinations of disks in one of the 6 orders. `OTTLA_ROUNDS=384` tries all.
#[test]
fn no_combination_of_disks_erases_a_record() {
    if is_default_run() {
        nodes_return([Intact, Intact, Empty], ORDERS[1]);
        nodes_return([Older, Intact, Absent], ORDERS[0]);
        return nodes_return([Empty, Intact, Empty], ORDERS[2]);
    }
    for seed in seeds(384).map(|seed| seed as usize) {
        let disks = [0, 2, 4].map(|shift| [Intact, Empty, Older, Absent][(seed >> shift) & 3]);
        nodes_return(disks, ORDERS[(seed / 64 + seed % 64) % 6]);
    }
}

#[test]
fn the_survivor_of_a_lost_majority_serves_its_records_alone() {
    let mut nodes = crashed([Intact, Absent, Absent]);
    nodes[0].offline("quorum recover --execute").unwrap();
    nodes[0].start();
    nodes[0].says("unfenced");
    eventually(|| {
        let (Ok(status) | Err(status)) = nodes[0].ask("cluster status --verbose", "");
        let has_leaders = status.contains("topic t has") && !status.contains("no leader");
        has_leaders.then_some(()).ok_or(status)
    });
    eventually(|| nodes[0].ask("cluster config --set min.insync.replicas=1", ""));
    reads(&nodes[0], 0..RECORDS);
    write(&nodes[0], RECORDS..RECORDS + 1);
}

#[test]
fn a_follower_keeps_the_committed_records_that_an_unclean_leader_lacks() {
    let mut nodes = cluster(&["unclean.leader.election.enable=true"]);
    write(&nodes[0], 0..RECORDS / 2);
    nodes[2].stop();
    write(&nodes[0], RECORDS / 2..RECORDS);
    // Node 2 keeps the quorum alive, but without its replicas.
    nodes[1].stop();
    for partition in 0..3 {
        fs::remove_dir_all(nodes[1].data_dir().join(format!("t-{partition}"))).unwrap();
    }
    nodes[0].stop();
    nodes[1..].iter_mut().for_each(Node::start);
    reads(&nodes[2], 0..RECORDS / 2);
    nodes[0].start();
    nodes[0].says("removed committed records");
    let status = settled(&nodes[1]);
    let problem = "problem: broker 1 has removed committed records from t-0, t-1, t-2";
    assert!(status.contains(problem), "{status}");
    let kept = stored(&nodes[0], ".log.committed.removed");
    let is_kept = |value: &String| kept.contains(value);
    assert!(values(RECORDS / 2..RECORDS).iter().all(is_kept));
    assert!(!values(0..RECORDS / 2).iter().any(is_kept));

    nodes[0].stop();
    nodes[0].start();
    assert!(settled(&nodes[1]).contains(problem));
    assert!(
        nodes[0]
            .get("/readyz?verbose")
            .contains("3 replicas have removed")
    );
    for partition in 0..3 {
        let files = fs::read_dir(nodes[0].data_dir().join(format!("t-{partition}")));
        let paths = files.unwrap().map(|file| file.unwrap().path());
        let removed = paths.filter(|path| path.extension().is_some_and(|it| it == "removed"));
        removed.for_each(|path| fs::remove_file(path).unwrap());
    }
    eventually(|| nodes[1].ask("cluster status --verbose", ""));
}

#[test]
fn a_killed_broker_is_fenced_on_evidence_and_not_after_its_session() {
    let mut nodes = cluster(&[]);
    write(&nodes[0], 0..1);
    nodes[2].kill();
    write(&nodes[0], 1..2);
    eventually(|| {
        let logs = nodes[0].log() + &nodes[1].log();
        assert!(!logs.contains("has sent no heartbeat"), "{logs}");
        logs.contains("fenced a broker").then_some(()).ok_or(logs)
    });
}
