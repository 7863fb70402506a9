//! Random faults under load, and planted faults that the same runs have to find.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_protocol::testing::{Random, is_default_run, seeds};
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::{OpenMode, read_small, write_atomically};

use super::DIR;
use super::cluster::{Cluster, seconds};
use super::ledger::{self, Invariant};
use crate::store::{DIR_NAME, LOG, Store, VOTE};
use crate::{Group, Problem};

const TIME_BETWEEN_FAULTS: Duration = Duration::from_millis(500);

/// A mistake that an implementation could make.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plant {
    /// The caller is answered before its entry is committed.
    EarlyAnswer,
    /// A node with an empty disk has the member id that it had before.
    ReusedIdentity,
    /// This file is not synced, so a power cut leaves it as it was when the faults began.
    Unsynced(&'static str),
}

struct Run {
    cluster: Cluster,
    /// Decides the faults. The cluster draws a number for each packet, and so differs from run to run.
    schedule: Random,
    voters: Vec<i32>,
    group: Option<Group>,
    plant: Option<Plant>,
    /// Nodes that were wiped, and are no voters again yet.
    replaced: BTreeSet<i32>,
    wipes: usize,
}

impl Run {
    fn new(seed: u64, count: i32, plant: Option<Plant>) -> Self {
        let mut cluster = Cluster::formed(seed, count);
        cluster.load_percent = 15;
        cluster.may_break_invariants = plant.is_some();
        cluster.answers_early = plant == Some(Plant::EarlyAnswer);
        Self {
            group: cluster.status(1).group,
            cluster,
            schedule: Random(seed),
            voters: (1..=count).collect(),
            plant,
            replaced: BTreeSet::new(),
            wipes: 0,
        }
    }

    /// Inject `count` faults, take them all away, and return the invariants that are broken.
    fn play(&mut self, count: usize) -> Vec<(Invariant, String)> {
        let earlier = Vec::from_iter(self.cluster.nodes.values().map(|it| it.fs.kill()));
        for _ in 0..count {
            let any = self.schedule.one_of(&self.voters);
            let hits_leader = self.schedule.chance(40);
            let node = self.cluster.leader().filter(|_| hits_leader).unwrap_or(any);
            self.cluster.run(TIME_BETWEEN_FAULTS);
            self.check_quorum();
            if !self.cluster.broken().is_empty() {
                return self.cluster.broken();
            }
            self.cluster.random = Random(self.schedule.bits());
            self.mend(25);
            self.cluster.random = Random(self.schedule.bits());
            self.inject(node, &earlier[node as usize - 1]);
        }
        self.mend(100);
        let has_settled = self.cluster.try_settle(&self.voters);
        self.check_quorum();
        let text = self.cluster.describe();
        (self.cluster.history()).check(Invariant::Progress, has_settled, || text.clone());
        self.cluster.broken()
    }

    fn check_quorum(&mut self) {
        let cluster = &self.cluster;
        for node in cluster.running() {
            let status = cluster.status(node);
            let is_leader = status.state.leadership_token.is_some();
            let holds = (status.group.is_none() || status.group == self.group)
                && (!is_leader || cluster.voters(node) == self.voters);
            (cluster.history()).check(Invariant::SameQuorum, holds, || format!("{status:?}"));
            if is_leader && !status.is_changing {
                let is_back = |node: i32| {
                    let id = cluster.is_running(node).then(|| cluster.status(node).id);
                    (status.members.iter()).any(|it| it.is_voter && Some(it.id) == id)
                };
                self.replaced.retain(|node| !is_back(*node));
            }
        }
    }

