//! Why authentication fails: what the log says, with a remedy, and what the client is told.

use ottla_config::SaslMechanism;
use ottla_protocol::api::DecodeError;
use ottla_protocol::messages::ApiKey;

use super::oauthbearer::TokenError;

/// Longest part of a client's text in a message.
const SHOWN_CHARS: usize = 64;

/// Why authentication failed. The messages are for the log; [`AuthenticationError::for_client`] is what clients see.
#[derive(Debug, thiserror::Error)]
pub enum AuthenticationError {
    /// The bytes are no Kafka request.
    #[error(
        "not authenticated: the first bytes are no Kafka request; clients older than 0.10 are not supported"
    )]
    NotKafka,
    /// The client sent a request that needs authentication.
    #[error(
        "{0:?} request before authentication: set security.protocol and sasl.mechanism in the client"
    )]
    NotAuthenticated(ApiKey),
    /// The broker does not support this version of the API.
    #[error("version {version} of API key {api} is not supported before authentication")]
    Version {
        /// API key.
        api: i16,
        /// The requested version.
        version: i16,
    },
    /// The request does not match its version's schema.
    #[error("undecodable request before authentication: {0}")]
    Undecodable(#[from] DecodeError),
    /// A request or token before authentication is too large.
    #[error(
        "{length} bytes before authentication, where {max} are allowed (sasl.server.max.receive.size)"
    )]
    TooLarge {
        /// The value of the length field.
        length: i32,
        /// The limit.
        max: usize,
    },
    /// The client did not authenticate in time.
    #[error("not authenticated within ottla.handshake.timeout.ms")]
    Timeout,
    /// The listener does not accept the mechanism.
    #[error("SASL mechanism {requested:?} is not enabled, only {}: set the client's sasl.mechanism, or sasl.enabled.mechanisms", names(.enabled))]
    Mechanism {
        /// What the client asked for.
        requested: String,
        /// What it can use.
        enabled: Vec<SaslMechanism>,
    },
    /// The token does not have the format of the mechanism.
    #[error("authentication failed: invalid {0} message")]
    Malformed(SaslMechanism),
    /// The token of PLAIN does not have three parts.
    #[error("authentication failed: the PLAIN message has {0} parts instead of 3")]
    PlainTokens(usize),
    /// PLAIN without a user name.
    #[error("authentication failed: the client sent no user name; set its username")]
    NoUsername,
    /// PLAIN without a password.
    #[error("authentication failed for user {0:?}: the client sent no password")]
    NoPassword(String),
    /// The user does not exist.
    #[error("authentication failed for user {user:?}: there is no such user for {mechanism}; {}", remedy(.mechanism))]
    UnknownUser {
        /// The user name.
        user: String,
        /// The mechanism.
        mechanism: SaslMechanism,
    },
    /// The password is wrong.
    #[error("authentication failed for user {user:?}: wrong password for {mechanism}")]
    WrongPassword {
        /// The user name.
        user: String,
        /// The mechanism.
        mechanism: SaslMechanism,
    },
    /// The client wants to act as another user.
    #[error(
        "authentication failed for user {0:?}: the authorization id must be empty or the user name"
    )]
    AuthorizationId(String),
    /// The client authenticates with a delegation token that is not valid.
    #[error("authentication failed: delegation token {0:?} does not exist or has expired")]
    DelegationToken(String),
    /// The token of OAUTHBEARER is not accepted.
    #[error("authentication failed: the client's OAUTHBEARER token is refused, because {0}")]
    Token(#[from] TokenError),
    /// The client wants to act as another user than its token names.
    #[error(
        "authentication failed for user {:?}: the authorization id must be empty or the name in the token",
        shown(.principal)
    )]
    TokenAuthorizationId {
        /// The authorization id.
        requested: String,
        /// The user that the token names.
        principal: String,
    },
    /// Re-authentication as another user.
    #[error("re-authentication of user {from:?} as {to:?}; a connection keeps its user")]
    PrincipalChanged {
        /// The user of the connection.
        from: String,
        /// The new user.
        to: String,
    },
}

impl AuthenticationError {
    /// The message of the SaslAuthenticate response: that of Apache Kafka, which does not say whether the user exists.
    pub fn for_client(&self, mechanism: SaslMechanism, is_again: bool) -> String {
        self.message(mechanism.name(), is_again)
    }

    pub(super) fn message(&self, mechanism: &str, is_again: bool) -> String {
        let text = match self {
            Self::PlainTokens(count) => {
                return format!("Invalid SASL/PLAIN response: expected 3 tokens, got {count}");
            }
            Self::PrincipalChanged { from, to } => {
                return format!(
                    "Cannot change principals during re-authentication from User.{from}: User.{to}"
                );
            }
            Self::Token(refused) => return refused.for_client(),
            Self::TokenAuthorizationId {
                requested,
                principal,
            } => {
                return format!(
                    "Authentication failed: Client requested an authorization id ({requested}) that is different from \
                     the token's principal name ({principal})"
                );
            }
            Self::NoUsername => "Authentication failed: username not specified",
            Self::NoPassword(_) => "Authentication failed: password not specified",
            Self::UnknownUser {
                mechanism: SaslMechanism::Plain,
                ..
            }
            | Self::WrongPassword {
                mechanism: SaslMechanism::Plain,
                ..
            } => "Authentication failed: Invalid username or password",
            Self::AuthorizationId(_) => {
                "Authentication failed: Client requested an authorization id that is different from username"
            }
            _ => return invalid_credentials(mechanism, is_again),
        };
        text.to_owned()
    }
}

/// What Apache Kafka tells a client if it has nothing more exact.
pub(super) fn invalid_credentials(mechanism: &str, is_again: bool) -> String {
    let during = if is_again {
        "re-authentication"
    } else {
        "authentication"
    };
    format!(
        "Authentication failed during {during} due to invalid credentials with SASL mechanism {mechanism}"
    )
}

/// The beginning of a text that a client sent, for a message.
pub(super) fn shown(text: &str) -> String {
    text.chars().take(SHOWN_CHARS).collect()
}

fn names(mechanisms: &[SaslMechanism]) -> String {
    let names: Vec<_> = mechanisms
        .iter()
        .map(|mechanism| mechanism.name())
        .collect();
    names.join(", ")
}

fn remedy(mechanism: &SaslMechanism) -> &'static str {
    match mechanism {
        SaslMechanism::Plain => "add it to plain.sasl.jaas.config as user_NAME=\"PASSWORD\"",
        _ => "add it with kafka-configs --alter --entity-type users",
    }
}
