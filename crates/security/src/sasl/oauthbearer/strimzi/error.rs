//! Why Strimzi's rules refuse a login. No message contains a part of the token, or a secret.

use crate::sasl::oauthbearer::TokenError;
use crate::sasl::oauthbearer::groups_claim::GroupsError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StrimziError {
    #[error("the token is refused, because {0}")]
    Token(#[from] TokenError),
    #[error(transparent)]
    Groups(#[from] GroupsError),
    #[error(
        "the token's signing key is not among those of oauth.jwks.endpoint.uri that are marked for signatures: it may be retired, very new, or from another identity provider"
    )]
    UnknownKey,
    #[error("the signing keys could not be fetched for longer than oauth.jwks.expiry.seconds")]
    KeysExpired,
    #[error("the token expired {0} s ago")]
    Expired(i64),
    #[error("the token is not valid for another {0} s: a clock is wrong")]
    NotYetValid(i64),
    #[error("the token's claim {claim} does not meet {option}")]
    Claim {
        claim: &'static str,
        option: &'static str,
    },
    #[error("the token does not pass oauth.custom.claim.check")]
    Filter,
    #[error(
        "the token names no user: it has neither the claims of oauth.username.claim and its fallback, nor without those a claim sub"
    )]
    NoUser,
    #[error("the identity provider says that the token is not active")]
    Inactive,
    #[error("the user name or authorization id is not the name in the token")]
    OtherUser,
    #[error("the identity provider does not accept the client's id and secret")]
    WrongSecret,
    /// The provider works, but does not accept what the client has sent.
    #[error("{option} refuses the client: {reason}")]
    Refused {
        option: &'static str,
        reason: String,
    },
    #[error("{option} fails: {reason}")]
    Provider {
        option: &'static str,
        reason: String,
    },
}
