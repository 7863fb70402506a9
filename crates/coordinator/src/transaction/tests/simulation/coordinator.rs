//! The broker of the transaction coordinator: what the runtime does for the shard, and the sending of markers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use ottla_protocol::ResponseError as Error;
use ottla_protocol::ids::Timestamp;

use super::super::world::{World, indexes, partitions};
use super::clients::{Call, Request, Response};
use super::leaders::Verification;
use super::network::Event;
use super::{CALM_MS, Fault, Simulation};
use crate::transaction::markers::{Marker, is_fenced};
use crate::transaction::message::{
    Markers, Producer, Task, TransactionRequest, TransactionResponse,
};
use crate::transaction::verification::AddPartition;

/// Time after which a marker is sent again.
const MARKER_TIMEOUT_MS: u64 = 2_500;

/// Identifies the end of a transaction, whichever coordinator works on it: transactional id and time of the decision.
pub(super) type Ending = (Arc<str>, Timestamp);

/// One attempt to have a marker written.
#[derive(Clone, Debug)]
pub(super) struct MarkerAttempt {
    pub(super) marker: Marker,
    pub(super) partition: usize,
    pub(super) ending: Ending,
    task: u64,
    number: u64,
}

/// Who waits for a response of the shard.
enum Asker {
    Client(Call),
    /// With the number of its question.
    Leader(u64),
}

/// What waits until the log is committed.
enum Output {
    Response(Asker, TransactionResponse),
    Markers(Markers, Ending),
    NewProducerId(Producer),
}

/// A task that writes the markers of a transaction.
struct MarkerTask {
    producer: Producer,
    /// The numbers of the attempts whose answers it waits for, one for each partition that has no marker yet.
    awaited: BTreeSet<u64>,
}

pub(super) struct Coordinator {
    pub(super) epoch: i32,
    /// Length of the log that is committed, and that is on its way to the replicas.
    committed: usize,
    sent: usize,
    /// By ticket.
    askers: BTreeMap<u64, Asker>,
    /// With the length of the log that each waits for.
    outputs: VecDeque<(usize, Output)>,
    /// Also those of former coordinators.
    tasks: BTreeMap<u64, MarkerTask>,
}

impl Coordinator {
    pub(super) fn new(world: &World) -> Self {
        Self {
            epoch: 0,
            committed: world.log.len(),
            sent: world.log.len(),
            askers: BTreeMap::new(),
            outputs: VecDeque::new(),
            tasks: BTreeMap::new(),
        }
    }
}

impl Simulation {
    pub(super) fn ask_coordinator(&mut self, call: Call) {
        self.note_fencing(&call);
        let producer = self.as_seen(&call.producer);
        let (client_version, timeout_ms) = (client_version(call.add), self.timeout_ms);
        let ticket = self.world.send(|new_id| match &call.request {
            Request::Initialize(expected) => TransactionRequest::InitProducerId {
                transactional_id: Arc::clone(&producer.transactional_id),
                timeout_ms,
                expected: *expected,
                new_id,
            },
            Request::Add(added) => TransactionRequest::AddPartitions {
                producer: producer.clone(),
                partitions: partitions(added),
                client_version,
            },
            Request::End(committed) => TransactionRequest::EndTxn {
                producer: producer.clone(),
                committed: *committed,
                client_version,
                new_id,
            },
            Request::Write(..) => unreachable!("writes are sent to partitions"),
        });
        self.coordinator.askers.insert(ticket, Asker::Client(call));
    }

    pub(super) fn verify(&mut self, asked: Verification) {
        let producer = self.as_seen(&asked.producer);
        let ticket = self.world.send(|_| {
            let (producer, partitions) = (producer.clone(), partitions(&[asked.partition]));
            match asked.add {
                AddPartition::Explicit => TransactionRequest::VerifyPartitions {
                    producer,
                    partitions,
                },
                AddPartition::Implicit => TransactionRequest::AddPartitions {
                    producer,
                    partitions,
                    client_version: client_version(asked.add),
                },
            }
        });
        (self.coordinator.askers).insert(ticket, Asker::Leader(asked.number));
    }

    /// The producer of a request as the brokers see it.
    pub(super) fn as_seen(&self, producer: &Producer) -> Producer {
        match self.world.shard.get(&producer.transactional_id) {
            Some(current) if self.fault == Fault::Unfenced => Producer {
                id: current.producer_id,
                epoch: current.producer_epoch,
                ..producer.clone()
            },
            _ => producer.clone(),
        }
    }

