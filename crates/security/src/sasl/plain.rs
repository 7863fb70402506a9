//! The mechanism PLAIN (RFC 4616, `PlainSaslServer`): `[authorization id] NUL user NUL password` in one token.

use std::collections::BTreeMap;

use ottla_config::{Password, SaslMechanism};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::error::shown;
use super::{Authenticated, AuthenticationError, Evaluated};

/// What a client sends.
#[derive(Clone, Copy)]
pub(super) struct Message<'a> {
    authorization_id: &'a str,
    pub(super) user: &'a str,
    pub(super) password: &'a str,
}

impl<'a> Message<'a> {
    pub(super) fn parse(token: &'a str) -> Result<Self, AuthenticationError> {
        // As in Kafka, more than four parts count as four.
        let parts: Vec<_> = token.splitn(4, '\0').collect();
        let [authorization_id, user, password] = parts[..] else {
            return Err(AuthenticationError::PlainTokens(parts.len()));
        };
        if user.is_empty() {
            return Err(AuthenticationError::NoUsername);
        }
        if password.is_empty() {
            return Err(AuthenticationError::NoPassword(shown(user)));
        }
        Ok(Self {
            authorization_id,
            user,
            password,
        })
    }

    /// Fails if the client wants to act as another user.
    pub(super) fn check_authorization_id(self) -> Result<(), AuthenticationError> {
        if !self.authorization_id.is_empty() && self.authorization_id != self.user {
            return Err(AuthenticationError::AuthorizationId(shown(self.user)));
        }
        Ok(())
    }
}

/// Authenticate the client that sent `token` as one of `users`.
pub(super) fn evaluate(
    users: &BTreeMap<String, Password>,
    token: &[u8],
) -> Result<Evaluated, AuthenticationError> {
    let token = String::from_utf8_lossy(token);
    let message = Message::parse(&token)?;
    let Message { user, password, .. } = message;
    let known = users.get(user);
    // An unknown user is compared with the empty password, so that it takes as long as a wrong password.
    let expected = known.map_or("", Password::reveal);
    let is_equal = Sha256::digest(expected).ct_eq(&Sha256::digest(password));
    let (user_shown, mechanism) = (|| shown(user), SaslMechanism::Plain);
    if known.is_none() {
        return Err(AuthenticationError::UnknownUser {
            user: user_shown(),
            mechanism,
        });
    }
    if !bool::from(is_equal) {
        return Err(AuthenticationError::WrongPassword {
            user: user_shown(),
            mechanism,
        });
    }
    message.check_authorization_id()?;
    Ok(Evaluated {
        token: Vec::new(),
        client: Some(Authenticated::user(user)),
    })
}
