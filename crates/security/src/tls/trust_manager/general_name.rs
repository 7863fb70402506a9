//! The names in `subjectAltName` and `nameConstraints`, and which of them contains which.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use x509_parser::extensions::GeneralName as Parsed;

use super::super::distinguished_name::Name;
use super::refusal::Reason;

/// A name, or in a constraint all names below one. Text is in lower case.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum GeneralName {
    Email(String),
    Dns(String),
    Directory(Name),
    /// The host of a URI, if it has one.
    Uri(Option<String>),
    /// An address, and in a constraint its mask.
    Ip(Vec<u8>),
    /// A kind, by its tag, for which no rules exist.
    Other(u8),
}

/// How a name stands to another of its kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    Same,
    Contains,
    Within,
    Apart,
}

impl GeneralName {
    /// An alternative name; `None` if Java cannot read it.
    pub(super) fn from_subject(name: &Parsed<'_>) -> Option<Self> {
        Some(match name {
            Parsed::RFC822Name(text) => Self::email(text)?,
            Parsed::DNSName(text) => Self::Dns(text.to_ascii_lowercase()),
            Parsed::DirectoryName(name) => Self::Directory(Name::new(name.as_raw())?),
            Parsed::URI(text) => Self::uri(text)?,
            Parsed::IPAddress(bytes) if matches!(bytes.len(), 4 | 8 | 16 | 32) => {
                Self::Ip(bytes.to_vec())
            }
            Parsed::OtherName(..) => Self::Other(0),
            Parsed::X400Address(_) => Self::Other(3),
            Parsed::EDIPartyName(_) => Self::Other(5),
            Parsed::RegisteredID(_) => Self::Other(8),
            // Java reads any bytes as text.
            Parsed::Invalid(tag, bytes) => {
                let text = String::from_utf8_lossy(bytes);
                match tag.0 {
                    1 => Self::email(&text)?,
                    2 => Self::Dns(text.to_ascii_lowercase()),
                    6 => Self::uri(&text)?,
                    _ => return None,
                }
            }
            Parsed::IPAddress(_) => return None,
        })
    }

    /// The name in a constraint; `None` if Java cannot read it.
    pub(super) fn from_constraint(name: &Parsed<'_>) -> Option<Self> {
        match name {
            Parsed::URI(host) => is_domain(host.strip_prefix('.').unwrap_or(host))
                .then(|| Self::Uri(Some(host.to_ascii_lowercase()))),
            other => Self::from_subject(other),
        }
    }

    /// The address or the DNS name that a CN is, if it is one.
    pub(super) fn from_common_name(text: &str) -> Option<Self> {
        // Java takes a number for an address, and then cannot read it.
        if !text.contains('.') && short_ipv4(text).is_some() {
            return None;
        }
        let v4 = short_ipv4(text).map(|address| address.octets().to_vec());
        let v6 = || Some(text.parse::<Ipv6Addr>().ok()?.octets().to_vec());
        let dns = || is_domain(text).then(|| Self::Dns(text.to_ascii_lowercase()));
        v4.or_else(v6).map(Self::Ip).or_else(dns)
    }

    pub(super) fn email(text: &str) -> Option<Self> {
        let domain = text.split_once('@').map_or(text, |(_, domain)| domain);
        (!matches!(domain, "" | ".")).then(|| Self::Email(text.to_ascii_lowercase()))
    }

    fn uri(text: &str) -> Option<Self> {
        let (scheme, rest) = text.split_once(':')?;
        let is_escape =
            |text: &str| text.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
        // In an IPv6 address, `%` comes before the zone.
        let bracketed = rest.split_once('[').and_then(|(_, it)| it.split_once(']'));
        let escaped = bracketed.map_or(rest, |(_, behind)| behind);
        let is_valid = scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && (scheme.chars()).all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c))
            && !matches!(rest, "" | "//")
            && !rest.contains(|c: char| c.is_ascii_control() || " \"<>\\^`{|}".contains(c))
            && escaped.split('%').skip(1).all(is_escape)
            && rest.matches('#').count() <= 1;
        let host = rest.strip_prefix("//").and_then(|rest| {
            let authority = rest.split(['/', '?', '#']).next()?;
            let server = authority.split_once('@').map_or(authority, |(_, it)| it);
            let (host, port) = server.split_once(':').unwrap_or((server, ""));
            let is_host = is_domain(host) && port.chars().all(|c| c.is_ascii_digit());
            is_host.then(|| host.to_ascii_lowercase())
        });
        is_valid.then_some(Self::Uri(host))
    }

    pub(super) fn is_of_kind(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Other(own), Self::Other(other)) => own == other,
            _ => std::mem::discriminant(self) == std::mem::discriminant(other),
        }
    }

    /// How this constraint stands to `other`; `None` if that is of another kind. The errors are where Java throws.
    pub(super) fn relation(&self, other: &Self) -> Result<Option<Relation>, Reason> {
        let unusable = |why| Err(Reason::UnusableConstraints(why));
        Ok(Some(match (self, other) {
            _ if !self.is_of_kind(other) => return Ok(None),
            (Self::Dns(own), Self::Dns(other)) if own.is_empty() != other.is_empty() => {
                return unusable("a DNS name is empty");
            }
            (Self::Dns(own), Self::Dns(other)) => relation(own.as_str(), other, domain_contains),
            (Self::Email(own), Self::Email(other)) => relation(own.as_str(), other, mail_contains),
            (Self::Directory(own), Self::Directory(other)) => relation(own, other, Name::contains),
            (Self::Uri(Some(own)), Self::Uri(Some(other))) => {
                relation(own.as_str(), other, host_contains)
            }
            (Self::Uri(_), _) => return unusable("a URI has no host name"),
            (Self::Ip(own), Self::Ip(other)) => network_relation(own, other)?,
            _ => return unusable("they are for a kind of name that has no rules"),
        }))
    }
}

