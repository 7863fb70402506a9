//! Limits on connections: `max.connections` and `max.connection.creation.rate`, also per listener, and
//! `max.connections.per.ip` with its overrides.

use std::collections::HashMap;
use std::net::IpAddr;
use std::str::FromStr;

use super::connection_overrides::parse_overrides;
use super::dynamic::{Layers, broker_config};
use crate::key_name;

/// Limits on the number of connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConnectionLimits {
    /// For all listeners together.
    pub max: usize,
    of_listener: HashMap<String, usize>,
    /// The inter-broker listener if there are other listeners for clients, and the controller listeners of a broker.
    protected: Vec<String>,
    per_ip: usize,
    of_ip: HashMap<IpAddr, usize>,
    /// New connections per second; `None` without a limit.
    rate: Option<u32>,
    rate_of_listener: HashMap<String, u32>,
}

impl ConnectionLimits {
    /// The limits according to static and dynamic configs.
    pub fn new(layers: &Layers<'_>) -> Self {
        let network = broker_config(layers).network;
        let count = |value: i32| usize::try_from(value).unwrap_or(0);
        let listeners = layers.fixed.open_listeners();
        let names: Vec<String> = listeners.map(|listener| listener.name.clone()).collect();
        let rate = network.max_connection_creation_rate;
        let inter_broker = match &network.inter_broker_listener_name {
            Some(name) => Some(name.clone()),
            None => layers
                .fixed
                .get(key_name!("security.inter.broker.protocol")),
        };
        let for_clients = layers.fixed.listeners.for_clients().count();
        let inter_broker = inter_broker
            .map(|name| name.to_uppercase())
            .filter(|_| for_clients > 1);
        let of_controller = layers
            .fixed
            .open_listeners()
            .filter(|one| one.is_controller && for_clients > 0);
        Self {
            max: count(network.max_connections),
            of_listener: per_listener(layers, &names, "max.connections"),
            rate: (rate < i32::MAX).then_some(rate.unsigned_abs()),
            rate_of_listener: per_listener(layers, &names, "max.connection.creation.rate"),
            protected: of_controller
                .map(|one| one.name.clone())
                .chain(inter_broker)
                .collect(),
            per_ip: count(network.max_connections_per_ip),
            // A dynamic value has only had its type checked, so it may be invalid.
            of_ip: parse_overrides(&network.max_connections_per_ip_overrides).unwrap_or_default(),
        }
    }

    /// For the listener called `name`.
    pub fn for_listener(&self, name: &str) -> usize {
        self.of_listener.get(name).copied().unwrap_or(self.max)
    }

    /// Whether the listener called `name` accepts connections beyond [`Self::max`].
    pub fn is_protected(&self, name: &str) -> bool {
        self.protected.iter().any(|protected| protected == name)
    }

    /// New connections per second for all listeners together, if that limit applies to the listener called `name`.
    pub fn rate_of_broker(&self, name: &str) -> Option<u32> {
        self.rate.filter(|_| !self.is_protected(name))
    }

    /// New connections per second for the listener called `name`, if it has a limit of its own.
    pub fn rate_of_listener(&self, name: &str) -> Option<u32> {
        self.rate_of_listener.get(name).copied()
    }

    /// For a client address. IPv4 addresses must not be in their IPv6-mapped form.
    pub fn for_ip(&self, ip: IpAddr) -> usize {
        self.of_ip.get(&ip).copied().unwrap_or(self.per_ip)
    }
}

/// The values of `key` for those of `listeners` that have their own.
fn per_listener<T: FromStr>(
    layers: &Layers<'_>,
    listeners: &[String],
    key: &str,
) -> HashMap<String, T> {
    let own = listeners.iter().filter_map(|name| {
        let key = format!("listener.name.{}.{key}", name.to_lowercase());
        let dynamic = layers.broker.text(&key).or(layers.cluster.text(&key));
        let text = dynamic
            .map(str::to_owned)
            .or_else(|| Some(layers.fixed.setting(&key)?.value.to_string()))?;
        Some((name.clone(), text.trim().parse().ok()?))
    });
    own.collect()
}

#[cfg(test)]
mod tests {
    use super::super::BrokerConfig;
    use super::*;

    #[test]
    fn listeners_can_have_static_and_dynamic_limits() {
        let limits = |listeners: &str, dynamic: &[(&str, &str)]| {
            let fixed = BrokerConfig::with_overrides([
                ("listeners", listeners),
                (
                    "listener.security.protocol.map",
                    "PLAINTEXT:PLAINTEXT,OUTSIDE:PLAINTEXT",
                ),
                ("max.connections", "100"),
                ("listener.name.outside.max.connections", "7"),
            ])
            .unwrap();
            let dynamic: HashMap<String, String> = dynamic
                .iter()
                .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                .collect();
            ConnectionLimits::new(&Layers {
                cluster: &dynamic,
                ..Layers::from_config(&fixed)
            })
        };
        let two = "PLAINTEXT://:9092,OUTSIDE://:9093";
        let fixed = limits(two, &[]);
        assert_eq!((fixed.max, fixed.for_listener("OUTSIDE")), (100, 7));
        assert_eq!(fixed.for_listener("PLAINTEXT"), 100);
        assert!(fixed.is_protected("PLAINTEXT") && !fixed.is_protected("OUTSIDE"));
        let changed = limits(
            two,
            &[
                ("max.connections", "50"),
                ("listener.name.outside.max.connections", "9"),
            ],
        );
        assert_eq!((changed.max, changed.for_listener("OUTSIDE")), (50, 9));
        // A single listener needs no protection.
        assert!(!limits("PLAINTEXT://:9092", &[]).is_protected("PLAINTEXT"));
    }
}
