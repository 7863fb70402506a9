//! The host that a listener advertises if `advertised.listeners` has none for it.
//!
//! Without a host name in `listeners`, a listener without TLS tells each client the address that it has connected to. A
//! client with TLS checks the advertised host against the certificate, which usually has names and no addresses. So it
//! gets the name that Apache Kafka advertises: the host in `listeners`, or the canonical name of the machine if that is
//! empty.

use std::net::{IpAddr, ToSocketAddrs};
use std::sync::LazyLock;

use super::{BrokerConfig, Listener};

/// Looked up once, when the node registers its listeners.
static CANONICAL_NAME: LazyLock<String> = LazyLock::new(|| {
    let name = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let addresses = |name: &str| {
        let found = (name, 0).to_socket_addrs().into_iter().flatten();
        found.map(|address| address.ip()).collect()
    };
    canonical(name, addresses, |address| {
        dns_lookup::lookup_addr(&address).ok()
    })
});

/// Java's `InetAddress.getLocalHost().getCanonicalHostName()` on a machine called `name`: the name that its first address
/// resolves back to, or else that address. Java prefers IPv4, and fails if there is no address.
fn canonical(
    name: String,
    addresses_of: impl Fn(&str) -> Vec<IpAddr>,
    name_of: impl Fn(IpAddr) -> Option<String>,
) -> String {
    let Some(address) = addresses_of(&name).into_iter().min_by_key(IpAddr::is_ipv6) else {
        return name;
    };
    let confirmed = name_of(address).filter(|name| addresses_of(name).contains(&address));
    confirmed.unwrap_or_else(|| address.to_string())
}

impl BrokerConfig {
    /// The host to advertise for a `listener` that has no advertised address. `None` if the address of a connection will do.
    pub fn name_to_advertise<'a>(&self, listener: &'a Listener) -> Option<&'a str> {
        let host = listener.endpoint.host.as_str();
        let is_local = host == "localhost" && !listener.is_controller;
        self.name_under_tls(listener).or(is_local.then_some(host))
    }

    /// The host to advertise for `listener`, if it has TLS and the address of a connection will not do.
    pub fn name_under_tls<'a>(&self, listener: &'a Listener) -> Option<&'a str> {
        if !listener.protocol.uses_tls() || listener.advertised.is_some() {
            return None;
        }
        let mut advertised = self.network.advertised_listeners.iter().flatten();
        let is_listed_without_host = advertised.any(|entry| {
            let name = entry.split("://").next().unwrap_or_default();
            name.eq_ignore_ascii_case(&listener.name)
        });
        let bound = &listener.endpoint;
        // Apache Kafka refuses 0.0.0.0. In a cluster, every broker has to name this one in the same way.
        let is_unnamed = bound.host.is_empty() || bound.is_wildcard() && !self.is_single_node();
        match is_listed_without_host || is_unnamed {
            true => Some(CANONICAL_NAME.as_str()),
            false => (bound.host == "localhost").then_some(&*bound.host),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_canonical_name_is_that_of_the_first_address() {
        let address = |text: &str| text.parse::<IpAddr>().unwrap();
        let addresses_of = |name: &str| match name {
            "a" | "a.example" => vec![address("::2"), address("10.0.0.1")],
            _ => Vec::new(),
        };
        for (name, reverse, expected) in [
            ("a", Some("a.example"), "a.example"),
            ("a", Some("other.example"), "10.0.0.1"),
            ("a", None, "10.0.0.1"),
            ("unknown", None, "unknown"),
        ] {
            let name_of = |_| reverse.map(str::to_owned);
            assert_eq!(canonical(name.to_owned(), addresses_of, name_of), expected);
        }
    }

    #[test]
    fn listeners_with_tls_advertise_names() {
        let machine = Some(CANONICAL_NAME.as_str());
        for (listeners, advertised, expected) in [
            ("SSL://localhost:1", None, Some("localhost")),
            ("SSL://:1", None, machine),
            ("SSL://127.0.0.1:1", Some("SSL://:1"), machine),
            ("SSL://127.0.0.1:1", None, None),
            ("SSL://0.0.0.0:1", None, None),
            ("SSL://:1", Some("SSL://kafka.example:1"), None),
            ("PLAINTEXT://localhost:1", None, None),
            ("PLAINTEXT://:1", None, None),
        ] {
            let advertised = advertised.map(|text| ("advertised.listeners", text));
            let config = BrokerConfig::with_overrides(
                advertised.into_iter().chain([("listeners", listeners)]),
            )
            .unwrap();
            assert_eq!(
                config.name_under_tls(&config.listeners.all[0]),
                expected,
                "{listeners}"
            );
        }
    }
}
