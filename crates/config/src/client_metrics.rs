//! Configs of client metrics subscriptions (`ClientMetricsConfigs`, KIP-714): which metrics clients push to the broker.

use super::key::{Key, config_keys};

config_keys! {
    /// The configuration of one subscription.
    pub struct ClientMetricsConfig, keys KEYS {
        /// Name prefixes of the metrics that clients push. `*` means all metrics. If the list is empty, clients push
        /// nothing.
        metrics: Vec<String>, "metrics" = "", ClusterWide, Any, Applied;
        /// Time between two pushes, in ms.
        interval_ms: i32, "interval.ms" = 300000, ClusterWide, Any, Applied;
        /// Clients to which the subscription applies, as a list of `attribute=regular expression` pairs. A client must
        /// match all pairs. If the list is empty, the subscription applies to every client.
        matching: Vec<String>, "match" = "", ClusterWide, Any, Applied;
    }
}

/// All keys, in the order of Apache Kafka's table.
pub static CLIENT_METRICS_KEYS: &[Key] = KEYS;

impl ClientMetricsConfig {
    /// The configuration with these values.
    ///
    /// # Errors
    /// The first value that is not of its type.
    pub fn parse<'a>(
        values: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Self, super::InvalidValue> {
        let mut config = Self::default();
        for (name, text) in values {
            if let Some(key) = KEYS.iter().find(|key| key.name == name) {
                config.assign(name, Some(&key.parse(text)?));
            }
        }
        Ok(config)
    }
}
