//! Leadership tokens, proposals and snapshots in a cluster that is formed.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::raft::AppendEntriesRequest;
use ottla_protocol::ids::BrokerId;
use ottla_storage::Fs;
use ottla_storage::fs::read_small;
use uuid::Uuid;

use super::DIR;
use super::cluster::{Cluster, FETCH_TIMEOUT, seconds};
use crate::limits::{MAX_ENTRY_LEN, PIECE_LEN};
use crate::message::{Message, Piece, Response};
use crate::{Elections, LeadershipToken, Phase, Problem, ProposeError, TransferError, inspect};

fn leader_with_token(cluster: &Cluster) -> (i32, LeadershipToken) {
    let leader = cluster.leader().unwrap();
    (leader, cluster.state(leader).leadership_token.unwrap())
}

fn wait_for_other_leader(cluster: &mut Cluster, old: i32) -> Duration {
    cluster.wait("a new leader", |it| it.leader().is_some_and(|it| it != old))
}

#[test]
fn a_dead_leader_can_be_replaced_within_the_fetch_timeout() {
    let mut cluster = Cluster::new(1, 3);
    cluster.elections = Elections::AfterTimeout;
    (1..=3).for_each(|node| cluster.start(node));
    cluster.settle(1..=3);
    let mut times = Vec::new();
    for _ in 0..5 {
        let (leader, _) = leader_with_token(&cluster);
        cluster.cut_power(leader);
        times.push(wait_for_other_leader(&mut cluster, leader));
        cluster.start(leader);
        cluster.settle(1..=3);
    }
    // Two candidates at once can cost another round.
    assert!(times.iter().min() <= Some(&FETCH_TIMEOUT), "{times:?}");
    assert!(times.iter().min() > Some(&(FETCH_TIMEOUT / 2)), "{times:?}");
}

#[test]
fn an_isolated_leader_commits_nothing_confirms_nothing_and_resigns() {
    let mut cluster = Cluster::formed(1, 3);
    let (leader, leadership_token) = leader_with_token(&cluster);
    cluster.isolate(leader);
    let proposed = cluster.propose(leader, leadership_token, 0);
    let confirmed = cluster.confirm(leader, leadership_token);
    let took = cluster.wait("it to resign", |it| {
        it.state(leader).leadership_token.is_none()
    });
    assert!(took.abs_diff(FETCH_TIMEOUT * 3 / 2) <= FETCH_TIMEOUT / 5);
    assert_eq!(cluster.state(leader).leader, None);
    assert_eq!(cluster.finish(&proposed), Err(ProposeError::Unknown));
    assert!(!cluster.finish(&confirmed));
    let late = cluster.propose(leader, leadership_token, 0);
    assert_eq!(cluster.finish(&late), Err(ProposeError::NotLeader));
    cluster.commit(0);
    cluster.cut.clear();
    cluster.settle(1..=3);
    assert_eq!(cluster.history().entries.len(), 3);
}

#[test]
fn a_paused_leader_that_wakes_with_its_old_mandate_is_not_confirmed() {
    let mut cluster = Cluster::formed(1, 3);
    let (leader, leadership_token) = leader_with_token(&cluster);
    cluster.pause(leader);
    wait_for_other_leader(&mut cluster, leader);
    cluster.commit(0);
    assert_eq!(
        cluster.state(leader).leadership_token,
        Some(leadership_token)
    );
    let confirmed = cluster.confirm(leader, leadership_token);
    let proposed = cluster.propose(leader, leadership_token, 0);
    cluster.resume(leader);
    assert!(!cluster.finish(&confirmed));
    assert!(cluster.finish(&proposed).is_err());
    cluster.settle(1..=3);
}

#[test]
fn a_leader_that_can_send_but_not_receive_is_replaced() {
    let mut cluster = Cluster::formed(1, 3);
    cluster.load_percent = 20;
    let (leader, _) = leader_with_token(&cluster);
    cluster.cut.extend((1..=3).map(|other| (other, leader)));
    wait_for_other_leader(&mut cluster, leader);
    cluster.commit(0);
    cluster.cut.clear();
    cluster.settle(1..=3);
}

#[test]
fn a_leader_outlives_a_stall_of_more_than_half_the_fetch_timeout() {
    let mut cluster = Cluster::formed(1, 3);
    let before = leader_with_token(&cluster);
    cluster.pause(before.0);
    cluster.run(FETCH_TIMEOUT * 3 / 5);
    cluster.resume(before.0);
    cluster.run(FETCH_TIMEOUT * 5);
    assert_eq!(leader_with_token(&cluster), before);
}

#[test]
fn a_transfer_to_a_voter_that_has_just_died_ends_with_a_leader() {
    for seed in 0..4 {
        let mut cluster = Cluster::formed(seed, 3);
        let (leader, _) = leader_with_token(&cluster);
        cluster.kill((leader + seed as i32 % 2) % 3 + 1);
        let _outcome = cluster.call(leader, |it| it.transfer_leadership());
        wait_for_other_leader(&mut cluster, leader);
        cluster.commit(0);
    }
}

