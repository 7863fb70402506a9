//! The finalized features (KIP-584), and the state of the migration from ZooKeeper (KIP-866).

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::record::{
    FeatureLevelRecord, METADATA_VERSION_FEATURE, MetadataRecord, MetadataVersion,
    ZkMigrationStateRecord,
};

/// `ZkMigrationState.NONE`.
const NEVER_MIGRATED: i8 = 0;
/// `ZkMigrationState.POST_MIGRATION`.
const MIGRATED: i8 = 3;

/// The level at which each feature is finalized.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct FeaturesImage {
    levels: Arc<BTreeMap<String, i16>>,
    /// Snapshots must keep it. Otherwise a controller of Apache Kafka 3 that still has
    /// `zookeeper.metadata.migration.enable=true` does not start after a rollback.
    zk_migration_state: i8,
}

impl FeaturesImage {
    /// Level of a feature; 0 if it is not finalized.
    pub fn level(&self, feature: &str) -> i16 {
        self.levels.get(feature).copied().unwrap_or(0)
    }

    /// The level of `metadata.version`; the minimum if the log does not have one.
    pub fn metadata_version(&self) -> MetadataVersion {
        self.levels
            .get(METADATA_VERSION_FEATURE)
            .map_or(MetadataVersion::MINIMUM, |level| MetadataVersion(*level))
    }

    /// All finalized features and their levels, by name.
    pub fn finalized(&self) -> impl ExactSizeIterator<Item = (&str, i16)> {
        self.levels
            .iter()
            .map(|(name, level)| (name.as_str(), *level))
    }

    /// Whether a migration from ZooKeeper has begun, and was not finalized.
    pub(crate) fn is_migrating_from_zookeeper(&self) -> bool {
        ![NEVER_MIGRATED, MIGRATED].contains(&self.zk_migration_state)
    }

    pub(super) fn replay_zk_migration(&mut self, record: &ZkMigrationStateRecord) {
        self.zk_migration_state = record.zk_migration_state;
    }

    pub fn replay(&mut self, record: &FeatureLevelRecord) {
        let levels = Arc::make_mut(&mut self.levels);
        if record.feature_level == 0 {
            levels.remove(&record.name);
        } else {
            levels.insert(record.name.clone(), record.feature_level);
        }
    }

    /// `metadata.version` comes first, because it determines how all other records are encoded.
    pub fn write(&self, records: &mut Vec<MetadataRecord>) {
        let record = |(name, level): (&str, i16)| {
            MetadataRecord::from(FeatureLevelRecord {
                name: name.to_owned(),
                feature_level: level,
            })
        };
        let is_version = |(name, _): &(&str, i16)| *name == METADATA_VERSION_FEATURE;
        records.extend(self.finalized().filter(is_version).map(record));
        records.extend(
            self.finalized()
                .filter(|feature| !is_version(feature))
                .map(record),
        );
        let zk_migration_state = self.zk_migration_state;
        if zk_migration_state != NEVER_MIGRATED {
            records.push(ZkMigrationStateRecord { zk_migration_state }.into());
        }
    }
}
