//! The controller of a voter as brokers and the rest of the node see it (`ControllerServer`): who leads, the sessions of
//! the brokers, and how far each has fetched the metadata.

use std::collections::HashMap;
use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use ottla_config::{BrokerConfig, key_name};
use ottla_metadata::api_error::ApiError;
use ottla_metadata::cache::ObservedQuorum;
use ottla_metadata::controller_client::{ControllerCall, ControllerStopped};
use ottla_protocol::ResponseError;
use ottla_protocol::declared::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ottla_protocol::declared::ottla_presence::{OttlaPresenceRequest, OttlaPresenceResponse};
use ottla_protocol::ids::{BrokerId, Offset, Timestamp};
use ottla_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};
use ottla_quorum::Quorum;
use ottla_runtime::clock::Clock;
use ottla_storage::lock::lock;
use ottla_telemetry::events::words::counted;
use ottla_telemetry::events::{Action, EventLog, NewEvent};
use ottla_telemetry::log::Repeats;
use ottla_telemetry::problem::own_failures::OwnFailures;
use ottla_telemetry::problem::streak::Pattern;
use ottla_telemetry::problem::{Kind, Problem, Subject};
use ottla_text::first_of;
use tokio::sync::{Notify, mpsc, oneshot, watch};
use uuid::Uuid;

use super::commit_batch::{Event, Reply};
use super::voter::active_controller::ActiveController;
use super::voter::applied::Applied;
use super::voter::leadership::{ControllerTerm, Leadership};
use super::voter::replica::Replica;
use crate::decisions::{BrokerHeartbeatManager, Controller, Decision};

mod healing;

/// An observer that has not fetched for this long is forgotten, ms (`LeaderState.OBSERVER_SESSION_TIMEOUT_MS`).
const OBSERVER_TIMEOUT_MS: i64 = 300_000;
/// Maximum number of observers that are listed. Further ones are served all the same.
const MAX_OBSERVERS: usize = 10_000;
/// Events that wait for the controller; further ones wait for a free slot.
const MAX_EVENTS: usize = 1024;
/// How often and how long the registration of a restarted broker waits until its previous process is fenced.
const SUCCESSION_ATTEMPTS: usize = 20;
const SUCCESSION_PAUSE: Duration = Duration::from_millis(50);
/// The number of partitions that a log line names.
const NAMED_PARTITIONS: usize = 10;

/// Rate-limits the log line, because brokers retry.
static REFUSALS: Repeats = Repeats::new(10_000);

/// A node that fetches the metadata log and does not vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observer {
    pub id: BrokerId,
    /// `directory.id` of its copy.
    pub directory_id: Uuid,
    /// End offset of its copy.
    pub end_offset: Offset,
    pub fetched_at: Timestamp,
    /// The latest time at which it had all committed records.
    pub caught_up_at: Timestamp,
    /// The high watermark at its last fetch.
    high_watermark: Offset,
}

/// The controller of a voter, whether it is active or not.
pub struct ControllerServer {
    pub quorum: Arc<dyn Quorum>,
    pub replica: Arc<Replica>,
    node_id: BrokerId,
    config: Arc<BrokerConfig>,
    clock: Arc<dyn Clock>,
    pub event_log: Arc<EventLog>,
    /// Set when the node has first caught up with a leader.
    cluster_id: OnceLock<Arc<str>>,
    controller_term: watch::Receiver<Option<ControllerTerm>>,
    leadership: watch::Sender<Leadership>,
    events: mpsc::Sender<Event>,
    heartbeats: Arc<BrokerHeartbeatManager>,
    /// Half of the time after which voters replace a silent leader.
    followed_within: Duration,
    /// Notified when a broker has reported logs.
    reported: Notify,
    observers: Mutex<HashMap<BrokerId, Observer>>,
    healing: healing::Healing,
    /// The brokers that this node has fenced.
    fencings: OwnFailures,
}

