//! The listeners that settings can name, found before the settings are complete.

use super::input::Settings;
use super::{Listeners, NetworkSettings, NodeListener, QuorumSettings, SecurityProtocol};

/// The listeners of this node, and those of the controllers.
pub(super) struct NamedListeners {
    /// Those for clients, then those in `controller.listener.names`.
    pub(super) all: Vec<NodeListener>,
    for_clients: usize,
    network: NetworkSettings,
}

impl NamedListeners {
    /// `None` if the listeners are invalid.
    pub(super) fn from_settings(settings: &Settings) -> Option<Self> {
        let (mut network, mut quorum) = (NetworkSettings::default(), QuorumSettings::default());
        for (name, setting) in settings {
            network.assign(name, Some(&setting.value));
            quorum.assign(name, Some(&setting.value));
        }
        let listeners = Listeners::parse_any(&network, &quorum).ok()?;
        let own = listeners.for_clients().map(|listener| NodeListener {
            name: listener.name.clone(),
            protocol: listener.protocol,
        });
        let mut all: Vec<_> = own.collect();
        let for_clients = all.len();
        let controllers = quorum.controller_listener_names.iter().flatten();
        all.extend(controllers.map(|name| NodeListener {
            name: name.to_ascii_uppercase(),
            protocol: Listeners::protocol(&network, name).unwrap_or(SecurityProtocol::Plaintext),
        }));
        Some(Self {
            all,
            for_clients,
            network,
        })
    }

    pub(super) fn for_clients(&self) -> &[NodeListener] {
        &self.all[..self.for_clients]
    }

    pub(super) fn controller_listeners(&self) -> &[NodeListener] {
        &self.all[self.for_clients..]
    }

    /// The listener with this name, in any case.
    pub(super) fn get(&self, name: &str) -> Option<&NodeListener> {
        let mut all = self.all.iter();
        all.find(|listener| listener.name.eq_ignore_ascii_case(name))
    }

    /// Whether `name`, which is none of these listeners, is that of one which other nodes with the same file may have.
    /// The name of a protocol that a listener here has is rather meant for that listener.
    pub(super) fn is_of_other_nodes(&self, name: &str) -> bool {
        match SecurityProtocol::parse(name) {
            Ok(protocol) => self.all.iter().all(|one| one.protocol != protocol),
            Err(_) => Listeners::protocol(&self.network, name).is_ok(),
        }
    }

    pub(super) fn with_tls(&self) -> impl Iterator<Item = &NodeListener> {
        let all = self.all.iter();
        all.filter(|one| {
            matches!(
                one.protocol,
                SecurityProtocol::Ssl | SecurityProtocol::SaslSsl
            )
        })
    }

    /// Whether `listener.security.protocol.map` gives TLS to a listener that other nodes with the same settings may have.
    /// A broker counts only listeners with a name of their own, because the default of the map has the others. A node
    /// that is only a controller knows nothing else about the listeners of the brokers, so it counts all.
    pub(super) fn others_may_have_tls(&self, is_broker: bool) -> bool {
        let map = self
            .network
            .listener_security_protocol_map
            .to_ascii_uppercase();
        let mut entries = map.split(',').filter_map(|entry| entry.split_once(':'));
        entries.any(|(name, protocol)| {
            let has_own_name = SecurityProtocol::parse(name.trim()).is_err();
            protocol.trim().ends_with("SSL") && (has_own_name || !is_broker)
        })
    }

    /// Whether any of them has TLS or SASL.
    pub(super) fn are_secured(&self) -> bool {
        let mut all = self.all.iter();
        all.any(|listener| listener.protocol != SecurityProtocol::Plaintext)
    }

    /// The names as keys have them, for messages.
    pub(super) fn names(&self) -> String {
        let names = self.all.iter().map(|one| one.name.to_ascii_lowercase());
        names.collect::<Vec<_>>().join(", ")
    }
}

/// The key `listener.name.NAME.key`.
pub(super) fn prefixed(listener: &str, key: &str) -> String {
    format!("listener.name.{}.{key}", listener.to_ascii_lowercase())
}