    /// Take the shard's responses and tasks, have its records replicated, and release what is committed.
    pub(super) fn collect_outputs(&mut self) {
        let (end, coordinator) = (self.world.log.len(), &mut self.coordinator);
        for (ticket, (response, end)) in std::mem::take(&mut self.world.responses) {
            if let Some(asker) = coordinator.askers.remove(&ticket) {
                let output = Output::Response(asker, response);
                coordinator.outputs.push_back((end, output));
            }
        }
        let mut tasks = std::mem::take(&mut self.world.tasks);
        // A shard that is loaded starts them in no particular order.
        tasks.sort_by_key(|task| match task {
            Task::WriteMarkers(Markers { producer, .. }) | Task::NewProducerId(producer) => {
                producer.id
            }
            Task::FinishCommit(commit) => commit.markers.producer.id,
        });
        for task in tasks {
            let output = match task {
                Task::WriteMarkers(markers) => {
                    let id = Arc::clone(&markers.producer.transactional_id);
                    let decided = self.world.shard.get(&id).unwrap().updated_at;
                    Output::Markers(markers, (id, decided))
                }
                Task::NewProducerId(producer) => Output::NewProducerId(producer),
                Task::FinishCommit(_) => panic!("the simulation has no restores"),
            };
            coordinator.outputs.push_back((end, output));
        }
        if coordinator.sent < end {
            coordinator.sent = end;
            let (epoch, delay) = (coordinator.epoch, self.delay());
            self.schedule(delay, Event::Replicated { epoch, end });
        }
        let committed = self.coordinator.committed;
        while let Some((_, output)) =
            (self.coordinator.outputs).pop_front_if(|(end, _)| *end <= committed)
        {
            self.release(output);
        }
    }

    pub(super) fn commit_log(&mut self, epoch: i32, end: usize) {
        if epoch == self.coordinator.epoch {
            self.coordinator.committed = self.coordinator.committed.max(end);
        }
    }

    fn release(&mut self, output: Output) {
        match output {
            Output::Response(asker, response) => self.respond(asker, response),
            Output::Markers(markers, ending) => self.start_markers(&markers, &ending),
            Output::NewProducerId(producer) => {
                let id = self.world.new_producer_id();
                (self.world).send(|_| TransactionRequest::AbortTimedOut(producer.clone(), id));
            }
        }
    }

    fn respond(&mut self, asker: Asker, response: TransactionResponse) {
        let result = match response {
            TransactionResponse::Producer(result) => result.map(Some),
            TransactionResponse::Done(result) => result.map(|()| None),
            TransactionResponse::Verified(Ok(missing)) if missing.is_empty() => Ok(None),
            TransactionResponse::Verified(Ok(_)) => Err(Error::TransactionAbortable),
            TransactionResponse::Verified(Err(error)) => Err(error),
            other => panic!("{other:?}"),
        };
        self.post(match asker {
            Asker::Client(call) => Event::Response(call, Response::Coordinator(result)),
            Asker::Leader(number) => Event::Verified(number, result.map(drop)),
        });
    }

    /// Another broker becomes the coordinator, with some of the records that were not committed.
    pub(super) fn move_coordinator(&mut self) {
        let uncommitted = self.world.log.len() - self.coordinator.committed;
        let end = self.coordinator.committed + self.random.index(uncommitted + 1);
        self.world.fail_over(end);
        self.coordinator.epoch += 1;
        self.coordinator.sent = self.coordinator.committed;
        let mut askers: Vec<_> = std::mem::take(&mut self.coordinator.askers)
            .into_values()
            .collect();
        for (_, output) in std::mem::take(&mut self.coordinator.outputs) {
            if let Output::Response(asker, _) = output {
                askers.push(asker);
            }
        }
        for asker in askers {
            self.respond(asker, TransactionResponse::Done(Err(Error::NotCoordinator)));
        }
        // Otherwise the old one has not noticed yet.
        if self.random.chance(50) {
            self.coordinator.tasks.clear();
        }
    }

    fn start_markers(&mut self, markers: &Markers, ending: &Ending) {
        let task = self.network.number();
        let running = MarkerTask {
            producer: markers.producer.clone(),
            awaited: BTreeSet::new(),
        };
        self.coordinator.tasks.insert(task, running);
        for partition in indexes(&markers.partitions) {
            self.send_marker(MarkerAttempt {
                marker: Marker::from_markers(markers, self.coordinator.epoch),
                partition,
                ending: ending.clone(),
                task,
                number: 0,
            });
        }
    }

    fn send_marker(&mut self, mut attempt: MarkerAttempt) {
        assert!(
            self.now() < self.calm_from + CALM_MS || attempt.number == 0,
            "{attempt:?} for ever"
        );
        attempt.number = self.network.number();
        let task = self.coordinator.tasks.get_mut(&attempt.task).unwrap();
        task.awaited.insert(attempt.number);
        self.post(Event::Marker(attempt.clone()));
        let unanswered = Event::Marked(attempt, Err(Error::NetworkException));
        self.schedule(MARKER_TIMEOUT_MS, unanswered);
    }

    pub(super) fn handle_marked(&mut self, attempt: &MarkerAttempt, result: Result<(), Error>) {
        let is_current = attempt.marker.content.coordinator_epoch == self.coordinator.epoch;
        let Some(task) = self.coordinator.tasks.get_mut(&attempt.task) else {
            return;
        };
        if !task.awaited.remove(&attempt.number) {
            return;
        }
        match result {
            Ok(()) if !task.awaited.is_empty() => {}
            Ok(()) => {
                let producer = task.producer.clone();
                self.coordinator.tasks.remove(&attempt.task);
                if is_current {
                    (self.world).send(|_| TransactionRequest::MarkersWritten(producer.clone()));
                }
            }
            Err(error) if is_fenced(error) => {
                assert!(!is_current, "{error} for {attempt:?}");
                self.coordinator.tasks.remove(&attempt.task);
            }
            Err(_) => self.send_marker(attempt.clone()),
        }
    }
}

fn client_version(add: AddPartition) -> i16 {
    match add {
        AddPartition::Explicit => 0,
        AddPartition::Implicit => 2,
    }
}
