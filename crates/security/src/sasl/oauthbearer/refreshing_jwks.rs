//! Keeps the signing keys of identity providers up to date (`RefreshingHttpsJwks`, `JwksFileVerificationKeyResolver`).
//!
//! They are fetched at each interval, and soon after a token names a key that is unknown. Until a fetch succeeds the
//! previous keys stay in use, with Strimzi's settings only until they expire.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use hyper::http::uri::Scheme;
use hyper::{StatusCode, Uri};
use ottla_config::input::read_file;
use ottla_config::sasl::strimzi::{ProviderConfig, ProviderLogin, SignatureConfig};
use ottla_config::{JwksConfig, JwksUrl, StoreConfig};
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_telemetry::problem::{Kind, Problem, Subject};
use rustls::ClientConfig;
use rustls::crypto::aws_lc_rs;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::authorization::Authorization;
use super::jwk_set::JwkSet;
use crate::http_get;
use crate::http_get::{HttpError, Proxies};
use crate::sasl::token_file;
use crate::tls::{StoreError, server_verifier, truststore};

/// Interval between checks for a changed file.
const CHECK_FILE_EVERY: Duration = Duration::from_secs(5);
/// Minimum time between two fetches for the sake of unknown keys, which anyone can invent.
const MIN_INTERVAL: Duration = Duration::from_secs(10);
/// How long a login waits for the fetch that its unknown key has caused.
const REFRESH_WAIT: Duration = Duration::from_secs(3);
/// Limit for one fetch.
const FETCH_LIMIT: Duration = Duration::from_secs(10);

/// Why there are no signing keys.
#[derive(Debug, thiserror::Error)]
pub enum JwksError {
    /// The file cannot be read.
    #[error("cannot read {}: {error}", path.display())]
    Read {
        /// The file.
        path: PathBuf,
        /// The reason.
        error: io::Error,
    },
    /// The address does not answer as it should.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// The address does not answer in time.
    #[error("no complete answer within {} s", FETCH_LIMIT.as_secs())]
    Timeout,
    /// The truststore cannot be used.
    #[error("oauthbearer.sasl.jaas.config: {0}")]
    Truststore(#[from] StoreError),
    /// No certificate is trusted.
    #[error(
        "no certificate is trusted, as the system has none: install its package ca-certificates, or set \
         ssl.truststore.location and ssl.truststore.type in oauthbearer.sasl.jaas.config"
    )]
    NoTrust,
    /// TLS cannot be used.
    #[error(transparent)]
    Tls(#[from] rustls::Error),
    /// The contents are something else.
    #[error("this is not a JWK set: it must be a JSON object with `keys`")]
    NoKeySet,
    /// No key can be used.
    #[error("this JWK set has no public key for signatures: RSA, EC and Ed25519 are supported")]
    NoUsableKey,
}

/// The signing keys of one listener.
#[derive(Debug)]
pub struct RefreshingJwks {
    listener: String,
    config: JwksConfig,
    policy: Policy,
    /// For an `https:` address.
    tls: Option<Arc<ClientConfig>>,
    proxies: Proxies,
    keys: ArcSwap<JwkSet>,
    /// When the last fetch has succeeded.
    fetched: Mutex<Instant>,
    /// Why the last fetch has failed.
    failure: Mutex<Option<String>>,
    /// Signalled by a token with an unknown key or a wrong signature.
    wanted: Notify,
    /// Such a token causes no fetch before this time.
    quiet_until: Mutex<Instant>,
    /// Signalled after each attempt to get the keys.
    refreshed: Notify,
    /// Signalled after the first attempt to get the keys.
    asked: Notify,
}

/// Where Strimzi's validator and Kafka's differ.
#[derive(Debug)]
struct Policy {
    /// The key or option with the address.
    setting: &'static str,
    /// Minimum time between two fetches for the sake of unknown keys.
    min_interval: Duration,
    expiry: Duration,
    checks_host: bool,
    login: Option<ProviderLogin>,
}

