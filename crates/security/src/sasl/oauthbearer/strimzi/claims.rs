//! Strimzi's checks of the claims in a token, or in the answer to an introspection. No I/O.

use ottla_config::sasl::claim_path::ClaimPath;
use ottla_config::sasl::strimzi::{NameClaim, StrimziConfig, Validation};
use ottla_protocol::ids::Timestamp;
use serde_json::Value;

use super::StrimziError;
use super::claim_filter::ClaimFilter;
use crate::sasl::oauthbearer::TokenError;

/// Strimzi does not look at `nbf`. A provider sets it to its own present, so its clock may be this many seconds ahead.
const CLOCK_SKEW: i64 = 30;

#[derive(Debug)]
pub(super) struct ClaimRules {
    issuer: Option<String>,
    audience: Vec<String>,
    token_type: Option<TokenType>,
    filter: Option<ClaimFilter>,
    /// Where the user's name may be, and what is put before it.
    names: Vec<(ClaimPath, NameClaim)>,
}

#[derive(Debug)]
struct TokenType {
    /// The first of these that a token has counts.
    claims: &'static [&'static str],
    wanted: String,
    option: &'static str,
}

impl ClaimRules {
    pub(super) fn new(config: &StrimziConfig) -> Result<Self, String> {
        let token_type = match &config.validation {
            Validation::Signature(it) => it.checks_type.then(|| TokenType {
                claims: &["typ", "token_type"],
                wanted: "Bearer".to_owned(),
                option: "oauth.check.access.token.type",
            }),
            Validation::Introspection(it) => it.token_type.clone().map(|wanted| TokenType {
                claims: &["token_type"],
                wanted,
                option: "oauth.valid.token.type",
            }),
        };
        let with_path = |name: &NameClaim| {
            let path = if name.is_path {
                ClaimPath::parse(&name.claim)
            } else {
                Some(ClaimPath::from_name(&name.claim))
            };
            let invalid = || format!("{} must name one claim, as in ['a'].['b']", name.option);
            Ok((path.ok_or_else(invalid)?, name.clone()))
        };
        Ok(Self {
            issuer: config.issuer.clone(),
            audience: config.audience.clone(),
            token_type,
            filter: config
                .custom_check
                .as_deref()
                .map(ClaimFilter::parse)
                .transpose()?,
            names: config
                .name_claims
                .iter()
                .map(with_path)
                .collect::<Result<_, String>>()?,
        })
    }

    /// Returns when the token expires.
    pub(super) fn check(&self, claims: &Value, now: Timestamp) -> Result<Timestamp, StrimziError> {
        let expires = seconds(&claims["exp"]).ok_or(TokenError::Missing("exp".to_owned()))?;
        let expires = Timestamp(expires.saturating_mul(1000));
        if now > expires {
            return Err(StrimziError::Expired(
                now.0.saturating_sub(expires.0) / 1000,
            ));
        }
        let wait = seconds(&claims["nbf"]).map(|start| start.saturating_sub(now.0 / 1000));
        if let Some(wait) = wait.filter(|wait| *wait > CLOCK_SKEW) {
            return Err(StrimziError::NotYetValid(wait));
        }
        let unmet = |claim, option| Err(StrimziError::Claim { claim, option });
        if self
            .issuer
            .as_ref()
            .is_some_and(|issuer| claims["iss"] != *issuer)
        {
            return unmet("iss", "oauth.valid.issuer.uri");
        }
        if let Some(kind) = &self.token_type {
            let found = kind.claims.iter().find_map(|name| claims.get(name));
            if found.is_none_or(|found| *found != kind.wanted) {
                return unmet(kind.claims[0], kind.option);
            }
        }
        let is_named = |own: &String| has_audience(&claims["aud"], own);
        if !self.audience.is_empty() && !self.audience.iter().any(is_named) {
            return unmet(
                "aud",
                "oauth.check.audience or sasl.oauthbearer.expected.audience",
            );
        }
        if self
            .filter
            .as_ref()
            .is_some_and(|filter| !filter.admits(claims))
        {
            return Err(StrimziError::Filter);
        }
        Ok(expires)
    }

    /// The name by the options. `None` if there are no such options, or the claims have none of theirs.
    pub(super) fn named_user(&self, claims: &Value) -> Option<String> {
        self.names.iter().find_map(|(path, claim)| {
            let name = text(path.find(claims)?)?;
            let name = if claim.is_path { name.trim() } else { &name };
            (!name.is_empty()).then(|| format!("{}{name}", claim.prefix))
        })
    }

    /// The name by the options, or without any the subject.
    pub(super) fn user(&self, claims: &Value) -> Option<String> {
        if self.names.is_empty() {
            return text(&claims["sub"]).filter(|name| !name.is_empty());
        }
        self.named_user(claims)
    }
}

/// Strimzi would make the user "null" of a null, which all such tokens would share.
fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// A time, which some providers send as a text.
fn seconds(value: &Value) -> Option<i64> {
    let number = value
        .as_f64()
        .or_else(|| value.as_str()?.trim().parse().ok());
    number.map(|seconds| seconds as i64)
}

fn has_audience(claim: &Value, own: &str) -> bool {
    match claim {
        Value::String(names) => names.split(' ').any(|name| name == own),
        Value::Array(items) => items
            .iter()
            .any(|item| text(item).is_some_and(|name| name == own)),
        _ => false,
    }
}
