//! What the active controller knows of brokers beside the metadata: when each was last heard of, and how much of the
//! metadata it has applied (`BrokerHeartbeatManager`, `BrokerHeartbeatTracker`).
//!
//! None of it is in the log, so a controller that becomes active gives every running broker a full session. Whether a
//! broker is fenced is in the image alone: a decision whose records are not committed leaves nothing here that the next
//! heartbeat does not correct. All times are those of the monotonic clock.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use ottla_metadata::image::{BrokerRegistration, ClusterImage};
use ottla_protocol::declared::ottla_presence::OttlaPresenceRequest;
use ottla_protocol::ids::{BrokerId, Offset};
use ottla_storage::lock::lock;

use super::liveness::Liveness;

/// A broker that has failed this often within [`FAILURE_WINDOW`] keeps failing.
const REPEATED_FAILURES: usize = 3;
const FAILURE_WINDOW: Duration = Duration::from_secs(300);
/// Such a broker gets its leaderships back only this long after its last failure.
const PROBATION: Duration = Duration::from_secs(30);

/// The sessions of the registered brokers. The connections note each heartbeat as it arrives, so a controller that is slow
/// fences nobody.
#[derive(Debug)]
pub struct BrokerHeartbeatManager {
    session_timeout: Duration,
    sessions: Mutex<HashMap<BrokerId, Session>>,
    /// Whether Ottla's brokers are fenced when their signs of life end.
    fences_early: bool,
    liveness: Mutex<Liveness>,
    /// When brokers were fenced lately, oldest first.
    failures: Mutex<Vec<(BrokerId, Duration)>>,
}

/// The session of one registration.
#[derive(Clone, Copy, Debug)]
pub(super) struct Session {
    epoch: i64,
    /// When its latest heartbeat arrived; `None` before the first, and after a controlled shutdown.
    pub(super) last_contact: Option<Duration>,
    /// The same, but a new controller does not set it.
    pub(super) last_heartbeat: Option<Duration>,
    /// When another process first asked to register with its directories.
    pub(super) succeeded_at: Option<Duration>,
    /// Offset of the record of the registration. The broker has caught up when it has applied that.
    pub(super) registered_at: Offset,
    /// The last offset that the broker has applied.
    pub(super) metadata_offset: Offset,
    /// Offset of the last record that has moved its leaderships away, during a controlled shutdown.
    pub(super) shutdown_offset: Option<Offset>,
}

impl Session {
    fn new(epoch: i64) -> Self {
        Self {
            epoch,
            last_contact: None,
            last_heartbeat: None,
            succeeded_at: None,
            // The epoch is the offset of the first record that was written with the registration.
            registered_at: Offset(epoch),
            metadata_offset: Offset(-1),
            shutdown_offset: None,
        }
    }
}

impl BrokerHeartbeatManager {
    /// A manager without sessions, for `broker.session.timeout.ms`.
    pub fn new(session_timeout: Duration) -> Self {
        Self {
            session_timeout,
            sessions: Mutex::default(),
            fences_early: false,
            liveness: Mutex::default(),
            failures: Mutex::default(),
        }
    }

    /// Choose whether Ottla's brokers are fenced before their sessions have expired.
    pub(crate) fn fencing_early(self, fences_early: bool) -> Self {
        Self {
            fences_early,
            ..self
        }
    }

    /// Whether Ottla's brokers are fenced before their sessions have expired.
    pub(crate) fn fences_early(&self) -> bool {
        self.fences_early
    }

