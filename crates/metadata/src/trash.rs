//! The rules of the trash that controllers, brokers and commands share. `image/trash.rs` has its content.

use std::collections::BTreeSet;
use std::fmt;

use ottla_config::BrokerConfig;
use ottla_protocol::declared::ottla_trash::{
    Deletion, TrashedConfig, TrashedPartition, TrashedTopic,
};
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Timestamp};

use super::features::{TRASH_FEATURE, controllers_have, has_feature};
use super::image::{MetadataImage, PartitionRegistration, TopicImage, TrashImage};

/// The config with which CreateTopics undeletes a topic. Its value is [`ONLY`], `latest` or a topic id.
pub const UNDELETE: &str = "ottla.topic.undelete";
/// Selects the topic of a name that was deleted last.
const LATEST: &str = "latest";
/// Selects a topic only if the trash has no other one with its name.
pub const ONLY: &str = "only";
/// The name of a topic, which none can have, whose configs list the trash. Deleting one of them purges that topic.
pub const LISTING: &str = "ottla:deleted";

/// Beyond this many topics, the oldest ones are purged.
const MAX_TOPICS: usize = 10_000;
/// The same for their partitions.
const MAX_PARTITIONS: usize = 200_000;

/// Why deleted topics are not kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoTrash {
    /// A single node has the retention 0.
    Off,
    /// A controller does not know the trash.
    Controllers,
    /// This broker would delete its logs and the committed offsets.
    Broker(BrokerId),
}

impl fmt::Display for NoTrash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("ottla.topic.trash.retention.ms is 0"),
            Self::Controllers => {
                f.write_str("a controller runs Apache Kafka, or Ottla 0.4 or earlier")
            }
            Self::Broker(id) => write!(
                f,
                "broker {id} has ottla.topic.trash.retention.ms=0, or runs Apache Kafka, or Ottla 0.4 or earlier"
            ),
        }
    }
}

/// Whether the controllers can change the trash.
pub fn controllers_have_trash(config: &BrokerConfig, image: &MetadataImage) -> bool {
    config.is_single_node() || controllers_have(&image.cluster, TRASH_FEATURE)
}

/// Check that a topic that is deleted now goes to the trash.
///
/// # Errors
/// It would be deleted permanently.
pub fn check_enabled(config: &BrokerConfig, image: &MetadataImage) -> Result<(), NoTrash> {
    if config.is_single_node() {
        let is_on = config.ottla.ottla_topic_trash_retention_ms > 0;
        return is_on.then_some(()).ok_or(NoTrash::Off);
    }
    if !controllers_have_trash(config, image) {
        return Err(NoTrash::Controllers);
    }
    // A broker that is gone for good must not turn the trash off. If none runs, all count.
    let none_runs = image.cluster.brokers().all(|it| it.record().fenced);
    let mut counted = (image.cluster.brokers()).filter(|it| none_runs || !it.record().fenced);
    let unable = counted.find(|it| !has_feature(it, TRASH_FEATURE));
    unable.map_or(Ok(()), |it| Err(NoTrash::Broker(it.id())))
}

/// When a broker with this configuration has the topic purged.
pub fn kept_until(topic: &TrashedTopic, config: &BrokerConfig) -> Timestamp {
    let retention_ms = config.ottla.ottla_topic_trash_retention_ms;
    Timestamp(topic.deleted_at.0.saturating_add(retention_ms))
}

/// The topics whose time is over, and the oldest ones of a trash that has too many.
pub fn due_for_purge<'a>(
    trash: &'a TrashImage,
    config: &BrokerConfig,
    now: Timestamp,
) -> Vec<&'a TrashedTopic> {
    let mut topics = Vec::from_iter(trash.iter());
    topics.sort_by_key(|topic| std::cmp::Reverse(topic.deleted_at));
    let mut partitions = 0;
    let kept = topics.iter().take(MAX_TOPICS).take_while(|topic| {
        let has_room = partitions < MAX_PARTITIONS;
        partitions += topic.partitions.len();
        has_room && now < kept_until(topic, config)
    });
    let kept = kept.count();
    topics.split_off(kept)
}

/// The topic called `name` that a value of [`UNDELETE`] selects.
pub fn select<'a>(trash: &'a TrashImage, name: &str, wanted: &str) -> Option<&'a TrashedTopic> {
    let mut named = trash.named(name);
    match wanted {
        ONLY => named.next().filter(|_| named.next().is_none()),
        LATEST => named.next(),
        id => named.find(|topic| topic.deletion.topic_id.to_string() == id),
    }
}

/// The brokers that have all records of a partition of `topic`, while no other running broker has.
pub fn needed_brokers(
    topic: &TrashedTopic,
    is_running: impl Fn(BrokerId) -> bool,
) -> BTreeSet<BrokerId> {
    let mut needed = BTreeSet::new();
    for eligible in topic.partitions.iter().map(|it| &it.eligible) {
        let has_spare = |id: &BrokerId| eligible.iter().any(|it| it != id && is_running(*it));
        needed.extend(eligible.iter().copied().filter(|id| !has_spare(id)));
    }
    needed
}

