//! Histories in which a majority of the disks commits. Disks stall, all machines lose power meanwhile, and one disk may be
//! lost with it. The brokers report their logs, and the controller compares them.

use std::time::Duration;

use ottla_protocol::declared::ottla_presence::{RESTARTED, UNSYNCED};
use ottla_protocol::ids::{BrokerId, Offset};
use ottla_protocol::testing::seeds;
use ottla_runtime::clock::Clock;
use ottla_storage::fs::crash::CrashFs;

use super::{BROKERS, Fault, Simulation};
use crate::replica::tests::metadata::{Metadata, SESSION};
use crate::replica::tests::node::Setup;

mod acks_one;
mod full_followers;
mod read_ahead;

const ONE: BrokerId = BROKERS[0];
const TWO: BrokerId = BROKERS[1];
const THREE: BrokerId = BROKERS[2];

impl Simulation {
    fn with_late_disks(seed: u64, min_isr: u64) -> Self {
        let setup = Setup {
            flushes: true,
            holds_flushes: true,
            has_journal: seed % 5 != 4,
        };
        let metadata = Metadata::with_majority_commits(&BROKERS, min_isr);
        let mut cluster = Self::start(seed, metadata, setup);
        cluster.min_isr = min_isr;
        cluster.calm_down();
        cluster
    }

    /// Let all replicas get in sync, so that a disk can be spared again.
    fn calm_down(&mut self) {
        self.heal();
        self.round();
        self.is_healing = false;
    }

    /// A broker sends its sign of life, and the controller holds the elections that it can.
    pub(super) fn report_logs(&mut self, id: BrokerId) {
        let Some(node) = self
            .running(id)
            .filter(|_| self.metadata.has_majority_commits)
        else {
            return;
        };
        let mut logs = node.manager.leaderless_logs();
        for log in &mut logs {
            if log.history == UNSYNCED && self.fault == Some(Fault::NoWitnesses) {
                log.history = RESTARTED;
            }
        }
        self.metadata.report(id, logs, self.clock.monotonic());
    }

    pub(super) fn set_stalled(&mut self, id: BrokerId, is_stalled: bool) {
        if let Some(node) = self.node(id) {
            node.set_stalled(is_stalled);
        }
    }

    /// Let the brokers that run exchange all that they have.
    fn exchange(&mut self) {
        for _ in 0..4 {
            for id in BROKERS {
                self.learn(id);
                self.check_disk(id);
                self.flush(id);
                self.send(id);
            }
            while !self.network.is_empty() {
                self.deliver();
            }
            self.check();
        }
    }

    /// Write a record to the leader. True if it is acknowledged without a pause.
    fn is_acknowledged_at_once(&mut self) -> bool {
        self.produce(self.metadata.partition().leader);
        assert!(!self.unacknowledged.is_empty());
        self.exchange();
        self.unacknowledged.is_empty()
    }

    /// A broker loses power, and with it all that it has not synced.
    fn lose_cache(&mut self, id: BrokerId) {
        let disk = self.node(id).unwrap().disk.crash(0, 0);
        self.take_down(id, disk, None);
    }

    fn lose_disk(&mut self, id: BrokerId) {
        self.take_down(id, CrashFs::default(), None);
    }

    /// The controller notices that all brokers are gone.
    fn fence_all(&mut self) {
        self.pass(2 * SESSION);
        self.metadata.fence_together(self.clock.monotonic());
    }

    /// Start a broker, and give the controller more time than it waits for others.
    fn start_and_wait(&mut self, id: BrokerId) {
        self.recover(id);
        for _ in 0..12 {
            self.pass(Duration::from_millis(300));
            self.metadata.fence_stale_brokers(self.clock.monotonic());
            self.exchange();
        }
    }

    /// Random events, during which disks stall. Then often a power cut of all machines.
    fn chapter(&mut self) {
        // A short one often leaves all replicas in sync.
        for _ in 0..self.random.below(8).pow(2) {
            let any = self.any();
            match self.random.below(10) {
                0 => {
                    let is_stalled = self.random.chance(60);
                    self.set_stalled(any, is_stalled);
                }
                1..3 => self.produce(any),
                3 => self.exchange(),
                _ => self.step(),
            }
        }
        if self.random.chance(70) {
            let late = self.any();
            self.set_stalled(late, true);
            for id in BROKERS {
                self.produce(id);
            }
            self.exchange();
            self.cut_all_power();
            if self.random.chance(70) {
                self.fence_all();
            }
            let lost = self.any();
            // The promise for a lost disk needs a second eligible replica.
            let known = self.metadata.partition();
            if known.isr.len() + known.eligible_leader_replicas.len() > 1
                && self.min_isr > 1
                && self.random.chance(50)
            {
                self.lose_disk(lost);
            }
            let first = self.any();
            self.start_and_wait(first);
            (0..self.random.below(60)).for_each(|_| self.step());
        }
        self.calm_down();
    }
}

fn run(seeds: impl Iterator<Item = u64>, fault: Option<Fault>) {
    for seed in seeds {
        let mut cluster = Simulation::with_late_disks(seed, 2 - u64::from(seed % 4 == 3));
        cluster.fault = fault;
        (0..5).for_each(|_| cluster.chapter());
    }
}

#[test]
fn nothing_acknowledged_is_lost() {
    run(seeds(24), None);
}

