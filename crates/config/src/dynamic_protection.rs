//! Which dynamic broker configs for protection can take effect.
//!
//! Only the keystore and the truststore of a listener with TLS can change while the broker runs. Every other change of
//! the listeners, of TLS or of SASL is refused, because the broker would store it and go on as before. Apache Kafka
//! refuses them for the listeners that exist, too (`DynamicListenerConfig.validateReconfiguration`).

use super::key::{Key, UpdateMode};
use super::{BrokerConfig, DYNAMIC_SSL_KEYS, Value, connection_overrides, protection};

/// Whether Apache Kafka's table has `key` as a dynamic one for protection, while this broker reads it only at its start.
pub(super) fn needs_restart(key: &Key) -> bool {
    let is_of_connections = protection::is_protective(key)
        || ["listeners", "ssl.endpoint.identification.algorithm"].contains(&key.name);
    is_of_connections && key.update != UpdateMode::ReadOnly && !DYNAMIC_SSL_KEYS.contains(&key.name)
}

/// The listener, in lower case, if `name` is a key of its keystore or truststore.
pub fn listener_of_store(name: &str) -> Option<&str> {
    let (listener, key) = name.strip_prefix("listener.name.")?.split_once('.')?;
    let is_lower_case = !listener.contains(|letter: char| letter.is_ascii_uppercase());
    (is_lower_case && DYNAMIC_SSL_KEYS.contains(&key)).then_some(listener)
}

/// Why the broker with the static configuration `fixed` would not apply the dynamic config `name`, if that asks for
/// protection. The value that is in force already is accepted, as tools send all values again with each change. `fixed` is
/// `None` for another node.
pub fn refusal(fixed: Option<&BrokerConfig>, name: &str, text: &str) -> Option<String> {
    let Some(key) = super::key(name) else {
        let meant = protection::meant(name, text)?;
        return Some(format!(
            "Unknown broker config name: {name} (did you mean {meant}?)"
        ));
    };
    if key.name == "max.connections.per.ip.overrides" {
        return connection_overrides::parse_overrides(text).err();
    }
    if DYNAMIC_SSL_KEYS.contains(&key.name) {
        return (listener_of_store(name).is_none()).then(|| {
            format!(
                "{name} must be written listener.name.NAME.{}, in lower case",
                key.name
            )
        });
    }
    let in_force = fixed.and_then(|fixed| in_force(fixed, name, key));
    let is_in_force = in_force.is_some_and(|value| key.parse(text).is_ok_and(|new| new == value));
    (needs_restart(key) && !is_in_force).then(|| {
        format!(
            "{name} cannot be updated dynamically: set it in the configuration of the broker, and restart the broker"
        )
    })
}

/// The static value of `name`. A listener does not take `ssl.client.auth` from the whole broker in every case, so only a
/// key without a prefix has its default.
fn in_force(fixed: &BrokerConfig, name: &str, key: &Key) -> Option<Value> {
    match fixed.setting(name) {
        Some(setting) => Some(setting.value.clone()),
        None => key.parse(key.default.filter(|_| name == key.name)?).ok(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dynamic::{Layers, describe_broker, why_ignored};
    use crate::key;

    #[test]
    fn only_stores_and_values_that_are_in_force_are_accepted() {
        let fixed = [
            ("listeners", "SSL://127.0.0.1:1"),
            ("ssl.client.auth", "requested"),
        ];
        let fixed = BrokerConfig::with_overrides(fixed).unwrap();
        for (name, text, is_accepted) in [
            ("ssl.client.auth", "required", false),
            ("ssl.client.auth", "requested", true),
            ("ssl.client.auht", "required", false),
            ("listener.name.ssl.ssl.client.auth", "required", false),
            ("listener.name.http.ssl.client.auth", "required", false),
            ("ssl.enabled.protocols", "TLSv1.3", false),
            ("ssl.enabled.protocols", "TLSv1.2,TLSv1.3", true),
            ("ssl.cipher.suites", "TLS_AES_256_GCM_SHA384", false),
            ("ssl.provider", "BCJSSE", false),
            ("listeners", "SASL_SSL://127.0.0.1:1", false),
            ("listener.security.protocol.map", "SSL:SASL_SSL", false),
            ("sasl.enabled.mechanisms", "PLAIN", false),
            (
                "listener.name.ssl.plain.sasl.jaas.config",
                "a required;",
                false,
            ),
            ("listener.name.ssl.ssl.truststore.location", "/a", true),
            ("listener.name.SSL.ssl.truststore.location", "/a", false),
            (
                "listener.name.ssl.plain.ssl.truststore.location",
                "/a",
                false,
            ),
            ("max.connections.per.ip.overrides", "host:1", false),
            ("max.connections.per.ip.overrides", "10.0.0.1:1", true),
            ("log.retention.ms", "1", true),
            ("of.a.plugin", "1", true),
        ] {
            let refusal = refusal(Some(&fixed), name, text);
            assert_eq!(refusal.is_none(), is_accepted, "{name}={text}: {refusal:?}");
        }
    }

    #[test]
    fn a_stored_value_that_is_not_in_force_is_not_described() {
        let (name, fixed) = ("ssl.client.auth", BrokerConfig::default());
        let stored = std::collections::BTreeMap::from([(name.to_owned(), "required".to_owned())]);
        let layers = Layers {
            broker: &stored,
            ..Layers::from_config(&fixed)
        };
        let described = describe_broker(key(name).unwrap(), &layers);
        assert_eq!(described.value.as_deref(), Some("none"));
        assert!(why_ignored(name, "required", false).is_some());
    }
}
