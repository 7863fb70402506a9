//! Formats a data directory like `kafka-storage format --standalone`, except for `meta.properties`.
//!
//! * `bootstrap.checkpoint`, in the snapshot format, holds the records that the first controller appends to the
//!   empty metadata log inside a metadata transaction ([`activation_records`]).
//! * `__cluster_metadata-0/0...0-0...0.checkpoint` records this node as the only voter of the quorum (KIP-853).
//!
//! `meta.properties` marks the directory as formatted, so the storage crate writes it last.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::features::{ELR_MIN_METADATA_VERSION, KRAFT_VERSION_FEATURE};
use ottla_protocol::ids::Timestamp;
use ottla_storage::fs::Fs;

use super::quorum::Identity;
use super::raft_batch::Content;
use super::record::control::ControlRecord;
use super::record::{
    BeginTransactionRecord, ConfigRecord, EndTransactionRecord, FeatureLevelRecord,
    METADATA_VERSION_FEATURE, MetadataRecord, MetadataVersion,
};
use super::snapshot::{
    ReadSnapshotError, SnapshotId, SnapshotReader, SnapshotWriter, WriteSnapshotError,
};
use crate::features::supported_features;

/// Directory of the metadata log.
pub const METADATA_DIR: &str = "__cluster_metadata-0";
/// File with the bootstrap records.
pub const BOOTSTRAP_FILE: &str = "bootstrap.checkpoint";
/// The feature for eligible leader replicas (KIP-966).
pub const ELR_FEATURE: &str = "eligible.leader.replicas.version";

/// Features that Kafka finalizes in a new cluster, with their levels, and the first `metadata.version` for which it chooses
/// each (`FeatureVersion.bootstrapMetadataVersion`).
const FEATURES: [(&str, &[(i16, MetadataVersion)]); 5] = [
    (ELR_FEATURE, &[(1, MetadataVersion(26))]),
    ("group.version", &[(1, MetadataVersion(22))]),
    (
        "share.version",
        &[(1, MetadataVersion(28)), (2, MetadataVersion(31))],
    ),
    ("streams.version", &[(1, MetadataVersion(29))]),
    ("transaction.version", &[(2, MetadataVersion(24))]),
];

/// `ConfigResource.Type.BROKER`.
const BROKER_RESOURCE: i8 = 4;

/// Why a directory could not be formatted.
#[derive(Debug, thiserror::Error)]
pub enum FormatError {
    /// The directory of the metadata log cannot be created.
    #[error("{path}: {source}")]
    Io {
        /// The directory.
        path: PathBuf,
        /// The cause.
        source: io::Error,
    },
    /// A file cannot be written.
    #[error(transparent)]
    Write(#[from] WriteSnapshotError),
}

/// The feature levels of a new cluster with `metadata.version` `level`, in Kafka's order. Levels that this broker does not
/// support are left out.
pub fn feature_records(level: MetadataVersion) -> Vec<MetadataRecord> {
    feature_records_with(level, &BTreeMap::new())
}

/// As [`feature_records`], with the levels in `requested` instead of the defaults. See [`check_feature`].
pub fn feature_records_with(
    level: MetadataVersion,
    requested: &BTreeMap<String, i16>,
) -> Vec<MetadataRecord> {
    let feature = |name: &str, feature_level| {
        FeatureLevelRecord {
            name: name.to_owned(),
            feature_level,
        }
        .into()
    };
    let mut records = vec![feature(METADATA_VERSION_FEATURE, level.0)];
    for (name, _, max) in supported_features() {
        // The first is written above, and the second is a control record.
        if [METADATA_VERSION_FEATURE, KRAFT_VERSION_FEATURE].contains(&name) {
            continue;
        }
        let levels = FEATURES.iter().filter(|(feature, _)| *feature == name);
        let mut levels = levels.flat_map(|(_, levels)| *levels);
        let default =
            levels.rfind(|(feature_level, since)| level >= *since && *feature_level <= max);
        let chosen = requested
            .get(name)
            .or(default.map(|(feature_level, _)| feature_level));
        records.extend(
            chosen
                .filter(|level| **level > 0)
                .map(|level| feature(name, *level)),
        );
    }
    records
}

/// Why a new cluster cannot start with a feature level.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FeatureError {
    /// No feature has this name.
    #[error("unknown feature; the features are {}", supported_features().map(|(name, ..)| name).collect::<Vec<_>>().join(", "))]
    Unknown,
    /// The feature has only the levels in this range.
    #[error("the supported levels are {0} to {1}")]
    Unsupported(i16, i16),
    /// The level needs at least this `metadata.version`.
    #[error("this level needs --release-version {0} or later")]
    NeedsRelease(MetadataVersion),
    /// `kraft.version=0`.
    #[error(
        "Ottla records the voters in the metadata log, which is kraft.version=1, even with controller.quorum.voters"
    )]
    StaticQuorum,
}

