//! Broker registration, unfencing and shutdown (`ClusterControlManager.registerBroker`,
//! `ReplicationControlManager.handleBrokerUnfenced` and related methods).
//!
//! A broker is fenced when it registers: it leads no partitions and is not returned to clients. It is unfenced once it
//! has opened its logs. After a clean shutdown its partitions have no leader in the meantime; after an unclean one, the
//! new registration first removes it as leader. So every start of a broker begins a new leader epoch for each of its
//! partitions.

use std::time::Duration;

use ottla_metadata::api_error::ApiError;
use ottla_metadata::features::KRAFT_VERSION_FEATURE;
use ottla_metadata::features::{FLUSH_FEATURE, MAJORITY_FEATURE, PRESENCE_FEATURE, has_feature};
use ottla_metadata::image::{BrokerRegistration, LeaderRecoveryState};
use ottla_metadata::record::{
    BrokerEndpoint, BrokerFeature, BrokerRegistrationChangeRecord, METADATA_VERSION_FEATURE,
    MetadataRecord, MetadataVersion, PartitionChangeRecord, RegisterBrokerRecord, is_directory_id,
};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::BrokerId;
use ottla_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};
use ottla_runtime::computation::in_order::InOrder;
use uuid::Uuid;

use super::node_limits::{NodeListener, check_node};
use super::partition_change::{BrokerEvent, ELR_FEATURE};
use super::{BrokerHeartbeatManager, Controller, Decision};

/// How the previous process of a broker ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShutdownKind {
    /// All acknowledged records are on disk: it has stopped cleanly, or has flushed each before it acknowledged it. Or
    /// else the broker reports which replicas may lack some.
    Clean,
    /// Acknowledged records may be lost.
    Unclean,
}

/// `BrokerRegistrationFencingChange.FENCE`.
const FENCE: i8 = 1;
/// `BrokerRegistrationFencingChange.UNFENCE`.
const UNFENCE: i8 = -1;
/// `LeaderRecoveryState.RECOVERED`.
const RECOVERED: i8 = 0;