    /// Take each fault away with a chance of `percent`.
    fn mend(&mut self, percent: u64) {
        let cluster = &mut self.cluster;
        for node in self.voters.iter().copied() {
            if cluster.random.chance(percent) {
                (cluster.node(node).power_fails_in).store(u64::MAX, Ordering::SeqCst);
                cluster.resume(node);
            }
            if !cluster.is_running(node) && cluster.random.chance(2 * percent) {
                cluster.start(node);
            }
            if cluster.is_running(node) && cluster.random.chance(percent) {
                cluster.disk(node).heal();
            }
        }
        if cluster.random.chance(percent) {
            cluster.note("mend the network");
            cluster.cut.clear();
            cluster.firewalled.clear();
            (cluster.loss_percent, cluster.max_delay) = (0, Duration::ZERO);
        }
    }

    fn inject(&mut self, node: i32, earlier: &CrashFs) {
        let cluster = &mut self.cluster;
        match cluster.random.below(22) {
            0 => cluster.kill(node),
            1 | 2 => self.cut_power(node, earlier),
            3 => {
                let changes = cluster.random.below(12);
                (cluster.node(node).power_fails_in).store(changes, Ordering::SeqCst);
            }
            4 => cluster.pause(node),
            5 => cluster.isolate(node),
            6 => {
                let is_deaf = cluster.random.chance(50);
                cluster.note(format_args!("cut {node} one way, deaf: {is_deaf}"));
                let link = |other: &i32| {
                    if is_deaf {
                        (*other, node)
                    } else {
                        (node, *other)
                    }
                };
                cluster.cut.extend(self.voters.iter().map(link));
            }
            7 => {
                let other = cluster.random.one_of(&self.voters);
                cluster.note(format_args!("cut {node} to {other}"));
                cluster.cut.insert((node, other));
            }
            8 => {
                cluster.note("delay and drop");
                cluster.loss_percent = cluster.random.below(15);
                cluster.max_delay = Duration::from_millis(cluster.random.below(1500));
            }
            9 if !matches!(self.plant, Some(Plant::Unsynced(_))) => self.wipe(node),
            10 if cluster.is_running(node) => {
                cluster.note(format_args!("transfer from {node}"));
                cluster.spawn(node, |quorum| quorum.transfer_leadership());
            }
            11 if cluster.is_running(node) => {
                cluster.note(format_args!("fill the disk of {node}"));
                let changes = cluster.random.below(12);
                cluster.disk(node).fail_at(changes, u64::MAX);
            }
            12 if cluster.random.chance(30) => {
                self.voters.iter().for_each(|node| cluster.cut_power(*node));
            }
            13 => {
                cluster.note(format_args!("firewall before {node}"));
                let links = self.voters.iter().map(|other| (*other, node));
                cluster.firewalled.extend(links);
            }
            _ => {}
        }
    }

    fn cut_power(&mut self, node: i32, earlier: &CrashFs) {
        self.cluster.cut_power(node);
        if let Some(Plant::Unsynced(name)) = self.plant {
            let path = Path::new(DIR).join(DIR_NAME).join(name);
            let bytes = read_small(earlier, &path, usize::MAX).unwrap().unwrap();
            write_atomically(&self.cluster.nodes[&node].fs, &path, &bytes).unwrap();
        }
    }

    /// Wipe a node, if a majority keeps its disks.
    fn wipe(&mut self, node: i32) {
        if self.replaced.contains(&node) || self.replaced.len() < self.voters.len() / 2 {
            let old = self.cluster.wipe(node);
            self.replaced.insert(node);
            self.wipes += 1;
            if self.plant == Some(Plant::ReusedIdentity) {
                reuse_identity(old, &self.cluster.nodes[&node].fs);
            }
        }
    }
}

/// Give the empty disk `new` the member id and the group of `old`.
fn reuse_identity(old: CrashFs, new: &CrashFs) {
    let dir = Path::new(DIR);
    let old = Store::read(Arc::new(old), dir, OpenMode::Read).unwrap();
    if let Some(identity) = old.as_ref().map(Store::identity)
        && let Some(group) = identity.group.clone()
    {
        ledger::format(new, dir, &group.cluster_id, &[]);
        let mut store = Store::create(Arc::new(new.clone()), dir, identity.id).unwrap();
        store.save_group(group).unwrap();
    }
}

