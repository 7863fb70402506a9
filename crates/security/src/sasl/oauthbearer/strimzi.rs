//! Checks tokens as Strimzi's library does: by their signature, or by asking the identity provider. They come with
//! OAUTHBEARER, or as the password of PLAIN.

use std::sync::Arc;

use ottla_config::SaslMechanism;
use ottla_config::sasl::external_logins::GroupsClaimConfig;
use ottla_config::sasl::strimzi::{IntrospectionConfig, StrimziConfig, TokenEndpoint, Validation};
use ottla_protocol::ids::Timestamp;
use serde_json::Value;
use tokio::time::Instant;

use super::client_initial_response::ClientInitialResponse;
use super::groups_claim::GroupsClaim;
use super::jwt::Jwt;
use super::{RefreshingJwks, TokenError};
use crate::http_get::Proxies;
use crate::sasl::{Authenticated, AuthenticationError, LoginError};
use crate::{Principal, http_get};
use claims::ClaimRules;
pub use error::StrimziError;
use provider::Provider;

mod claim_filter;
mod claims;
mod comparison;
mod error;
mod provider;
mod retries;

/// A password of PLAIN that begins like this is a token, and not a secret.
const TOKEN_PREFIX: &str = "$accessToken:";

#[derive(Debug)]
pub(in crate::sasl) struct StrimziValidator {
    check: Check,
    rules: ClaimRules,
    groups: Option<GroupsClaim>,
    provider: Provider,
    token_endpoint: Option<TokenEndpoint>,
}

#[derive(Debug)]
enum Check {
    Signature {
        keys: Arc<RefreshingJwks>,
        ignores_key_use: bool,
    },
    Introspection(Box<IntrospectionConfig>),
}

/// Whom a valid token names.
struct Owner {
    user: String,
    expires: Timestamp,
    /// Where the groups are: in the token or its introspection, and in the userinfo.
    claims: Vec<Value>,
}

impl StrimziValidator {
    pub(in crate::sasl) fn open(
        listener: &str,
        config: &StrimziConfig,
        groups_claim: Option<&GroupsClaimConfig>,
        proxies: &Proxies,
    ) -> Result<Self, String> {
        let provider = Provider::open(&config.provider, proxies)?;
        let check = match &config.validation {
            Validation::Signature(signature) => {
                let keys =
                    RefreshingJwks::for_strimzi(listener, signature, &config.provider, proxies);
                Check::Signature {
                    keys: Arc::new(
                        keys.map_err(|error| format!("oauth.jwks.endpoint.uri: {error}"))?,
                    ),
                    ignores_key_use: signature.ignores_key_use,
                }
            }
            Validation::Introspection(introspection) => {
                Check::Introspection(Box::new(introspection.clone()))
            }
        };
        let groups =
            groups_claim.map(|claim| GroupsClaim::new(claim, config.groups_delimiter.as_deref()));
        Ok(Self {
            check,
            rules: ClaimRules::new(config)?,
            groups: groups.transpose()?,
            provider,
            token_endpoint: config.token_endpoint.clone(),
        })
    }

    pub(in crate::sasl) fn signing_keys(&self) -> Option<&Arc<RefreshingJwks>> {
        match &self.check {
            Check::Signature { keys, .. } => Some(keys),
            Check::Introspection(_) => None,
        }
    }

    /// Why the last request to the identity provider has failed.
    pub(in crate::sasl) fn provider_failure(&self) -> Option<String> {
        self.provider.failure()
    }

    /// The client that has sent this first message of OAUTHBEARER.
    pub(in crate::sasl) async fn bearer(
        &self,
        message: &[u8],
        now: Timestamp,
    ) -> Result<Authenticated, LoginError> {
        let malformed = AuthenticationError::Malformed(SaslMechanism::OAuthBearer);
        let message = ClientInitialResponse::parse(message).ok_or(malformed)?;
        let owner = self
            .owner(message.token, now, self.provider.deadline())
            .await?;
        if !message.authorization_id.is_empty() && message.authorization_id != owner.user {
            return Err(StrimziError::OtherUser.into());
        }
        Ok(Authenticated {
            principal: self.principal(&owner.user, &owner.claims)?,
            ..Authenticated::until(&owner.user, owner.expires, now)
        })
    }

