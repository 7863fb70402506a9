//! The requests that a broker refuses under Apache Kafka's controllers, which let the ELR go stale.
//!
//! These controllers keep a removed replica in the ELR. If its broker gets a replica again, they can elect that although
//! it has none of the records. And a change of `min.insync.replicas` clears the ELR and the last known leader even if a
//! partition has no leader, so that only an unclean election brings it back.

use ottla_config::BrokerConfig;
use ottla_config::dynamic::topic_config;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, PartitionIndex};

use super::{MetadataImage, PartitionRegistration};
use crate::api_error::ApiError;
use crate::features::{REASSIGNMENT_FEATURE, controllers_derive_elr, has_feature};
use crate::format::ELR_FEATURE;

/// The name of the config whose change clears the ELR.
pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// Whether the controllers of this node may keep removed replicas in the ELR.
pub fn may_be_stale(image: &MetadataImage, config: &BrokerConfig) -> bool {
    !config.is_single_node()
        && image.features.level(ELR_FEATURE) > 0
        && !controllers_derive_elr(&image.cluster)
}

/// Check a reassignment of a partition to `target`.
///
/// # Errors
/// It adds a replica that could be elected before it has the records.
pub fn check_reassignment(
    image: &MetadataImage,
    config: &BrokerConfig,
    (name, index): (&str, PartitionIndex),
    target: &[BrokerId],
) -> Result<(), ApiError> {
    let topic = image.topics.by_name(name);
    let partition = topic.and_then(|topic| topic.partition(index));
    let Some(partition) = partition.filter(|_| may_be_stale(image, config)) else {
        return Ok(());
    };
    let is_stale = |id: &&BrokerId| !partition.is_replica(**id) && is_listed(partition, **id);
    let mut stale = target.iter().filter(is_stale).peekable();
    if stale.peek().is_none() {
        return Ok(());
    }
    let settings = topic_config(&image.configs.layers(config, image.configs.topic(name)));
    // Apache Kafka limits the minimum ISR by the replicas of the first partition, and Ottla by those of this one.
    let first = topic.and_then(|topic| topic.partition(PartitionIndex(0)));
    let replicas = first.map_or(0, |it| it.replicas.len());
    let min_isr = usize::try_from(settings.min_insync_replicas).unwrap_or(1);
    let min_isr = min_isr.min(replicas.max(partition.replicas.len()));
    let clears_elr = partition.has_leader() && partition.isr.len() >= min_isr;
    if clears_elr || settings.unclean_leader_election_enable {
        return Ok(());
    }
    // A running broker of this release keeps its new replica from being elected, if it has the time to say so.
    let steps_aside = |id: BrokerId| {
        let broker = image.cluster.broker(id);
        partition.has_leader()
            && broker.is_some_and(|it| it.is_active() && has_feature(it, REASSIGNMENT_FEATURE))
    };
    let Some(broker) = stale.find(|id| !steps_aside(**id)) else {
        return Ok(());
    };
    let remedy = if partition.has_leader() {
        "Wait until the topic has no other reassignment and all its replicas are in sync"
    } else {
        "Start the brokers that have the partition first"
    };
    let message = format!(
        "Broker {broker} has no replica of {name}-{index} any more, but the controllers still list it as an eligible \
         leader. They could elect its empty log, and committed records would be lost. {remedy}, or choose another broker."
    );
    Err(ApiError::new(
        ResponseError::InvalidReplicaAssignment,
        message,
    ))
}

/// Check a change of `min.insync.replicas` for one topic, or else for the cluster.
///
/// # Errors
/// A partition without a leader would lose the replicas that can be elected.
pub fn check_min_isr_change(
    image: &MetadataImage,
    config: &BrokerConfig,
    only: Option<&str>,
) -> Result<(), ApiError> {
    if !may_be_stale(image, config) {
        return Ok(());
    }
    let depends_on_elr = |partition: &PartitionRegistration| {
        let mut replicas = partition.replicas.iter();
        !partition.has_leader() && replicas.any(|id| is_listed(partition, *id))
    };
    let topics = image.topics.iter();
    for topic in topics.filter(|topic| only.is_none_or(|name| name == &**topic.name())) {
        let name = topic.name();
        let Some((index, _)) = topic.partitions().find(|(_, it)| depends_on_elr(it)) else {
            continue;
        };
        let settings = topic_config(&image.configs.layers(config, image.configs.topic(name)));
        if settings.unclean_leader_election_enable {
            continue;
        }
        // The client may not be allowed to know the topics.
        let (partition, other_way) = match only {
            Some(_) => (format!("{name}-{index}"), ""),
            None => (
                "a partition".to_owned(),
                ", or change the config of single topics",
            ),
        };
        let message = format!(
            "Cannot change {MIN_INSYNC_REPLICAS} while {partition} has no leader: the controllers would forget its \
             eligible leader replicas, and it could stay offline until an unclean election. Start the brokers that have \
             the partition first{other_way}."
        );
        return Err(ApiError::new(ResponseError::InvalidConfig, message));
    }
    Ok(())
}

