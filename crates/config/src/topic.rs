//! Topic configs: the table of keys, and `TopicConfig`, the effective values for one topic.
//!
//! `dynamic.rs` defines which layer takes precedence.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::key::{InvalidValue, Key, config_keys};
use super::value::{ConfigType, Field, Value, is_true};
use crate::key_name;

config_keys! {
    /// The effective configuration of one topic.
    pub struct TopicConfig, keys KEYS {
        /// Whether old segments are deleted (`delete`), records are compacted to the last one per key (`compact`), or
        /// both.
        cleanup_policy: CleanupPolicy, "cleanup.policy" = "delete", ClusterWide, EachOf(&["compact", "delete"]), Applied, from [same("log.cleanup.policy")];
        /// Codec with which the broker stores batches. With `producer` each batch keeps the codec that its producer
        /// chose.
        compression_type: CompressionType, "compression.type" = "producer", ClusterWide, OneOf(&["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"]), Applied, from [same("compression.type")];
        /// Compression level for gzip, if compression.type is gzip.
        compression_gzip_level: i32, "compression.gzip.level" = "-1", ClusterWide, GzipLevel, Applied, from [same("compression.gzip.level")];
        /// Compression level for lz4, if compression.type is lz4.
        compression_lz4_level: i32, "compression.lz4.level" = 9, ClusterWide, Between(1, 17), Applied, from [same("compression.lz4.level")];
        /// Compression level for zstd, if compression.type is zstd.
        compression_zstd_level: i32, "compression.zstd.level" = 3, ClusterWide, Between(-131_072, 22), Applied, from [same("compression.zstd.level")];
        /// How long tombstones are kept after cleaning, in ms.
        delete_retention_ms: i64, "delete.retention.ms" = 86400000, ClusterWide, AtLeast(0), Applied, from [same("log.cleaner.delete.retention.ms")];
        /// Whether share groups may use this topic as their dead-letter topic.
        errors_deadletterqueue_group_enable: bool, "errors.deadletterqueue.group.enable" = false, ClusterWide, Any, Applied;
        /// Follower replicas with throttled replication, as `partition:broker` pairs, or `*` for all.
        follower_replication_throttled_replicas: Vec<String>, "follower.replication.throttled.replicas" = "", ClusterWide, ThrottledReplicas, Applied;
        /// How long a deleted file is kept under another name before it is removed, in ms.
        file_delete_delay_ms: i64, "file.delete.delay.ms" = 60000, ClusterWide, AtLeast(0), Applied, from [same("log.segment.delete.delay.ms")];
        /// Number of records after which the log is flushed to disk (fsync).
        flush_messages: i64, "flush.messages" = 9223372036854775807, ClusterWide, AtLeast(1), Applied, from [same("log.flush.interval.messages")];
        /// Maximum time before the log is flushed to disk (fsync), in ms.
        flush_ms: i64, "flush.ms" = 9223372036854775807, ClusterWide, AtLeast(0), Applied, from [same("log.flush.interval.ms"), same("log.flush.scheduler.interval.ms")];
        /// Bytes of records between two index entries.
        index_interval_bytes: i32, "index.interval.bytes" = 4096, ClusterWide, AtLeast(0), Applied, from [same("log.index.interval.bytes")];
        /// Leader replicas with throttled replication, as `partition:broker` pairs, or `*` for all.
        leader_replication_throttled_replicas: Vec<String>, "leader.replication.throttled.replicas" = "", ClusterWide, ThrottledReplicas, Applied;
        /// Maximum time that a record stays uncompacted, in ms.
        max_compaction_lag_ms: i64, "max.compaction.lag.ms" = 9223372036854775807, ClusterWide, AtLeast(1), Applied, from [same("log.cleaner.max.compaction.lag.ms")];
        /// Maximum size of a record in a compressed batch after decompression, in bytes. Records that are already
        /// stored stay readable.
        max_decompressed_message_bytes: i32, "max.decompressed.message.bytes" = 2147483639, ClusterWide, Between(1, 2_147_483_639), Applied, from [same("max.decompressed.message.bytes")];
        /// Maximum size of a record batch, in bytes. For a compressed batch, the compressed size counts.
        max_message_bytes: i32, "max.message.bytes" = 1048588, ClusterWide, AtLeast(0), Applied, from [same("message.max.bytes")];
        /// Maximum time that a producer's timestamp may be ahead of the broker's clock, in ms.
        message_timestamp_after_max_ms: i64, "message.timestamp.after.max.ms" = 3600000, ClusterWide, AtLeast(0), Applied, from [same("log.message.timestamp.after.max.ms")];
        /// Maximum time that a producer's timestamp may be behind the broker's clock, in ms.
        message_timestamp_before_max_ms: i64, "message.timestamp.before.max.ms" = 9223372036854775807, ClusterWide, AtLeast(0), Applied, from [same("log.message.timestamp.before.max.ms")];
        /// Whether the timestamp of a record is set by the producer (`CreateTime`) or by the broker (`LogAppendTime`).
        message_timestamp_type: TimestampType, "message.timestamp.type" = "CreateTime", ClusterWide, OneOf(&["CreateTime", "LogAppendTime"]), Applied, from [same("log.message.timestamp.type")];
        /// Fraction of a log that must be dirty (not compacted yet) before the log cleaner compacts the log.
        min_cleanable_dirty_ratio: f64, "min.cleanable.dirty.ratio" = "0.5", ClusterWide, Fraction(0.0, 1.0), Applied, from [same("log.cleaner.min.cleanable.ratio")];
        /// Minimum time that a record stays uncompacted, in ms.
        min_compaction_lag_ms: i64, "min.compaction.lag.ms" = 0, ClusterWide, AtLeast(0), Applied, from [same("log.cleaner.min.compaction.lag.ms")];
        /// Minimum number of in-sync replicas for writes with acks=all.
        min_insync_replicas: i32, "min.insync.replicas" = 1, ClusterWide, AtLeast(1), Applied, from [same("min.insync.replicas")];
        /// Delay between a record's arrival and its visibility to consumers, in ms. 0 means no delay. Requires
        /// message.timestamp.type=LogAppendTime on the topic.
        ottla_delivery_delay_ms: i64, "ottla.delivery.delay.ms" = 0, ClusterWide, AtLeast(0), Applied;
        /// Whether new segment files are preallocated.
        preallocate: bool, "preallocate" = false, ClusterWide, Any, Applied, from [same("log.preallocate")];
        /// Size of a partition above which the broker deletes old segments, in bytes. -1 means no limit.
        retention_bytes: i64, "retention.bytes" = "-1", ClusterWide, Any, Applied, from [same("log.retention.bytes")];
        /// Retention time of segments, in ms. -1 means no limit.
        retention_ms: i64, "retention.ms" = 604800000, ClusterWide, AtLeast(-1), Applied, from [same("log.retention.ms"), minutes("log.retention.minutes"), hours("log.retention.hours")];
        /// Maximum size of a segment, in bytes.
        segment_bytes: i32, "segment.bytes" = 1073741824, ClusterWide, AtLeast(1_048_576), Applied, from [same("log.segment.bytes")];
        /// Maximum size of an index file, in bytes.
        segment_index_bytes: i32, "segment.index.bytes" = 10485760, ClusterWide, AtLeast(4), Applied, from [same("log.index.size.max.bytes")];
        /// Maximum random jitter subtracted from segment.ms, in ms, so that segments do not all roll at once.
        segment_jitter_ms: i64, "segment.jitter.ms" = 0, ClusterWide, AtLeast(0), Applied, from [same("log.roll.jitter.ms"), hours("log.roll.jitter.hours")];
        /// Age of the active segment at which the broker rolls a new one, even if the active segment is not full, in
        /// ms.
        segment_ms: i64, "segment.ms" = 604800000, ClusterWide, AtLeast(1), Applied, from [same("log.roll.ms"), hours("log.roll.hours")];
        /// Whether a replica outside of the ISR can become the leader when no in-sync replica is available. Such an
        /// election can lose records.
        unclean_leader_election_enable: bool, "unclean.leader.election.enable" = false, ClusterWide, Any, Applied, from [same("unclean.leader.election.enable")];
    }
    without_field {
        /// How much of a tiered partition the broker keeps on its own disk, in bytes. -2 means the value of
        /// retention.bytes.
        Long "local.retention.bytes" = "-2", ClusterWide, AtLeast(-2), Applied, from [same("log.local.retention.bytes")];
        /// How long the broker keeps the segments of a tiered topic on its own disk, in ms. -2 means the value of
        /// retention.ms.
        Long "local.retention.ms" = "-2", ClusterWide, AtLeast(-2), Applied, from [same("log.local.retention.ms")];
        /// What happens to expired records. With `kafka`, they can be read until their whole segment has expired, as in Apache
        /// Kafka. With `strict`, the next retention check deletes them.
        String "ottla.retention.mode" = "kafka", ClusterWide, OneOf(&["kafka", "strict"]), Applied, from [same("ottla.retention.mode")];
        /// How many bytes of newer segments must follow a segment before the broker copies it to remote storage. 0
        /// means no delay, and -1 means the value of local.retention.bytes. The broker copies the segment as soon as
        /// either this key or remote.copy.lag.ms allows it.
        Long "remote.copy.lag.bytes" = "-1", ClusterWide, AtLeast(-1), Applied, from [same("log.remote.copy.lag.bytes")];
        /// How old the newest record of a segment must be before the broker copies the segment to remote storage, in
        /// ms. 0 means no delay, and -1 means the value of local.retention.ms. The broker copies the segment as soon as
        /// either this key or remote.copy.lag.bytes allows it.
        Long "remote.copy.lag.ms" = 0, ClusterWide, AtLeast(-1), Applied, from [same("log.remote.copy.lag.ms")];
        /// Whether a tiered topic stops copying segments to remote storage. Segments that are already there stay
        /// readable.
        Boolean "remote.log.copy.disable" = false, ClusterWide, Any, Applied;
        /// Whether remote segments are deleted when tiered storage is disabled for the topic.
        Boolean "remote.log.delete.on.disable" = false, ClusterWide, Any, Applied;
        /// Whether tiered storage is enabled for the topic.
        Boolean "remote.storage.enable" = false, ClusterWide, Any, Applied;
        /// Overrides segment.bytes, and may be below its minimum. Intended for tests.
        Int "internal.segment.bytes" = null, ClusterWide, AtLeast(14), Applied;
    }
}

