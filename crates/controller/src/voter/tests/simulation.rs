//! Three voters under a model of Raft that delays, drops, deposes and hides outcomes, with power cuts and lost disks.
//!
//! Clients count up and read the next producer id. The model is harsher than Raft: an entry whose outcome is unknown may be
//! committed after later ones. Checked are the invariants of this module; those of votes, identities and founding belong to
//! the simulation of `ottla-quorum`.
//!
//! 1. Nothing is acknowledged before it is committed, and no answer is older than one before its request.
//! 2. All voters have the same bytes and the same image at the same offset, whatever their clocks say.
//! 3. An epoch has one leader, and the epochs that a process names only rise.
//! 4. A decision takes effect only on the state that it was made on.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::raft_batch::Content;
use ottla_metadata::record::MetadataRecord;
use ottla_metadata::restore;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, ProducerId};
use ottla_protocol::testing::{Random, is_default_run, seeds};
use ottla_quorum::{LeadershipToken, Phase, ProposeError, State};
use ottla_storage::fs::crash::CrashFs;
use tokio::sync::mpsc;

use super::member;
use super::model::{Call, Process};
use crate::decisions::{Controller, Decision};
use crate::voter::entry::Entry;
use crate::voter::replica::APPLIED;

const NODES: usize = 3;
const STEPS: usize = 400;

/// A fault of the code under test, which the model imitates to show that it would be found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Planted {
    Nothing,
    /// A late entry takes effect wherever the log ends.
    NoOffsetCheck,
    /// A round is answered before its entry is committed.
    EarlyAnswer,
    /// A round without records is answered without asking a quorum.
    NoConfirmation,
}

struct Node {
    process: Process,
    /// The number of entries that it has applied.
    applied: usize,
    /// Its snapshot, and the number of entries in it.
    snapshot: (String, usize),
    /// Rises with each lost disk.
    variant: u16,
    last_epoch: LeaderEpoch,
}

/// What the clients have seen.
#[derive(Default)]
struct Answers {
    highest: i64,
    count: usize,
    fault: Option<String>,
}

struct Simulation {
    random: Random,
    planted: Planted,
    nodes: Vec<Node>,
    committed: Vec<Bytes>,
    /// The counter after the entries that have taken effect.
    counter: Arc<Mutex<i64>>,
    /// The number of committed entries that are included in it.
    counted: usize,
    /// Entries that were proposed, and may still be committed.
    delayed: Vec<Bytes>,
    leader: (usize, LeadershipToken),
    calls: (mpsc::UnboundedSender<Call>, mpsc::UnboundedReceiver<Call>),
    answers: Arc<Mutex<Answers>>,
    leaders: HashMap<LeaderEpoch, BrokerId>,
    batches: HashMap<Offset, Bytes>,
    images: HashMap<Offset, Vec<MetadataRecord>>,
    skipped: usize,
}

type Checked = Result<(), String>;

fn require(holds: bool, fault: &str) -> Checked {
    holds.then_some(()).ok_or_else(|| fault.to_owned())
}

impl Simulation {
    fn new(seed: u64, planted: Planted) -> Self {
        let calls = mpsc::unbounded_channel();
        let mut process = Process::start(0, CrashFs::default(), calls.0.clone());
        let name = process.machine.found().unwrap().snapshot;
        process.machine.load_snapshot(&name).unwrap();
        let mut simulation = Self {
            random: Random(seed),
            planted,
            nodes: vec![Node {
                process,
                applied: 0,
                snapshot: (name, 0),
                variant: 0,
                last_epoch: LeaderEpoch(0),
            }],
            committed: Vec::new(),
            counter: Arc::default(),
            counted: 0,
            delayed: Vec::new(),
            leader: (0, LeadershipToken(1)),
            calls,
            answers: Arc::default(),
            leaders: HashMap::new(),
            batches: HashMap::new(),
            images: HashMap::new(),
            skipped: 0,
        };
        for node in 1..NODES {
            let joined = simulation.joined(node, 0, 0);
            simulation.nodes.push(joined);
        }
        (0..NODES).for_each(|node| simulation.tell(node));
        simulation
    }

