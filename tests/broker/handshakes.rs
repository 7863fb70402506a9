//! Clients that connect and do not authenticate must keep nobody out, nor take what others need.

use std::time::Duration;

use ottla_protocol::declared::ottla_usage::OttlaUsageRequest;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_security::tls::TrialCertificates;
use ottla_tests::client::Client;
use ottla_tests::{TestBroker, records};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::sasl;

/// Much longer than any of these operations should take.
const LIMIT: Duration = Duration::from_secs(20);

/// With the listeners SASL_PLAINTEXT and SSL, and handshakes that do not end by themselves.
async fn broker(overrides: &[(&str, &str)]) -> TestBroker {
    let hosts = ["localhost".to_owned()];
    let made = TrialCertificates::new(&hosts, "alice", SystemClock.now()).expect("certificates");
    let settings = [
        (
            "listeners",
            "SASL_PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0",
        ),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &made.broker),
        ("ssl.keystore.certificate.chain", &made.broker),
        ("ottla.handshake.timeout.ms", "600000"),
    ];
    sasl::broker(&[&settings, overrides].concat()).await
}

async fn authenticated(broker: &TestBroker) -> Client {
    let mut client = broker.client().await;
    let logged_in = sasl::log_in(&mut client, "\0alice\0alice-secret");
    let answer = tokio::time::timeout(LIMIT, logged_in).await;
    assert_eq!(answer.expect("an answer").error_code, 0);
    client
}

async fn authenticating(broker: &TestBroker) -> f64 {
    let mut all = 0.0;
    for listener in ["SASL_PLAINTEXT", "SSL"] {
        let series = format!("ottla_connections_authenticating{{listener=\"{listener}\"}}");
        all += broker.metric(&series).await.unwrap_or_default();
    }
    all
}

#[tokio::test]
async fn idle_connections_are_limited_and_disturb_nobody() {
    let broker = broker(&[
        ("ottla.handshake.max.connections", "20"),
        ("max.connections", "50"),
    ])
    .await;
    let mut client = authenticated(&broker).await;
    client.create_topic("t", 1, &[]).await;
    let mut idle = Vec::new();
    for _ in 0..10 {
        for address in broker.addresses() {
            for _ in 0..8 {
                idle.push(TcpStream::connect(address).await.expect("a connection"));
            }
        }
        let produced = client.produce("t", 0, records::batch(&["x"])).await;
        assert_eq!(produced.error_code, 0);
        drop(authenticated(&broker).await);
        assert!(authenticating(&broker).await <= 20.0);
    }
}

#[tokio::test]
async fn clients_that_connect_together_all_log_in_at_their_first_attempt() {
    let broker = broker(&[("ottla.handshake.max.connections", "4")]).await;
    let mut logins = tokio::task::JoinSet::new();
    for _ in 0..100 {
        let address = broker.addr();
        logins.spawn(async move {
            let mut client = Client::connect(address).await;
            sasl::log_in(&mut client, "\0alice\0alice-secret").await
        });
    }
    let answers = logins.join_all().await;
    assert!(answers.iter().all(|answer| answer.error_code == 0));
}

#[tokio::test]
async fn idle_connections_make_room_when_a_listener_is_full() {
    let listener_limit = ("listener.name.sasl_plaintext.max.connections", "4");
    let broker = broker(&[listener_limit]).await;
    let mut clients = vec![authenticated(&broker).await, authenticated(&broker).await];
    let _idle = [broker.client().await, broker.client().await];
    clients.push(authenticated(&broker).await);
    clients.push(authenticated(&broker).await);
    for client in &mut clients {
        sasl::ask(client).await;
    }
}

#[tokio::test]
async fn a_proxy_header_of_either_version_is_named_with_and_without_tls() {
    let broker = broker(&[]).await;
    let mut admin = authenticated(&broker).await;
    let headers: [&[u8]; 2] = [
        b"PROXY TCP4 10.0.0.1 10.0.0.2 50000 9092\r\n",
        b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\x0a\0\0\x01\x0a\0\0\x02\xc3\x50\x23\x84",
    ];
    for header in headers {
        for (listener, address) in ["SASL_PLAINTEXT", "SSL"].iter().zip(broker.addresses()) {
            let mut stream = TcpStream::connect(address).await.expect("a connection");
            stream.write_all(header).await.expect("room for a header");
            // The broker notes the refusal before it closes or resets the connection.
            drop(stream.read_to_end(&mut Vec::new()).await);
            let rows = admin.call(1, &OttlaUsageRequest::default()).await.rows;
            let reason = format!("PROXY protocol header to listener {listener},");
            assert!(
                rows.iter().any(|it| it.reason.contains(&reason)),
                "{rows:?}"
            );
        }
    }
}
