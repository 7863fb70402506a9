//! Authentication with SASL: what a client of a SASL listener can do before, and for how long after.

use std::time::Duration;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::*;
use ottla_tests::TestBroker;
use ottla_tests::client::Client;

const JAAS: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required \
                    user_alice=\"alice-secret\" user_bob=\"bob-secret\";";

pub(super) async fn broker(overrides: &[(&str, &str)]) -> TestBroker {
    let sasl = [
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", JAAS),
        ("connection.failed.authentication.delay.ms", "1"),
    ];
    TestBroker::start_with(&[&sasl, overrides].concat()).await
}

async fn handshake(client: &mut Client, mechanism: &'static str) -> i16 {
    let mechanism = StrBytes::from_static_str(mechanism);
    let request = SaslHandshakeRequest::default().with_mechanism(mechanism);
    client.call(1, &request).await.error_code
}

pub(super) async fn log_in(client: &mut Client, token: &'static str) -> SaslAuthenticateResponse {
    assert_eq!(handshake(client, "PLAIN").await, 0);
    let request = SaslAuthenticateRequest::default().with_auth_bytes(token.as_bytes().into());
    client.call(2, &request).await
}

/// Send a request that only an authenticated client may send.
pub(super) async fn ask(client: &mut Client) {
    client.call(9, &MetadataRequest::default()).await;
}

async fn authentications(broker: &TestBroker, kind: &str) -> Option<f64> {
    let labels = "{listener=\"SASL_PLAINTEXT\",networkProcessor=\"0\"}";
    let name = "kafka_server_socket_server_metrics";
    broker.metric(&format!("{name}_{kind}_total{labels}")).await
}

#[tokio::test]
async fn only_authenticated_clients_are_served() {
    let broker = broker(&[]).await;
    let mut client = broker.client().await;
    let versions = client.call(0, &ApiVersionsRequest::default()).await;
    assert_eq!(versions.error_code, 0);
    let answer = log_in(&mut client, "\0alice\0alice-secret").await;
    assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 0));
    client.create_topic("t", 1, &[]).await;
    // Without an end of the session, this is the error of any listener.
    assert_eq!(handshake(&mut client, "PLAIN").await, 34);

    let mut client = broker.client().await;
    let answer = log_in(&mut client, "\0alice\0bob-secret").await;
    let message = "Authentication failed: Invalid username or password";
    assert_eq!(
        (answer.error_code, answer.error_message.as_deref()),
        (58, Some(message))
    );
    assert_eq!(client.receive_raw().await, None);

    let mut client = broker.client().await;
    assert_eq!(handshake(&mut client, "GSSAPI").await, 33);
    assert_eq!(client.receive_raw().await, None);

    let mut client = broker.client().await;
    client.send(9, &MetadataRequest::default()).await;
    assert_eq!(client.receive_raw().await, None);
    assert_eq!(
        authentications(&broker, "successful_authentication").await,
        Some(1.0)
    );
    assert_eq!(
        authentications(&broker, "failed_authentication").await,
        Some(3.0)
    );
}

#[tokio::test]
async fn large_frames_and_slow_clients_are_cut_off() {
    let broker = broker(&[("ottla.handshake.timeout.ms", "300")]).await;
    let mut client = broker.client().await;
    client.send_raw(&65_533_i32.to_be_bytes()).await;
    assert_eq!(client.receive_raw().await, None);
    let mut client = broker.client().await;
    assert_eq!(handshake(&mut client, "PLAIN").await, 0);
    assert_eq!(client.receive_raw().await, None);
}

#[tokio::test]
async fn an_expired_session_is_not_reported_as_a_failed_login() {
    let broker = broker(&[("connections.max.reauth.ms", "500")]).await;
    let mut client = broker.client().await.named("meter");
    log_in(&mut client, "\0alice\0alice-secret").await;
    tokio::time::sleep(Duration::from_millis(600)).await;
    client.send(9, &MetadataRequest::default()).await;
    assert_eq!(client.receive_raw().await, None);
    let problems = broker.problems().await;
    let own = problems.iter().find(|it| it.text.contains("client meter"));
    assert!(
        own.is_some_and(|it| it.advice.contains("re-authenticate")),
        "{problems:?}"
    );
}

#[tokio::test]
async fn a_client_that_skips_its_login_is_named() {
    let broker = broker(&[]).await;
    let mut client = broker.client().await.named("forgetful");
    client.send(9, &MetadataRequest::default()).await;
    assert_eq!(client.receive_raw().await, None);
    let problems = broker.problems().await;
    assert!(
        problems
            .iter()
            .any(|it| it.text.contains("client forgetful")),
        "{problems:?}"
    );
}

#[tokio::test]
async fn a_session_ends_unless_the_same_user_renews_it() {
    let broker = broker(&[("connections.max.reauth.ms", "1500")]).await;
    let (mut idle, mut client) = (broker.client().await, broker.client().await);
    log_in(&mut idle, "\0alice\0alice-secret").await;
    for _ in 0..3 {
        let answer = log_in(&mut client, "\0alice\0alice-secret").await;
        assert_eq!((answer.error_code, answer.session_lifetime_ms), (0, 1500));
        tokio::time::sleep(Duration::from_millis(1100)).await;
        ask(&mut client).await;
    }
    idle.send(9, &MetadataRequest::default()).await;
    assert_eq!(idle.receive_raw().await, None);
    let answer = log_in(&mut client, "\0bob\0bob-secret").await;
    assert_eq!(answer.error_code, 58);
    assert_eq!(client.receive_raw().await, None);
    assert_eq!(
        authentications(&broker, "successful_reauthentication").await,
        Some(2.0)
    );
    assert_eq!(
        authentications(&broker, "failed_reauthentication").await,
        Some(1.0)
    );
}
