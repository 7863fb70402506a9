//! Validates signed tokens (`BrokerJwtValidator`), with the rules of the library that Kafka uses for it, jose4j.
//!
//! `jsonwebtoken` is not used, because it reads the clock itself, and here the time is an argument.

use std::collections::HashSet;

use ottla_config::JwtConfig;
use ottla_protocol::ids::Timestamp;

use super::jwk_set::JwkSet;
use super::jwt::{Fields, Jwt};
use super::{TokenError, ValidToken};

/// Check signature and claims of `token`.
pub(super) fn validate(
    config: &JwtConfig,
    keys: &JwkSet,
    token: &str,
    now: Timestamp,
) -> Result<ValidToken, TokenError> {
    let token = Jwt::parse(token)?;
    if token.header.get("crit").is_some() {
        return Err(TokenError::Critical);
    }
    keys.verify(&token)?;
    check_claims(config, &token.claims, now)
}

fn check_claims(
    config: &JwtConfig,
    claims: &Fields,
    now: Timestamp,
) -> Result<ValidToken, TokenError> {
    let missing = |name: &str| TokenError::Missing(name.to_owned());
    let expires = seconds(claims, "exp")?.ok_or(missing("exp"))?;
    let issued = seconds(claims, "iat")?.ok_or(missing("iat"))?;
    let not_before = seconds(claims, "nbf")?;
    let (now, skew) = (now.0.div_euclid(1000), config.clock_skew);
    if now - skew >= expires {
        return Err(TokenError::Expired(now.saturating_sub(expires)));
    }
    if expires < issued || not_before.is_some_and(|not_before| expires < not_before) {
        return Err(TokenError::Times);
    }
    if let Some(not_before) = not_before.filter(|not_before| now + skew < *not_before) {
        return Err(TokenError::NotYetValid(not_before.saturating_sub(now)));
    }
    if issued < 0 {
        return Err(TokenError::Times);
    }
    let issuer = claims.text("iss")?;
    if let Some(expected) = &config.expected_issuer
        && issuer != Some(expected)
    {
        return Err(issuer.map_or_else(|| missing("iss"), |_| TokenError::Issuer));
    }
    let audience = claims.texts("aud")?;
    let expected = &config.expected_audience;
    let is_expected = |one: &&str| expected.iter().any(|known| known == one);
    if !expected.is_empty() && !audience.iter().any(is_expected) {
        return Err(audience
            .first()
            .map_or_else(|| missing("aud"), |_| TokenError::Audience));
    }
    claims.text("sub")?;
    claims.text("jti")?;
    check_scope(claims, &config.scope_claim)?;
    let principal = claims.text(&config.sub_claim)?.unwrap_or_default().trim();
    if principal.is_empty() {
        return Err(missing(&config.sub_claim));
    }
    Ok(ValidToken {
        principal: principal.to_owned(),
        expires: Timestamp(expires.saturating_mul(1000)),
    })
}

/// The scope has no effect, but Kafka refuses a malformed one.
fn check_scope(claims: &Fields, name: &str) -> Result<(), TokenError> {
    if !claims
        .get(name)
        .is_some_and(|scope| scope.is_string() || scope.is_array())
    {
        return Ok(());
    }
    let mut known = HashSet::new();
    let scopes = claims.texts(name)?;
    match (scopes.iter().map(|scope| scope.trim()))
        .all(|scope| !scope.is_empty() && known.insert(scope))
    {
        true => Ok(()),
        false => Err(TokenError::Type(name.to_owned())),
    }
}

/// A time in whole seconds.
fn seconds(claims: &Fields, name: &str) -> Result<Option<i64>, TokenError> {
    let number = claims.number(name)?;
    Ok(number.map(|seconds| seconds as i64))
}

#[cfg(test)]
mod tests;