impl fmt::Debug for ControllerServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ControllerServer")
            .field("leadership", &*self.leadership.borrow())
            .finish_non_exhaustive()
    }
}

impl ControllerServer {
    /// The server, and the work of its controller, which decides on `calls` and needs a thread of its own.
    /// [`Self::follow_leadership`] has to run as well.
    pub fn new(
        quorum: Arc<dyn Quorum>,
        replica: Arc<Replica>,
        config: Arc<BrokerConfig>,
        clock: Arc<dyn Clock>,
        calls: mpsc::Receiver<ControllerCall>,
        event_log: Arc<EventLog>,
    ) -> (Arc<Self>, impl Future<Output = ()> + Send) {
        let session_ms = u64::try_from(config.quorum.broker_session_timeout_ms);
        let session = Duration::from_millis(session_ms.unwrap_or(0));
        let is_default = config
            .setting(key_name!("broker.session.timeout.ms"))
            .is_none();
        let heartbeats = Arc::new(BrokerHeartbeatManager::new(session).fencing_early(is_default));
        let (events, waiting) = mpsc::channel(MAX_EVENTS);
        let controller_term = watch::Sender::new(None);
        let server = Self {
            quorum: Arc::clone(&quorum),
            replica: Arc::clone(&replica),
            node_id: config.node_id(),
            config: Arc::clone(&config),
            clock: Arc::clone(&clock),
            event_log: Arc::clone(&event_log),
            cluster_id: OnceLock::new(),
            controller_term: controller_term.subscribe(),
            leadership: watch::Sender::new(Leadership::UNKNOWN),
            events,
            heartbeats: Arc::clone(&heartbeats),
            followed_within: config.quorum_fetch_timeout() / 2,
            reported: Notify::new(),
            observers: Mutex::default(),
            healing: healing::Healing::default(),
            fencings: OwnFailures::default(),
        };
        let controller = ActiveController {
            quorum,
            replica,
            config,
            clock,
            heartbeats,
            event_log,
            calls,
            events: waiting,
            controller_term,
        };
        (Arc::new(server), controller.run())
    }

    /// Keep [`Self::leadership`] up to date, until the controller has ended.
    pub async fn follow_leadership(&self) {
        let (mut states, mut applied) = (self.quorum.watch(), self.replica.subscribe());
        let (mut controller_term, mut lost_at) = (self.controller_term.clone(), None);
        loop {
            let state = states.borrow_and_update().clone();
            let (latest, own) = (
                applied.borrow_and_update().clone(),
                *controller_term.borrow_and_update(),
            );
            if let Some(latest) = latest {
                let new = Leadership::from_state(self.node_id, &state, &latest, own);
                let now = self.clock.monotonic();
                match new.leader {
                    None => _ = lost_at.get_or_insert(now),
                    Some(_) => {
                        if let Some(since) = lost_at.take() {
                            self.replica.counters.elections.record_time(now - since);
                        }
                    }
                }
                self.announce(new, &latest);
            }
            let changed = tokio::select! {
                changed = states.changed() => changed,
                changed = applied.changed() => changed,
                changed = controller_term.changed() => changed,
            };
            if changed.is_err() {
                return;
            }
        }
    }

    fn announce(&self, new: Leadership, applied: &Applied) {
        self.replica.cache.observe(observed(&new, applied));
        if new.leader.is_some()
            && self.cluster_id.get().is_none()
            && let Some(group) = self.quorum.status().group
        {
            self.cluster_id.get_or_init(|| group.cluster_id.into());
        }
        if !new.is_active {
            lock(&self.observers).clear();
        }
        self.leadership.send_if_modified(|known| {
            let is_changed = *known != new;
            *known = new;
            is_changed
        });
    }

    /// The id of the cluster, once this node has caught up with a leader. Until then it knows neither ACLs nor users.
    pub fn cluster_id(&self) -> Option<&Arc<str>> {
        self.cluster_id.get()
    }

