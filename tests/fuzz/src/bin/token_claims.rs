//! Strimzi's filters and the claim with the groups: an expression in the first line, and the claims of a token behind it.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_fuzz::add_to_corpus;
use ottla_security::sasl::oauthbearer::strimzi::apply_to_claims;

fn fill_corpus() {
    let claims = br#"{"a": {"b": ["x", 1]}, "c": "x,y", "_claim_names": {"d": "e"}}"#;
    for text in [
        "'x' in @.a.b && !(@.['c'] != \"x\" || @.a.b[1] nin [1.5, null, true]) || !@.d",
        "$.a['b']",
        "c",
    ] {
        add_to_corpus("token_claims", &[text.as_bytes(), b"\n", claims]);
    }
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (expression, claims) = text.split_once('\n').unwrap_or((&text, "{}"));
    let claims = serde_json::from_str(claims).unwrap_or_default();
    if apply_to_claims(expression, &claims) {
        assert!(!apply_to_claims(&format!("!({expression})"), &claims));
    }
}
