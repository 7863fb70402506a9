//! Clients that log in with OAUTHBEARER, while the identity provider changes its signing key.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use ottla_broker::server::RunningBroker;
use ottla_config::BrokerConfig;
use ottla_protocol::api as wire;
use ottla_protocol::kafka_protocol::protocol::Request;
use ottla_protocol::messages::{
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_security::tls::TrialCertificates;
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

/// A signing key of the identity provider.
struct Signer {
    id: &'static str,
    key: EcdsaKeyPair,
}

impl Signer {
    fn new(id: &'static str) -> Self {
        let key = EcdsaKeyPair::generate(&ECDSA_P256_SHA256_FIXED_SIGNING).unwrap();
        Self { id, key }
    }

    /// The public key as a JWK set.
    fn jwk_set(&self) -> String {
        let point = self.key.public_key().as_ref();
        let (x, y) = (base64(&point[1..33]), base64(&point[33..]));
        json!({"keys": [{"kty": "EC", "crv": "P-256", "x": x, "y": y, "kid": self.id}]}).to_string()
    }

    /// A token for alice that is valid for a minute.
    fn token(&self) -> String {
        let now = SystemClock.now().0 / 1000;
        let part = |json: &Value| base64(json.to_string().as_bytes());
        let header = part(&json!({"alg": "ES256", "kid": self.id}));
        let claims = part(
            &json!({"sub": "alice", "iss": "id", "aud": "kafka", "iat": now, "exp": now + 60}),
        );
        let signed = format!("{header}.{claims}");
        let signature = self.key.sign(&SystemRandom::new(), signed.as_bytes());
        format!("{signed}.{}", base64(signature.unwrap().as_ref()))
    }
}

fn base64(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

async fn broker(dir: &Path, settings: &[(&str, &str)]) -> RunningBroker {
    let data = dir.join("data");
    let common = [
        ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
        ("log.dirs", data.to_str().unwrap()),
        ("connection.failed.authentication.delay.ms", "1"),
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.issuer", "id"),
    ];
    let config = BrokerConfig::with_overrides(common.iter().chain(settings).copied());
    RunningBroker::start(config.unwrap()).await.unwrap()
}

async fn call<R: Request>(stream: &mut TcpStream, version: i16, request: &R) -> R::Response {
    let frame = wire::encode_request(version, 1, "test", request).unwrap();
    stream.write_all(&frame).await.unwrap();
    let mut response = vec![0; usize::try_from(stream.read_i32().await.unwrap()).unwrap()];
    stream.read_exact(&mut response).await.unwrap();
    let response = wire::decode_response::<R>(&mut Bytes::from(response), version);
    response.unwrap().1
}

/// Log in. The answer has an error code only at the end of the exchange.
async fn log_in(broker: &RunningBroker, token: &str) -> (TcpStream, SaslAuthenticateResponse) {
    let mut client = TcpStream::connect(broker.addresses()[0].1).await.unwrap();
    let handshake = SaslHandshakeRequest::default().with_mechanism("OAUTHBEARER".to_owned().into());
    assert_eq!(call(&mut client, 1, &handshake).await.error_code, 0);
    let message = format!("n,,\u{1}auth=Bearer {token}\u{1}\u{1}");
    let request = SaslAuthenticateRequest::default().with_auth_bytes(message.into());
    let mut answer = call(&mut client, 2, &request).await;
    if !answer.auth_bytes.is_empty() {
        let request = request.with_auth_bytes(Bytes::from_static(b"\x01"));
        answer = call(&mut client, 2, &request).await;
    }
    (client, answer)
}

/// Log in again and again until the token is accepted.
async fn log_in_soon(broker: &RunningBroker, token: &str) {
    let accepted = async {
        while log_in(broker, token).await.1.error_code != 0 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let limit = Duration::from_secs(20);
    tokio::time::timeout(limit, accepted).await.unwrap();
}

#[tokio::test]
async fn the_keys_of_a_file_are_read_again() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("jwks.json");
    let (old, new) = (Signer::new("old"), Signer::new("new"));
    std::fs::write(&file, old.jwk_set()).unwrap();
    let url = format!("file://{}", file.display());
    let settings = [
        ("sasl.oauthbearer.jwks.endpoint.url", &*url),
        ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "50"),
    ];
    let broker = broker(dir.path(), &settings).await;
    let (mut client, answer) = log_in(&broker, &old.token()).await;
    assert_eq!(answer.error_code, 0);
    assert!((50_000..=60_000).contains(&answer.session_lifetime_ms));
    let metadata = call(&mut client, 12, &MetadataRequest::default()).await;
    assert_eq!(metadata.brokers.len(), 1);
    let answer = log_in(&broker, &new.token()).await.1;
    let message = "{\"status\":\"invalid_token\"}";
    assert_eq!(
        (answer.error_code, answer.error_message.as_deref()),
        (58, Some(message))
    );

    // A file that is half written leaves the keys as they are.
    std::fs::write(&file, &new.jwk_set()[..20]).unwrap();
    let telemetry = Arc::clone(broker.telemetry());
    let is_reported = tokio::task::spawn_blocking(move || {
        let series = "kind=\"signing_keys_stale\",severity=\"warning\",subject=\"\"} 0";
        (0..1000).any(|_| {
            std::thread::sleep(Duration::from_millis(20));
            !telemetry.render(false).contains(series)
        })
    });
    assert!(is_reported.await.unwrap());
    assert_eq!(log_in(&broker, &old.token()).await.1.error_code, 0);

    std::fs::write(&file, new.jwk_set()).unwrap();
    log_in_soon(&broker, &new.token()).await;
    assert_eq!(log_in(&broker, &old.token()).await.1.error_code, 58);
    drop(client);
    broker.stop().await.unwrap();
}

/// Serves what `jwks` holds over HTTPS. Returns the URL and the number of requests.
async fn identity_provider(
    certificates: &TrialCertificates,
    jwks: &Arc<Mutex<String>>,
) -> (String, Arc<AtomicUsize>) {
    let certificate = CertificateDer::from_pem_slice(certificates.broker.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(certificates.broker.as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(config));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!(
        "https://localhost:{}/keys?v=1",
        listener.local_addr().unwrap().port()
    );
    let (jwks, requests) = (Arc::clone(jwks), Arc::new(AtomicUsize::new(0)));
    let served = Arc::clone(&requests);
    tokio::spawn(async move {
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            let mut stream = acceptor.accept(socket).await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            assert!(request.starts_with(b"GET /keys?v=1 HTTP/1.1\r\nhost: localhost:"));
            served.fetch_add(1, Ordering::Relaxed);
            let body = jwks.lock().unwrap().clone();
            let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
            stream.write_all((head + &body).as_bytes()).await.unwrap();
            stream.shutdown().await.unwrap();
        }
    });
    (url, requests)
}

#[tokio::test]
async fn an_unknown_key_is_fetched_from_the_identity_provider() {
    replace_key_with("new").await;
}

#[tokio::test]
async fn a_new_key_with_the_old_id_is_fetched_too() {
    replace_key_with("old").await;
}

async fn replace_key_with(id: &'static str) {
    let dir = tempfile::tempdir().unwrap();
    let hosts = ["localhost".to_owned()];
    let certificates = TrialCertificates::new(&hosts, "unused", SystemClock.now()).unwrap();
    let truststore = dir.path().join("ca.pem");
    std::fs::write(&truststore, &certificates.ca).unwrap();
    let jaas = format!(
        "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required ssl.truststore.type=PEM \
         ssl.truststore.location=\"{}\";",
        truststore.display()
    );
    let old = Signer::new("old");
    let new = Signer::new(id);
    let jwks = Arc::new(Mutex::new(old.jwk_set()));
    let (url, requests) = identity_provider(&certificates, &jwks).await;
    let settings = [
        ("sasl.oauthbearer.jwks.endpoint.url", &*url),
        (
            "listener.name.sasl_plaintext.oauthbearer.sasl.jaas.config",
            &*jaas,
        ),
    ];
    let broker = broker(dir.path(), &settings).await;
    assert_eq!(log_in(&broker, &old.token()).await.1.error_code, 0);
    assert_eq!(requests.load(Ordering::Relaxed), 1);

    *jwks.lock().unwrap() = new.jwk_set();
    log_in_soon(&broker, &new.token()).await;
    for _ in 0..5 {
        let invented = Signer::new("invented");
        assert_eq!(log_in(&broker, &invented.token()).await.1.error_code, 58);
    }
    assert_eq!(requests.load(Ordering::Relaxed), 2);
    broker.stop().await.unwrap();
}
