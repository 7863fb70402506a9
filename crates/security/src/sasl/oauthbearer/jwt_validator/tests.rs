use std::sync::LazyLock;
use std::time::Duration;

use ottla_config::{JwksConfig, JwksUrl, StoreConfig};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::sasl::oauthbearer::testing::{Signer, jwk_set, unsigned};

/// In seconds.
const NOW: i64 = 1_800_000_000;

static SIGNER: LazyLock<Signer> = LazyLock::new(|| Signer::new("ES256", "a"));

fn config() -> JwtConfig {
    JwtConfig {
        jwks: JwksConfig {
            url: JwksUrl::File("/unused".into()),
            refresh: Duration::ZERO,
            retry_backoff: Duration::ZERO,
            retry_backoff_max: Duration::ZERO,
            truststore: StoreConfig {
                kind: String::new(),
                location: None,
                password: None,
                certificates: None,
            },
        },
        expected_audience: Vec::new(),
        expected_issuer: None,
        clock_skew: 30,
        scope_claim: "scope".to_owned(),
        sub_claim: "sub".to_owned(),
    }
}

fn keys(signers: &[&Signer]) -> JwkSet {
    JwkSet::parse(jwk_set(signers).as_bytes()).unwrap()
}

fn claims() -> Value {
    json!({"sub": "alice", "iat": NOW - 60, "exp": NOW + 60})
}

fn check(config: &JwtConfig, claims: &Value) -> Result<ValidToken, TokenError> {
    let now = Timestamp(NOW * 1000 + 999);
    validate(config, &keys(&[&SIGNER]), &SIGNER.sign(claims), now)
}

/// The claims of [`claims`], with others in their place; null removes one.
fn with(changes: &Value) -> Value {
    let mut claims = claims();
    for (name, value) in changes.as_object().unwrap() {
        claims[name] = value.clone();
    }
    claims
}

#[test]
fn every_algorithm_is_verified() {
    let names = [
        "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512", "EdDSA",
    ];
    let signers = names.map(|name| Signer::new(name, name));
    let keys = keys(&signers.each_ref());
    let now = Timestamp(NOW * 1000);
    for signer in &signers {
        let token = signer.sign(&claims());
        let valid = validate(&config(), &keys, &token, now).unwrap();
        assert_eq!(valid.principal, "alice");
        assert_eq!(valid.expires, Timestamp((NOW + 60) * 1000));
        let forged = SIGNER.sign(&with(&json!({"sub": "admin"})));
        let (forged, _) = forged.rsplit_once('.').unwrap();
        let (_, signature) = token.rsplit_once('.').unwrap();
        let forged = validate(&config(), &keys, &format!("{forged}.{signature}"), now);
        assert!(forged.is_err());
    }
}

#[test]
fn a_token_must_be_signed_by_a_known_key() {
    let (old, new) = (Signer::new("ES256", "old"), Signer::new("ES256", "new"));
    let imposter = Signer::new("ES256", "old");
    let known = keys(&[&old, &SIGNER]);
    let check = |token: &str| validate(&config(), &known, token, Timestamp(NOW * 1000)).err();
    let header = |algorithm: &str| json!({"alg": algorithm, "kid": "old"});
    assert_eq!(check(&old.sign(&claims())), None);
    // Without a name every key may be meant.
    assert_eq!(
        check(&SIGNER.sign_as(&json!({"alg": "ES256"}), &claims())),
        None
    );
    assert_eq!(check(&new.sign(&claims())), Some(TokenError::UnknownKey));
    assert_eq!(
        check(&imposter.sign(&claims())),
        Some(TokenError::Signature)
    );
    let none = unsigned(&header("none"), &claims()) + ".";
    assert_eq!(check(&none), Some(TokenError::Unsigned));
    for (algorithm, error) in [
        ("None", TokenError::Algorithm),
        ("HS256", TokenError::Algorithm),
        ("RS256", TokenError::UnknownKey),
        ("ES384", TokenError::UnknownKey),
    ] {
        let token = old.sign_as(&header(algorithm), &claims());
        assert_eq!(check(&token), Some(error), "{algorithm}");
    }
    let critical = json!({"alg": "ES256", "kid": "old", "crit": ["exp"]});
    assert_eq!(
        check(&old.sign_as(&critical, &claims())),
        Some(TokenError::Critical)
    );
    for malformed in [
        "",
        "a",
        "a.b",
        "a.b.c",
        "..",
        "e30.e30",
        "e30.e30.e30.e30",
        "W10.e30.e30",
    ] {
        assert_eq!(check(malformed), Some(TokenError::Malformed), "{malformed}");
    }
}

