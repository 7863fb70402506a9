//! The controller of the simulation: the real decisions, and the log of their records.

use std::cell::Cell;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::BrokerConfig;
use ottla_controller::decisions::{BrokerHeartbeatManager, Controller, Decision};
use ottla_controller::testing::{CLUSTER_ID, registration};
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::features::{
    CLEAR_ELR_FEATURE, FLUSH_FEATURE, MAJORITY_FEATURE, PRESENCE_FEATURE, REPLICA_FIELDS_FEATURE,
};
use ottla_metadata::image::{MetadataImage, PartitionRegistration};
use ottla_metadata::record::{
    ConfigRecord, ControllerFeature, DIRECTORY_LOST, FeatureLevelRecord, MetadataRecord,
    MetadataVersion, PartitionChangeRecord, PartitionRecord, RegisterControllerRecord,
    RemoveTopicRecord, TopicRecord,
};
use ottla_partition::manager::ReplicaDirectory;
use ottla_protocol::declared::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use ottla_protocol::declared::ottla_presence::{OttlaPresenceRequest, OttlaReplicaLog};
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::assign_replicas_to_dirs_request::{
    DirectoryData, PartitionData, TopicData,
};
use ottla_protocol::messages::broker_registration_request::Feature;
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionRequest, AlterPartitionResponse,
    AssignReplicasToDirsRequest, BrokerId as WireId, TopicName,
};
use uuid::Uuid;

pub(super) const TOPIC: &str = "t";
pub(super) const TOPIC_ID: TopicId = TopicId(Uuid::from_u128(700));
pub(super) const ONLY: PartitionIndex = PartitionIndex(0);

/// `broker.session.timeout.ms`.
pub(super) const SESSION: Duration = Duration::from_millis(500);

/// The id of the only data directory of a broker.
pub(super) fn directory_of(broker: BrokerId) -> Uuid {
    Uuid::from_u128(500 + broker.0 as u128)
}

pub(super) struct Metadata {
    pub(super) records: Vec<MetadataRecord>,
    pub(super) image: MetadataImage,
    config: BrokerConfig,
    heartbeats: Arc<BrokerHeartbeatManager>,
    last_id: Cell<u128>,
    incarnations: i32,
    /// The nodes have the features of Ottla's own. Otherwise they are like those of Apache Kafka.
    pub(super) has_majority_commits: bool,
}

impl Metadata {
    /// A cluster in which `brokers` run. Each has a replica of the only partition.
    pub(super) fn new(brokers: &[BrokerId], min_isr: u64) -> Self {
        Self::start(brokers, min_isr, false)
    }

    pub(super) fn with_majority_commits(brokers: &[BrokerId], min_isr: u64) -> Self {
        let mut metadata = Self::start(brokers, min_isr, true);
        let features = [MAJORITY_FEATURE, CLEAR_ELR_FEATURE].map(|name| ControllerFeature {
            name: name.to_owned(),
            ..Default::default()
        });
        let controller = RegisterControllerRecord {
            controller_id: 100,
            features: features.into(),
            ..Default::default()
        };
        metadata.append(vec![controller.into()]);
        metadata
    }

    fn start(brokers: &[BrokerId], min_isr: u64, has_majority_commits: bool) -> Self {
        let config = BrokerConfig::with_overrides([
            ("process.roles", "controller"),
            ("node.id", "100"),
            ("listeners", "CONTROLLER://localhost:9093"),
            ("controller.listener.names", "CONTROLLER"),
        ]);
        let mut metadata = Self {
            records: Vec::new(),
            image: MetadataImage::default(),
            config: config.unwrap(),
            heartbeats: Arc::new(BrokerHeartbeatManager::new(SESSION)),
            last_id: Cell::new(1_000),
            incarnations: 0,
            has_majority_commits,
        };
        let features = [
            ("metadata.version", MetadataVersion::MAXIMUM.0),
            ("eligible.leader.replicas.version", 1),
        ];
        for (name, feature_level) in features {
            let name = name.to_owned();
            let record = FeatureLevelRecord {
                name,
                feature_level,
            };
            metadata.append(vec![record.into()]);
        }
        for broker in brokers {
            metadata.register(*broker, -1, Duration::ZERO).unwrap();
            metadata.heartbeat(*broker, metadata.records.len(), false, Duration::ZERO);
        }
        metadata.add_topic(TOPIC, 1);
        metadata.configure("min.insync.replicas", &min_isr.to_string());
        metadata.configure("segment.ms", "20000");
        metadata
    }

