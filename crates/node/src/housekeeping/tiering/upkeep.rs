//! Repairs the configs and the replicas of `__remote_log_metadata`.
//!
//! The topic may have been created by a client of an earlier release, or by a single node that has become a cluster. Its
//! partitions get as many replicas as the tiered topic with the most, up to the number with which it would be created.
//! So it follows the topics when a cluster grows, and lets the cluster shrink again.
//!
//! Every broker with a tier does this. They ask for the same changes, because these depend only on the metadata.

use std::time::Duration;

use ottla_config::remote_storage::MetadataTopicSettings;
use ottla_metadata::image::{ConfigResourceType, MetadataImage, PartitionRegistration};
use ottla_metadata::service::MetadataService;
use ottla_metadata::tier_metadata;
use ottla_protocol::ids::{BrokerId, PartitionIndex};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId as WireId, IncrementalAlterConfigsRequest,
};
use ottla_runtime::computation::spawn;
use ottla_runtime::shutdown::Shutdown;
use ottla_tiering::record::TOPIC;

const MIN_IN_SYNC: &str = "min.insync.replicas";
/// The topic is checked at least this often.
const MAX_PERIOD: Duration = Duration::from_secs(5);
/// The pause after a request, so that a controller that refuses it is not asked all the time.
const AFTER_REQUEST: Duration = Duration::from_secs(5);

