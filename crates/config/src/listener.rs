//! Parses and validates `listeners`, `advertised.listeners` and `listener.security.protocol.map`.
//!
//! Rules and messages are those of Kafka's `SocketServerConfigs.listenerListToEndPoints` and `KafkaConfig`.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use ottla_protocol::record::Validation;

use super::{NetworkSettings, QuorumSettings};
use crate::key_name;

/// The security protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(i16)]
pub enum SecurityProtocol {
    /// Neither encryption nor authentication.
    Plaintext = 0,
    /// TLS.
    Ssl = 1,
    /// SASL without encryption.
    SaslPlaintext = 2,
    /// SASL over TLS.
    SaslSsl = 3,
}

impl SecurityProtocol {
    /// Whether clients authenticate with SASL.
    pub fn uses_sasl(self) -> bool {
        matches!(self, Self::SaslPlaintext | Self::SaslSsl)
    }

    /// Whether connections are encrypted with TLS.
    pub fn uses_tls(self) -> bool {
        matches!(self, Self::Ssl | Self::SaslSsl)
    }

    /// Parses a name, in any case.
    pub fn parse(name: &str) -> Result<Self, String> {
        match name.to_ascii_uppercase().as_str() {
            "PLAINTEXT" => Ok(Self::Plaintext),
            "SSL" => Ok(Self::Ssl),
            "SASL_PLAINTEXT" => Ok(Self::SaslPlaintext),
            "SASL_SSL" => Ok(Self::SaslSsl),
            _ => Err(format!(
                "Security protocol {name} is invalid; it must be PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
            )),
        }
    }
}

impl fmt::Display for SecurityProtocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Plaintext => "PLAINTEXT",
            Self::Ssl => "SSL",
            Self::SaslPlaintext => "SASL_PLAINTEXT",
            Self::SaslSsl => "SASL_SSL",
        })
    }
}

/// A host and a port.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Endpoint {
    /// Host name or address, IPv6 without brackets; empty for all addresses.
    pub host: String,
    /// Port; 0 for any free port.
    pub port: u16,
}

impl Endpoint {
    /// Parses `host:port`, with IPv6 addresses in brackets.
    pub fn parse(text: &str) -> Result<Self, String> {
        let unreadable = || format!("Unable to parse {text} as host:port");
        let (host, port) = text.trim().rsplit_once(':').ok_or_else(unreadable)?;
        let bare = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'));
        if bare.unwrap_or(host).contains(['[', ']', '/', ',', ' '])
            || (bare.is_none() && host.contains(':'))
        {
            return Err(unreadable());
        }
        let port = port
            .parse()
            .map_err(|_| format!("{text}: the port must be a number from 0 to 65535"))?;
        Ok(Self {
            host: bare.unwrap_or(host).to_owned(),
            port,
        })
    }

    /// The hosts to bind; the first that works is used. As in the JVM, an empty host and `0.0.0.0` include all IPv6
    /// addresses if the machine has IPv6.
    pub fn bind_hosts(&self) -> Vec<&str> {
        match self.host.as_str() {
            "" | "0.0.0.0" => vec!["::", "0.0.0.0"],
            host => vec![host],
        }
    }

    /// Whether the host is a wildcard for all addresses, which clients cannot connect to.
    pub fn is_wildcard(&self) -> bool {
        self.host.is_empty()
            || self
                .host
                .parse::<IpAddr>()
                .is_ok_and(|address| address.is_unspecified())
    }

    /// The address at which a client on this machine reaches a listener that is bound to this one.
    pub fn local(&self) -> Self {
        let host = if self.is_wildcard() {
            "localhost"
        } else {
            &self.host
        };
        Self {
            host: host.to_owned(),
            port: self.port,
        }
    }

    /// Whether only clients on this machine can connect.
    pub fn is_loopback(&self) -> bool {
        self.host == "localhost"
            || self
                .host
                .parse::<IpAddr>()
                .is_ok_and(|address| address.is_loopback())
    }
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.parse::<Ipv6Addr>().is_ok() {
            write!(f, "[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{}:{}", self.host, self.port)
        }
    }
}

/// A listener of the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listener {
    /// The name, in upper case.
    pub name: String,
    /// The address to bind.
    pub endpoint: Endpoint,
    /// The security protocol.
    pub protocol: SecurityProtocol,
    /// The address that clients connect to. With `None` each client gets the local address of its own connection, which
    /// it can reach by definition. Port 0 is replaced by the bound port.
    pub advertised: Option<Endpoint>,
    /// Whether it is a controller listener (`controller.listener.names`).
    pub is_controller: bool,
}

