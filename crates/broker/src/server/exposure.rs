//! Finds listeners that other machines can use without authentication, which is worth a warning.

use std::net::SocketAddr;

use ottla_config::{BrokerConfig, SecurityProtocol, Value, key_name};

/// A bound listener.
#[derive(Clone, Copy, Debug)]
struct Bound<'a> {
    name: &'a str,
    /// The address that was bound, so that host names are resolved and an empty host is a wildcard address.
    address: SocketAddr,
    protocol: SecurityProtocol,
    /// Whether TLS clients need a certificate (`ssl.client.auth=required`).
    needs_certificate: bool,
}

impl Bound<'_> {
    fn is_open_to_all(&self) -> bool {
        let is_authenticated = match self.protocol {
            SecurityProtocol::Plaintext => false,
            SecurityProtocol::Ssl => self.needs_certificate,
            SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => true,
        };
        !is_authenticated && !self.address.ip().to_canonical().is_loopback()
    }
}

/// Log one line if other machines can use any of `listeners` without authentication.
pub(super) fn warn<'a>(
    config: &BrokerConfig,
    listeners: impl Iterator<Item = (&'a str, SocketAddr, SecurityProtocol)>,
) {
    let bound = listeners.map(|(name, address, protocol)| Bound {
        name,
        address,
        protocol,
        needs_certificate: matches!(
            config.value_for_listener(name, key_name!("ssl.client.auth")),
            Some(Value::String(auth)) if auth == "required"
        ),
    });
    if let Some(warning) = warning(bound) {
        tracing::warn!("{warning}");
    }
}

fn warning<'a>(listeners: impl Iterator<Item = Bound<'a>>) -> Option<String> {
    let open: Vec<_> = listeners.filter(Bound::is_open_to_all).collect();
    let first = open.first()?;
    let names: Vec<_> = open
        .iter()
        .map(|bound| format!("{}://{}", bound.name, bound.address))
        .collect();
    Some(format!(
        "clients on other machines need no authentication on {}: set listener.security.protocol.map={}:SASL_SSL and \
         sasl.enabled.mechanisms, or SSL and ssl.client.auth=required, or use 127.0.0.1 in listeners",
        names.join(", "),
        first.name
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use SecurityProtocol::{Plaintext, SaslPlaintext, SaslSsl, Ssl};

    #[test]
    fn only_open_listeners_beyond_loopback_are_named() {
        for (address, protocol, needs_certificate, is_open) in [
            ("0.0.0.0:9092", Plaintext, false, true),
            ("[::]:9092", Plaintext, false, true),
            ("10.0.0.7:9092", Plaintext, false, true),
            ("[fe80::1]:9092", Plaintext, false, true),
            ("[::ffff:10.0.0.7]:9092", Plaintext, false, true),
            ("127.0.0.1:9092", Plaintext, false, false),
            ("127.0.0.2:9092", Plaintext, false, false),
            ("[::1]:9092", Plaintext, false, false),
            ("[::ffff:127.0.0.1]:9092", Plaintext, false, false),
            ("[::]:9092", Ssl, false, true),
            ("[::]:9092", Ssl, true, false),
            ("[::]:9092", SaslPlaintext, false, false),
            ("[::]:9092", SaslSsl, false, false),
        ] {
            let bound = Bound {
                name: "L",
                address: address.parse().unwrap(),
                protocol,
                needs_certificate,
            };
            let inner = Bound {
                name: "INNER",
                address: "127.0.0.1:1".parse().unwrap(),
                protocol: Plaintext,
                needs_certificate,
            };
            let warning = warning([inner, bound].into_iter());
            assert_eq!(warning.is_some(), is_open, "{bound:?}");
            if let Some(text) = warning {
                let start = format!("on L://{address}: set listener.security.protocol.map=L:SASL");
                assert!(text.contains(&start), "{text}");
            }
        }
    }
}
