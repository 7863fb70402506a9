//! Broker registration, unfencing and shutdown (`ClusterControlManager.registerBroker`,
//! `ReplicationControlManager.handleBrokerUnfenced` and related methods).
//!
//! A broker is fenced when it registers: it leads no partitions and is not returned to clients. It is unfenced once it
//! has opened its logs. After a clean shutdown its partitions have no leader in the meantime; after an unclean one, the
//! new registration first removes it as leader. So every start of a broker begins a new leader epoch for each of its
//! partitions.

use ottla_protocol::ResponseError;
use ottla_protocol::ids::BrokerId;
use ottla_protocol::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};
use uuid::Uuid;

use super::partition_change::BrokerEvent;
use super::{ApiError, Controller, Decision};
use crate::computation::sort::{ColdCollect, ColdSort};
use crate::metadata::image::LeaderRecoveryState;
use crate::metadata::record::{
    BrokerEndpoint, BrokerFeature, BrokerRegistrationChangeRecord, METADATA_VERSION_FEATURE,
    MetadataRecord, MetadataVersion, PartitionChangeRecord, RegisterBrokerRecord, is_directory_id,
};

/// The highest supported level of `share.version` (`ShareVersion.SV_2`).
pub const SHARE_VERSION: i16 = 2;
/// The highest supported level of `streams.version` (`StreamsVersion.SV_1`).
pub const STREAMS_VERSION: i16 = 1;

/// All features with their minimum and maximum levels. The maximum must be accurate, because it prevents the controller
/// from finalizing a higher level, and the broker from opening the log of such a cluster.
const FEATURES: [(&str, i16, i16); 7] = [
    ("eligible.leader.replicas.version", 0, 1),
    ("group.version", 0, 1),
    ("kraft.version", 0, 1),
    (
        METADATA_VERSION_FEATURE,
        MetadataVersion::MINIMUM.0,
        MetadataVersion::MAXIMUM.0,
    ),
    ("share.version", 0, SHARE_VERSION),
    ("streams.version", 0, STREAMS_VERSION),
    ("transaction.version", 0, 2),
];

/// The features that this broker supports, with their minimum and maximum levels.
pub fn supported_features() -> impl Iterator<Item = (&'static str, i16, i16)> {
    FEATURES.into_iter().filter(|(_, _, max)| *max > 0)
}

/// How the previous process of a broker ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ShutdownKind {
    /// All acknowledged records are on disk.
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
        if request.cluster_id.as_str() != cluster_id {
            let message = format!(
                "Expected cluster ID {cluster_id}, but got cluster ID {}",
                request.cluster_id.as_str()
            );
            return Err(ApiError::new(ResponseError::InconsistentClusterId, message));
        }
        let broker_id = BrokerId(request.broker_id.0);
        self.check_directories(broker_id, &request.log_dirs)?;
        let features = self.check_features(request)?;
        let existing = self
            .image
            .cluster
            .broker(broker_id)
            .map(|broker| broker.record());
        let current = existing.filter(|existing| existing.incarnation_id == request.incarnation_id);
        let mut records = Vec::new();
        if let (Some(existing), None) = (existing, current) {
            let kind = if existing.broker_epoch == request.previous_broker_epoch {
                ShutdownKind::Clean
            } else {
                ShutdownKind::Unclean
            };
            records = self.end_incarnation(broker_id, kind);
        }
        let has_directories =
            self.image.features.metadata_version() >= MetadataVersion::IBP_3_7_IV2;
        let mut log_dirs = match has_directories {
            true => request.log_dirs.clone(),
            false => Vec::new(),
        };
        log_dirs.cold_sort();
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
        Ok(Decision {
            records,
            response: BrokerRegistrationResponse::default().with_broker_epoch(broker_epoch),
        })
    }

    /// Unfence a registered broker, which becomes the leader of every partition without a leader for which it is
    /// eligible.
    pub fn unfence_broker(&self, broker_id: BrokerId) -> Decision<()> {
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
    pub fn complete_leader_recovery(&self, broker_id: BrokerId) -> Decision<()> {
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

    /// Controlled shutdown: move the leaderships of a broker to other replicas if possible, and fence the broker.
    pub fn shut_down_broker(&self, broker_id: BrokerId) -> Decision<()> {
        let Some(broker) = self
            .image
            .cluster
            .broker(broker_id)
            .filter(|broker| !broker.record().fenced)
        else {
            return Decision::without_records(());
        };
        let mut records = vec![registration_change(broker_id, broker.epoch(), 0, 1)];
        records.extend(self.partition_changes(BrokerEvent::CleanShutdown(broker_id)));
        records.push(registration_change(broker_id, broker.epoch(), FENCE, 0));
        Decision {
            records,
            response: (),
        }
    }

    /// Fence a broker that has sent no heartbeats for too long (`ReplicationControlManager.handleBrokerFenced`). This node is
    /// the only broker of its cluster, so only simulations of larger ones need it.
    #[cfg(test)]
    pub(crate) fn fence_broker(&self, broker_id: BrokerId) -> Decision<()> {
        let broker = self.image.cluster.broker(broker_id);
        let Some(broker) = broker.filter(|broker| !broker.record().fenced) else {
            return Decision::without_records(());
        };
        let mut records = self.partition_changes(BrokerEvent::CleanShutdown(broker_id));
        records.push(registration_change(broker_id, broker.epoch(), FENCE, 0));
        Decision {
            records,
            response: (),
        }
    }

    /// Remove the leaderships of the previous incarnation. The kind of shutdown only matters with eligible leader
    /// replicas enabled.
    fn end_incarnation(&self, broker_id: BrokerId, kind: ShutdownKind) -> Vec<MetadataRecord> {
        let has_elr = self
            .image
            .features
            .level("eligible.leader.replicas.version")
            > 0;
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

    /// Check that the broker supports all finalized features.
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
        let version = (
            METADATA_VERSION_FEATURE,
            self.image.features.metadata_version().0,
        );
        for (name, level) in self.image.features.finalized().chain([version]) {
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
