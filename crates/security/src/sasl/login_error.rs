//! Why a login with any mechanism fails.

use ottla_protocol::messages::ApiKey;

use super::AuthenticationError;
use super::authenticator::Mechanism;
use super::gssapi::KerberosError;
use super::oauthbearer::groups_claim::GroupsError;
use super::oauthbearer::strimzi::StrimziError;
use crate::authorizer::GroupsNotInForce;

/// The messages are for the log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoginError {
    #[error(transparent)]
    Sasl(#[from] AuthenticationError),
    #[error(
        "SASL mechanism {requested:?} is not enabled, only {enabled}: set the client's sasl.mechanism, or sasl.enabled.mechanisms"
    )]
    Mechanism { requested: String, enabled: String },
    #[error("authentication with Kerberos failed: {0}")]
    Kerberos(#[from] KerberosError),
    #[error("authentication with OAuth failed: {0}")]
    Strimzi(#[from] StrimziError),
    #[error("authentication failed: {0}")]
    Groups(#[from] GroupsError),
    #[error("authentication failed: {0}")]
    GroupsNotInForce(#[from] GroupsNotInForce),
    #[error("{0:?} request after SaslHandshake, but before the login was complete")]
    Unfinished(ApiKey),
}

impl LoginError {
    /// The cause for the list of problems, whose readers may learn neither a user's name nor whether a user exists.
    pub fn public_cause(&self) -> Option<String> {
        match self {
            Self::Sasl(_) | Self::Mechanism { .. } | Self::Unfinished(_) => None,
            Self::Kerberos(KerberosError::NoRule { reason, .. }) => Some(format!(
                "sasl.kerberos.principal.to.local.rules give it no user name: {reason}"
            )),
            Self::Kerberos(error) => Some(error.to_string()),
            Self::Strimzi(error) => Some(error.to_string()),
            Self::Groups(error) => Some(error.to_string()),
            Self::GroupsNotInForce(error) => Some(error.to_string()),
        }
    }

    /// The message of the SaslAuthenticate response.
    pub(super) fn for_client(&self, mechanism: Mechanism, is_again: bool) -> String {
        match self {
            Self::Sasl(error) => error.message(mechanism.name(), is_again),
            // The client has proved who it is.
            Self::Groups(error) | Self::Strimzi(StrimziError::Groups(error)) => {
                format!("Authentication failed: {error}")
            }
            Self::GroupsNotInForce(error) => format!("Authentication failed: {error}"),
            _ => super::error::invalid_credentials(mechanism.name(), is_again),
        }
    }
}
