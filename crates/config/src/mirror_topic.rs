//! The configs that make a topic a mirror. They are all of a mirror's state in the metadata, and promotion removes them.
//! Other topics do not show these keys.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ottla_protocol::ids::{Timestamp, TopicId};
use uuid::Uuid;

use super::key::config_keys;
use super::mirror_source::check_name;
use super::topic_name;

pub const SOURCE: &str = "ottla.mirror.source";
pub const ORIGIN: &str = "ottla.mirror.origin";
pub const DIVERGED: &str = "ottla.mirror.diverged";
pub const FIRST_COPY: &str = "ottla.mirror.first.copy";
pub const WITHOUT_CONFIGS: &str = "ottla.mirror.without.configs";
/// No topic has this config. `ottla mirror promote` deletes it with the others, which a tool that deletes only what it
/// sees never does.
pub const PROMOTION: &str = "ottla.mirror.promotion";

config_keys! {
    /// The configs of a mirror topic, as they are stored.
    struct MirrorConfigs, keys KEYS {
        /// Name of the source cluster that the topic is mirrored from. Managed by `ottla mirror`.
        source: Option<String>, "ottla.mirror.source" = null, ClusterWide, Any, Applied;
        /// Cluster ID and topic ID on the source, and the time at which mirroring started.
        origin: Option<String>, "ottla.mirror.origin" = null, ClusterWide, Any, Applied;
        /// Partitions whose source was observed to have lost records. Maintained by the partition leaders.
        diverged: Vec<String>, "ottla.mirror.diverged" = "", ClusterWide, Any, Applied;
        /// Partitions that have never caught up with the source. Maintained by the partition leaders.
        first_copy: Vec<String>, "ottla.mirror.first.copy" = "", ClusterWide, Any, Applied;
        /// Whether the operator sets the topic's configs because the source does not expose its own.
        without_configs: bool, "ottla.mirror.without.configs" = false, ClusterWide, Any, Applied;
    }
}

/// Which topic a mirror copies, written as `CLUSTER:TOPIC:STARTED`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// Empty if the source has none.
    pub cluster_id: String,
    /// Empty if the source has none.
    pub topic_id: String,
    /// When the mirror was created without records; 0 if it had some.
    pub started: Timestamp,
}

impl Origin {
    pub fn new(cluster_id: &str, topic_id: Uuid, started: Timestamp) -> Self {
        let topic_id = if topic_id.is_nil() {
            String::new()
        } else {
            TopicId(topic_id).to_string()
        };
        Self {
            cluster_id: cluster_id.to_owned(),
            topic_id,
            started,
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        let (ids, started) = text.trim().rsplit_once(':')?;
        let (cluster_id, topic_id) = ids.rsplit_once(':')?;
        Some(Self {
            cluster_id: cluster_id.to_owned(),
            topic_id: topic_id.to_owned(),
            started: Timestamp(started.parse().ok().filter(|ms| *ms >= 0)?),
        })
    }

    /// Whether a topic of the same cluster and name can be this one. An upgrade of the source gives ids to its topics.
    pub fn is_topic(&self, id: Uuid) -> bool {
        self.topic_id.is_empty() || self.topic_id == TopicId(id).to_string()
    }
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}:{}:{}",
            self.cluster_id, self.topic_id, self.started.0
        )
    }
}

/// What the stored configs of a mirror topic mean.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mirror {
    pub source: String,
    pub origin: Origin,
    pub diverged: BTreeSet<i32>,
    pub first_copy: BTreeSet<i32>,
    pub is_without_configs: bool,
}

impl Mirror {
    /// `None` if a topic with these configs of its own is no mirror.
    pub fn from_configs(configs: &BTreeMap<String, String>) -> Option<Self> {
        configs.get(SOURCE)?;
        let mut stored = MirrorConfigs::default();
        for key in KEYS {
            if let Some(value) = configs.get(key.name).and_then(|text| key.parse(text).ok()) {
                stored.assign(key.name, Some(&value));
            }
        }
        // An origin that cannot be read matches no cluster, so nothing is copied.
        let unreadable = || Origin::new("(unreadable)", Uuid::nil(), Timestamp(0));
        let indexes = |list: &[String]| list.iter().filter_map(|it| it.parse().ok()).collect();
        Some(Self {
            source: stored.source.unwrap_or_default(),
            origin: stored
                .origin
                .as_deref()
                .and_then(Origin::parse)
                .unwrap_or_else(unreadable),
            diverged: indexes(&stored.diverged),
            first_copy: indexes(&stored.first_copy),
            is_without_configs: stored.without_configs,
        })
    }
}

