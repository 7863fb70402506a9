//! The requests to an identity provider that a login needs. Whoever reaches the listener can cause them, so their number and
//! their time are limited.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use hyper::{StatusCode, Uri};
use ottla_config::Password;
use ottla_config::input::read_file;
use ottla_config::sasl::strimzi::{ProviderConfig, ProviderLogin, TokenEndpoint};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_storage::lock::lock;
use ottla_telemetry::log::Repeats;
use rustls::ClientConfig;
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout_at};

use super::StrimziError;
use super::retries::Retries;
use crate::http_get;
use crate::http_get::{HttpError, Proxies};
use crate::sasl::oauthbearer::authorization::Authorization;
use crate::sasl::oauthbearer::client_credentials::token_in;
use crate::sasl::oauthbearer::refreshing_jwks::{JwksError, authorization, client_config};

/// The logins with one mechanism of a listener that can ask at the same time. Further ones wait within their time.
const MAX_REQUESTS: usize = 32;

static FAILURES: Repeats = Repeats::new(60_000);

#[derive(Debug)]
pub(super) struct Provider {
    config: ProviderConfig,
    /// The broker's own id and secret. It is kept, because it learns which spelling the provider takes.
    secret: Option<Authorization>,
    /// `None` if no certificate is trusted.
    tls: Option<Arc<ClientConfig>>,
    proxies: Proxies,
    requests: Semaphore,
    /// Why the last request has failed, if no client was the cause.
    failure: Mutex<Option<String>>,
}

/// One of the provider's addresses, with the option that names it.
pub(super) type Endpoint<'a> = (&'static str, &'a Uri);

impl Provider {
    pub(super) fn open(config: &ProviderConfig, proxies: &Proxies) -> Result<Self, String> {
        let tls = match client_config(&config.truststore, config.checks_host) {
            Ok(tls) => Some(tls),
            Err(JwksError::NoTrust) => None,
            Err(JwksError::Truststore(error)) => {
                return Err(error
                    .to_string()
                    .replace("ssl.truststore.", "oauth.ssl.truststore."));
            }
            Err(error) => return Err(error.to_string()),
        };
        if let Some(ProviderLogin::TokenFile(path)) = &config.login {
            let unreadable = |error| {
                format!(
                    "oauth.server.bearer.token.location: cannot read {}: {error}",
                    path.display()
                )
            };
            read_file(path).map_err(unreadable)?;
        }
        let secret = match &config.login {
            Some(ProviderLogin::Secret { id, secret }) => {
                Some(Authorization::basic(id, secret.reveal(), true))
            }
            _ => None,
        };
        Ok(Self {
            config: config.clone(),
            secret,
            tls,
            proxies: proxies.clone(),
            requests: Semaphore::new(MAX_REQUESTS),
            failure: Mutex::default(),
        })
    }

    pub(super) fn failure(&self) -> Option<String> {
        lock(&self.failure).clone()
    }

    /// Remember whether the provider works.
    fn noted<T>(&self, outcome: Result<T, StrimziError>) -> Result<T, StrimziError> {
        let failure = outcome.as_ref().err().map(ToString::to_string);
        let previous = std::mem::replace(&mut *lock(&self.failure), failure.clone());
        if let (None, Some(error)) = (previous, failure)
            && let Some(suppressed) = FAILURES.pass(SystemClock.now())
        {
            ottla_runtime::warn!(suppressed, "logins fail, because {error}");
        }
        outcome
    }

    /// The end of the time for a login that begins now.
    pub(super) fn deadline(&self) -> Instant {
        Instant::now() + self.config.timeout
    }

    /// The answer to a form, which the broker sends with its own login.
    pub(super) async fn post(
        &self,
        endpoint: Endpoint<'_>,
        form: String,
        deadline: Instant,
    ) -> Result<Value, StrimziError> {
        let other = match self.config.login.as_ref().filter(|_| self.secret.is_none()) {
            Some(login) => authorization(login)
                .await
                .map_err(|error| failed(endpoint, error))?,
            None => Authorization::default(),
        };
        let login = self.secret.as_ref().unwrap_or(&other);
        let answer = self.ask(endpoint, login, Some(&form), deadline).await;
        // Some providers answer a malformed token like this.
        if let Ok((StatusCode::BAD_REQUEST, _)) = answer {
            return Err(refused(
                endpoint,
                HttpError::Status(StatusCode::BAD_REQUEST),
            ));
        }
        self.noted(answer.and_then(|answer| json(endpoint, answer)))
    }