/// The topic config that turns on tiered storage.
pub const REMOTE_STORAGE_ENABLE: &str = "remote.storage.enable";
const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";

/// Apache Kafka's internal topic config. Only topics that set it show it.
pub(super) const INTERNAL_SEGMENT_BYTES: &str = "internal.segment.bytes";

/// The configs that every topic shows, ordered by name.
pub static TOPIC_KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let mut keys = KEYS.to_vec();
    keys.retain(|key| key.name != INTERNAL_SEGMENT_BYTES);
    keys.sort_by_key(|key| key.name);
    keys
});

/// The configs that a topic shows only if it sets them.
pub(super) fn hidden_keys() -> impl Iterator<Item = &'static Key> {
    let internal = KEYS.iter().filter(|key| key.name == INTERNAL_SEGMENT_BYTES);
    internal
        .chain(super::mirror_topic::KEYS)
        .chain(super::schema_validation::KEYS)
}

/// The configs that a topic with these `configs` of its own shows.
pub fn shown_keys(configs: &BTreeMap<String, String>) -> impl Iterator<Item = &'static Key> {
    let set = hidden_keys().filter(|key| configs.contains_key(key.name));
    TOPIC_KEYS.iter().chain(set)
}

/// The topic config called `name`.
pub fn topic_key(name: &str) -> Option<&'static Key> {
    TOPIC_KEYS
        .binary_search_by(|key| key.name.cmp(name))
        .ok()
        .map(|index| &TOPIC_KEYS[index])
        .or_else(|| hidden_keys().find(|key| key.name == name))
}

