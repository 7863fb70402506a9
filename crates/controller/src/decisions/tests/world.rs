//! The real controller with a manual clock, and the processes of up to five brokers that talk to it. There is no I/O.

use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use ottla_metadata::format::ELR_FEATURE;
use ottla_protocol::declared::broker_heartbeat::BrokerHeartbeatRequest;
use ottla_protocol::declared::ottla_presence::{OttlaPresenceRequest, OttlaReplicaLog};

use super::*;
use crate::decisions::fencing::Failure;

/// The id of the only topic.
pub(super) const TOPIC: TopicId = TopicId(Uuid::from_u128(700));
pub(super) const SESSION: Duration = Duration::from_secs(9);

static CONTROLLER: LazyLock<BrokerConfig> = LazyLock::new(|| {
    BrokerConfig::with_overrides([
        ("process.roles", "controller"),
        ("node.id", "100"),
        ("listeners", "CONTROLLER://localhost:9093"),
        ("controller.listener.names", "CONTROLLER"),
    ])
    .unwrap()
});

/// A running broker. `S` is what a test keeps in its memory.
pub(super) struct Process<S> {
    pub(super) request: BrokerRegistrationRequest,
    /// Set once it is registered.
    pub(super) epoch: Option<i64>,
    /// It does not reach the controller.
    pub(super) is_paused: bool,
    pub(super) state: S,
}

pub(super) struct World<S> {
    pub(super) cluster: Cluster,
    pub(super) heartbeats: BrokerHeartbeatManager,
    pub(super) time: Duration,
    /// By broker id.
    pub(super) processes: [Option<Process<S>>; 6],
    /// The features with which brokers register.
    pub(super) features: Vec<&'static str>,
    pub(super) fenced: Vec<(BrokerId, Failure)>,
    /// The metadata after each decision that had records.
    pub(super) images: Vec<MetadataImage>,
}

pub(super) fn address(broker: i32) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 50_000 + broker as u16))
}

impl<S> World<S> {
    pub(super) fn without_brokers(has_elr: bool, features: &[&'static str]) -> Self {
        let mut cluster = Cluster {
            image: MetadataImage::default(),
            config: CONTROLLER.clone(),
            now: Timestamp(1_000),
            offset: 0,
            last_id: Cell::new(1_000),
        };
        cluster.feature("metadata.version", MetadataVersion::IBP_4_1_IV1.0);
        cluster.feature(ELR_FEATURE, i16::from(has_elr));
        Self {
            cluster,
            heartbeats: BrokerHeartbeatManager::new(SESSION).fencing_early(true),
            time: Duration::ZERO,
            processes: Default::default(),
            features: features.to_vec(),
            fenced: Vec::new(),
            images: Vec::new(),
        }
    }

    /// Make a decision, and replay its records without encoding them.
    pub(super) fn run<R>(
        &mut self,
        decide: impl FnOnce(&Controller<'_>, &BrokerHeartbeatManager) -> Decision<R>,
    ) -> R {
        let decision = self.cluster.decide(|it| decide(it, &self.heartbeats));
        self.append_all(&decision.records);
        decision.response
    }

    pub(super) fn append(&mut self, record: MetadataRecord) {
        self.append_all(&[record]);
    }

    pub(super) fn append_all(&mut self, records: &[MetadataRecord]) {
        for record in records {
            self.cluster.image.replay(record).unwrap();
            self.cluster.offset += 1;
        }
        if !records.is_empty() {
            self.images.push(self.cluster.image.clone());
        }
    }

    pub(super) fn process(&mut self, broker: i32) -> &mut Process<S> {
        self.processes[broker as usize].as_mut().unwrap()
    }

    /// Start a process. `previous_epoch` is that of a clean shutdown, or -1.
    pub(super) fn launch(
        &mut self,
        broker: i32,
        directories: Vec<Uuid>,
        previous_epoch: i64,
        state: S,
    ) {
        let mut request = self.cluster.registration(broker, previous_epoch);
        request.log_dirs = directories;
        request.features.extend(self.features.iter().map(|name| {
            let feature = Feature::default().with_max_supported_version(1);
            feature.with_name(StrBytes::from_static_str(name))
        }));
        self.processes[broker as usize] = Some(Process {
            request,
            epoch: None,
            is_paused: false,
            state,
        });
    }

    pub(super) fn kill(&mut self, broker: i32) {
        self.processes[broker as usize] = None;
        self.heartbeats
            .connection_closed(address(broker), self.time);
    }

    /// A controller becomes active that has heard of no process yet.
    pub(super) fn fail_over(&mut self) {
        self.heartbeats = BrokerHeartbeatManager::new(SESSION).fencing_early(true);
        self.heartbeats
            .activate(&self.cluster.image.cluster, self.time);
    }

    /// A running broker sends a liveness ping with its `log`, and then registers or sends a heartbeat.
    pub(super) fn contact_controller(&mut self, broker: i32, log: Option<OttlaReplicaLog>) {
        let now = self.time;
        let mut process = self.processes[broker as usize].take().unwrap();
        let ping = OttlaPresenceRequest {
            broker_id: BrokerId(broker),
            incarnation_id: process.request.incarnation_id,
            replicas: Vec::from_iter(log),
        };
        if !self.features.is_empty() {
            self.heartbeats.heard(ping, address(broker), now);
        }
        match process.epoch {
            None => {
                let admitted = self.run(|it, heartbeats| {
                    it.note_successor(&process.request, heartbeats, now);
                    it.admit_broker(&process.request, CLUSTER_ID, heartbeats, now)
                });
                process.epoch = admitted.ok();
            }
            // The controller would decide nothing.
            Some(epoch) if self.cluster.image.cluster.is_active(BrokerId(broker)) => {
                self.heartbeats.arrived(BrokerId(broker), epoch, now);
            }
            Some(epoch) => self.heartbeat(broker, epoch, false),
        }
        self.processes[broker as usize] = Some(process);
    }

    pub(super) fn heartbeat(&mut self, broker_id: i32, broker_epoch: i64, want_shut_down: bool) {
        let now = self.time;
        let heartbeat = BrokerHeartbeatRequest {
            broker_id,
            broker_epoch,
            current_metadata_offset: self.cluster.offset,
            want_shut_down,
            ..Default::default()
        };
        self.run(|it, heartbeats| it.broker_heartbeat(&heartbeat, heartbeats, now));
    }

    /// The controller's periodic work.
    pub(super) fn fence_and_elect(&mut self) {
        let now = self.time;
        while self
            .heartbeats
            .has_failed_brokers(&self.cluster.image.cluster, now)
        {
            let fenced = self.run(|it, heartbeats| it.fence_failed_brokers(heartbeats, now));
            self.fenced.extend(fenced);
        }
        let partition = self
            .cluster
            .image
            .topics
            .partition(TOPIC, PartitionIndex(0));
        if partition.is_some_and(|it| !it.has_leader()) {
            self.run(|it, heartbeats| it.elect_by_logs(heartbeats, now));
        }
    }
}
