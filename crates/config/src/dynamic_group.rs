//! Group configs (`GroupConfig`, KIP-848 and KIP-1142): the table of keys and the effective values for a group.
//!
//! A group without its own value uses the broker's `group.consumer.*`, `group.share.*` or `group.streams.*`.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::LazyLock;

use super::BrokerConfig;
use super::dynamic::Layers;
use super::key::{Key, config_keys};
use super::value::Value;
use crate::key_name;

config_keys! {
    /// The effective configuration of one group.
    pub struct DynamicGroupConfig, keys KEYS {
        /// Session timeout of consumer group members, in ms.
        consumer_session_timeout_ms: i32, "consumer.session.timeout.ms" = 45000, ClusterWide, AtLeast(1), Applied, from [same("group.consumer.session.timeout.ms")];
        /// Heartbeat interval of consumer group members, in ms.
        consumer_heartbeat_interval_ms: i32, "consumer.heartbeat.interval.ms" = 5000, ClusterWide, AtLeast(1), Applied, from [same("group.consumer.heartbeat.interval.ms")];
        /// Minimum time between two assignments in a consumer group, in ms.
        consumer_assignment_interval_ms: i32, "consumer.assignment.interval.ms" = 1000, ClusterWide, AtLeast(0), Applied, from [same("group.consumer.assignment.interval.ms")];
        /// Session timeout of streams group members, in ms.
        streams_session_timeout_ms: i32, "streams.session.timeout.ms" = 45000, ClusterWide, AtLeast(1), Applied, from [same("group.streams.session.timeout.ms")];
        /// Heartbeat interval of streams group members, in ms.
        streams_heartbeat_interval_ms: i32, "streams.heartbeat.interval.ms" = 5000, ClusterWide, AtLeast(1), Applied, from [same("group.streams.heartbeat.interval.ms")];
        /// Number of standby replicas per task of a streams group.
        streams_num_standby_replicas: i32, "streams.num.standby.replicas" = 0, ClusterWide, AtLeast(0), Applied, from [same("group.streams.num.standby.replicas")];
        /// How long an empty streams group waits for more members before its first assignment, in ms.
        streams_initial_rebalance_delay_ms: i32, "streams.initial.rebalance.delay.ms" = 3000, ClusterWide, AtLeast(0), Applied, from [same("group.streams.initial.rebalance.delay.ms")];
        /// Minimum time between two assignments in a streams group, in ms.
        streams_assignment_interval_ms: i32, "streams.assignment.interval.ms" = 1000, ClusterWide, AtLeast(0), Applied, from [same("group.streams.assignment.interval.ms")];
        /// Client tags that all members of a streams group should have. The broker reports members that lack them. The
        /// tags do not affect the assignment.
        streams_rack_aware_assignment_tags: Vec<String>, "streams.rack.aware.assignment.tags" = "", ClusterWide, Any, Applied, from [same("group.streams.rack.aware.assignment.tags")];
        /// Task assignor of a streams group.
        streams_assignor_name: String, "streams.assignor.name" = "sticky", ClusterWide, OneOf(&["sticky"]), NoEffect, from [same("group.streams.assignors")];
        /// Session timeout of share group members, in ms.
        share_session_timeout_ms: i32, "share.session.timeout.ms" = 45000, ClusterWide, AtLeast(1), Applied, from [same("group.share.session.timeout.ms")];
        /// Heartbeat interval of share group members, in ms.
        share_heartbeat_interval_ms: i32, "share.heartbeat.interval.ms" = 5000, ClusterWide, AtLeast(1), Applied, from [same("group.share.heartbeat.interval.ms")];
        /// Minimum time between two assignments in a share group, in ms.
        share_assignment_interval_ms: i32, "share.assignment.interval.ms" = 1000, ClusterWide, AtLeast(0), Applied, from [same("group.share.assignment.interval.ms")];
        /// How long a record is locked for a share consumer, in ms.
        share_record_lock_duration_ms: i32, "share.record.lock.duration.ms" = 30000, ClusterWide, AtLeast(1_000), Applied, from [same("group.share.record.lock.duration.ms")];
        /// Maximum number of delivery attempts per record in a share group.
        share_delivery_count_limit: i32, "share.delivery.count.limit" = 5, ClusterWide, AtLeast(2), Applied, from [same("group.share.delivery.count.limit")];
        /// Maximum number of locked records per partition of a share group.
        share_partition_max_record_locks: i32, "share.partition.max.record.locks" = 2000, ClusterWide, AtLeast(100), Applied, from [same("group.share.partition.max.record.locks")];
        /// Whether share consumers can extend the lock of a record.
        share_renew_acknowledge_enable: bool, "share.renew.acknowledge.enable" = true, ClusterWide, Any, Applied;
        /// Dead-letter topic of a share group. If the value is empty, the group has none.
        errors_deadletterqueue_topic_name: String, "errors.deadletterqueue.topic.name" = "", ClusterWide, Any, Applied;
        /// Whether a record in the dead-letter topic contains the key and the value of the original record.
        errors_deadletterqueue_copy_record_enable: bool, "errors.deadletterqueue.copy.record.enable" = false, ClusterWide, Any, Applied;
        /// Where a share group without offsets starts to read.
        share_auto_offset_reset: String, "share.auto.offset.reset" = "latest", ClusterWide, OffsetReset, Applied;
        /// Whether a share group reads records of open and aborted transactions.
        share_isolation_level: String, "share.isolation.level" = "read_uncommitted", ClusterWide, OneOf(&["read_committed", "read_uncommitted"]), Applied;
        /// Interval at which streams group members report their task offsets, in ms.
        streams_task_offset_interval_ms: i32, "streams.task.offset.interval.ms" = 60000, ClusterWide, AtLeast(1), Applied, from [same("group.streams.task.offset.interval.ms")];
        /// Lag up to which a warm-up task counts as caught up, in offsets.
        streams_acceptable_recovery_lag: i64, "streams.acceptable.recovery.lag" = 10000, ClusterWide, AtLeast(0), Applied, from [same("group.streams.acceptable.recovery.lag")];
        /// Maximum number of warm-up tasks in a streams group. With 0, a task moves at once, and its new owner restores the
        /// state before it processes records.
        streams_num_warmup_replicas: i32, "streams.num.warmup.replicas" = 0, ClusterWide, AtLeast(0), Applied, from [same("group.streams.num.warmup.replicas")];
    }
    without_field {
        /// Whether another thread computes the assignments of a consumer group.
        Boolean "consumer.assignor.offload.enable" = true, ClusterWide, Any, NoEffect;
        /// Whether another thread computes the assignments of a share group.
        Boolean "share.assignor.offload.enable" = true, ClusterWide, Any, NoEffect;
        /// Whether another thread computes the assignments of a streams group.
        Boolean "streams.assignor.offload.enable" = true, ClusterWide, Any, NoEffect;
    }
}

