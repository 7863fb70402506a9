use std::sync::Arc;

use ottla_config::{BrokerConfig, SaslListener};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::api as wire;
use ottla_protocol::kafka_protocol::protocol::{Request, StrBytes};
use ottla_protocol::messages::{
    MetadataRequest, SaslAuthenticateRequest, SaslHandshakeRequest, SaslHandshakeResponse,
};
use proptest::prelude::*;

use super::*;

const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                     user_alice=\"alice-secret\" user_bob=\"bob-secret\";";

fn listener() -> Arc<SaslListener> {
    let config = BrokerConfig::with_overrides([
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("sasl.jaas.config", PLAIN),
        ("connections.max.reauth.ms", "60000"),
    ]);
    let config = config.unwrap();
    Arc::clone(config.sasl_listener("SASL_PLAINTEXT").unwrap())
}

fn frame<R: Request>(version: i16, request: &R) -> Bytes {
    wire::encode_request(version, 7, "test", request)
        .unwrap()
        .split_off(4)
}

fn response<R: Request>(version: i16, frame: &Bytes) -> R::Response {
    let mut frame = frame.slice(4..);
    wire::decode_response::<R>(&mut frame, version).unwrap().1
}

fn shake(version: i16, mechanism: &'static str) -> Bytes {
    let mechanism = StrBytes::from_static_str(mechanism);
    frame(
        version,
        &SaslHandshakeRequest::default().with_mechanism(mechanism),
    )
}

fn token(version: i16, token: &'static str) -> Bytes {
    let token = Bytes::from_static(token.as_bytes());
    frame(
        version,
        &SaslAuthenticateRequest::default().with_auth_bytes(token),
    )
}

fn run(authenticator: &mut SaslServerAuthenticator<'_>, frame: &Bytes) -> Result<Step, Failure> {
    authenticator.receive(frame, &MetadataImage::default(), Timestamp(0))
}

fn names(response: &SaslHandshakeResponse) -> Vec<&str> {
    response.mechanisms.iter().map(|name| &**name).collect()
}

/// Error code and message of the SaslAuthenticate response to `auth_bytes`, after a handshake for PLAIN.
fn refusal(auth_bytes: &'static str, previous: Option<&Session>) -> (i16, String) {
    let listener = listener();
    let mut authenticator = SaslServerAuthenticator::new(&listener, None, previous);
    run(&mut authenticator, &shake(1, "PLAIN")).unwrap();
    let failure = run(&mut authenticator, &token(2, auth_bytes)).unwrap_err();
    assert!(
        !failure.cause.to_string().contains("secret"),
        "{}",
        failure.cause
    );
    let answer = response::<SaslAuthenticateRequest>(2, &failure.response.unwrap());
    (answer.error_code, answer.error_message.unwrap().to_string())
}

#[test]
fn plain_authenticates_with_headers_and_without() {
    let listener = listener();
    let session = |frame: Step| match frame {
        Step::Complete(response, session) => (response, session),
        other => panic!("{other:?}"),
    };
    let mut authenticator = SaslServerAuthenticator::new(&listener, None, None);
    let Ok(Step::Continue(shaken)) = run(&mut authenticator, &shake(1, "PLAIN")) else {
        panic!("the handshake is accepted");
    };
    let shaken = response::<SaslHandshakeRequest>(1, &shaken);
    assert_eq!(names(&shaken), ["PLAIN", "SCRAM-SHA-256"]);
    let (answer, alice) =
        session(run(&mut authenticator, &token(1, "\0alice\0alice-secret")).unwrap());
    assert_eq!(
        response::<SaslAuthenticateRequest>(1, &answer).session_lifetime_ms,
        60_000
    );
    assert_eq!(alice.principal, Principal::user("alice"));

    let mut authenticator = SaslServerAuthenticator::new(&listener, None, Some(&alice));
    run(&mut authenticator, &shake(0, "PLAIN")).unwrap();
    let raw = Bytes::from_static(b"alice\0alice\0alice-secret");
    let (answer, again) = session(run(&mut authenticator, &raw).unwrap());
    assert_eq!((&*answer, again), (&[0, 0, 0, 0][..], alice));
}

