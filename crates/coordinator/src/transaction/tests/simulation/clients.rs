//! The simulated producers, which follow the protocol as Apache Kafka's does.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::ResponseError as Error;
use ottla_protocol::ids::{ProducerEpoch, ProducerId};

use super::network::Event;
use super::{CALM_MS, OFFSETS, Outcome, Simulation, Transaction, name, value};
use crate::transaction::message::Producer;
use crate::transaction::verification::AddPartition;

/// Time after which a client sends a request again. The coordinator holds back some responses for a second.
const REQUEST_TIMEOUT_MS: u64 = 1_500;

type IdAndEpoch = (ProducerId, ProducerEpoch);

/// A batch with one record, or an offset.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) sequence: i32,
    pub(super) value: String,
}

#[derive(Clone, Debug)]
pub(super) enum Request {
    Initialize(Option<IdAndEpoch>),
    Add(Vec<usize>),
    /// One request for each write, all sent to the partition without waiting for a response.
    Write(usize, Vec<Write>),
    End(bool),
}

impl Request {
    /// Where it goes; `None` for the coordinator.
    pub(super) fn partition(&self) -> Option<usize> {
        match self {
            Self::Write(partition, _) => Some(*partition),
            _ => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) enum Response {
    Coordinator(Result<Option<IdAndEpoch>, Error>),
    Written(Vec<Result<(), Error>>),
}

/// A request with its sender.
#[derive(Clone, Debug)]
pub(super) struct Call {
    client: usize,
    number: u64,
    transaction: usize,
    pub(super) producer: Producer,
    pub(super) add: AddPartition,
    pub(super) request: Request,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Phase {
    Initializing(Option<IdAndEpoch>),
    Idle,
    Writing,
    Ending(bool),
    Exited,
}

#[derive(Debug)]
pub(super) struct Client {
    id: usize,
    producer: Producer,
    /// Tells the transaction version.
    add: AddPartition,
    phase: Phase,
    /// The number of the request whose response it waits for, by [`Request::partition`].
    awaited: BTreeMap<Option<usize>, u64>,
    /// Number of its last transaction.
    transaction: usize,
    added: BTreeSet<usize>,
    unacknowledged: BTreeMap<usize, Vec<Write>>,
    next_sequences: BTreeMap<usize, i32>,
    /// Writes were given up, so that it needs a new epoch (KIP-360).
    has_unknown_sequences: bool,
    /// Epoch of the coordinator when it began to ask for that.
    coordinator_epoch: i32,
    /// The coordinator has handled an InitProducerId of another client since the first of this one.
    is_contested: bool,
    /// And that client has got its epoch.
    is_replaced: bool,
}

impl Simulation {
    pub(super) fn has_client(&self, id: usize) -> bool {
        (self.clients.iter()).any(|client| client.id == id && client.phase != Phase::Exited)
    }

    /// Start a producer. Applications move on to version 2, but not back.
    pub(super) fn add_client(&mut self, id: usize) {
        let is_v2 = |client: &Client| client.id == id && client.add == AddPartition::Implicit;
        let is_v2 = self.clients.iter().any(is_v2) || self.level >= 2 && self.random.chance(60);
        self.clients.push(Client {
            id,
            producer: Producer {
                transactional_id: name(id).into(),
                id: ProducerId::NONE,
                epoch: ProducerEpoch::NONE,
            },
            add: match is_v2 {
                true => AddPartition::Implicit,
                false => AddPartition::Explicit,
            },
            phase: Phase::Initializing(None),
            awaited: BTreeMap::new(),
            transaction: 0,
            added: BTreeSet::new(),
            unacknowledged: BTreeMap::new(),
            next_sequences: BTreeMap::new(),
            has_unknown_sequences: false,
            coordinator_epoch: 0,
            is_contested: false,
            is_replaced: false,
        });
        self.wake_soon(self.clients.len() - 1);
    }

    fn wake_soon(&mut self, at: usize) {
        let pause = 1 + self.random.below(100);
        self.schedule(pause, Event::Wake(at));
    }

    /// Let a client send what it has to send.
    pub(super) fn act(&mut self, at: usize) {
        let client = &self.clients[at];
        assert!(self.now() < self.calm_from + CALM_MS, "stuck: {client:?}");
        match client.phase {
            Phase::Initializing(expected) => self.send(at, Request::Initialize(expected)),
            Phase::Idle if !self.is_calm() => self.begin_transaction(at),
            Phase::Writing => self.send_writes(at),
            Phase::Ending(committed) => self.send(at, Request::End(committed)),
            Phase::Idle | Phase::Exited => {}
        }
    }

    fn begin_transaction(&mut self, at: usize) {
        let (client, number) = (&mut self.clients[at], self.transactions.len());
        self.transactions.push(Transaction {
            written: Vec::new(),
            outcome: Outcome::Open,
            is_of_zombie: client.is_replaced,
            leader_changes: self.leaders.changes,
        });
        (client.phase, client.transaction) = (Phase::Writing, number);
        if client.add == AddPartition::Implicit && self.random.chance(15) {
            // Before anything is sent.
            return self.abort(at);
        }
        let with_offset = self.random.chance(50);
        for write in usize::from(!with_offset)..2 + self.random.index(4) {
            let partition = match write {
                0 => OFFSETS,
                _ => self.random.index(OFFSETS),
            };
            let next = client.next_sequences.entry(partition).or_default();
            let (sequence, value) = (*next, value(number, write));
            *next += 1;
            let writes = client.unacknowledged.entry(partition).or_default();
            writes.push(Write { sequence, value });
        }
        self.send_writes(at);
    }

    fn send_writes(&mut self, at: usize) {
        let client = &mut self.clients[at];
        if client.unacknowledged.is_empty() {
            let commits = self.random.chance(75);
            if commits {
                self.transactions[client.transaction].outcome = Outcome::Undecided;
            }
            client.phase = Phase::Ending(commits);
            return self.act(at);
        }
        let partitions = client.unacknowledged.keys().copied();
        let missing: Vec<_> = partitions
            .filter(|one| !client.added.contains(one))
            .collect();
        if client.add == AddPartition::Explicit && !missing.is_empty() {
            return self.send(at, Request::Add(missing));
        }
        for (partition, writes) in client.unacknowledged.clone() {
            self.send(at, Request::Write(partition, writes));
        }
    }

    /// Send a request, unless the client waits for a response from there.
    fn send(&mut self, at: usize, request: Request) {
        let (client, number) = (&mut self.clients[at], self.network.number());
        if *client.awaited.entry(request.partition()).or_insert(number) != number {
            return;
        }
        let call = Call {
            client: at,
            number,
            transaction: client.transaction,
            producer: client.producer.clone(),
            add: client.add,
            request,
        };
        self.post(Event::Request(call.clone()));
        self.schedule(REQUEST_TIMEOUT_MS, Event::NoResponse(call));
    }

    fn is_awaited(&self, call: &Call) -> bool {
        let awaited = &self.clients[call.client].awaited;
        awaited.get(&call.request.partition()) == Some(&call.number)
    }

    /// Whether a request is late, and no broker could know it.
    pub(super) fn is_indistinguishable(&mut self, call: &Call) -> bool {
        let (client, is_v1) = (
            &self.clients[call.client],
            call.add == AddPartition::Explicit,
        );
        match call.request {
            Request::Initialize(_) => !self.is_awaited(call) || !self.network.is_first(call.number),
            Request::Add(_) | Request::End(_) => is_v1 && !self.is_awaited(call),
            Request::Write(OFFSETS, _) => {
                is_v1 && (client.transaction, client.phase) != (call.transaction, Phase::Writing)
            }
            Request::Write(..) => false,
        }
    }

    /// Note whom a request may fence that the coordinator is about to handle. As in Apache Kafka, the InitProducerId of a
    /// producer that was replaced still aborts the open transaction of its successor.
    pub(super) fn note_fencing(&mut self, call: &Call) {
        let Request::Initialize(expected) = call.request else {
            return;
        };
        let sender = &mut self.clients[call.client];
        if expected.is_none() {
            sender.is_contested = false;
        } else if !sender.is_contested {
            return;
        }
        self.rivals(call.client)
            .for_each(|rival| rival.is_contested = true);
    }

    /// The other clients with the same transactional id.
    fn rivals(&mut self, of: usize) -> impl Iterator<Item = &mut Client> {
        let (id, clients) = (self.clients[of].id, self.clients.iter_mut().enumerate());
        clients.filter_map(move |(at, client)| (at != of && client.id == id).then_some(client))
    }

    pub(super) fn handle_no_response(&mut self, call: &Call) {
        if !self.is_awaited(call) {
            return;
        }
        let partition = call.request.partition();
        self.clients[call.client].awaited.remove(&partition);
        if partition.is_some() && self.happens(20) {
            return self.abort(call.client);
        }
        self.wake_soon(call.client);
    }

    pub(super) fn handle_response(&mut self, call: &Call, response: Response) {
        if !self.is_awaited(call) {
            return;
        }
        (self.clients[call.client].awaited).remove(&call.request.partition());
        self.wake_soon(call.client);
        match response {
            Response::Written(results) => self.handle_written(call, &results),
            Response::Coordinator(Ok(next)) => self.handle_success(call, next),
            Response::Coordinator(Err(error)) => {
                if !self.retries(call, error) {
                    self.clients[call.client].phase = Phase::Exited;
                }
            }
        }
    }

    fn handle_written(&mut self, call: &Call, results: &[Result<(), Error>]) {
        let partition = call.request.partition().unwrap();
        let client = &mut self.clients[call.client];
        let mut writes = client.unacknowledged.remove(&partition).unwrap();
        // Whatever the answers after the first error are, those batches are sent again.
        let acknowledged = results.iter().take_while(|result| result.is_ok()).count();
        let written = writes
            .drain(..acknowledged)
            .map(|write| (partition, write.value));
        self.transactions[call.transaction].written.extend(written);
        if let Some(Err(error)) = results.get(acknowledged) {
            client.unacknowledged.insert(partition, writes);
            if !self.retries(call, *error) {
                self.abort(call.client);
            }
        }
    }

    fn handle_success(&mut self, call: &Call, next: Option<IdAndEpoch>) {
        let client = &mut self.clients[call.client];
        let has_new_epoch = match &call.request {
            Request::Add(partitions) => return client.added.extend(partitions),
            Request::End(committed) => {
                self.transactions[call.transaction].outcome = match committed {
                    true => Outcome::Committed,
                    false => Outcome::Aborted,
                };
                client.add == AddPartition::Implicit
            }
            _ => true,
        };
        client.added.clear();
        client.phase = Phase::Idle;
        if has_new_epoch {
            (client.producer.id, client.producer.epoch) = next.unwrap();
            client.next_sequences.clear();
            client.has_unknown_sequences = false;
        } else if client.has_unknown_sequences {
            client.phase = Phase::Initializing(Some((client.producer.id, client.producer.epoch)));
            client.coordinator_epoch = self.coordinator.epoch;
        }
        if matches!(call.request, Request::Initialize(None)) && !client.is_contested {
            for rival in self.rivals(call.client) {
                rival.is_replaced |= rival.phase != Phase::Initializing(None);
            }
        }
    }

    /// Whether the client tries again after an error. Any other one fails its transaction or the client itself.
    fn retries(&self, call: &Call, error: Error) -> bool {
        let is_produce = call.request.partition().is_some_and(|to| to != OFFSETS);
        let is_retriable = match error {
            Error::NotLeaderOrFollower => call.request.partition().is_some(),
            Error::NotEnoughReplicas => is_produce,
            Error::ConcurrentTransactions => !is_produce || call.add == AddPartition::Implicit,
            Error::NotCoordinator
            | Error::CoordinatorNotAvailable
            | Error::CoordinatorLoadInProgress => !is_produce,
            _ => false,
        };
        assert!(
            is_retriable || self.has_excuse(call, error),
            "{error} for {call:?}, with {:?}",
            self.world.shard.get(&call.producer.transactional_id)
        );
        is_retriable
    }

    /// Whether the protocol allows this error for a client that has followed it.
    fn has_excuse(&self, call: &Call, error: Error) -> bool {
        let (client, producer) = (&self.clients[call.client], &call.producer);
        if client.is_contested || self.timed_out.contains(&(producer.id, producer.epoch)) {
            return true;
        }
        match (&call.request, error) {
            // The log lacks the last epoch of a producer, so a new coordinator cannot recognize a retry.
            (Request::Initialize(Some(_)), Error::ProducerFenced) => {
                client.coordinator_epoch != self.coordinator.epoch
            }
            // A new leader has seen the second batch of a producer that it does not know, but not the first.
            (Request::Write(..), Error::OutOfOrderSequenceNumber) => {
                call.add == AddPartition::Explicit
                    && self.transactions[call.transaction].leader_changes != self.leaders.changes
            }
            _ => false,
        }
    }

    /// Give up the writes that are under way, and abort the transaction.
    fn abort(&mut self, at: usize) {
        let client = &mut self.clients[at];
        client.awaited.clear();
        client.unacknowledged.clear();
        client.has_unknown_sequences = true;
        client.phase = Phase::Ending(false);
        self.act(at);
    }
}
