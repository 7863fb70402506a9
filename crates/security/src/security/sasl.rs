//! SASL authentication of clients, as in Kafka's `SaslServerAuthenticator`.
//!
//! A client may ask for the ApiVersions, then sends SaslHandshake with the mechanism, then the tokens of the mechanism.
//! After version 0 of SaslHandshake they come without a Kafka header, as a size and that many bytes, and after version 1
//! in SaslAuthenticate requests. Re-authentication (KIP-368) begins with SaslHandshake on an authenticated connection.
//!
//! There is no I/O here: the connection passes each frame and sends what comes back.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use ottla_protocol::ResponseError;
use ottla_protocol::api::{self as wire, RequestPrefix};
use ottla_protocol::declared::api_versions::ApiVersionsResponse;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::kafka_protocol::protocol::{Encodable, HeaderVersion, Request, StrBytes};
use ottla_protocol::messages::{
    ApiKey, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};

use crate::config::{SaslListener, SaslMechanism};
use crate::metadata::image::MetadataImage;
use crate::security::Principal;
pub use error::AuthenticationError;
use oauthbearer::{OAuthBearerSaslServer, RefreshingJwks};
use scram::ScramSaslServer;

pub mod client;
mod error;
#[doc(hidden)]
pub mod http_login;
pub mod oauthbearer;
pub mod plain;
pub mod scram;
#[doc(hidden)]
pub mod token_file;

/// Highest version of SaslHandshake.
const HANDSHAKE_MAX: i16 = 1;
/// Highest version of SaslAuthenticate.
const AUTHENTICATE_MAX: i16 = 2;

/// An authenticated client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session {
    /// Who the client is.
    pub principal: Principal,
    /// How it authenticated.
    pub mechanism: SaslMechanism,
    /// When the client must have re-authenticated; `None` for never.
    pub lifetime: Option<Duration>,
}

/// What to do after a frame.
#[derive(Debug)]
pub enum Step {
    /// The frame is an ApiVersions request, to be handled like any other.
    ApiVersions,
    /// Send this and read the next frame.
    Continue(Bytes),
    /// Send this; the client is authenticated.
    Complete(Bytes, Session),
}

/// Authentication failed, and the connection is to be closed.
#[derive(Debug)]
pub struct Failure {
    /// What the client is told, if its request has a response for errors.
    pub response: Option<Bytes>,
    /// The cause, for the log.
    pub cause: AuthenticationError,
}

impl<E: Into<AuthenticationError>> From<E> for Failure {
    fn from(cause: E) -> Self {
        Self {
            response: None,
            cause: cause.into(),
        }
    }
}

/// The exchange of tokens with a client, for one mechanism.
#[derive(Debug)]
enum SaslServer {
    Plain,
    Scram(Box<ScramSaslServer>),
    OAuthBearer(OAuthBearerSaslServer),
}

impl SaslServer {
    /// Why the client has failed, if it was told before the exchange ends.
    fn into_refusal(self) -> Option<AuthenticationError> {
        match self {
            Self::OAuthBearer(server) => server.into_refusal().map(Into::into),
            Self::Plain | Self::Scram(_) => None,
        }
    }
}

/// What a mechanism answers to a token.
pub(super) struct Evaluated {
    /// The token to send back.
    token: Vec<u8>,
    /// The client, once the exchange is complete.
    client: Option<Authenticated>,
}

/// Who a mechanism has authenticated.
#[derive(Debug)]
pub(super) struct Authenticated {
    principal: Principal,
    /// How long the client's credential remains valid; `None` for ever.
    lifetime: Option<Duration>,
}

impl Authenticated {
    /// The owner of a credential that does not expire.
    fn user(name: &str) -> Self {
        Self {
            principal: Principal::user(name),
            lifetime: None,
        }
    }

    /// The owner of a credential that expires at a time, which may have passed where the clocks may differ.
    fn until(name: &str, expires: Timestamp, now: Timestamp) -> Self {
        let left = u64::try_from(expires.0.saturating_sub(now.0));
        Self {
            principal: Principal::user(name),
            lifetime: Some(Duration::from_millis(left.unwrap_or(0))),
        }
    }
}