impl Controller<'_> {
    /// Handle BrokerRegistration: [`Self::register_broker`], unless another process with that id is running. Returns the
    /// epoch.
    pub fn admit_broker(
        &self,
        request: &BrokerRegistrationRequest,
        cluster_id: &str,
        heartbeats: &BrokerHeartbeatManager,
        now: Duration,
    ) -> Decision<Result<i64, ApiError>> {
        let id = BrokerId(request.broker_id.0);
        let existing = self.image.cluster.broker(id);
        let is_new =
            existing.is_none_or(|known| known.record().incarnation_id != request.incarnation_id);
        let is_taken = (id == self.config.node_id() && !self.config.is_broker())
            || existing.is_some_and(|known| match known.record().fenced {
                true => heartbeats.failure(known, now).is_none(),
                false => heartbeats.has_valid_session(known, now),
            });
        let registered = check_cluster_id(request, cluster_id)
            .and_then(|()| self.check_admission(request, is_new && is_taken))
            .and_then(|()| self.register_broker(request, cluster_id));
        match registered {
            Ok(decision) => {
                let epoch = decision.response.broker_epoch;
                if is_new {
                    let offset = self.last_offset_of(&decision.records);
                    heartbeats.update(id, epoch, &|session| session.registered_at = offset);
                }
                decision.map(|_| Ok(epoch))
            }
            Err(refusal) => Decision::without_records(Err(refusal)),
        }
    }

    /// Take a request to register for evidence that the registered process has ended, if it has the same directories and
    /// that one is not heard of any more. Two processes cannot lock one directory. Returns whether that is so.
    pub(crate) fn note_successor(
        &self,
        request: &BrokerRegistrationRequest,
        heartbeats: &BrokerHeartbeatManager,
        now: Duration,
    ) -> bool {
        let known = self.image.cluster.broker(BrokerId(request.broker_id.0));
        let known = known.filter(|it| it.record().incarnation_id != request.incarnation_id);
        let Some(known) = known.filter(|it| is_same_node(it, request)) else {
            return false;
        };
        // A copy of the directories may run beside the original.
        let heartbeat = heartbeats.session(known).last_heartbeat;
        let liveness = heartbeats.liveness();
        let is_running = liveness.process(known).is_some_and(|it| it.is_running(now));
        if is_running || liveness.is_missed(known, heartbeat) {
            return false;
        }
        drop(liveness);
        let heard_at = heartbeats.heard_at(known);
        heartbeats.update(known.id(), known.epoch(), &|session| {
            let earlier = session.succeeded_at.filter(|at| heard_at <= Some(*at));
            session.succeeded_at = earlier.or(Some(now));
        });
        true
    }

    fn check_admission(
        &self,
        request: &BrokerRegistrationRequest,
        is_duplicate: bool,
    ) -> Result<(), ApiError> {
        if is_duplicate {
            return Err(ApiError::new(
                ResponseError::DuplicateBrokerRegistration,
                "Another node has that id. After a restart the session of the previous process has to expire first.",
            ));
        }
        if request.is_migrating_zk_broker {
            let message = "Brokers with their metadata in ZooKeeper cannot register.";
            return Err(ApiError::new(ResponseError::BrokerIdNotRegistered, message));
        }
        let listeners = request.listeners.iter().map(|listener| NodeListener {
            name: &listener.name,
            host: &listener.host,
            security_protocol: listener.security_protocol,
        });
        let listeners: Vec<_> = listeners.collect();
        let features = request.features.iter().map(|feature| &*feature.name);
        let names: Vec<_> = features.chain(request.rack.as_deref()).collect();
        let (id, cluster) = (request.broker_id.0, &self.image.cluster);
        let others = cluster.brokers().len() - usize::from(cluster.broker(BrokerId(id)).is_some());
        check_node(id, others, &listeners, &names, request.log_dirs.len())
    }

    /// Register a broker in the cluster `cluster_id`. A new incarnation gets the next offset of the log as its epoch,
    /// and the leaderships of the previous incarnation are removed.
    ///
    /// # Errors
    /// The registration is rejected; the message explains why.
    pub fn register_broker(
        &self,
        request: &BrokerRegistrationRequest,
        cluster_id: &str,
    ) -> Result<Decision<BrokerRegistrationResponse>, ApiError> {
        check_cluster_id(request, cluster_id)?;
        let broker_id = BrokerId(request.broker_id.0);
        let has_directories =
            self.image.features.metadata_version() >= MetadataVersion::IBP_3_7_IV2;
        // Brokers before Apache Kafka 3.7 name none.
        if has_directories {
            self.check_directories(broker_id, &request.log_dirs)?;
        }
        let features = self.check_features(request)?;
        let known = self.image.cluster.broker(broker_id);
        let existing = known.map(BrokerRegistration::record);
        let current = existing.filter(|existing| existing.incarnation_id == request.incarnation_id);
        let mut records = Vec::new();
        // In a cluster, an id that was unregistered can still be among the eligible leader replicas.
        if current.is_none() && (existing.is_some() || !self.config.is_single_node()) {
            let kind = match known {
                Some(known) if known.epoch() == request.previous_broker_epoch => {
                    ShutdownKind::Clean
                }
                Some(known) if knows_its_losses(known, request) => ShutdownKind::Clean,
                _ => ShutdownKind::Unclean,
            };
            records = self.end_incarnation(broker_id, kind);
            if !reports_logs(request) {
                let image = self.image_after(&records);
                let after = Controller {
                    image: &image,
                    ..*self
                };
                records.extend(after.replace_last_leader(broker_id, &request.log_dirs));
            }
        }
        let mut log_dirs = match has_directories {
            true => request.log_dirs.clone(),
            false => Vec::new(),
        };
        log_dirs.sort();
        let broker_epoch = current.map_or(self.next_offset.0, |current| current.broker_epoch);
        let listeners = request.listeners.iter().map(|listener| BrokerEndpoint {
            name: listener.name.to_string(),
            host: listener.host.to_string(),
            port: listener.port,
            security_protocol: listener.security_protocol,
        });
        let record = RegisterBrokerRecord {
            broker_id,
            is_migrating_zk_broker: false,
            incarnation_id: request.incarnation_id,
            broker_epoch,
            end_points: listeners.collect(),
            features,
            rack: request.rack.as_ref().map(ToString::to_string),
            fenced: current.is_none_or(|current| current.fenced),
            in_controlled_shutdown: current.is_some_and(|current| current.in_controlled_shutdown),
            log_dirs,
            cordoned_log_dirs: None,
        };
        records.push(record.into());
        records.extend(self.apply_replication_settings(&records));
        Ok(Decision {
            records,
            response: BrokerRegistrationResponse::default().with_broker_epoch(broker_epoch),
        })
    }

    /// Unfence a registered broker, which becomes the leader of every partition without a leader for which it is
    /// eligible.
    pub(crate) fn unfence_broker(&self, broker_id: BrokerId) -> Decision<()> {
        let Some(broker) = self
            .image
            .cluster
            .broker(broker_id)
            .filter(|broker| broker.record().fenced)
        else {
            return Decision::without_records(());
        };
        let mut records = vec![registration_change(broker_id, broker.epoch(), UNFENCE, 0)];
        records.extend(self.partition_changes(BrokerEvent::Unfenced(broker_id)));
        Decision {
            records,
            response: (),
        }
    }

    /// Complete the recovery of the partitions led by `broker_id` after an unclean election. With a single replica
    /// there is nothing else to recover.
    pub(crate) fn complete_leader_recovery(&self, broker_id: BrokerId) -> Decision<()> {
        let mut records = Vec::new();
        for topic in self.image.topics.iter() {
            let recovering = topic.partitions().filter(|(_, partition)| {
                partition.leader == broker_id
                    && partition.leader_recovery_state == LeaderRecoveryState::Recovering
            });
            records.extend(recovering.map(|(partition_id, _)| {
                MetadataRecord::from(PartitionChangeRecord {
                    topic_id: topic.id(),
                    partition_id,
                    leader_recovery_state: RECOVERED,
                    ..Default::default()
                })
            }));
        }
        Decision {
            records,
            response: (),
        }
    }

    /// The first step of a controlled shutdown: move the leaderships of a broker to other replicas if possible, and keep it
    /// from getting new ones.
    pub(super) fn begin_controlled_shutdown(
        &self,
        broker: &BrokerRegistration,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if !broker.record().in_controlled_shutdown {
            records.push(registration_change(broker.id(), broker.epoch(), 0, 1));
        }
        records.extend(self.partition_changes(BrokerEvent::CleanShutdown(broker.id())));
        records
    }

    /// Controlled shutdown in one step, which waits for no other broker: move the leaderships away, and fence the broker.
    pub fn shut_down_broker(&self, broker_id: BrokerId) -> Decision<()> {
        let Some(broker) = self
            .image
            .cluster
            .broker(broker_id)
            .filter(|broker| !broker.record().fenced)
        else {
            return Decision::without_records(());
        };
        let mut records = self.begin_controlled_shutdown(broker);
        records.push(fencing_record(broker));
        Decision {
            records,
            response: (),
        }
    }

    /// Fence a broker, which leaves all ISRs (`ReplicationControlManager.handleBrokerFenced`).
    pub(super) fn fence_broker(&self, broker_id: BrokerId) -> Decision<()> {
        let broker = self.image.cluster.broker(broker_id);
        let Some(broker) = broker.filter(|broker| !broker.record().fenced) else {
            return Decision::without_records(());
        };
        let mut records = self.partition_changes(BrokerEvent::CleanShutdown(broker_id));
        records.push(fencing_record(broker));
        Decision {
            records,
            response: (),
        }
    }

    /// Remove the leaderships of the previous incarnation. The kind of shutdown only matters with eligible leader
    /// replicas enabled.
    fn end_incarnation(&self, broker_id: BrokerId, kind: ShutdownKind) -> Vec<MetadataRecord> {
        let has_elr = self.image.features.level(ELR_FEATURE) > 0;
        self.partition_changes(match kind {
            ShutdownKind::Unclean if has_elr => BrokerEvent::UncleanShutdown(broker_id),
            _ => BrokerEvent::CleanShutdown(broker_id),
        })
    }

    fn check_directories(&self, broker_id: BrokerId, directories: &[Uuid]) -> Result<(), ApiError> {
        let invalid =
            |message: String| Err(ApiError::new(ResponseError::InvalidRegistration, message));
        if directories.is_empty() {
            return invalid("No directories specified in request".into());
        }
        if !directories.iter().all(|id| is_directory_id(*id)) {
            return invalid("Reserved directory ID in request".into());
        }
        if directories.iter().distinct().len() != directories.len() {
            return invalid("Duplicate directory ID in request".into());
        }
        for other in self
            .image
            .cluster
            .brokers()
            .filter(|other| other.id() != broker_id)
        {
            if let Some(shared) = other
                .record()
                .log_dirs
                .iter()
                .find(|directory| directories.contains(directory))
            {
                let shared = ottla_protocol::ids::TopicId(*shared);
                return invalid(format!(
                    "Broker {} is already registered with directory {shared}",
                    other.id()
                ));
            }
        }
        Ok(())
    }

    /// Check that the broker supports the level of every feature in the cluster, which is 0 for those that are not finalized.
    fn check_features(
        &self,
        request: &BrokerRegistrationRequest,
    ) -> Result<Vec<BrokerFeature>, ApiError> {
        let range_of = |name: &str| {
            let feature = request
                .features
                .iter()
                .find(|feature| feature.name.as_str() == name);
            feature.map_or((0, 0), |feature| {
                (feature.min_supported_version, feature.max_supported_version)
            })
        };
        let finalized = &self.image.features;
        let listed = request.features.iter().map(|feature| &*feature.name);
        if !listed.clone().any(|name| name == METADATA_VERSION_FEATURE) {
            let message = format!("Request features do not contain '{METADATA_VERSION_FEATURE}'");
            return Err(ApiError::new(ResponseError::InvalidRegistration, message));
        }
        let names = listed.chain(finalized.finalized().map(|(name, _)| name));
        for name in names.chain([KRAFT_VERSION_FEATURE]) {
            let level = self.feature_level(name);
            let (low, high) = range_of(name);
            if !(low..=high).contains(&level) {
                let message = format!(
                    "Unable to register because the broker does not support finalized version {level} of {name}. The \
                     broker wants a version between {low} and {high}, inclusive."
                );
                return Err(ApiError::new(ResponseError::UnsupportedVersion, message));
            }
        }
        let features = request.features.iter().map(|feature| BrokerFeature {
            name: feature.name.to_string(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
        });
        Ok(features.collect())
    }
}

