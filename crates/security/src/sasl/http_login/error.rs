//! Why an HTTP request is not authenticated.

use crate::authorizer::GroupsNotInForce;
use crate::sasl::LoginError;
use crate::sasl::gssapi::KerberosError;
use crate::sasl::oauthbearer::strimzi::StrimziError;

/// The messages are for the log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HttpLoginError {
    #[error("the header Authorization is malformed, or its scheme is not enabled")]
    Header,
    #[error("Negotiate is off, because the keytab has no key for HTTP")]
    NegotiateOff,
    #[error("the user or the password is wrong")]
    Password,
    #[error("the token's signing key is unknown")]
    UnknownKey,
    #[error("the signing keys cannot be fetched")]
    KeysUnavailable,
    #[error(transparent)]
    Login(#[from] LoginError),
}

/// What the client is told.
#[derive(Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The client needs other credentials.
    Unauthorized(String),
    /// Its credentials may be right, but the node cannot check or accept them now.
    Unavailable(String),
}

impl HttpLoginError {
    /// Only a client that has proved who it is learns the details.
    pub fn refusal(&self) -> Refusal {
        let unauthorized = |text: &str| Refusal::Unauthorized(text.to_owned());
        let unavailable = |text: &str| Refusal::Unavailable(text.to_owned());
        match self {
            Self::KeysUnavailable
            | Self::Login(LoginError::Strimzi(
                StrimziError::Provider { .. } | StrimziError::KeysExpired,
            )) => unavailable(
                "The login cannot be checked, because the identity provider is unavailable. Try again later",
            ),
            Self::Login(LoginError::Kerberos(KerberosError::TooManyClients(_))) => {
                unavailable("The Kerberos replay cache is full. Try again later")
            }
            Self::Login(error @ LoginError::GroupsNotInForce(_)) => unavailable(&error.to_string()),
            Self::Login(
                LoginError::Groups(error) | LoginError::Strimzi(StrimziError::Groups(error)),
            ) => unauthorized(&format!("The token is refused: {error}")),
            Self::NegotiateOff | Self::Login(LoginError::Kerberos(_)) => {
                unauthorized("Authentication with Kerberos failed. The broker's log has the cause")
            }
            Self::UnknownKey => unauthorized(
                "The token's signing key is unknown. If the key is new, try again in some seconds",
            ),
            _ => unauthorized("The user, the password or the token is wrong"),
        }
    }
}

impl From<StrimziError> for HttpLoginError {
    fn from(error: StrimziError) -> Self {
        Self::Login(error.into())
    }
}

impl From<KerberosError> for HttpLoginError {
    fn from(error: KerberosError) -> Self {
        Self::Login(error.into())
    }
}

impl From<GroupsNotInForce> for HttpLoginError {
    fn from(error: GroupsNotInForce) -> Self {
        Self::Login(error.into())
    }
}
