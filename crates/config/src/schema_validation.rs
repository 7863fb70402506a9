//! The topic configs with which a topic refuses records whose schema is not registered for it. They are Confluent's, and
//! Redpanda's mean the same. Other topics do not show these keys.

use std::collections::BTreeMap;

use ottla_schema::SubjectStrategy;

use super::key::config_keys;
use super::value::is_true;

const STRATEGIES: &[&str] = &[
    "TopicNameStrategy",
    "RecordNameStrategy",
    "TopicRecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicNameStrategy",
    "io.confluent.kafka.serializers.subject.RecordNameStrategy",
    "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy",
];

config_keys! {
    #[allow(dead_code, reason = "`of` reads these keys")]
    struct Unused, keys KEYS {}
    without_field {
        /// Whether the topic rejects keys whose schema ID is not registered under their subject in the broker's
        /// registry.
        Boolean "confluent.key.schema.validation" = false, ClusterWide, Any, Applied;
        /// Subject naming strategy for keys: TOPIC-key, the record name, or TOPIC-NAME.
        String "confluent.key.subject.name.strategy" = "TopicNameStrategy", ClusterWide, OneOf(STRATEGIES), Applied;
        /// Whether the topic rejects values whose schema ID is not registered under their subject in the broker's
        /// registry.
        Boolean "confluent.value.schema.validation" = false, ClusterWide, Any, Applied;
        /// Subject naming strategy for values: TOPIC-value, the record name, or TOPIC-NAME.
        String "confluent.value.subject.name.strategy" = "TopicNameStrategy", ClusterWide, OneOf(STRATEGIES), Applied;
        /// The same as confluent.key.schema.validation.
        Boolean "redpanda.key.schema.id.validation" = false, ClusterWide, Any, Applied;
        /// The same as confluent.key.subject.name.strategy.
        String "redpanda.key.subject.name.strategy" = "TopicNameStrategy", ClusterWide, OneOf(STRATEGIES), Applied;
        /// The same as confluent.value.schema.validation.
        Boolean "redpanda.value.schema.id.validation" = false, ClusterWide, Any, Applied;
        /// The same as confluent.value.subject.name.strategy.
        String "redpanda.value.subject.name.strategy" = "TopicNameStrategy", ClusterWide, OneOf(STRATEGIES), Applied;
    }
}

/// The configs that turn the check on, for keys and for values.
pub const SWITCHES: [[&str; 2]; 2] = [
    [
        "confluent.key.schema.validation",
        "redpanda.key.schema.id.validation",
    ],
    [
        "confluent.value.schema.validation",
        "redpanda.value.schema.id.validation",
    ],
];
const STRATEGY_KEYS: [[&str; 2]; 2] = [
    [
        "confluent.key.subject.name.strategy",
        "redpanda.key.subject.name.strategy",
    ],
    [
        "confluent.value.subject.name.strategy",
        "redpanda.value.subject.name.strategy",
    ],
];

/// How the subjects of keys and of values are named. `None` for a part that is not checked.
pub type SchemaValidation = [Option<SubjectStrategy>; 2];

/// What a topic with these configs of its own checks. `None` if nothing.
pub fn topic_validation(configs: &BTreeMap<String, String>) -> Option<SchemaValidation> {
    let parts = [0, 1].map(|part| {
        let is_on = SWITCHES[part].iter().any(|key| is_true(configs, key));
        is_on.then(|| {
            strategies(configs, part)
                .next()
                .unwrap_or(SubjectStrategy::TopicName)
        })
    });
    parts.iter().any(Option::is_some).then_some(parts)
}

fn strategies(
    configs: &BTreeMap<String, String>,
    part: usize,
) -> impl Iterator<Item = SubjectStrategy> {
    let named = STRATEGY_KEYS[part]
        .iter()
        .filter_map(|key| configs.get(*key));
    named.map(|name| match name.trim().rsplit('.').next() {
        Some("RecordNameStrategy") => SubjectStrategy::RecordName,
        Some("TopicRecordNameStrategy") => SubjectStrategy::TopicRecordName,
        _ => SubjectStrategy::TopicName,
    })
}

/// Refuses two names for one config that have different values.
pub fn validate(configs: &BTreeMap<String, String>) -> Result<(), String> {
    let differ = |[one, other]: [&str; 2]| {
        Err(format!(
            "{one} and {other} mean the same, but differ. Delete one of them"
        ))
    };
    for (part, switches) in SWITCHES.into_iter().enumerate() {
        if switches.iter().all(|key| configs.contains_key(*key))
            && is_true(configs, switches[0]) != is_true(configs, switches[1])
        {
            return differ(switches);
        }
        if let [first, second] = Vec::from_iter(strategies(configs, part))[..]
            && first != second
        {
            return differ(STRATEGY_KEYS[part]);
        }
    }
    Ok(())
}

/// Whether `name` is one of these configs.
pub fn is_key(name: &str) -> bool {
    KEYS.iter().any(|key| key.name == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_names_for_one_config_must_agree() {
        let is_valid = |[one, other]: [&str; 2], first: &str, second: &str| {
            let configs = [(one, first), (other, second)];
            validate(
                &configs
                    .map(|(key, value)| (key.to_owned(), value.to_owned()))
                    .into(),
            )
            .is_ok()
        };
        for switches in SWITCHES {
            assert!(is_valid(switches, "true", "TRUE"));
            assert!(!is_valid(switches, "true", "false"));
        }
        for keys in STRATEGY_KEYS {
            assert!(is_valid(keys, STRATEGIES[1], STRATEGIES[4]));
            assert!(!is_valid(keys, STRATEGIES[0], STRATEGIES[1]));
        }
    }
}