/// The keys that Apache Kafka calls internal. They are described only for a group that sets them.
pub const INTERNAL_KEYS: [&str; 6] = [
    TASK_OFFSET_INTERVAL,
    ACCEPTABLE_RECOVERY_LAG,
    NUM_WARMUP_REPLICAS,
    "consumer.assignor.offload.enable",
    "share.assignor.offload.enable",
    "streams.assignor.offload.enable",
];
const TASK_OFFSET_INTERVAL: &str = "streams.task.offset.interval.ms";
const ACCEPTABLE_RECOVERY_LAG: &str = "streams.acceptable.recovery.lag";
const NUM_WARMUP_REPLICAS: &str = "streams.num.warmup.replicas";

/// All keys, ordered by name.
pub static GROUP_KEYS: LazyLock<Vec<Key>> = LazyLock::new(|| {
    let mut keys = KEYS.to_vec();
    keys.sort_by_key(|key| key.name);
    keys
});

/// Limits for group configs, in the order in which Kafka validates them: the group config, and the broker configs with
/// its minimum and maximum.
const LIMITS: [(&str, Option<&str>, Option<&str>); 15] = [
    (
        "consumer.heartbeat.interval.ms",
        Some("group.consumer.min.heartbeat.interval.ms"),
        Some("group.consumer.max.heartbeat.interval.ms"),
    ),
    (
        "consumer.session.timeout.ms",
        Some("group.consumer.min.session.timeout.ms"),
        Some("group.consumer.max.session.timeout.ms"),
    ),
    (
        "consumer.assignment.interval.ms",
        Some("group.consumer.min.assignment.interval.ms"),
        Some("group.consumer.max.assignment.interval.ms"),
    ),
    (
        "share.heartbeat.interval.ms",
        Some("group.share.min.heartbeat.interval.ms"),
        Some("group.share.max.heartbeat.interval.ms"),
    ),
    (
        "share.session.timeout.ms",
        Some("group.share.min.session.timeout.ms"),
        Some("group.share.max.session.timeout.ms"),
    ),
    (
        "share.record.lock.duration.ms",
        Some("group.share.min.record.lock.duration.ms"),
        Some("group.share.max.record.lock.duration.ms"),
    ),
    (
        "share.delivery.count.limit",
        Some("group.share.min.delivery.count.limit"),
        Some("group.share.max.delivery.count.limit"),
    ),
    (
        "share.partition.max.record.locks",
        Some("group.share.min.partition.max.record.locks"),
        Some("group.share.max.partition.max.record.locks"),
    ),
    (
        "share.assignment.interval.ms",
        Some("group.share.min.assignment.interval.ms"),
        Some("group.share.max.assignment.interval.ms"),
    ),
    (
        "streams.heartbeat.interval.ms",
        Some("group.streams.min.heartbeat.interval.ms"),
        Some("group.streams.max.heartbeat.interval.ms"),
    ),
    (
        "streams.session.timeout.ms",
        Some("group.streams.min.session.timeout.ms"),
        Some("group.streams.max.session.timeout.ms"),
    ),
    (
        "streams.num.standby.replicas",
        None,
        Some("group.streams.max.standby.replicas"),
    ),
    (
        "streams.assignment.interval.ms",
        Some("group.streams.min.assignment.interval.ms"),
        Some("group.streams.max.assignment.interval.ms"),
    ),
    (
        TASK_OFFSET_INTERVAL,
        Some("group.streams.min.task.offset.interval.ms"),
        None,
    ),
    (
        NUM_WARMUP_REPLICAS,
        None,
        Some("group.streams.max.warmup.replicas"),
    ),
];

