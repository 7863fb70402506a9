//! A topic of a source, and the configs that its mirror follows. The broker and `ottla mirror` share these rules.

use std::collections::{BTreeMap, HashMap};

use ottla_config::mirror_topic;
use ottla_config::mirror_topic::{ORIGIN, Origin, WITHOUT_CONFIGS};
use ottla_config::topic::validate_topic_value;
use ottla_protocol::ids::TopicPartition;
use ottla_protocol::messages::describe_configs_response::DescribeConfigsResult;
use ottla_protocol::messages::metadata_response::MetadataResponseTopic;
use ottla_protocol::messages::{BrokerId, MetadataResponse};
use uuid::Uuid;

use super::topic_settings;
use super::topic_settings::{Configs, MAX_DIFFERENCE, Settings};
use crate::configs::{OF_TOPIC, TOPIC};
use crate::{Client, ClientError, Connection, check, configs, topic_name, topic_partition};

pub const POLICY: &str = "cleanup.policy";
const DELAY: &str = "ottla.delivery.delay.ms";
const FOREVER: &str = "9223372036854775807";
/// The configs that are copied. Some have a value that deletes nothing, for a source that does not tell its own.
const COPIED: [(&str, Option<&str>); 11] = [
    (POLICY, None),
    ("retention.ms", Some("-1")),
    ("retention.bytes", Some("-1")),
    ("delete.retention.ms", Some(FOREVER)),
    ("min.compaction.lag.ms", None),
    ("max.compaction.lag.ms", None),
    ("max.message.bytes", None),
    ("message.timestamp.type", None),
    ("message.timestamp.after.max.ms", None),
    ("message.timestamp.before.max.ms", None),
    ("compression.type", None),
];
const UNTOLD: &str = "To copy only its records, use `ottla mirror start --without-configs`";
/// Partitions that one request creates. A controller takes 10,000 records at a time, and larger topics grow in steps.
pub const PARTITIONS_PER_REQUEST: usize = 5000;
pub(crate) const TOPICS_PER_REQUEST: usize = 100;

#[derive(Clone, Debug)]
pub struct SourceTopic {
    pub name: String,
    /// Nil if the source has no topic ids.
    pub id: Uuid,
    pub partitions: usize,
    /// The configs to copy, or why the topic cannot be mirrored.
    pub configs: Result<Configs, String>,
    /// All that the source tells about it.
    pub settings: Settings,
    /// The configs that are set for the topic itself, rather than for the source's brokers.
    pub own_configs: Configs,
}

impl SourceTopic {
    /// The topic as its metadata shows it. Its mirror deletes nothing, unless the operator sets configs.
    pub fn without_configs(topic: &MetadataResponseTopic) -> Self {
        let configs = match check(topic.error_code, None, "at the source") {
            _ if is_internal(topic) => Err("it belongs to the brokers of the source".to_owned()),
            Err(error) => Err(error.without_options()),
            Ok(()) => Ok([
                ("retention.ms", "-1"),
                ("retention.bytes", "-1"),
                (WITHOUT_CONFIGS, "true"),
            ]
            .map(|(key, text)| (key.to_owned(), text.to_owned()))
            .into()),
        };
        Self {
            name: name_of(topic).to_owned(),
            id: topic.topic_id,
            partitions: topic.partitions.len(),
            configs,
            settings: Settings::from_described(topic, &[]),
            own_configs: Configs::new(),
        }
    }
}

pub fn name_of(topic: &MetadataResponseTopic) -> &str {
    topic.name.as_ref().map_or("", |name| name.as_str())
}

/// Whether the topic belongs to the brokers of the source, not to its users.
pub fn is_internal(topic: &MetadataResponseTopic) -> bool {
    topic.is_internal || mirror_topic::belongs_to_brokers(name_of(topic))
}

/// The leaders of the wanted topics' partitions that have one.
pub fn leaders(
    metadata: &MetadataResponse,
    is_wanted: &dyn Fn(&str) -> bool,
) -> BTreeMap<TopicPartition, BrokerId> {
    let mut leaders = BTreeMap::new();
    for topic in metadata
        .topics
        .iter()
        .filter(|it| !is_internal(it) && is_wanted(name_of(it)))
    {
        let (name, led) = (
            topic_name(name_of(topic)),
            topic.partitions.iter().filter(|it| it.leader_id.0 >= 0),
        );
        leaders.extend(led.map(|it| (topic_partition(&name, it.partition_index), it.leader_id)));
    }
    leaders
}

pub fn shadowed(topic: &str) -> String {
    format!("topic {topic} is an ordinary topic here, and has more records at the source")
}

/// Refuses a source that has the id of the cluster `own`.
pub fn check_cluster(source: &Client, own: &str) -> Result<(), String> {
    match source.cluster_id() == own {
        true => Err(format!(
            "the source is this cluster itself, or has the same cluster id, {own}"
        )),
        false => Ok(()),
    }
}

