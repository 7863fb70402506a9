//! Why a token is refused. No message contains a part of the token.

/// The reason why a bearer token is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// It is not a JWT.
    #[error(
        "it is not a signed JWT: the identity provider must issue JWTs, and the client must send the access token itself"
    )]
    Malformed,
    /// It is not signed.
    #[error(
        "it is not signed (alg: none): the client must get its token from the identity provider"
    )]
    Unsigned,
    /// It is signed, where only unsecured tokens are accepted.
    #[error(
        "it is not an unsecured one (alg: none), and the listener takes only these: to take signed ones, set \
         sasl.oauthbearer.jwks.endpoint.url and remove sasl.server.callback.handler.class"
    )]
    Signed,
    /// The signature algorithm is not supported.
    #[error(
        "its signature algorithm is not supported: let the identity provider sign with RS256, ES256 or PS256"
    )]
    Algorithm,
    /// It has header fields that must be understood.
    #[error("its header demands an extension (crit) that is not supported")]
    Critical,
    /// There is no such signing key.
    #[error(
        "its signing key is not among those of sasl.oauthbearer.jwks.endpoint.url: if the key has been retired or \
         is from another identity provider, the client needs another token, and if it is very new, a retry succeeds"
    )]
    UnknownKey,
    /// The signature is wrong.
    #[error(
        "its signature is wrong: it was changed, another identity provider has signed it, or the provider has replaced the \
         key with that id, and the broker has not got the new one yet"
    )]
    Signature,
    /// It has expired.
    #[error(
        "it expired {0} s ago: the client must get a new one; if it just did, a clock is wrong (see \
         sasl.oauthbearer.clock.skew.seconds)"
    )]
    Expired(i64),
    /// It is not valid yet.
    #[error(
        "it is not valid for another {0} s: a clock is wrong (see sasl.oauthbearer.clock.skew.seconds)"
    )]
    NotYetValid(i64),
    /// Its times contradict each other.
    #[error("it expires before it was issued or becomes valid")]
    Times,
    /// A claim is missing or empty.
    #[error("it has no claim {0}: change what the identity provider puts into it")]
    Missing(String),
    /// A claim has a wrong type.
    #[error("its field {0} does not have the right type")]
    Type(String),
    /// Another issuer.
    #[error("its issuer (iss) is not that of sasl.oauthbearer.expected.issuer")]
    Issuer,
    /// Another audience.
    #[error("its audience (aud) has none of sasl.oauthbearer.expected.audience")]
    Audience,
    /// A required scope is missing.
    #[error("it lacks a scope of unsecuredValidatorRequiredScope")]
    Scope(Vec<String>),
}

impl TokenError {
    /// What the client is told, in JSON (RFC 7628, section 3.2.2).
    pub(in crate::sasl) fn for_client(&self) -> String {
        match self {
            Self::Scope(required) => {
                let required = required.join(", ");
                format!("{{\"status\":\"insufficient_scope\", \"scope\":\"[{required}]\"}}")
            }
            _ => "{\"status\":\"invalid_token\"}".to_owned(),
        }
    }
}
