//! Voters whose disks are set back to an older image.

use std::path::Path;

use ottla_storage::Fs;
use ottla_storage::fs::crash::CrashFs;

use super::DIR;
use super::cluster::{Cluster, seconds};
use super::ledger::Invariant;
use crate::Problem;

fn image(cluster: &Cluster, node: i32) -> CrashFs {
    cluster.nodes[&node].fs.kill()
}

fn set_back(cluster: &mut Cluster, node: i32, image: CrashFs) {
    cluster.kill(node);
    cluster.node(node).fs = image;
    cluster.history().promises.clear();
}

#[test]
fn a_follower_catches_up_under_the_same_leader_by_entries_or_a_snapshot() {
    for padding in [0, 3000] {
        let mut cluster = Cluster::formed(1, 3);
        let (leader, follower) = (cluster.leader().unwrap(), cluster.follower());
        let (leadership_token, older) = (
            cluster.state(leader).leadership_token,
            image(&cluster, follower),
        );
        (0..3).for_each(|_| cluster.commit(padding));
        cluster.settle(1..=3);
        cluster.run(seconds(1));
        set_back(&mut cluster, follower, older);
        cluster.start(follower);
        let count = cluster.history().entries.len();
        cluster.wait("its entries", |it| it.applied(follower) == count);
        cluster.settle(1..=3);
        assert_eq!(cluster.state(leader).leadership_token, leadership_token);
    }
}

#[test]
fn any_voter_catches_up_when_all_were_killed_and_return_in_any_order() {
    let orders = [
        [1, 2, 3],
        [1, 3, 2],
        [2, 1, 3],
        [2, 3, 1],
        [3, 1, 2],
        [3, 2, 1],
    ];
    // Node 1 leads when the image is taken.
    for (order, node) in orders.into_iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let mut cluster = Cluster::formed(1, 3);
        let older = image(&cluster, node);
        cluster.commit(if order[1] == 3 { 3000 } else { 0 });
        cluster.call(1, |it| it.transfer_leadership()).unwrap();
        cluster.settle(1..=3);
        (1..=3).for_each(|node| cluster.kill(node));
        set_back(&mut cluster, node, older);
        for next in order {
            cluster.start(next);
            cluster.run(seconds(3));
        }
        cluster.settle(1..=3);
    }
}

/// An entry is on the leader and one follower, whose disk is then set back. Returns the leader, that follower, and the
/// third voter. Only the leader runs.
fn forget_an_entry(cluster: &mut Cluster, padding: usize) -> [i32; 3] {
    let (leader, behind) = (cluster.leader().unwrap(), cluster.follower());
    let forgetful = 6 - leader - behind;
    let older = image(cluster, forgetful);
    cluster.kill(behind);
    cluster.commit(padding);
    cluster.run(seconds(1));
    set_back(cluster, forgetful, older);
    [leader, forgetful, behind]
}

#[test]
fn an_entry_with_one_copy_left_survives_if_all_voters_start_together() {
    let mut cluster = Cluster::formed(1, 3);
    let [leader, ..] = forget_an_entry(&mut cluster, 0);
    cluster.kill(leader);
    (1..=3).for_each(|node| cluster.start(node));
    cluster.settle(1..=3);
}

#[test]
fn a_voter_that_has_heard_of_the_entry_elects_nobody_without_it() {
    let mut cluster = Cluster::formed(1, 3);
    let [leader, forgetful, behind] = forget_an_entry(&mut cluster, 0);
    // The leader must not learn that the entry is missing, or it would send it again.
    cluster.cut.insert((forgetful, leader));
    cluster.start(forgetful);
    cluster.wait("a heartbeat", |it| it.state(forgetful).leader.is_some());
    cluster.kill(leader);
    cluster.cut.clear();
    cluster.start(behind);
    assert!(!cluster.run_until(seconds(15), |it| it.leader().is_some()));
    cluster.start(leader);
    cluster.settle(1..=3);
}

#[test]
fn the_voter_with_the_only_copy_stops_with_advice_if_the_others_have_gone_on() {
    for is_restarted in [false, true] {
        let mut cluster = Cluster::formed(1, 3);
        cluster.may_break_invariants = true;
        let [leader, forgetful, behind] = forget_an_entry(&mut cluster, 3000);
        cluster.isolate(leader);
        cluster.start(forgetful);
        cluster.start(behind);
        cluster.wait("a new leader", |it| {
            it.leader().is_some_and(|it| it != leader)
        });
        cluster.commit(0);
        if is_restarted {
            cluster.kill(leader);
            cluster.start(leader);
        }
        cluster.cut.clear();
        let text = cluster.wait_for_problem(leader, |it| matches!(it, Problem::Failed(_)));
        assert!(text.contains("older image") && text.contains("with empty ones"));
        assert!(
            cluster
                .broken()
                .iter()
                .any(|it| it.0 == Invariant::SameEntries)
        );
        cluster.kill(leader);
        let files = Path::new(DIR).join("raft");
        cluster.nodes[&leader].fs.remove_dir(&files).unwrap();
        cluster.start(leader);
        cluster.wait("its return", |it| it.is_whole(&[1, 2, 3]));
    }
}
