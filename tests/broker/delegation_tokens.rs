//! Delegation tokens: made by a client with a password, used by clients without one.

#![allow(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::net::SocketAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::*;
use ottla_tests::TestBroker;
use ottla_tests::client::Client;
use sha2::{Digest, Sha256};

const JAAS: &str =
    "org.apache.kafka.common.security.plain.PlainLoginModule required user_alice=\"alice-secret\";";
const HOUR_MS: i64 = 3_600_000;

async fn authenticate(client: &mut Client, token: Vec<u8>) -> SaslAuthenticateResponse {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(token.into());
    client.call(2, &request).await
}

async fn handshake(client: &mut Client, mechanism: &'static str) {
    let mechanism = StrBytes::from_static_str(mechanism);
    let request = SaslHandshakeRequest::default().with_mechanism(mechanism);
    assert_eq!(client.call(1, &request).await.error_code, 0);
}

/// A client that has logged in with a password.
async fn alice(broker: &TestBroker) -> Client {
    let mut client = broker.client().await;
    handshake(&mut client, "PLAIN").await;
    let answer = authenticate(&mut client, b"\0alice\0alice-secret".to_vec()).await;
    assert_eq!(answer.error_code, 0);
    client
}

fn mac(key: &[u8], text: &[u8]) -> Vec<u8> {
    let mac = Hmac::<Sha256>::new_from_slice(key).unwrap();
    mac.chain_update(text).finalize().into_bytes().to_vec()
}

fn xor(one: &[u8], other: &[u8]) -> Vec<u8> {
    one.iter().zip(other).map(|(a, b)| a ^ b).collect()
}

/// A client that logs in with a token, and the answer to that.
pub(super) async fn with_token(
    addr: SocketAddr,
    token: &CreateDelegationTokenResponse,
) -> (Client, SaslAuthenticateResponse) {
    with_scram(
        addr,
        &token.token_id,
        &STANDARD.encode(&token.hmac),
        ",tokenauth=true",
    )
    .await
}

/// A client that logs in by SCRAM-SHA-256 (RFC 5802), and the answer to that.
pub(super) async fn with_scram(
    addr: SocketAddr,
    name: &str,
    password: &str,
    extension: &str,
) -> (Client, SaslAuthenticateResponse) {
    let mut client = Client::connect(addr).await;
    handshake(&mut client, "SCRAM-SHA-256").await;
    let bare = format!("n={name},r=abc{extension}");
    let answer = authenticate(&mut client, format!("n,,{bare}").into_bytes()).await;
    let challenge = String::from_utf8(answer.auth_bytes.to_vec()).unwrap();
    let (nonce, salted) = challenge.split_once(",s=").unwrap();
    let (salt, iterations) = salted.split_once(",i=").unwrap();
    let salt = [&STANDARD.decode(salt).unwrap()[..], &[0, 0, 0, 1]].concat();
    let mut block = mac(password.as_bytes(), &salt);
    let mut salted_password = block.clone();
    for _ in 1..iterations.parse::<i32>().unwrap() {
        block = mac(password.as_bytes(), &block);
        salted_password = xor(&salted_password, &block);
    }
    let key = mac(&salted_password, b"Client Key");
    let without_proof = format!("c=biws,{nonce}");
    let signed = format!("{bare},{challenge},{without_proof}");
    let proof = xor(&key, &mac(&Sha256::digest(&key), signed.as_bytes()));
    let last = format!("{without_proof},p={}", STANDARD.encode(proof));
    let answer = authenticate(&mut client, last.into_bytes()).await;
    (client, answer)
}

pub(super) async fn expire(
    client: &mut Client,
    token: &CreateDelegationTokenResponse,
    expiry_time_period_ms: i64,
) -> i16 {
    let request = ExpireDelegationTokenRequest::default()
        .with_hmac(token.hmac.clone())
        .with_expiry_time_period_ms(expiry_time_period_ms);
    client.call(2, &request).await.error_code
}

#[tokio::test]
async fn a_token_stands_for_its_owner_until_it_ends() {
    let mut broker = TestBroker::start_with(&[
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-256"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", JAAS),
        ("connection.failed.authentication.delay.ms", "1"),
        ("delegation.token.secret.key", "a secret of the cluster"),
        ("delegation.token.expiry.check.interval.ms", "50"),
    ])
    .await;
    let create = CreateDelegationTokenRequest::default().with_max_lifetime_ms(HOUR_MS);
    let token = alice(&broker).await.call(3, &create).await;
    assert_eq!((token.error_code, &*token.principal_name), (0, "alice"));

    // The token is in the metadata log, and its secret comes from the configuration.
    broker.restart().await;
    let (mut client, answer) = with_token(broker.addr(), &token).await;
    assert_eq!(answer.error_code, 0, "{:?}", answer.error_message);
    assert!((1..=HOUR_MS).contains(&answer.session_lifetime_ms));
    client.create_topic("t", 1, &[]).await;
    assert_eq!(client.call(3, &create).await.error_code, 64);

    // A token that has expired is removed without being asked for, another one when its owner says so.
    let mut alice = alice(&broker).await;
    let second = alice.call(3, &create).await;
    assert_eq!(expire(&mut alice, &second, 0).await, 0);
    let describe = DescribeDelegationTokenRequest::default().with_owners(None);
    while alice.call(3, &describe).await.tokens.len() > 1 {
        tokio::task::yield_now().await;
    }
    assert_eq!(expire(&mut alice, &token, -1).await, 0);
    assert_eq!(expire(&mut alice, &token, -1).await, 62);
    let (_, answer) = with_token(broker.addr(), &token).await;
    assert_eq!(answer.error_code, 58);
}