/// Whether the broker is in the ELR, or is the last known leader.
fn is_listed(partition: &PartitionRegistration, broker: BrokerId) -> bool {
    partition.eligible_leader_replicas.contains(&broker)
        || partition.last_known_elr.contains(&broker)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::TopicId;
    use uuid::Uuid;

    use super::*;
    use crate::image::ConfigResourceType;
    use crate::record::{
        BrokerFeature, ConfigRecord, ControllerFeature, FeatureLevelRecord, MetadataRecord,
        PartitionRecord, RegisterBrokerRecord, RegisterControllerRecord, TopicRecord,
    };

    const ID: TopicId = TopicId(Uuid::from_u128(100));

    fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    fn config(name: &str, value: &str) -> MetadataRecord {
        MetadataRecord::from(ConfigRecord {
            resource_type: ConfigResourceType::TOPIC.0,
            resource_name: "t".to_owned(),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        })
    }

    fn partition(index: i32, replicas: &[i32], isr: &[i32], elr: &[i32]) -> MetadataRecord {
        MetadataRecord::from(PartitionRecord {
            topic_id: ID,
            partition_id: PartitionIndex(index),
            replicas: ids(replicas),
            isr: ids(isr),
            leader: BrokerId(isr.first().copied().unwrap_or(-1)),
            eligible_leader_replicas: Some(ids(elr)),
            ..Default::default()
        })
    }

    /// The topic `t` has `min.insync.replicas=2`.
    fn image(records: &[MetadataRecord]) -> MetadataImage {
        let elr = FeatureLevelRecord {
            name: ELR_FEATURE.to_owned(),
            feature_level: 1,
        };
        let topic = TopicRecord {
            name: "t".to_owned(),
            topic_id: ID,
        };
        let first = [elr.into(), topic.into(), config(MIN_INSYNC_REPLICAS, "2")];
        let mut image = MetadataImage::default();
        (first.iter().chain(records)).for_each(|record| image.replay(record).unwrap());
        image
    }

    fn broker_config() -> BrokerConfig {
        let settings = [
            ("process.roles", "broker"),
            ("controller.quorum.voters", "100@localhost:9093"),
            ("controller.listener.names", "CONTROLLER"),
        ];
        BrokerConfig::with_overrides(settings).unwrap()
    }

    fn fixed_controller() -> MetadataRecord {
        let feature = ControllerFeature {
            name: REASSIGNMENT_FEATURE.to_owned(),
            ..Default::default()
        };
        MetadataRecord::from(RegisterControllerRecord {
            features: vec![feature],
            ..Default::default()
        })
    }

    #[test]
    fn a_replica_is_refused_only_if_it_could_be_elected_without_records() {
        let accepts = |records: &[MetadataRecord], index, target: &[i32]| {
            let partition = ("t", PartitionIndex(index));
            check_reassignment(&image(records), &broker_config(), partition, &ids(target)).is_ok()
        };
        let offline = || partition(0, &[2], &[], &[1, 2]);
        assert!(!accepts(&[offline()], 0, &[2, 1]));
        assert!(!accepts(&[offline()], 0, &[1]));
        assert!(accepts(&[offline()], 0, &[2, 3]));
        assert!(accepts(&[offline(), fixed_controller()], 0, &[2, 1]));
        let unclean = config("unclean.leader.election.enable", "true");
        assert!(accepts(&[offline(), unclean], 0, &[2, 1]));
        // The reassignment itself clears the ELR.
        assert!(accepts(&[partition(0, &[2], &[2], &[1])], 0, &[1]));
        // Not so if the first partition has more replicas.
        let mut records = vec![
            partition(0, &[2, 3], &[2, 3], &[]),
            partition(1, &[2], &[2], &[1]),
        ];
        assert!(!accepts(&records, 1, &[1]));
        let feature = BrokerFeature {
            name: REASSIGNMENT_FEATURE.to_owned(),
            ..Default::default()
        };
        records.push(MetadataRecord::from(RegisterBrokerRecord {
            broker_id: BrokerId(1),
            features: vec![feature],
            fenced: false,
            ..Default::default()
        }));
        assert!(accepts(&records, 1, &[1]));
    }

    #[test]
    fn the_minimum_isr_stays_while_a_partition_depends_on_its_elr() {
        let accepts = |records: &[MetadataRecord], only| {
            check_min_isr_change(&image(records), &broker_config(), only).is_ok()
        };
        let offline = || partition(0, &[2], &[], &[2]);
        assert!(!accepts(&[offline()], None) && !accepts(&[offline()], Some("t")));
        assert!(accepts(&[offline()], Some("other")));
        assert!(accepts(&[offline(), fixed_controller()], None));
        assert!(accepts(&[partition(0, &[1, 2], &[1], &[2])], None));
        assert!(accepts(&[partition(0, &[2], &[], &[])], None));
        let single = BrokerConfig::default();
        assert!(check_min_isr_change(&image(&[offline()]), &single, None).is_ok());
    }
}
