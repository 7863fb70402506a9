//! Where the signing keys of an identity provider are, and how often they are fetched.

use std::path::PathBuf;
use std::time::Duration;

use hyper::Uri;

use crate::StoreConfig;

/// `sasl.oauthbearer.jwks.endpoint.*`.
#[derive(Clone, Debug, PartialEq)]
pub struct JwksConfig {
    /// The file or address.
    pub url: JwksUrl,
    /// Interval between two refreshes.
    pub refresh: Duration,
    /// Pause after the first failed attempt; it doubles with each further one.
    pub retry_backoff: Duration,
    /// Longest pause.
    pub retry_backoff_max: Duration,
    /// Who is trusted to sign the certificate of the address.
    pub truststore: StoreConfig,
}

/// Where a JWK set is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JwksUrl {
    /// A `file:` URL.
    File(PathBuf),
    /// An `https:` or `http:` URL.
    Http(Uri),
}

impl JwksUrl {
    pub(super) fn remote(&self) -> Option<&Uri> {
        match self {
            Self::File(_) => None,
            Self::Http(url) => Some(url),
        }
    }

    pub(super) fn parse(url: &str) -> Result<Self, String> {
        let (scheme, rest) = url.split_once(':').unwrap_or_default();
        match scheme.to_ascii_lowercase().as_str() {
            "file" => {
                // `file:/path`, `file:///path` and `file://localhost/path`.
                let path = match rest.strip_prefix("//") {
                    Some(rest) => rest.find('/').map_or("", |at| &rest[at..]),
                    None => rest,
                };
                if path.starts_with('/') {
                    return Ok(Self::File(path.into()));
                }
            }
            "http" | "https" => {
                if let Ok(url) = url.parse::<Uri>()
                    && url.host().is_some_and(|host| !host.is_empty())
                {
                    return Ok(Self::Http(url));
                }
            }
            _ => {}
        }
        Err(
            "sasl.oauthbearer.jwks.endpoint.url must be an https: URL, or a file: URL with the full path"
                .to_owned(),
        )
    }
}