/// What the trash keeps of a topic of `image` that is deleted now.
pub fn describe(topic: &TopicImage, image: &MetadataImage, now: Timestamp) -> TrashedTopic {
    let partitions = || topic.partitions().map(|(_, partition)| partition);
    let next = |epoch: fn(&PartitionRegistration) -> i32| {
        partitions().map(epoch).max().unwrap_or(0).saturating_add(1)
    };
    let configs = image.configs.topic(topic.name()).iter();
    let configs = configs.map(|(name, value)| TrashedConfig {
        name: name.clone(),
        value: value.clone(),
    });
    // The order of the topics with one name must not depend on the clocks of the controllers.
    let previous = image.trash.named(topic.name()).next();
    let earliest = previous.map_or(now, |it| Timestamp(it.deleted_at.0.saturating_add(1)));
    TrashedTopic {
        deletion: Deletion {
            topic_id: topic.id(),
            leader_epoch: LeaderEpoch(next(|it| it.leader_epoch.0)),
        },
        name: topic.name().to_string(),
        deleted_at: now.max(earliest),
        partition_epoch: next(|it| it.partition_epoch),
        configs: configs.collect(),
        partitions: partitions().map(describe_partition).collect(),
    }
}

fn describe_partition(partition: &PartitionRegistration) -> TrashedPartition {
    let is_eligible = |broker: &&BrokerId| {
        partition.replicas.len() == 1
            || partition.isr.contains(broker)
            || partition.eligible_leader_replicas.contains(broker)
    };
    let eligible = partition.replicas.iter().filter(is_eligible);
    TrashedPartition {
        replicas: partition.replicas.clone(),
        eligible: eligible.copied().collect(),
        adding_replicas: partition.adding_replicas.clone(),
        removing_replicas: partition.removing_replicas.clone(),
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::TopicId;
    use uuid::Uuid;

    use super::*;

    fn trash(topics: &[(u128, &str, i64, usize)]) -> TrashImage {
        let mut image = MetadataImage::default();
        for (id, name, deleted_at, partitions) in topics {
            let mut topic = TrashedTopic {
                name: (*name).to_owned(),
                deleted_at: Timestamp(*deleted_at),
                partitions: vec![TrashedPartition::default(); *partitions],
                ..TrashedTopic::default()
            };
            topic.deletion.topic_id = TopicId(Uuid::from_u128(*id));
            for record in TrashImage::addition(&topic).unwrap() {
                image.replay(&record).unwrap();
            }
        }
        image.trash
    }

    fn number(topic: &TrashedTopic) -> u128 {
        topic.deletion.topic_id.0.as_u128()
    }

    #[test]
    fn the_latest_topic_of_a_name_or_the_one_with_an_id_is_selected() {
        let trash = trash(&[
            (3, "a", 10, 1),
            (1, "a", 30, 1),
            (2, "a", 20, 1),
            (4, "b", 40, 1),
        ]);
        let select = |name: &str, wanted: &str| select(&trash, name, wanted).map(number);
        assert_eq!(select("a", "latest"), Some(1));
        let id = |number| TopicId(Uuid::from_u128(number)).to_string();
        assert_eq!(select("a", &id(3)), Some(3));
        assert_eq!(select("a", &id(4)), None, "another name");
        assert_eq!(select("c", "latest"), None);
        assert_eq!((select("a", ONLY), select("b", ONLY)), (None, Some(4)));
        assert_eq!(select("a", "Latest"), None);
    }

    #[test]
    fn a_broker_is_needed_unless_a_running_one_has_the_same_records() {
        let needed = |partitions: &[&[i32]], running: &[i32]| {
            let partitions = partitions.iter().map(|ids| TrashedPartition {
                eligible: ids.iter().copied().map(BrokerId).collect(),
                ..TrashedPartition::default()
            });
            let topic = TrashedTopic {
                partitions: partitions.collect(),
                ..TrashedTopic::default()
            };
            let needed = needed_brokers(&topic, |id| running.contains(&id.0));
            Vec::from_iter(needed.iter().map(|id| id.0))
        };
        assert_eq!(needed(&[&[1, 2], &[3]], &[1, 2, 3]), [3]);
        assert_eq!(needed(&[&[1, 2]], &[2, 3]), [2]);
        assert_eq!(needed(&[&[1, 2]], &[3]), [1, 2]);
    }

    #[test]
    fn topics_are_purged_when_they_expire_or_are_too_many() {
        let mut config = BrokerConfig::default();
        config.ottla.ottla_topic_trash_retention_ms = 100;
        let due = |trash: &TrashImage, now| {
            let due = due_for_purge(trash, &config, Timestamp(now));
            Vec::from_iter(due.into_iter().map(number))
        };
        let small = trash(&[(1, "a", 10, 1), (2, "b", 20, 1), (3, "c", 30, 1)]);
        assert!(due(&small, 109).is_empty());
        assert_eq!(due(&small, 120), [2, 1]);
        let large = trash(&[(1, "a", 10, 1), (2, "b", 20, MAX_PARTITIONS)]);
        assert_eq!(due(&large, 20), [1]);
    }
}