/// Whether `name` is one of these configs.
pub fn is_key(name: &str) -> bool {
    KEYS.iter().any(|key| key.name == name)
}

/// Whether the brokers of a cluster keep their own state in a topic of this name.
pub fn belongs_to_brokers(topic: &str) -> bool {
    let others = [
        topic_name::CLUSTER_METADATA,
        ottla_tiering::record::TOPIC,
        "__amazon_msk_canary",
    ];
    topic_name::is_internal(topic) || others.contains(&topic) || topic.starts_with("__redpanda.")
}

/// Refuses `changes` that delete one of these configs from the `current` ones, unless they are a promotion.
pub fn check_deletions(
    current: &BTreeMap<String, String>,
    changes: &BTreeMap<String, Option<String>>,
) -> Result<(), String> {
    let is_deleted = |name: &str| changes.get(name) == Some(&None);
    match current.keys().find(|name| is_key(name) && is_deleted(name)) {
        Some(name) if !is_deleted(PROMOTION) => Err(format!(
            "The topic is a mirror. Only `ottla mirror promote` of this release or a later one removes {name}."
        )),
        _ => Ok(()),
    }
}

/// Validates the configs that `topic` would have after a change.
pub fn validate(topic: &str, configs: &BTreeMap<String, String>) -> Result<(), String> {
    if !configs.keys().any(|name| is_key(name)) {
        return Ok(());
    }
    let (Some(source), Some(_)) = (
        configs.get(SOURCE),
        configs.get(ORIGIN).and_then(|it| Origin::parse(it)),
    ) else {
        return Err(format!(
            "A mirror needs both {SOURCE} and {ORIGIN}. Use `ottla mirror start` and `ottla mirror promote`."
        ));
    };
    if belongs_to_brokers(topic) {
        return Err("An internal topic cannot be a mirror.".to_owned());
    }
    check_name(source)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_has_a_source_and_an_origin() {
        let origin = Origin::new("with:colon", Uuid::from_u128(7), Timestamp(5));
        let all = [
            (SOURCE, "old".to_owned()),
            (ORIGIN, origin.to_string()),
            (DIVERGED, "3,1".to_owned()),
        ];
        let configs = |some: &[(&str, String)]| {
            some.iter()
                .map(|(key, text)| ((*key).to_owned(), text.clone()))
                .collect()
        };
        let mirror = Mirror::from_configs(&configs(&all)).unwrap();
        assert_eq!((mirror.origin, mirror.diverged), (origin, [1, 3].into()));
        assert_eq!(validate("orders", &configs(&all)), Ok(()));
        assert!(validate("__consumer_offsets", &configs(&all)).is_err());
        assert_eq!(validate("__connect_offsets", &configs(&all)), Ok(()));
        for part in [&all[..1], &all[1..], &all[2..]] {
            assert!(validate("orders", &configs(part)).is_err());
        }
    }

    #[test]
    fn only_a_promotion_deletes_the_configs() {
        let current =
            [SOURCE, ORIGIN, DIVERGED, "segment.ms"].map(|key| (key.to_owned(), String::new()));
        let delete = |keys: &[&str]| {
            let changes = keys.iter().map(|key| ((*key).to_owned(), None));
            check_deletions(&current.clone().into(), &changes.collect())
        };
        assert!(delete(&[SOURCE, ORIGIN, DIVERGED]).is_err());
        assert!(delete(&[DIVERGED]).is_err());
        assert_eq!(delete(&["segment.ms", FIRST_COPY]), Ok(()));
        assert_eq!(delete(&[SOURCE, ORIGIN, DIVERGED, PROMOTION]), Ok(()));
    }
}
