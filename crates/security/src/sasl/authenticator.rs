//! Leads one client through the handshake and the exchange of its mechanism.
//!
//! It waits only for what vouches for the client: the keytab, the signing keys, or the identity provider.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use ottla_config::sasl::kerberos::GSSAPI;
use ottla_config::{SaslListener, SaslMechanism};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::api::RequestPrefix;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::kafka_protocol::protocol::{Encodable, HeaderVersion, Request, StrBytes};
use ottla_protocol::messages::{
    ApiKey, ApiVersionsResponse, SaslAuthenticateRequest, SaslAuthenticateResponse,
    SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_protocol::{ResponseError, api as wire};

use super::gssapi::{Acceptor, GssapiSaslServer};
use super::oauthbearer::strimzi::StrimziValidator;
use super::oauthbearer::{OAuthBearerSaslServer, RefreshingJwks};
use super::scram::ScramSaslServer;
use super::verifiers::Verifiers;
use super::{
    Authenticated, AuthenticationError, Evaluated, Failure, LoginError, Session, Step, error,
    gssapi, plain,
};
use crate::{Authorizer, Principal};

/// Highest version of SaslHandshake.
const HANDSHAKE_MAX: i16 = 1;
/// Highest version of SaslAuthenticate.
const AUTHENTICATE_MAX: i16 = 2;

/// Any mechanism with which a client can log in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Mechanism {
    Gssapi,
    Other(SaslMechanism),
}

impl Mechanism {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Gssapi => GSSAPI,
            Self::Other(mechanism) => mechanism.name(),
        }
    }
}

/// What comes of a frame.
pub(super) type Outcome = Result<Step<Mechanism>, Failure<LoginError>>;

/// The exchange of tokens with a client, for one mechanism.
#[derive(Debug)]
enum SaslServer<'a> {
    Plain,
    Scram(Box<ScramSaslServer>),
    OAuthBearer(OAuthBearerSaslServer),
    Gssapi(GssapiSaslServer, &'a Acceptor),
    StrimziPlain(&'a StrimziValidator),
    StrimziBearer(&'a StrimziValidator),
}

impl SaslServer<'_> {
    fn takes_tokens(&self) -> bool {
        matches!(
            self,
            Self::OAuthBearer(_) | Self::StrimziPlain(_) | Self::StrimziBearer(_)
        )
    }

    /// Why the client has failed, if it was told before the exchange ends.
    fn into_refusal(self) -> Option<AuthenticationError> {
        match self {
            Self::OAuthBearer(server) => server.into_refusal().map(Into::into),
            _ => None,
        }
    }
}

/// The mechanism that the client has chosen.
#[derive(Debug)]
struct Exchange<'a> {
    mechanism: Mechanism,
    max_reauth: Option<Duration>,
    server: SaslServer<'a>,
}

/// Authenticates one client.
#[derive(Debug)]
pub struct Authenticator<'a> {
    listener: &'a SaslListener,
    /// The signing keys of the listener, if Kafka's validator needs any.
    keys: Option<&'a RefreshingJwks>,
    verifiers: Option<&'a Verifiers>,
    authorizer: Option<&'a Authorizer>,
    /// Set for re-authentication, which changes neither the principal nor the mechanism.
    previous: Option<Session<Mechanism>>,
    exchange: Option<Exchange<'a>>,
    /// Whether tokens come in SaslAuthenticate requests.
    has_headers: bool,
}

impl<'a> Authenticator<'a> {
    /// Authenticate a client of `listener`, or re-authenticate it after `previous`.
    pub fn new(
        listener: &'a SaslListener,
        keys: Option<&'a RefreshingJwks>,
        previous: Option<Session<Mechanism>>,
    ) -> Self {
        Self {
            listener,
            keys,
            verifiers: None,
            authorizer: None,
            previous,
            exchange: None,
            has_headers: false,
        }
    }

    /// The same with Kerberos, Strimzi's rules and groups. `authorizer` can refuse a client for its groups.
    pub fn with(self, verifiers: &'a Verifiers, authorizer: &'a Authorizer) -> Self {
        Self {
            verifiers: Some(verifiers),
            authorizer: Some(authorizer),
            ..self
        }
    }

