//! The topic for the dead letters of a share group, and whether it may have them
//! (`ShareGroupDLQStateManager.validateDlqTopic`).

use ottla_config::dynamic::{broker_config, topic_config};
use ottla_config::{BrokerConfig, ShareSettings, dynamic_group};
use ottla_metadata::image::MetadataImage;

/// The first level of `share.version` with dead letters (`ShareVersion.SV_2`).
const SINCE_VERSION: i16 = 2;

/// Whether the cluster's `share.version` allows dead letters.
pub(super) fn is_served(image: &MetadataImage) -> bool {
    image.features.level("share.version") >= SINCE_VERSION
}

/// A topic for dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DeadLetterTopic {
    pub(super) name: String,
    /// It has to be created first.
    pub(super) is_missing: bool,
    /// Whether the dead letters have the keys and values of the records.
    pub(super) copies_records: bool,
}

/// Why a topic cannot have dead letters.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum UnusableTopic {
    #[error("the group has no errors.deadletterqueue.topic.name any more")]
    None,
    #[error("the name {0} begins with __")]
    Internal(String),
    #[error("topic {0} does not have errors.deadletterqueue.group.enable=true")]
    NotEnabled(String),
    #[error(
        "topic {0} does not exist, and errors.deadletterqueue.auto.create.topics.enable is false"
    )]
    Missing(String),
    #[error("the name {0} does not begin with {1} (errors.deadletterqueue.topic.name.prefix)")]
    Prefix(String, String),
}

impl DeadLetterTopic {
    /// The topic that a group is configured with.
    pub(super) fn for_group(
        group: &str,
        image: &MetadataImage,
        config: &BrokerConfig,
    ) -> Result<Self, UnusableTopic> {
        let group = dynamic_group::effective(image.configs.group(group), config);
        let name = group.errors_deadletterqueue_topic_name;
        let is_enabled = image.topics.by_name(&name).map(|_| {
            let layers = image.configs.layers(config, image.configs.topic(&name));
            topic_config(&layers).errors_deadletterqueue_group_enable
        });
        let broker = broker_config(&image.configs.layers(config, &()));
        check(&name, is_enabled, &broker.share)?;
        Ok(Self {
            name,
            is_missing: is_enabled.is_none(),
            copies_records: group.errors_deadletterqueue_copy_record_enable,
        })
    }
}

/// `is_enabled` is the topic's config, if it exists.
fn check(
    name: &str,
    is_enabled: Option<bool>,
    settings: &ShareSettings,
) -> Result<(), UnusableTopic> {
    let prefix = &settings.errors_deadletterqueue_topic_name_prefix;
    let owned = name.to_owned();
    Err(match is_enabled {
        _ if name.is_empty() => UnusableTopic::None,
        _ if name.starts_with("__") => UnusableTopic::Internal(owned),
        Some(false) => UnusableTopic::NotEnabled(owned),
        None if !settings.errors_deadletterqueue_auto_create_topics_enable => {
            UnusableTopic::Missing(owned)
        }
        _ if !name.starts_with(&**prefix) => UnusableTopic::Prefix(owned, prefix.clone()),
        _ => return Ok(()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topics_are_checked() {
        let broker = |create: &str, prefix: &str| {
            BrokerConfig::with_overrides([
                ("errors.deadletterqueue.auto.create.topics.enable", create),
                ("errors.deadletterqueue.topic.name.prefix", prefix),
            ])
            .unwrap()
            .share
        };
        let (fixed, open) = (broker("false", "dlq."), broker("true", ""));
        let table = [
            ("", Some(true), &open, Err(UnusableTopic::None)),
            (
                "__t",
                None,
                &open,
                Err(UnusableTopic::Internal("__t".into())),
            ),
            ("dlq.t", Some(true), &fixed, Ok(())),
            (
                "dlq.t",
                Some(false),
                &fixed,
                Err(UnusableTopic::NotEnabled("dlq.t".into())),
            ),
            (
                "dlq.t",
                None,
                &fixed,
                Err(UnusableTopic::Missing("dlq.t".into())),
            ),
            (
                "t",
                Some(true),
                &fixed,
                Err(UnusableTopic::Prefix("t".into(), "dlq.".into())),
            ),
            ("t", None, &open, Ok(())),
        ];
        for (name, is_enabled, settings, expected) in table {
            assert_eq!(check(name, is_enabled, settings), expected, "{name}");
        }
    }
}
