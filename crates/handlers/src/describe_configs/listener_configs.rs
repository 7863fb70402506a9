//! The configs of a broker that have the prefix of a listener, such as `listener.name.internal.max.connections`. They
//! are described only while they are set, and their synonyms include the key without the prefix.

use std::collections::BTreeSet;

use ottla_config::dynamic;
use ottla_config::dynamic::{ConfigSource, Layers};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsSynonym,
};

use super::Query;

/// Whether the name of a config has the prefix of a listener.
pub(super) fn is_of_listener(name: &str) -> bool {
    name.starts_with("listener.name.")
}

impl Query<'_> {
    /// The configs of listeners, with their values from those `sources`.
    pub(super) fn listener_configs(
        &self,
        sources: impl Fn(ConfigSource) -> bool,
    ) -> Vec<DescribeConfigsResourceResult> {
        let layers = self.metadata.layers(self.image, &());
        let own = self.image.configs.broker(self.metadata.node_id());
        let stored = own.keys().chain(self.image.configs.all_brokers().keys());
        let fixed = layers.fixed.settings().map(|(name, _)| name);
        let names = stored.map(String::as_str).chain(fixed);
        let names: BTreeSet<&str> = names
            .filter(|name| is_of_listener(name) && self.wants(name))
            .collect();
        let described = names
            .into_iter()
            .filter_map(|name| self.listener_config(name, layers, &sources));
        described.collect()
    }

    /// `None` if no value for this name takes effect.
    fn listener_config(
        &self,
        name: &str,
        layers: Layers<'_>,
        sources: impl Fn(ConfigSource) -> bool,
    ) -> Option<DescribeConfigsResourceResult> {
        let key = ottla_config::key(name)?;
        let synonym = |name: &str, value: Option<String>, source: ConfigSource| {
            let shown = value.and_then(|text| key.shown(&text));
            sources(source).then(|| {
                DescribeConfigsSynonym::default()
                    .with_name(StrBytes::from_string(name.to_owned()))
                    .with_value(shown.map(StrBytes::from_string))
                    .with_source(source as i8)
            })
        };
        let own =
            values(name, layers).filter_map(|(source, value)| synonym(name, Some(value), source));
        let mut synonyms: Vec<_> = own.collect();
        let effective = synonyms.first()?.clone();
        let general = dynamic::describe_broker(key, &layers).synonyms.into_iter();
        let overridden = general.filter(|it| it.source as i8 >= effective.source);
        synonyms.extend(overridden.filter_map(|it| synonym(it.name, it.value, it.source)));
        // The ids of the sources are in the order of precedence.
        synonyms.sort_by_key(|synonym| synonym.source);
        synonyms.retain(|_| self.request.include_synonyms);
        let documentation = StrBytes::from_static_str(key.doc());
        let described = DescribeConfigsResourceResult::default()
            .with_name(effective.name)
            .with_value(effective.value)
            // Apache Kafka says so of all these names, also of those that can be changed.
            .with_read_only(true)
            .with_config_source(effective.source)
            .with_is_sensitive(key.is_sensitive())
            .with_synonyms(synonyms)
            .with_config_type(key.kind as i8)
            .with_documentation(self.request.include_documentation.then_some(documentation));
        Some(described)
    }
}

/// The values that are set under exactly this name, by precedence.
fn values(name: &str, layers: Layers<'_>) -> impl Iterator<Item = (ConfigSource, String)> {
    let first = |layers: Layers<'_>| layers.dynamic(name).next().map(str::to_owned);
    let of_broker = first(Layers {
        cluster: &(),
        ..layers
    });
    let of_cluster = first(Layers {
        broker: &(),
        ..layers
    });
    let fixed = layers.fixed.setting(name).map(|it| it.value.to_string());
    let values = [
        (ConfigSource::DynamicBroker, of_broker),
        (ConfigSource::DynamicDefaultBroker, of_cluster),
        (ConfigSource::StaticBroker, fixed),
    ];
    (values.into_iter()).filter_map(|(source, value)| Some((source, value?)))
}
