use std::sync::Arc;

use bytes::Bytes;
use ottla_config::{BrokerConfig, SaslListener};
use ottla_metadata::image::MetadataImage;
use ottla_protocol::api as wire;
use ottla_protocol::kafka_protocol::protocol::{Request, StrBytes};
use ottla_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use serde_json::json;

use super::testing::{Signer, jwk_set};
use super::*;
use crate::Principal;
use crate::sasl::{Failure, SaslServerAuthenticator, Session, Step};

/// In seconds.
const NOW: i64 = 1_800_000_000;

/// A listener with OAUTHBEARER, the signing keys that it reads from a file, and their owner.
struct Site {
    signer: Signer,
    listener: Arc<SaslListener>,
    keys: SigningKeys,
}

impl Site {
    fn new(settings: &[(&str, &str)]) -> Self {
        let signer = Signer::new("ES256", "a");
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("jwks.json");
        std::fs::write(&file, jwk_set(&[&signer])).unwrap();
        let url = format!("file://{}", file.display());
        let listener = [
            ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            ("sasl.oauthbearer.jwks.endpoint.url", &*url),
            ("sasl.oauthbearer.allow.unverified.issuer", "true"),
            ("sasl.oauthbearer.allow.unverified.audience", "true"),
        ];
        let config = BrokerConfig::with_overrides(listener.iter().chain(settings).copied());
        let config = config.unwrap();
        Self {
            signer,
            listener: Arc::clone(config.sasl_listener("SASL_PLAINTEXT").unwrap()),
            keys: SigningKeys::open(&config).unwrap(),
        }
    }

    fn authenticator<'a>(&'a self, previous: Option<&'a Session>) -> SaslServerAuthenticator<'a> {
        let keys = self.keys.for_listener("SASL_PLAINTEXT").map(|keys| &**keys);
        let mut authenticator = SaslServerAuthenticator::new(&self.listener, keys, previous);
        let mechanism = StrBytes::from_static_str("OAUTHBEARER");
        let handshake = SaslHandshakeRequest::default().with_mechanism(mechanism);
        receive(&mut authenticator, frame(1, &handshake)).unwrap();
        authenticator
    }

    /// A message with a token for `user` that is valid for a minute.
    fn message(&self, authorization_id: &str, user: &str) -> String {
        let token = self
            .signer
            .sign(&json!({"sub": user, "iat": NOW, "exp": NOW + 60}));
        format!("n,{authorization_id},\u{1}auth=Bearer {token}\u{1}\u{1}")
    }
}

fn frame<R: Request>(version: i16, request: &R) -> Bytes {
    wire::encode_request(version, 7, "test", request)
        .unwrap()
        .split_off(4)
}

fn receive(authenticator: &mut SaslServerAuthenticator<'_>, frame: Bytes) -> Result<Step, Failure> {
    authenticator.receive(&frame, &MetadataImage::default(), Timestamp(NOW * 1000))
}

fn send(authenticator: &mut SaslServerAuthenticator<'_>, message: &str) -> Result<Step, Failure> {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.to_owned().into());
    receive(authenticator, frame(2, &request))
}

fn answer(response: &Bytes) -> SaslAuthenticateResponse {
    let mut response = response.slice(4..);
    let decoded = wire::decode_response::<SaslAuthenticateRequest>(&mut response, 2);
    decoded.unwrap().1
}

#[test]
fn a_session_ends_with_the_token_or_earlier() {
    for (reauthentication, lifetime) in [("0", 60_000), ("5000", 5000), ("90000", 60_000)] {
        let site = Site::new(&[("connections.max.reauth.ms", reauthentication)]);
        let mut authenticator = site.authenticator(None);
        let message = site.message("a=alice", "alice");
        let Ok(Step::Complete(response, session)) = send(&mut authenticator, &message) else {
            panic!("a good token");
        };
        let response = answer(&response);
        assert_eq!(
            (response.error_code, response.session_lifetime_ms),
            (0, lifetime)
        );
        assert_eq!(session.principal, Principal::user("alice"));

        let mut again = site.authenticator(Some(&session));
        let other = send(&mut again, &site.message("", "bob")).unwrap_err();
        assert!(matches!(
            other.cause,
            AuthenticationError::PrincipalChanged { .. }
        ));
        let mut again = site.authenticator(Some(&session));
        assert!(matches!(send(&mut again, &message), Ok(Step::Complete(..))));
    }
}

#[test]
fn a_refused_token_is_told_twice() {
    let site = Site::new(&[("sasl.oauthbearer.expected.issuer", "https://id.example")]);
    let message = site.message("", "alice");
    let refused = "{\"status\":\"invalid_token\"}";
    // The second message makes no difference.
    for second in ["\u{1}", &message] {
        let mut authenticator = site.authenticator(None);
        let Ok(Step::Continue(response)) = send(&mut authenticator, &message) else {
            panic!("the client has to answer");
        };
        let response = answer(&response);
        assert_eq!(
            (response.error_code, &*response.auth_bytes),
            (0, refused.as_bytes())
        );
        let failure = send(&mut authenticator, second).unwrap_err();
        let response = answer(&failure.response.unwrap());
        assert_eq!(
            (response.error_code, response.error_message.as_deref()),
            (58, Some(refused))
        );
        let cause = failure.cause.to_string();
        assert!(cause.contains("claim iss"), "{cause}");
    }
    let mut authenticator = site.authenticator(None);
    send(&mut authenticator, &message).unwrap();
    let refusal = authenticator.into_refusal();
    assert!(matches!(
        refusal,
        Some(AuthenticationError::Token(TokenError::Missing(_)))
    ));
}

#[test]
fn what_is_no_message_or_asks_for_another_user_ends_the_exchange() {
    let site = Site::new(&[]);
    let invalid = "Authentication failed during authentication due to invalid credentials with SASL mechanism OAUTHBEARER";
    let other = "Authentication failed: Client requested an authorization id (bob) that is different from the token's \
                 principal name (alice)";
    for (message, expected) in [
        ("\u{1}".to_owned(), invalid),
        ("\0alice\0secret".to_owned(), invalid),
        (site.message("a=bob", "alice"), other),
    ] {
        let mut authenticator = site.authenticator(None);
        let failure = send(&mut authenticator, &message).unwrap_err();
        let response = answer(&failure.response.unwrap());
        assert_eq!(
            (response.error_code, response.error_message.as_deref()),
            (58, Some(expected))
        );
        assert!(
            !failure.cause.to_string().contains("eyJ"),
            "{}",
            failure.cause
        );
    }
}
