//! Tests of the controller's decisions on a simulated cluster, in which they are replayed immediately.

mod acls;
mod alter_partition;
mod client_quotas;
mod configs;
mod delegation_tokens;
mod demotions;
mod directories;
mod elections;
mod healing;
mod heartbeats;
mod mutation_quota;
mod reassignments;
mod registration;
mod replication_defaults;
mod returning_brokers;
mod scram;
mod simulation;
mod tier_metadata;
mod topics;
mod update_features;
mod world;

use std::cell::Cell;

use ottla_metadata::features::supported_features;
use ottla_metadata::image::{PartitionRegistration, TopicImage};
use ottla_metadata::record::{FeatureLevelRecord, MetadataVersion, PartitionRecord, TopicRecord};
use ottla_protocol::ids::{PartitionIndex, TopicId};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages;
use ottla_protocol::messages::BrokerRegistrationRequest;
use ottla_protocol::messages::broker_registration_request::Feature;

use super::*;

const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";

struct Cluster {
    image: MetadataImage,
    config: BrokerConfig,
    now: Timestamp,
    offset: i64,
    last_id: Cell<u128>,
}

impl Cluster {
    /// A cluster without registered brokers, with or without eligible leader replicas.
    fn empty(elr: bool) -> Self {
        let image = MetadataImage::default();
        let config = BrokerConfig::default();
        let mut cluster = Self {
            image,
            config,
            now: Timestamp(1_000),
            offset: 0,
            last_id: Cell::new(1_000),
        };
        cluster.feature("metadata.version", MetadataVersion::IBP_4_1_IV1.0);
        cluster.feature("eligible.leader.replicas.version", i16::from(elr));
        cluster
    }

    /// A cluster in which broker 1 is running.
    fn new() -> Self {
        let mut cluster = Self::empty(false);
        cluster.start(1, -1);
        cluster
    }

    fn with(overrides: &[(&str, &str)]) -> Self {
        let mut cluster = Self::new();
        cluster.config = BrokerConfig::with_overrides(overrides.iter().copied()).unwrap();
        cluster
    }

    fn feature(&mut self, name: &str, feature_level: i16) {
        self.apply(Decision {
            records: vec![
                FeatureLevelRecord {
                    name: name.into(),
                    feature_level,
                }
                .into(),
            ],
            response: (),
        });
    }

