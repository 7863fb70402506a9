//! What the embedded controller needs to control other brokers (`ControllerServer`): their sessions, the committed log that
//! they fetch, and how far each has fetched it.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::declared::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ottla_protocol::ids::{BrokerId, Offset, Timestamp};
use ottla_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};
use uuid::Uuid;

use super::controller::{ApiError, BrokerHeartbeatManager};
use super::image::ClusterImage;
use super::raft_log::CommittedLog;
use super::record::control::VoterEndpoint;
use super::service::MetadataService;
use crate::clock::Clock;
use crate::computation::sort::ColdSort;
use crate::lock::lock;
use crate::telemetry::log::Repeats;

/// An observer that has not fetched for this long is forgotten, ms (`LeaderState.OBSERVER_SESSION_TIMEOUT_MS`).
const OBSERVER_TIMEOUT_MS: i64 = 300_000;
/// Maximum number of observers that are listed. Further ones are served all the same.
const MAX_OBSERVERS: usize = 10_000;

/// Rate-limits the log line, because brokers retry.
static REFUSALS: Repeats = Repeats::new(10_000);

/// A node that fetches the metadata log and does not vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Observer {
    /// Its node id.
    pub id: BrokerId,
    /// `directory.id` of its copy.
    pub directory_id: Uuid,
    /// End offset of its copy.
    pub end_offset: Offset,
    /// When it last fetched.
    pub fetched_at: Timestamp,
    /// The latest time at which it had all committed records.
    pub caught_up_at: Timestamp,
    /// The high watermark at its last fetch.
    high_watermark: Offset,
}

/// The embedded controller as the active controller of a cluster.
#[derive(Debug)]
pub struct ControllerServer {
    /// The committed records and snapshots.
    pub log: CommittedLog,
    /// The advertised addresses of the controller listeners.
    pub endpoints: Vec<VoterEndpoint>,
    metadata: MetadataService,
    clock: Arc<dyn Clock>,
    heartbeats: Arc<BrokerHeartbeatManager>,
    observers: Mutex<HashMap<BrokerId, Observer>>,
}

impl ControllerServer {
    /// For the embedded controller behind `metadata`. Call [`Self::activate`] before brokers can reach it.
    pub fn new(
        metadata: MetadataService,
        log: CommittedLog,
        endpoints: Vec<VoterEndpoint>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let session_ms = u64::try_from(metadata.config.quorum.broker_session_timeout_ms);
        let session = Duration::from_millis(session_ms.unwrap_or(0));
        Self {
            log,
            endpoints,
            metadata,
            clock,
            heartbeats: Arc::new(BrokerHeartbeatManager::new(session)),
            observers: Mutex::default(),
        }
    }

    /// Give every running broker a full session from now on.
    pub fn activate(&self) {
        let image = self.metadata.image();
        (self.heartbeats).activate(&image.cluster, self.clock.monotonic());
    }

    /// How long a session lasts without a heartbeat.
    pub fn session_timeout(&self) -> Duration {
        self.heartbeats.session_timeout()
    }

    /// The advertised address of a controller listener.
    pub fn endpoint(&self, listener: &str) -> Option<&VoterEndpoint> {
        self.endpoints.iter().find(|one| one.name == listener)
    }

    /// Register a broker. The response has no room for the reason of a refusal, so that is logged here.
    pub async fn register_broker(
        &self,
        request: BrokerRegistrationRequest,
    ) -> BrokerRegistrationResponse {
        let broker = request.broker_id.0;
        let cluster_id = Arc::clone(&self.metadata.cluster_id);
        let (heartbeats, now) = (Arc::clone(&self.heartbeats), self.clock.monotonic());
        let controller = &self.metadata.controller;
        let response = BrokerRegistrationResponse::default();
        match controller
            .admit_broker(request, cluster_id, heartbeats, now)
            .await
        {
            Ok(Ok(epoch)) => {
                tracing::info!(broker, epoch, "registered a broker");
                response.with_broker_epoch(epoch)
            }
            Ok(Err(ApiError { error, message })) => {
                if let Some(suppressed) = REFUSALS.pass(self.clock.now()) {
                    let reason = message.unwrap_or_default();
                    tracing::warn!(broker, ?reason, suppressed, "refused to register a broker");
                }
                response.with_error_code(error.code())
            }
            Err(_) => response.with_error_code(ResponseError::NotController.code()),
        }
    }

    /// Handle a heartbeat. It counts from now, however long it waits for the controller.
    pub async fn heartbeat(&self, request: BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        let (heartbeats, now) = (Arc::clone(&self.heartbeats), self.clock.monotonic());
        let broker = request.broker_id;
        heartbeats.arrived(BrokerId(broker), request.broker_epoch, now);
        let controller = &self.metadata.controller;
        let response = controller.broker_heartbeat(request, heartbeats, now).await;
        if response.as_ref().is_ok_and(|it| it.should_shut_down) {
            tracing::info!(broker, "a broker has completed its controlled shutdown");
        }
        response.unwrap_or_else(|_| BrokerHeartbeatResponse {
            error_code: ResponseError::NotController.code(),
            ..Default::default()
        })
    }

    /// Fence the brokers whose sessions have expired.
    pub async fn fence_stale_brokers(&self) {
        let (controller, now) = (&self.metadata.controller, self.clock.monotonic());
        let fence = || controller.fence_stale_broker(Arc::clone(&self.heartbeats), now);
        while let Ok(Some(broker)) = fence().await {
            tracing::warn!(%broker, "fenced a broker that has sent no heartbeat for broker.session.timeout.ms");
        }
    }

    /// Note that a node fetches from `end_offset` on (`LeaderState.updateReplicaState`).
    pub fn fetched(&self, id: BrokerId, directory_id: Uuid, end_offset: Offset) {
        let (now, high_watermark) = (self.clock.now(), self.log.high_watermark());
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
        observers.cold_sort_by_key(|observer| observer.id);
        observers
    }

    /// Whether the running brokers of `cluster` have fetched all records below `end`.
    pub fn have_all_fetched(&self, cluster: &ClusterImage, end: Offset) -> bool {
        let observers = lock(&self.observers);
        let mut running = cluster.brokers().filter(|broker| broker.is_active());
        running.all(|broker| {
            observers
                .get(&broker.id())
                .is_some_and(|one| one.end_offset >= end)
        })
    }
}

fn is_recent(observer: &Observer, now: Timestamp) -> bool {
    now.0.saturating_sub(observer.fetched_at.0) < OBSERVER_TIMEOUT_MS
}
