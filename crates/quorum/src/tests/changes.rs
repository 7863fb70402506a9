//! Changes of the voters: replaced disks, additions, removals and recovery.

use std::path::Path;
use std::sync::{Arc, Mutex};

use ottla_protocol::ids::BrokerId;
use ottla_storage::Fs;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::lock::lock;

use super::cluster::{Cluster, seconds};
use super::{DIR, peer};
use crate::{ChangeError, Phase, Problem, StoreError, inspect, recover};

fn add(cluster: &mut Cluster, node: i32) -> Result<(), ChangeError> {
    let leader = cluster.leader().unwrap();
    cluster.call(leader, move |it| it.add_voter(peer(node), seconds(10)))
}

fn remove(cluster: &mut Cluster, node: i32) -> Result<(), ChangeError> {
    let leader = cluster.leader().unwrap();
    cluster.call(leader, move |it| {
        it.remove_voter(BrokerId(node), seconds(10))
    })
}

fn wait_until_outside(cluster: &mut Cluster, node: i32) {
    cluster.wait_for_problem(node, |it| matches!(it, Problem::NotAVoter(_)));
    assert_eq!(cluster.state(node).phase, Phase::Outside);
}

#[test]
fn a_voter_with_an_empty_disk_is_swapped_in_and_its_old_disk_stays_out() {
    let mut cluster = Cluster::formed(1, 3);
    cluster.load_percent = 20;
    // The founder, which has the lowest id, must not found again.
    let before = cluster.status(1);
    let old = cluster.wipe(1);
    cluster.start(1);
    cluster.settle(1..=3);
    let after = cluster.status(1);
    assert_eq!(after.group, before.group);
    assert_ne!(after.id, before.id);

    cluster.wipe(1);
    cluster.node(1).fs = old;
    cluster.start(1);
    cluster.run(seconds(10));
    let text = cluster.wait_for_problem(1, |it| matches!(it, Problem::Replacing(_)));
    assert!(text.contains("`ottla quorum leave`") && !text.contains("quorum add"));
    assert_eq!(cluster.state(1).phase, Phase::Outside);
    assert_eq!(cluster.state(2).voters[0].0, after.id);
    assert_eq!(cluster.status(2).members.len(), 3);

    // The advice works.
    cluster.kill(1);
    let files = Path::new(DIR).join("raft");
    cluster.nodes[&1].fs.remove_dir(&files).unwrap();
    cluster.start(1);
    cluster.settle(1..=3);
}

#[test]
fn a_second_node_with_the_id_of_a_running_voter_does_not_displace_it() {
    let mut cluster = Cluster::formed(1, 3);
    cluster.add_machine(4, 1..=3);
    cluster.node(4).settings.node_id = BrokerId(3);
    cluster.start(4);
    cluster.run(seconds(10));
    let text = cluster.wait_for_problem(4, |it| matches!(it, Problem::Replacing(_)));
    assert!(text.ends_with("two nodes have the same node.id"));
    cluster.settle(1..=3);

    cluster.run(seconds(15));
    let leader = cluster.leader().unwrap();
    assert_eq!(cluster.duplicates(leader), [3]);
    cluster.kill(4);
    cluster.run(seconds(11));
    assert_eq!(cluster.duplicates(leader), [0; 0]);
}

#[test]
fn a_wiped_voter_that_lists_only_itself_founds_no_second_cluster() {
    let mut cluster = Cluster::formed(1, 1);
    for node in [2, 3] {
        cluster.add_machine(node, [1]);
        cluster.start(node);
        wait_until_outside(&mut cluster, node);
        assert_eq!(add(&mut cluster, node), Ok(()));
    }
    cluster.wipe(1);
    cluster.wait("a new leader", |it| it.leader().is_some());
    cluster.start(1);
    let reason = cluster.wait_for_problem(1, |it| matches!(it, Problem::Failed(_)));
    assert!(reason.contains("expect node 1 at this address"), "{reason}");
    assert_eq!(cluster.status(1).group, None);

    cluster.kill(1);
    cluster.set_list(1, [1, 2, 3].map(peer).into());
    cluster.start(1);
    cluster.settle(1..=3);
}

#[test]
fn voters_are_added_and_removed_under_load() {
    let mut cluster = Cluster::formed(1, 3);
    cluster.load_percent = 30;
    for node in [4, 5] {
        // The list of a new node need not be complete, or have the node itself.
        cluster.add_machine(node, [2]);
        cluster.start(node);
        wait_until_outside(&mut cluster, node);
        assert_eq!(add(&mut cluster, node), Ok(()));
    }
    cluster.settle(1..=5);
    let mut left = vec![1, 2, 3, 4, 5];
    while left.len() > 1 {
        let leader = cluster.leader().unwrap();
        assert_eq!(remove(&mut cluster, leader), Ok(()));
        left.retain(|node| *node != leader);
        cluster.settle(left.clone());
        wait_until_outside(&mut cluster, leader);
    }
    let last = BrokerId(left[0]);
    let refused = remove(&mut cluster, last.0);
    assert_eq!(refused, Err(ChangeError::LastVoter(last)));
    assert!(cluster.history().acknowledged > 10);
}

