//! What a client has logged in with, if the cluster can take that back while the connection is open.

use ottla_metadata::image::{DelegationTokensImage, ScramImage};
use ottla_protocol::ids::Timestamp;
use ottla_protocol::schema::Secret;

/// A credential in the metadata, as it was at the login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Revocable {
    /// The password of a SCRAM user.
    Password {
        /// The user's name.
        user: String,
        /// `ScramMechanism.type`.
        mechanism: i8,
        /// Changes with the password.
        stored_key: Secret,
    },
    /// A delegation token.
    Token {
        /// The token's id.
        id: String,
        /// When the session ends by itself.
        expires: Timestamp,
    },
}

impl Revocable {
    /// Whether it has been removed or replaced. A token also counts as revoked if it now expires before its session does.
    pub fn is_revoked(&self, users: &ScramImage, tokens: &DelegationTokensImage) -> bool {
        match self {
            Self::Password {
                user,
                mechanism,
                stored_key,
            } => users
                .get(*mechanism, user)
                .is_none_or(|now| now.stored_key != *stored_key),
            Self::Token { id, expires } => tokens
                .get(id)
                .is_none_or(|now| now.record().expiration_timestamp < expires.0),
        }
    }
}