    /// Set a config of the topic.
    pub(super) fn configure(&mut self, name: &str, value: &str) {
        let record = ConfigRecord {
            resource_type: ottla_metadata::image::ConfigResourceType::TOPIC.0,
            resource_name: TOPIC.to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        };
        self.append(vec![record.into()]);
    }

    /// Add a topic with replicas on all brokers, of which the first one leads.
    pub(super) fn add_topic(&mut self, name: &str, partitions: i32) {
        let brokers: Vec<_> = self.image.cluster.brokers().map(|one| one.id()).collect();
        let number = TOPIC_ID.0.as_u128() + self.image.topics.len() as u128;
        let (name, topic_id) = (name.to_owned(), TopicId(Uuid::from_u128(number)));
        self.append(vec![TopicRecord { name, topic_id }.into()]);
        for index in 0..partitions {
            let partition = PartitionRecord {
                topic_id,
                partition_id: PartitionIndex(index),
                replicas: brokers.clone(),
                isr: brokers.clone(),
                leader: brokers[0],
                leader_epoch: LeaderEpoch(0),
                directories: brokers.iter().copied().map(directory_of).collect(),
                ..Default::default()
            };
            self.append(vec![partition.into()]);
        }
    }

    pub(super) fn delete_topic(&mut self) {
        self.append(vec![RemoveTopicRecord { topic_id: TOPIC_ID }.into()]);
    }

    /// Make another member of the ISR the leader. False if `broker` is none, or cannot be elected.
    pub(super) fn elect(&mut self, broker: BrokerId) -> bool {
        let known = self.partition();
        let is_valid = known.leader != broker
            && known.isr.contains(&broker)
            && known.directory(broker) != Some(DIRECTORY_LOST)
            && self.image.cluster.is_active(broker);
        if is_valid {
            let change = PartitionChangeRecord {
                topic_id: TOPIC_ID,
                partition_id: ONLY,
                leader: broker,
                ..Default::default()
            };
            self.append(vec![change.into()]);
        }
        is_valid
    }

    /// A broker reports the directory of its replica.
    pub(super) fn assign(&mut self, broker: BrokerId, replica: &ReplicaDirectory) {
        let partition = PartitionData::default().with_partition_index(replica.partition.0);
        let topic = TopicData::default()
            .with_topic_id(replica.topic_id.0)
            .with_partitions(vec![partition]);
        let directory = DirectoryData::default()
            .with_id(replica.directory)
            .with_topics(vec![topic]);
        let request = AssignReplicasToDirsRequest::default()
            .with_broker_id(WireId(broker.0))
            .with_broker_epoch(self.epoch(broker))
            .with_directories(vec![directory]);
        let response = self.run(|controller| controller.assign_replicas_to_dirs(&request));
        assert_eq!(response.error_code, 0);
    }

    fn epoch(&self, broker: BrokerId) -> i64 {
        self.image.cluster.broker(broker).unwrap().epoch()
    }

    fn append(&mut self, records: Vec<MetadataRecord>) {
        (records.iter()).for_each(|record| self.image.replay(record).unwrap());
        self.records.extend(records);
    }

