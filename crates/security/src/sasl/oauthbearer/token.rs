//! What a client gets when it asks for a token.

use std::fmt;
use std::time::Duration;

use ottla_config::Password;

/// A new token.
#[derive(Debug)]
pub(super) struct Token {
    pub(super) value: Password,
    pub(super) lifetime: Duration,
}

/// Why there is no token. The text has no secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NoToken {
    /// The provider does not answer as it should, which may pass.
    Unavailable(String),
    /// The settings have to change, here or at the provider.
    Refused(String),
}

impl fmt::Display for NoToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Unavailable(reason) | Self::Refused(reason)) = self;
        f.write_str(reason)
    }
}
