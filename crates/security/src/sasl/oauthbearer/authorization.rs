//! How Ottla authenticates at an identity provider: the header `Authorization` of its requests.
//!
//! RFC 6749, 2.3.1 has a client's id and secret form-encoded. Some providers do not decode them, and some users have
//! encoded their secret by hand. So if the provider refuses one spelling, the other one is tried.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use hyper::{StatusCode, Uri};
use ottla_config::Password;
use rustls::ClientConfig;
use serde_json::Value;
use url::form_urlencoded;

use crate::http_get;
use crate::http_get::{Confidential, HttpError, Proxies};

#[derive(Debug, Default)]
pub(super) struct Authorization {
    /// The spellings of the header.
    headers: Vec<Password>,
    /// The index of the one that the provider has last accepted.
    preferred: AtomicUsize,
}

impl Authorization {
    pub(super) fn bearer(token: &str) -> Self {
        Self {
            headers: vec![Password::new(format!("Bearer {token}"))],
            ..Self::default()
        }
    }

    /// `is_encoded` chooses the spelling that is tried first.
    pub(super) fn basic(id: &str, secret: &str, is_encoded: bool) -> Self {
        let encode =
            |text: &str| String::from_iter(form_urlencoded::byte_serialize(text.as_bytes()));
        let encoded = http_get::basic(&encode(id), &encode(secret));
        let raw = http_get::basic(id, secret);
        let headers = if !is_encoded {
            vec![raw, encoded]
        } else if id.contains(['%', '+', ':']) {
            // The provider would read the raw id as that of another client.
            vec![encoded]
        } else {
            vec![encoded, raw]
        };
        let mut authorization = Self {
            headers,
            ..Self::default()
        };
        authorization.headers.dedup();
        authorization
    }

    /// The status and the body of the answer. With a `form` the method is POST.
    pub(super) async fn send(
        &self,
        url: &Uri,
        form: Option<&str>,
        tls: Option<&Arc<ClientConfig>>,
        proxies: &Proxies,
    ) -> Result<(StatusCode, Bytes), HttpError> {
        let request = |index: usize| Confidential {
            authorization: self.headers.get(index).cloned(),
            form: form.map(str::to_owned),
        };
        let first = self.preferred.load(Ordering::Relaxed);
        let answer = http_get::send(url, &request(first), tls, proxies).await?;
        if self.headers.len() < 2 || !refuses_client(&answer) {
            return Ok(answer);
        }
        let second = 1 - first;
        let answer = http_get::send(url, &request(second), tls, proxies).await?;
        if answer.0.is_success() {
            self.preferred.store(second, Ordering::Relaxed);
        }
        Ok(answer)
    }
}

fn refuses_client((status, body): &(StatusCode, Bytes)) -> bool {
    let names_client = || {
        let json = serde_json::from_slice::<Value>(body).unwrap_or_default();
        json["error"] == "invalid_client" || json["error"] == "unauthorized_client"
    };
    *status == StatusCode::UNAUTHORIZED || (*status == StatusCode::BAD_REQUEST && names_client())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_spelling_is_tried_twice_or_names_another_client() {
        for (id, secret, is_encoded, expected) in [
            ("a", "b", true, vec![("a", "b")]),
            (
                "a",
                "b+/= ü",
                true,
                vec![("a", "b%2B%2F%3D+%C3%BC"), ("a", "b+/= ü")],
            ),
            ("a", "b+", false, vec![("a", "b+"), ("a", "b%2B")]),
            ("a@b", "c", true, vec![("a%40b", "c"), ("a@b", "c")]),
            ("%61dmin", "c", true, vec![("%2561dmin", "c")]),
            ("a:b", "c", true, vec![("a%3Ab", "c")]),
        ] {
            let expected = expected
                .iter()
                .map(|(id, secret)| http_get::basic(id, secret));
            let found = Authorization::basic(id, secret, is_encoded).headers;
            assert_eq!(found, Vec::from_iter(expected), "{id} {secret}");
        }
    }
}