    fn run<R>(&mut self, decide: impl FnOnce(&Controller<'_>) -> Decision<R>) -> R {
        let new_id = || {
            self.last_id.set(self.last_id.get() + 1);
            Uuid::from_u128(self.last_id.get())
        };
        let decision = decide(&Controller {
            image: &self.image,
            config: &self.config,
            now: Timestamp(0),
            next_offset: Offset(self.records.len() as i64),
            kraft_version: 1,
            new_id: &new_id,
            partition_change_allowed: &|_| true,
        });
        self.append(decision.records);
        decision.response
    }

    /// Register a new process of a broker, and return its epoch. `None` while the previous one has a session.
    pub(super) fn register(
        &mut self,
        broker: BrokerId,
        previous_epoch: i64,
        now: Duration,
    ) -> Option<i64> {
        self.incarnations += 1;
        let mut request = registration(self.incarnations)
            .with_broker_id(WireId(broker.0))
            .with_log_dirs(vec![directory_of(broker)])
            .with_previous_broker_epoch(previous_epoch);
        if self.has_majority_commits {
            let names = [
                PRESENCE_FEATURE,
                FLUSH_FEATURE,
                MAJORITY_FEATURE,
                REPLICA_FIELDS_FEATURE,
            ];
            let feature = |name| Feature::default().with_name(StrBytes::from_static_str(name));
            request.features.extend(names.map(feature));
        }
        let heartbeats = Arc::clone(&self.heartbeats);
        let admitted =
            self.run(|controller| controller.admit_broker(&request, CLUSTER_ID, &heartbeats, now));
        admitted.ok()
    }

    /// A heartbeat of a broker that has applied this number of records.
    pub(super) fn heartbeat(
        &mut self,
        broker: BrokerId,
        applied: usize,
        want_shut_down: bool,
        now: Duration,
    ) -> BrokerHeartbeatResponse {
        let request = BrokerHeartbeatRequest {
            broker_id: broker.0,
            broker_epoch: self.epoch(broker),
            current_metadata_offset: applied as i64 - 1,
            want_shut_down,
            ..Default::default()
        };
        let heartbeats = Arc::clone(&self.heartbeats);
        self.run(|controller| controller.broker_heartbeat(&request, &heartbeats, now))
    }

    /// A broker reports its logs without a leader, and the controller holds the elections that it can.
    pub(super) fn report(&mut self, broker: BrokerId, logs: Vec<OttlaReplicaLog>, now: Duration) {
        let registered = self.image.cluster.broker(broker).unwrap();
        let request = OttlaPresenceRequest {
            broker_id: broker,
            incarnation_id: registered.record().incarnation_id,
            replicas: logs,
        };
        let heartbeats = Arc::clone(&self.heartbeats);
        heartbeats.heard(request, SocketAddr::from(([127, 0, 0, 1], 0)), now);
        self.run(|controller| controller.elect_by_logs(&heartbeats, now));
    }

    /// Leave the partition without a leader and an ISR, and with these eligible replicas.
    pub(super) fn make_eligible(&mut self, replicas: &[BrokerId]) {
        let change = PartitionChangeRecord {
            topic_id: TOPIC_ID,
            partition_id: ONLY,
            leader: ottla_metadata::record::NO_LEADER,
            isr: Some(Vec::new()),
            eligible_leader_replicas: Some(replicas.to_vec()),
            ..Default::default()
        };
        self.append(vec![change.into()]);
    }

    pub(super) fn reassign(&mut self, replicas: &[BrokerId]) {
        let replicas = replicas.iter().map(|id| WireId(id.0)).collect();
        let partition = ReassignablePartition::default().with_replicas(Some(replicas));
        let topic = ReassignableTopic::default()
            .with_name(TopicName(StrBytes::from_static_str(TOPIC)))
            .with_partitions(vec![partition]);
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        self.run(|controller| controller.alter_partition_reassignments(&request));
    }

    /// The heartbeat of a broker that steps aside.
    pub(super) fn ask_to_be_fenced(&mut self, broker: BrokerId, applied: usize, now: Duration) {
        let request = BrokerHeartbeatRequest {
            broker_id: broker.0,
            broker_epoch: self.epoch(broker),
            current_metadata_offset: applied as i64 - 1,
            want_fence: true,
            ..Default::default()
        };
        let heartbeats = Arc::clone(&self.heartbeats);
        self.run(|controller| controller.broker_heartbeat(&request, &heartbeats, now));
    }

    /// Fence the brokers whose sessions have expired.
    pub(super) fn fence_stale_brokers(&mut self, now: Duration) {
        let heartbeats = Arc::clone(&self.heartbeats);
        while self
            .run(|controller| controller.fence_stale_broker(&heartbeats, now))
            .is_some()
        {}
    }

    /// As [`Self::fence_stale_brokers`], but in one step, so that they all stay eligible.
    pub(super) fn fence_together(&mut self, now: Duration) {
        let heartbeats = Arc::clone(&self.heartbeats);
        self.run(|controller| controller.fence_failed_brokers(&heartbeats, now));
    }

    pub(super) fn alter_partition(
        &mut self,
        request: &AlterPartitionRequest,
    ) -> AlterPartitionResponse {
        self.run(|controller| controller.alter_partition(request))
    }

    /// Make the preferred replica the leader, if it is in sync.
    pub(super) fn elect_preferred(&mut self) {
        self.run(|controller| controller.elect_preferred_leaders(&[]));
    }

    pub(super) fn partition(&self) -> &PartitionRegistration {
        self.image.topics.partition(TOPIC_ID, ONLY).unwrap()
    }

    /// The changes by the records in a range.
    pub(super) fn delta(
        &self,
        image: &Arc<MetadataImage>,
        range: std::ops::Range<usize>,
    ) -> MetadataDelta {
        let mut delta = MetadataDelta::new(Arc::clone(image));
        let records = self.records[range].iter();
        records.for_each(|record| delta.replay(record).unwrap());
        delta
    }
}
