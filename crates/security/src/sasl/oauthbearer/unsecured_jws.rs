//! Validates tokens without a signature (`OAuthBearerUnsecuredValidatorCallbackHandler`). They prove nothing, and serve
//! to try out OAUTHBEARER without an identity provider.

use ottla_config::UnsecuredConfig;
use ottla_protocol::ids::Timestamp;

use super::jwt::Jwt;
use super::{TokenError, ValidToken};

/// Check the claims of `token`.
pub(super) fn validate(
    config: &UnsecuredConfig,
    token: &str,
    now: Timestamp,
) -> Result<ValidToken, TokenError> {
    let Jwt {
        header,
        claims,
        signature,
        ..
    } = Jwt::parse(token)?;
    if header.text("alg")? != Some("none") || !signature.is_empty() {
        return Err(TokenError::Signed);
    }
    let missing = |name: &str| TokenError::Missing(name.to_owned());
    let ms = |name| Ok(claims.number(name)?.map(|seconds| seconds * 1000.0));
    let expires: f64 = ms("exp")?.ok_or(missing("exp"))?;
    let issued: Option<f64> = ms("iat")?;
    let (time, skew) = (now.0 as f64, f64::from(config.clock_skew_ms));
    if let Some(issued) = issued.filter(|issued| *issued > time + skew) {
        return Err(TokenError::NotYetValid(
            ((issued - time) / 1000.0).ceil() as i64
        ));
    }
    if time - skew >= expires {
        return Err(TokenError::Expired(((time - expires) / 1000.0) as i64));
    }
    if issued.is_some_and(|issued| expires <= issued) {
        return Err(TokenError::Times);
    }
    let scopes = claims.texts(&config.scope_claim)?;
    let has = |required: &String| scopes.iter().any(|scope| scope.trim() == required);
    if !config.required_scope.iter().all(has) {
        return Err(TokenError::Scope(config.required_scope.clone()));
    }
    let principal = claims.text(&config.principal_claim)?.unwrap_or_default();
    if principal.trim().is_empty() {
        return Err(missing(&config.principal_claim));
    }
    Ok(ValidToken {
        principal: principal.to_owned(),
        expires: Timestamp(expires.round() as i64),
    })
}

#[cfg(test)]
mod tests;
