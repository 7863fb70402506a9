//! Damaged snapshots: an old one is done without, the latest one is needed.

use super::*;

#[test]
fn only_the_latest_snapshot_keeps_a_start_from_reading_the_log() {
    let (_dir, node) = node();
    let (mut log, _) = node.start();
    log.append(&bootstrap(), NOW).unwrap();
    let latest = log.snapshot(bootstrap(), NOW).unwrap();
    log.append(&[topic("t")], NOW).unwrap();
    log.close().unwrap();

    write(
        node.dir().join(SnapshotId::BOOTSTRAP.file_name()),
        "damaged",
    )
    .unwrap();
    let (log, replayed) = node.start();
    assert_eq!(records(replayed).last(), Some(&topic("t")));
    log.close().unwrap();

    write(node.dir().join(latest.file_name()), "damaged").unwrap();
    let error = node.replay().map(drop).unwrap_err().to_string();
    assert!(error.contains(&latest.file_name()), "{error}");
}
