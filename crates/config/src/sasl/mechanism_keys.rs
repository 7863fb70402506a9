//! The keys that can be set for one mechanism of a listener.

use std::time::Duration;

use crate::{BrokerConfig, Value};

pub(super) const HANDLER: &str = "sasl.server.callback.handler.class";

/// `connections.max.reauth.ms` for a mechanism of a listener.
pub(super) fn max_reauth(
    config: &BrokerConfig,
    listener: &str,
    mechanism: &str,
) -> Option<Duration> {
    let value = mechanism_value(config, listener, mechanism, "connections.max.reauth.ms");
    let ms = value.and_then(|value| value.as_i64())?;
    u64::try_from(ms)
        .ok()
        .filter(|ms| *ms > 0)
        .map(Duration::from_millis)
}

/// The class that checks the logins with a mechanism of a listener.
pub(super) fn callback_handler(
    config: &BrokerConfig,
    listener: &str,
    mechanism: &str,
) -> Option<String> {
    mechanism_value(config, listener, mechanism, HANDLER).map(|class| class.to_string())
}

fn mechanism_value(
    config: &BrokerConfig,
    listener: &str,
    mechanism: &str,
    key: &str,
) -> Option<Value> {
    let own = format!("{}.{key}", mechanism.to_ascii_lowercase());
    let value = config.value_for_listener(listener, &own);
    value.or_else(|| config.value_for_listener(listener, key))
}
