//! The settings of a topic that say when its expired records are deleted.

use crate::config::dynamic::{Layers, broker_number, effective_text};
use crate::config::{BrokerConfig, topic_key};

/// The longest grace period, in ms.
pub(super) const MAX_GRACE_MS: i64 = 3_600_000;

/// The values of `ottla.retention.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RetentionMode {
    /// New readers skip expired batches. Their segments are deleted after a grace period.
    Grace,
    /// Expired batches are deleted at once.
    Strict,
    /// Segments are deleted when all their batches have expired.
    Kafka,
}

#[derive(Clone, Copy, Debug)]
pub(in crate::partition) struct RetentionRules {
    pub(super) mode: RetentionMode,
    /// The longest time between two checks of a partition, in ms.
    pub(super) check_interval_ms: i64,
    /// The topic is a mirror that follows the log start of its source.
    pub(in crate::partition) is_up_to_source: bool,
}

impl RetentionRules {
    pub(in crate::partition) fn new(broker: &BrokerConfig) -> Self {
        Self {
            mode: RetentionMode::Grace,
            check_interval_ms: broker.log.log_retention_check_interval_ms,
            is_up_to_source: false,
        }
    }

    /// Apply the configs of a topic.
    pub(in crate::partition) fn apply(&mut self, layers: &Layers<'_>, is_tiered: bool) {
        let mode = topic_key("ottla.retention.mode").and_then(|key| effective_text(key, layers));
        self.mode = match mode.as_deref().map(str::trim) {
            Some("strict") => RetentionMode::Strict,
            Some("kafka") => RetentionMode::Kafka,
            _ => RetentionMode::Grace,
        };
        if is_tiered {
            let of_tier = broker_number("remote.log.manager.task.interval.ms", layers);
            self.check_interval_ms = self.check_interval_ms.max(of_tier);
        }
    }
}

/// How long an offset stays readable after a reader was told to begin there, in ms.
pub(super) fn grace_ms(retention_ms: i64) -> i64 {
    (retention_ms / 10).clamp(0, MAX_GRACE_MS)
}