    /// A node with an empty disk that has got the snapshot of `from`.
    fn joined(&mut self, node: usize, from: usize, variant: u16) -> Node {
        let mut process = Process::start(node, CrashFs::default(), self.calls.0.clone());
        process.machine.join("cluster").unwrap();
        let from = &mut self.nodes[from];
        let (name, applied) = from.snapshot.clone();
        let file = from.process.machine.open_snapshot(&name).unwrap();
        process.machine.store_snapshot(&name, &*file).unwrap();
        process.machine.load_snapshot(&name).unwrap();
        Node {
            process,
            applied,
            snapshot: (name, applied),
            variant,
            last_epoch: LeaderEpoch(0),
        }
    }

    async fn step(&mut self) -> Checked {
        let node = self.random.index(NODES);
        match self.random.below(100) {
            0..15 => self.ask(node),
            15..30 => self.ask(self.leader.0),
            30..62 => self.serve()?,
            62..72 => {
                let count = self.random.index(8);
                self.catch_up(node, count)?;
            }
            72..82 => self.tell(node),
            82..86 => self.elect(node)?,
            86..90 => self.commit_delayed()?,
            90..94 => self.snapshot(node),
            94..96 => self.install(node),
            96..99 => self.cut_power(node)?,
            _ if node != self.leader.0 => {
                let variant = self.nodes[node].variant + 2;
                self.nodes[node] = self.joined(node, self.leader.0, variant);
            }
            _ => {}
        }
        // The clock stands still until all tasks wait.
        tokio::time::sleep(Duration::from_millis(20)).await;
        self.check()
    }