    /// Handle a frame, which comes without its length field.
    pub async fn receive(
        &mut self,
        frame: &Bytes,
        image: &MetadataImage,
        now: Timestamp,
    ) -> Outcome {
        if self.exchange.is_none() && self.previous.is_none() && gssapi::is_first_token(frame) {
            self.exchange = self.offered().find(|it| it.mechanism == Mechanism::Gssapi);
        }
        let Some(exchange) = self.exchange.take() else {
            return self.handshake(frame);
        };
        if self.has_headers {
            return self.authenticate(exchange, frame, image, now).await;
        }
        let (token, session) = self
            .evaluate(exchange, frame, image, now)
            .await
            .map_err(unanswered)?;
        let mut response = BytesMut::with_capacity(4 + token.len());
        // GSSAPI has no last token, not even an empty one.
        if session
            .as_ref()
            .is_none_or(|it| it.mechanism != Mechanism::Gssapi)
        {
            response.put_u32(u32::try_from(token.len()).unwrap_or(u32::MAX));
            response.put_slice(&token);
        }
        Ok(step(response.freeze(), session))
    }

    /// Why the client has failed, if it knows and closes the connection instead of waiting for the end.
    pub fn into_refusal(self) -> Option<AuthenticationError> {
        self.exchange
            .and_then(|exchange| exchange.server.into_refusal())
    }

    /// The mechanisms that the client may choose.
    fn offered(&self) -> impl Iterator<Item = Exchange<'a>> + use<'a> {
        let verifiers = self.verifiers;
        let kerberos = verifiers
            .and_then(|it| it.kerberos.as_ref())
            .map(|acceptor| Exchange {
                mechanism: Mechanism::Gssapi,
                max_reauth: acceptor.max_reauth,
                server: SaslServer::Gssapi(GssapiSaslServer::default(), acceptor),
            });
        let plain = verifiers.and_then(|it| it.strimzi_plain.as_ref());
        let bearer = verifiers.and_then(|it| it.strimzi_bearer.as_ref());
        let others = self
            .listener
            .mechanisms
            .iter()
            .map(move |(mechanism, max_reauth)| Exchange {
                mechanism: Mechanism::Other(*mechanism),
                max_reauth: *max_reauth,
                server: match mechanism {
                    SaslMechanism::Plain => {
                        plain.map_or(SaslServer::Plain, SaslServer::StrimziPlain)
                    }
                    SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => {
                        SaslServer::Scram(Box::new(ScramSaslServer::new(*mechanism)))
                    }
                    SaslMechanism::OAuthBearer => bearer.map_or(
                        SaslServer::OAuthBearer(OAuthBearerSaslServer::default()),
                        SaslServer::StrimziBearer,
                    ),
                },
            });
        let previous = self.previous.as_ref().map(|session| session.mechanism);
        let all = kerberos.into_iter().chain(others);
        all.filter(move |it| previous.is_none_or(|previous| previous == it.mechanism))
    }

    /// Handle a frame before the client has chosen a mechanism.
    fn handshake(&mut self, frame: &Bytes) -> Outcome {
        let not_kafka = || unanswered(AuthenticationError::NotKafka);
        let prefix = RequestPrefix::read(frame).ok_or_else(not_kafka)?;
        match ApiKey::try_from(prefix.api_key) {
            Ok(ApiKey::ApiVersions) => return Ok(Step::ApiVersions),
            Ok(ApiKey::SaslHandshake) => {}
            Ok(api) => return Err(unanswered(AuthenticationError::NotAuthenticated(api))),
            Err(()) => return Err(not_kafka()),
        }
        let request: SaslHandshakeRequest =
            decode(prefix, HANDSHAKE_MAX, frame).map_err(unanswered)?;
        let enabled = Vec::from_iter(self.offered().map(|it| it.mechanism));
        let names = enabled
            .iter()
            .map(|it| StrBytes::from_static_str(it.name()));
        let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
        self.exchange = self
            .offered()
            .find(|it| it.mechanism.name() == &*request.mechanism);
        if self.exchange.is_none() {
            let code = ResponseError::UnsupportedSaslMechanism.code();
            return Err(Failure {
                response: encode(prefix, &response.with_error_code(code)),
                cause: not_enabled(&request.mechanism, &enabled),
            });
        }
        self.has_headers = prefix.api_version > 0;
        encode(prefix, &response)
            .map(Step::Continue)
            .ok_or_else(not_kafka)
    }

