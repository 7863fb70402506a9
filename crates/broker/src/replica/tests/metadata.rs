//! The controller of the simulation: the real decisions, and the log of their records.

use std::cell::Cell;
use std::sync::Arc;

use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerId as WireId, ElectLeadersRequest,
    TopicName,
};
use uuid::Uuid;

use crate::config::BrokerConfig;
use crate::metadata::controller::{Controller, Decision};
use crate::metadata::delta::MetadataDelta;
use crate::metadata::image::{MetadataImage, PartitionRegistration};
use crate::metadata::record::{
    ConfigRecord, DIRECTORY_LOST, FeatureLevelRecord, MetadataRecord, MetadataVersion,
    PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
};
use crate::metadata::testing::{CLUSTER_ID, registration};
use crate::partition::manager::ReplicaDirectory;

pub(super) const TOPIC: &str = "t";
pub(super) const TOPIC_ID: TopicId = TopicId(Uuid::from_u128(700));
pub(super) const ONLY: PartitionIndex = PartitionIndex(0);

/// The id of the only data directory of a broker.
pub(super) fn directory_of(broker: BrokerId) -> Uuid {
    Uuid::from_u128(500 + broker.0 as u128)
}

pub(super) struct Metadata {
    pub(super) records: Vec<MetadataRecord>,
    pub(super) image: MetadataImage,
    config: BrokerConfig,
    last_id: Cell<u128>,
    incarnations: i32,
}

impl Metadata {
    /// A cluster in which `brokers` run. Each has a replica of the only partition.
    pub(super) fn new(brokers: &[BrokerId], min_isr: u64) -> Self {
        let mut metadata = Self {
            records: Vec::new(),
            image: MetadataImage::default(),
            config: BrokerConfig::default(),
            last_id: Cell::new(1_000),
            incarnations: 0,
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
            metadata.register(*broker, -1);
            metadata.run(|controller| controller.unfence_broker(*broker));
        }
        metadata.add_topic(TOPIC, 1);
        metadata.configure("min.insync.replicas", &min_isr.to_string());
        metadata.configure("segment.ms", "20000");
        metadata
    }

    /// Set a config of the topic.
    pub(super) fn configure(&mut self, name: &str, value: &str) {
        let record = ConfigRecord {
            resource_type: crate::metadata::image::ConfigResourceType::TOPIC.0,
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

    /// Record the directory of a replica as Apache Kafka's controller does: a lost one leaves the ISR, and a report that
    /// changes nothing leads to an election if there is no leader.
    pub(super) fn assign(&mut self, broker: BrokerId, replica: &ReplicaDirectory) {
        assert_eq!((replica.topic_id, replica.partition), (TOPIC_ID, ONLY));
        let known = self.partition().clone();
        let mut directories = known.directories.clone();
        directories[broker.0 as usize - 1] = replica.directory;
        if directories != known.directories {
            let change = PartitionChangeRecord {
                topic_id: TOPIC_ID,
                partition_id: ONLY,
                directories: Some(directories),
                ..Default::default()
            };
            self.append(vec![change.into()]);
        } else if replica.directory != DIRECTORY_LOST && !known.has_leader() {
            self.fence(broker);
            self.unfence(broker);
        }
        if replica.directory == DIRECTORY_LOST {
            self.run(|controller| {
                let mut decision = controller.fence_broker(broker);
                // The last record would fence the broker.
                decision.records.pop();
                decision
            });
        }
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

    /// Register a new process of a broker, and return its epoch.
    pub(super) fn register(&mut self, broker: BrokerId, previous_epoch: i64) -> i64 {
        self.incarnations += 1;
        let request = registration(self.incarnations)
            .with_broker_id(WireId(broker.0))
            .with_log_dirs(vec![directory_of(broker)])
            .with_previous_broker_epoch(previous_epoch);
        let registered = self.run(|controller| {
            let decision = controller.register_broker(&request, CLUSTER_ID);
            decision.unwrap()
        });
        registered.broker_epoch
    }

    pub(super) fn unfence(&mut self, broker: BrokerId) {
        self.run(|controller| controller.unfence_broker(broker));
    }

    pub(super) fn fence(&mut self, broker: BrokerId) {
        self.run(|controller| controller.fence_broker(broker));
    }

    pub(super) fn shut_down(&mut self, broker: BrokerId) {
        self.run(|controller| controller.shut_down_broker(broker));
    }

    pub(super) fn alter_partition(
        &mut self,
        request: &AlterPartitionRequest,
    ) -> AlterPartitionResponse {
        self.run(|controller| controller.alter_partition(request))
    }

    /// Make the preferred replica the leader, if it is in sync.
    pub(super) fn elect_preferred(&mut self) {
        let partition = TopicPartitions::default()
            .with_topic(TopicName(TOPIC.into()))
            .with_partitions(vec![ONLY.0]);
        let request = ElectLeadersRequest::default().with_topic_partitions(Some(vec![partition]));
        self.run(|controller| controller.elect_leaders(&request));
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