    pub(super) fn liveness(&self) -> MutexGuard<'_, Liveness> {
        lock(&self.liveness)
    }

    /// A sign of life has arrived on the connection from `peer`.
    pub fn heard(&self, request: OttlaPresenceRequest, peer: SocketAddr, now: Duration) {
        self.liveness().heard(request, peer, now);
    }

    /// The connection from `peer` has closed.
    pub(crate) fn connection_closed(&self, peer: SocketAddr, now: Duration) {
        self.liveness().closed(peer, now);
    }

    /// Whether any broker is to be fenced. The active controller asks this several times a second.
    pub(crate) fn has_failed_brokers(&self, cluster: &ClusterImage, now: Duration) -> bool {
        self.liveness().look(now);
        !self.failed_brokers(cluster, now).is_empty()
    }

    /// When anything last arrived from the process of this registration.
    pub(super) fn heard_at(&self, broker: &BrokerRegistration) -> Option<Duration> {
        let heartbeat = self.session(broker).last_heartbeat;
        heartbeat.max(
            self.liveness()
                .process(broker)
                .map(|process| process.heard_at),
        )
    }

    /// The brokers of which a process sends signs of life, registered or not.
    pub fn running(&self, now: Duration) -> Vec<BrokerId> {
        self.liveness().running(now)
    }

    /// Note that a broker was fenced because it had failed.
    pub(crate) fn note_failure(&self, broker: BrokerId, now: Duration) {
        let mut failures = lock(&self.failures);
        failures.retain(|(_, at)| now < *at + FAILURE_WINDOW);
        failures.push((broker, now));
    }

    /// The brokers that keep failing. With a session timeout of the operator's there are none, as in Apache Kafka.
    pub(crate) fn on_probation(&self, now: Duration) -> Vec<BrokerId> {
        let failures = lock(&self.failures);
        let keeps_failing = |broker: &BrokerId| {
            let own = failures.iter().filter(|(id, _)| id == broker);
            self.fences_early && own.count() >= REPEATED_FAILURES
        };
        let recent = failures.iter().filter(|(_, at)| now < *at + PROBATION);
        recent.map(|(id, _)| *id).filter(keeps_failing).collect()
    }

    /// How long a session lasts without a heartbeat.
    pub fn session_timeout(&self) -> Duration {
        self.session_timeout
    }

    /// The controller becomes active: forget all sessions, and begin a session for each broker that is not fenced.
    pub(crate) fn activate(&self, cluster: &ClusterImage, now: Duration) {
        self.liveness().activate(now);
        let mut sessions = lock(&self.sessions);
        sessions.clear();
        for broker in cluster.brokers() {
            let session = Session {
                last_contact: (!broker.record().fenced).then_some(now),
                ..Session::new(broker.epoch())
            };
            sessions.insert(broker.id(), session);
        }
    }

    /// A heartbeat has arrived, and waits for the controller. That of an unknown registration leaves no trace.
    pub fn arrived(&self, broker: BrokerId, epoch: i64, now: Duration) {
        let mut sessions = lock(&self.sessions);
        if let Some(session) = sessions.get_mut(&broker).filter(|of| of.epoch == epoch) {
            session.last_contact = session.last_contact.max(Some(now));
            session.last_heartbeat = session.last_heartbeat.max(Some(now));
        }
    }

    /// The time until the next session ends, unless a heartbeat arrives.
    pub fn until_next_expiry(&self, now: Duration) -> Option<Duration> {
        let sessions = lock(&self.sessions);
        let contacts = sessions.values().filter_map(|session| session.last_contact);
        (contacts.filter_map(|at| (at + self.session_timeout).checked_sub(now))).min()
    }

    /// Whether a heartbeat of this registration has arrived within the session timeout.
    pub(super) fn has_valid_session(&self, broker: &BrokerRegistration, now: Duration) -> bool {
        let last_contact = self.session(broker).last_contact;
        last_contact.is_some_and(|at| now.saturating_sub(at) <= self.session_timeout)
    }

    pub(super) fn session(&self, broker: &BrokerRegistration) -> Session {
        let known = lock(&self.sessions).get(&broker.id()).copied();
        let current = known.filter(|session| session.epoch == broker.epoch());
        current.unwrap_or_else(|| Session::new(broker.epoch()))
    }

    /// Change the session of a registration, which replaces that of another one.
    pub(super) fn update(&self, broker: BrokerId, epoch: i64, change: &dyn Fn(&mut Session)) {
        let mut sessions = lock(&self.sessions);
        let session = sessions.entry(broker).or_insert(Session::new(epoch));
        if session.epoch != epoch {
            *session = Session::new(epoch);
        }
        change(session);
    }

    /// Forget the brokers that were unregistered.
    pub(super) fn retain_registered(&self, cluster: &ClusterImage) {
        lock(&self.sessions).retain(|broker, _| cluster.broker(*broker).is_some());
    }
}
