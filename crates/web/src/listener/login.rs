//! The login of the HTTP listener: one user with a password, sent by Basic authentication (RFC 7617).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hyper::header::HeaderValue;
use ottla_config::{BrokerConfig, Password};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// The user if only a password is set.
const DEFAULT_USER: &str = "ottla";

/// The digest of `user:password`. Digests have one length, so comparing them does not reveal that of the password.
#[derive(Clone)]
pub(crate) struct Login([u8; 32]);

impl Login {
    /// The login that `config` asks for, if any.
    pub(super) fn from_config(config: &BrokerConfig) -> Option<Self> {
        Some(Self::with(
            config,
            config.ottla.ottla_http_password.as_ref()?,
        ))
    }

    /// The user of `config` with this password.
    pub(crate) fn with(config: &BrokerConfig, password: &Password) -> Self {
        let user = config
            .ottla
            .ottla_http_username
            .as_deref()
            .unwrap_or(DEFAULT_USER);
        Self(Sha256::digest(format!("{user}:{}", password.reveal())).into())
    }

    /// Whether the value of an `Authorization` header has this user and password.
    pub(crate) fn accepts(&self, authorization: &HeaderValue) -> bool {
        let parts = authorization
            .to_str()
            .ok()
            .and_then(|text| text.split_once(' '));
        let basic = parts.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"));
        let given = basic.and_then(|(_, encoded)| STANDARD.decode(encoded.trim()).ok());
        given.is_some_and(|given| Sha256::digest(given)[..].ct_eq(&self.0).into())
    }
}
