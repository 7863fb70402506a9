//! How nodes become a cluster, and what they say when they cannot.

use std::path::Path;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ottla_protocol::ids::BrokerId;
use ottla_storage::Fs;

use super::cluster::{Cluster, seconds};
use super::{DIR, ledger, peer};
use crate::{Phase, Problem, StartError};

fn format(cluster: &Cluster, node: i32, cluster_id: &str, records: &[Bytes]) {
    let fs = &cluster.nodes[&node].fs;
    ledger::format(fs, Path::new(DIR), cluster_id, records);
}

fn has_no_group(cluster: &Cluster) -> bool {
    (cluster.running().into_iter()).all(|node| cluster.status(node).group.is_none())
}

#[test]
fn nodes_started_in_any_order_are_a_cluster_within_two_seconds_of_the_last() {
    let orders = [
        [1, 2, 3],
        [1, 3, 2],
        [2, 1, 3],
        [2, 3, 1],
        [3, 1, 2],
        [3, 2, 1],
    ];
    for order in orders {
        let mut cluster = Cluster::new(1, 3);
        for node in order {
            cluster.run(seconds(1));
            assert!(has_no_group(&cluster));
            cluster.start(node);
        }
        let took = cluster.wait("a mandate", |it| it.leader().is_some());
        assert_eq!(cluster.voters(1), [1, 2, 3], "no claim before that");
        let took = took + cluster.wait("a cluster", |it| it.is_whole(&[1, 2, 3]));
        assert!(took < seconds(2), "{took:?}");
        cluster.settle(1..=3);
        let (_, contact) = &cluster.state(2).voters[2];
        assert_eq!(contact.details, "details of 3");
    }
}

#[test]
fn a_list_of_one_founds_by_itself() {
    let mut cluster = Cluster::formed(1, 1);
    cluster.cut_power(1);
    cluster.start(1);
    cluster.settle([1]);
    assert_eq!(cluster.applied(1), 2);
}

#[test]
fn no_timeout_founds_a_cluster() {
    let mut cluster = Cluster::new(1, 3);
    cluster.start(1);
    assert_eq!(
        cluster.wait_for_problem(1, |_| true),
        "waiting to found the cluster: no answer from 2 (node2:9093), 3 (node3:9093)"
    );
    cluster.start(2);
    assert!(!cluster.run_until(seconds(60), |it| !has_no_group(it)));
    let state = cluster.state(2);
    assert_eq!(state.phase, Phase::Forming);
    assert_eq!(state.problem, Some(Problem::NoAnswer(vec![peer(3)])));
}

#[test]
fn a_single_node_with_data_is_the_founder_whatever_its_id() {
    let mut cluster = Cluster::new(1, 3);
    let records = ["topic", "user"].map(Bytes::from);
    format(&cluster, 3, "old", &records);
    (1..=3).for_each(|node| cluster.start(node));
    cluster.settle(1..=3);
    assert_eq!(cluster.history().entries[..2], records);
    assert_eq!(cluster.status(1).group.unwrap().cluster_id, "old");
}

#[test]
fn the_founder_waits_for_all_and_takes_one_that_has_lost_its_disk_since() {
    let mut cluster = Cluster::new(1, 3);
    (1..=3).for_each(|node| cluster.start(node));
    cluster.wait("a group", |it| it.status(1).group.is_some());
    cluster.wipe(3);
    assert!(!cluster.run_until(seconds(10), |it| it.leader().is_some()));
    assert_eq!(
        cluster.wait_for_problem(1, |_| true),
        "founding the cluster: waiting for 3 (node3:9093) to copy the metadata"
    );
    cluster.start(3);
    cluster.wait("a mandate", |it| it.leader().is_some());
    assert_eq!(cluster.voters(1), [1, 2, 3]);
    cluster.settle(1..=3);
}

#[test]
fn a_power_cut_at_any_step_of_the_founding_does_no_harm() {
    for victim in [1, 2] {
        for step in 0.. {
            let mut cluster = Cluster::new(step, 2);
            format(&cluster, 1, "old", &["topic".into()]);
            (cluster.node(victim).power_fails_in).store(step, Ordering::SeqCst);
            (1..=2).for_each(|node| cluster.start(node));
            cluster.wait("the end", |it| {
                !it.is_running(victim) || it.is_whole(&[1, 2])
            });
            if cluster.is_running(victim) {
                assert!(step > 30, "{step}");
                break;
            }
            cluster.start(victim);
            cluster.settle(1..=2);
            assert_eq!(cluster.history().entries[0], "topic");
        }
    }
}