/// What is wrong with the topic.
#[derive(Debug, Default, PartialEq, Eq)]
struct Faults {
    /// The configs that it needs.
    configs: Vec<(&'static str, String)>,
    /// The number of replicas that it needs, if a partition has fewer.
    replicas: Option<usize>,
    /// The new replicas of those partitions for which there are brokers.
    moves: Vec<(PartitionIndex, Vec<BrokerId>)>,
}

impl Faults {
    fn from_image(image: &MetadataImage, settings: MetadataTopicSettings) -> Self {
        let Some(topic) = image.topics.by_name(TOPIC) else {
            return Self::default();
        };
        let own = image.configs.topic(TOPIC);
        let corrections = tier_metadata::corrections(own).into_iter();
        let mut faults = Self {
            configs: corrections
                .map(|(name, value)| (name, value.to_owned()))
                .collect(),
            ..Self::default()
        };
        let tiered = tier_metadata::tiered_topics(image).flat_map(|topic| topic.partitions());
        let most = tiered.map(|(_, partition)| factor(partition)).max();
        let configured = usize::from(settings.replicas.unsigned_abs());
        let wanted = most.unwrap_or(1).min(configured);
        for (index, partition) in topic.partitions() {
            if partition.replicas.len() - partition.adding_replicas.len() >= wanted {
                continue;
            }
            faults.replicas = Some(wanted);
            let replicas = with_more_replicas(image, index, partition, wanted);
            if !partition.is_reassigning() && replicas.len() > partition.replicas.len() {
                faults.moves.push((index, replicas));
            }
        }
        // A single node creates the topic with 1.
        let minimum = settings.min_in_sync_replicas.min(settings.replicas);
        let is_low = (own.get(MIN_IN_SYNC))
            .is_none_or(|text| text.trim().parse().is_ok_and(|set: i16| set < minimum));
        if is_low
            && topic
                .partitions()
                .all(|(_, one)| one.isr.len() >= configured)
        {
            faults.configs.push((MIN_IN_SYNC, minimum.to_string()));
        }
        faults
    }
}

/// The number of replicas of a partition when its reassignment is complete.
fn factor(partition: &PartitionRegistration) -> usize {
    partition.replicas.len() - partition.removing_replicas.len()
}

/// The replicas of a partition with running brokers added until there are `wanted`. Racks without a replica come first,
/// and the partitions begin their search at different brokers.
fn with_more_replicas(
    image: &MetadataImage,
    index: PartitionIndex,
    partition: &PartitionRegistration,
    wanted: usize,
) -> Vec<BrokerId> {
    let usable = (image.cluster.brokers())
        .filter(|broker| broker.is_active() && broker.has_uncordoned_dirs());
    let mut free: Vec<BrokerId> = usable.map(|broker| broker.id()).collect();
    free.retain(|id| !partition.is_replica(*id));
    let first = index.0.unsigned_abs() as usize % free.len().max(1);
    free.rotate_left(first);
    let rack = |id: &BrokerId| image.cluster.broker(*id)?.record().rack.as_deref();
    let mut replicas = partition.replicas.clone();
    while replicas.len() < wanted && !free.is_empty() {
        let in_new_rack =
            (free.iter()).position(|id| replicas.iter().all(|other| rack(other) != rack(id)));
        replicas.push(free.remove(in_new_rack.unwrap_or(0)));
    }
    replicas
}

fn faults(metadata: &MetadataService) -> Faults {
    let remote = metadata.config.remote_storage();
    remote.map_or_else(Faults::default, |remote| {
        Faults::from_image(&metadata.image(), remote.metadata_topic)
    })
}

/// What is wrong with the topic, and not repaired yet.
pub(super) fn problem(metadata: &MetadataService) -> Option<String> {
    let faults = faults(metadata);
    let of_replicas = faults.replicas.map(|wanted| {
        format!("{TOPIC} has fewer replicas than the tiered topics that it maps: it needs {wanted}")
    });
    let of_configs = || {
        let (name, value) = faults.configs.first()?;
        Some(format!("{TOPIC} needs the config {name}={value}"))
    };
    of_replicas.or_else(of_configs)
}

/// Check the topic after each `interval`, until the shutdown.
pub(super) fn start(metadata: MetadataService, interval: Duration, shutdown: Shutdown) {
    spawn::task(async move {
        let upkeep = async {
            loop {
                tokio::time::sleep(interval.min(MAX_PERIOD)).await;
                if mend(&metadata, faults(&metadata)).await {
                    tokio::time::sleep(AFTER_REQUEST).await;
                }
            }
        };
        tokio::select! {
            () = upkeep => {}
            () = shutdown.requested() => {}
        }
    });
}

/// Ask the controller for the changes. False if there are none. What it refuses remains a [`problem`].
async fn mend(metadata: &MetadataService, faults: Faults) -> bool {
    let name = StrBytes::from_static_str(TOPIC);
    if !faults.configs.is_empty() {
        let set = |(name, value): &(&'static str, String)| {
            AlterableConfig::default()
                .with_name(StrBytes::from_static_str(name))
                .with_value(Some(StrBytes::from_string(value.clone())))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(ConfigResourceType::TOPIC.0)
            .with_resource_name(name.clone())
            .with_configs(faults.configs.iter().map(set).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let answer = metadata.controller.incremental_alter_configs(request).await;
        if answer.is_ok_and(|answer| answer.responses.iter().all(|one| one.error_code == 0)) {
            ottla_runtime::info!(configs = ?faults.configs, "corrected the configs of {TOPIC}");
        }
    }
    if !faults.moves.is_empty() {
        let partition = |(index, replicas): &(PartitionIndex, Vec<BrokerId>)| {
            ReassignablePartition::default()
                .with_partition_index(index.0)
                .with_replicas(Some(replicas.iter().map(|id| WireId(id.0)).collect()))
        };
        let topic = ReassignableTopic::default()
            .with_name(name.into())
            .with_partitions(faults.moves.iter().map(partition).collect());
        let request = AlterPartitionReassignmentsRequest::default().with_topics(vec![topic]);
        let answer = metadata
            .controller
            .alter_partition_reassignments(request)
            .await;
        let topics = answer.iter().flat_map(|answer| &answer.responses);
        let started =
            (topics.flat_map(|topic| &topic.partitions)).filter(|one| one.error_code == 0);
        if let partitions @ 1.. = started.count() {
            ottla_runtime::info!(
                partitions,
                replicas = faults.replicas,
                "giving {TOPIC} as many replicas as the tiered topics have"
            );
        }
    }
    !faults.configs.is_empty() || !faults.moves.is_empty()
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::TopicId;
    use uuid::Uuid;

    use super::*;
    use ottla_metadata::record::{ConfigRecord, RegisterBrokerRecord, TopicRecord};

    const SETTINGS: MetadataTopicSettings = MetadataTopicSettings {
        partitions: 1,
        replicas: 3,
        min_in_sync_replicas: 2,
    };

    /// Four brokers, of which only the last is in another rack, and the replicas of the topic and of a tiered one.
    fn image(of_map: &[i32], of_tiered: &[i32]) -> MetadataImage {
        let mut image = MetadataImage::default();
        for id in 1..=4 {
            let broker = RegisterBrokerRecord {
                broker_id: BrokerId(id),
                rack: Some((id / 4).to_string()),
                fenced: false,
                ..Default::default()
            };
            image.replay(&broker.into()).unwrap();
        }
        for (number, name, replicas) in [(7, TOPIC, of_map), (8, "t", of_tiered)] {
            let (topic_id, name) = (TopicId(Uuid::from_u128(number)), name.to_owned());
            image
                .replay(&TopicRecord { name, topic_id }.into())
                .unwrap();
            let ids: Vec<BrokerId> = replicas.iter().copied().map(BrokerId).collect();
            let partition =
                PartitionRegistration::new(ids.clone(), vec![Uuid::nil(); ids.len()], ids);
            image
                .replay(&partition.to_record(topic_id, PartitionIndex(0)).into())
                .unwrap();
        }
        let tiered = ConfigRecord {
            resource_type: ConfigResourceType::TOPIC.0,
            resource_name: "t".into(),
            name: "remote.storage.enable".into(),
            value: Some("true".into()),
        };
        image.replay(&tiered.into()).unwrap();
        image
    }

    #[test]
    fn the_replicas_follow_those_of_the_tiered_topics() {
        let table: [(&[i32], &[i32], &[i32]); 4] = [
            (&[1], &[2], &[]),
            (&[1], &[1, 2], &[1, 4]),
            (&[1], &[1, 2, 3, 4], &[1, 4, 2]),
            (&[1, 2, 3], &[1], &[]),
        ];
        for (of_map, of_tiered, expected) in table {
            let faults = Faults::from_image(&image(of_map, of_tiered), SETTINGS);
            let moved = faults.moves.iter().flat_map(|(_, replicas)| replicas);
            assert_eq!(moved.map(|id| id.0).collect::<Vec<_>>(), expected);
            assert_eq!(faults.replicas.is_some(), !expected.is_empty());
        }
    }

    #[test]
    fn a_topic_that_a_client_has_created_gets_its_configs() {
        let needs = |of_map: &[i32], name, value: &str| {
            let faults = Faults::from_image(&image(of_map, &[1]), SETTINGS);
            faults.configs.contains(&(name, value.to_owned()))
        };
        assert!(needs(&[1], "retention.ms", "-1") && needs(&[1], "retention.bytes", "-1"));
        assert!(!needs(&[1], MIN_IN_SYNC, "2") && needs(&[1, 2, 3], MIN_IN_SYNC, "2"));
    }
}
