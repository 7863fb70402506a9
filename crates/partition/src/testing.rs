//! Partitions for the tests of other modules, and a broker's partitions that follow metadata records.

#![allow(clippy::unwrap_used, reason = "only tests run this")]

use std::path::Path;
use std::sync::Arc;

use ottla_config::BrokerConfig;
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::record::{
    MetadataRecord, PartitionChangeRecord, PartitionRecord, RemoveTopicRecord, TopicRecord,
};
use ottla_protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, Timestamp, TopicId};
use ottla_protocol::record::{BatchBuilder, ValidBatch};
use ottla_runtime::clock::ManualClock;
use ottla_storage::fs::crash::CrashFs;
use ottla_storage::{Fs, LogDir};
use ottla_telemetry::Telemetry;
use uuid::Uuid;

use super::Partition;
use super::manager::PartitionManager;
use super::role::{Assignment, Role};

impl Partition {
    /// The partition, led by this broker in epoch 0.
    pub fn led(self) -> Arc<Self> {
        let partition = Arc::new(self);
        let assignment = Assignment {
            role: Role::Leader,
            leader_epoch: LeaderEpoch(0),
        };
        partition.apply(assignment, None);
        partition
    }
}

/// Broker 1 of a cluster, with the parts that follow the metadata. All data is in memory.
pub struct Node {
    pub disk: CrashFs,
    pub partitions: Arc<PartitionManager>,
    /// Called in order; the first one is `partitions`.
    pub publishers: Vec<Arc<dyn MetadataPublisher>>,
    pub image: Arc<MetadataImage>,
}

impl Default for Node {
    fn default() -> Self {
        Self::new()
    }
}

impl Node {
    pub fn new() -> Self {
        let disk = CrashFs::default();
        let fs: Arc<dyn Fs> = Arc::new(disk.clone());
        let dir = LogDir::open(Arc::clone(&fs), Path::new("/data")).unwrap();
        let config = Arc::new(BrokerConfig::default());
        let clock = Arc::new(ManualClock::new(Timestamp(0)));
        let telemetry = Arc::new(Telemetry::new(&config, clock.clone()));
        let image = Arc::new(MetadataImage::default());
        let dirs = vec![dir];
        let partitions =
            PartitionManager::open(config, clock, telemetry, fs, dirs, vec![], &image).unwrap();
        let partitions = Arc::new(partitions);
        Self {
            disk,
            publishers: vec![Arc::clone(&partitions) as _],
            partitions,
            image,
        }
    }

    /// Publish the image with these records applied.
    pub fn publish(&mut self, records: &[MetadataRecord]) {
        let mut delta = MetadataDelta::new(Arc::clone(&self.image));
        (records.iter()).for_each(|record| delta.replay(record).unwrap());
        self.image = Arc::new(delta.image().clone());
        for publisher in &self.publishers {
            publisher.publish(&delta, &self.image);
        }
    }

    /// Create a topic with replicas on brokers 1 and 2, led by broker 1. The other one is not in sync.
    pub fn create_topic(&mut self, name: &str, partitions: i32) {
        let topic_id = TopicId(Uuid::new_v4());
        let name = name.to_owned();
        let mut records = vec![TopicRecord { name, topic_id }.into()];
        records.extend((0..partitions).map(|index| {
            let replicas = vec![BrokerId(1), BrokerId(2)];
            let record = PartitionRecord {
                topic_id,
                isr: vec![BrokerId(1)],
                replicas,
                leader: BrokerId(1),
                leader_epoch: LeaderEpoch(0),
                partition_epoch: 0,
                partition_id: PartitionIndex(index),
                ..Default::default()
            };
            record.into()
        }));
        self.publish(&records);
    }

    pub fn delete_topic(&mut self, name: &str) {
        let topic_id = self.image.topics.by_name(name).unwrap().id();
        self.publish(&[RemoveTopicRecord { topic_id }.into()]);
    }

    /// The record that changes the leader and the replicas of a partition. It starts a new leader epoch.
    pub fn change(&self, topic: &str, index: i32, leader: i32, replicas: &[i32]) -> MetadataRecord {
        let replicas: Vec<_> = replicas.iter().copied().map(BrokerId).collect();
        let record = PartitionChangeRecord {
            topic_id: self.image.topics.by_name(topic).unwrap().id(),
            partition_id: PartitionIndex(index),
            leader: BrokerId(leader),
            isr: Some(vec![BrokerId(leader)]),
            replicas: Some(replicas),
            ..Default::default()
        };
        record.into()
    }

    /// Make broker `leader` lead partition 0 of a topic.
    pub fn elect(&mut self, topic: &str, leader: i32) {
        self.publish(&[self.change(topic, 0, leader, &[1, 2])]);
    }
}

/// A batch of one record.
pub fn batch() -> ValidBatch {
    let mut batch = BatchBuilder::new();
    batch.append(Timestamp(5), None, Some(b"v"));
    batch.build().unwrap()
}