/// All listeners of a broker, validated together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listeners {
    /// In the order of `listeners`.
    pub all: Vec<Listener>,
}

impl Listeners {
    /// Parses the listener configs. The error is a single line.
    pub fn parse(network: &NetworkSettings, quorum: &QuorumSettings) -> Result<Self, String> {
        let listeners = Self::parse_any(network, quorum)?;
        if listeners.for_clients().next().is_none() {
            return Err(
                "listeners contains only controller listeners; clients need one as well".into(),
            );
        }
        Ok(listeners)
    }

    /// The same for a node that may have no listener for clients.
    pub(super) fn parse_any(
        network: &NetworkSettings,
        quorum: &QuorumSettings,
    ) -> Result<Self, String> {
        let controllers = names(
            quorum
                .controller_listener_names
                .as_deref()
                .unwrap_or_default(),
        );
        let protocols = protocols(&network.listener_security_protocol_map)?;
        let advertised = endpoints(network.advertised_listeners.as_deref().unwrap_or_default())?;
        let bound = endpoints(&network.listeners)?;
        check_listeners(&network.listeners.join(","), &bound)?;
        check_advertised(&advertised, &bound)?;
        let all = bound.into_iter().map(|(name, endpoint)| {
            let is_controller = controllers.contains(&name);
            let protocol = match protocols.iter().find(|(mapped, _)| *mapped == name) {
                Some((_, protocol)) => *protocol,
                None if is_controller => SecurityProtocol::Plaintext,
                None => return Err(format!("No security protocol defined for listener {name}; add it to listener.security.protocol.map")),
            };
            let fixed = advertised.iter().find(|(of, endpoint)| *of == name && !endpoint.host.is_empty());
            let fixed = fixed.map(|(_, endpoint)| endpoint.clone());
            let advertised = fixed.or_else(|| is_host_name(&endpoint.host).then(|| endpoint.clone()));
            Ok(Listener { name, endpoint, protocol, advertised, is_controller })
        });
        Ok(Self {
            all: all.collect::<Result<_, _>>()?,
        })
    }

    /// The security protocol of a listener of any node: that of `listener.security.protocol.map`, or the one with its
    /// name.
    pub(super) fn protocol(
        network: &NetworkSettings,
        name: &str,
    ) -> Result<SecurityProtocol, String> {
        let name = name.to_ascii_uppercase();
        let mapped = protocols(&network.listener_security_protocol_map)?;
        let mapped = mapped.into_iter().find(|(mapped, _)| *mapped == name);
        mapped
            .map(|(_, protocol)| protocol)
            .or_else(|| SecurityProtocol::parse(&name).ok())
            .ok_or_else(|| {
                format!("listener.security.protocol.map has no security protocol for {name}")
            })
    }

    /// The listeners for clients.
    pub fn for_clients(&self) -> impl Iterator<Item = &Listener> {
        self.all.iter().filter(|listener| !listener.is_controller)
    }

    /// Warnings about listeners that are valid but probably not intended, one line each.
    pub fn warnings(&self) -> Vec<String> {
        let bound = |port| {
            self.for_clients()
                .any(|other| other.endpoint.port == port || other.endpoint.port == 0)
        };
        let mut lines = Vec::new();
        for listener in self.for_clients() {
            let (name, endpoint) = (&listener.name, &listener.endpoint);
            let Some(advertised) = &listener.advertised else {
                continue;
            };
            match (endpoint.is_loopback(), advertised.is_loopback()) {
                (false, true) => lines.push(format!(
                    "listener {name} accepts connections from other machines but advertises {advertised}, which they cannot \
                     reach. Advertise a name that they can resolve, or leave advertised.listeners unset"
                )),
                (true, false) => lines.push(format!(
                    "listener {name} advertises {advertised}, but listens on {endpoint}, where other \
                     machines cannot connect. Set listeners={name}://:{}",
                    endpoint.port
                )),
                _ => {}
            }
            if advertised.port != 0 && !bound(advertised.port) {
                lines.push(format!(
                    "listener {name} advertises {advertised}, but no listener uses port {}: clients can only \
                     connect if that port is forwarded to port {}",
                    advertised.port, endpoint.port
                ));
            }
        }
        lines
    }
}