    /// The client with this user name and password of PLAIN. As with Strimzi, its session outlasts the token, because
    /// such a client may have no way to get another one.
    pub(in crate::sasl) async fn plain(
        &self,
        user: &str,
        password: &str,
        now: Timestamp,
    ) -> Result<Principal, StrimziError> {
        let deadline = self.provider.deadline();
        match (password.strip_prefix(TOKEN_PREFIX), &self.token_endpoint) {
            // The provider would take what follows a colon for a part of the secret.
            (None, Some(_)) if user.contains(':') => Err(StrimziError::WrongSecret),
            (None, Some(endpoint)) => {
                let token = self
                    .provider
                    .token(endpoint, (user, password), deadline)
                    .await?;
                let owner = self.owner(token.reveal(), now, deadline).await?;
                self.principal(
                    if endpoint.names_principal {
                        &owner.user
                    } else {
                        user
                    },
                    &owner.claims,
                )
            }
            (token, _) => {
                let owner = self.owner(token.unwrap_or(password), now, deadline).await?;
                if owner.user != user {
                    return Err(StrimziError::OtherUser);
                }
                self.principal(user, &owner.claims)
            }
        }
    }

    fn principal(&self, user: &str, claims: &[Value]) -> Result<Principal, StrimziError> {
        match &self.groups {
            Some(groups) => Ok(groups.member(Principal::user(user), claims)?),
            None => Ok(Principal::user(user)),
        }
    }

    async fn owner(
        &self,
        token: &str,
        now: Timestamp,
        deadline: Instant,
    ) -> Result<Owner, StrimziError> {
        match &self.check {
            Check::Signature {
                keys,
                ignores_key_use,
            } => {
                let mut claims = signed_claims(keys, *ignores_key_use, token);
                if claims == Err(StrimziError::UnknownKey) {
                    keys.wait_for_refresh().await;
                    claims = signed_claims(keys, *ignores_key_use, token);
                }
                let claims = claims?;
                Ok(Owner {
                    expires: self.rules.check(&claims, now)?,
                    user: self.rules.user(&claims).ok_or(StrimziError::NoUser)?,
                    claims: vec![claims],
                })
            }
            Check::Introspection(config) => self.introspect(config, token, now, deadline).await,
        }
    }

    async fn introspect(
        &self,
        config: &IntrospectionConfig,
        token: &str,
        now: Timestamp,
        deadline: Instant,
    ) -> Result<Owner, StrimziError> {
        let endpoint = ("oauth.introspection.endpoint.uri", &config.url);
        let form = http_get::form(&[(&config.parameter, token)]);
        let claims = self.provider.post(endpoint, form, deadline).await?;
        if claims["active"] != true {
            return Err(StrimziError::Inactive);
        }
        let expires = self.rules.check(&claims, now)?;
        let mut user = self.rules.user(&claims);
        let is_named = self.rules.named_user(&claims).is_some();
        let mut claims = vec![claims];
        let needs_info = !is_named || self.groups.is_some();
        if let Some(url) = config.user_info.as_ref().filter(|_| needs_info) {
            let endpoint = ("oauth.userinfo.endpoint.uri", url);
            match self.provider.get(endpoint, token, deadline).await {
                // Providers have no userinfo for a service account, or for a token without the scope openid.
                Err(StrimziError::Refused { .. }) if is_named => {}
                info => {
                    let info = info?;
                    user = self.rules.user(&info).filter(|_| !is_named).or(user);
                    claims.push(info);
                }
            }
        }
        Ok(Owner {
            user: user.ok_or(StrimziError::NoUser)?,
            expires,
            claims,
        })
    }
}

fn signed_claims(
    keys: &RefreshingJwks,
    ignores_key_use: bool,
    token: &str,
) -> Result<Value, StrimziError> {
    let token = Jwt::parse(token)?;
    if token.header.get("crit").is_some() {
        return Err(TokenError::Critical.into());
    }
    if keys.have_expired() {
        return Err(StrimziError::KeysExpired);
    }
    match keys.current().verify_as_strimzi(&token, ignores_key_use) {
        Ok(()) => Ok(token.claims.into_value()),
        Err(TokenError::UnknownKey) => {
            keys.refresh_soon();
            Err(StrimziError::UnknownKey)
        }
        Err(TokenError::Signature) => {
            keys.refresh_soon();
            Err(TokenError::Signature.into())
        }
        Err(error) => Err(error.into()),
    }
}

/// Reads a text as a filter and as a path, and applies them to the claims. For fuzzers.
#[cfg(any(test, feature = "testing"))]
pub fn apply_to_claims(text: &str, claims: &Value) -> bool {
    let config = GroupsClaimConfig {
        name: text.to_owned(),
        required_except_of: None,
    };
    if let Ok(groups) = GroupsClaim::new(&config, None) {
        let member = groups.member(Principal::anonymous(), std::slice::from_ref(claims));
        drop(member.map(|it| it.denied_aliases().count()));
    }
    claim_filter::ClaimFilter::parse(text).is_ok_and(|filter| filter.admits(claims))
}
