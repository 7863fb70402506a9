//! The login of an HTTP listener without a password: a random token in the URL that the node prints at startup. A browser
//! keeps it in a cookie, so that links need not repeat it.

use hyper::Uri;
use hyper::header::{COOKIE, HeaderMap, HeaderValue};
use ottla_config::BrokerConfig;
use subtle::ConstantTimeEq;
use uuid::Uuid;

const PARAMETER: &str = "token=";

#[derive(Clone)]
pub(super) struct Token {
    secret: String,
    /// With its `=`. Browsers share cookies among the ports of a host, so each node has its own name.
    cookie_name: String,
    cookie_attributes: String,
}

impl Token {
    /// A new token for the listener at `port`, if `config` has no password instead.
    pub(super) fn new(config: &BrokerConfig, port: u16) -> Option<Self> {
        let prefix = config.http_path_prefix();
        let path = if prefix.is_empty() { "/" } else { &prefix };
        let secure = if config.is_https() { "; Secure" } else { "" };
        config.uses_http_token().then(|| Self {
            secret: Uuid::new_v4().simple().to_string(),
            cookie_name: format!("ottla-token-{}-{port}=", config.node_id()),
            cookie_attributes: format!("Path={path}; HttpOnly; SameSite=Lax{secure}"),
        })
    }

    /// The query of a URL that has it.
    pub(super) fn query(&self) -> String {
        format!("?{PARAMETER}{}", self.secret)
    }

    pub(super) fn is_in_url(&self, uri: &Uri) -> bool {
        self.is_among(uri.query().unwrap_or_default().split('&'), PARAMETER)
    }

    pub(super) fn is_in_cookie(&self, headers: &HeaderMap) -> bool {
        let lines = headers.get_all(COOKIE).iter();
        // The cookies of other applications on this host need not be ASCII.
        lines
            .map(|line| String::from_utf8_lossy(line.as_bytes()))
            .any(|line| self.is_among(line.split(';').map(str::trim), &self.cookie_name))
    }

    /// The value of `Set-Cookie`.
    pub(super) fn cookie(&self) -> Option<HeaderValue> {
        let cookie = format!(
            "{}{}; {}",
            self.cookie_name, self.secret, self.cookie_attributes
        );
        cookie.parse().ok()
    }

    fn is_among<'a>(&self, pairs: impl Iterator<Item = &'a str>, name: &str) -> bool {
        let mut values = pairs.filter_map(|pair| pair.strip_prefix(name));
        values.any(|value| value.as_bytes().ct_eq(self.secret.as_bytes()).into())
    }
}
