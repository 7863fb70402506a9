//! SASL before authentication: frames of arbitrary bytes, and tokens of each mechanism.
#![no_main]

use std::sync::{Arc, LazyLock};

use libfuzzer_sys::fuzz_target;
use ottla_config::BrokerConfig;
use ottla_config::sasl::SaslListener;
use ottla_fuzz::add_to_corpus;
use ottla_metadata::image::MetadataImage;
use ottla_protocol::api::encode_request;
use ottla_protocol::ids::Timestamp;
use ottla_protocol::messages::{ApiVersionsRequest, SaslAuthenticateRequest, SaslHandshakeRequest};
use ottla_security::sasl::scram::{credential, messages};
use ottla_security::sasl::{SaslServerAuthenticator, Step};

const NOW: Timestamp = Timestamp(0);
const MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"];

static LISTENER: LazyLock<Arc<SaslListener>> = LazyLock::new(|| {
    let config = BrokerConfig::with_overrides([
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        (
            "sasl.enabled.mechanisms",
            "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
        ),
        (
            "sasl.jaas.config",
            "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=b;",
        ),
    ]);
    let config = config.expect("a configuration");
    Arc::clone(
        config
            .sasl_listener("SASL_PLAINTEXT")
            .expect("a SASL listener"),
    )
});

fn fill_corpus() {
    let scram: &[&[u8]] = &[
        b"n,a=a,n=a,r=nonce,tokenauth=true",
        b"c=biws,r=nonce,p=AAAA",
    ];
    for (first, tokens) in [(0, &[&b"a\0a\0b"[..]][..]), (2, scram), (4, scram)] {
        add_to_corpus("sasl", &[&[first], &tokens.join(&0xff)]);
        let request = SaslAuthenticateRequest::default().with_auth_bytes(tokens[0].into());
        let frame = encode_request(2, 1, "fuzz", &request).expect("a request");
        add_to_corpus("sasl", &[&[first + 1], &frame[4..]]);
    }
    let frame = encode_request(3, 1, "fuzz", &ApiVersionsRequest::default()).expect("a request");
    add_to_corpus("sasl", &[&[6], &frame[4..]]);
    for text in [
        scram[0],
        scram[1],
        b"SCRAM-SHA-256=[name=a,password=b,salt=AAAA]",
    ] {
        add_to_corpus("sasl", &[text]);
    }
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    if let Ok(text) = std::str::from_utf8(data) {
        let _ = messages::ClientFirst::parse(text);
        let _ = messages::ClientFinal::parse(text);
        // Each iteration is a hash, so only small numbers.
        if !text.contains("iterations") {
            let _ = credential::parse(text);
        }
    }
    let image = MetadataImage::default();
    let Some((first, frames)) = data.split_first() else {
        return;
    };
    let mut authenticator = SaslServerAuthenticator::new(&LISTENER, None, None);
    // The first byte chooses how far the client has come.
    if let Some(mechanism) = MECHANISMS.get(usize::from(first / 2 % 4)) {
        let request =
            SaslHandshakeRequest::default().with_mechanism((*mechanism).to_owned().into());
        let mut frame =
            encode_request(i16::from(first % 2), 1, "fuzz", &request).expect("a request");
        let frame = frame.split_off(4);
        authenticator
            .receive(&frame, &image, NOW)
            .expect("a handshake");
    }
    for frame in frames.split(|byte| *byte == 0xff) {
        match authenticator.receive(&frame.to_vec().into(), &image, NOW) {
            Ok(Step::Complete(..)) => {
                let has_password = frame.windows(4).any(|part| part == b"\0a\0b");
                assert!(has_password, "only with the password");
            }
            Ok(_) => {}
            Err(_) => return,
        }
    }
}
