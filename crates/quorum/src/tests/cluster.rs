//! A simulated cluster: voters on simulated disks and a simulated network.
//!
//! Each process has a runtime with a paused clock, and they take turns for one step. So a process is killed by dropping
//! its runtime, and paused by leaving it out. The seed decides the faults, but not the election timeouts of
//! openraft or the order of tasks, so two runs with one seed can differ. A run prints its faults for that reason.

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::{Buf, Bytes};
use futures_util::future::BoxFuture;
use ottla_protocol::ids::BrokerId;
use ottla_protocol::testing::Random;
use ottla_storage::Fs;
use ottla_storage::fs::OpenMode;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::fs::fault::{Fault, FaultFs};
use ottla_storage::lock::lock;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;

use super::ledger::{History, Invariant, Ledger, Promise, Signs};
use super::{DIR, peer};
use crate::message::{Message, Request, Response};
use crate::store::Store;
use crate::{
    CallError, ConnectError, Contact, Elections, Lane, LeadershipToken, Peer, Phase, Problem,
    ProposeError, Quorum, Settings, StartError, State, Status, Transport,
};

pub(super) const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
const STEP: Duration = Duration::from_millis(20);
/// Number of bytes at the start of an entry that hold the leadership token and the node of its proposer.
const PROPOSER_LEN: usize = 12;

pub(super) fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

type Reply = oneshot::Sender<Result<Bytes, CallError>>;

enum Packet {
    Request(i32, String, Bytes, Reply),
    Response(i32, i32, Bytes, Reply),
    Connect(i32, String, oneshot::Sender<Result<(), ConnectError>>),
}

/// The network as one process uses it.
struct Port {
    node: i32,
    signs: Arc<Signs>,
    sent: Arc<Mutex<Vec<Packet>>>,
}

impl Transport for Port {
    fn call<'a>(
        &'a self,
        address: &'a str,
        _: Lane,
        request: Bytes,
    ) -> BoxFuture<'a, Result<Bytes, CallError>> {
        let (reply, response) = oneshot::channel();
        if !self.signs.is_dead() {
            let packet = Packet::Request(self.node, address.to_owned(), request, reply);
            lock(&self.sent).push(packet);
        }
        Box::pin(async move {
            match response.await {
                Ok(response) => response,
                // Nobody tells the sender of a loss.
                Err(_) => std::future::pending().await,
            }
        })
    }

    fn try_connection<'a>(&'a self, address: &'a str) -> BoxFuture<'a, Result<(), ConnectError>> {
        let (reply, result) = oneshot::channel();
        lock(&self.sent).push(Packet::Connect(self.node, address.to_owned(), reply));
        Box::pin(async move {
            match result.await {
                Ok(result) => result,
                Err(_) => std::future::pending().await,
            }
        })
    }
}

/// A machine.
pub(super) struct Node {
    pub(super) fs: CrashFs,
    pub(super) settings: Settings,
    process: Option<Process>,
    /// The power fails before this number of further changes of the disk, also during a start.
    pub(super) power_fails_in: Arc<AtomicU64>,
}

struct Process {
    quorum: Arc<dyn Quorum>,
    runtime: Runtime,
    signs: Arc<Signs>,
    faults: FaultFs,
    /// The disk after the power has failed.
    remains: Arc<Mutex<Option<CrashFs>>>,
    paused_since: Option<Duration>,
}