#[test]
fn clients_are_told_what_apache_kafka_tells_them() {
    let wrong = "Authentication failed: Invalid username or password";
    let as_other = "Authentication failed: Client requested an authorization id that is different from username";
    for (auth_bytes, message) in [
        ("\0alice\0bob-secret", wrong),
        ("\0carol\0bob-secret", wrong),
        ("\0alice\0", "Authentication failed: password not specified"),
        (
            "\0\0secret",
            "Authentication failed: username not specified",
        ),
        (
            "alice\0secret",
            "Invalid SASL/PLAIN response: expected 3 tokens, got 2",
        ),
        ("bob\0alice\0alice-secret", as_other),
    ] {
        assert_eq!(
            refusal(auth_bytes, None),
            (58, message.to_owned()),
            "{auth_bytes:?}"
        );
    }
    let alice = Session {
        principal: Principal::user("alice"),
        mechanism: SaslMechanism::Plain,
        lifetime: None,
        credential: None,
    };
    let changed = "Cannot change principals during re-authentication from User.alice: User.bob";
    assert_eq!(
        refusal("\0bob\0bob-secret", Some(&alice)),
        (58, changed.to_owned())
    );
}

#[test]
fn other_mechanisms_are_refused_with_the_enabled_ones() {
    let listener = listener();
    let alice = Session {
        principal: Principal::user("alice"),
        mechanism: SaslMechanism::ScramSha256,
        lifetime: None,
        credential: None,
    };
    let all = &["PLAIN", "SCRAM-SHA-256"][..];
    for (previous, mechanism, enabled) in [
        (None, "GSSAPI", all),
        (None, "plain", all),
        (Some(&alice), "PLAIN", &all[1..]),
    ] {
        let mut authenticator = SaslServerAuthenticator::new(&listener, None, previous);
        let failure = run(&mut authenticator, &shake(1, mechanism)).unwrap_err();
        let answer = response::<SaslHandshakeRequest>(1, &failure.response.unwrap());
        assert_eq!((answer.error_code, &*names(&answer)), (33, enabled));
    }
}

#[test]
fn requests_out_of_order_end_the_connection() {
    let listener = listener();
    let mut authenticator = SaslServerAuthenticator::new(&listener, None, None);
    let versions = frame(3, &ottla_protocol::messages::ApiVersionsRequest::default());
    assert!(matches!(
        run(&mut authenticator, &versions),
        Ok(Step::ApiVersions)
    ));
    for early in [
        frame(9, &MetadataRequest::default()),
        token(2, "x"),
        Bytes::from_static(b"\x60\x82"),
    ] {
        let failure = run(&mut authenticator, &early).unwrap_err();
        assert!(failure.response.is_none(), "{}", failure.cause);
    }
    run(&mut authenticator, &shake(1, "PLAIN")).unwrap();
    let failure = run(&mut authenticator, &versions).unwrap_err();
    let answer =
        response::<ottla_protocol::messages::ApiVersionsRequest>(3, &failure.response.unwrap());
    assert_eq!(answer.error_code, 34);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, ..ProptestConfig::default() })]

    #[test]
    fn any_frames_give_a_result(
        frames in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..40), 1..4),
        begin in prop::option::of((0_i16..=1, prop::sample::select(vec!["PLAIN", "SCRAM-SHA-256"]))),
    ) {
        let listener = listener();
        let mut authenticator = SaslServerAuthenticator::new(&listener, None, None);
        if let Some((version, mechanism)) = begin {
            run(&mut authenticator, &shake(version, mechanism)).unwrap();
        }
        for frame in frames {
            let result = run(&mut authenticator, &frame.into());
            prop_assert!(!matches!(result, Ok(Step::Complete(..))));
        }
    }
}