    /// What the provider tells the owner of `token`.
    pub(super) async fn get(
        &self,
        endpoint: Endpoint<'_>,
        token: &str,
        deadline: Instant,
    ) -> Result<Value, StrimziError> {
        let login = Authorization::bearer(token);
        match self.noted(self.ask(endpoint, &login, None, deadline).await)? {
            (status, _) if is_refusal(status) => Err(refused(endpoint, HttpError::Status(status))),
            answer => json(endpoint, answer),
        }
    }

    /// A token for a client's id and secret.
    pub(super) async fn token(
        &self,
        from: &TokenEndpoint,
        (id, secret): (&str, &str),
        deadline: Instant,
    ) -> Result<Password, StrimziError> {
        let endpoint = ("oauth.token.endpoint.uri", &from.url);
        let login = Authorization::basic(id, secret, true);
        let form = http_get::form(&from.form);
        let (status, body) = self.noted(self.ask(endpoint, &login, Some(&form), deadline).await)?;
        if status == StatusCode::UNAUTHORIZED {
            return Err(StrimziError::WrongSecret);
        }
        match token_in(status, &body, 0) {
            Ok(token) => Ok(token.value),
            Err(error) if is_refusal(status) => Err(refused(endpoint, error)),
            Err(error) => Err(failed(endpoint, error)),
        }
    }

    async fn ask(
        &self,
        endpoint: Endpoint<'_>,
        login: &Authorization,
        form: Option<&str>,
        deadline: Instant,
    ) -> Result<(StatusCode, Bytes), StrimziError> {
        let attempts = async {
            let _open = self.requests.acquire().await;
            let retries = Retries {
                count: self.config.retries,
                pause: self.config.retry_pause,
            };
            let send = || login.send(endpoint.1, form, self.tls.as_ref(), &self.proxies);
            retries.run(deadline, send, is_final).await
        };
        let late = |_| {
            failed(
                endpoint,
                format!("no answer within {:?}", self.config.timeout),
            )
        };
        match timeout_at(deadline, attempts).await.map_err(late)? {
            Ok((status, _)) if status.is_server_error() || matches!(status.as_u16(), 408 | 429) => {
                Err(failed(endpoint, HttpError::Status(status)))
            }
            answer => answer.map_err(|error| failed(endpoint, error)),
        }
    }
}

/// Whether the provider itself has answered, so that another attempt would get the same answer.
fn is_final(answer: &Result<(StatusCode, Bytes), HttpError>) -> bool {
    answer.as_ref().is_ok_and(|(status, body)| {
        let is_object = || serde_json::from_slice(body).is_ok_and(|it: Value| it.is_object());
        is_refusal(*status) || (*status == StatusCode::OK && is_object())
    })
}

fn json(
    endpoint: Endpoint<'_>,
    (status, body): (StatusCode, Bytes),
) -> Result<Value, StrimziError> {
    if status != StatusCode::OK {
        return Err(failed(endpoint, HttpError::Status(status)));
    }
    let object = serde_json::from_slice(&body).ok().filter(Value::is_object);
    object.ok_or_else(|| failed(endpoint, "its answer is no JSON object"))
}

/// Whether the answer is about the client's token or secret, and no failure of the provider.
fn is_refusal(status: StatusCode) -> bool {
    matches!(status.as_u16(), 400 | 401 | 403)
}

fn refused((option, _): Endpoint<'_>, reason: impl ToString) -> StrimziError {
    StrimziError::Refused {
        option,
        reason: reason.to_string(),
    }
}

fn failed((option, _): Endpoint<'_>, reason: impl ToString) -> StrimziError {
    StrimziError::Provider {
        option,
        reason: reason.to_string(),
    }
}