/// The effective configuration of a group whose own configs are `overrides`. Numbers outside the broker's current limits
/// are raised or lowered to these (`GroupConfig.evaluate`).
pub fn effective(overrides: &BTreeMap<String, String>, fixed: &BrokerConfig) -> DynamicGroupConfig {
    let mut config = DynamicGroupConfig::default();
    for key in KEYS {
        if let Some(value) = effective_value(key, overrides, fixed) {
            config.assign(key.name, Some(&value));
        }
    }
    config
}

fn effective_value(
    key: &Key,
    overrides: &BTreeMap<String, String>,
    fixed: &BrokerConfig,
) -> Option<Value> {
    let mut text = super::dynamic::effective_text(key, &layers(overrides, fixed))?;
    if overrides.contains_key(key.name) {
        text = within_limits(key.name, text, fixed);
    }
    key.parse(&text).ok()
}

/// Validates all configs of a group (`GroupConfigManager.validate`): names, types and the broker's limits. The error
/// message belongs to `INVALID_CONFIG`.
pub fn validate_group(
    overrides: &BTreeMap<String, String>,
    fixed: &BrokerConfig,
) -> Result<(), String> {
    let is_known = |name: &&String| KEYS.iter().any(|key| key.name == **name);
    if let Some(name) = overrides.keys().find(|name| !is_known(name)) {
        return Err(format!("Unknown group config name: {name}"));
    }
    check_streams_lists(overrides)?;
    let mut numbers = HashMap::new();
    for key in KEYS {
        let Some(text) = overrides.get(key.name) else {
            continue;
        };
        let value = key.parse(text).map_err(|error| error.to_string())?;
        numbers.extend(value.as_i64().map(|number| (key.name, number)));
    }
    check_limits(&numbers, fixed)?;
    match overrides.get(key_name!("errors.deadletterqueue.topic.name")) {
        Some(name) if name.starts_with("__") => Err(
            "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'".to_owned(),
        ),
        _ => Ok(()),
    }
}

fn layers<'a>(overrides: &'a BTreeMap<String, String>, fixed: &'a BrokerConfig) -> Layers<'a> {
    Layers {
        topic: overrides,
        ..Layers::from_config(fixed)
    }
}

