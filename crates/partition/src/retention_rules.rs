//! The settings of a topic that say when its expired records are deleted.

use ottla_config::dynamic::{Layers, effective_text};
use ottla_config::{BrokerConfig, key_name, topic_key};

/// The values of `ottla.retention.mode`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RetentionMode {
    /// Segments are deleted when all their batches have expired.
    Kafka,
    /// Expired batches are deleted at once.
    Strict,
}

impl RetentionMode {
    fn from_configs(layers: &Layers<'_>) -> Self {
        let mode = topic_key(key_name!("ottla.retention.mode"))
            .and_then(|key| effective_text(key, layers));
        match mode.as_deref().map(str::trim) {
            Some("strict") => Self::Strict,
            _ => Self::Kafka,
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct RetentionRules {
    pub(super) mode: RetentionMode,
    /// The longest time between two checks of a partition, in ms.
    pub(super) check_interval_ms: i64,
    /// The topic is a mirror that follows the log start of its source.
    pub(super) is_up_to_source: bool,
}

impl RetentionRules {
    pub(super) fn new(broker: &BrokerConfig) -> Self {
        Self {
            mode: RetentionMode::Kafka,
            check_interval_ms: broker.log.log_retention_check_interval_ms,
            is_up_to_source: false,
        }
    }

    /// Apply the configs of a topic.
    pub(super) fn apply(&mut self, layers: &Layers<'_>, is_tiered: bool) {
        self.mode = RetentionMode::from_configs(layers);
        if is_tiered {
            let of_tier = layers.fixed.tiering.remote_log_manager_task_interval_ms;
            self.check_interval_ms = self.check_interval_ms.max(of_tier);
        }
    }
}