impl fmt::Display for GeneralName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Email(text) => write!(f, "email:{text}"),
            Self::Dns(text) => write!(f, "DNS:{text}"),
            Self::Directory(_) => f.write_str("its distinguished name"),
            Self::Uri(host) => write!(f, "a URI of {}", host.as_deref().unwrap_or("no host")),
            Self::Ip(bytes) => match address(bytes) {
                Some(address) => write!(f, "IP:{address}"),
                None => f.write_str("a network"),
            },
            Self::Other(tag) => write!(f, "a name with the tag {tag}"),
        }
    }
}

/// The address that `bytes` are, unless they are a network.
pub(super) fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from))
        .ok()
}

fn is_domain(text: &str) -> bool {
    text.split('.').all(is_label)
}

/// An IPv4 address of up to four numbers, of which the last fills the remaining bytes.
fn short_ipv4(text: &str) -> Option<Ipv4Addr> {
    if text.len() > 15 || !text.chars().all(|c| c.is_ascii_digit() || c == '.') {
        return None;
    }
    let mut numbers = text.rsplit('.');
    let mut octets = numbers.next()?.parse::<u32>().ok()?.to_be_bytes();
    for (index, number) in numbers.rev().enumerate() {
        let octet = octets[..3].get_mut(index).filter(|octet| **octet == 0)?;
        *octet = number.parse().ok()?;
    }
    Some(octets.into())
}

fn relation<T: PartialEq + ?Sized>(own: &T, other: &T, contains: fn(&T, &T) -> bool) -> Relation {
    match own == other {
        true => Relation::Same,
        false if contains(own, other) => Relation::Contains,
        false if contains(other, own) => Relation::Within,
        false => Relation::Apart,
    }
}

fn domain_contains(domain: &str, name: &str) -> bool {
    let front = name.strip_suffix(domain);
    front.is_some_and(|front| front.ends_with('.') != domain.starts_with('.'))
}

/// A constraint is an address, a host, or with a dot in front a domain.
fn mail_contains(constraint: &str, name: &str) -> bool {
    let front = (name.strip_suffix(constraint)).filter(|_| !constraint.contains('@'));
    front.is_some_and(|front| constraint.starts_with('.') || front.ends_with('@'))
}

/// A constraint is a host, or with a dot in front a domain. Between constraints, Java counts domains as part of a host.
fn host_contains(constraint: &str, name: &str) -> bool {
    (constraint.starts_with('.') || name.starts_with('.')) && domain_contains(constraint, name)
}

fn network_relation(own: &[u8], other: &[u8]) -> Result<Relation, Reason> {
    let is_network = |bytes: &[u8]| matches!(bytes.len(), 8 | 32);
    let (found, relation) = match (is_network(own), is_network(other)) {
        _ if own == other => (true, Relation::Same),
        (true, true) if own.len() == other.len() => {
            let bits = |network| masked(network).map(|(base, mask)| (base & mask, mask));
            return Ok(match bits(own).eq(bits(other)) {
                true => Relation::Same,
                false => relation(own, other, network_contains),
            });
        }
        (_, true) => (has_address(other, own)?, Relation::Within),
        (true, false) => (has_address(own, other)?, Relation::Contains),
        (false, false) => (false, Relation::Apart),
    };
    Ok(if found { relation } else { Relation::Apart })
}

/// The bytes of the address of `network`, each with its mask.
fn masked(network: &[u8]) -> impl Iterator<Item = (u8, u8)> {
    let (address, mask) = network.split_at(network.len() / 2);
    address.iter().copied().zip(mask.iter().copied())
}

/// Java compares from the first byte on, whichever families the two have.
fn has_address(network: &[u8], address: &[u8]) -> Result<bool, Reason> {
    let mut bytes = masked(network).zip(address);
    match bytes.all(|((base, mask), byte)| byte & mask == base) {
        true if address.len() < network.len() / 2 => Err(Reason::UnusableConstraints(
            "an IPv4 address is compared with an IPv6 network",
        )),
        has => Ok(has),
    }
}

/// A network with bits outside of its mask has no addresses.
fn network_contains(wide: &[u8], narrow: &[u8]) -> bool {
    let is_empty = |network| masked(network).any(|(base, mask)| base & mask != base);
    let mut bytes = masked(wide).zip(masked(narrow));
    is_empty(narrow)
        || bytes
            .all(|((base, mask), (inner, longer))| longer & mask == mask && inner & mask == base)
}

/// Whether `label` has only letters, digits and hyphens, and does not begin with a hyphen.
pub(super) fn is_label(label: &str) -> bool {
    label.starts_with(|c: char| c.is_ascii_alphanumeric())
        && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}