fn within_limits(name: &str, text: String, fixed: &BrokerConfig) -> String {
    let limits = LIMITS.iter().find(|(limited, ..)| *limited == name);
    let (Some((_, min, max)), Ok(number)) = (limits, text.trim().parse::<i64>()) else {
        return text;
    };
    let of_broker = |name: &str| fixed.get(name).and_then(|text| text.parse::<i64>().ok());
    let least = min.and_then(of_broker).unwrap_or(i64::MIN);
    let most = max.and_then(of_broker).unwrap_or(i64::MAX);
    number.min(most).max(least).to_string()
}

/// Validates the tags and the assignor of a streams group, with Kafka's messages.
fn check_streams_lists(overrides: &BTreeMap<String, String>) -> Result<(), String> {
    if let Some(tags) = overrides.get(key_name!("streams.rack.aware.assignment.tags")) {
        let mut seen = HashSet::new();
        if !tags.split(',').all(|tag| seen.insert(tag.trim())) {
            let message = "streams.rack.aware.assignment.tags must not contain duplicate tag keys.";
            return Err(message.to_owned());
        }
        if seen.len() > 1 && seen.contains("") {
            let message =
                "Configuration 'streams.rack.aware.assignment.tags' values must not be empty.";
            return Err(message.to_owned());
        }
    }
    match overrides
        .get(key_name!("streams.assignor.name"))
        .map(|name| name.trim())
    {
        None | Some("sticky") => Ok(()),
        Some(name) => Err(format!(
            "streams.assignor.name '{name}' is not a registered task assignor. Registered assignors are: [sticky]."
        )),
    }
}

