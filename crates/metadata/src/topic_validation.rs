//! Validates the effective config of a topic, whether it changes by creation, by a topic config or by a broker default. No
//! I/O.

use std::collections::BTreeMap;

use ottla_config::dynamic::{Layers, topic_config};
use ottla_config::{BrokerConfig, mirror_topic, schema_validation, tiered_topic};
use ottla_telemetry::problem::{Kind, Problem, Subject};

use super::image::MetadataImage;
use super::{internal_topic, schema_topic, tier_metadata};

type Configs = BTreeMap<String, String>;

/// A topic's own configs, and the defaults that it inherits.
#[derive(Clone, Copy)]
pub struct Effective<'a> {
    own: &'a Configs,
    layers: Layers<'a>,
}

impl<'a> Effective<'a> {
    /// `defaults` are the layers of a broker.
    pub fn new(own: &'a Configs, defaults: Layers<'a>) -> Self {
        let layers = Layers {
            topic: own,
            ..defaults
        };
        Self { own, layers }
    }
}

/// Why a topic cannot have a config. The text is the message of INVALID_CONFIG.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// No client can have this.
    #[error("{0}")]
    Invalid(String),
    /// A client can force this. Only the broker that gets the request knows whether it does.
    #[error("{0}")]
    BreaksInternalTopic(String),
}

/// Checks the change of a topic's configs from `before`, which is `None` for a new topic, to `after`.
pub fn validate(
    topic: &str,
    before: Option<Effective<'_>>,
    after: Effective<'_>,
) -> Result<(), Refusal> {
    let none = Configs::new();
    let current = before.map_or(&none, |it| it.own);
    check_validity(topic, current, after).map_err(Refusal::Invalid)?;
    if !internal_topic::is_of_brokers(after.layers.fixed, topic) {
        return Ok(());
    }
    let faults =
        |of: Effective<'_>| internal_topic::faults(topic, &topic_config(&of.layers), of.own);
    // A fault that the topic has already prevents no other change.
    let known = before.map(faults).unwrap_or_default();
    let is_new = |key: &str| {
        current.get(key) != after.own.get(key) || known.iter().all(|(other, _)| *other != key)
    };
    let fault = faults(after).into_iter().find(|(key, _)| is_new(key));
    fault.map_or(Ok(()), |(_, need)| {
        let reason = format!("The internal topic {topic} needs {need}");
        Err(Refusal::BreaksInternalTopic(reason))
    })
}

fn check_validity(topic: &str, current: &Configs, after: Effective<'_>) -> Result<(), String> {
    mirror_topic::validate(topic, after.own)?;
    tier_metadata::check_change(topic, current, after.own)?;
    if after.layers.fixed.is_schema_topic(topic) {
        schema_topic::check_change(current, after.own)?;
    }
    tiered_topic::validate_change(current, after.own, &after.layers)?;
    schema_validation::validate(after.own)
}

/// Checks all topics against a change of a broker's defaults. A topic that is invalid already prevents no change.
pub fn validate_defaults(
    image: &MetadataImage,
    before: Layers<'_>,
    after: Layers<'_>,
) -> Result<(), String> {
    for topic in image.topics.iter() {
        let name = topic.name();
        let own = image.configs.topic(name);
        let before = Effective::new(own, before);
        if let Err(reason) = validate(name, Some(before), Effective::new(own, after))
            && validate(name, Some(before), before).is_ok()
        {
            return Err(format!(
                "The topic {name} inherits this default, and would then be invalid. Give it a value of its own first. {reason}"
            ));
        }
    }
    Ok(())
}

