//! The schema registry's listener. It has no security settings of its own, but takes those of a Kafka listener.

use super::{BrokerConfig, Endpoint, Listener, SecurityProtocol};
use crate::key_name;

/// The key that turns the registry on.
pub const KEY: &str = "ottla.schema.registry.listener";
/// The key that names the Kafka listener.
pub const MODEL_KEY: &str = "ottla.schema.registry.security.listener";

/// Where the registry listens, and how it is protected.
#[derive(Clone, Debug)]
pub struct RegistryListener<'a> {
    pub endpoint: Endpoint,
    /// Further ports on the same host.
    pub other_ports: Vec<u16>,
    pub is_https: bool,
    /// The Kafka listener whose certificates and logins it has.
    pub model: &'a Listener,
}

impl BrokerConfig {
    pub fn has_schema_registry(&self) -> bool {
        !self.ottla.ottla_schema_registry_listener.trim().is_empty()
    }

    /// Whether `topic` holds the state of the schema registry. A controller with the key protects the topic too.
    #[inline]
    pub fn is_schema_topic(&self, topic: &str) -> bool {
        topic == ottla_schema::TOPIC && self.has_schema_registry()
    }

    /// Whether the clients of a listener must log in or have a certificate.
    pub(crate) fn authenticates(&self, listener: &Listener) -> bool {
        listener.protocol.uses_sasl() || self.requires_certificate(listener)
    }

    /// As in Apache Kafka, the general key does not apply to a listener with SASL.
    pub(super) fn requires_certificate(&self, listener: &Listener) -> bool {
        let own = format!(
            "listener.name.{}.ssl.client.auth",
            listener.name.to_lowercase()
        );
        let applies = listener.protocol == SecurityProtocol::Ssl
            || (has_tls(listener) && self.setting(&own).is_some());
        applies
            && self
                .value_for_listener(&listener.name, key_name!("ssl.client.auth"))
                .is_some_and(|it| it.to_string() == "required")
    }

    /// `None` if the registry is off. The error says what to change.
    pub fn registry_listener(&self) -> Result<Option<RegistryListener<'_>>, String> {
        if !self.has_schema_registry() || !self.is_broker() {
            return Ok(None);
        }
        let text = self.ottla.ottla_schema_registry_listener.trim();
        let (scheme, address) = text.split_once("://").unwrap_or(("", text));
        let unreadable = || format!("{KEY}: {text} is not host:port");
        let mut parts = address.split(',');
        let address = parts.next().unwrap_or_default();
        let other_ports = parts.map(|port| port.trim().parse().map_err(|_| unreadable()));
        let other_ports = other_ports.collect::<Result<_, _>>()?;
        let endpoint = Endpoint::parse(address.trim_end_matches('/')).map_err(|_| unreadable())?;
        let name = self.ottla.ottla_schema_registry_security_listener.trim();
        let choices = self.open_listeners().filter(|it| {
            !it.is_controller && (name.is_empty() || it.name.eq_ignore_ascii_case(name))
        });
        let internal = self
            .inter_broker_listener()
            .map(|it| it.name)
            .unwrap_or_default();
        let model = choices.min_by_key(|it| {
            (
                !self.authenticates(it),
                !has_tls(it),
                it.name.eq_ignore_ascii_case(&internal),
            )
        });
        let model = model.ok_or_else(|| {
            format!("{MODEL_KEY}: {name} is none of this broker's listeners for clients")
        })?;
        let name = &model.name;
        let is_https = match scheme.to_ascii_lowercase().as_str() {
            "https" if !has_tls(model) => {
                return Err(format!(
                    "{KEY}: https:// takes the certificate of the listener {name}, which has no TLS. Name a listener with TLS in {MODEL_KEY}"
                ));
            }
            "http" if self.requires_certificate(model) => {
                return Err(format!(
                    "{KEY}: the listener {name} requires client certificates, which http:// cannot check. Use https://, or name another listener in {MODEL_KEY}"
                ));
            }
            "http" => false,
            "" | "https" => has_tls(model),
            _ => return Err(unreadable()),
        };
        if !is_https {
            self.check_cleartext_logins(KEY, &endpoint, model)?;
        }
        Ok(Some(RegistryListener {
            endpoint,
            other_ports,
            is_https,
            model,
        }))
    }
}

impl RegistryListener<'_> {
    /// In which ways the registry is more open than the broker's listeners.
    pub fn warnings(&self, config: &BrokerConfig) -> Vec<String> {
        let (model, is_reachable) = (&self.model.name, !self.endpoint.is_loopback());
        let others = || config.open_listeners().filter(|it| !it.is_controller);
        let mut warnings = Vec::new();
        if !config.authenticates(self.model)
            && (is_reachable || others().any(|it| config.authenticates(it)))
        {
            warnings.push(format!("clients of the schema registry need no authentication, because those of the listener {model} need none"));
        }
        if !self.is_https && others().any(has_tls) {
            warnings.push(
                "the schema registry has no TLS, although a listener of the broker has".to_owned(),
            );
        }
        if is_reachable && self.model.endpoint.is_loopback() {
            warnings.push(format!("other machines can reach the schema registry, although they cannot reach the listener {model}"));
        }
        warnings
    }
}

fn has_tls(listener: &Listener) -> bool {
    matches!(
        listener.protocol,
        SecurityProtocol::Ssl | SecurityProtocol::SaslSsl
    )
}
