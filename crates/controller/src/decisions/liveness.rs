//! What a voter knows of the processes of Ottla's brokers, apart from their heartbeats.
//!
//! Each such process keeps a connection to every voter, and sends a sign of life on it four times a second
//! (`cluster/liveness.rs`). Neither side touches a disk or waits for the controller to do that. So a voter that becomes the
//! active controller knows at once which brokers have gone, and a slow disk is not mistaken for a failure.
//!
//! A broker says in its registration that it does this, by features that no cluster ever enables.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::time::Duration;

use ottla_metadata::features::{LIVENESS_INTERVAL, SILENCE_LIMIT};
use ottla_metadata::image::BrokerRegistration;
use ottla_protocol::declared::ottla_presence::{OttlaPresenceRequest, OttlaReplicaLog};
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};
use uuid::Uuid;

/// A process whose connections have closed is gone, unless it opens another one within this time.
const RECONNECT_LIMIT: Duration = Duration::from_millis(500);
/// A voter that has just become active, or was paused itself, listens for this long before it judges a silence.
const LISTENING_TIME: Duration = Duration::from_secs(1);
/// Processes that are not registered are forgotten after this silence.
const MEMORY: Duration = Duration::from_secs(60);
/// Maximum number of processes. A cluster has far fewer brokers.
const MAX_PROCESSES: usize = 20_000;

/// The processes that have sent signs of life, by broker id and incarnation id.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    processes: HashMap<(BrokerId, Uuid), Process>,
    /// Since when this voter is active and has run without a pause.
    listening_since: Duration,
    looked_at: Duration,
}

/// One process of a broker.
#[derive(Debug, Default)]
pub(super) struct Process {
    /// The remote addresses of its open connections.
    connections: Vec<SocketAddr>,
    pub(super) heard_at: Duration,
    /// When its last connection has closed, unless it has opened another one since.
    pub(super) closed_at: Option<Duration>,
    pub(super) logs: HashMap<(TopicId, PartitionIndex), Report>,
}

/// The log of a replica, as its broker has reported it.
#[derive(Clone, Debug)]
pub(super) struct Report {
    pub(super) log: OttlaReplicaLog,
    /// When the first report of this leader epoch has arrived.
    pub(super) since: Duration,
}

/// Evidence that a process has failed, with the time from which it cannot have worked any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Absence {
    Closed(Duration),
    Silent(Duration),
}

impl Process {
    /// Whether it is connected, and was heard lately.
    pub(super) fn is_running(&self, now: Duration) -> bool {
        self.closed_at.is_none() && now < self.heard_at + SILENCE_LIMIT
    }
}

impl Liveness {
    /// A sign of life has arrived on the connection from `peer`.
    pub(super) fn heard(&mut self, request: OttlaPresenceRequest, peer: SocketAddr, now: Duration) {
        let key = (request.broker_id, request.incarnation_id);
        if !self.processes.contains_key(&key) {
            // The next process of the same broker makes the earlier ones uninteresting, once it is registered.
            let is_old = |id: BrokerId, it: &Process| id == key.0 && it.heard_at + MEMORY < now;
            let newest = self.processes.iter().filter(|((id, _), _)| *id == key.0);
            let newest = newest.map(|(_, process)| process.heard_at).max();
            (self.processes).retain(|(id, _), it| !is_old(*id, it) || Some(it.heard_at) == newest);
            if self.processes.len() >= MAX_PROCESSES {
                self.processes.retain(|_, it| now < it.heard_at + MEMORY);
            }
            if self.processes.len() >= MAX_PROCESSES {
                return;
            }
        }
        let process = self.processes.entry(key).or_default();
        if !process.connections.contains(&peer) {
            process.connections.push(peer);
        }
        (process.heard_at, process.closed_at) = (now, None);
        let before = std::mem::take(&mut process.logs);
        for log in request.replicas {
            let id = (log.topic_id, log.partition);
            let known = before.get(&id);
            let known = known.filter(|known| known.log.leader_epoch == log.leader_epoch);
            let since = known.map_or(now, |known| known.since);
            process.logs.insert(id, Report { log, since });
        }
    }

    /// The connection from `peer` has closed.
    pub(super) fn closed(&mut self, peer: SocketAddr, now: Duration) {
        for process in self.processes.values_mut() {
            if process.connections.contains(&peer) {
                process.connections.retain(|address| *address != peer);
                if process.connections.is_empty() {
                    (process.closed_at, process.logs) = (Some(now), HashMap::new());
                }
            }
        }
    }

    /// This voter has become the active controller.
    pub(super) fn activate(&mut self, now: Duration) {
        (self.listening_since, self.looked_at) = (now, now);
    }

    /// The active controller looks for failed brokers. If it has not done so for a while, it has probably not read their
    /// messages either.
    pub(super) fn look(&mut self, now: Duration) {
        if now > self.looked_at + LISTENING_TIME {
            self.listening_since = now;
        }
        self.looked_at = self.looked_at.max(now);
    }

    /// The process that has made this registration.
    pub(super) fn process(&self, broker: &BrokerRegistration) -> Option<&Process> {
        let key = (broker.id(), broker.record().incarnation_id);
        self.processes.get(&key)
    }

    /// The brokers of which any process runs, registered or not.
    pub(super) fn running(&self, now: Duration) -> Vec<BrokerId> {
        let running = self.processes.iter().filter(|(_, it)| it.is_running(now));
        running.map(|((id, _), _)| *id).collect()
    }

    /// Whether heartbeats of a broker arrive although its signs of life do not. Only its session counts then.
    pub(super) fn is_missed(
        &self,
        broker: &BrokerRegistration,
        heartbeat: Option<Duration>,
    ) -> bool {
        let heard_until = self.process(broker).map(|it| it.heard_at + LISTENING_TIME);
        heartbeat > heard_until
    }

    /// The evidence that the process of this registration has failed, if there is enough.
    pub(super) fn absence(&self, broker: &BrokerRegistration, now: Duration) -> Option<Absence> {
        let since = self.listening_since;
        let Some(process) = self.process(broker) else {
            return (now >= since + SILENCE_LIMIT).then_some(Absence::Silent(since));
        };
        // A connection that has closed long before may only mean that the network was down.
        let closed = process.closed_at.filter(|at| *at + SILENCE_LIMIT >= since);
        if let Some(at) = closed.filter(|at| now >= *at + RECONNECT_LIMIT) {
            return Some(Absence::Closed(at));
        }
        let limit = (process.heard_at + SILENCE_LIMIT).max(since + LISTENING_TIME);
        (now >= limit).then_some(Absence::Silent(process.heard_at + 2 * LIVENESS_INTERVAL))
    }
}