/// Warnings about tiered topics that a default has made invalid. No broker can refuse one that is in a file, or that Apache
/// Kafka has accepted.
pub fn problems(image: &MetadataImage, config: &BrokerConfig) -> Vec<Problem> {
    if config.remote_storage().is_none() {
        return Vec::new();
    }
    let defaults = image.configs.layers(config, &());
    let problems = tier_metadata::tiered_topics(image).filter_map(|topic| {
        let name = topic.name();
        let effective = Effective::new(image.configs.topic(name), defaults);
        let reason = validate(name, Some(effective), effective).err()?;
        let text = format!("topic {name} has an invalid config");
        let problem = Problem::new(Kind::DoubtfulSetting, Subject::Topic(name.to_string()), text);
        Some(problem.with_detail(reason.to_string()).with_advice(format!(
            "Correct the broker's default, or give the topic a value of its own with `ottla topic alter {name} --config`."
        )))
    });
    problems.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_config::topic_name::{OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC};

    const COMPACT: &str = "cleanup.policy=compact";
    const UNLIMITED: &str = "cleanup.policy=delete retention.ms=-1";

    fn configs(text: &str) -> Configs {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    fn check(topic: &str, current: &str, altered: &str) -> Result<(), Refusal> {
        let config = BrokerConfig::default();
        let [current, altered] = [current, altered].map(configs);
        let [before, after] =
            [&current, &altered].map(|it| Effective::new(it, Layers::from_config(&config)));
        validate(topic, Some(before), after)
    }

    #[test]
    fn a_new_internal_topic_has_no_earlier_faults() {
        let config = BrokerConfig::default();
        let create = |topic, own| {
            validate(
                topic,
                None,
                Effective::new(&configs(own), Layers::from_config(&config)),
            )
        };
        assert_eq!(create(OFFSETS_TOPIC, COMPACT), Ok(()));
        assert_eq!(create("orders", ""), Ok(()));
        for own in ["", "cleanup.policy=delete"] {
            let refusal = create(OFFSETS_TOPIC, own);
            assert!(matches!(refusal, Err(Refusal::BreaksInternalTopic(_))));
        }
    }

    #[test]
    fn configs_that_lose_or_refuse_records_are_refused() {
        for (topic, current, change) in [
            (OFFSETS_TOPIC, COMPACT, "cleanup.policy=delete"),
            (OFFSETS_TOPIC, COMPACT, "cleanup.policy=compact,delete"),
            (OFFSETS_TOPIC, COMPACT, "cleanup.policy="),
            (OFFSETS_TOPIC, COMPACT, "max.message.bytes=100"),
            (
                OFFSETS_TOPIC,
                "cleanup.policy=compact message.timestamp.type=LogAppendTime",
                "ottla.delivery.delay.ms=5",
            ),
            (OFFSETS_TOPIC, "", "retention.ms=1000"),
            (TRANSACTIONS_TOPIC, COMPACT, "cleanup.policy=delete"),
            (SHARE_STATE_TOPIC, UNLIMITED, COMPACT),
            (SHARE_STATE_TOPIC, UNLIMITED, "retention.ms=1000"),
            (SHARE_STATE_TOPIC, UNLIMITED, "retention.bytes=1000"),
            (
                ottla_tiering::record::TOPIC,
                "",
                "confluent.value.schema.validation=true",
            ),
        ] {
            let refusal = check(topic, current, &format!("{current} {change}")).unwrap_err();
            let (key, _) = change.split_once('=').unwrap();
            assert!(
                matches!(&refusal, Refusal::BreaksInternalTopic(it) if it.contains(key)),
                "{refusal}"
            );
            assert_eq!(
                check("orders", current, &format!("{current} {change}")),
                Ok(())
            );
        }
        assert!(check(OFFSETS_TOPIC, COMPACT, "segment.ms=1000").is_err());
        assert!(check(SHARE_STATE_TOPIC, UNLIMITED, "cleanup.policy=delete").is_err());
    }

    #[test]
    fn the_usual_changes_and_repairs_are_accepted() {
        for change in [
            "retention.ms=1000 retention.bytes=1000",
            "segment.bytes=1048576 segment.ms=1000 min.cleanable.dirty.ratio=0.01 delete.retention.ms=1000",
            "min.insync.replicas=2 unclean.leader.election.enable=true compression.type=lz4",
            "max.message.bytes=1000000 leader.replication.throttled.replicas=*",
        ] {
            assert_eq!(
                check(OFFSETS_TOPIC, COMPACT, &format!("{COMPACT} {change}")),
                Ok(())
            );
        }
        let broken = "cleanup.policy=delete max.message.bytes=100";
        for change in [
            COMPACT,
            "max.message.bytes=2000000",
            "min.insync.replicas=2",
        ] {
            assert_eq!(
                check(OFFSETS_TOPIC, broken, &format!("{broken} {change}")),
                Ok(())
            );
        }
    }
}