#[test]
fn a_removed_voter_returns_only_on_request_with_or_without_its_disk() {
    for is_wiped in [false, true] {
        let mut cluster = Cluster::formed(1, 3);
        assert_eq!(remove(&mut cluster, 3), Ok(()));
        let leadership_token = cluster.state(1).leadership_token;
        match is_wiped {
            true => drop(cluster.wipe(3)),
            false => cluster.kill(3),
        }
        cluster.start(3);
        cluster.run(seconds(10));
        wait_until_outside(&mut cluster, 3);
        cluster.settle(1..=2);
        assert_eq!(cluster.state(1).leadership_token, leadership_token);
        assert_eq!(add(&mut cluster, 3), Ok(()));
        cluster.settle(1..=3);
    }
}

#[test]
fn a_node_that_does_not_catch_up_is_not_added() {
    let mut cluster = Cluster::formed(1, 3);
    cluster.add_machine(4, 1..=3);
    assert!(matches!(
        add(&mut cluster, 4),
        Err(ChangeError::Unreachable(..))
    ));
    cluster.start(4);
    wait_until_outside(&mut cluster, 4);
    cluster.disk(4).fail_at(0, u64::MAX);
    let refused = add(&mut cluster, 4);
    assert_eq!(refused, Err(ChangeError::NotCaughtUp(BrokerId(4))));
    cluster.disk(4).heal();
    wait_until_outside(&mut cluster, 4);
    cluster.settle(1..=3);
}

#[test]
fn a_new_leader_completes_a_change_that_the_old_one_has_begun() {
    let mut cluster = Cluster::formed(1, 5);
    cluster.spawn(1, |it| it.remove_voter(BrokerId(5), seconds(10)));
    cluster.wait("the change", |it| it.status(2).is_changing);
    cluster.kill(1);
    cluster.wait("its end", |it| {
        (it.leader()).is_some_and(|leader| !it.status(leader).is_changing)
    });
    cluster.start(1);
    cluster.settle(1..=4);
}

#[test]
fn a_voter_that_has_moved_is_found_although_the_lists_of_the_others_are_old() {
    let mut cluster = Cluster::formed(1, 3);
    cluster.kill(3);
    let contact = &mut cluster.node(3).settings.contact;
    contact.address = "elsewhere:9093".to_owned();
    contact.details = "new details".into();
    let contact = contact.clone();
    cluster.start(3);
    cluster.settle(1..=3);
    assert_eq!(cluster.state(2).voters[2].1, contact);
}

#[test]
fn after_a_lost_majority_the_survivor_is_recovered_and_the_others_join_with_empty_files() {
    let mut cluster = Cluster::formed(1, 5);
    let dir = Path::new(DIR);
    cluster.kill(5);
    cluster.commit(0);
    cluster.wait("the entry", |it| it.applied(4) == 2);
    (1..=3).for_each(|node| drop(cluster.wipe(node)));
    cluster.wait("the loss", |it| it.state(4).leader.is_none());
    [1, 2, 3, 5].into_iter().for_each(|it| cluster.start(it));
    assert!(!cluster.run_until(seconds(15), |it| it.leader().is_some()));
    let text = cluster.wait_for_problem(4, |_| true);
    assert!(text.starts_with("the quorum has no leader"), "{text}");

    cluster.kill(4);
    let fs = |cluster: &Cluster, node| Arc::new(cluster.nodes[&node].fs.clone());
    let summary = |node| inspect(fs(&cluster, node), dir).unwrap().unwrap();
    assert!(summary(4).last_entry > summary(5).last_entry);
    let before = recover(fs(&cluster, 4), dir).unwrap();
    assert_eq!(before.voters.len(), 5);
    assert_eq!(summary(4).voters, [before.id]);
    assert_ne!(summary(4).group, before.group);

    cluster.start(4);
    cluster.commit(0);
    assert_eq!(cluster.applied(4), 3);
    let text = cluster.wait_for_problem(5, |it| matches!(it, Problem::TwoGroups(..)));
    assert!(text.ends_with("run `ottla quorum leave` there"));
    cluster.kill(5);
    cluster.nodes[&5].fs.remove_dir(&dir.join("raft")).unwrap();
    cluster.start(5);
    cluster.settle(1..=5);
}

#[test]
fn a_recovery_that_a_power_cut_interrupts_can_be_run_again() {
    let mut cluster = Cluster::formed(1, 3);
    let dir = Path::new(DIR);
    (1..=3).for_each(|node| cluster.kill(node));
    let fs = cluster.nodes[&2].fs.kill();
    let images = Arc::new(Mutex::new(Vec::new()));
    let taken = Arc::clone(&images);
    fs.observe(Box::new(move |fs| {
        lock(&taken).extend([0, 50, 100].map(|percent| fs.crash(7, percent)));
    }));
    let old = recover(Arc::new(fs), dir).unwrap();
    let images = std::mem::take(&mut *lock(&images));
    assert!(images.len() > 30);
    for image in images {
        let found = recover(Arc::new(image.clone()), dir).unwrap();
        assert!(found == old || found.group != old.group, "{found:?}");
        cluster.node(2).fs = image;
        cluster.start(2);
        cluster.wait("a leader", |it| it.leader() == Some(2));
        assert_eq!(cluster.applied(2), 1);
        cluster.kill(2);
    }
    let empty = recover(Arc::new(CrashFs::default()), dir);
    assert!(matches!(empty, Err(StoreError::NoMetadata(_))));
}
