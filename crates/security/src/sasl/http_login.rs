//! Checks the `Authorization` header of an HTTP request against the mechanisms of a SASL listener.
//!
//! | Scheme | Accepted |
//! |---|---|
//! | `Basic` | a user of PLAIN or SCRAM with its password, or the id of a delegation token with its HMAC |
//! | `Bearer` | a token that OAUTHBEARER accepts |
//! | `Negotiate` | a Kerberos ticket, if the listener has GSSAPI |

use std::collections::HashSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use ottla_config::{SaslListener, SaslMechanism};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::ids::Timestamp;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use sha2::{Digest, Sha256};
use tokio::sync::Semaphore;

use super::oauthbearer::strimzi::StrimziError;
use super::oauthbearer::{OAuthBearerSaslServer, RefreshingJwks, TokenError};
use super::scram::ScramSaslServer;
use super::verifiers::Verifiers;
use super::{AuthenticationError, LoginError, plain};
use crate::Principal;
pub use error::{HttpLoginError, Refusal};

mod error;
#[cfg(test)]
mod tests;

/// The value of `WWW-Authenticate`.
pub const CHALLENGE: &str = "Basic realm=\"ottla\", charset=\"UTF-8\"";
/// A wrong password is answered after this time, which limits the rate of guesses.
pub const WRONG_LOGIN_DELAY: Duration = Duration::from_millis(500);
const MAX_REMEMBERED: usize = 10_000;
/// Passwords that are salted at the same time.
const MAX_SALTING: usize = 2;
const NEGOTIATE: &str = "Negotiate";

pub struct HttpLogin {
    listener: Arc<SaslListener>,
    keys: Option<Arc<RefreshingJwks>>,
    verifiers: Arc<Verifiers>,
    /// Digests of SCRAM credentials with their passwords. A credential that is changed or removed matches none any more.
    verified: Mutex<HashSet<[u8; 32]>>,
    salting: Arc<Semaphore>,
    started: Timestamp,
}

/// Who has sent a request.
pub struct HttpClient {
    pub principal: Principal,
    /// The header `WWW-Authenticate` for the response, by which a Kerberos client authenticates the server.
    pub reply: Option<HeaderValue>,
}

impl From<Principal> for HttpClient {
    fn from(principal: Principal) -> Self {
        Self {
            principal,
            reply: None,
        }
    }
}

/// Whether a check may take the milliseconds that it costs to salt a password.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Effort {
    Quick,
    Full,
}

/// The content of a header.
enum Credentials {
    /// The token, in the first message of OAUTHBEARER.
    Bearer(String),
    Basic {
        user: String,
        password: String,
    },
    Negotiate(Vec<u8>),
}

impl Credentials {
    fn parse(header: &str) -> Option<Self> {
        let (scheme, secret) = header.split_once(' ')?;
        if scheme.eq_ignore_ascii_case("bearer") {
            return Some(Self::Bearer(format!(
                "n,,\x01auth=Bearer {}\x01\x01",
                secret.trim()
            )));
        }
        let decoded = STANDARD.decode(secret.trim()).ok()?;
        if scheme.eq_ignore_ascii_case(NEGOTIATE) {
            return Some(Self::Negotiate(decoded));
        }
        if !scheme.eq_ignore_ascii_case("basic") {
            return None;
        }
        // Python's requests sends ISO 8859-1.
        let login = String::from_utf8(decoded)
            .unwrap_or_else(|error| error.into_bytes().into_iter().map(char::from).collect());
        let (user, password) = login.split_once(':')?;
        Some(Self::Basic {
            user: user.to_owned(),
            password: password.to_owned(),
        })
    }
}

impl HttpLogin {
    pub fn new(listener: Arc<SaslListener>, keys: Option<Arc<RefreshingJwks>>) -> Self {
        Self {
            listener,
            keys,
            verifiers: Arc::default(),
            verified: Mutex::default(),
            salting: Arc::new(Semaphore::new(MAX_SALTING)),
            started: SystemClock.now(),
        }
    }

    /// The same with Kerberos, Strimzi's rules and groups.
    pub fn with(self, verifiers: Arc<Verifiers>) -> Self {
        Self { verifiers, ..self }
    }

    pub fn has_only_kerberos(&self) -> bool {
        self.verifiers.kerberos.is_some() && self.listener.mechanisms.is_empty()
    }

    /// The principal that Kerberos clients would ask for, if the listener has GSSAPI but no key for HTTP.
    pub fn missing_http_principal(&self) -> Option<String> {
        self.verifiers.kerberos.as_ref()?.missing_http_principal()
    }

    /// Beside other mechanisms, it takes a key for HTTP. Clients prefer Negotiate, and many do not fall back to a password
    /// if it fails.
    fn offers_negotiate(&self) -> bool {
        self.has_only_kerberos() || self.missing_http_principal().is_none()
    }