#[test]
fn different_lists_are_named_and_the_cluster_forms_once_they_agree() {
    let mut cluster = Cluster::new(1, 3);
    cluster.set_list(3, vec![peer(3), peer(2)]);
    (1..=3).for_each(|node| cluster.start(node));
    assert!(!cluster.run_until(seconds(5), |it| !has_no_group(it)));
    assert_eq!(
        cluster.wait_for_problem(1, |_| true),
        "cannot found the cluster: controller.quorum.voters is 1@node1:9093,2@node2:9093,3@node3:9093 here, but \
         2@node2:9093,3@node3:9093 on 3 (node3:9093). Give all nodes the same list"
    );
    cluster.kill(3);
    cluster.set_list(3, vec![peer(3), peer(2), peer(1)]);
    cluster.start(3);
    cluster.settle(1..=3);
}

#[test]
fn a_controller_of_apache_kafka_is_named() {
    let mut cluster = Cluster::new(1, 3);
    cluster.foreign.insert(peer(3).address);
    (1..=2).for_each(|node| cluster.start(node));
    let text = cluster.wait_for_problem(1, |it| matches!(it, Problem::NotOttla(_)));
    assert!(text.starts_with("3 (node3:9093) is not a controller of Ottla"));
    assert!(!cluster.run_until(seconds(5), |it| !has_no_group(it)));
}

#[test]
fn a_voter_of_another_cluster_changes_nothing_and_both_sides_say_why() {
    let mut other = Cluster::formed(2, 3);
    let theirs = other.status(3).group.unwrap().cluster_id;
    let mut cluster = Cluster::formed(1, 3);
    let ours = cluster.status(3).group.unwrap().cluster_id;
    let own_disk = cluster.wipe(3);
    // Both clusters have made the same proposals so far, so the history fits either.
    cluster.node(3).fs = other.wipe(3);
    cluster.start(3);
    let before = cluster.wait_for_problem(3, |it| matches!(it, Problem::TwoClusters { .. }));
    let expected = format!("node 3 belongs to cluster {theirs}, but node 1 to cluster {ours}.");
    assert!(before.starts_with(&expected), "{before}");
    let last_index = cluster.status(3).last_index;
    cluster.commit(0);
    cluster.run(seconds(8));
    assert_eq!(cluster.status(3).last_index, last_index);
    let members = cluster.status(cluster.leader().unwrap()).members;
    assert_eq!(members.len(), 3);
    let refusal = format!("it belongs to cluster {theirs}, not {ours}");
    assert_eq!(members[2].error, Some(refusal));
    cluster.kill(3);
    cluster.node(3).fs = own_disk;
    cluster.start(3);
    cluster.settle(1..=3);
}

#[test]
fn raft_files_that_do_not_fit_the_node_stop_its_start() {
    let mut cluster = Cluster::formed(1, 1);
    cluster.kill(1);
    cluster.node(1).settings.node_id = BrokerId(7);
    assert_eq!(
        cluster.try_start(1).unwrap_err().to_string(),
        "the Raft files in /data/metadata/raft are those of node 1, but node.id is 7"
    );
    cluster.node(1).settings.node_id = BrokerId(1);
    format(&cluster, 1, "other", &[]);
    let error = cluster.try_start(1).unwrap_err().to_string();
    assert!(error.ends_with("the data directory to cluster other"));
}

#[test]
fn invalid_settings_are_refused_before_a_file_is_created() {
    let refusal = |change: fn(&mut crate::Settings)| {
        let mut cluster = Cluster::new(1, 3);
        change(&mut cluster.node(1).settings);
        let Err(StartError::Settings(text)) = cluster.try_start(1) else {
            panic!("not refused");
        };
        assert_eq!(cluster.nodes[&1].fs.list(Path::new("/")).unwrap(), []);
        text
    };
    assert!(refusal(|it| it.voters.clear()).contains("has 0 voters"));
    assert!(refusal(|it| it.voters = (0..16).map(peer).collect()).contains("from 1 to 15"));
    assert!(refusal(|it| it.voters.push(peer(2))).contains("node 2 twice"));
    assert!(refusal(|it| it.contact.address = "a".repeat(1025)).contains("1024 bytes"));
    assert!(refusal(|it| it.contact.details = vec![0; 4097].into()).contains("4096 bytes"));
    assert!(refusal(|it| it.fetch_timeout /= 100).contains("from 100 to"));
}