/// Authenticates one client.
#[derive(Debug)]
pub struct SaslServerAuthenticator<'a> {
    listener: &'a SaslListener,
    /// The signing keys of the listener, if it needs any.
    keys: Option<&'a RefreshingJwks>,
    /// Set for re-authentication, which changes neither the principal nor the mechanism.
    previous: Option<&'a Session>,
    /// The exchange, once the client has chosen a mechanism.
    exchange: Option<(SaslMechanism, SaslServer)>,
    /// Whether tokens come in SaslAuthenticate requests.
    has_headers: bool,
}

impl<'a> SaslServerAuthenticator<'a> {
    /// Authenticate a client of `listener`, or re-authenticate it after `previous`. `keys` are the signing keys of the
    /// listener, if it needs any.
    pub fn new(
        listener: &'a SaslListener,
        keys: Option<&'a RefreshingJwks>,
        previous: Option<&'a Session>,
    ) -> Self {
        Self {
            listener,
            keys,
            previous,
            exchange: None,
            has_headers: false,
        }
    }

    /// Handle a frame, which comes without its length field.
    ///
    /// # Errors
    /// Fails when the client is not who it claims to be, or does not follow the protocol.
    pub fn receive(
        &mut self,
        frame: &Bytes,
        image: &MetadataImage,
        now: Timestamp,
    ) -> Result<Step, Failure> {
        match self.exchange.take() {
            None => self.handshake(frame),
            Some((mechanism, server)) if self.has_headers => {
                self.authenticate(mechanism, server, frame, image, now)
            }
            Some((mechanism, server)) => {
                let (token, session) = self.evaluate(mechanism, server, frame, image, now)?;
                let mut response = BytesMut::with_capacity(4 + token.len());
                response.put_u32(u32::try_from(token.len()).unwrap_or(u32::MAX));
                response.put_slice(&token);
                Ok(step(response.freeze(), session))
            }
        }
    }

    /// Why the client has failed, if it knows and closes the connection instead of waiting for the end.
    pub fn into_refusal(self) -> Option<AuthenticationError> {
        self.exchange.and_then(|(_, server)| server.into_refusal())
    }

    /// Handle a frame before the client has chosen a mechanism.
    fn handshake(&mut self, frame: &Bytes) -> Result<Step, Failure> {
        let prefix = RequestPrefix::read(frame).ok_or(AuthenticationError::NotKafka)?;
        if prefix.api_key == ApiKey::ApiVersions as i16 {
            return Ok(Step::ApiVersions);
        }
        if prefix.api_key != ApiKey::SaslHandshake as i16 {
            return Err(match ApiKey::try_from(prefix.api_key) {
                Ok(api) => AuthenticationError::NotAuthenticated(api).into(),
                Err(()) => AuthenticationError::NotKafka.into(),
            });
        }
        let request: SaslHandshakeRequest = decode(prefix, HANDSHAKE_MAX, frame)?;
        let enabled = self
            .listener
            .mechanisms
            .iter()
            .map(|(mechanism, _)| *mechanism);
        let enabled: Vec<_> = match self.previous {
            None => enabled.collect(),
            Some(previous) => vec![previous.mechanism],
        };
        let names = enabled
            .iter()
            .map(|mechanism| StrBytes::from_static_str(mechanism.name()));
        let response = SaslHandshakeResponse::default().with_mechanisms(names.collect());
        let Some(mechanism) = enabled.iter().find(|one| one.name() == &*request.mechanism) else {
            let code = ResponseError::UnsupportedSaslMechanism.code();
            return Err(Failure {
                response: encode(prefix, &response.with_error_code(code)),
                cause: AuthenticationError::Mechanism {
                    requested: error::shown(&request.mechanism),
                    enabled,
                },
            });
        };
        self.has_headers = prefix.api_version > 0;
        let server = match mechanism {
            SaslMechanism::Plain => SaslServer::Plain,
            SaslMechanism::ScramSha256 | SaslMechanism::ScramSha512 => {
                SaslServer::Scram(Box::new(ScramSaslServer::new(*mechanism)))
            }
            SaslMechanism::OAuthBearer => SaslServer::OAuthBearer(OAuthBearerSaslServer::default()),
        };
        self.exchange = Some((*mechanism, server));
        encode(prefix, &response).map_or(Err(AuthenticationError::NotKafka.into()), |response| {
            Ok(Step::Continue(response))
        })
    }

