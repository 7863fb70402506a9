//! The replicas and the configs that a cluster reports for a topic.

use std::collections::BTreeMap;

use ottla_config::mirror_source::PREFIX;
use ottla_config::mirror_topic::WITHOUT_CONFIGS;
use ottla_protocol::messages::create_topics_response::CreatableTopicResult;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;

use crate::configs::value;

/// Before Kafka 3.6, this one config limits timestamps in both directions.
pub(crate) const MAX_DIFFERENCE: &str = "message.timestamp.difference.max.ms";

pub type Configs = BTreeMap<String, String>;

/// The replicas and the effective configs of a topic.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// Those of the partition with the fewest, because one that is being moved has more. Below 1 if unknown.
    pub replicas: i16,
    pub configs: Configs,
    /// It is a mirror whose configs do not follow the source.
    pub is_without_configs: bool,
}

impl Settings {
    pub fn from_described(
        topic: &MetadataResponseTopic,
        configs: &[DescribeConfigsResourceResult],
    ) -> Self {
        let fewest = topic
            .partitions
            .iter()
            .map(|it| it.replica_nodes.len())
            .min();
        Self {
            replicas: fewest.and_then(|it| it.try_into().ok()).unwrap_or(0),
            configs: values(configs),
            is_without_configs: value(configs, WITHOUT_CONFIGS) == Some("true"),
        }
    }

    pub fn from_created(topic: &CreatableTopicResult) -> Self {
        let configs = topic.configs.iter().flatten();
        let configs =
            configs.filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())));
        Self {
            replicas: topic.replication_factor,
            configs: configs.collect(),
            is_without_configs: false,
        }
    }
}

/// The configs that have a value and that applications can depend on.
pub fn values<'a>(configs: impl IntoIterator<Item = &'a DescribeConfigsResourceResult>) -> Configs {
    let is_left_out = |key: &str| {
        key.ends_with(".throttled.replicas") || key.starts_with(PREFIX) || key == MAX_DIFFERENCE
    };
    let configs = configs.into_iter().filter(|it| !is_left_out(&it.name));
    configs
        .filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string())))
        .collect()
}