    /// A client counts up or reads.
    fn ask(&mut self, node: usize) {
        let (server, step) = (
            Arc::clone(&self.nodes[node].process.server),
            self.random.below_i64(2),
        );
        let (answers, counter) = (Arc::clone(&self.answers), Arc::clone(&self.counter));
        let decide = move |controller: &Controller<'_>| {
            let next = ProducerId(controller.image.producer_ids.next_producer_id().0 + step);
            let record = restore::next_producer_id(controller.image, BrokerId(1), next);
            Decision {
                records: (step > 0).then_some(record).into_iter().collect(),
                response: next.0,
            }
        };
        let before = answers.lock().unwrap().highest;
        tokio::spawn(async move {
            if let Ok(value) = server.decide(decide).await {
                let mut answers = answers.lock().unwrap();
                if value > *counter.lock().unwrap() {
                    answers.fault = Some("an answer that is not committed".to_owned());
                } else if value < before + step {
                    answers.fault = Some("an answer that is out of date".to_owned());
                }
                answers.highest = answers.highest.max(value);
                answers.count += 1;
            }
        });
    }

    /// Decide what becomes of the oldest call of a controller.
    fn serve(&mut self) -> Checked {
        let Ok(call) = self.calls.1.try_recv() else {
            return Ok(());
        };
        let leads = (call.node, call.leadership_token) == self.leader;
        let fate = self.random.below(100);
        let answer = match call.entry {
            None if leads || self.planted == Planted::NoConfirmation => Ok(Bytes::new()),
            None => Err(ProposeError::NotLeader),
            Some(_) if !leads && fate < 50 => Err(ProposeError::NotLeader),
            Some(entry) if leads && fate < 88 => {
                self.committed.push(entry);
                let answer = self.catch_up(call.node, usize::MAX)?;
                (fate < 82).then_some(answer).ok_or(ProposeError::Unknown)
            }
            Some(entry) => {
                self.delayed.push(entry);
                match self.planted {
                    Planted::EarlyAnswer => Ok(Bytes::from_static(APPLIED)),
                    _ => Err(ProposeError::Unknown),
                }
            }
        };
        drop(call.reply.send(answer));
        Ok(())
    }

    fn commit_delayed(&mut self) -> Checked {
        if self.delayed.is_empty() {
            return Ok(());
        }
        let mut entry = self
            .delayed
            .swap_remove(self.random.index(self.delayed.len()));
        if self.planted == Planted::NoOffsetCheck {
            let end = self.nodes[self.leader.0]
                .process
                .server
                .replica
                .applied()
                .unwrap()
                .end;
            let batches = Entry::decode(entry).unwrap().batches.into_iter();
            let batches = batches.filter(|(_, content)| matches!(content, Content::Metadata(_)));
            entry = Entry::encode(end, end.epoch, batches.map(|(batch, _)| batch).collect());
        }
        self.committed.push(entry);
        self.catch_up(self.leader.0, usize::MAX).map(drop)
    }

    /// Apply up to `count` committed entries. Returns the answer to the last one.
    fn catch_up(&mut self, node: usize, count: usize) -> Result<Bytes, String> {
        let mut answer = Bytes::new();
        for index in (self.nodes[node].applied..self.committed.len()).take(count) {
            let (entry, machine) = (
                &self.committed[index],
                &mut self.nodes[node].process.machine,
            );
            answer = (machine.apply(index as u64, entry.clone())).map_err(|it| it.to_string())?;
            self.nodes[node].applied = index + 1;
            if index == self.counted {
                self.counted += 1;
                match answer.is_empty() {
                    true => self.skipped += 1,
                    false => self.count(entry.clone())?,
                }
            }
        }
        Ok(answer)
    }

    fn count(&self, entry: Bytes) -> Checked {
        let mut counter = self.counter.lock().unwrap();
        for (_, content) in Entry::decode(entry).unwrap().batches {
            let Content::Metadata(records) = content else {
                continue;
            };
            for record in records {
                if let MetadataRecord::ProducerIds(record) = record {
                    *counter += 1;
                    require(
                        record.next_producer_id.0 == *counter,
                        "a decision on another state",
                    )?;
                }
            }
        }
        Ok(())
    }

    /// Only the new leader knows of the election.
    fn elect(&mut self, node: usize) -> Checked {
        self.leader = (node, LeadershipToken(self.leader.1.0 + 1));
        self.catch_up(node, usize::MAX)?;
        self.tell(node);
        Ok(())
    }

    fn tell(&mut self, node: usize) {
        let (leader, leadership_token) = self.leader;
        let voters = (0..)
            .zip(&self.nodes)
            .map(|(id, it)| member(id, it.variant));
        self.nodes[node].process.state.send_replace(State {
            phase: Phase::Voter,
            problem: None,
            leader: Some(BrokerId(leader as i32)),
            leadership_token: (node == leader).then_some(leadership_token),
            voters: voters.collect(),
        });
    }

    /// Sometimes Raft never gets to record it.
    fn snapshot(&mut self, node: usize) {
        let node = &mut self.nodes[node];
        let name = node.process.machine.begin_snapshot().unwrap()().unwrap();
        if self.random.chance(75) {
            node.process.machine.release_before(&name).unwrap();
            node.snapshot = (name, node.applied);
        }
    }

    fn install(&mut self, node: usize) {
        let (name, applied) = self.nodes[self.leader.0].snapshot.clone();
        if applied > self.nodes[node].applied {
            let file = self.nodes[self.leader.0]
                .process
                .machine
                .open_snapshot(&name);
            let node = &mut self.nodes[node];
            let machine = &mut node.process.machine;
            machine.store_snapshot(&name, &*file.unwrap()).unwrap();
            if self.random.chance(75) {
                machine.load_snapshot(&name).unwrap();
                machine.release_before(&name).unwrap();
                (node.applied, node.snapshot) = (applied, (name, applied));
            }
        }
    }

    fn cut_power(&mut self, index: usize) -> Checked {
        let node = &mut self.nodes[index];
        let fs = (node.process.fs).crash(self.random.bits(), self.random.one_of(&[0, 50, 100]));
        node.process = Process::start(index, fs, self.calls.0.clone());
        let loaded = node.process.machine.load_snapshot(&node.snapshot.0);
        loaded.map_err(|error| error.to_string())?;
        (node.applied, node.last_epoch) = (node.snapshot.1, LeaderEpoch(0));
        match index == self.leader.0 {
            true => self.elect((index + 1) % NODES),
            false => Ok(()),
        }
    }

    fn check(&mut self) -> Checked {
        if let Some(fault) = self.answers.lock().unwrap().fault.take() {
            return Err(fault);
        }
        for node in &mut self.nodes {
            let known = node.process.server.leadership().borrow().clone();
            require(known.epoch >= node.last_epoch, "an epoch that falls")?;
            node.last_epoch = known.epoch;
            if let Some(leader) = known.leader {
                let first = *self.leaders.entry(known.epoch).or_insert(leader);
                require(first == leader, "two leaders in an epoch")?;
            }
            let applied = node.process.server.replica.applied().unwrap();
            let (end, records) = (applied.end.offset, applied.image.to_records());
            let first = self.images.entry(end).or_insert_with(|| records.clone());
            require(*first == records, "two images at one offset")?;
            if applied.log.start_offset() < end {
                let last = applied
                    .log
                    .read(end.plus(-1), end, 1)
                    .map_err(|it| it.to_string())?;
                require(!last.is_empty(), "a log that lacks a record")?;
                let first = self.batches.entry(end).or_insert_with(|| last.clone());
                require(*first == last, "two batches at one offset")?;
            }
        }
        Ok(())
    }

    /// Without further faults, a client gets an answer and all voters agree.
    async fn settle(&mut self) -> Checked {
        self.elect(self.leader.0)?;
        let before = self.answers.lock().unwrap().count;
        for _ in 0..40 {
            (0..NODES).for_each(|node| self.tell(node));
            self.ask(self.leader.0);
            tokio::time::sleep(Duration::from_millis(60)).await;
            self.serve()?;
            (0..NODES).try_for_each(|node| self.catch_up(node, usize::MAX).map(drop))?;
            self.check()?;
        }
        let end = |node: &Node| node.process.server.replica.applied().unwrap().end;
        let ends = self.nodes.iter().map(end);
        require(
            ends.clone().all(|it| Some(it) == ends.clone().next()),
            "voters that disagree",
        )?;
        require(
            self.answers.lock().unwrap().count > before,
            "no answer in the end",
        )
    }
}

