//! Topics whose logs this broker must not change, because it does not understand their configs.
//!
//! A tiered log begins in the remote tier. Opening it without that tier would raise its start to the first local segment,
//! and the remote segments would then be deleted as expired. Likewise, a default in place of a retention that cannot be
//! read would delete records that were meant to stay. The replicas of such topics are offline until their configs change.

use std::collections::BTreeMap;

use ottla_config::topic::{REMOTE_STORAGE_ENABLE, is_tiered, topic_key};

use super::tiering::may_be_tiered;

/// The topic configs that decide which records are kept, and when they count as stored.
const PROTECTING_KEYS: [&str; 9] = [
    "cleanup.policy",
    "delete.retention.ms",
    "flush.messages",
    "flush.ms",
    "min.compaction.lag.ms",
    "min.insync.replicas",
    REMOTE_STORAGE_ENABLE,
    "retention.bytes",
    "retention.ms",
];

/// Why the logs of a topic with these configs of its own are not opened; `None` if they can be served.
/// `can_tier`: the broker has a remote tier, and the topic is not compacted.
pub(super) fn refusal(
    topic: &str,
    configs: &BTreeMap<String, String>,
    can_tier: bool,
) -> Option<String> {
    if is_tiered(configs) && may_be_tiered(topic) && !can_tier {
        return Some(format!(
            "the topic uses tiered storage ({REMOTE_STORAGE_ENABLE}=true), but it is compacted or this broker has no \
             remote tier: its files are left unchanged"
        ));
    }
    let mut errors = PROTECTING_KEYS
        .iter()
        .filter_map(|name| topic_key(name)?.parse(configs.get(*name)?).err());
    errors.next().map(|error| {
        format!("{error}; the files of the topic are left unchanged until that config is corrected")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn warning_for(topic: &str, name: &str, value: &str) -> Option<String> {
        refusal(topic, &[(name.to_owned(), value.to_owned())].into(), false)
    }

    #[test]
    fn tiered_topics_are_refused_however_the_value_is_written() {
        for value in ["true", "TRUE", " True "] {
            let refusal = warning_for("t", REMOTE_STORAGE_ENABLE, value).unwrap();
            assert!(refusal.contains("tiered storage"), "{refusal}");
        }
        assert_eq!(warning_for("t", REMOTE_STORAGE_ENABLE, "false"), None);
        assert_eq!(
            warning_for("__consumer_offsets", REMOTE_STORAGE_ENABLE, "true"),
            None
        );
    }

    #[test]
    fn only_unreadable_values_that_protect_records_are_refused() {
        for name in PROTECTING_KEYS {
            assert!(warning_for("t", name, "forever").unwrap().contains(name));
        }
        // Apache Kafka 3 accepted these.
        assert_eq!(warning_for("t", "segment.bytes", "1000"), None);
        assert_eq!(warning_for("t", "message.format.version", "0.10.2"), None);
    }
}
