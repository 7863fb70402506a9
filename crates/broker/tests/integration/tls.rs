//! A broker with a TLS listener whose certificate is replaced while clients are connected.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker::server::RunningBroker;
use ottla_config::BrokerConfig;
use ottla_protocol::api as wire;
use ottla_protocol::kafka_protocol::protocol::Request;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    ApiVersionsRequest, IncrementalAlterConfigsRequest, MetadataRequest,
};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_security::tls::TrialCertificates;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

async fn call<R: Request>(
    stream: &mut TlsStream<TcpStream>,
    version: i16,
    request: &R,
) -> R::Response {
    let frame = wire::encode_request(version, 1, "test", request).unwrap();
    stream.write_all(&frame).await.unwrap();
    let mut response = vec![0; usize::try_from(stream.read_i32().await.unwrap()).unwrap()];
    stream.read_exact(&mut response).await.unwrap();
    let response = wire::decode_response::<R>(&mut Bytes::from(response), version);
    response.unwrap().1
}

/// Connect to the only listener with the client certificate of `own`, if the certificate of the broker is from `issued`.
async fn connect(
    broker: &RunningBroker,
    issued: &TrialCertificates,
    own: &TrialCertificates,
) -> std::io::Result<TlsStream<TcpStream>> {
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_slice(issued.ca.as_bytes()).unwrap();
    roots.add(ca).unwrap();
    let certificate = CertificateDer::from_pem_slice(own.client.as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(own.client.as_bytes()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate], key)
        .unwrap();
    let socket = TcpStream::connect(broker.addresses()[0].1).await?;
    let connector = TlsConnector::from(Arc::new(config));
    connector
        .connect("localhost".try_into().unwrap(), socket)
        .await
}

fn certificates(dir: &Path, name: &str) -> (TrialCertificates, String) {
    let hosts = ["localhost".to_owned()];
    let made = TrialCertificates::new(&hosts, "alice", SystemClock.now()).unwrap();
    let keystore = dir.join(format!("{name}.pem"));
    std::fs::write(&keystore, &made.broker).unwrap();
    (made, keystore.to_str().unwrap().to_owned())
}

#[tokio::test]
async fn a_new_certificate_does_not_disturb_connected_clients() {
    let dir = tempfile::tempdir().unwrap();
    let (old, keystore) = certificates(dir.path(), "old");
    let (new, new_keystore) = certificates(dir.path(), "new");
    let truststore = dir.path().join("ca.pem");
    std::fs::write(&truststore, &old.ca).unwrap();
    let config = BrokerConfig::with_overrides([
        ("listeners", "SSL://127.0.0.1:0"),
        ("log.dirs", dir.path().join("data").to_str().unwrap()),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.location", &keystore),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.location", truststore.to_str().unwrap()),
        ("ssl.client.auth", "required"),
    ]);
    let broker = RunningBroker::start(config.unwrap()).await.unwrap();
    let mut client = connect(&broker, &old, &old).await.unwrap();
    let metadata = call(&mut client, 12, &MetadataRequest::default()).await;
    assert_eq!(
        metadata.brokers[0].port,
        i32::from(broker.addresses()[0].1.port())
    );

    let location = AlterableConfig::default()
        .with_name("listener.name.ssl.ssl.keystore.location".into())
        .with_value(Some(new_keystore.into()));
    let resource = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_resource_name("1".into())
        .with_configs(vec![location]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let altered = call(&mut client, 1, &request).await;
    assert_eq!(altered.responses[0].error_code, 0, "{altered:?}");

    let renewed = async {
        loop {
            // Clients are still verified with the old truststore.
            if let Ok(client) = connect(&broker, &new, &old).await {
                return client;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let mut second = tokio::time::timeout(Duration::from_secs(20), renewed)
        .await
        .unwrap();
    for client in [&mut client, &mut second] {
        let versions = call(client, 2, &ApiVersionsRequest::default()).await;
        assert!(!versions.api_keys.is_empty());
    }
    let telemetry = Arc::clone(broker.telemetry());
    let page = tokio::task::spawn_blocking(move || telemetry.render(true))
        .await
        .unwrap();
    assert!(
        page.contains("\nottla_certificate_expiry_seconds{listener=\"SSL\",subject=\"CN=localhost"),
        "{page}"
    );
    drop((client, second));
    broker.stop().await.unwrap();
}