async fn run(seed: u64, planted: Planted) -> Result<Simulation, String> {
    let mut simulation = Simulation::new(seed, planted);
    for _ in 0..STEPS {
        simulation.step().await?;
    }
    simulation.settle().await.map(|()| simulation)
}

#[tokio::test(start_paused = true)]
async fn the_invariants_hold() {
    let (mut answers, mut epochs, mut skipped) = (0, 0, 0);
    for seed in seeds(20) {
        let ran = run(seed, Planted::Nothing).await;
        let simulation = ran.unwrap_or_else(|fault| panic!("seed {seed}: {fault}"));
        answers += simulation.answers.lock().unwrap().count;
        epochs += simulation.leaders.len();
        skipped += simulation.skipped;
    }
    let reached = (answers, epochs, skipped);
    assert!(
        !is_default_run() || answers > 500 && epochs > 200 && skipped > 20,
        "{reached:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn planted_faults_are_found() {
    for (planted, expected) in [
        (Planted::NoOffsetCheck, "a decision on another state"),
        (Planted::EarlyAnswer, "an answer that is not committed"),
        (Planted::NoConfirmation, "an answer that is out of date"),
    ] {
        let mut is_found = false;
        for seed in 0..300 {
            is_found = run(seed, planted)
                .await
                .is_err_and(|fault| fault == expected);
            if is_found {
                break;
            }
        }
        assert!(is_found, "{planted:?}");
    }
}