fn names(list: &[String]) -> Vec<String> {
    list.iter()
        .filter(|name| !name.is_empty())
        .map(|name| name.to_ascii_uppercase())
        .collect()
}

fn is_host_name(host: &str) -> bool {
    !host.is_empty() && host != "localhost" && host.parse::<IpAddr>().is_err()
}

fn protocols(map: &str) -> Result<Vec<(String, SecurityProtocol)>, String> {
    let entries = map
        .split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty());
    entries
        .map(|entry| {
            let (name, protocol) = entry.rsplit_once(':').ok_or_else(|| {
                format!("listener.security.protocol.map: {entry} is not NAME:PROTOCOL")
            })?;
            Ok((
                name.trim().to_ascii_uppercase(),
                SecurityProtocol::parse(protocol.trim())?,
            ))
        })
        .collect()
}

/// Parses a list of `NAME://host:port`.
fn endpoints(list: &[String]) -> Result<Vec<(String, Endpoint)>, String> {
    let entries = list
        .iter()
        .map(String::as_str)
        .filter(|entry| !entry.is_empty());
    entries
        .map(|entry| {
            let unreadable = || {
                format!("Unable to parse {entry} to a broker endpoint; it must be NAME://host:port")
            };
            let (name, address) = entry.split_once("://").ok_or_else(unreadable)?;
            if name.is_empty() {
                return Err(unreadable());
            }
            let endpoint =
                Endpoint::parse(address).map_err(|reason| format!("{}: {reason}", unreadable()))?;
            Ok((name.to_ascii_uppercase(), endpoint))
        })
        .collect()
}

fn check_listeners(text: &str, bound: &[(String, Endpoint)]) -> Result<(), String> {
    if bound.is_empty() {
        return Err("listeners must name at least one listener".into());
    }
    for (index, (name, endpoint)) in bound.iter().enumerate() {
        for (other_name, other) in &bound[index + 1..] {
            if name == other_name {
                return Err(format!(
                    "Each listener must have a different name, listeners: {text}"
                ));
            }
            if endpoint.port == other.port
                && endpoint.port != 0
                && !differ_in_family(endpoint, other)
            {
                return Err(format!(
                    "Each listener must have a different port, listeners: {text}"
                ));
            }
        }
    }
    Ok(())
}

/// The same port can be used for IPv4 and for IPv6 (KIP-797).
fn differ_in_family(a: &Endpoint, b: &Endpoint) -> bool {
    match (a.host.parse::<IpAddr>(), b.host.parse::<IpAddr>()) {
        (Ok(a), Ok(b)) => a.is_ipv4() != b.is_ipv4(),
        _ => false,
    }
}

fn check_advertised(
    advertised: &[(String, Endpoint)],
    bound: &[(String, Endpoint)],
) -> Result<(), String> {
    for (index, (name, endpoint)) in advertised.iter().enumerate() {
        if advertised[index + 1..]
            .iter()
            .any(|(other, _)| other == name)
        {
            return Err(format!("advertised.listeners contains {name} twice"));
        }
        let Some((_, listener)) = bound.iter().find(|(other, _)| other == name) else {
            let valid: Vec<_> = bound.iter().map(|(name, _)| name.as_str()).collect();
            return Err(format!(
                "advertised.listeners listener names must be equal to or a subset of the ones defined in listeners. \
                 Found {name}. The valid options based on the current configuration are {}",
                valid.join(",")
            ));
        };
        // Kafka advertises the host name of the machine for an empty host; Ottla the address that each client connected
        // to.
        let is_as_reached = endpoint.host.is_empty() && [0, listener.port].contains(&endpoint.port);
        if endpoint.is_wildcard() && !is_as_reached {
            let host = if endpoint.host.is_empty() {
                "an empty host"
            } else {
                &endpoint.host
            };
            return Err(format!(
                "advertised.listeners cannot use the nonroutable meta-address {host}. Use a routable IP address \
                 or name, or leave the listener out: each client is then given the address that it connected to"
            ));
        }
    }
    Ok(())
}

impl super::BrokerConfig {
    /// What is checked of the batches that producers send to this listener.
    pub fn produce_validation(&self, listener: &str) -> Validation {
        match self.value_for_listener(listener, key_name!("ottla.produce.validation")) {
            Some(value) if value.to_string().eq_ignore_ascii_case("header") => Validation::Header,
            _ => Validation::Records,
        }
    }
}

#[cfg(test)]
mod tests;