pub(super) struct Cluster {
    pub(super) random: Random,
    pub(super) now: Duration,
    pub(super) nodes: BTreeMap<i32, Node>,
    /// Nothing gets from the first of two nodes to the second.
    pub(super) cut: BTreeSet<(i32, i32)>,
    /// The requests of the first of two nodes do not get to the second, but its responses do.
    pub(super) firewalled: BTreeSet<(i32, i32)>,
    /// Nodes that accept no new connections, while the old ones work.
    pub(super) expired: BTreeSet<i32>,
    /// For the nodes that are started from now on.
    pub(super) elections: Elections,
    /// Addresses of controllers of Apache Kafka.
    pub(super) foreign: BTreeSet<String>,
    pub(super) loss_percent: u64,
    pub(super) max_delay: Duration,
    /// The chance of a call in each step, on each node with a leadership token.
    pub(super) load_percent: u64,
    /// A planted fault: proposals count as acknowledged as soon as they are made.
    pub(super) answers_early: bool,
    /// The test looks at [`Self::broken`] itself. Otherwise it fails at its end if an invariant is broken.
    pub(super) may_break_invariants: bool,
    history: Arc<Mutex<History>>,
    sent: Arc<Mutex<Vec<Packet>>>,
    in_flight: Vec<(Duration, Packet)>,
    proposals: u64,
}

impl Cluster {
    /// Machines 1 to `count` with the same list, none of which runs.
    pub(super) fn new(seed: u64, count: i32) -> Self {
        let mut cluster = Self {
            random: Random(seed),
            now: Duration::ZERO,
            nodes: BTreeMap::new(),
            cut: BTreeSet::new(),
            firewalled: BTreeSet::new(),
            expired: BTreeSet::new(),
            elections: Elections::OnEvidence,
            foreign: BTreeSet::new(),
            loss_percent: 0,
            max_delay: Duration::ZERO,
            load_percent: 0,
            answers_early: false,
            may_break_invariants: false,
            history: Arc::default(),
            sent: Arc::default(),
            in_flight: Vec::new(),
            proposals: 0,
        };
        (1..=count).for_each(|node| cluster.add_machine(node, 1..=count));
        cluster
    }

    /// A cluster of `count` voters that has committed an entry.
    pub(super) fn formed(seed: u64, count: i32) -> Self {
        let mut cluster = Self::new(seed, count);
        (1..=count).for_each(|node| cluster.start(node));
        cluster.settle(1..=count);
        cluster
    }

    pub(super) fn add_machine(&mut self, node: i32, listed: impl IntoIterator<Item = i32>) {
        let settings = Settings {
            node_id: BrokerId(node),
            contact: Contact {
                address: peer(node).address,
                details: format!("details of {node}").into(),
            },
            voters: listed.into_iter().map(peer).collect(),
            dir: DIR.into(),
            fetch_timeout: FETCH_TIMEOUT,
            snapshot_bytes: 2000,
        };
        let machine = Node {
            fs: CrashFs::default(),
            settings,
            process: None,
            power_fails_in: Arc::new(AtomicU64::new(u64::MAX)),
        };
        self.nodes.insert(node, machine);
    }

    pub(super) fn node(&mut self, node: i32) -> &mut Node {
        self.nodes.get_mut(&node).unwrap()
    }

    fn process(&self, node: i32) -> &Process {
        self.nodes[&node].process.as_ref().unwrap()
    }

