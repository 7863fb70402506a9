//! The grant `client_credentials` of OAuth (RFC 6749, section 4.4, `ClientCredentialsJwtRetriever`): a client gets a token
//! for its own id and secret.

use std::time::Duration;

use hyper::http::uri::Scheme;
use hyper::{StatusCode, Uri};
use ottla_config::{Password, StoreConfig, SystemProperties};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_runtime::computation::spawn;
use serde_json::Value;

use super::authorization::Authorization;
use super::jwt::Jwt;
use super::refreshing_jwks::client_config;
use super::token::{NoToken, Token};
use crate::http_get;
use crate::http_get::{HttpError, Proxies};

/// The lifetime of a token that neither the provider nor the token itself states.
const ASSUMED_LIFETIME: Duration = Duration::from_secs(300);
/// The codes of RFC 6749. Other words of a provider are not shown, because they may repeat the request.
const ERRORS: [&str; 6] = [
    "invalid_client",
    "invalid_grant",
    "invalid_request",
    "invalid_scope",
    "unauthorized_client",
    "unsupported_grant_type",
];

/// A client of an identity provider.
#[derive(Debug, PartialEq)]
pub struct ClientCredentials {
    /// `http:` or `https:`.
    pub url: Uri,
    pub id: String,
    pub secret: Password,
    /// The fields of the request, such as the grant and the scope.
    pub form: Vec<(&'static str, String)>,
    /// Whether id and secret are form-encoded in the first attempt. RFC 6749 asks for that, but it is not Kafka's default.
    pub is_url_encoded: bool,
    /// Who is trusted to sign the provider's certificate.
    pub truststore: StoreConfig,
    /// Whether that certificate must name the host of the URL.
    pub checks_host: bool,
    /// They can name a proxy.
    pub system: SystemProperties,
}

impl ClientCredentials {
    /// Fails if the truststore cannot be used.
    pub fn check(&self) -> Result<(), String> {
        let store = &self.truststore;
        if store.location.is_none() && store.certificates.is_none() {
            return Ok(());
        }
        client_config(store, true)
            .map(drop)
            .map_err(|error| error.to_string())
    }

    pub(super) async fn fetch(&self) -> Result<Token, NoToken> {
        let provider = format!(
            "the identity provider {}",
            self.url.host().unwrap_or_default()
        );
        let mut tls = None;
        if self.url.scheme() == Some(&Scheme::HTTPS) {
            let store = self.truststore.clone();
            let checks_host = self.checks_host;
            let read = spawn::blocking(move || {
                client_config(&store, checks_host).map_err(|it| it.to_string())
            });
            let read = read.await.unwrap_or_else(|error| Err(error.to_string()));
            tls = Some(read.map_err(|error| NoToken::Refused(format!("{provider}: {error}")))?);
        }
        let proxies = Proxies::new(&self.system, &|name| std::env::var(name).ok());
        let login = Authorization::basic(&self.id, self.secret.reveal(), self.is_url_encoded);
        let form = http_get::form(&self.form);
        let answer = login.send(&self.url, Some(&form), tls.as_ref(), &proxies);
        let token = match answer.await {
            Ok((status, body)) => token_in(status, &body, SystemClock.now().0),
            Err(error @ (HttpError::Tls(_) | HttpError::Redirect(_))) => {
                Err(NoToken::Refused(error.to_string()))
            }
            Err(error) => Err(NoToken::Unavailable(error.to_string())),
        };
        token.map_err(|error| {
            let text = format!("no token from {provider}: {error}");
            match error {
                NoToken::Unavailable(_) => NoToken::Unavailable(text),
                NoToken::Refused(_) => NoToken::Refused(text),
            }
        })
    }
}

/// The token in a provider's answer. `now_ms` is the time of day.
pub(super) fn token_in(status: StatusCode, body: &[u8], now_ms: i64) -> Result<Token, NoToken> {
    let json = serde_json::from_slice::<Value>(body).unwrap_or_default();
    if status != StatusCode::OK {
        let code = ERRORS.iter().find(|code| json["error"] == **code);
        let code = code.map(|code| format!(" ({code})")).unwrap_or_default();
        let text = format!("it answered {status}{code}");
        let may_pass = status.is_server_error() || matches!(status.as_u16(), 408 | 429);
        return Err(if may_pass {
            NoToken::Unavailable(text)
        } else {
            NoToken::Refused(format!(
                "{text}; check the URL, the client's id and secret, and the scope"
            ))
        });
    }
    let value = json["access_token"].as_str().or(json["id_token"].as_str());
    let value = value.map(str::trim);
    let value = value.filter(|it| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_graphic()));
    let no_token = || NoToken::Unavailable("its answer has no access_token".to_owned());
    let value = value.ok_or_else(no_token)?;
    // Some providers send a text. This figure comes first, because it does not depend on the clocks.
    let stated = &json["expires_in"];
    let stated = stated.as_f64().or_else(|| stated.as_str()?.parse().ok());
    let of_claim =
        || Some(Jwt::parse(value).ok()?.claims.number("exp").ok()?? - now_ms as f64 / 1000.0);
    let lifetime = stated
        .or_else(of_claim)
        .map_or(ASSUMED_LIFETIME, |seconds| {
            Duration::try_from_secs_f64(seconds.max(0.0)).unwrap_or(Duration::MAX)
        });
    Ok(Token {
        value: Password::new(value.to_owned()),
        lifetime,
    })
}

#[cfg(test)]
mod tests {
    use base64::Engine;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD;

    use super::*;

    #[test]
    fn the_lifetime_is_the_stated_one_or_else_that_of_the_token() {
        let jwt = format!("e30.{}.", URL_SAFE_NO_PAD.encode(r#"{"exp":1090}"#));
        for (more, token, seconds) in [
            (r#","expires_in":60"#, &*jwt, 60),
            (r#","expires_in":"3599""#, "opaque", 3599),
            (r#","expires_in":-5"#, "opaque", 0),
            ("", &jwt, 90),
            ("", "opaque", 300),
        ] {
            let body = format!(r#"{{"access_token":"{token}"{more}}}"#);
            let found = token_in(StatusCode::OK, body.as_bytes(), 1_000_000).unwrap();
            assert_eq!(
                (found.value.reveal(), found.lifetime.as_secs()),
                (token, seconds)
            );
        }
    }

    #[test]
    fn a_refusal_shows_only_its_code() {
        let refusal = |status, body: &str| {
            token_in(StatusCode::from_u16(status).unwrap(), body.as_bytes(), 0).unwrap_err()
        };
        let wrong = refusal(
            401,
            r#"{"error":"invalid_client","error_description":"hunter2"}"#,
        );
        assert!(matches!(&wrong, NoToken::Refused(text) if text.contains("(invalid_client)")));
        for error in [wrong, refusal(400, r#"{"error":"hunter2"}"#)] {
            assert!(!error.to_string().contains("hunter2"), "{error}");
        }
        for (status, body) in [
            (503, ""),
            (429, ""),
            (200, "<html>"),
            (200, r#"{"access_token":"a\u0001b"}"#),
        ] {
            assert!(
                matches!(refusal(status, body), NoToken::Unavailable(_)),
                "{status} {body}"
            );
        }
    }
}