fn check_cluster_id(request: &BrokerRegistrationRequest, cluster_id: &str) -> Result<(), ApiError> {
    let requested = request.cluster_id.as_str();
    if requested == cluster_id {
        return Ok(());
    }
    let message = format!("Expected cluster ID {cluster_id}, but got cluster ID {requested}");
    Err(ApiError::new(ResponseError::InconsistentClusterId, message))
}

fn announces(request: &BrokerRegistrationRequest, name: &str) -> bool {
    (request.features.iter()).any(|feature| &*feature.name == name)
}

fn reports_logs(request: &BrokerRegistrationRequest) -> bool {
    announces(request, PRESENCE_FEATURE)
}

/// Whether the process of the request knows which acknowledged records the crash of the registered one may have cost.
fn knows_its_losses(known: &BrokerRegistration, request: &BrokerRegistrationRequest) -> bool {
    has_feature(known, FLUSH_FEATURE)
        && is_same_node(known, request)
        // An earlier release does not read which replicas were ahead of their disks.
        && (!has_feature(known, MAJORITY_FEATURE) || announces(request, MAJORITY_FEATURE))
}

/// Whether the request is from a broker of Ottla with all directories of the registered one. It may have added some.
fn is_same_node(known: &BrokerRegistration, request: &BrokerRegistrationRequest) -> bool {
    let (old, new) = (&known.record().log_dirs, &request.log_dirs);
    has_feature(known, PRESENCE_FEATURE)
        && reports_logs(request)
        && !old.is_empty()
        && old.iter().all(|id| new.contains(id))
}

/// The record that fences a broker.
pub(super) fn fencing_record(broker: &BrokerRegistration) -> MetadataRecord {
    registration_change(broker.id(), broker.epoch(), FENCE, 0)
}

fn registration_change(
    broker_id: BrokerId,
    broker_epoch: i64,
    fenced: i8,
    in_controlled_shutdown: i8,
) -> MetadataRecord {
    BrokerRegistrationChangeRecord {
        broker_id,
        broker_epoch,
        fenced,
        in_controlled_shutdown,
        ..Default::default()
    }
    .into()
}
