//! Simulation of transactions in a cluster. The transaction shard, the partitions with their producer state and guards,
//! and a group shard are the real ones, each as if on a broker of its own. Between them and the producers every message
//! can be lost, doubled, and late by any amount. The coordinator's log commits slowly, loses what was not committed
//! when the coordinator moves, and the old coordinator goes on sending markers. Leaders of partitions change. Producers
//! of both transaction versions send several batches at once, give up, exhaust their epochs and are replaced.
//!
//! Each seed is one run on virtual time. It checks that
//!
//! - a producer gets only errors on which it retries, unless it has an excuse (`Simulation::has_excuse`);
//! - records and offsets of a transaction with an acknowledged commit are visible once and in order, those of one that
//!   the producer has not tried to commit not at all, and those of any other completely or not at all;
//! - a producer commits nothing that it begins after it was replaced;
//! - once the faults end, every producer finishes its transaction, and none is left hanging.
//!
//! Some late messages cannot be told from new ones by any broker, and are dropped instead: the first InitProducerId of
//! a producer, and in version 1, where transactions share an epoch, requests without a sequence number (KAFKA-17754)
//! and markers (KIP-1228) that would arrive within a later transaction.

mod clients;
mod coordinator;
mod leaders;
mod network;

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};

use ottla_protocol::ids::{ProducerEpoch, ProducerId};
use ottla_protocol::testing::{Random, is_default_run, seeds};

use self::clients::Client;
use self::coordinator::Coordinator;
use self::leaders::Leaders;
use self::network::{Event, Network};
use super::world::World;
use crate::shard::{AppendFailure, Shard};
use crate::transaction::metadata::TransactionMetadata;

/// Number of seeds within which each injected bug has to show.
const SEEDS: u64 = 100;
/// The partition that stands for `__consumer_offsets`. Those before it take records.
const OFFSETS: usize = 3;
/// Number of transactional ids, each used by one producer after another.
const IDS: usize = 3;
/// How long there are faults and new transactions.
const TROUBLE_MS: u64 = 40_000;
/// The time after that in which all producers have to finish.
const CALM_MS: u64 = 120_000;

/// An injected bug, to prove that the checks detect it.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    /// Some markers have the wrong outcome.
    FlippedMarker,
    /// Some markers are acknowledged, but not written.
    MissingMarker,
    /// Markers do not say that they have a new epoch.
    UnversionedMarker,
    /// Batches are appended without verification by the coordinator.
    Unverified,
    /// Partitions do not learn the sequence of a batch that they verify.
    UnknownSequence,
    /// Requests of a replaced producer are treated as those of the new one.
    Unfenced,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Outcome {
    /// The producer has not tried to commit it.
    Open,
    /// It has asked for a commit, and got no confirmation.
    Undecided,
    Committed,
    Aborted,
}

/// A transaction from its producer's point of view.
#[derive(Debug)]
struct Transaction {
    /// Acknowledged writes: partition and value.
    written: Vec<(usize, String)>,
    outcome: Outcome,
    /// A successor of its producer was initialized before it began.
    is_of_zombie: bool,
    /// [`Leaders::changes`] when it began.
    leader_changes: u64,
}

struct Simulation {
    world: World,
    random: Random,
    fault: Fault,
    /// The level of `transaction.version`.
    level: i16,
    timeout_ms: i32,
    /// When the faults end.
    calm_from: u64,
    network: Network,
    coordinator: Coordinator,
    leaders: Leaders,
    clients: Vec<Client>,
    transactions: Vec<Transaction>,
    /// The producers whose transactions have exceeded their timeout.
    timed_out: BTreeSet<(ProducerId, ProducerEpoch)>,
}

impl Simulation {
    fn new(seed: u64, fault: Fault) -> Self {
        let mut random = Random(seed);
        let level = [0, 1, 2, 2, 2, 2][random.index(6)];
        let timeout_ms = [4_000, 900_000, 900_000][random.index(3)];
        let mut world = World::new(level, OFFSETS + 1);
        if random.chance(30) {
            for id in 0..IDS {
                let nearly_exhausted = TransactionMetadata {
                    producer_epoch: ProducerEpoch(i16::MAX - 2 - random.below(4) as i16),
                    updated_at: world.now.wall,
                    ..TransactionMetadata::new(world.new_producer_id(), timeout_ms)
                };
                world.store(&name(id), &nearly_exhausted);
            }
        }
        Self {
            calm_from: world.now.monotonic.0 + TROUBLE_MS,
            network: Network::new(&mut random),
            coordinator: Coordinator::new(&world),
            leaders: Leaders::new(&world),
            world,
            random,
            fault,
            level,
            timeout_ms,
            clients: Vec::new(),
            transactions: Vec::new(),
            timed_out: BTreeSet::new(),
        }
    }

    fn now(&self) -> u64 {
        self.world.now.monotonic.0
    }

    fn is_calm(&self) -> bool {
        self.now() >= self.calm_from
    }

    fn run(&mut self) {
        self.schedule(0, Event::Trouble);
        self.drain();
        // What producers have left open times out.
        self.schedule(self.timeout_ms as u64 + 1_000, Event::Trouble);
        self.drain();
        self.check();
    }

