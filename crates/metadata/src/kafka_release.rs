//! Whether the metadata of a cluster can pass between Ottla and a release of Apache Kafka, in a migration or a rollback.
//! The cluster's `metadata.version` tells that release.

use std::collections::BTreeSet;

use ottla_config::{mirror_topic, schema_validation};

use super::image::{ConfigResourceType, MetadataImage};
use super::record::{METADATA_VERSION_FEATURE, MetadataVersion as Version};
use crate::features::supported_features;

/// The topic configs that Apache Kafka 3.6 does not have, with the first level whose release is known to.
const LATER_TOPIC_CONFIGS: [(&str, Version); 10] = [
    ("compression.gzip.level", Version::IBP_3_8_IV0),
    ("compression.lz4.level", Version::IBP_3_8_IV0),
    ("compression.zstd.level", Version::IBP_3_8_IV0),
    ("remote.log.copy.disable", Version::IBP_3_9_IV0),
    ("remote.log.delete.on.disable", Version::IBP_3_9_IV0),
    ("internal.segment.bytes", Version::IBP_4_1_IV1),
    ("errors.deadletterqueue.group.enable", Version::IBP_4_4_IV1),
    ("max.decompressed.message.bytes", Version::IBP_4_4_IV1),
    ("remote.copy.lag.bytes", Version::IBP_4_4_IV1),
    ("remote.copy.lag.ms", Version::IBP_4_4_IV1),
];

/// The group configs of Apache Kafka 4.0 and 4.1. The others count as those of 4.4.
const EARLY_GROUP_CONFIGS: [(&str, Version); 10] = [
    ("consumer.heartbeat.interval.ms", Version::IBP_4_0_IV0),
    ("consumer.session.timeout.ms", Version::IBP_4_0_IV0),
    ("share.auto.offset.reset", Version::IBP_4_0_IV0),
    ("share.heartbeat.interval.ms", Version::IBP_4_0_IV0),
    ("share.record.lock.duration.ms", Version::IBP_4_0_IV0),
    ("share.session.timeout.ms", Version::IBP_4_0_IV0),
    ("share.isolation.level", Version::IBP_4_1_IV0),
    ("streams.heartbeat.interval.ms", Version::IBP_4_1_IV0),
    ("streams.num.standby.replicas", Version::IBP_4_1_IV0),
    ("streams.session.timeout.ms", Version::IBP_4_1_IV0),
];

/// The levels of features that Apache Kafka 3 does not support, with the first `metadata.version` whose release does.
const LATER_FEATURES: [(&str, i16, Version); 6] = [
    ("eligible.leader.replicas.version", 1, Version::IBP_4_0_IV0),
    ("group.version", 1, Version::IBP_4_0_IV0),
    ("transaction.version", 1, Version::IBP_4_0_IV0),
    ("share.version", 1, Version::IBP_4_1_IV0),
    ("streams.version", 1, Version::IBP_4_1_IV0),
    ("share.version", 2, Version::IBP_4_3_IV0),
];

/// Why Ottla cannot serve a cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unsupported {
    #[error(
        "the cluster has {name} at level {level}, which is too new for this release of Ottla. Use a later release, or copy \
         the topics to a new cluster with mirrors (`ottla mirror --help`)"
    )]
    TooNew { name: String, level: i16 },
    #[error(
        "the cluster has {METADATA_VERSION_FEATURE} at level {0}, and Ottla needs at least {minimum}: raise it with \
         `kafka-features.sh upgrade`",
        minimum = Version::MINIMUM
    )]
    TooOld(i16),
    #[error(
        "the migration from ZooKeeper is not finalized, and Ottla's controllers do not write to ZooKeeper. Restart Apache \
         Kafka's controllers without zookeeper.metadata.migration.enable first"
    )]
    MigratingFromZooKeeper,
}

/// Checks a finalized feature.
pub fn check_feature(name: &str, level: i16) -> Result<(), Unsupported> {
    let known = supported_features().find(|(known, ..)| *known == name);
    let (min, max) = known.map_or((0, 0), |(_, min, max)| (min, max));
    if level > max {
        let name = name.to_owned();
        return Err(Unsupported::TooNew { name, level });
    }
    if level < min {
        return Err(Unsupported::TooOld(level));
    }
    Ok(())
}

/// Checks that a controller of Ottla can continue this metadata.
pub fn check_controller(image: &MetadataImage) -> Result<(), Unsupported> {
    if image.features.is_migrating_from_zookeeper() {
        return Err(Unsupported::MigratingFromZooKeeper);
    }
    let mut features = image.features.finalized();
    features.try_for_each(|(name, level)| check_feature(name, level))
}

/// What Apache Kafka will not understand after a rollback, each with its consequence.
pub fn rollback_warnings(image: &MetadataImage) -> Vec<String> {
    let version = image.features.metadata_version();
    let names = image.topics.iter().map(|topic| topic.name());
    let mirrors = names.filter(|name| image.configs.topic(name).contains_key(mirror_topic::SOURCE));
    let records = image.to_records();
    let unknown = records.iter().filter_map(|it| it.unknown_at(version));
    let features = LATER_FEATURES.into_iter();
    let features = features
        .filter(|(name, level, since)| version < *since && image.features.level(name) >= *level);
    let lists: [(String, BTreeSet<String>); 4] = [
        (
            format!("Apache Kafka {version} does not start with these features"),
            (features.map(|(name, ..)| format!("{name}={}", image.features.level(name)))).collect(),
        ),
        (
            "These topics are still mirrors. Apache Kafka does not copy them, and lets clients write to them".to_owned(),
            mirrors.map(ToString::to_string).collect(),
        ),
        (
            format!(
                "Apache Kafka {version} may not know these configs, and then refuses other config changes of their topics \
                 or groups until you delete them"
            ),
            unknown_configs(image, version),
        ),
        (
            format!("Apache Kafka {version} cannot list or delete these, so delete them with Ottla"),
            unknown.map(|(what, _)| what.to_owned()).collect(),
        ),
    ];
    let found = lists.into_iter().filter(|(_, items)| !items.is_empty());
    found
        .map(|(heading, items)| format!("{heading}: {}", Vec::from_iter(items).join(", ")))
        .collect()
}