#[test]
fn a_follower_that_was_cut_off_does_not_disturb_the_leader() {
    let mut cluster = Cluster::formed(1, 3);
    let (before, follower) = (leader_with_token(&cluster), cluster.follower());
    cluster.isolate(follower);
    cluster.run(seconds(10));
    assert_eq!(cluster.state(follower).leader, None);
    let members = cluster.status(before.0).members;
    let progress = &members[follower as usize - 1];
    assert!(progress.last_heard > Some(seconds(9)), "{progress:?}");
    assert_eq!(progress.error.as_deref(), Some("no answer in time"));
    cluster.cut.clear();
    cluster.settle(1..=3);
    assert_eq!(leader_with_token(&cluster), before);
}

#[test]
fn leadership_is_transferred_at_once_to_a_voter_that_answers() {
    let mut cluster = Cluster::formed(1, 3);
    let ((leader, leadership_token), dead) = (leader_with_token(&cluster), cluster.follower());
    let transfer = |cluster: &mut Cluster, node| cluster.call(node, |it| it.transfer_leadership());
    assert_eq!(transfer(&mut cluster, dead), Err(TransferError::NotLeader));
    cluster.kill(dead);
    cluster.commit(0);
    let (start, heir) = (cluster.now, 6 - leader - dead);
    assert_eq!(transfer(&mut cluster, leader), Ok(BrokerId(heir)));
    cluster.commit(0);
    assert!(cluster.now - start < Duration::from_millis(500));
    let late = cluster.propose(leader, leadership_token, 0);
    assert_eq!(cluster.finish(&late), Err(ProposeError::NotLeader));

    let mut alone = Cluster::formed(1, 1);
    assert_eq!(transfer(&mut alone, 1), Err(TransferError::NoSuccessor));
    alone.commit(0);
}

#[test]
fn a_restarted_leader_does_not_get_its_old_mandate_back() {
    let mut cluster = Cluster::formed(1, 1);
    let (_, old) = leader_with_token(&cluster);
    cluster.call(1, |quorum| quorum.stop());
    assert_eq!(cluster.state(1).phase, Phase::Stopped);
    cluster.kill(1);
    cluster.start(1);
    cluster.settle([1]);
    let late = cluster.propose(1, old, 0);
    assert_eq!(cluster.finish(&late), Err(ProposeError::NotLeader));
}

#[test]
fn an_entry_above_the_limit_is_refused() {
    let mut cluster = Cluster::formed(1, 1);
    let (leader, leadership_token) = leader_with_token(&cluster);
    let entry = vec![0; MAX_ENTRY_LEN + 1].into();
    let result = cluster.call(leader, move |quorum| {
        quorum.propose(leadership_token, entry)
    });
    assert_eq!(result, Err(ProposeError::TooLarge(MAX_ENTRY_LEN + 1)));
    cluster.settle([1]);
}

#[test]
fn a_follower_behind_the_purged_log_gets_a_snapshot_in_pieces_despite_losses() {
    let mut cluster = Cluster::formed(1, 3);
    let ((leader, _), behind) = (leader_with_token(&cluster), cluster.follower());
    cluster.kill(behind);
    cluster.commit(2 * PIECE_LEN + 1);
    let log = Path::new(DIR).join("raft/log");
    cluster.wait("a purge", |it| {
        it.nodes[&leader].fs.stat(&log).unwrap().unwrap().len < 1000
    });
    let before = cluster.history().stored_snapshots;
    cluster.loss_percent = 5;
    cluster.start(behind);
    cluster.wait("the snapshot", |it| it.applied(behind) == 2);
    cluster.loss_percent = 0;
    assert_eq!(cluster.history().stored_snapshots, before + 1);
    cluster.settle(1..=3);
}

/// If the founder lost its log but not its first snapshot, it would be the only voter again.
#[test]
fn a_snapshot_that_conflicts_with_the_log_removes_no_committed_entry_before_it_is_stored() {
    let mut cluster = Cluster::formed(1, 3);
    let (founder, leadership_token) = leader_with_token(&cluster);
    cluster.isolate(founder);
    (0..5).for_each(|_| drop(cluster.propose(founder, leadership_token, 0)));
    cluster.run(seconds(1));
    assert_eq!(cluster.status(founder).snapshot_index, Some(0));
    cluster.kill(founder);
    cluster.cut.clear();
    cluster.commit(3000);
    cluster.run(seconds(1));
    let disk = cluster.nodes[&founder].fs.kill();
    for step in 0.. {
        cluster.node(founder).fs = disk.kill();
        cluster.start(founder);
        (cluster.node(founder).power_fails_in).store(step, Ordering::SeqCst);
        cluster.wait("the end", |it| {
            !it.is_running(founder) || it.status(founder).snapshot_index > Some(0)
        });
        if cluster.is_running(founder) {
            break;
        }
        let fs = Arc::new(cluster.nodes[&founder].fs.clone());
        let found = inspect(fs, Path::new(DIR)).unwrap().unwrap();
        assert_eq!(found.voters.len(), 3, "{step}");
        // The next round goes back to the old disk.
        cluster.history().promises.clear();
    }
    (cluster.node(founder).power_fails_in).store(u64::MAX, Ordering::SeqCst);
    cluster.settle(1..=3);
}