/// Validates a topic's own configs for CreateTopics and AlterConfigs (`LogConfig.validate`): names, types, bounds and
/// combinations. `effective` is the topic's configuration with `overrides` applied. The error message belongs to
/// `INVALID_CONFIG`.
pub(crate) fn validate_topic(
    overrides: &BTreeMap<String, String>,
    effective: &TopicConfig,
) -> Result<(), String> {
    for (name, text) in overrides {
        validate_topic_value(name, text)?;
    }
    let (min, max) = (
        effective.min_compaction_lag_ms,
        effective.max_compaction_lag_ms,
    );
    if effective.cleanup_policy.compact && min > max {
        return Err(format!(
            "conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"
        ));
    }
    validate_delivery_delay(overrides, effective)
}

/// As [`validate_topic`], for a change of the `current` configs of a topic. Configs that an older broker has stored,
/// and that no longer exist, do not prevent changes of others.
pub(crate) fn validate_topic_change(
    current: &BTreeMap<String, String>,
    altered: &BTreeMap<String, String>,
    effective: &TopicConfig,
) -> Result<(), String> {
    if is_tiered(current) && !is_tiered(altered) && !is_true(altered, DELETE_ON_DISABLE) {
        return Err(format!(
            "It is invalid to disable remote storage without deleting remote data. To give up the records in the \
             remote tier, set `{REMOTE_STORAGE_ENABLE}=false,{DELETE_ON_DISABLE}=true`."
        ));
    }
    let mut checked = altered.clone();
    checked.retain(|name, text| {
        let is_obsolete = topic_key(name).is_none() || is_grace_mode(name, text);
        !is_obsolete || current.get(name) != Some(text)
    });
    validate_topic(&checked, effective)
}

