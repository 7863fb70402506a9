//! The client's messages of OAUTHBEARER, with signed and with unsecured tokens. The input is a whole message. If it has
//! two lines, they are also the header and the claims of a token, which is encoded and signed here. A token that is
//! accepted has a subject and has not expired.
#![no_main]

use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use libfuzzer_sys::fuzz_target;
use ottla_config::BrokerConfig;
use ottla_fuzz::add_to_corpus;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::api::encode_request;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::messages::SaslHandshakeRequest;
use ottla_security::sasl::oauthbearer::SigningKeys;
use ottla_security::sasl::{SaslServerAuthenticator, Step};
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use serde_json::{Value, json};

const NOW: Timestamp = Timestamp(1_800_000_000_000);
/// The default of `sasl.oauthbearer.clock.skew.seconds`.
const CLOCK_SKEW: f64 = 30.0;

struct Site {
    config: BrokerConfig,
    keys: SigningKeys,
    signer: KeyPair,
}

/// A listener for signed tokens, and one for unsecured ones.
static SITE: LazyLock<Site> = LazyLock::new(|| {
    let file = std::env::temp_dir().join(format!("ottla-fuzz-jwks-{}.json", std::process::id()));
    let signer = KeyPair::generate_for(&PKCS_ED25519).expect("a key");
    let key = json!({"kty": "OKP", "crv": "Ed25519", "x": BASE64.encode(signer.public_key_raw())});
    std::fs::write(&file, json!({"keys": [key]}).to_string()).expect("a file");
    let url = format!("file://{}", file.display());
    let config = BrokerConfig::with_overrides([
        ("listeners", "SIGNED://127.0.0.1:1,UNSECURED://127.0.0.1:2"),
        ("inter.broker.listener.name", "SIGNED"),
        (
            "listener.security.protocol.map",
            "SIGNED:SASL_PLAINTEXT,UNSECURED:SASL_PLAINTEXT",
        ),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &url),
("sasl.oauthbearer.allow.unverified.issuer", "true"),
("sasl.oauthbearer.allow.unverified.audience", "true"),
        (
            "listener.name.unsecured.oauthbearer.sasl.server.callback.handler.class",
            "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
        ),
    ]);
    let config = config.expect("a configuration");
    let keys = SigningKeys::open(&config).expect("keys");
    std::fs::remove_file(&file).expect("the file");
    Site {
        config,
        keys,
        signer,
    }
});

fn message(token: &str) -> Vec<u8> {
    format!("n,,\x01auth=Bearer {token}\x01\x01").into_bytes()
}

fn fill_corpus() {
    let [header, claims] =
        [r#"{"alg":"none"}"#, r#"{"sub":"a","exp":1900000000}"#].map(|it| BASE64.encode(it));
    let message = format!("n,a=a,\x01auth=Bearer {header}.{claims}.\x01key=value\x01\x01");
    add_to_corpus("oauthbearer", &[message.as_bytes()]);
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    assert!(!is_accepted("SIGNED", data), "the fuzzer cannot sign");
    is_accepted("UNSECURED", data);
    let Some(end) = data.iter().position(|byte| *byte == b'\n') else {
        return;
    };
    let claims = &data[end + 1..];
    let token = |header: &[u8]| format!("{}.{}", BASE64.encode(header), BASE64.encode(claims));
    let forged = format!("{}.{}", token(&data[..end]), BASE64.encode([1; 64]));
    assert!(!is_accepted("SIGNED", &message(&forged)));
    let signed = token(br#"{"alg":"EdDSA"}"#);
    let signature = SITE.signer.sign(signed.as_bytes()).expect("a signature");
    for (listener, token) in [
        ("SIGNED", format!("{signed}.{}", BASE64.encode(signature))),
        ("UNSECURED", token(br#"{"alg":"none"}"#) + "."),
    ] {
        if is_accepted(listener, &message(&token)) {
            let claims: Value = serde_json::from_slice(claims).expect("JSON");
            let expires = claims["exp"].as_f64().expect("an end");
            assert!(expires + CLOCK_SKEW >= (NOW.0 / 1000) as f64);
            assert!(
                claims["sub"]
                    .as_str()
                    .is_some_and(|it| !it.trim().is_empty())
            );
        }
    }
}

fn is_accepted(name: &str, message: &[u8]) -> bool {
    let image = MetadataImage::default();
    let listener = SITE.config.sasl_listener(name).expect("a SASL listener");
    let keys = SITE.keys.for_listener(name).map(|keys| &**keys);
    let mut authenticator = SaslServerAuthenticator::new(listener, keys, None);
    // After version 0 a message comes without a Kafka header.
    let request = SaslHandshakeRequest::default().with_mechanism("OAUTHBEARER".to_owned().into());
    let frame = encode_request(0, 1, "fuzz", &request)
        .expect("a request")
        .split_off(4);
    authenticator
        .receive(&frame, &image, NOW)
        .expect("a handshake");
    // A refused token has a second message.
    for message in [message, b"\x01"] {
        match authenticator.receive(&message.to_vec().into(), &image, NOW) {
            Ok(Step::Complete(..)) => return true,
            Ok(_) => {}
            Err(_) => break,
        }
    }
    false
}