#[test]
fn claims_are_judged_as_kafka_does() {
    let missing = |name: &str| Some(TokenError::Missing(name.to_owned()));
    let wrong = |name: &str| Some(TokenError::Type(name.to_owned()));
    for (changes, error) in [
        (json!({}), None),
        (json!({"exp": NOW - 29}), None),
        (json!({"exp": NOW - 30}), Some(TokenError::Expired(30))),
        (json!({"exp": null}), missing("exp")),
        (json!({"exp": "tomorrow"}), wrong("exp")),
        (json!({"iat": null}), missing("iat")),
        (json!({"iat": NOW + 61}), Some(TokenError::Times)),
        (json!({"iat": NOW + 59}), None),
        (json!({"nbf": NOW + 30}), None),
        (json!({"nbf": NOW + 31}), Some(TokenError::NotYetValid(31))),
        (json!({"sub": null}), missing("sub")),
        (json!({"sub": " "}), missing("sub")),
        (json!({"sub": 7}), wrong("sub")),
        (json!({"jti": 7}), wrong("jti")),
        (json!({"scope": "a b"}), None),
        (json!({"scope": ["a", "b"]}), None),
        (json!({"scope": 7}), None),
        (json!({"scope": ""}), wrong("scope")),
        (json!({"scope": ["a", "a"]}), wrong("scope")),
        (json!({"aud": "kafka"}), None),
    ] {
        assert_eq!(check(&config(), &with(&changes)).err(), error, "{changes}");
    }
}

#[test]
fn issuer_audience_and_names_of_claims_are_configured() {
    let config = JwtConfig {
        expected_audience: vec!["kafka".to_owned(), "test".to_owned()],
        expected_issuer: Some("https://id.example".to_owned()),
        sub_claim: "client_id".to_owned(),
        scope_claim: "scp".to_owned(),
        ..config()
    };
    let good = json!({"iss": "https://id.example", "aud": ["other", "test"], "client_id": " app "});
    assert_eq!(check(&config, &with(&good)).unwrap().principal, "app");
    for (name, value, error) in [
        ("iss", json!("https://id.example/"), TokenError::Issuer),
        ("iss", json!(null), TokenError::Missing("iss".to_owned())),
        ("aud", json!("other"), TokenError::Audience),
        ("aud", json!(null), TokenError::Missing("aud".to_owned())),
        ("scp", json!(" "), TokenError::Type("scp".to_owned())),
    ] {
        let mut changes = good.clone();
        changes[name] = value;
        assert_eq!(check(&config, &with(&changes)), Err(error), "{changes}");
    }
}

/// Values that claims have, and others.
fn value() -> impl Strategy<Value = Value> {
    prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<f64>().prop_map(Value::from),
        (NOW - 100..NOW + 100).prop_map(Value::from),
        "[a-c ]{0,3}".prop_map(Value::from),
        prop::collection::vec("[a-c ]{0,2}", 0..3).prop_map(Value::from),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn an_accepted_token_is_valid_now_and_names_a_user(
        changes in prop::collection::btree_map("exp|iat|nbf|sub|aud|iss|scope|jti", value(), 0..4),
    ) {
        let claims = with(&json!(changes));
        if let Ok(token) = check(&config(), &claims) {
            prop_assert!(token.expires > Timestamp((NOW - 30) * 1000));
            prop_assert!(!token.principal.is_empty());
            prop_assert_eq!(Some(&*token.principal), claims["sub"].as_str().map(str::trim));
        }
    }
}