    /// Handle events, and the coordinator's deadlines before them, until there are no more.
    fn drain(&mut self) {
        while let Some(due) = self.network.next_due() {
            let deadline = self.world.shard.poll_timeout().map_or(due, |at| at.0);
            self.advance_to(due.min(deadline));
            if let Some(event) = self.network.pop(self.world.now.monotonic.0) {
                self.handle(event);
                self.collect_outputs();
            }
        }
    }

    fn advance_to(&mut self, time: u64) {
        let ms = time.saturating_sub(self.now());
        let wall = self.world.now.wall.0 + ms as i64;
        for (_, metadata) in self.world.shard.transactions() {
            if metadata.timeout_at().is_some_and(|at| at.0 <= wall) {
                (self.timed_out).insert((metadata.producer_id, metadata.producer_epoch));
            }
        }
        self.world.sleep(ms);
        self.collect_outputs();
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Trouble => self.make_trouble(),
            Event::Wake(client) => self.act(client),
            Event::Request(call) if self.is_indistinguishable(&call) => {}
            Event::Request(call) => match call.request.partition() {
                Some(_) => self.begin_writes(call),
                None => self.ask_coordinator(call),
            },
            Event::Response(call, response) => self.handle_response(&call, response),
            Event::NoResponse(call) => self.handle_no_response(&call),
            Event::Verify(verification) => self.verify(verification),
            Event::Verified(number, result) => self.continue_writes(number, result),
            Event::Replicated { epoch, end } => self.commit_log(epoch, end),
            Event::Marker(attempt) => self.append_marker(&attempt),
            Event::Marked(attempt, result) => self.handle_marked(&attempt, result),
            Event::Elect(partition) => self.elect(partition),
        }
    }

    fn make_trouble(&mut self) {
        self.world.append_failure = None;
        if self.is_calm() {
            return;
        }
        for id in 0..IDS {
            if !self.has_client(id) || self.random.below(200) == 0 {
                self.add_client(id);
            }
        }
        let partition = self.random.index(OFFSETS + 1);
        match self.random.below(30) {
            0 | 1 => self.move_coordinator(),
            2 | 3 => self.resign(partition),
            4 => self.world.append_failure = Some(AppendFailure::NotEnoughReplicas),
            5 => self.check_nothing_is_early(partition),
            _ => {}
        }
        let pause = self.random.below(1_000);
        self.schedule(pause, Event::Trouble);
    }

    fn check_nothing_is_early(&mut self, partition: usize) {
        for value in self.visible(partition) {
            let outcome = self.transactions[transaction_of(&value)].outcome;
            let may_be_visible = matches!(outcome, Outcome::Undecided | Outcome::Committed);
            assert!(may_be_visible, "{value} is visible, but {outcome:?}");
        }
    }

    fn check(&mut self) {
        for (id, metadata) in self.world.shard.transactions() {
            assert!(metadata.partitions.is_empty(), "{id} is {metadata:?}");
        }
        let mut visible = vec![Vec::new(); self.transactions.len()];
        for partition in 0..=OFFSETS {
            assert!(
                !self.world.is_hanging(partition),
                "partition {partition} has a hanging transaction"
            );
            for value in self.visible(partition) {
                visible[transaction_of(&value)].push((partition, value));
            }
        }
        for (number, (transaction, seen)) in self.transactions.iter().zip(visible).enumerate() {
            let mut written = transaction.written.clone();
            written.sort_by_key(|(partition, _)| *partition);
            let is_right = match transaction.outcome {
                _ if transaction.is_of_zombie && !seen.is_empty() => false,
                Outcome::Committed => seen == written,
                Outcome::Open | Outcome::Aborted => seen.is_empty(),
                Outcome::Undecided => seen.is_empty() || seen == written,
            };
            assert!(is_right, "{number}: {seen:?} is visible of {transaction:?}");
        }
    }
}

fn name(id: usize) -> String {
    format!("id-{id}")
}

/// The value of write `at` in a transaction.
fn value(transaction: usize, at: usize) -> String {
    format!("{transaction}.{at}")
}

fn transaction_of(value: &str) -> usize {
    value.split('.').next().unwrap().parse().unwrap()
}

#[test]
fn transactions_are_atomic_and_producers_survive_random_failures() {
    let mut outcomes = BTreeMap::<_, u32>::new();
    for seed in seeds(30) {
        let mut simulation = Simulation::new(seed, Fault::None);
        simulation.run();
        for transaction in simulation.transactions {
            *outcomes.entry(transaction.outcome).or_default() += 1;
        }
    }
    println!("{outcomes:?}");
    let has = |outcome| outcomes.contains_key(&outcome);
    assert!(has(Outcome::Committed) && has(Outcome::Aborted) || !is_default_run());
}

#[test]
fn injected_bugs_are_detected() {
    for fault in [
        Fault::FlippedMarker,
        Fault::MissingMarker,
        Fault::UnversionedMarker,
        Fault::Unverified,
        Fault::UnknownSequence,
        Fault::Unfenced,
    ] {
        let is_detected =
            |seed| catch_unwind(AssertUnwindSafe(|| Simulation::new(seed, fault).run())).is_err();
        assert!((0..SEEDS).any(is_detected), "{fault:?}");
    }
}