/// Whether this is the retention mode `grace`, which Ottla 0.4.0 and earlier could store. It is read as `kafka`.
pub fn is_grace_mode(name: &str, text: &str) -> bool {
    name == key_name!("ottla.retention.mode") && text.trim() == "grace"
}

/// Whether a topic with these configs of its own has records in a remote tier.
pub fn is_tiered(configs: &BTreeMap<String, String>) -> bool {
    is_true(configs, REMOTE_STORAGE_ENABLE)
}

/// Validates the combination of ottla.delivery.delay.ms with other configs.
fn validate_delivery_delay(
    overrides: &BTreeMap<String, String>,
    effective: &TopicConfig,
) -> Result<(), String> {
    let delay = effective.ottla_delivery_delay_ms;
    if delay == 0 {
        return Ok(());
    }
    // The topic's own config, because the broker's default may change.
    let timestamp_type = overrides.get(key_name!("message.timestamp.type"));
    if timestamp_type.is_none_or(|text| text.trim() != "LogAppendTime") {
        return Err(
            "ottla.delivery.delay.ms requires message.timestamp.type=LogAppendTime for the topic, \
             because the delay counts from the arrival of a record. Set both."
                .into(),
        );
    }
    let retention = effective.retention_ms;
    if effective.cleanup_policy.delete && (0..=delay).contains(&retention) {
        return Err(format!(
            "retention.ms ({retention}) must be longer than ottla.delivery.delay.ms ({delay}): \
             otherwise records are deleted before consumers see them"
        ));
    }
    Ok(())
}

/// Validates a single topic config.
pub fn validate_topic_value(name: &str, text: &str) -> Result<(), String> {
    let key = topic_key(name).ok_or_else(|| format!("Unknown topic config name: {name}"))?;
    let value = key
        .parse(text)
        .map_err(|error: InvalidValue| error.to_string())?;
    if name == REMOTE_STORAGE_ENABLE && value == Value::Boolean(true) {
        return Err("Tiered Storage functionality is disabled in the broker. \
                    Topic cannot be configured with remote log storage."
            .into());
    }
    Ok(())
}

/// What happens to old records (`cleanup.policy`). Neither is valid and keeps all records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CleanupPolicy {
    /// Old segments are deleted by age and size.
    pub delete: bool,
    /// Only the last record per key is kept.
    pub compact: bool,
}

impl Field for CleanupPolicy {
    const KIND: ConfigType = ConfigType::List;

    fn from_value(value: Option<&Value>) -> Option<Self> {
        let items = Vec::<String>::from_value(value)?;
        let has = |name: &str| items.iter().any(|item| item == name);
        Some(Self {
            delete: has("delete"),
            compact: has("compact"),
        })
    }
}

/// The compression of stored batches (`compression.type`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CompressionType {
    /// The producer's codec.
    #[default]
    Producer,
    /// No compression.
    Uncompressed,
    /// gzip.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4 frames.
    Lz4,
    /// Zstandard.
    Zstd,
}

impl Field for CompressionType {
    const KIND: ConfigType = ConfigType::String;

    fn from_value(value: Option<&Value>) -> Option<Self> {
        Some(match String::from_value(value)?.as_str() {
            "producer" => Self::Producer,
            "uncompressed" => Self::Uncompressed,
            "gzip" => Self::Gzip,
            "snappy" => Self::Snappy,
            "lz4" => Self::Lz4,
            "zstd" => Self::Zstd,
            _ => return None,
        })
    }
}