    /// Make a decision and replay its records.
    fn run<R>(&mut self, decide: impl FnOnce(&Controller<'_>) -> Decision<R>) -> R {
        let decision = self.decide(decide);
        self.apply(decision)
    }

    fn decide<R>(&self, decide: impl FnOnce(&Controller<'_>) -> R) -> R {
        let new_id = || {
            self.last_id.set(self.last_id.get() + 1);
            Uuid::from_u128(self.last_id.get())
        };
        decide(&Controller {
            image: &self.image,
            config: &self.config,
            now: self.now,
            next_offset: Offset(self.offset),
            kraft_version: 1,
            new_id: &new_id,
            partition_change_allowed: &|_| true,
        })
    }

    fn apply<R>(&mut self, decision: Decision<R>) -> R {
        for record in &decision.records {
            // Records also have to be encodable.
            record
                .encode(
                    record.version_at(MetadataVersion::IBP_4_1_IV1),
                    &mut Vec::new(),
                )
                .unwrap();
            self.image.replay(record).unwrap();
        }
        self.offset += i64::try_from(decision.records.len()).unwrap();
        decision.response
    }

    /// Register and unfence a new process of `broker`, and return its epoch.
    fn start(&mut self, broker: i32, previous_epoch: i64) -> i64 {
        let request = self.registration(broker, previous_epoch);
        let epoch = self
            .run(|controller| controller.register_broker(&request, CLUSTER_ID).unwrap())
            .broker_epoch;
        self.run(|controller| controller.unfence_broker(BrokerId(broker)));
        self.run(|controller| controller.complete_leader_recovery(BrokerId(broker)));
        epoch
    }

    fn registration(&self, broker: i32, previous_epoch: i64) -> BrokerRegistrationRequest {
        self.last_id.set(self.last_id.get() + 1);
        let features = supported_features().map(|(name, low, high)| {
            let name = StrBytes::from_static_str(name);
            Feature::default()
                .with_name(name)
                .with_min_supported_version(low)
                .with_max_supported_version(high)
        });
        BrokerRegistrationRequest::default()
            .with_broker_id(messages::BrokerId(broker))
            .with_cluster_id(StrBytes::from_static_str(CLUSTER_ID))
            .with_incarnation_id(Uuid::from_u128(self.last_id.get()))
            .with_features(features.collect())
            .with_log_dirs(vec![Uuid::from_u128(
                200 + u128::from(broker.unsigned_abs()),
            )])
            .with_previous_broker_epoch(previous_epoch)
    }

    /// Create topic `t`, whose partitions are given by replicas, ISR and leader.
    fn add_topic(&mut self, partitions: &[(&[i32], &[i32], i32)]) {
        let topic_id = TopicId(Uuid::from_u128(700));
        let brokers = |ids: &[i32]| ids.iter().map(|id| BrokerId(*id)).collect::<Vec<_>>();
        let mut records = vec![
            TopicRecord {
                name: "t".into(),
                topic_id,
            }
            .into(),
        ];
        for (index, (replicas, isr, leader)) in (0..).zip(partitions) {
            let record = PartitionRecord {
                partition_id: PartitionIndex(index),
                topic_id,
                replicas: brokers(replicas),
                directories: vec![Uuid::from_u128(500); replicas.len()],
                isr: brokers(isr),
                leader: BrokerId(*leader),
                leader_epoch: ottla_protocol::ids::LeaderEpoch(0),
                partition_epoch: 0,
                ..Default::default()
            };
            records.push(record.into());
        }
        self.apply(Decision {
            records,
            response: (),
        });
    }

    fn topic(&self, name: &str) -> &TopicImage {
        self.image.topics.by_name(name).unwrap()
    }

    fn partition(&self, name: &str, index: i32) -> &PartitionRegistration {
        self.topic(name).partition(PartitionIndex(index)).unwrap()
    }
}

/// A cluster in which brokers 1 and 2 are running and 3 is not, with the partitions of topic `t` given by replicas, ISR
/// and leader.
fn cluster(partitions: &[(&[i32], &[i32], i32)]) -> Cluster {
    let mut cluster = Cluster::new();
    cluster.start(2, -1);
    cluster.add_topic(partitions);
    cluster
}

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

#[test]
fn brokers_and_partitions_can_be_written_at_every_metadata_version() {
    for level in (MetadataVersion::MINIMUM.0..=MetadataVersion::MAXIMUM.0).map(MetadataVersion) {
        let mut cluster = Cluster::empty(false);
        cluster.feature("metadata.version", level.0);
        cluster.start(1, -1);
        let directory = cluster.decide(|controller| controller.default_directory(BrokerId(1)));
        let replicas = vec![BrokerId(1)];
        let partition = PartitionRegistration::new(replicas.clone(), vec![directory], replicas);
        let topic_id = TopicId(Uuid::from_u128(500));
        let name = "t".to_owned();
        let records: [MetadataRecord; 2] = [
            TopicRecord { name, topic_id }.into(),
            (partition.to_record(topic_id, PartitionIndex(0))).into(),
        ];
        (records.iter()).for_each(|record| cluster.image.replay(record).unwrap());

        let mut read = MetadataImage::default();
        for record in cluster.image.to_records() {
            let mut bytes = Vec::new();
            record.encode(record.version_at(level), &mut bytes).unwrap();
            let (decoded, _) = MetadataRecord::decode(&bytes).unwrap();
            read.replay(&decoded).unwrap();
        }
        assert_eq!(
            read.topics.get(topic_id),
            cluster.image.topics.get(topic_id)
        );
    }
}
