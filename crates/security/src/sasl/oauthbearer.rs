//! The mechanism OAUTHBEARER (RFC 7628, `OAuthBearerSaslServer`): the client sends a token of its identity provider.
//!
//! ```text
//! client  n,,^Aauth=Bearer TOKEN^A^A
//! server  (empty)                         or  {"status":"invalid_token"}
//! client                                      ^A
//! server                                      the error
//! ```
//!
//! `jwt_validator.rs` checks signed tokens with the keys that `refreshing_jwks.rs` fetches. `unsecured_jws.rs` is for
//! unsigned tokens, and `strimzi.rs` has the rules of Strimzi's library.
//! `token_source.rs` is the other side: it gets the tokens with which Ottla itself logs in.

use ottla_config::{OAuthBearerConfig, SaslMechanism};
use ottla_protocol::ids::Timestamp;

use super::{Authenticated, AuthenticationError, Evaluated, LoginError};
use client_initial_response::ClientInitialResponse;
use groups_claim::GroupsClaim;
use jwt::Jwt;
pub use refreshing_jwks::{JwksError, RefreshingJwks};
pub use signing_keys::SigningKeys;
pub use token_error::TokenError;

mod authorization;
pub mod client_credentials;
mod client_initial_response;
pub(crate) mod groups_claim;
mod jwk_set;
mod jwt;
mod jwt_validator;
pub mod msk_iam;
mod refreshing_jwks;
mod signing_keys;
pub mod strimzi;
#[cfg(test)]
pub(crate) mod testing;
mod token;
mod token_error;
pub mod token_source;
mod unsecured_jws;

/// The server's side of one exchange.
#[derive(Debug, Default)]
pub struct OAuthBearerSaslServer {
    /// Why the token was refused. The client knows it, and has to answer before the exchange can end.
    refused: Option<TokenError>,
}

impl OAuthBearerSaslServer {
    /// `keys` are the signing keys of the listener, if it needs any.
    pub(super) fn evaluate(
        &mut self,
        config: Option<&OAuthBearerConfig>,
        keys: Option<&RefreshingJwks>,
        groups: Option<&GroupsClaim>,
        response: &[u8],
        now: Timestamp,
    ) -> Result<Evaluated, LoginError> {
        if let Some(refused) = self.refused.take() {
            return Err(AuthenticationError::Token(refused).into());
        }
        let response = ClientInitialResponse::parse(response)
            .ok_or(AuthenticationError::Malformed(SaslMechanism::OAuthBearer))?;
        let validated = match (config, keys) {
            (Some(OAuthBearerConfig::Signed(config)), Some(keys)) => {
                let validated =
                    jwt_validator::validate(config, &keys.current(), response.token, now);
                // A provider may give a new key the id of the old one.
                if let Err(TokenError::UnknownKey | TokenError::Signature) = validated {
                    keys.refresh_soon();
                }
                validated
            }
            (Some(OAuthBearerConfig::Unsecured(config)), _) => {
                unsecured_jws::validate(config, response.token, now)
            }
            _ => Err(TokenError::UnknownKey),
        };
        let token = match validated {
            Ok(token) => token,
            Err(error) => {
                let answer = error.for_client().into_bytes();
                self.refused = Some(error);
                return Ok(Evaluated {
                    token: answer,
                    client: None,
                });
            }
        };
        let requested = response.authorization_id;
        if !requested.is_empty() && requested != token.principal {
            return Err(AuthenticationError::TokenAuthorizationId {
                requested,
                principal: token.principal,
            }
            .into());
        }
        let mut client = Authenticated::until(&token.principal, token.expires, now);
        if let Some(groups) = groups {
            let claims = Jwt::parse(response.token)
                .map_err(AuthenticationError::Token)?
                .claims;
            client.principal = groups.member(client.principal, &[claims.into_value()])?;
        }
        Ok(Evaluated {
            token: Vec::new(),
            client: Some(client),
        })
    }

    /// Whether the token was refused for its unknown key, and `keys` may have got that since. If so, the refusal is
    /// withdrawn, and the token is to be evaluated again.
    pub(super) async fn deserves_second_try(&mut self, keys: Option<&RefreshingJwks>) -> bool {
        let Some(keys) = keys.filter(|_| self.refused == Some(TokenError::UnknownKey)) else {
            return false;
        };
        keys.wait_for_refresh().await;
        self.refused = None;
        true
    }

    /// Why the client's token was refused, if it did not wait for the end of the exchange.
    pub(super) fn into_refusal(self) -> Option<TokenError> {
        self.refused
    }
}

/// What the broker uses of a valid token.
#[derive(Debug, PartialEq, Eq)]
struct ValidToken {
    principal: String,
    expires: Timestamp,
}

#[cfg(test)]
mod tests;
