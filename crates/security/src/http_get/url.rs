//! The parts of an `http:` or `https:` address, and the address to which a redirect leads (RFC 3986).

use hyper::Uri;
use hyper::http::uri::Scheme;
use ottla_config::sasl::provider_url::is_loopback;
use url::Url;

/// What a request needs of an address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Target {
    pub(super) is_https: bool,
    /// In lower case; an IPv6 address has brackets.
    pub(super) host: String,
    pub(super) port: u16,
    /// With the query.
    pub(super) path: String,
}

impl Target {
    /// `None` for other schemes.
    pub(super) fn new(url: &Uri) -> Option<Self> {
        let is_https = url.scheme()? == &Scheme::HTTPS;
        let query = url.query().map(|query| format!("?{query}"));
        (is_https || url.scheme()? == &Scheme::HTTP).then_some(Self {
            is_https,
            host: url.host()?.to_ascii_lowercase(),
            port: (url.port_u16()).unwrap_or(if is_https { 443 } else { 80 }),
            path: url.path().to_owned() + &query.unwrap_or_default(),
        })
    }

    /// The host without brackets.
    pub(super) fn name(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }

    /// The host, with the port unless it is the usual one.
    pub(super) fn authority(&self) -> String {
        match (self.is_https, self.port) {
            (true, 443) | (false, 80) => self.host.clone(),
            (_, port) => format!("{}:{port}", self.host),
        }
    }

    /// The whole address.
    pub(super) fn url(&self) -> String {
        let scheme = if self.is_https { "https" } else { "http" };
        format!("{scheme}://{}{}", self.authority(), self.path)
    }

    /// A redirect must not expose the request more than this address does.
    pub(super) fn may_redirect_to(&self, next: &Self) -> bool {
        next.is_https || (!self.is_https && (is_loopback(&next.host) || !is_loopback(&self.host)))
    }

    /// Where the `Location` of an answer to this address leads.
    pub(super) fn resolve(&self, location: &str) -> Option<Self> {
        let location = location.split('#').next()?.trim();
        let base = Url::parse(&self.url());
        let url = base
            .ok()
            .filter(|_| !location.is_empty())?
            .join(location)
            .ok()?;
        Self::new(&url.as_str().parse().ok()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirect_does_not_leave_this_machine_unencrypted() {
        let target = |url: &str| Target::new(&url.parse().unwrap()).unwrap();
        for (from, to, is_followed) in [
            ("http://localhost", "http://[::1]", true),
            ("http://localhost", "https://id.example", true),
            ("http://localhost", "http://id.example", false),
            ("http://id.example", "http://other.example", true),
            ("https://id.example", "http://localhost", false),
        ] {
            assert_eq!(
                target(from).may_redirect_to(&target(to)),
                is_followed,
                "{from} {to}"
            );
        }
    }
}
