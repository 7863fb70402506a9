use serde_json::{Value, json};

use super::*;
use crate::sasl::oauthbearer::testing::unsigned;

/// In seconds.
const NOW: i64 = 1_800_000_000;

fn check(header: &Value, claims: &Value) -> Result<ValidToken, TokenError> {
    let config = UnsecuredConfig {
        principal_claim: "sub".to_owned(),
        scope_claim: "scope".to_owned(),
        required_scope: vec!["a".to_owned(), "b".to_owned()],
        clock_skew_ms: 500,
    };
    let token = unsigned(header, claims) + ".";
    validate(&config, &token, Timestamp(NOW * 1000))
}

#[test]
fn claims_are_judged_as_kafka_does() {
    let none = json!({"alg": "none"});
    let good = json!({"sub": "alice", "iat": NOW, "exp": NOW + 60, "scope": ["b", "a", "c"]});
    let valid = check(&none, &good).unwrap();
    assert_eq!(
        (&*valid.principal, valid.expires.0),
        ("alice", (NOW + 60) * 1000)
    );
    assert_eq!(
        check(&json!({"alg": "ES256"}), &good),
        Err(TokenError::Signed)
    );
    let now = f64::from(u32::try_from(NOW).unwrap());
    for (name, value, error) in [
        ("exp", json!(now - 0.4), Some(TokenError::Times)),
        ("exp", json!(now - 0.5), Some(TokenError::Expired(0))),
        (
            "exp",
            json!(null),
            Some(TokenError::Missing("exp".to_owned())),
        ),
        ("iat", json!(null), None),
        ("iat", json!(now + 0.5), None),
        ("iat", json!(now + 0.6), Some(TokenError::NotYetValid(1))),
        (
            "sub",
            json!(""),
            Some(TokenError::Missing("sub".to_owned())),
        ),
        (
            "scope",
            json!("a"),
            Some(TokenError::Scope(vec!["a".to_owned(), "b".to_owned()])),
        ),
    ] {
        let mut claims = good.clone();
        claims[name] = value;
        assert_eq!(check(&none, &claims).err(), error, "{claims}");
    }
}
