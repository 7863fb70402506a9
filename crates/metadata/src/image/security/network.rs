//! The hosts that an ACL can name: all, one address, or a network in CIDR notation (`CidrUtils`).

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

use super::pattern_map::WILDCARD;

/// Whom the host of an ACL matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostPattern {
    /// Every client.
    Any,
    /// The clients at one address.
    Address(IpAddr),
    /// The clients in a network.
    Network(Network),
}

/// A network, such as `10.1.0.0/16`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Network {
    /// Any address in the network.
    address: IpAddr,
    prefix_len: u32,
}

impl HostPattern {
    /// The pattern with this text. `None` for text that matches no client, such as a host name.
    pub fn parse(host: &str) -> Option<Self> {
        if host == WILDCARD {
            return Some(Self::Any);
        }
        if host.contains('/') {
            return Network::parse(host).ok().map(Self::Network);
        }
        let address: IpAddr = host.parse().ok()?;
        Some(Self::Address(address.to_canonical()))
    }
}

impl Network {
    /// Parse an address, a slash and the length of the network's prefix.
    ///
    /// # Errors
    /// Describes what is wrong.
    pub fn parse(text: &str) -> Result<Self, String> {
        let malformed = || format!("Could not parse [{text}]");
        let (address, prefix_len) = text.split_once('/').ok_or_else(malformed)?;
        if address.contains(':') {
            let invalid = |reason| format!("Could not parse [{text}] - {reason}");
            return Ok(Self {
                address: ipv6(address)?,
                prefix_len: match prefix_len.parse::<i32>() {
                    Ok(len @ 0..=128) => len.unsigned_abs(),
                    Ok(_) => return Err(invalid("prefix length must be between 0 and 128")),
                    Err(_) => return Err(invalid("invalid prefix length")),
                },
            });
        }
        let address = ipv4(address).ok_or_else(malformed)??;
        let prefix_len = number(prefix_len).ok_or_else(malformed)?;
        Ok(Self {
            address,
            prefix_len: within(prefix_len, 32)?,
        })
    }

    /// Whether the network has this address.
    pub fn contains(self, host: IpAddr) -> bool {
        // A shift by all bits is `None`: a network with an empty prefix has all addresses.
        match (self.address, host) {
            (IpAddr::V4(network), IpAddr::V4(host)) => {
                let different = network.to_bits() ^ host.to_bits();
                different.checked_shr(32 - self.prefix_len).unwrap_or(0) == 0
            }
            (IpAddr::V6(network), IpAddr::V6(host)) => {
                let different = network.to_bits() ^ host.to_bits();
                different.checked_shr(128 - self.prefix_len).unwrap_or(0) == 0
            }
            _ => false,
        }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.address, self.prefix_len)
    }
}

/// An IPv6 address, whose zone is ignored.
fn ipv6(text: &str) -> Result<IpAddr, String> {
    let address = text.split('%').next().unwrap_or_default();
    let parsed = address.parse::<Ipv6Addr>();
    let parsed = parsed.map_err(|_| format!("Could not parse [{text}]"))?;
    match parsed.to_ipv4_mapped() {
        None => Ok(parsed.into()),
        Some(_) => Err(format!("Could not parse [{text}] - not an IPv6 address")),
    }
}

/// Four numbers of up to three digits. `None` if the text has another form.
fn ipv4(text: &str) -> Option<Result<IpAddr, String>> {
    let parts: Option<Vec<u32>> = text.split('.').map(number).collect();
    let [a, b, c, d] = parts?[..] else {
        return None;
    };
    let octet = |value| within(value, 255).map(|value| value as u8);
    let octets = || Ok([octet(a)?, octet(b)?, octet(c)?, octet(d)?].into());
    Some(octets())
}

fn number(text: &str) -> Option<u32> {
    let is_number = (1..=3).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_digit());
    is_number.then(|| text.parse().ok())?
}

fn within(value: u32, max: u32) -> Result<u32, String> {
    match value {
        _ if value <= max => Ok(value),
        _ => Err(format!("Value [{value}] not in range [0,{max}]")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn networks_contain_the_addresses_with_their_prefix() {
        for (network, host, expected) in [
            ("10.0.0.0/8", "10.255.255.255", true),
            ("10.0.0.0/8", "11.0.0.0", false),
            ("10.1.2.3/8", "10.0.0.0", true),
            ("10.0.0.6/31", "10.0.0.7", true),
            ("10.0.0.6/32", "10.0.0.7", false),
            ("0.0.0.0/0", "255.255.255.255", true),
            ("0.0.0.0/0", "::1", false),
            ("fe80::/10", "febf::1", true),
            ("fe80::/10", "fec0::1", false),
            ("::/0", "fe80::1", true),
            ("::/0", "10.0.0.1", false),
            ("::1/128", "::1", true),
        ] {
            let parsed = Network::parse(network).unwrap();
            let found = parsed.contains(host.parse().unwrap());
            assert_eq!(found, expected, "{host} in {network}");
            assert_eq!(parsed.to_string(), network);
        }
    }

    #[test]
    fn malformed_networks_are_rejected() {
        for (text, reason) in [
            ("10.0.0.0/33", "Value [33] not in range [0,32]"),
            ("10.0.0.256/8", "Value [256] not in range [0,255]"),
            ("10.0.0/8", "Could not parse [10.0.0/8]"),
            ("10.0.0.0/", "Could not parse [10.0.0.0/]"),
            ("host/8", "Could not parse [host/8]"),
            ("::g/64", "Could not parse [::g]"),
            (
                "::1/129",
                "Could not parse [::1/129] - prefix length must be between 0 and 128",
            ),
            ("::1/", "Could not parse [::1/] - invalid prefix length"),
            (
                "::ffff:1.2.3.4/120",
                "Could not parse [::ffff:1.2.3.4] - not an IPv6 address",
            ),
        ] {
            assert_eq!(Network::parse(text), Err(reason.to_owned()));
            assert_eq!(HostPattern::parse(text), None);
        }
    }
}
