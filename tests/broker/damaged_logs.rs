//! A broker tells its operator of damage that its clients can do nothing about.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;

use ottla_protocol::ResponseError;
use ottla_tests::client::Client;
use ottla_tests::node::{Node, eventually};
use ottla_tests::records;

const OTTLA: &str = env!("CARGO_BIN_EXE_ottla-under-test");
const SEGMENT: &str = "t-0/00000000000000000000.log";
const BATCHES: i64 = 100;

/// A stopped node with the topic `t`. Partition 0 has batches of one size, and partition 1 is empty.
async fn stopped_node() -> Node {
    let mut node = Node::new(OTTLA, 1);
    node.start();
    node.ready();
    node.ask("topic create t --partitions 2", "").unwrap();
    let mut client = Client::connect(node.address.parse().unwrap()).await;
    for _ in 0..BATCHES {
        let batch = records::batch(&[&"x".repeat(500)]);
        assert_eq!(client.produce("t", 0, batch).await.error_code, 0);
    }
    node.stop();
    node
}

fn is_sound(dirs: &[&Path]) -> bool {
    let mut verify = Command::new(OTTLA);
    let output = verify.args(["log", "verify"]).args(dirs).output();
    output.unwrap().status.success()
}

fn reports_lost_records(node: &Node) -> bool {
    eventually(|| {
        let page = node.get("/metrics");
        let gauges = (page.lines()).filter(|line| line.starts_with("ottla_log_dir_records_lost"));
        let of_any_dir = gauges.map(|line| line.ends_with(" 1")).max();
        of_any_dir.ok_or(page.clone())
    })
}

#[tokio::test]
async fn a_fetch_that_finds_damage_is_logged_once() {
    let mut node = stopped_node().await;
    let path = node.data_dir().join(SEGMENT);
    let segment = fs::File::options().write(true).open(path).unwrap();
    let second_batch = segment.metadata().unwrap().len() / BATCHES as u64;
    segment.write_all_at(&[0xa5; 64], second_batch).unwrap();
    node.start();
    node.ready();

    let mut client = Client::connect(node.address.parse().unwrap()).await;
    let beyond = client.fetch("t", 0, BATCHES + 1, 1000).await;
    assert_eq!(beyond.error_code, ResponseError::OffsetOutOfRange.code());
    for _ in 0..3 {
        let damaged = client.fetch("t", 0, 1, 1000).await;
        assert_eq!(damaged.error_code, ResponseError::CorruptMessage.code());
    }
    node.stop();
    let log = node.log();
    let lines = Vec::from_iter(log.lines().filter(|it| it.contains("cannot read the log")));
    assert_eq!(lines.len(), 1, "{log}");
    assert!(lines[0].contains(&format!("{SEGMENT} at byte {second_batch}")));
}

#[tokio::test]
async fn a_missing_directory_is_a_loss_if_its_log_had_records() {
    let mut node = stopped_node().await;
    for (partition, had_records) in [("t-1", false), ("t-0", true)] {
        let dir = node.data_dir().join(partition);
        fs::rename(&dir, dir.with_extension("bak")).unwrap();
        assert_eq!(is_sound(&[&node.data_dir()]), !had_records);
        node.start();
        node.ready();
        assert_eq!(reports_lost_records(&node), had_records);
        let is_logged = node.log().contains("acknowledged records are lost");
        assert_eq!(is_logged, had_records);
        node.stop();
    }
}

#[tokio::test]
async fn a_log_that_was_moved_by_hand_is_no_loss() {
    let mut node = stopped_node().await;
    let (old, new) = (node.data_dir(), node.data_dir().with_file_name("second"));
    node.set(&format!("log.dirs={},{}", old.display(), new.display()));
    node.start();
    node.ready();
    node.stop();
    fs::rename(old.join("t-0"), new.join("t-0")).unwrap();
    assert!(is_sound(&[&old, &new]));
    node.start();
    node.ready();
    assert!(!reports_lost_records(&node));
}
