//! The rules for the topic `__remote_log_metadata`, which is the only map of the remote tier.
//!
//! Apache Kafka treats it as an ordinary topic. Here it always has the configs that keep all its records. While it is in
//! use it cannot be deleted or trimmed, and cannot get more partitions, because their number decides where the records
//! of a segment are.

use std::collections::BTreeMap;

use ottla_config::remote_storage::MetadataTopicSettings;
use ottla_config::topic::{REMOTE_STORAGE_ENABLE, is_tiered};
use ottla_config::topic_key;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_tiering::record::TOPIC;

use super::image::{MetadataImage, TopicImage};

/// The configs that the topic must have of its own, so that no default of the cluster applies.
const REQUIRED: [(&str, &str); 5] = [
    ("cleanup.policy", "delete"),
    (REMOTE_STORAGE_ENABLE, "false"),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
    ("unclean.leader.election.enable", "false"),
];
/// With a delay, the other brokers would not see the latest records.
const DELAY: &str = "ottla.delivery.delay.ms";

/// The message that refuses to delete the topic, or to add partitions to it.
pub const IN_USE: &str = "The topic __remote_log_metadata is the only map of the remote tier. It cannot be deleted or \
                                 get more partitions while there are tiered topics or remote segments.";

/// The topic as the broker creates it.
pub fn creatable(settings: MetadataTopicSettings, is_cluster: bool) -> CreatableTopic {
    let replicas = if is_cluster { settings.replicas } else { 1 };
    let minimum = settings.min_in_sync_replicas.min(replicas).to_string();
    let config = |(name, value): (&'static str, &str)| {
        CreatableTopicConfig::default()
            .with_name(StrBytes::from_static_str(name))
            .with_value(Some(StrBytes::from_string(value.to_owned())))
    };
    let mut configs = Vec::from(REQUIRED.map(config));
    configs.push(config(("min.insync.replicas", &minimum)));
    CreatableTopic::default()
        .with_name(StrBytes::from_static_str(TOPIC).into())
        .with_num_partitions(settings.partitions.into())
        .with_replication_factor(replicas)
        .with_configs(configs)
}

/// The values that the topic needs in place of those in its own `configs`.
pub fn corrections(configs: &BTreeMap<String, String>) -> Vec<(&'static str, &'static str)> {
    let delay = configs.contains_key(DELAY).then_some((DELAY, "0"));
    let is_wrong = |(name, wanted): &(&str, &str)| {
        let parse = |text: &str| topic_key(name)?.parse(text).ok();
        configs
            .get(*name)
            .is_none_or(|text| parse(text) != parse(wanted))
    };
    REQUIRED.into_iter().chain(delay).filter(is_wrong).collect()
}

/// Apply the [`corrections`], if `topic` is this topic.
pub fn correct(topic: &str, configs: &mut BTreeMap<String, String>) {
    if topic == TOPIC {
        for (name, value) in corrections(configs) {
            configs.insert(name.to_owned(), value.to_owned());
        }
    }
}

/// Refuse a change of the configs of `topic` if it is this topic, and the change sets a wrong value or removes a right one.
pub(super) fn check_change(
    topic: &str,
    current: &BTreeMap<String, String>,
    altered: &BTreeMap<String, String>,
) -> Result<(), String> {
    if topic != TOPIC {
        return Ok(());
    }
    let mut wrong = corrections(altered).into_iter();
    match wrong.find(|(name, _)| current.get(*name) != altered.get(*name)) {
        None => Ok(()),
        Some((name, value)) => Err(format!(
            "The topic {TOPIC} is the only map of the remote tier, so it must have {name}={value}."
        )),
    }
}

/// The topics that use tiered storage.
pub fn tiered_topics(image: &MetadataImage) -> impl Iterator<Item = &TopicImage> {
    let is_user = |topic: &&TopicImage| {
        &**topic.name() != TOPIC && is_tiered(image.configs.topic(topic.name()))
    };
    image.topics.iter().filter(is_user)
}

/// Whether `topic` is this topic, and `image` shows that it is in use. A broker with a tier also knows of the segments of
/// deleted topics.
pub fn is_in_use(topic: &str, image: &MetadataImage) -> bool {
    topic == TOPIC && tiered_topics(image).next().is_some()
}