/// Checks that a new cluster with the `metadata.version` `release` can start with `level` of the feature `name`.
pub fn check_feature(name: &str, level: i16, release: MetadataVersion) -> Result<(), FeatureError> {
    let supported = supported_features().find(|(feature, ..)| *feature == name);
    let (_, min, max) = supported.ok_or(FeatureError::Unknown)?;
    if !(min..=max).contains(&level) {
        return Err(FeatureError::Unsupported(min, max));
    }
    match name {
        KRAFT_VERSION_FEATURE if level == 0 => Err(FeatureError::StaticQuorum),
        ELR_FEATURE if level > 0 && release < ELR_MIN_METADATA_VERSION => {
            Err(FeatureError::NeedsRelease(ELR_MIN_METADATA_VERSION))
        }
        _ => Ok(()),
    }
}

/// Write the initial metadata of a new single-node cluster to the existing directory `log_dir`. `bootstrap` holds the
/// bootstrap records: [`feature_records`] and optionally SCRAM credentials. Everything is durable when this returns.
/// Formatting again replaces the files.
pub fn format(
    fs: &Arc<dyn Fs>,
    log_dir: &Path,
    identity: &Identity,
    bootstrap: &[MetadataRecord],
    now: Timestamp,
) -> Result<(), FormatError> {
    let epoch = SnapshotId::BOOTSTRAP.epoch;
    let mut writer = SnapshotWriter::create(
        Arc::clone(fs),
        log_dir.join(BOOTSTRAP_FILE),
        epoch,
        Timestamp(0),
        &[],
        now,
    )?;
    writer.append(bootstrap, now)?;
    writer.freeze(now)?;

    let dir = log_dir.join(METADATA_DIR);
    fs.create_dir(&dir).map_err(|source| FormatError::Io {
        path: dir.clone(),
        source,
    })?;
    let head = [
        ControlRecord::kraft_version(1),
        ControlRecord::Voters(identity.voters()),
    ];
    let path = dir.join(SnapshotId::BOOTSTRAP.file_name());
    SnapshotWriter::create(Arc::clone(fs), path, epoch, now, &head, now)?.freeze(now)?;
    fs.sync_dir(log_dir).map_err(|source| FormatError::Io {
        path: log_dir.to_owned(),
        source,
    })
}

/// The bootstrap records in `log_dir`; empty if there is no `bootstrap.checkpoint`.
pub fn read_bootstrap(
    fs: &dyn Fs,
    log_dir: &Path,
) -> Result<Vec<MetadataRecord>, ReadSnapshotError> {
    let path = log_dir.join(BOOTSTRAP_FILE);
    let exists = fs.stat(&path).map_err(|error| ReadSnapshotError {
        path: path.clone(),
        position: 0,
        reason: error.into(),
    })?;
    if exists.is_none() {
        return Ok(Vec::new());
    }
    let (reader, _) = SnapshotReader::open(fs, &path)?;
    let mut records = Vec::new();
    for content in reader {
        if let Content::Metadata(batch) = content? {
            records.extend(batch);
        }
    }
    Ok(records)
}