    /// Follow the active controller.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.leadership.subscribe()
    }

    /// Whether this node is the active controller.
    pub fn is_active(&self) -> bool {
        self.leadership.borrow().is_active
    }

    /// How long a session lasts without a heartbeat.
    pub fn session_timeout(&self) -> Duration {
        self.heartbeats.session_timeout()
    }

    /// The time until the next session of a broker is over, unless a heartbeat arrives.
    pub fn until_next_expiry(&self) -> Option<Duration> {
        let left = self.heartbeats.until_next_expiry(self.clock.monotonic())?;
        Some(left + Duration::from_millis(1))
    }

    /// Have the active controller decide. The response arrives when its records are committed and applied here.
    pub async fn decide<R: Send + 'static>(
        &self,
        decide: impl FnOnce(&Controller<'_>) -> Decision<R> + Send + 'static,
    ) -> Result<R, ControllerStopped> {
        let (reply, response) = oneshot::channel();
        let send = |response| Box::new(|| drop(reply.send(response))) as Reply;
        self.submit(Box::new(|controller| decide(controller).map(send)))
            .await;
        response.await.map_err(|_| ControllerStopped)
    }

    /// An event that cannot be sent is dropped, and with it the sender of its response.
    async fn submit(&self, event: Event) {
        drop(self.events.send(event).await);
    }

    /// Register a broker. The response has no room for the reason of a refusal, so that is logged here.
    pub async fn register_broker(
        &self,
        request: BrokerRegistrationRequest,
    ) -> BrokerRegistrationResponse {
        let broker = request.broker_id.0;
        let cluster_id = self.cluster_id().cloned().unwrap_or_default();
        if *request.cluster_id == *cluster_id {
            self.make_way_for(&request).await;
        }
        let (heartbeats, now) = (Arc::clone(&self.heartbeats), self.clock.monotonic());
        let admitted =
            self.decide(move |it| it.admit_broker(&request, &cluster_id, &heartbeats, now));
        let response = BrokerRegistrationResponse::default();
        match admitted.await {
            Ok(Ok(epoch)) => {
                ottla_runtime::info!(broker, epoch, "registered a broker");
                response.with_broker_epoch(epoch)
            }
            Ok(Err(ApiError { error, message })) => {
                if let Some(suppressed) = REFUSALS.pass(self.clock.now()) {
                    let reason = message.unwrap_or_default();
                    ottla_runtime::warn!(
                        broker,
                        ?reason,
                        suppressed,
                        "refused to register a broker"
                    );
                }
                response.with_error_code(error.code())
            }
            Err(_) => response.with_error_code(ResponseError::NotController.code()),
        }
    }

    /// If the request is from the next process of a registered broker, fence the previous one. That may have to wait for
    /// the other brokers, so that all that have failed together are fenced together.
    async fn make_way_for(&self, request: &BrokerRegistrationRequest) {
        let (heartbeats, now) = (Arc::clone(&self.heartbeats), self.clock.monotonic());
        let (broker, request) = (BrokerId(request.broker_id.0), request.clone());
        let is_successor = self.decide(move |controller| {
            Decision::without_records(controller.note_successor(&request, &heartbeats, now))
        });
        let attempts = match is_successor.await {
            Ok(true) => SUCCESSION_ATTEMPTS,
            Ok(false) | Err(_) => 0,
        };
        for _ in 0..attempts {
            self.fence_stale_brokers().await;
            let image = self.replica.cache.image();
            if (image.cluster.broker(broker)).is_none_or(|known| known.record().fenced) {
                return;
            }
            tokio::time::sleep(SUCCESSION_PAUSE).await;
        }
    }

    /// Take a sign of life that has arrived on the connection from `peer`. This does not wait for the controller.
    pub fn liveness(
        &self,
        request: OttlaPresenceRequest,
        peer: SocketAddr,
    ) -> OttlaPresenceResponse {
        let image = self.replica.cache.image();
        let registered = image
            .cluster
            .broker(request.broker_id)
            .map(|it| it.record());
        let is_unfenced =
            registered.is_some_and(|it| it.incarnation_id == request.incarnation_id && !it.fenced);
        let has_logs = !request.replicas.is_empty();
        self.heartbeats.heard(request, peer, self.clock.monotonic());
        if has_logs {
            self.reported.notify_one();
        }
        OttlaPresenceResponse {
            error_code: 0,
            is_active: self.is_active(),
            fences_early: self.heartbeats.fences_early(),
            is_unfenced: is_unfenced && self.is_followed(),
        }
    }

    /// Whether a majority of the voters has just answered this one. A leader that is cut off stays active for a while, but
    /// the next one may already fence brokers.
    fn is_followed(&self) -> bool {
        let members = self.quorum.status().members;
        let voters = members.iter().filter(|member| member.is_voter);
        let ages = voters.clone().filter_map(|member| member.last_heard);
        2 * ages.filter(|age| *age <= self.followed_within).count() > voters.count()
    }

    /// The connection from `peer` to a controller listener has closed.
    pub fn connection_closed(&self, peer: SocketAddr) {
        (self.heartbeats).connection_closed(peer, self.clock.monotonic());
    }

    /// Wait until a broker reports logs, and hold the elections that all reports allow.
    pub async fn elect_by_logs(&self) {
        self.reported.notified().await;
        let (heartbeats, now) = (Arc::clone(&self.heartbeats), self.clock.monotonic());
        let elected = self.decide(move |controller| controller.elect_by_logs(&heartbeats, now));
        if let Some(unclean) = elected.await.ok().filter(|names| !names.is_empty()) {
            let text = format!(
                "no replica is known to have all committed records: elected the one with the longest log in {}: {}",
                counted(unclean.len(), "partition"),
                first_of(&unclean, NAMED_PARTITIONS)
            );
            (self.event_log).record(NewEvent::new(Action::UncleanElection, &text));
        }
    }

    /// Give the leaderships back to the preferred replicas, except to brokers that keep failing. Returns their number.
    pub async fn elect_preferred_leaders(&self) -> Result<usize, ControllerStopped> {
        let excluded = self.heartbeats.on_probation(self.clock.monotonic());
        let elect = move |it: &Controller<'_>| it.elect_preferred_leaders(&excluded);
        self.decide(elect).await
    }

    /// Handle a heartbeat. It counts from now, however long it waits for the controller.
    pub async fn heartbeat(&self, request: BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        let (heartbeats, now) = (Arc::clone(&self.heartbeats), self.clock.monotonic());
        let broker = request.broker_id;
        heartbeats.arrived(BrokerId(broker), request.broker_epoch, now);
        let image = self.replica.cache.image();
        let serving = image
            .cluster
            .broker(BrokerId(broker))
            .filter(|it| it.is_active());
        let was_serving = serving.is_some();
        // No record tells that a broker has lost its last directory.
        let stops_for_disk = request.want_shut_down
            && serving.is_some_and(|it| {
                let offline = &request.offline_log_dirs;
                !offline.is_empty() && it.record().log_dirs.iter().all(|id| offline.contains(id))
            });
        let response = self.decide(move |it| it.broker_heartbeat(&request, &heartbeats, now));
        let response = response.await;
        if stops_for_disk && response.as_ref().is_ok_and(|it| it.error_code == 0) {
            let text = format!("broker {broker} stops, because its last data directory has failed");
            (self.event_log).record(NewEvent::new(Action::DirectoryFailed, &text));
        }
        if response.as_ref().is_ok_and(|it| it.should_shut_down) {
            ottla_runtime::info!(broker, "a broker has completed its controlled shutdown");
            // The records of a broker that has nothing to hand over are those of one that has failed.
            if was_serving {
                let text = format!("broker {broker} is shutting down, and leads no partitions");
                (self.event_log).record(NewEvent::new(Action::BrokerStopped, &text));
            }
        }
        response.unwrap_or_else(|_| BrokerHeartbeatResponse {
            error_code: ResponseError::NotController.code(),
            ..Default::default()
        })
    }

    /// Fence the brokers that have failed. As long as there are none, this costs no round of the controller.
    pub async fn fence_stale_brokers(&self) {
        loop {
            let (heartbeats, now) = (Arc::clone(&self.heartbeats), self.clock.monotonic());
            if !heartbeats.has_failed_brokers(&self.replica.cache.image().cluster, now) {
                return;
            }
            let fenced = self.decide(move |it| it.fence_failed_brokers(&heartbeats, now));
            let Some(fenced) = fenced.await.ok().filter(|brokers| !brokers.is_empty()) else {
                return;
            };
            for (broker, failure) in fenced {
                self.heartbeats.note_failure(broker, now);
                let text = format!("fenced a broker, node {broker}, that {failure}");
                (self.event_log).record(NewEvent::new(Action::BrokerFenced, &text));
                let text = format!("broker {broker} keeps failing and coming back");
                let problem = Problem::new(Kind::BrokerFlapping, Subject::Broker(broker.0), text)
                    .with_detail(format!("it was last fenced because it {failure}"));
                (self.fencings).failed(
                    "fencing",
                    &broker.to_string(),
                    Pattern::Fenced,
                    problem,
                    now,
                );
            }
        }
    }

    /// The brokers that keep being fenced. They may be back so quickly that no status ever finds them down.
    pub fn flapping_brokers(&self) -> impl Iterator<Item = Problem> {
        self.fencings.lasting(self.clock.monotonic()).into_iter()
    }

    /// Note that a node fetches from `end_offset` on (`LeaderState.updateReplicaState`).
    pub fn fetched(
        &self,
        (id, directory_id): (BrokerId, Uuid),
        end_offset: Offset,
        high_watermark: Offset,
    ) {
        let now = self.clock.now();
        let mut observers = lock(&self.observers);
        let known = observers.get(&id).copied();
        if known.is_none() {
            observers.retain(|_, observer| is_recent(observer, now));
            if id.0 < 0 || observers.len() >= MAX_OBSERVERS {
                return;
            }
        }
        let caught_up_at = match known {
            _ if end_offset >= high_watermark => now,
            Some(known) if end_offset >= known.high_watermark => known.fetched_at,
            Some(known) => known.caught_up_at,
            None => Timestamp::NONE,
        };
        let observer = Observer {
            id,
            directory_id,
            end_offset,
            fetched_at: now,
            caught_up_at,
            high_watermark,
        };
        observers.insert(id, observer);
    }

    /// The nodes that have fetched lately, by id.
    pub fn observers(&self) -> Vec<Observer> {
        let mut observers: Vec<_> = lock(&self.observers).values().copied().collect();
        let now = self.clock.now();
        observers.retain(|observer| is_recent(observer, now));
        observers.sort_by_key(|observer| observer.id);
        observers
    }

    /// Whether the running brokers that are no voters have fetched all of `applied`.
    pub fn have_all_fetched(&self, applied: &Applied) -> bool {
        let observers = lock(&self.observers);
        let mut running = applied.image.cluster.brokers().filter(|it| it.is_active());
        running.all(|broker| {
            let observer = observers.get(&broker.id());
            applied.voter(broker.id()).is_some()
                || observer.is_some_and(|it| it.end_offset >= applied.end.offset)
        })
    }
}

/// The quorum for metrics and ApiVersions.
pub fn observed(leadership: &Leadership, applied: &Applied) -> ObservedQuorum {
    ObservedQuorum {
        leader: leadership.leader,
        is_answering: leadership.leader.is_some(),
        epoch: leadership.epoch,
        high_watermark: applied.end.offset,
        log_end_offset: applied.end.offset,
        voters: applied.voters.len(),
        kraft_version: applied.kraft_version,
        api_versions: Arc::default(),
    }
}

fn is_recent(observer: &Observer, now: Timestamp) -> bool {
    now.0.saturating_sub(observer.fetched_at.0) < OBSERVER_TIMEOUT_MS
}
