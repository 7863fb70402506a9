//! Chooses the proxy for an address: by Java's system properties as `DefaultProxySelector` does, and if they name none, by the
//! variables that curl and most other programs read.

use std::fmt;
use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::Uri;
use ottla_config::{Endpoint, Password, SystemProperties};
use ottla_http::ProxyProtocol;
use percent_encoding::percent_decode_str;

use super::url::Target;

/// What Java reaches directly, in addition to `http.nonProxyHosts` unless that is empty.
const LOCAL_HOSTS: &str = "localhost|127.*|[::1]|0.0.0.0|[::0]";

/// A setting that names no proxy that can be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0} names no proxy that can be used: it must be an address such as http://proxy:3128 or socks5://proxy:1080"
)]
pub(super) struct InvalidProxy(&'static str);

/// A proxy server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Proxy {
    pub(super) protocol: ProxyProtocol,
    pub(super) host: String,
    pub(super) port: u16,
    /// The value of `Proxy-Authorization`.
    pub(super) authorization: Option<Password>,
    /// The property or variable that names it.
    pub(super) setting: &'static str,
}

/// How to reach an address.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Route {
    Direct,
    /// Only through this proxy.
    Through(Proxy),
    /// Through this proxy, or else directly. Apache Kafka ignores the variables, so they may be set for other programs, and
    /// name a proxy that does not reach the provider.
    Preferably(Result<Proxy, InvalidProxy>),
}

/// The settings of all proxies.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct Proxies {
    properties: SystemProperties,
    variables: Vec<(&'static str, Password)>,
}

const HTTPS_VARIABLES: [&str; 4] = ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];
const HTTP_VARIABLES: [&str; 4] = ["http_proxy", "HTTP_PROXY", "all_proxy", "ALL_PROXY"];
const EXCEPTIONS: [&str; 2] = ["no_proxy", "NO_PROXY"];

/// The properties for host and port, the default port unless it is the scheme's, and the protocol. The first two apply only
/// to their scheme.
const PROPERTIES: [(&str, &str, Option<u16>, ProxyProtocol); 4] = [
    (
        "https.proxyHost",
        "https.proxyPort",
        None,
        ProxyProtocol::Http,
    ),
    (
        "http.proxyHost",
        "http.proxyPort",
        None,
        ProxyProtocol::Http,
    ),
    ("proxyHost", "proxyPort", None, ProxyProtocol::Http),
    (
        "socksProxyHost",
        "socksProxyPort",
        Some(1080),
        ProxyProtocol::Socks5,
    ),
];

impl Proxies {
    /// `variable` returns the value of an environment variable.
    pub(in super::super) fn new(
        properties: &SystemProperties,
        variable: &dyn Fn(&str) -> Option<String>,
    ) -> Self {
        let names = [&HTTPS_VARIABLES[..], &HTTP_VARIABLES, &EXCEPTIONS].concat();
        let read = |name: &'static str| {
            let value = variable(name).filter(|value| !value.trim().is_empty())?;
            Some((name, Password::new(value.trim().to_owned())))
        };
        Self {
            properties: properties.clone(),
            variables: names.into_iter().filter_map(read).collect(),
        }
    }

    pub(super) fn route(&self, target: &Target) -> Route {
        if let Some(proxy) = self.proxy_from_properties(target) {
            let hosts = match self.properties.get("http.nonProxyHosts") {
                Some("") => String::new(),
                hosts => format!("{}|{LOCAL_HOSTS}", hosts.unwrap_or_default()),
            };
            return match hosts.split('|').any(|one| is_java_exception(one, target)) {
                true => Route::Direct,
                false => Route::Through(proxy),
            };
        }
        let names = if target.is_https {
            HTTPS_VARIABLES
        } else {
            HTTP_VARIABLES
        };
        let exceptions = self.variable(&EXCEPTIONS).map_or("", |(_, text)| text);
        let local = ["localhost", "127.0.0.0/8", "::1"];
        let mut exceptions = exceptions.split([',', ' ']).chain(local);
        match self.variable(&names) {
            Some((name, address)) if !exceptions.any(|one| is_exception(one, target)) => {
                Route::Preferably(Proxy::parse(name, address).ok_or(InvalidProxy(name)))
            }
            _ => Route::Direct,
        }
    }

    fn proxy_from_properties(&self, target: &Target) -> Option<Proxy> {
        let (other, usual_port) = if target.is_https {
            ("http.", 443)
        } else {
            ("https.", 80)
        };
        let mut keys = PROPERTIES
            .into_iter()
            .filter(|keys| !keys.0.starts_with(other));
        keys.find_map(|(setting, port_key, default_port, protocol)| {
            let host = self
                .properties
                .get(setting)
                .filter(|host| !host.is_empty())?;
            let port = self
                .properties
                .get(port_key)
                .and_then(|port| port.parse().ok());
            Some(Proxy {
                protocol,
                host: host.trim_matches(['[', ']']).to_owned(),
                port: port.or(default_port).unwrap_or(usual_port),
                authorization: None,
                setting,
            })
        })
    }

    /// The first of these variables that is set, with its value.
    fn variable(&self, names: &[&str]) -> Option<(&'static str, &str)> {
        names.iter().find_map(|wanted| {
            let (name, value) = self.variables.iter().find(|(name, _)| name == wanted)?;
            Some((*name, value.reveal()))
        })
    }
}