    /// The values of `WWW-Authenticate` for a client that has to log in.
    pub async fn challenges(&self) -> &'static [&'static str] {
        let Some(acceptor) = &self.verifiers.kerberos else {
            return &[CHALLENGE];
        };
        acceptor.refresh_keys().await;
        if self.has_only_kerberos() {
            &[NEGOTIATE]
        } else if self.offers_negotiate() {
            &[NEGOTIATE, CHALLENGE]
        } else {
            &[CHALLENGE]
        }
    }

    /// Who has sent this header. That can take a request to the identity provider.
    pub async fn authenticate(
        self: &Arc<Self>,
        header: &str,
        image: Arc<MetadataImage>,
        now: Timestamp,
    ) -> Result<HttpClient, HttpLoginError> {
        let checked = match Credentials::parse(header).ok_or(HttpLoginError::Header)? {
            Credentials::Negotiate(token) => return self.negotiate(&token, now).await,
            Credentials::Basic { user, password } => self.basic(user, password, image, now).await,
            Credentials::Bearer(message) => self.bearer(&message, now).await,
        };
        Ok(checked?.into())
    }

    async fn negotiate(&self, token: &[u8], now: Timestamp) -> Result<HttpClient, HttpLoginError> {
        let acceptor = self.verifiers.kerberos.as_ref();
        let acceptor = acceptor.ok_or(HttpLoginError::Header)?;
        acceptor.refresh_keys().await;
        if !self.offers_negotiate() {
            return Err(HttpLoginError::NegotiateOff);
        }
        let (user, reply) = acceptor.negotiate(token, self.started, now)?;
        let reply = reply.map(|token| format!("{NEGOTIATE} {}", STANDARD.encode(token)));
        Ok(HttpClient {
            principal: Principal::user(&user),
            reply: reply.and_then(|text| text.parse().ok()),
        })
    }

    async fn bearer(&self, message: &str, now: Timestamp) -> Result<Principal, HttpLoginError> {
        let Some(validator) = &self.verifiers.strimzi_bearer else {
            return self.by_kafkas_validator(message, now).await;
        };
        match validator.bearer(message.as_bytes(), now).await {
            Ok(client) => Ok(client.principal),
            Err(LoginError::Strimzi(StrimziError::UnknownKey)) => {
                Err(unknown_key(validator.signing_keys()))
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn by_kafkas_validator(
        &self,
        message: &str,
        now: Timestamp,
    ) -> Result<Principal, HttpLoginError> {
        let mut server = OAuthBearerSaslServer::default();
        let mut principal = self.evaluate(&mut server, message, now)?;
        if server.deserves_second_try(self.keys.as_deref()).await {
            principal = self.evaluate(&mut server, message, now)?;
        }
        match (principal, server.into_refusal()) {
            (Some(principal), _) => Ok(principal),
            (None, Some(TokenError::UnknownKey)) => Err(unknown_key(self.keys.as_ref())),
            (None, refusal) => {
                let error = AuthenticationError::Token(refusal.unwrap_or(TokenError::Malformed));
                Err(LoginError::Sasl(error).into())
            }
        }
    }

    /// `None` if `server` has refused the token.
    fn evaluate(
        &self,
        server: &mut OAuthBearerSaslServer,
        message: &str,
        now: Timestamp,
    ) -> Result<Option<Principal>, HttpLoginError> {
        let config = self.listener.oauthbearer.as_ref();
        let evaluated = server.evaluate(
            Some(config.ok_or(HttpLoginError::Header)?),
            self.keys.as_deref(),
            self.verifiers.groups.as_ref(),
            message.as_bytes(),
            now,
        )?;
        Ok(evaluated.client.map(|client| client.principal))
    }

    async fn basic(
        self: &Arc<Self>,
        user: String,
        password: String,
        image: Arc<MetadataImage>,
        now: Timestamp,
    ) -> Result<Principal, HttpLoginError> {
        if let Some(principal) = self.local_user(&user, &password, Effort::Quick, &image, now) {
            return Ok(principal);
        }
        let permit = Arc::clone(&self.salting).acquire_owned().await;
        let login = Arc::clone(self);
        let given = (user.clone(), password.clone());
        let salted = spawn::blocking(move || {
            let _held_to_the_end = permit;
            login.local_user(&given.0, &given.1, Effort::Full, &image, now)
        });
        if let Ok(Some(principal)) = salted.await {
            return Ok(principal);
        }
        let validator = self.verifiers.strimzi_plain.as_ref();
        let validator = validator.ok_or(HttpLoginError::Password)?;
        match validator.plain(&user, &password, now).await {
            Err(StrimziError::UnknownKey) => Err(unknown_key(validator.signing_keys())),
            checked => Ok(checked?),
        }
    }

    /// A user of PLAIN or SCRAM, or the owner of a delegation token.
    fn local_user(
        &self,
        user: &str,
        password: &str,
        effort: Effort,
        image: &MetadataImage,
        now: Timestamp,
    ) -> Option<Principal> {
        self.listener
            .mechanisms
            .iter()
            .find_map(|(mechanism, _)| match mechanism {
                SaslMechanism::Plain => {
                    let evaluated = plain::evaluate(
                        &self.listener.plain_users,
                        format!("\0{user}\0{password}").as_bytes(),
                    );
                    Some(evaluated.ok()?.client?.principal)
                }
                SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => {
                    let server = ScramSaslServer::new(*mechanism);
                    let (principal, credential) = server.account_of(user, image, now);
                    let digest = Sha256::new_with_prefix(&credential.stored_key.0)
                        .chain_update(password)
                        .finalize()
                        .into();
                    if lock(&self.verified).contains(&digest) {
                        return principal;
                    }
                    let is_right =
                        effort == Effort::Full && server.is_password_of(&credential, password);
                    principal
                        .filter(|_| is_right)
                        .inspect(|_| self.remember(digest))
                }
                SaslMechanism::OAuthBearer => None,
            })
    }

    fn remember(&self, digest: [u8; 32]) {
        let mut verified = lock(&self.verified);
        if verified.len() == MAX_REMEMBERED {
            verified.clear();
        }
        verified.insert(digest);
    }
}

fn unknown_key(keys: Option<&Arc<RefreshingJwks>>) -> HttpLoginError {
    if keys.is_some_and(|keys| keys.is_failing()) {
        HttpLoginError::KeysUnavailable
    } else {
        HttpLoginError::UnknownKey
    }
}