#[test]
fn a_snapshot_that_ends_inside_the_log_leaves_the_entries_after_it() {
    let mut cluster = Cluster::formed(1, 3);
    let ((leader, _), follower) = (leader_with_token(&cluster), cluster.follower());
    cluster.call(leader, |it| Box::pin(async { it.request_snapshot() }));
    cluster.wait("a snapshot", |it| {
        it.status(leader).snapshot_index > Some(0)
    });
    cluster.settle(1..=3);
    // After a start the follower has all entries, but does not know that they are committed.
    cluster.kill(follower);
    cluster.isolate(follower);
    cluster.start(follower);
    cluster.wait("its start", |it| it.status(follower).last_index.is_some());
    let store = cluster.store(leader);
    let (vote, snapshot) = (store.vote().unwrap(), store.snapshot().unwrap());
    let heartbeat = Message::Append(AppendEntriesRequest {
        vote,
        prev_log_id: store.last_id(),
        entries: Vec::new(),
        leader_commit: None,
    });
    assert!(matches!(cluster.send(follower, heartbeat), Response::Done));
    let path = Path::new(DIR).join(&snapshot.name);
    let bytes = read_small(&cluster.nodes[&leader].fs, &path, PIECE_LEN);
    let bytes = bytes.unwrap().unwrap();
    // The second one finds the snapshot installed.
    for attempt in 0..2 {
        let piece = Message::Snapshot(Piece {
            vote,
            snapshot: snapshot.clone(),
            transfer_id: Uuid::from_u128(attempt),
            len: bytes.len() as u64,
            position: 0,
            bytes: bytes.clone().into(),
        });
        let response = cluster.send(follower, piece);
        assert!(matches!(response, Response::Installed(it) if it == vote));
        assert_eq!(cluster.store(follower).snapshot(), Some(snapshot));
        assert_eq!(cluster.store(follower).last_id(), store.last_id());
    }
    cluster.cut.clear();
    cluster.settle(1..=3);
}

#[test]
fn a_snapshot_can_be_requested() {
    let mut cluster = Cluster::formed(1, 1);
    assert_eq!(cluster.status(1).snapshot_index, Some(0));
    cluster.call(1, |quorum| Box::pin(async { quorum.request_snapshot() }));
    cluster.wait("a snapshot", |it| {
        it.status(1).snapshot_index == it.status(1).last_index
    });
}

#[test]
fn a_voter_with_a_full_disk_steps_aside_and_comes_back_when_there_is_room() {
    let mut cluster = Cluster::formed(1, 3);
    let (leader, leadership_token) = leader_with_token(&cluster);
    cluster.disk(leader).fail_at(0, u64::MAX);
    let proposed = cluster.propose(leader, leadership_token, 100);
    assert_eq!(cluster.finish(&proposed), Err(ProposeError::Unknown));
    let text = cluster.wait_for_problem(leader, |it| matches!(it, Problem::DiskFull(_)));
    assert!(text.starts_with("the voter waits for disk space"));
    cluster.commit(0);
    cluster.run(seconds(5));
    assert_eq!(cluster.state(leader).phase, Phase::Failed);
    cluster.node(leader).fs.set_available(Some(1000));
    cluster.disk(leader).heal();
    cluster.run(seconds(3));
    assert_eq!(cluster.state(leader).phase, Phase::Failed);
    cluster.node(leader).fs.set_available(None);
    cluster.settle(1..=3);
}

#[test]
fn a_snapshot_that_cannot_be_written_does_not_stop_the_voter() {
    let mut cluster = Cluster::formed(1, 1);
    let before = leader_with_token(&cluster);
    cluster.run(seconds(1));
    cluster.disk(1).fail_at(0, 1);
    cluster.call(1, |quorum| Box::pin(async { quorum.request_snapshot() }));
    cluster.run(seconds(1));
    assert_eq!(cluster.status(1).snapshot_index, Some(0));
    cluster.commit(3000);
    cluster.wait("a snapshot", |it| it.status(1).snapshot_index > Some(0));
    assert_eq!(leader_with_token(&cluster), before);
}

#[test]
fn a_failed_sync_stops_the_voter_for_good_and_is_not_acknowledged() {
    let mut cluster = Cluster::formed(1, 3);
    let ((leader, leadership_token), dead) = (leader_with_token(&cluster), cluster.follower());
    let failing = 6 - leader - dead;
    cluster.kill(dead);
    cluster.run(seconds(1));
    cluster.disk(failing).fail_syncs(1);
    let proposed = cluster.propose(leader, leadership_token, 0);
    assert_eq!(cluster.finish(&proposed), Err(ProposeError::Unknown));
    cluster.run(seconds(5));
    cluster.wait_for_problem(failing, |it| matches!(it, Problem::Failed(_)));
    cluster.kill(failing);
    cluster.start(failing);
    cluster.start(dead);
    cluster.settle(1..=3);
}