    pub(super) fn history(&self) -> MutexGuard<'_, History> {
        lock(&self.history)
    }

    pub(super) fn note(&self, text: impl std::fmt::Display) {
        println!("{:>6} ms: {text}", self.now.as_millis());
    }

    pub(super) fn start(&mut self, node: i32) {
        let result = self.try_start(node);
        let text = || format!("node {node} does not start: {result:?}");
        (self.history()).check(Invariant::NoFailure, result.is_ok(), text);
    }

    pub(super) fn try_start(&mut self, node: i32) -> Result<(), StartError> {
        self.note(format_args!("start {node}"));
        self.check_promises(node);
        let (signs, remains) = (Arc::<Signs>::default(), Arc::<Mutex<_>>::default());
        let (seed, percent) = (self.random.bits(), self.random.one_of(&[0, 50, 100]));
        let machine = &self.nodes[&node];
        let countdown = Arc::clone(&machine.power_fails_in);
        let (dying, image) = (Arc::clone(&signs), Arc::clone(&remains));
        machine.fs.observe(Box::new(move |fs| {
            if !dying.is_dead() && countdown.fetch_sub(1, Ordering::SeqCst) == 0 {
                dying.is_dead.store(true, Ordering::SeqCst);
                *lock(&image) = Some(fs.crash(seed, percent));
            }
        }));
        let full = Fault::TornWrite(ErrorKind::StorageFull);
        let faults = FaultFs::new(Arc::new(machine.fs.clone()), full);
        let fs: Arc<dyn Fs> = Arc::new(faults.clone());
        let ledger = Ledger::boxed(Arc::clone(&fs), Path::new(DIR), &self.history, &signs);
        let port = Arc::new(Port {
            node,
            signs: Arc::clone(&signs),
            sent: Arc::clone(&self.sent),
        });
        let mut builder = Builder::new_current_thread();
        let runtime = builder.enable_time().start_paused(true).build().unwrap();
        let (settings, handle) = (machine.settings.clone(), runtime.handle());
        let quorum = crate::start(settings, self.elections, fs, ledger, port, handle)?;
        self.node(node).process = Some(Process {
            quorum,
            runtime,
            signs,
            faults,
            remains,
            paused_since: None,
        });
        Ok(())
    }

    /// The files of a member have all that it has ever acknowledged.
    fn check_promises(&self, node: i32) {
        let fs = Arc::new(self.nodes[&node].fs.clone());
        let Ok(Some(store)) = Store::read(fs, Path::new(DIR), OpenMode::Read) else {
            return;
        };
        let mut history = self.history();
        let Some(promise) = history.promises.get(&store.identity().id).copied() else {
            return;
        };
        let (vote, last) = (store.vote(), store.last_id());
        let text = || format!("node {node} has {vote:?} and {last:?} after {promise:?}");
        history.check(Invariant::VotesAreKept, vote >= Some(promise.vote), text);
        let is_kept = vote != Some(promise.vote) || last >= promise.entry;
        history.check(Invariant::EntriesAreKept, is_kept, text);
    }

    /// End a process. What it has not synced can still be lost later.
    pub(super) fn kill(&mut self, node: i32) {
        self.note(format_args!("kill {node}"));
        let machine = self.node(node);
        let mut remains = None;
        if let Some(process) = machine.process.take() {
            drop(process.runtime);
            remains = lock(&process.remains).take();
        }
        machine.fs = remains.unwrap_or_else(|| machine.fs.kill());
    }

    pub(super) fn cut_power(&mut self, node: i32) {
        self.kill(node);
        let (seed, percent) = (self.random.bits(), self.random.one_of(&[0, 50]));
        self.node(node).fs = self.nodes[&node].fs.crash(seed, percent);
    }

    /// Kill a node, and give it an empty disk. Returns the old one.
    pub(super) fn wipe(&mut self, node: i32) -> CrashFs {
        self.kill(node);
        self.note(format_args!("wipe {node}"));
        std::mem::take(&mut self.node(node).fs)
    }

    pub(super) fn pause(&mut self, node: i32) {
        self.note(format_args!("pause {node}"));
        let now = self.now;
        if let Some(process) = &mut self.node(node).process {
            process.paused_since.get_or_insert(now);
        }
    }

    pub(super) fn resume(&mut self, node: i32) {
        let now = self.now;
        if let Some(process) = &mut self.node(node).process
            && let Some(since) = process.paused_since.take()
        {
            (process.runtime).block_on(tokio::time::advance(now - since));
            self.note(format_args!("resume {node}"));
        }
    }

    /// Let nothing get to or from a node.
    pub(super) fn isolate(&mut self, node: i32) {
        self.note(format_args!("isolate {node}"));
        let links = self.nodes.keys().flat_map(|it| [(node, *it), (*it, node)]);
        self.cut.extend(links);
    }

    pub(super) fn is_running(&self, node: i32) -> bool {
        self.nodes[&node].process.is_some()
    }

    pub(super) fn running(&self) -> Vec<i32> {
        let all = self.nodes.keys().copied();
        all.filter(|node| self.is_running(*node)).collect()
    }

    /// The disk of a process, which can be made full.
    pub(super) fn disk(&self, node: i32) -> &FaultFs {
        &self.process(node).faults
    }

    pub(super) fn state(&self, node: i32) -> State {
        self.process(node).quorum.watch().borrow().clone()
    }

    pub(super) fn status(&self, node: i32) -> Status {
        let process = self.process(node);
        let _clock = process.runtime.enter();
        process.quorum.status()
    }

    pub(super) fn duplicates(&self, node: i32) -> Vec<i32> {
        let process = self.process(node);
        let _clock = process.runtime.enter();
        Vec::from_iter(process.quorum.duplicates().iter().map(|it| it.node_id.0))
    }

    pub(super) fn applied(&self, node: i32) -> usize {
        self.process(node).signs.applied()
    }

    pub(super) fn voters(&self, node: i32) -> Vec<i32> {
        let voters = self.state(node).voters;
        voters.iter().map(|(id, _)| id.node_id.0).collect()
    }

    /// The node with the latest leadership token.
    pub(super) fn leader(&self) -> Option<i32> {
        let of_node = |node| Some((self.state(node).leadership_token?.0, node));
        let latest = self.running().into_iter().filter_map(of_node).max();
        latest.map(|(_, node)| node)
    }

    /// Some running node that is not the leader.
    pub(super) fn follower(&self) -> i32 {
        let leader = self.leader();
        let mut running = self.running().into_iter();
        running.find(|node| Some(*node) != leader).unwrap()
    }

    /// Begin a call in a process. Its result arrives while the cluster runs.
    pub(super) fn spawn<T: Send + 'static>(
        &self,
        node: i32,
        call: impl FnOnce(&dyn Quorum) -> BoxFuture<'_, T> + Send + 'static,
    ) -> Arc<Mutex<Option<T>>> {
        let process = self.process(node);
        let (quorum, result) = (Arc::clone(&process.quorum), Arc::<Mutex<_>>::default());
        let slot = Arc::clone(&result);
        let task: BoxFuture<'static, ()> = Box::pin(async move {
            let value = call(&*quorum).await;
            *lock(&slot) = Some(value);
        });
        process.runtime.spawn(task);
        result
    }

    /// Run until a call has returned.
    pub(super) fn finish<T>(&mut self, result: &Mutex<Option<T>>) -> T {
        self.wait("a call to return", |_| lock(result).is_some());
        lock(result).take().unwrap()
    }

    pub(super) fn call<T: Send + 'static>(
        &mut self,
        node: i32,
        call: impl FnOnce(&dyn Quorum) -> BoxFuture<'_, T> + Send + 'static,
    ) -> T {
        let result = self.spawn(node, call);
        self.finish(&result)
    }

    /// Give a message of Raft to a node, past the network.
    pub(super) fn send(&mut self, node: i32, message: Message) -> Response {
        let status = self.status(node);
        let request = Request::Raft(status.group.unwrap(), status.id, message).encode();
        Response::decode(self.call(node, |quorum| quorum.handle(request))).unwrap()
    }

    /// The Raft files of a node as they are now.
    pub(super) fn store(&self, node: i32) -> Store {
        let fs = Arc::new(self.nodes[&node].fs.clone());
        Store::read(fs, Path::new(DIR), OpenMode::Read)
            .unwrap()
            .unwrap()
    }

    /// Propose a new entry with `padding` more bytes, and check the answer.
    pub(super) fn propose(
        &mut self,
        node: i32,
        leadership_token: LeadershipToken,
        padding: usize,
    ) -> Arc<Mutex<Option<Result<(), ProposeError>>>> {
        self.proposals += 1;
        let (term, serial) = (
            leadership_token.0.to_be_bytes(),
            self.proposals.to_be_bytes(),
        );
        let parts = [&term[..], &node.to_be_bytes(), &serial, &vec![7; padding]];
        let entry = Bytes::from(parts.concat());
        let (history, is_early) = (Arc::clone(&self.history), self.answers_early);
        let signs = Arc::clone(&self.process(node).signs);
        self.spawn(node, move |quorum| {
            Box::pin(async move {
                let early = Bytes::copy_from_slice(&(signs.applied() as u64).to_be_bytes());
                let proposed = quorum.propose(leadership_token, entry.clone());
                let result = match is_early {
                    true => {
                        (tokio::time::timeout(Duration::ZERO, proposed).await).unwrap_or(Ok(early))
                    }
                    false => proposed.await,
                };
                let mut history = lock(&history);
                match result.clone() {
                    _ if signs.is_dead() => {}
                    Ok(mut answer) => {
                        let position = answer.get_u64() as usize;
                        let holds = history.entries.get(position) == Some(&entry);
                        let text = || format!("node {node} at {position}");
                        history.check(Invariant::NoEarlyAnswer, holds, text);
                        history.acknowledged = history.acknowledged.max(position + 1);
                    }
                    Err(ProposeError::Unknown) => history.unknown_outcomes += 1,
                    Err(_) => history.refused.push(entry),
                }
                result.map(drop)
            })
        })
    }

    /// Confirm a leadership token, and check that the node then has what is acknowledged now.
    pub(super) fn confirm(
        &self,
        node: i32,
        leadership_token: LeadershipToken,
    ) -> Arc<Mutex<Option<bool>>> {
        let (history, needed) = (Arc::clone(&self.history), self.history().acknowledged);
        let signs = Arc::clone(&self.process(node).signs);
        self.spawn(node, move |quorum| {
            Box::pin(async move {
                let is_confirmed = quorum.confirm(leadership_token).await.is_ok();
                let (mut history, found) = (lock(&history), signs.applied());
                let text = || format!("node {node} has {found} of {needed} entries");
                let holds = !is_confirmed || found >= needed;
                history.check(Invariant::NoStaleLeader, holds, text);
                history.confirmations += usize::from(is_confirmed);
                is_confirmed
            })
        })
    }

    /// Commit an entry on the leader.
    pub(super) fn commit(&mut self, padding: usize) {
        self.wait("a leader", |it| it.leader().is_some());
        let leader = self.leader().unwrap();
        let result = self.propose(
            leader,
            self.state(leader).leadership_token.unwrap(),
            padding,
        );
        assert_eq!(self.finish(&result), Ok(()));
    }

    fn step(&mut self) {
        self.now += STEP;
        for packet in std::mem::take(&mut *lock(&self.sent)) {
            let delay = self.random.below(self.max_delay.as_millis() as u64 + 1);
            // Most packets are fast even in a bad network.
            let delay = if self.random.chance(80) {
                delay / 10
            } else {
                delay
            };
            if !self.random.chance(self.loss_percent) {
                (self.in_flight).push((self.now + Duration::from_millis(delay), packet));
            }
        }
        let now = self.now;
        let due: Vec<_> = self.in_flight.extract_if(.., |it| it.0 <= now).collect();
        due.into_iter().for_each(|(_, packet)| self.deliver(packet));
        for node in self.running() {
            // A paused leader gets calls too, and meets them with the leadership token that it had.
            if self.random.chance(self.load_percent)
                && let Some(leadership_token) = self.state(node).leadership_token
            {
                match self.random.below(300) as usize {
                    padding @ 0..200 => drop(self.propose(node, leadership_token, padding)),
                    _ => drop(self.confirm(node, leadership_token)),
                }
            }
            let process = self.process(node);
            if process.paused_since.is_none() {
                (process.runtime).block_on(async { tokio::time::sleep(STEP).await });
            }
            if process.signs.is_dead() {
                self.note(format_args!("the power of {node} has failed"));
                self.kill(node);
            }
        }
    }

    fn deliver(&mut self, packet: Packet) {
        match packet {
            Packet::Response(from, to, _, _) if self.cut.contains(&(from, to)) => {}
            Packet::Response(_, _, response, reply) => drop(reply.send(Ok(response))),
            Packet::Request(_, address, _, reply) if self.foreign.contains(&address) => {
                drop(reply.send(Err(CallError::NotOttla)));
            }
            Packet::Request(from, address, request, reply) => match self.listener(&address) {
                Some(to) if self.is_blocked(from, to) => {}
                Some(to) => self.serve(from, to, request, reply),
                None => drop(reply.send(Err(CallError::Failed("refused".to_owned())))),
            },
            Packet::Connect(from, address, reply) => match self.listener(&address) {
                Some(to) if self.is_blocked(from, to) || self.cut.contains(&(to, from)) => {}
                Some(to) if self.expired.contains(&to) => {
                    drop(reply.send(Err(ConnectError::Failed("expired".to_owned()))));
                }
                Some(_) => drop(reply.send(Ok(()))),
                None => drop(reply.send(Err(ConnectError::Refused))),
            },
        }
    }

    /// The running node with this address.
    fn listener(&self, address: &str) -> Option<i32> {
        let is_there = |node: &i32| self.nodes[node].settings.contact.address == address;
        self.running().into_iter().find(is_there)
    }

    fn is_blocked(&self, from: i32, to: i32) -> bool {
        self.cut.contains(&(from, to)) || self.firewalled.contains(&(from, to))
    }

    fn serve(&self, from: i32, to: i32, request: Bytes, reply: Reply) {
        check_request(&mut self.history(), request.clone());
        let (history, sent) = (Arc::clone(&self.history), Arc::clone(&self.sent));
        let signs = Arc::clone(&self.process(to).signs);
        self.spawn(to, move |quorum| {
            Box::pin(async move {
                let response = quorum.handle(request.clone()).await;
                if !signs.is_dead() {
                    note_promise(&mut lock(&history), request, response.clone());
                    lock(&sent).push(Packet::Response(to, from, response, reply));
                }
            })
        });
    }

    pub(super) fn run(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// Run until `holds`, but at most for `limit`.
    pub(super) fn run_until(&mut self, limit: Duration, holds: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + limit;
        while !holds(self) {
            if self.now >= end {
                return false;
            }
            self.step();
        }
        true
    }

    /// Run until `holds`, and return how long that has taken.
    #[track_caller]
    pub(super) fn wait(&mut self, what: &str, holds: impl Fn(&Self) -> bool) -> Duration {
        let start = self.now;
        let has_come = self.run_until(seconds(30), holds);
        assert!(has_come, "waited in vain for {what}: {}", self.describe());
        self.now - start
    }

    /// Run until a node has a problem that `fits`, and return its text.
    #[track_caller]
    pub(super) fn wait_for_problem(&mut self, node: i32, fits: fn(&Problem) -> bool) -> String {
        let problem = |it: &Self| it.state(node).problem.filter(fits);
        self.wait("a problem", |it| problem(it).is_some());
        problem(self).unwrap().to_string()
    }

    /// Whether exactly these nodes with their current files are the voters, and all of them know that and the leader.
    pub(super) fn is_whole(&self, voters: &[i32]) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        let follows = |node: &i32| {
            let state = self.is_running(*node).then(|| self.state(*node));
            state.is_some_and(|state| {
                (state.phase, state.leader, state.problem)
                    == (Phase::Voter, Some(BrokerId(leader)), None)
            })
        };
        voters.iter().all(follows) && {
            let status = self.status(leader);
            let members = status.members.iter().map(|member| member.id);
            !status.is_changing && members.eq(voters.iter().map(|it| self.status(*it).id))
        }
    }

    /// Run until the cluster is whole, commits an entry, and all voters have all entries.
    pub(super) fn try_settle(&mut self, voters: &[i32]) -> bool {
        let (end, load_percent) = (self.now + seconds(40), self.load_percent);
        self.load_percent = 0;
        let mut has_settled = false;
        while !has_settled && self.now < end {
            if !self.run_until(end - self.now, |it| it.is_whole(voters)) {
                break;
            }
            let leader = self.leader().unwrap();
            let result = self.propose(leader, self.state(leader).leadership_token.unwrap(), 0);
            has_settled = self.run_until(seconds(3), |it| {
                let count = it.history().entries.len();
                let has_all = |node: &i32| it.is_running(*node) && it.applied(*node) == count;
                *lock(&result) == Some(Ok(())) && voters.iter().all(has_all) && it.is_whole(voters)
            });
        }
        self.load_percent = load_percent;
        has_settled
    }

    /// As [`Self::try_settle`], and no invariant is broken.
    #[track_caller]
    pub(super) fn settle(&mut self, voters: impl IntoIterator<Item = i32>) {
        let has_settled = self.try_settle(&Vec::from_iter(voters));
        assert_eq!(self.broken(), [], "{}", self.describe());
        assert!(has_settled, "not settled: {}", self.describe());
    }

    /// The invariants that are broken.
    pub(super) fn broken(&self) -> Vec<(Invariant, String)> {
        let problems = self.running().into_iter();
        let problems: Vec<_> = problems.filter_map(|it| self.state(it).problem).collect();
        let mut history = self.history();
        for problem in problems {
            let holds = !matches!(problem, Problem::Failed(_));
            history.check(Invariant::NoFailure, holds, || problem.to_string());
        }
        let proposers = (history.entries.iter()).filter_map(|entry| entry.get(..PROPOSER_LEN));
        let do_rise = proposers.is_sorted();
        history.check(Invariant::LeadershipTokensRise, do_rise, String::new);
        let is_applied = |entry: &Bytes| history.entries.contains(entry);
        let holds = !history.refused.iter().any(is_applied);
        history.check(Invariant::RefusedIsNotApplied, holds, String::new);
        history.broken.clone()
    }

    pub(super) fn describe(&self) -> String {
        let of_node = |node| format!("\n{node}: {:?}", self.status(node));
        self.running().into_iter().map(of_node).collect()
    }

    pub(super) fn set_list(&mut self, node: i32, voters: Vec<Peer>) {
        self.node(node).settings.voters = voters;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if !self.may_break_invariants && !std::thread::panicking() {
            assert_eq!(self.broken(), [], "{}", self.describe());
        }
    }
}

