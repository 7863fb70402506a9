//! The events of the simulation, and the network that loses, doubles and delays those that are messages.

use std::collections::{BTreeMap, BTreeSet};

use ottla_protocol::ResponseError as Error;
use ottla_protocol::testing::Random;

use super::clients::{Call, Response};
use super::coordinator::MarkerAttempt;
use super::leaders::Verification;
use super::{Simulation, TROUBLE_MS};

#[derive(Clone, Debug)]
pub(super) enum Event {
    /// Something may go wrong.
    Trouble,
    /// A client takes its next step.
    Wake(usize),
    /// A client's request arrives at the coordinator, or at the leader of its partition.
    Request(Call),
    Response(Call, Response),
    /// The client waits no longer for the response.
    NoResponse(Call),
    /// A leader's question arrives at the coordinator.
    Verify(Verification),
    /// The answer to the question with this number arrives, or the leader waits no longer.
    Verified(u64, Result<(), Error>),
    /// The replicas have the log of the coordinator with this epoch up to `end`.
    Replicated {
        epoch: i32,
        end: usize,
    },
    /// A marker arrives at the leader of its partition.
    Marker(MarkerAttempt),
    /// The answer arrives, or the coordinator waits no longer.
    Marked(MarkerAttempt, Result<(), Error>),
    /// A partition has a leader again.
    Elect(usize),
}

pub(super) struct Network {
    /// By time and number.
    events: BTreeMap<(u64, u64), Event>,
    numbers: u64,
    /// See [`Self::is_first`].
    arrived: BTreeSet<u64>,
    /// Shares of the messages, in percent.
    lost: u64,
    doubled: u64,
    slow: u64,
}

impl Network {
    pub(super) fn new(random: &mut Random) -> Self {
        Self {
            events: BTreeMap::new(),
            numbers: 0,
            arrived: BTreeSet::new(),
            lost: random.below(6),
            doubled: random.below(25),
            slow: random.below(20),
        }
    }

    /// A number that nothing else has.
    pub(super) fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Whether this is the first copy of the request with this number.
    pub(super) fn is_first(&mut self, number: u64) -> bool {
        self.arrived.insert(number)
    }

    pub(super) fn next_due(&self) -> Option<u64> {
        self.events.keys().next().map(|(due, _)| *due)
    }

    pub(super) fn pop(&mut self, now: u64) -> Option<Event> {
        let first = self.events.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }
}

impl Simulation {
    pub(super) fn schedule(&mut self, after_ms: u64, event: Event) {
        let key = (self.now() + after_ms, self.network.number());
        self.network.events.insert(key, event);
    }

    /// Send a message.
    pub(super) fn post(&mut self, message: Event) {
        if self.happens(self.network.doubled) {
            let delay = self.any_delay();
            self.schedule(delay, message.clone());
        }
        if !self.happens(self.network.lost) {
            let delay = self.delay();
            self.schedule(delay, message);
        }
    }

    /// How long a message or the replication of a record takes.
    pub(super) fn delay(&mut self) -> u64 {
        match self.happens(self.network.slow) {
            true => self.any_delay(),
            false => 1 + self.random.below(20),
        }
    }

    /// From a moment to the whole run, with each order of magnitude about as likely as the others.
    fn any_delay(&mut self) -> u64 {
        let limit = [50, 200, 1_000, 4_000, TROUBLE_MS][self.random.index(5)];
        1 + self.random.below(limit)
    }

    /// Whether a fault happens that has this chance.
    pub(super) fn happens(&mut self, percent: u64) -> bool {
        !self.is_calm() && self.random.chance(percent)
    }
}