/// Returns how often the runs have reached each of the cases that they are for.
fn survive_faults(count: i32, runs: u64) -> [usize; 5] {
    let mut totals = [0; 5];
    for seed in seeds(runs) {
        println!("seed {seed}");
        let mut run = Run::new(seed, count, None);
        assert_eq!(run.play(80), []);
        let history = run.cluster.history();
        let reached = [
            history.acknowledged - 2,
            history.confirmations,
            history.unknown_outcomes,
            // Each follower gets one when the cluster is founded.
            history.stored_snapshots + 1 - count as usize,
            run.wipes,
        ];
        (totals.iter_mut().zip(reached)).for_each(|(total, count)| *total += count);
    }
    println!("{totals:?}");
    totals
}

#[test]
fn three_voters_keep_the_invariants_under_random_faults() {
    let totals = survive_faults(3, 3);
    assert!(!is_default_run() || !totals.contains(&0), "{totals:?}");
}

#[test]
fn five_voters_keep_the_invariants_under_random_faults() {
    let [acknowledged, ..] = survive_faults(5, 1);
    assert!(!is_default_run() || acknowledged > 0);
}

/// Runs stop at the first broken invariant, so the many seeds cost nothing unless the fault is hard to find.
fn is_found(plant: Plant, invariant: Invariant) -> bool {
    (0..100).any(|seed| {
        let broken = Run::new(seed, 3, Some(plant)).play(200);
        broken.iter().any(|(found, _)| *found == invariant)
    })
}

#[test]
fn an_early_answer_is_found() {
    assert!(is_found(Plant::EarlyAnswer, Invariant::NoEarlyAnswer));
}

#[test]
fn a_reused_identity_is_found() {
    assert!(is_found(Plant::ReusedIdentity, Invariant::VotesAreKept));
}

#[test]
fn an_unsynced_vote_is_found() {
    assert!(is_found(Plant::Unsynced(VOTE), Invariant::VotesAreKept));
}

#[test]
fn an_unsynced_entry_is_found() {
    assert!(is_found(Plant::Unsynced(LOG), Invariant::EntriesAreKept));
}

/// An entry is on the leader and one follower. The leader dies, and that follower loses its disk. Returns the leader,
/// the wiped node, and its old disk.
fn lose_both_copies(cluster: &mut Cluster) -> (i32, i32, CrashFs) {
    let (leader, stale) = (cluster.leader().unwrap(), cluster.follower());
    let wiped = 6 - leader - stale;
    cluster.kill(stale);
    cluster.commit(0);
    cluster.kill(leader);
    let old = cluster.wipe(wiped);
    // A late message of the leader would tell the others that the entry is committed.
    cluster.run(seconds(1));
    cluster.start(stale);
    (leader, wiped, old)
}

#[test]
fn a_wiped_voter_does_not_help_a_stale_one_to_win() {
    let mut cluster = Cluster::formed(1, 3);
    let (leader, wiped, _) = lose_both_copies(&mut cluster);
    cluster.start(wiped);
    assert!(!cluster.run_until(seconds(20), |it| it.leader().is_some()));
    let text = cluster.wait_for_problem(wiped, |it| matches!(it, Problem::NoLeader(_)));
    assert!(text.contains(&format!("no answer from {leader} (node{leader}:9093)")));
    cluster.start(leader);
    cluster.settle(1..=3);
}

#[test]
fn with_a_reused_identity_it_would_and_an_acknowledged_entry_would_be_lost() {
    let mut cluster = Cluster::formed(1, 3);
    cluster.may_break_invariants = true;
    let (_, wiped, old) = lose_both_copies(&mut cluster);
    reuse_identity(old, &cluster.nodes[&wiped].fs);
    cluster.start(wiped);
    cluster.commit(0);
    let broken = cluster.broken();
    assert!(broken.iter().any(|it| it.0 == Invariant::SameEntries));
}
