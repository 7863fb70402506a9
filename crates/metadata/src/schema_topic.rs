//! The rules for the topic `_schemas` while the schema registry is on. Without that topic, no record that names a schema
//! can be decoded any more.

use std::collections::BTreeMap;

use ottla_config::{BrokerConfig, topic_key};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_schema::TOPIC;
use ottla_schema::limits::MAX_BODY_BYTES;

use super::image::MetadataImage;

/// The topic must have this config of its own, so that no default of the cluster applies.
const POLICY: &str = "cleanup.policy";
/// The only values that these configs may have.
const REQUIRED: [(&str, &str); 3] = [
    (POLICY, "compact"),
    ("unclean.leader.election.enable", "false"),
    ("ottla.delivery.delay.ms", "0"),
];

/// The message that refuses to delete the topic, or to add partitions to it.
pub const IN_USE: &str = "The topic _schemas holds the schemas of the registry. It cannot be deleted or get more \
                                 partitions while ottla.schema.registry.listener is set.";

/// The topic as the broker creates it.
pub fn creatable(config: &BrokerConfig) -> CreatableTopic {
    let replicas = if config.is_single_node() {
        1
    } else {
        config.groups.offsets_topic_replication_factor
    };
    let mut configs = vec![REQUIRED[0], REQUIRED[1]];
    let max_bytes = (2 * MAX_BODY_BYTES).to_string();
    configs.push(("max.message.bytes", &max_bytes));
    configs.extend((replicas >= 3).then_some(("min.insync.replicas", "2")));
    let configs = configs.into_iter().map(|(name, value)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(value.to_owned().into()))
    });
    CreatableTopic::default()
        .with_name(StrBytes::from_static_str(TOPIC).into())
        .with_num_partitions(1)
        .with_replication_factor(replicas)
        .with_configs(configs.collect())
}

/// Refuse a change of the topic's own configs that sets a wrong value or removes a right one.
pub(super) fn check_change(
    current: &BTreeMap<String, String>,
    altered: &BTreeMap<String, String>,
) -> Result<(), String> {
    let names = REQUIRED.into_iter().map(|(name, _)| name);
    (names.filter(|name| current.get(*name) != altered.get(*name)))
        .try_for_each(|name| check_config(name, altered.get(name).map(String::as_str)))
}

/// Refuse a value for one of the topic's configs. `None` stands for the removal of the config.
fn check_config(name: &str, value: Option<&str>) -> Result<(), String> {
    let parse = |text: &str| topic_key(name)?.parse(text).ok();
    match REQUIRED.iter().find(|(required, _)| *required == name) {
        Some((_, wanted)) if value.map_or(name == POLICY, |it| parse(it) != parse(wanted)) => {
            Err(format!(
                "The topic {TOPIC} holds the schemas of the registry, so it must have {name}={wanted}"
            ))
        }
        _ => Ok(()),
    }
}

/// Refuse a topic that could lose schemas.
pub fn check(image: &MetadataImage) -> Result<(), String> {
    if let Some(count @ 2..) = image.topics.by_name(TOPIC).map(|it| it.partition_count()) {
        return Err(format!(
            "The topic {TOPIC} has {count} partitions, but a schema registry needs exactly one"
        ));
    }
    let configs = image.configs.topic(TOPIC);
    let checked = REQUIRED
        .iter()
        .try_for_each(|(name, _)| check_config(name, configs.get(*name).map(String::as_str)));
    checked
        .map_err(|reason| format!("{reason}. Set that with `ottla topic alter {TOPIC} --config`"))
}
