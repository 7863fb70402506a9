//! The URLs of an identity provider must be encrypted, unless they stay on this machine. Whoever can change the provider's
//! answers can log in as any user, and whoever can read the requests gets tokens and secrets.

use hyper::Uri;
use hyper::http::uri::Scheme;

use crate::{Endpoint, key_name};

/// The key that allows `http:` for any host, on a node and in the file of a client.
pub const ALLOW_HTTP: &str = key_name!("ottla.oauth.allow.http");

/// Whether the host of a URL is this machine. An IPv6 address may have brackets.
pub fn is_loopback(host: &str) -> bool {
    let host = host.trim_matches(['[', ']']).to_ascii_lowercase();
    Endpoint { host, port: 0 }.is_loopback()
}

/// Why `url`, the value of `setting`, needs [`ALLOW_HTTP`].
pub fn unencrypted(setting: &str, url: &Uri) -> Option<String> {
    let is_exposed = url.scheme() == Some(&Scheme::HTTP) && !url.host().is_some_and(is_loopback);
    is_exposed.then(|| {
        format!(
            "{setting} is not encrypted: use https:, or set {ALLOW_HTTP}=true if the network to the identity provider is trusted"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn http_is_only_for_this_machine() {
        for (url, is_refused) in [
            ("https://id.example/keys", false),
            ("http://LOCALHOST:8080/keys", false),
            ("http://127.1.2.3/keys", false),
            ("http://[::1]:8080/keys", false),
            ("http://id.example/keys", true),
            ("HTTP://192.0.2.1/keys", true),
            ("http://localhost.example/keys", true),
            ("http://127.0.0.1.example/keys", true),
            ("http://localhost@id.example/keys", true),
        ] {
            let refusal = unencrypted("key", &url.parse().unwrap());
            assert_eq!(refusal.is_some(), is_refused, "{url}");
        }
    }
}
