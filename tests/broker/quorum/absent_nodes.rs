//! What commands say and do while a node takes no part.

use std::fs;

use ottla_tests::node::eventually;

use super::credentials::shows;
use super::{cluster, healthy};

#[test]
fn the_status_names_the_remedy_for_a_voter_whose_old_disk_has_returned() {
    let mut nodes = cluster();
    healthy(&nodes[0]);
    let disk = nodes[2].data_dir();
    let old = disk.with_extension("old");
    nodes[2].stop();
    fs::rename(&disk, &old).unwrap();
    nodes[2].start();
    nodes[2].ready();
    healthy(&nodes[0]);
    nodes[2].stop();
    fs::rename(&disk, disk.with_extension("new")).unwrap();
    fs::rename(&old, &disk).unwrap();
    nodes[2].start();
    shows(
        &nodes[0],
        &["3 runs, but is outside the quorum", "ottla quorum leave"],
    );
}

#[test]
fn a_named_partition_is_used_while_another_has_no_leader() {
    let mut nodes = cluster();
    healthy(&nodes[0]);
    let line = "topic create spread --partitions 3 --replication-factor 1 --if-not-exists";
    eventually(|| nodes[0].ask(line, ""));
    let partition = eventually(|| {
        let is_here = |index: &i32| nodes[0].data_dir().join(format!("spread-{index}")).exists();
        (0..3).find(is_here).ok_or("no log yet".to_owned())
    });
    // The offsets topic can be created only while all nodes run.
    eventually(|| nodes[0].ask("group reset-offsets g --to end --topic t", ""));
    nodes[2].stop();
    shows(&nodes[0], &["has no leader"]);
    nodes[0]
        .ask(&format!("produce spread -p {partition}"), "a\nb\n")
        .unwrap();
    for (from, read) in [("", "a\nb\n"), (" --from -1", "b\n")] {
        let line = format!("consume spread -p {partition}{from}");
        assert_eq!(nodes[0].ask(&line, "").unwrap(), read);
    }
    let reset = format!("group reset-offsets g --to -1 --topic spread:{partition} --json");
    let plan = eventually(|| nodes[0].ask(&reset, ""));
    assert!(plan.contains(r#""newOffset":1"#), "{plan}");
    let trim = |index| format!("topic trim spread -p {index} --before 1 --execute");
    let refusal = nodes[0].ask(&trim(3), "").unwrap_err();
    assert!(refusal.contains("no partition 3, but 3"), "{refusal}");
    nodes[0].ask(&trim(partition), "").unwrap();
    let left = nodes[0].ask(&format!("consume spread -p {partition}"), "");
    assert_eq!(left.unwrap(), "b\n");
}
