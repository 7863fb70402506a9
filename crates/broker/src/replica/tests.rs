//! Whole clusters in a deterministic simulation: three replicas of a partition, the controller, and a network that loses,
//! delays and repeats messages. The brokers run on the simulated file system of the storage crate. Their disks fill up, and
//! they are killed and lose power at any time, also in the middle of a write; with `ottla.flush.on.acks.all`, which half of
//! the seeds have, also all at once. Each seed is another history.
//!
//! Checked all the time: what one replica considers committed is committed, with the same bytes, on all of them and in all
//! later leaders. Records that were acknowledged with acks=all are among these. After each start, the leader epochs of a
//! replica are those of its batches.

mod checker;
mod metadata;
mod node;
mod simulation;

use simulation::{Fault, Simulation};

/// Runs with random faults.
fn run(seeds: std::ops::Range<u64>, fault: Option<Fault>) {
    for seed in seeds {
        println!("seed {seed}");
        let mut simulation = Simulation::new(seed, fault);
        (0..400).for_each(|_| simulation.step());
        simulation.heal();
    }
}

#[test]
fn acknowledged_records_survive_and_all_replicas_are_equal() {
    run(0..60, None);
}

/// `cargo test --release -p ottla-broker --lib -- --ignored many_histories`, with the number of seeds in `SEEDS` and
/// the first in `FIRST_SEED`.
#[test]
#[ignore = "takes minutes"]
fn many_histories() {
    let number = |name| std::env::var(name).ok()?.parse::<u64>().ok();
    let first = number("FIRST_SEED").unwrap_or(1_000);
    run(first..first + number("SEEDS").unwrap_or(5_000), None);
}

/// The checks find what they are for.
#[test]
fn planted_faults_are_found() {
    for fault in Fault::ALL {
        let found = std::panic::catch_unwind(|| run(0..200, Some(fault)));
        assert!(found.is_err(), "{fault:?} was not found");
    }
}
