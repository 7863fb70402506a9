//! Whole clusters in a deterministic simulation: three replicas of a partition, the controller, and a network that loses,
//! delays and repeats messages. The brokers run on the simulated file system of the storage crate. Their disks fill up, are slow
//! or hang, and they are killed and lose power at any time, also in the middle of a write; with `ottla.flush.on.acks.all`, which half of
//! the seeds have, also all at once. Each seed is another history.
//!
//! The controller is the real one: brokers send heartbeats, are fenced when these are missing, also while they run, and shut
//! down in steps. `simulation/late_disks.rs` has the histories in which a majority of the disks commits.
//!
//! Checked all the time: what one replica considers committed is committed, with the same bytes, on all of them and in all
//! later leaders. Records that were acknowledged with acks=all are among these. After each start, the leader epochs of a
//! replica are those of its batches.

mod checker;
mod metadata;
mod node;
pub(crate) mod simulation;

use ottla_protocol::testing::seeds;

use simulation::{Fault, Simulation};

/// Runs with random faults.
fn run(seeds: impl Iterator<Item = u64>, fault: Option<Fault>) {
    for seed in seeds {
        let mut simulation = Simulation::new(seed, fault);
        (0..400).for_each(|_| simulation.step());
        simulation.heal();
    }
}

#[test]
fn acknowledged_records_survive_and_all_replicas_are_equal() {
    run(seeds(60), None);
}

#[test]
fn leaders_and_followers_use_their_journals() {
    let mut simulation = Simulation::new(0, None);
    let has_written = |_| {
        simulation.step();
        simulation.journal_writes().iter().all(|writes| *writes > 0)
    };
    assert!((0..2000).any(has_written));
}

/// The checks find what they are for.
#[test]
fn planted_faults_are_found() {
    for fault in Fault::ALL {
        let found = std::panic::catch_unwind(|| run(0..200, Some(fault)));
        assert!(found.is_err(), "{fault:?} was not found");
    }
}