/// Validates the numbers that are set for a group.
fn check_limits(numbers: &HashMap<&str, i64>, fixed: &BrokerConfig) -> Result<(), String> {
    let of_broker = |name: &str| fixed.get(name).and_then(|text| text.parse::<i64>().ok());
    for (name, min, max) in LIMITS {
        let Some(number) = numbers.get(name).copied() else {
            continue;
        };
        match (min.and_then(of_broker), max.and_then(of_broker)) {
            (Some(least), None) if number < least => {
                return Err(format!("{name} must be greater than or equal to {least}"));
            }
            (Some(least), Some(most)) if !(least..=most).contains(&number) => {
                return Err(format!(
                    "{name} must be in the range {least} to {most} inclusive."
                ));
            }
            (None, Some(most)) if number > most => {
                return Err(format!("{name} must be less than or equal to {most}"));
            }
            _ => {}
        }
    }
    for kind in ["consumer", "share", "streams"] {
        let (session, heartbeat) = (
            format!("{kind}.session.timeout.ms"),
            format!("{kind}.heartbeat.interval.ms"),
        );
        let own = |name: &str| numbers.get(name).copied();
        let effective = |name: &str| own(name).or_else(|| of_broker(&format!("group.{name}")));
        let is_set = own(&session).or(own(&heartbeat)).is_some();
        if is_set && effective(&session) <= effective(&heartbeat) {
            return Err(format!("{session} must be greater than {heartbeat}"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        pairs.iter().map(owned).collect()
    }

    #[test]
    fn every_default_passes_its_own_check() {
        for key in KEYS {
            key.parse(key.default.unwrap()).unwrap();
        }
        assert_eq!(
            validate_group(&BTreeMap::new(), &BrokerConfig::default()),
            Ok(())
        );
    }

    #[test]
    fn a_streams_group_needs_distinct_tags_and_a_known_assignor() {
        for (name, value, is_valid) in [
            ("streams.rack.aware.assignment.tags", "zone, rack", true),
            ("streams.rack.aware.assignment.tags", "", true),
            ("streams.rack.aware.assignment.tags", "zone, zone", false),
            ("streams.rack.aware.assignment.tags", "zone,,rack", false),
            ("streams.assignor.name", "sticky", true),
            ("streams.assignor.name", "other", false),
        ] {
            let checked = validate_group(&set(&[(name, value)]), &BrokerConfig::default());
            assert_eq!(checked.is_ok(), is_valid, "{name}={value}");
        }
    }

    #[test]
    fn the_interval_of_task_offsets_has_only_a_minimum() {
        let broker = BrokerConfig::default();
        let own = |value| set(&[(TASK_OFFSET_INTERVAL, value)]);
        assert!(validate_group(&own("14999"), &broker).is_err());
        assert_eq!(validate_group(&own("900000"), &broker), Ok(()));
        let interval = |own| effective(&own, &broker).streams_task_offset_interval_ms;
        assert_eq!(interval(set(&[])), 60_000);
        assert_eq!(interval(own("900000")), 900_000);
        assert_eq!(interval(own("1")), 15_000);
    }

    #[test]
    fn group_configs_override_broker_configs_and_defaults() {
        let broker = [
            ("group.consumer.session.timeout.ms", "50000"),
            ("group.consumer.heartbeat.interval.ms", "6000"),
        ];
        let broker = BrokerConfig::with_overrides(broker).unwrap();
        let config = effective(&set(&[("consumer.session.timeout.ms", "55000")]), &broker);
        assert_eq!(config.consumer_session_timeout_ms, 55_000);
        assert_eq!(config.consumer_heartbeat_interval_ms, 6_000);
        let defaults = effective(&BTreeMap::new(), &BrokerConfig::default());
        assert_eq!(defaults, DynamicGroupConfig::default());
        // Values from before the limits were changed.
        let config = effective(&set(&[("consumer.session.timeout.ms", "0")]), &broker);
        assert_eq!(config.consumer_session_timeout_ms, 45_000);
        let config = effective(&set(&[("share.delivery.count.limit", "20")]), &broker);
        assert_eq!(config.share_delivery_count_limit, 10);
    }

    #[test]
    fn invalid_group_configs_are_rejected() {
        let table: [(&[(&str, &str)], &str); 15] = [
            (&[("errors.deadletterqueue.topic.name", "dlq.t")], ""),
            (
                &[("errors.deadletterqueue.topic.name", "__t")],
                "errors.deadletterqueue.topic.name: DLQ topic name must not start with '__'",
            ),
            (&[("nope", "1")], "Unknown group config name: nope"),
            (
                &[("consumer.session.timeout.ms", "x")],
                "Invalid value x for configuration consumer.session.timeout.ms: Not a number of type INT",
            ),
            (
                &[("consumer.heartbeat.interval.ms", "0")],
                "Invalid value 0 for configuration consumer.heartbeat.interval.ms: Value must be at least 1",
            ),
            (
                &[("consumer.heartbeat.interval.ms", "4999")],
                "consumer.heartbeat.interval.ms must be in the range 5000 to 15000 inclusive.",
            ),
            (
                &[("consumer.heartbeat.interval.ms", "15001")],
                "consumer.heartbeat.interval.ms must be in the range 5000 to 15000 inclusive.",
            ),
            (
                &[("consumer.session.timeout.ms", "44999")],
                "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive.",
            ),
            (
                &[("consumer.session.timeout.ms", "60001")],
                "consumer.session.timeout.ms must be in the range 45000 to 60000 inclusive.",
            ),
            (
                &[("streams.num.standby.replicas", "3")],
                "streams.num.standby.replicas must be less than or equal to 2",
            ),
            (
                &[(NUM_WARMUP_REPLICAS, "21")],
                "streams.num.warmup.replicas must be less than or equal to 20",
            ),
            (&[(NUM_WARMUP_REPLICAS, "20")], ""),
            (&[("consumer.assignor.offload.enable", "false")], ""),
            (&[("consumer.session.timeout.ms", "60000")], ""),
            (&[("consumer.heartbeat.interval.ms", "15000")], ""),
        ];
        for (pairs, expected) in table {
            let found = validate_group(&set(pairs), &BrokerConfig::default());
            assert_eq!(found.err().unwrap_or_default(), expected, "{pairs:?}");
        }
        let wide = [
            ("group.consumer.min.session.timeout.ms", "1"),
            ("group.consumer.min.heartbeat.interval.ms", "1"),
        ];
        let wide = BrokerConfig::with_overrides(wide).unwrap();
        let same = set(&[
            ("consumer.session.timeout.ms", "5000"),
            ("consumer.heartbeat.interval.ms", "5000"),
        ]);
        assert_eq!(
            validate_group(&same, &wide),
            Err(
                "consumer.session.timeout.ms must be greater than consumer.heartbeat.interval.ms"
                    .into()
            )
        );
    }
}
