//! SASL authentication of clients, as in Kafka's `SaslServerAuthenticator`.
//!
//! A client may ask for the ApiVersions, then sends SaslHandshake with the mechanism, then the tokens of the mechanism.
//! After version 0 of SaslHandshake they come without a Kafka header, as a size and that many bytes, and after version 1
//! in SaslAuthenticate requests. Re-authentication (KIP-368) begins with SaslHandshake on an authenticated connection.
//!
//! The connection passes each frame to the `Authenticator` of `authenticator.rs`, and sends what comes back.

use std::time::Duration;

use bytes::Bytes;
use ottla_config::SaslMechanism;
use ottla_protocol::ids::Timestamp;

use crate::Principal;
pub use error::AuthenticationError;
use login_error::LoginError;
pub use revocable::Revocable;
pub use server_authenticator::SaslServerAuthenticator;

pub mod authenticator;
pub mod client;
mod error;
pub mod gssapi;
pub mod http_login;
pub mod login_error;
pub mod oauthbearer;
mod plain;
mod revocable;
pub mod scram;
mod server_authenticator;
pub mod token_file;
mod verifiers;

/// An authenticated client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Session<M = SaslMechanism> {
    /// Who the client is.
    pub principal: Principal,
    /// How it authenticated.
    pub mechanism: M,
    /// When the client must have re-authenticated; `None` for never.
    pub lifetime: Option<Duration>,
    /// The session ends when this is revoked.
    pub credential: Option<Revocable>,
}

/// What to do after a frame.
#[derive(Debug)]
pub enum Step<M = SaslMechanism> {
    /// The frame is an ApiVersions request, to be handled like any other.
    ApiVersions,
    /// Send this and read the next frame.
    Continue(Bytes),
    /// Send this; the client is authenticated.
    Complete(Bytes, Session<M>),
}

/// Authentication failed, and the connection is to be closed.
#[derive(Debug)]
pub struct Failure<E = AuthenticationError> {
    /// What the client is told, if its request has a response for errors.
    pub response: Option<Bytes>,
    /// The cause, for the log.
    pub cause: E,
}

impl<E: Into<AuthenticationError>> From<E> for Failure {
    fn from(cause: E) -> Self {
        Self {
            response: None,
            cause: cause.into(),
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
    credential: Option<Revocable>,
}

impl Authenticated {
    /// The owner of a credential that does not expire.
    fn user(name: &str) -> Self {
        Self {
            principal: Principal::user(name),
            lifetime: None,
            credential: None,
        }
    }

    /// The owner of a credential that expires at a time, which may have passed where the clocks may differ.
    fn until(name: &str, expires: Timestamp, now: Timestamp) -> Self {
        let left = u64::try_from(expires.0.saturating_sub(now.0));
        Self {
            principal: Principal::user(name),
            lifetime: Some(Duration::from_millis(left.unwrap_or(0))),
            credential: None,
        }
    }
}

#[cfg(test)]
mod tests;