/// Who sets the timestamp of a record (`message.timestamp.type`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TimestampType {
    /// The producer.
    #[default]
    CreateTime,
    /// The broker, on append.
    LogAppendTime,
}

impl Field for TimestampType {
    const KIND: ConfigType = ConfigType::String;

    fn from_value(value: Option<&Value>) -> Option<Self> {
        Some(match String::from_value(value)?.as_str() {
            "CreateTime" => Self::CreateTime,
            "LogAppendTime" => Self::LogAppendTime,
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_default_is_valid() {
        for key in TOPIC_KEYS.iter() {
            let default = key
                .default
                .unwrap_or_else(|| panic!("{} has no default", key.name));
            key.parse(default).unwrap();
            assert!(!key.doc().is_empty(), "{}", key.name);
        }
    }

    #[test]
    fn table_contains_all_topic_configs_of_apache_kafka() {
        // `LogConfig.configKeys` without the internal one, and those that begin with `ottla.`.
        assert_eq!(TOPIC_KEYS.len(), 37 + 2);
        assert_eq!(topic_key("retention.ms").unwrap().synonyms.len(), 3);
        assert!(topic_key("retention.m").is_none());
    }

    #[test]
    fn the_grace_mode_cannot_be_set_but_a_stored_one_blocks_no_other_change() {
        let grace = BTreeMap::from([("ottla.retention.mode".to_owned(), "grace".to_owned())]);
        let effective = TopicConfig::default();
        assert!(validate_topic_change(&BTreeMap::new(), &grace, &effective).is_err());
        let mut altered = grace.clone();
        altered.insert("retention.ms".to_owned(), "5".to_owned());
        assert_eq!(validate_topic_change(&grace, &altered, &effective), Ok(()));
    }

    #[test]
    fn tiering_is_only_turned_off_together_with_its_records() {
        let configs = |pairs: &[(&str, &str)]| {
            let pairs = pairs
                .iter()
                .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()));
            pairs.collect::<BTreeMap<_, _>>()
        };
        let change = |current: &[(&str, &str)], altered: &[(&str, &str)]| {
            validate_topic_change(
                &configs(current),
                &configs(altered),
                &TopicConfig::default(),
            )
        };
        let (on, off) = (
            (REMOTE_STORAGE_ENABLE, "true"),
            (REMOTE_STORAGE_ENABLE, "false"),
        );
        // AlterConfigs drops the configs that it does not name.
        for altered in [&[off][..], &[("retention.ms", "5")]] {
            assert!(
                change(&[on], altered)
                    .unwrap_err()
                    .contains(DELETE_ON_DISABLE)
            );
        }
        assert_eq!(change(&[on], &[off, (DELETE_ON_DISABLE, "true")]), Ok(()));
        let old = ("message.format.version", "0.10.2");
        assert_eq!(change(&[old], &[old, ("retention.ms", "5")]), Ok(()));
        assert!(change(&[], &[old]).is_err());
    }

    #[test]
    fn invalid_topic_configs_are_rejected() {
        let check = |pairs: &[(&str, &str)]| {
            let overrides: BTreeMap<String, String> = pairs
                .iter()
                .map(|(k, v)| ((*k).into(), (*v).into()))
                .collect();
            let mut effective = TopicConfig::default();
            for (name, text) in &overrides {
                if let Some(value) = topic_key(name).and_then(|key| key.parse(text).ok()) {
                    effective.assign(name, Some(&value));
                }
            }
            validate_topic(&overrides, &effective)
        };
        assert_eq!(
            check(&[
                ("cleanup.policy", "compact,delete"),
                ("segment.bytes", "1048576")
            ]),
            Ok(())
        );
        assert_eq!(
            check(&[("segment.bytes", "1")]),
            Err(
                "Invalid value 1 for configuration segment.bytes: Value must be at least 1048576"
                    .into()
            )
        );
        assert_eq!(
            check(&[("segment.byte", "1")]),
            Err("Unknown topic config name: segment.byte".into())
        );
        assert!(check(&[("remote.storage.enable", "true")]).is_err());
        let lags = [
            ("cleanup.policy", "compact"),
            ("min.compaction.lag.ms", "5"),
            ("max.compaction.lag.ms", "4"),
        ];
        assert!(
            check(&lags)
                .unwrap_err()
                .starts_with("conflict topic config setting")
        );
    }
}
