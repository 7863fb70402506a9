//! The dynamic configs of a broker that Ottla does not know. A cluster stores them, because plugins of Apache Kafka's
//! brokers may read them. They are described so that an operator can find and delete them. Their values may be secrets,
//! and are never returned.

use std::collections::{BTreeMap, BTreeSet};

use ottla_config::dynamic::ConfigSource;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsSynonym,
};

use super::Query;

impl Query<'_> {
    /// The unknown configs among those `of_broker` and the defaults for all brokers.
    pub(super) fn foreign_configs(
        &self,
        of_broker: &BTreeMap<String, String>,
    ) -> Vec<DescribeConfigsResourceResult> {
        let defaults = self.image.configs.all_brokers();
        let layers = [
            (ConfigSource::DynamicBroker, of_broker),
            (ConfigSource::DynamicDefaultBroker, defaults),
        ];
        let stored = of_broker.keys().chain(defaults.keys());
        let names: BTreeSet<_> = stored
            .filter(|name| ottla_config::key(name).is_none() && self.wants(name))
            .collect();
        let described = names.into_iter().filter_map(|name| {
            let shown = StrBytes::from_string(name.clone());
            let set = layers.iter().filter(|(_, layer)| layer.contains_key(name));
            let synonyms = set.map(|(source, _)| {
                DescribeConfigsSynonym::default()
                    .with_name(shown.clone())
                    .with_value(None)
                    .with_source(*source as i8)
            });
            let mut synonyms: Vec<_> = synonyms.collect();
            let source = synonyms.first()?.source;
            synonyms.retain(|_| self.request.include_synonyms);
            let described = DescribeConfigsResourceResult::default()
                .with_name(shown)
                .with_value(None)
                .with_read_only(true)
                .with_config_source(source)
                .with_is_sensitive(true)
                .with_synonyms(synonyms)
                .with_documentation(None);
            Some(described)
        });
        described.collect()
    }
}
