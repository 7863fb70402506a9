//! Elections that do not wait for the fetch timeout, and leaders that can send but cannot be reached.
//!
//! A message takes a step of 20 ms each way here, which is most of the times that these tests allow.

use std::time::Duration;

use ottla_protocol::testing::seeds;

use super::cluster::{Cluster, FETCH_TIMEOUT, seconds};
use super::member;
use crate::LeadershipToken;
use crate::message::{Candidacy, Message, Response};
use crate::raft_types::Vote;

fn leadership_token(cluster: &Cluster) -> (i32, Option<LeadershipToken>) {
    let leader = cluster.leader().unwrap();
    (leader, cluster.state(leader).leadership_token)
}

fn replaced(cluster: &mut Cluster, old: i32) -> Duration {
    cluster.wait("a new leader", |it| it.leader().is_some_and(|it| it != old))
}

#[test]
fn a_killed_leader_is_replaced_without_waiting_for_its_silence() {
    for (seed, count) in seeds(4).zip([3, 5].into_iter().cycle()) {
        let mut cluster = Cluster::formed(seed, count);
        cluster.load_percent = 20;
        for _ in 0..3 {
            let pause = cluster.random.below(400);
            cluster.run(Duration::from_millis(pause));
            let (leader, _) = leadership_token(&cluster);
            cluster.kill(leader);
            let took = replaced(&mut cluster, leader);
            assert!(took <= Duration::from_millis(700), "seed {seed}: {took:?}");
            cluster.start(leader);
            cluster.settle(1..=count);
        }
    }
}

#[test]
fn a_leader_that_is_back_before_it_was_missed_is_not_waited_for() {
    let mut cluster = Cluster::formed(1, 3);
    cluster.run(seconds(1));
    let (leader, _) = leadership_token(&cluster);
    cluster.kill(leader);
    cluster.start(leader);
    let took = cluster.wait("a leader", |it| it.leader().is_some());
    assert!(took <= Duration::from_millis(700), "{took:?}");
    cluster.settle(1..=3);
}

#[test]
fn voters_that_start_together_elect_the_one_with_the_longest_log_at_once() {
    for behind in 1..=3 {
        let mut cluster = Cluster::formed(1, 3);
        cluster.kill(behind);
        cluster.commit(0);
        (1..=3).for_each(|node| cluster.kill(node));
        // A late message of the killed leader would renew its lease.
        cluster.run(Duration::from_millis(100));
        (1..=3).for_each(|node| cluster.start(node));
        let took = cluster.wait("a leader", |it| it.leader().is_some());
        assert!(took <= Duration::from_millis(500), "{took:?}");
        assert_ne!(cluster.leader(), Some(behind));
        cluster.settle(1..=3);
    }
}

#[test]
fn a_leader_behind_a_firewall_is_replaced_and_stays_so() {
    for seed in seeds(3) {
        let mut cluster = Cluster::formed(seed, 3);
        cluster.load_percent = 10;
        let (leader, _) = leadership_token(&cluster);
        cluster.firewalled.extend((1..=3).map(|it| (it, leader)));
        replaced(&mut cluster, leader);
        let successor = leadership_token(&cluster);
        cluster.run(seconds(10));
        assert_eq!(leadership_token(&cluster), successor);
        assert_eq!(cluster.state(leader).leader, None);
        cluster.firewalled.clear();
        cluster.settle(1..=3);
    }
}

#[test]
fn a_leader_that_accepts_no_new_connections_is_replaced_unless_nobody_does() {
    let mut cluster = Cluster::formed(1, 3);
    let before = leadership_token(&cluster);
    cluster.expired.extend(1..=3);
    cluster.run(seconds(15));
    assert_eq!(leadership_token(&cluster), before);
    cluster.expired.retain(|node| *node == before.0);
    assert!(replaced(&mut cluster, before.0) <= FETCH_TIMEOUT);
    cluster.settle(1..=3);
}

#[test]
fn followers_that_miss_the_leader_one_at_a_time_change_nothing() {
    let mut cluster = Cluster::formed(1, 3);
    let before = leadership_token(&cluster);
    for follower in (1..=3).filter(|node| *node != before.0) {
        cluster.firewalled.insert((follower, before.0));
        cluster.run(seconds(8));
        cluster.firewalled.clear();
        cluster.run(seconds(4));
    }
    // They have their usual patience again.
    cluster.pause(before.0);
    cluster.run(FETCH_TIMEOUT * 3 / 5);
    cluster.resume(before.0);
    cluster.run(seconds(5));
    assert_eq!(leadership_token(&cluster), before);
}

/// Whether `voter` votes for a candidate that has the same log and a higher id, and is `ahead` by so many terms.
fn grants(cluster: &mut Cluster, voter: i32, ahead: u64, is_transfer: bool) -> bool {
    let request = Candidacy {
        vote: Vote::new(cluster.status(voter).term + ahead, member(9, 0)),
        last_log_id: cluster.store(voter).last_id(),
        is_transfer,
    };
    match cluster.send(voter, Message::Vote(request)) {
        Response::Vote(response) => response.vote_granted,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_lease_gives_way_only_to_a_transfer_into_a_later_term() {
    let mut cluster = Cluster::formed(1, 3);
    let follower = cluster.follower();
    assert!(!grants(&mut cluster, follower, 1, false));
    assert!(!grants(&mut cluster, follower, 0, true));
    assert!(grants(&mut cluster, follower, 1, true));
    cluster.settle(1..=3);
}

#[test]
fn a_restarted_follower_is_bound_by_a_lease_once_it_hears_its_leader() {
    for is_cut_off in [false, true] {
        let mut cluster = Cluster::formed(1, 3);
        let follower = cluster.follower();
        cluster.kill(follower);
        if is_cut_off {
            cluster.isolate(follower);
        }
        cluster.start(follower);
        cluster.run(FETCH_TIMEOUT * 2 / 5);
        assert_eq!(grants(&mut cluster, follower, 1, false), is_cut_off);
    }
}

#[test]
fn a_lost_heartbeat_costs_no_election() {
    let mut cluster = Cluster::formed(1, 3);
    cluster.run(seconds(1));
    let before = leadership_token(&cluster);
    cluster.firewalled.extend((1..=3).map(|it| (before.0, it)));
    cluster.run(FETCH_TIMEOUT / 5);
    cluster.firewalled.clear();
    cluster.run(seconds(5));
    assert_eq!(leadership_token(&cluster), before);
}