/// The records that the first controller appends to an empty metadata log, in one batch: the bootstrap records inside a
/// metadata transaction. If eligible leader replicas are enabled, `min.insync.replicas` becomes a dynamic cluster
/// config, because the controller then needs it (`ActivationRecordsGenerator`).
pub fn activation_records(
    bootstrap: Vec<MetadataRecord>,
    min_insync_replicas: i32,
) -> Vec<MetadataRecord> {
    let has_elr = bootstrap.iter().any(|record| {
        matches!(record, MetadataRecord::FeatureLevel(feature) if feature.name == ELR_FEATURE && feature.feature_level > 0)
    });
    let mut records = vec![
        BeginTransactionRecord {
            name: Some("Bootstrap records".to_owned()),
        }
        .into(),
    ];
    records.extend(bootstrap);
    if has_elr {
        let config = ConfigRecord {
            resource_type: BROKER_RESOURCE,
            resource_name: String::new(),
            name: "min.insync.replicas".to_owned(),
            value: Some(min_insync_replicas.to_string()),
        };
        records.push(config.into());
    }
    records.push(EndTransactionRecord {}.into());
    records
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::control::VoterEndpoint;
    use crate::record::json::to_json;
    use ottla_protocol::ids::BrokerId;
    use ottla_storage::fs::OsFs;
    use uuid::Uuid;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u8> = hex
            .chars()
            .filter_map(|digit| digit.to_digit(16))
            .map(|digit| digit as u8)
            .collect();
        digits
            .chunks(2)
            .map(|pair| pair[0] << 4 | pair[1])
            .collect()
    }

    /// Expected files as written by `kafka-storage format --standalone` of Apache Kafka 4.1.1. Kafka reads the clock
    /// for each batch; here all batches have the timestamp of the first.
    #[test]
    fn formatted_files_are_identical_to_those_of_apache_kafka() {
        let identity = Identity {
            node_id: BrokerId(1),
            directory_id: Uuid::from_u128(0xa94ec54a_7d0a_443d_a2fe_1ba29fe57dfa),
            endpoints: vec![VoterEndpoint {
                name: "CONTROLLER".into(),
                host: "127.0.0.1".into(),
                port: 29193,
            }],
        };
        let dir = tempfile::tempdir().unwrap();
        let now = Timestamp(0x01a1_fc83_af40);
        let records = feature_records(MetadataVersion::IBP_4_1_IV1);
        let fs: Arc<dyn Fs> = Arc::new(OsFs);
        for _ in 0..2 {
            format(&fs, dir.path(), &identity, &records, now).unwrap();
        }

        let voters = std::fs::read(
            dir.path()
                .join(METADATA_DIR)
                .join("00000000000000000000-0000000000.checkpoint"),
        );
        let mut expected = bytes(KAFKA_VOTERS);
        // Kafka's timestamps and the checksums over them differ.
        assert_eq!(expected.len(), 241);
        let voters = voters.unwrap();
        assert_eq!(voters.len(), expected.len());
        let has_timestamp = |at: usize| {
            (17..21).contains(&at)
                || at == 80
                || (166 + 17..166 + 21).contains(&at)
                || at == 166 + 34
                || at == 166 + 42
        };
        for (at, byte) in expected
            .iter_mut()
            .enumerate()
            .filter(|(at, _)| has_timestamp(*at))
        {
            *byte = voters[at];
        }
        assert_eq!(voters, expected);
        assert_eq!(read_bootstrap(&OsFs, dir.path()).unwrap(), records);
        assert_eq!(
            std::fs::metadata(dir.path().join(BOOTSTRAP_FILE))
                .unwrap()
                .len(),
            355
        );
    }

    const KAFKA_VOTERS: &str = "
        0000000000000000 0000009a 00000000 02 177687de 0020 00000002 000001a1fc83af40 000001a1fc83af40
        ffffffffffffffff ffff ffffffff 00000003
        2a 00 00 00 08 00000003 16 0000 000001a1fc83af39 00 00
        1e 00 00 02 08 00000005 0a 0000 0001 00 00
        8201 00 00 04 08 00000006 6e 0000 02 00000001 a94ec54a7d0a443da2fe1ba29fe57dfa
        02 0b 434f4e54524f4c4c4552 0a 3132372e302e302e31 7209 00 0000 0001 00 00 00 00
        0000000000000003 0000003f 00000000 02 f82ef5b8 0020 00000000 000001a1fc83af46 000001a1fc83af46
        ffffffffffffffff ffff ffffffff 00000001
        1a 00 00 00 08 00000004 06 0000 00 00";

    #[test]
    fn finalized_features_depend_on_the_metadata_version() {
        let names = |level| -> Vec<_> {
            feature_records(MetadataVersion(level))
                .iter()
                .map(|record| to_json(record, 0)["data"].to_string())
                .collect()
        };
        assert_eq!(
            names(27),
            [
                r#"{"featureLevel":27,"name":"metadata.version"}"#,
                r#"{"featureLevel":1,"name":"eligible.leader.replicas.version"}"#,
                r#"{"featureLevel":1,"name":"group.version"}"#,
                r#"{"featureLevel":2,"name":"transaction.version"}"#,
            ]
        );
        assert_eq!(
            names(33)[1..],
            [
                r#"{"featureLevel":1,"name":"eligible.leader.replicas.version"}"#,
                r#"{"featureLevel":1,"name":"group.version"}"#,
                r#"{"featureLevel":2,"name":"share.version"}"#,
                r#"{"featureLevel":1,"name":"streams.version"}"#,
                r#"{"featureLevel":2,"name":"transaction.version"}"#,
            ]
        );
        assert_eq!(
            names(29)[3..4],
            [r#"{"featureLevel":1,"name":"share.version"}"#]
        );
        assert_eq!(names(25).len(), 3);
        assert_eq!(names(21).len(), 1);
    }

    #[test]
    fn activation_records_are_a_metadata_transaction() {
        let records = activation_records(feature_records(MetadataVersion::IBP_4_1_IV1), 2);
        let lines: Vec<_> = records.iter().map(|record| to_json(record, 0)).collect();
        assert_eq!(lines[0]["data"]["name"], "Bootstrap records");
        assert_eq!(
            lines[5]["data"].to_string(),
            r#"{"name":"min.insync.replicas","resourceName":"","resourceType":4,"value":"2"}"#
        );
        assert_eq!(lines[6]["type"], "END_TRANSACTION_RECORD");
        assert_eq!(lines.len(), 7);
        let without_elr = activation_records(feature_records(MetadataVersion::IBP_4_0_IV3), 2);
        assert_eq!(without_elr.len(), 5);
    }
}