    /// Handle a frame that must be a SaslAuthenticate request.
    async fn authenticate(
        &mut self,
        exchange: Exchange<'a>,
        frame: &Bytes,
        image: &MetadataImage,
        now: Timestamp,
    ) -> Outcome {
        let not_kafka = || unanswered(AuthenticationError::NotKafka);
        let prefix = RequestPrefix::read(frame).ok_or_else(not_kafka)?;
        if prefix.api_key != ApiKey::SaslAuthenticate as i16 {
            let failure = illegal_state(prefix);
            // Some clients go on although they were refused.
            let cause = exchange
                .server
                .into_refusal()
                .map_or(failure.cause, Into::into);
            return Err(Failure { cause, ..failure });
        }
        let request: SaslAuthenticateRequest =
            decode(prefix, AUTHENTICATE_MAX, frame).map_err(unanswered)?;
        let response = SaslAuthenticateResponse::default();
        let mechanism = exchange.mechanism;
        match self
            .evaluate(exchange, &request.auth_bytes, image, now)
            .await
        {
            Ok((token, session)) => {
                let lifetime = session.as_ref().and_then(|session| session.lifetime);
                let lifetime = lifetime.map_or(0, |time| {
                    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
                });
                let response = response
                    .with_auth_bytes(token.into())
                    .with_session_lifetime_ms(if prefix.api_version > 0 { lifetime } else { 0 });
                Ok(step(
                    encode(prefix, &response).ok_or_else(not_kafka)?,
                    session,
                ))
            }
            Err(cause) => {
                let message =
                    StrBytes::from_string(cause.for_client(mechanism, self.previous.is_some()));
                let response = response
                    .with_error_code(ResponseError::SaslAuthenticationFailed.code())
                    .with_error_message(Some(message));
                Err(Failure {
                    response: encode(prefix, &response),
                    cause,
                })
            }
        }
    }

    /// Pass a token to the mechanism. Returns its answer, and the session when the exchange is complete.
    async fn evaluate(
        &mut self,
        mut exchange: Exchange<'a>,
        token: &[u8],
        image: &MetadataImage,
        now: Timestamp,
    ) -> Result<(Vec<u8>, Option<Session<Mechanism>>), LoginError> {
        let Evaluated { token, client } = match &mut exchange.server {
            SaslServer::Plain => plain::evaluate(&self.listener.plain_users, token)?,
            SaslServer::Scram(server) => server.evaluate(image, token, now)?,
            SaslServer::OAuthBearer(server) => {
                let groups = self.verifiers.and_then(|it| it.groups.as_ref());
                let config = self.listener.oauthbearer.as_ref();
                let evaluated = server.evaluate(config, self.keys, groups, token, now)?;
                // Without verifiers, the caller cannot wait.
                if self.verifiers.is_some() && Box::pin(server.deserves_second_try(self.keys)).await
                {
                    server.evaluate(config, self.keys, groups, token, now)?
                } else {
                    evaluated
                }
            }
            SaslServer::Gssapi(server, acceptor) => {
                if server.awaits_ticket() {
                    acceptor.refresh_keys().await;
                }
                server.evaluate(acceptor, token, now)?
            }
            // These futures are large, and most connections never need them.
            SaslServer::StrimziPlain(validator) => {
                last(Box::pin(over_plain(validator, token, now)).await?)
            }
            SaslServer::StrimziBearer(validator) => {
                last(Box::pin(validator.bearer(token, now)).await?)
            }
        };
        let Some(Authenticated {
            principal,
            lifetime,
            credential,
        }) = client
        else {
            self.exchange = Some(exchange);
            return Ok((token, None));
        };
        if let Some(authorizer) = self.authorizer.filter(|_| exchange.server.takes_tokens()) {
            authorizer.note_token_of(&principal);
        }
        self.admit(&principal)?;
        let session = Session {
            principal,
            mechanism: exchange.mechanism,
            lifetime: lifetime.into_iter().chain(exchange.max_reauth).min(),
            credential,
        };
        Ok((token, Some(session)))
    }