/// The configs `keys`, or all, of topics. Nothing if the source does not offer DescribeConfigs.
pub async fn describe_if_offered(
    source: &Connection,
    topics: &[String],
    keys: &[&str],
) -> Result<Vec<DescribeConfigsResult>, ClientError> {
    match configs::describe(source, TOPIC, topics, keys).await {
        Err(ClientError::Unsupported { .. }) => Ok(Vec::new()),
        described => described,
    }
}

/// Reads the configs of `topics`, for mirrors in the cluster `own`.
pub async fn read(
    source: &Client,
    topics: &[MetadataResponseTopic],
    own: &str,
) -> Result<Vec<SourceTopic>, ClientError> {
    let names: Vec<_> = topics
        .iter()
        .map(|topic| name_of(topic).to_owned())
        .collect();
    let described = describe_if_offered(&*source.any().await?, &names, &[]).await?;
    let described: HashMap<_, _> = described
        .iter()
        .map(|it| (&*it.resource_name, it))
        .collect();
    let read = topics.iter().map(|listed| {
        let mut topic = SourceTopic::without_configs(listed);
        let Some(described) = described.get(&*topic.name) else {
            let untold = format!("the source does not tell its configs. {UNTOLD}");
            topic.configs = topic.configs.and(Err(untold));
            return topic;
        };
        topic.configs = topic.configs.and_then(|_| copied_configs(described, own));
        topic.settings = Settings::from_described(listed, &described.configs);
        let set = described
            .configs
            .iter()
            .filter(|it| it.config_source == OF_TOPIC);
        topic.own_configs = topic_settings::values(set);
        topic
    });
    Ok(read.collect())
}

/// The effective values are copied, also the source's defaults. This cluster's defaults could delete more.
fn copied_configs(described: &DescribeConfigsResult, own: &str) -> Result<Configs, String> {
    check(
        described.error_code,
        described.error_message.as_ref(),
        "DescribeConfigs at the source",
    )
    .map_err(|error| format!("{}. {UNTOLD}", error.without_options()))?;
    let value = |key| configs::value(&described.configs, key);
    if value(ORIGIN)
        .and_then(Origin::parse)
        .is_some_and(|origin| origin.cluster_id == own)
    {
        return Err(
            "at the source it is a mirror of this cluster; promote it there first".to_owned(),
        );
    }
    if value(DELAY).is_some_and(|ms| ms != "0") {
        return Err(
            "it is a delay topic, so the source hides the records that are not due".to_owned(),
        );
    }
    value(POLICY)
        .ok_or_else(|| format!("the source does not tell its cleanup.policy. {UNTOLD}"))?;
    let mut copied = Configs::new();
    for (key, unlimited) in COPIED {
        let reported =
            value(key).or_else(|| value(MAX_DIFFERENCE).filter(|_| key.ends_with(".max.ms")));
        // Brokers have several negative values for no limit.
        if let Some(text) = reported.filter(|text| !text.starts_with('-')).or(unlimited) {
            validate_topic_value(key, text)?;
            copied.insert(key.to_owned(), text.to_owned());
        }
    }
    Ok(copied)
}

pub fn is_compacted(configs: &Configs) -> bool {
    configs
        .get(POLICY)
        .is_some_and(|policy| policy.contains("compact"))
}

/// Whether a mirror gets this config from its source.
pub fn is_copied(name: &str) -> bool {
    COPIED.iter().any(|(key, _)| *key == name)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::messages::describe_configs_response::DescribeConfigsResourceResult;

    use super::*;

    fn copied(reported: &[(&'static str, &'static str)]) -> Result<Configs, String> {
        let configs = reported.iter().map(|(key, text)| {
            DescribeConfigsResourceResult::default()
                .with_name((*key).into())
                .with_value(Some((*text).into()))
        });
        copied_configs(
            &DescribeConfigsResult::default().with_configs(configs.collect()),
            "own",
        )
    }

    #[test]
    fn a_retention_that_the_source_does_not_tell_deletes_nothing() {
        let configs = copied(&[
            (POLICY, "delete"),
            ("delete.retention.ms", "-1"),
            ("min.insync.replicas", "2"),
        ])
        .unwrap();
        assert_eq!(
            Vec::from_iter(configs.values()),
            ["delete", FOREVER, "-1", "-1"]
        );
    }

    #[test]
    fn what_is_not_understood_gets_no_mirror() {
        assert!(copied(&[]).is_err());
        for other in [("retention.ms", "soon"), (DELAY, "5"), (ORIGIN, "own::0")] {
            assert!(copied(&[(POLICY, "delete"), other]).is_err(), "{other:?}");
        }
        assert!(copied(&[(POLICY, "delete"), (ORIGIN, "third::0"), (DELAY, "0")]).is_ok());
    }
}