fn check_request(history: &mut History, request: Bytes) {
    let request = Request::decode(request);
    let holds = match &request {
        Ok(Request::Raft(_, _, Message::Append(append))) => {
            (append.leader_commit).is_none_or(|commit| commit.leader_id <= append.vote.leader_id)
        }
        other => other.is_ok(),
    };
    history.check(Invariant::ValidRequests, holds, || format!("{request:?}"));
}

/// Record what a member has acknowledged with `response`.
fn note_promise(history: &mut History, request: Bytes, response: Bytes) {
    let Request::Raft(_, member, message) = Request::decode(request).unwrap() else {
        return;
    };
    let (vote, entry) = match (message, Response::decode(response).unwrap()) {
        (Message::Vote(request), Response::Vote(it)) if it.vote_granted => (request.vote, None),
        (Message::Append(request), Response::Done) => {
            let last = request.entries.last().map(|entry| entry.log_id);
            (request.vote, last.or(request.prev_log_id))
        }
        (Message::Snapshot(piece), Response::Installed(vote)) if vote == piece.vote => {
            (vote, piece.snapshot.meta.last_log_id)
        }
        _ => return,
    };
    let new = Promise { vote, entry };
    let promise = history.promises.entry(member).or_insert(new);
    if (vote, entry) > (promise.vote, promise.entry) {
        *promise = new;
    }
}
