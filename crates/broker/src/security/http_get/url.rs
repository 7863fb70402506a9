//! The parts of an `http:` or `https:` address, and the address to which a redirect leads (RFC 3986).

use hyper::Uri;
use hyper::http::uri::Scheme;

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

    /// Where the `Location` of an answer to this address leads.
    pub(super) fn resolve(&self, location: &str) -> Option<Self> {
        let location = location.split('#').next()?.trim();
        let scheme = if self.is_https { "https" } else { "http" };
        let origin = format!("{scheme}://{}", self.authority());
        let file = self.path.split('?').next()?;
        let has_scheme = location.split(['/', '?']).next()?.contains(':');
        let url = match location.as_bytes() {
            _ if has_scheme => location.to_owned(),
            [b'/', b'/', ..] => format!("{scheme}:{location}"),
            [b'/', ..] => format!("{origin}{location}"),
            [b'?', ..] => format!("{origin}{file}{location}"),
            [] => return None,
            _ => format!("{origin}{}/{location}", file.rsplit_once('/')?.0),
        };
        let mut target = Self::new(&url.parse().ok()?)?;
        target.path = without_dots(&target.path);
        Some(target)
    }
}

/// Apply the segments `.` and `..` of a path, which may have a query.
fn without_dots(path: &str) -> String {
    let (path, query) = path.split_at(path.find('?').unwrap_or(path.len()));
    let mut kept = Vec::new();
    for segment in path.split('/').skip(1) {
        match segment {
            "." => {}
            ".." => drop(kept.pop()),
            _ => kept.push(segment),
        }
    }
    kept.extend((path.ends_with("/.") || path.ends_with("/..")).then_some(""));
    format!("/{}{query}", kept.join("/"))
}
