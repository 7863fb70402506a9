//! The record versions to write at each level of the feature `metadata.version`.
//!
//! A cluster finalizes one level, and every node that reads the log supports the record versions of that level. The
//! levels are those of Kafka's `MetadataVersion`.

use std::fmt;

use super::MetadataRecord;

/// Feature name.
pub const METADATA_VERSION_FEATURE: &str = "metadata.version";

/// A level of the feature `metadata.version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MetadataVersion(pub i16);

/// Names of the levels in Kafka, starting with the lowest that 4.x supports.
const NAMES: [&str; 27] = [
    "3.3-IV3", "3.4-IV0", "3.5-IV0", "3.5-IV1", "3.5-IV2", "3.6-IV0", "3.6-IV1", "3.6-IV2",
    "3.7-IV0", "3.7-IV1", "3.7-IV2", "3.7-IV3", "3.7-IV4", "3.8-IV0", "3.9-IV0", "4.0-IV0",
    "4.0-IV1", "4.0-IV2", "4.0-IV3", "4.1-IV0", "4.1-IV1", "4.2-IV0", "4.2-IV1", "4.3-IV0",
    "4.4-IV0", "4.4-IV1", "4.4-IV2",
];

/// The levels that changed records (`MetadataVersion.didMetadataChange`).
const CHANGED: [i16; 11] = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];

impl MetadataVersion {
    /// The lowest supported level (`MetadataVersion.MINIMUM_VERSION` of Kafka 4.x).
    pub const MINIMUM: Self = Self(7);
    /// SCRAM credentials.
    pub const IBP_3_5_IV2: Self = Self(11);
    /// Delegation tokens.
    pub const IBP_3_6_IV2: Self = Self(14);
    /// Controller registrations.
    pub const IBP_3_7_IV0: Self = Self(15);
    /// Log directories of replicas.
    pub const IBP_3_7_IV2: Self = Self(17);
    /// The level that Kafka 3.8 finalizes.
    pub(crate) const IBP_3_8_IV0: Self = Self(20);
    /// The level that Kafka 3.9 finalizes, from which on the log can name the voters.
    pub const IBP_3_9_IV0: Self = Self(21);
    /// The first level of Kafka 4.0.
    pub const IBP_4_0_IV0: Self = Self(22);
    /// Eligible leader replicas.
    pub const IBP_4_0_IV1: Self = Self(23);
    /// The level that Kafka 4.0 finalizes.
    pub const IBP_4_0_IV3: Self = Self(25);
    /// The first level of Kafka 4.1.
    pub const IBP_4_1_IV0: Self = Self(26);
    /// The level that Kafka 4.1 finalizes.
    pub const IBP_4_1_IV1: Self = Self(27);
    /// The level that Kafka 4.3 finalizes, with cordoned log directories.
    pub const IBP_4_3_IV0: Self = Self(30);
    /// ACLs for networks.
    pub const IBP_4_4_IV1: Self = Self(32);
    /// The level that Kafka 4.4 finalizes, with records that unregister controllers.
    pub const IBP_4_4_IV2: Self = Self(33);
    /// The highest supported level.
    pub const MAXIMUM: Self = Self::IBP_4_4_IV2;

    /// Whether records changed between `older` and this level (`MetadataVersion.checkIfMetadataChanged`).
    pub fn changed_since(self, older: Self) -> bool {
        CHANGED
            .iter()
            .any(|level| (older.0 < *level) && (*level <= self.0))
    }

    /// Kafka's name for the level, e.g. `4.1-IV1`; `None` if the level is unknown.
    pub fn name(self) -> Option<&'static str> {
        let index = usize::try_from(i32::from(self.0) - i32::from(Self::MINIMUM.0)).ok()?;
        NAMES.get(index).copied()
    }

    /// The level with this name; a release such as `4.1` is its last level.
    pub fn from_name(name: &str) -> Option<Self> {
        let index = NAMES.iter().rposition(|known| {
            known
                .split_once("-IV")
                .is_some_and(|(release, _)| *known == name || release == name)
        })?;
        Some(Self(Self::MINIMUM.0 + index as i16))
    }
}

impl fmt::Display for MetadataVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.name() {
            Some(name) => f.write_str(name),
            None => write!(f, "level {}", self.0),
        }
    }
}

/// `AclOperation.TWO_PHASE_COMMIT`.
const TWO_PHASE_COMMIT: i8 = 15;
/// `ConfigResource.Type.CLIENT_METRICS`.
const CLIENT_METRICS: i8 = 16;
/// `ConfigResource.Type.GROUP`.
const GROUP: i8 = 32;

impl MetadataRecord {
    /// If the release of Kafka that has `level` does not know an enum value in this record: what the record stores, and
    /// the first level of a release that does.
    ///
    /// Kafka has added these values without a new record version, and older releases read them as `UNKNOWN`. One such ACL
    /// makes DescribeAcls fail, and such configs lose their resource type in the next snapshot.
    pub fn unknown_at(&self, level: MetadataVersion) -> Option<(&'static str, MetadataVersion)> {
        let (what, since) = match self {
            Self::AccessControlEntry(acl) if acl.operation == TWO_PHASE_COMMIT => {
                ("ACLs for TWO_PHASE_COMMIT", MetadataVersion::IBP_4_1_IV0)
            }
            Self::Config(config) if config.value.is_some() => match config.resource_type {
                CLIENT_METRICS => ("Client metrics subscriptions", MetadataVersion::IBP_3_7_IV0),
                GROUP => ("Group configs", MetadataVersion::IBP_4_0_IV0),
                _ => return None,
            },
            _ => return None,
        };
        (level < since).then_some((what, since))
    }

    /// The version in which to write this record if `level` is finalized.
    ///
    /// If that version lacks a field that is set, encoding fails instead of dropping the field.
    pub fn version_at(&self, level: MetadataVersion) -> i16 {
        match self {
            Self::RegisterBroker(_) if level >= MetadataVersion::IBP_4_3_IV0 => 4,
            Self::RegisterBroker(_) if level >= MetadataVersion::IBP_3_7_IV2 => 3,
            Self::RegisterBroker(_) if level > MetadataVersion::MINIMUM => 2,
            Self::RegisterBroker(_) => 1,
            Self::Partition(_) | Self::PartitionChange(_)
                if level >= MetadataVersion::IBP_4_0_IV1 =>
            {
                2
            }
            Self::Partition(_) | Self::PartitionChange(_)
                if level >= MetadataVersion::IBP_3_7_IV2 =>
            {
                1
            }
            // Like Kafka's controllers, use the lowest version that supports the change.
            Self::BrokerRegistrationChange(change) if change.cordoned_log_dirs.is_some() => 3,
            Self::BrokerRegistrationChange(change) if !change.log_dirs.is_empty() => 2,
            Self::BrokerRegistrationChange(change) if change.in_controlled_shutdown != 0 => 1,
            _ => 0,
        }
    }
}