impl RefreshingJwks {
    pub(super) fn open(
        listener: &str,
        config: &JwksConfig,
        proxies: &Proxies,
    ) -> Result<Self, JwksError> {
        let policy = Policy {
            setting: "sasl.oauthbearer.jwks.endpoint.url",
            min_interval: MIN_INTERVAL,
            expiry: Duration::MAX,
            checks_host: true,
            login: None,
        };
        Self::with_policy(listener, config, policy, proxies)
    }

    pub(super) fn for_strimzi(
        listener: &str,
        config: &SignatureConfig,
        provider: &ProviderConfig,
        proxies: &Proxies,
    ) -> Result<Self, JwksError> {
        let policy = Policy {
            setting: "oauth.jwks.endpoint.uri",
            min_interval: config.min_pause,
            expiry: config.expiry,
            checks_host: provider.checks_host,
            login: provider.login.clone(),
        };
        Self::with_policy(listener, &config.jwks, policy, proxies)
    }

    fn with_policy(
        listener: &str,
        config: &JwksConfig,
        policy: Policy,
        proxies: &Proxies,
    ) -> Result<Self, JwksError> {
        let (mut tls, mut keys) = (None, JwkSet::default());
        match &config.url {
            JwksUrl::File(path) => {
                let read = std::fs::read(path);
                keys = JwkSet::parse(&read.map_err(|error| unreadable(path, error))?)?;
            }
            JwksUrl::Http(url) if url.scheme() == Some(&Scheme::HTTPS) => {
                tls = Some(client_config(&config.truststore, policy.checks_host)?);
            }
            JwksUrl::Http(_) => {
                // It may redirect to `https:`.
                tls = client_config(&config.truststore, policy.checks_host).ok();
            }
        }
        Ok(Self {
            listener: listener.to_owned(),
            config: config.clone(),
            policy,
            tls,
            proxies: proxies.clone(),
            keys: ArcSwap::from_pointee(keys),
            fetched: Mutex::new(Instant::now()),
            failure: Mutex::default(),
            wanted: Notify::new(),
            quiet_until: Mutex::new(Instant::now()),
            refreshed: Notify::new(),
            asked: Notify::new(),
        })
    }

    /// The latest keys.
    pub(super) fn current(&self) -> Arc<JwkSet> {
        self.keys.load_full()
    }

    /// Fetch the keys as soon as that is allowed.
    pub(super) fn refresh_soon(&self) {
        self.wanted.notify_one();
    }

    /// Wait for the fetch after [`Self::refresh_soon`], unless it is put off or the provider fails.
    pub(super) async fn wait_for_refresh(&self) {
        let refreshed = self.refreshed.notified();
        let is_due = *lock(&self.quiet_until) <= Instant::now();
        if is_due && !self.is_failing() {
            let _unless_late = timeout(REFRESH_WAIT, refreshed).await;
        }
    }

    pub(super) fn have_expired(&self) -> bool {
        lock(&self.fetched).elapsed() > self.policy.expiry
    }

    /// Whether the last fetch has failed, so that an unknown key may be a valid one.
    pub(in crate::sasl) fn is_failing(&self) -> bool {
        lock(&self.failure).is_some()
    }

    /// Returns after the first attempt to get the keys.
    pub(super) async fn has_asked(&self) {
        self.asked.notified().await;
    }

    pub(super) fn problem(&self) -> Option<Problem> {
        let error = lock(&self.failure).clone()?;
        let has_none = self.current().len() == 0 || self.have_expired();
        let effect = if has_none {
            "no client can log in with OAUTHBEARER"
        } else {
            "tokens with new keys are refused"
        };
        let text = format!(
            "listener {} cannot get its signing keys, so {effect}",
            self.listener
        );
        let problem = Problem::new(
            Kind::SigningKeysStale,
            Subject::Listener(self.listener.clone()),
            text,
        );
        let advice = format!(
            "Check {}, and the provider. The broker keeps trying.",
            self.policy.setting
        );
        Some(
            problem
                .with_detail(error)
                .with_advice(advice)
                .urgent(has_none),
        )
    }