    /// Handle a frame that must be a SaslAuthenticate request.
    fn authenticate(
        &mut self,
        mechanism: SaslMechanism,
        server: SaslServer,
        frame: &Bytes,
        image: &MetadataImage,
        now: Timestamp,
    ) -> Result<Step, Failure> {
        let prefix = RequestPrefix::read(frame).ok_or(AuthenticationError::NotKafka)?;
        if prefix.api_key != ApiKey::SaslAuthenticate as i16 {
            let failure = illegal_state(prefix);
            // Some clients go on although they were refused.
            let cause = server.into_refusal().unwrap_or(failure.cause);
            return Err(Failure { cause, ..failure });
        }
        let request: SaslAuthenticateRequest = decode(prefix, AUTHENTICATE_MAX, frame)?;
        let response = SaslAuthenticateResponse::default();
        match self.evaluate(mechanism, server, &request.auth_bytes, image, now) {
            Ok((token, session)) => {
                let lifetime = session.as_ref().and_then(|session| session.lifetime);
                let lifetime = lifetime.map_or(0, |time| {
                    i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
                });
                let response = response
                    .with_auth_bytes(token.into())
                    .with_session_lifetime_ms(if prefix.api_version > 0 { lifetime } else { 0 });
                let response = encode(prefix, &response).ok_or(AuthenticationError::NotKafka)?;
                Ok(step(response, session))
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
    fn evaluate(
        &mut self,
        mechanism: SaslMechanism,
        mut server: SaslServer,
        token: &[u8],
        image: &MetadataImage,
        now: Timestamp,
    ) -> Result<(Vec<u8>, Option<Session>), AuthenticationError> {
        let Evaluated { token, client } = match &mut server {
            SaslServer::Plain => plain::evaluate(&self.listener.plain_users, token)?,
            SaslServer::Scram(server) => server.evaluate(image, token, now)?,
            SaslServer::OAuthBearer(server) => {
                let config = self.listener.oauthbearer.as_ref();
                server.evaluate(config, self.keys, token, now)?
            }
        };
        let Some(Authenticated {
            principal,
            lifetime,
        }) = client
        else {
            self.exchange = Some((mechanism, server));
            return Ok((token, None));
        };
        if let Some(previous) = self
            .previous
            .filter(|previous| previous.principal != principal)
        {
            return Err(AuthenticationError::PrincipalChanged {
                from: error::shown(previous.principal.name()),
                to: error::shown(principal.name()),
            });
        }
        let mut mechanisms = self.listener.mechanisms.iter();
        let max_reauth =
            mechanisms.find_map(|(one, max_reauth)| max_reauth.filter(|_| *one == mechanism));
        let lifetime = lifetime.into_iter().chain(max_reauth).min();
        Ok((
            token,
            Some(Session {
                principal,
                mechanism,
                lifetime,
            }),
        ))
    }
}

fn step(response: Bytes, session: Option<Session>) -> Step {
    match session {
        None => Step::Continue(response),
        Some(session) => Step::Complete(response, session),
    }
}

/// The failure for another request than SaslAuthenticate between handshake and authentication.
fn illegal_state(prefix: RequestPrefix) -> Failure {
    let code = ResponseError::IllegalSaslState.code();
    let Ok(api) = ApiKey::try_from(prefix.api_key) else {
        return AuthenticationError::NotKafka.into();
    };
    let response = match api {
        ApiKey::ApiVersions => {
            let response = ApiVersionsResponse {
                error_code: code,
                ..Default::default()
            };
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
    let cause = AuthenticationError::NotAuthenticated(api);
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

#[cfg(test)]
mod tests;