#[test]
#[should_panic = "committed record"]
fn records_are_lost_if_elections_ask_no_witness() {
    run(0..100, Some(Fault::NoWitnesses));
}

/// A cluster on a network without faults, in which the disk of a broker stalls. Broker 1 leads.
fn stalled_at(id: BrokerId) -> Simulation {
    let mut cluster = Simulation::with_late_disks(0, 2);
    cluster.is_healing = true;
    assert!(cluster.is_acknowledged_at_once());
    cluster.set_stalled(id, true);
    cluster
}

#[test]
fn one_late_disk_delays_no_commit_but_two_do() {
    for (late, next) in [(ONE, TWO), (TWO, THREE), (THREE, ONE)] {
        let mut cluster = stalled_at(late);
        assert!(cluster.is_acknowledged_at_once(), "{late}");
        cluster.set_stalled(next, true);
        assert!(!cluster.is_acknowledged_at_once(), "{late}");
        cluster.set_stalled(late, false);
        cluster.exchange();
        assert!(cluster.unacknowledged.is_empty(), "{late}");
    }
}

#[test]
fn a_disk_that_stays_late_is_waited_for() {
    for late in [ONE, TWO] {
        let mut cluster = stalled_at(late);
        assert!(cluster.is_acknowledged_at_once());
        cluster.pass(Duration::from_secs(3));
        assert!(!cluster.is_acknowledged_at_once(), "{late}");
    }
}

#[test]
fn all_disks_are_needed_if_the_topic_asks_for_them() {
    for (name, value) in [("min.insync.replicas", "3"), ("flush.messages", "1")] {
        for late in [ONE, TWO] {
            let mut cluster = Simulation::with_late_disks(0, 2);
            cluster.metadata.configure(name, value);
            cluster.calm_down();
            cluster.is_healing = true;
            cluster.set_stalled(late, true);
            assert!(!cluster.is_acknowledged_at_once(), "{name} {late}");
        }
    }
}

#[test]
fn a_replica_that_was_late_waits_for_a_witness_that_has_its_log() {
    let mut cluster = stalled_at(THREE);
    assert!(cluster.is_acknowledged_at_once());
    cluster.lose_cache(TWO);
    cluster.lose_cache(THREE);
    cluster.lose_disk(ONE);
    cluster.fence_all();
    assert_eq!(
        cluster.metadata.partition().eligible_leader_replicas,
        BROKERS
    );
    for id in [THREE, ONE] {
        cluster.start_and_wait(id);
        assert!(!cluster.metadata.partition().has_leader());
    }
    // It has not forgotten that after a clean stop.
    cluster.stop(THREE);
    cluster.start_and_wait(THREE);
    assert!(!cluster.metadata.partition().has_leader());
    cluster.start_and_wait(TWO);
    assert_eq!(cluster.metadata.partition().leader, TWO);
    cluster.heal();
}

#[test]
fn a_replica_leads_alone_after_a_clean_stop_and_if_it_could_not_be_late() {
    for is_clean in [true, false] {
        let mut cluster = Simulation::with_late_disks(0, 2);
        cluster.is_healing = true;
        assert!(cluster.is_acknowledged_at_once());
        cluster.stop(TWO);
        cluster.stop(THREE);
        if is_clean {
            cluster.stop(ONE);
        } else {
            cluster.exchange();
            cluster.lose_cache(ONE);
        }
        cluster.start_and_wait(ONE);
        assert_eq!(cluster.metadata.partition().leader, ONE, "{is_clean}");
    }
}

/// The model has found this history.
#[test]
fn an_eligible_replica_with_a_new_log_reports_only_what_is_on_its_disk() {
    let mut cluster = Simulation::with_late_disks(0, 2);
    cluster.is_healing = true;
    assert!(cluster.is_acknowledged_at_once());
    cluster.lose_cache(ONE);
    cluster.lose_cache(TWO);
    cluster.lose_disk(THREE);
    cluster.fence_all();
    cluster.start_and_wait(ONE);
    cluster.start_and_wait(TWO);
    cluster.lose_cache(TWO);
    // Three copies the record, but cannot join the ISR.
    cluster.recover(THREE);
    cluster.set_stalled(THREE, true);
    cluster.exchange();
    assert_eq!(cluster.running(THREE).unwrap().end(), Some(Offset(1)));
    cluster.metadata.make_eligible(&[ONE, THREE]);
    let reports = |cluster: &mut Simulation| {
        cluster.exchange();
        let node = cluster.running(THREE).unwrap();
        node.manager.leaderless_logs().len()
    };
    cluster.lose_cache(ONE);
    assert_eq!(reports(&mut cluster), 0);
    cluster.set_stalled(THREE, false);
    assert_eq!(reports(&mut cluster), 1);
}

#[test]
fn replicas_go_only_when_the_others_have_all_on_disk() {
    for late in [ONE, TWO] {
        let mut cluster = stalled_at(late);
        assert!(cluster.is_acknowledged_at_once());
        cluster.metadata.reassign(&[ONE, TWO]);
        cluster.exchange();
        assert_eq!(cluster.metadata.partition().replicas, BROKERS);
        cluster.set_stalled(late, false);
        for id in [ONE, TWO, ONE, TWO, ONE] {
            cluster.check_disk(id);
            cluster.send(id);
            while !cluster.network.is_empty() {
                cluster.deliver();
            }
        }
        assert_eq!(cluster.metadata.partition().replicas, [ONE, TWO]);
    }
}