    pub(super) async fn keep_fresh(&self) {
        let interval = match self.config.url {
            JwksUrl::File(_) => self.config.refresh.min(CHECK_FILE_EVERY),
            JwksUrl::Http(_) => self.config.refresh,
        };
        let mut backoff = None;
        let mut is_wanted = false;
        loop {
            let fetched = self.fetch().await;
            *lock(&self.failure) = fetched.as_ref().err().map(ToString::to_string);
            self.asked.notify_one();
            let listener = &self.listener;
            let pause = match fetched {
                Ok(keys) => {
                    let has_changed = **self.keys.load() != keys;
                    if has_changed || backoff.is_some() {
                        ottla_runtime::info!(%listener, keys = keys.len(), "got the signing keys for OAUTHBEARER");
                    }
                    if has_changed {
                        self.keys.store(Arc::new(keys));
                    }
                    *lock(&self.fetched) = Instant::now();
                    backoff = None;
                    interval
                }
                Err(error) => {
                    if backoff.is_none() {
                        let until_then = match self.keys.load().len() {
                            0 => "no client can log in with OAUTHBEARER",
                            _ => "the previous ones stay in use",
                        };
                        ottla_runtime::warn!(%listener, "cannot get the signing keys at {}, trying again, until then {until_then}: {error}", self.policy.setting);
                    }
                    let next = backoff.map_or(self.config.retry_backoff, |last: Duration| last * 2);
                    *backoff.insert(next.min(self.config.retry_backoff_max))
                }
            };
            if is_wanted {
                *lock(&self.quiet_until) = Instant::now() + self.policy.min_interval;
            }
            self.refreshed.notify_waiters();
            is_wanted = tokio::select! {
                () = sleep_until(Instant::now() + pause) => false,
                () = self.wanted(), if backoff.is_none() => true,
            };
        }
    }

    async fn wanted(&self) {
        self.wanted.notified().await;
        let allowed = *lock(&self.quiet_until);
        sleep_until(allowed).await;
    }

    async fn fetch(&self) -> Result<JwkSet, JwksError> {
        let contents = match &self.config.url {
            JwksUrl::File(path) => {
                let read = tokio::fs::read(path).await;
                Bytes::from(read.map_err(|error| unreadable(path, error))?)
            }
            JwksUrl::Http(url) => timeout(FETCH_LIMIT, self.get(url))
                .await
                .map_err(|_| JwksError::Timeout)??,
        };
        JwkSet::parse(&contents)
    }

    /// With a login, no redirect is followed.
    async fn get(&self, url: &Uri) -> Result<Bytes, JwksError> {
        let tls = self.tls.as_ref();
        let proxies = &self.proxies;
        let Some(login) = &self.policy.login else {
            return Ok(http_get::get(url, tls, proxies).await?);
        };
        let authorization = authorization(login).await?;
        match authorization.send(url, None, tls, proxies).await? {
            (StatusCode::OK, body) => Ok(body),
            (status, _) => Err(HttpError::Status(status).into()),
        }
    }
}

fn unreadable(path: &std::path::Path, error: io::Error) -> JwksError {
    JwksError::Read {
        path: path.to_owned(),
        error,
    }
}

/// Trust the truststore, or without one the system's certificates.
pub(super) fn client_config(
    store: &StoreConfig,
    checks_host: bool,
) -> Result<Arc<ClientConfig>, JwksError> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier = server_verifier(truststore(store)?, checks_host, &provider);
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(verifier.ok_or(JwksError::NoTrust)?)
        .with_no_client_auth();
    Ok(Arc::new(config))
}

/// The header with which the broker logs in at the provider.
pub(super) async fn authorization(login: &ProviderLogin) -> Result<Authorization, JwksError> {
    Ok(match login {
        ProviderLogin::Secret { id, secret } => Authorization::basic(id, secret.reveal(), true),
        ProviderLogin::Token(token) => Authorization::bearer(token.reveal()),
        ProviderLogin::TokenFile(path) => {
            Authorization::bearer(&token_in_file(path.clone()).await?)
        }
    })
}

/// It is read for each request, because another program renews it.
async fn token_in_file(path: PathBuf) -> Result<String, JwksError> {
    let file = path.clone();
    let read = spawn::blocking(move || read_file(&file)).await;
    let read = read.unwrap_or_else(|error| Err(std::io::Error::other(error)));
    let token = read.and_then(|bytes| token_file::token_in(&bytes).map_err(std::io::Error::other));
    token.map_err(|error| JwksError::Read { path, error })
}