    /// Fails if a client that has proved who it is may still not use this connection.
    fn admit(&self, principal: &Principal) -> Result<(), LoginError> {
        if let Some(previous) = self
            .previous
            .as_ref()
            .filter(|it| it.principal != *principal)
        {
            let (from, to) = (
                error::shown(previous.principal.name()),
                error::shown(principal.name()),
            );
            return Err(AuthenticationError::PrincipalChanged { from, to }.into());
        }
        if let Some(authorizer) = self.authorizer {
            authorizer.with_groups_in_force(principal)?;
        }
        Ok(())
    }
}

async fn over_plain(
    validator: &StrimziValidator,
    token: &[u8],
    now: Timestamp,
) -> Result<Authenticated, LoginError> {
    let token = String::from_utf8_lossy(token);
    let message = plain::Message::parse(&token)?;
    message.check_authorization_id()?;
    Ok(Authenticated {
        principal: validator.plain(message.user, message.password, now).await?,
        lifetime: None,
        credential: None,
    })
}

/// The end of an exchange that has only one token.
fn last(client: Authenticated) -> Evaluated {
    Evaluated {
        token: Vec::new(),
        client: Some(client),
    }
}

fn step(response: Bytes, session: Option<Session<Mechanism>>) -> Step<Mechanism> {
    match session {
        None => Step::Continue(response),
        Some(session) => Step::Complete(response, session),
    }
}

/// A failure of which the client is not told.
pub fn unanswered(cause: impl Into<LoginError>) -> Failure<LoginError> {
    Failure {
        response: None,
        cause: cause.into(),
    }
}

fn not_enabled(requested: &str, enabled: &[Mechanism]) -> LoginError {
    let requested = error::shown(requested);
    let others = enabled.iter().map(|mechanism| match mechanism {
        Mechanism::Other(other) => Some(*other),
        Mechanism::Gssapi => None,
    });
    match others.collect() {
        Some(enabled) => AuthenticationError::Mechanism { requested, enabled }.into(),
        None => LoginError::Mechanism {
            requested,
            enabled: Vec::from_iter(enabled.iter().map(|it| it.name())).join(", "),
        },
    }
}

/// The failure for another request than SaslAuthenticate between handshake and authentication.
fn illegal_state(prefix: RequestPrefix) -> Failure<LoginError> {
    let code = ResponseError::IllegalSaslState.code();
    let Ok(api) = ApiKey::try_from(prefix.api_key) else {
        return unanswered(AuthenticationError::NotKafka);
    };
    let response = match api {
        ApiKey::ApiVersions => {
            let response = ApiVersionsResponse::default().with_error_code(code);
            // An unknown version is answered in the format of version 0.
            let oldest = RequestPrefix {
                api_version: 0,
                ..prefix
            };
            encode(prefix, &response).or_else(|| encode(oldest, &response))
        }
        ApiKey::SaslHandshake => encode(
            prefix,
            &SaslHandshakeResponse::default().with_error_code(code),
        ),
        _ => None,
    };
    let cause = LoginError::Unfinished(api);
    Failure { response, cause }
}

fn decode<R: Request>(
    prefix: RequestPrefix,
    newest: i16,
    frame: &Bytes,
) -> Result<R, AuthenticationError> {
    if !(0..=newest).contains(&prefix.api_version) {
        return Err(AuthenticationError::Version {
            api: R::KEY,
            version: prefix.api_version,
        });
    }
    let mut body = frame.clone();
    wire::decode_request_header(&mut body)?;
    Ok(wire::decode_request(&mut body, prefix.api_version)?)
}

/// The response to the request with that prefix; `None` if it cannot be encoded in the version of the request.
fn encode<R: Encodable + HeaderVersion + 'static>(
    prefix: RequestPrefix,
    response: &R,
) -> Option<Bytes> {
    wire::encode_response(
        prefix.api_key,
        prefix.api_version,
        prefix.correlation_id,
        response,
    )
    .ok()
}