impl Proxy {
    /// `None` if the host is not a valid name or address.
    pub(super) fn for_client(&self) -> Option<ottla_http::Proxy> {
        let address = Endpoint {
            host: self.host.clone(),
            port: self.port,
        };
        let address = format!("http://{address}").parse().ok()?;
        let login = self.authorization.as_ref().map(Password::reveal);
        Some(ottla_http::Proxy::new(self.protocol, address, login))
    }

    /// Parse `[scheme://][user:password@]host[:port]`.
    fn parse(setting: &'static str, address: &str) -> Option<Self> {
        let (scheme, rest) = address.split_once("://").unwrap_or(("http", address));
        let (login, rest) = match rest.rsplit_once('@') {
            Some((login, rest)) => (Some(percent_decode_str(login).collect::<Vec<u8>>()), rest),
            None => (None, rest),
        };
        let (protocol, default_port) = match scheme.to_ascii_lowercase().as_str() {
            "http" => (ProxyProtocol::Http, 80),
            "socks5" | "socks5h" if login.is_none() => (ProxyProtocol::Socks5, 1080),
            _ => return None,
        };
        let url: Uri = format!("http://{rest}").parse().ok()?;
        let basic = |login| Password::new(format!("Basic {}", STANDARD.encode(login)));
        Some(Self {
            protocol,
            host: url.host()?.trim_matches(['[', ']']).to_owned(),
            port: url.port_u16().unwrap_or(default_port),
            authorization: login.map(basic),
            setting,
        })
    }
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{} ({})", self.host, self.port, self.setting)
    }
}

/// An item of `http.nonProxyHosts`: a host, which may begin or end with `*`.
fn is_java_exception(pattern: &str, target: &Target) -> bool {
    let (pattern, host) = (pattern.trim().to_ascii_lowercase(), &target.host);
    match (pattern.strip_prefix('*'), pattern.strip_suffix('*')) {
        (Some(_), Some(_)) => host.contains(pattern.trim_matches('*')),
        (Some(end), None) => host.ends_with(end),
        (None, Some(beginning)) => host.starts_with(beginning),
        (None, None) => *host == pattern,
    }
}

/// An item of `no_proxy`: `*`, a domain with all below it, an address or a network, or one of these with a port.
fn is_exception(item: &str, target: &Target) -> bool {
    let item = item.to_ascii_lowercase();
    let item = (item.strip_suffix(&format!(":{}", target.port))).unwrap_or(&item);
    let (network, bits) = item.split_once('/').unwrap_or((item, "128"));
    let network = network.trim_matches(['[', ']']).parse::<IpAddr>();
    // How many of the first bits are the same, and how many there are.
    let (same, all) = match (network, target.name().parse::<IpAddr>()) {
        (Ok(IpAddr::V4(one)), Ok(IpAddr::V4(two))) => {
            ((one.to_bits() ^ two.to_bits()).leading_zeros(), 32)
        }
        (Ok(IpAddr::V6(one)), Ok(IpAddr::V6(two))) => {
            ((one.to_bits() ^ two.to_bits()).leading_zeros(), 128)
        }
        _ => {
            let domain = item.trim_start_matches(['*', '.']);
            let front = target.host.strip_suffix(domain);
            return item == "*"
                || front.is_some_and(|front| front.is_empty() || front.ends_with('.'));
        }
    };
    bits.parse().is_ok_and(|bits: u32| same >= bits.min(all))
}