/// Such as `compression.lz4.level of orders`.
fn unknown_configs(image: &MetadataImage, version: Version) -> BTreeSet<String> {
    let since = |table: &[(&str, Version)], key: &str| {
        let entry = table.iter().find(|(name, _)| *name == key);
        entry.map(|(_, since)| *since)
    };
    let mut found = BTreeSet::new();
    for resource in image.configs.resources() {
        let name = &resource.name;
        for key in image.configs.get(resource).keys() {
            match resource.resource_type {
                ConfigResourceType::TOPIC => {
                    let is_own = key.starts_with("ottla.") || schema_validation::is_key(key);
                    if is_own || since(&LATER_TOPIC_CONFIGS, key).is_some_and(|it| version < it) {
                        found.insert(format!("{key} of {name}"));
                    }
                }
                ConfigResourceType::GROUP
                    if version
                        < since(&EARLY_GROUP_CONFIGS, key).unwrap_or(Version::IBP_4_4_IV1) =>
                {
                    found.insert(format!("{key} of the group {name}"));
                }
                _ => {}
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::TopicId;
    use uuid::Uuid;

    use super::*;
    use crate::record::{
        ConfigRecord, FeatureLevelRecord, MetadataRecord, TopicRecord, ZkMigrationStateRecord,
    };
    use ottla_config::TOPIC_KEYS;

    fn feature(name: &str, feature_level: i16) -> MetadataRecord {
        let name = name.to_owned();
        FeatureLevelRecord {
            name,
            feature_level,
        }
        .into()
    }

    fn config(resource_type: ConfigResourceType, name: &str) -> MetadataRecord {
        MetadataRecord::from(ConfigRecord {
            resource_type: resource_type.0,
            resource_name: "a".to_owned(),
            name: name.to_owned(),
            value: Some("1".to_owned()),
        })
    }

    /// A cluster with the levels of `release` and the topic `a`, as it is after a snapshot.
    fn image(release: &str, more: &[MetadataRecord]) -> MetadataImage {
        let replay = |records: &[MetadataRecord]| {
            let mut image = MetadataImage::default();
            for record in records {
                image.replay(record).unwrap();
            }
            image
        };
        let topic = TopicRecord {
            name: "a".to_owned(),
            topic_id: TopicId(Uuid::from_u128(500)),
        };
        let level = Version::from_name(release).unwrap().0;
        let first = [feature(METADATA_VERSION_FEATURE, level), topic.into()];
        replay(&replay(&[&first, more].concat()).to_records())
    }

    #[test]
    fn a_controller_needs_known_features_and_a_finalized_migration() {
        let check = |record| check_controller(&image("3.9", &[record]));
        let state = |zk_migration_state| ZkMigrationStateRecord { zk_migration_state }.into();
        for unfinished in [1, 2] {
            assert_eq!(
                check(state(unfinished)),
                Err(Unsupported::MigratingFromZooKeeper)
            );
        }
        assert_eq!((check(state(0)), check(state(3))), (Ok(()), Ok(())));
        assert!(image("3.9", &[state(3)]).to_records().contains(&state(3)));
        for (name, _, max) in supported_features().chain([("future.version", 0, 0)]) {
            assert_eq!(check(feature(name, max)), Ok(()));
            let error = check(feature(name, max + 1)).unwrap_err().to_string();
            assert!(error.contains(name) && error.contains("mirrors"), "{error}");
        }
        assert_eq!(
            check(feature(METADATA_VERSION_FEATURE, 6)),
            Err(Unsupported::TooOld(6))
        );
    }

    #[test]
    fn a_rollback_names_what_the_release_does_not_know() {
        use ConfigResourceType as Type;
        for (record, older, newer, words) in [
            (
                config(Type::TOPIC, "compression.lz4.level"),
                "3.7",
                "3.8",
                "level of a",
            ),
            (
                config(Type::GROUP, "share.isolation.level"),
                "4.0",
                "4.1",
                "of the group a",
            ),
            (
                config(Type::GROUP, "consumer.session.timeout.ms"),
                "3.9",
                "4.0",
                "Group configs",
            ),
            (
                config(Type::CLIENT_METRICS, "interval.ms"),
                "3.6",
                "3.7",
                "subscriptions",
            ),
            (
                feature("transaction.version", 2),
                "3.9",
                "4.0",
                "transaction.version=2",
            ),
        ] {
            let records = [record];
            let warnings = rollback_warnings(&image(older, &records)).concat();
            assert!(warnings.contains(words), "{warnings}");
            assert_eq!(rollback_warnings(&image(newer, &records)), [""; 0]);
        }
    }

    #[test]
    fn a_rollback_names_mirrors_and_all_configs_of_ottla() {
        let keys = TOPIC_KEYS.iter().map(|key| key.name);
        let own = keys.filter(|name| name.starts_with("ottla."));
        for key in own.chain([mirror_topic::SOURCE, "confluent.key.schema.validation"]) {
            let image = image("4.4", &[config(ConfigResourceType::TOPIC, key)]);
            let warnings = rollback_warnings(&image).concat();
            assert!(warnings.contains(&format!("{key} of a")), "{warnings}");
            assert_eq!(
                warnings.contains("still mirrors"),
                key == mirror_topic::SOURCE
            );
        }
    }
}
