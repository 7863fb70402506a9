//! TLS over real sockets, with rustls as the client.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use ottla_config::{BrokerConfig, SecurityProtocol};
use ottla_node::connection_handle::ConnectionHandle;
use ottla_node::request::response::Part;
use ottla_runtime::clock::SystemClock;
use ottla_security::tls::SslContext;
use ottla_security::tls::testing::{
    Made, ca, params, self_signed, server, signed_by, version1, write,
};
use ottla_storage::fs::{Fs, OpenMode, OsFs};
use ottla_storage::read::FileRange;
use ottla_telemetry::Telemetry;
use rustls::crypto::aws_lc_rs;
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream as ClientStream;

use super::handshake::{HandshakeError, accept};
use super::*;
use crate::NetworkLimits;
use crate::cold_read::ColdReads;
use crate::frame_reader::FrameReader;
use crate::send::Sender;

const LIMIT: Duration = Duration::from_secs(20);

/// A broker's listener and what its clients need.
struct Server {
    _dir: TempDir,
    ca: Made,
    context: SslContext,
    socket: TcpListener,
}

impl Server {
    /// A listener that trusts `trusted` besides its own CA.
    async fn start(keys: &[(&str, &str)], trusted: &[&Made]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let ca = ca("ca");
        let pem = trusted.iter().map(|made| made.certificate.pem());
        let trust = write(
            &dir,
            "ca.pem",
            ca.certificate.pem() + &pem.collect::<String>(),
        );
        let keystore = write(&dir, "broker.pem", server(&ca).pem());
        let config = BrokerConfig::with_overrides(keys.iter().copied().chain([
            ("listeners", "SSL://127.0.0.1:0"),
            ("ssl.keystore.type", "PEM"),
            ("ssl.keystore.location", keystore.to_str().unwrap()),
            ("ssl.truststore.type", "PEM"),
            ("ssl.truststore.location", trust.to_str().unwrap()),
        ]));
        let (config, none) = (config.unwrap(), BTreeMap::new());
        Self {
            context: SslContext::new(&config, &none, "SSL", SecurityProtocol::Ssl).unwrap(),
            _dir: dir,
            ca,
            socket: TcpListener::bind("127.0.0.1:0").await.unwrap(),
        }
    }

    async fn accept(&self) -> Result<Transport, HandshakeError> {
        let (socket, _) = self.socket.accept().await.unwrap();
        let accepted = accept(socket, &self.context, LIMIT, &mut None).await;
        accepted.map_err(|failed| failed.error)
    }

    async fn plain_client(&self) -> TcpStream {
        let address = self.socket.local_addr().unwrap();
        TcpStream::connect(address).await.unwrap()
    }

    /// A client that trusts the broker and has the certificate `own`.
    async fn client(&self, own: Option<&Made>) -> io::Result<ClientStream<TcpStream>> {
        let mut roots = RootCertStore::empty();
        roots.add(self.ca.der()).unwrap();
        let provider = Arc::new(aws_lc_rs::default_provider());
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_root_certificates(roots);
        let config = match own {
            None => config.with_no_client_auth(),
            Some(own) => {
                let key = aws_lc_rs::sign::any_supported_type(
                    &own.key.serialize_der().try_into().unwrap(),
                );
                let certified = rustls::sign::CertifiedKey::new(vec![own.der()], key.unwrap());
                config.with_client_cert_resolver(Arc::new(rustls::sign::SingleCertAndKey::from(
                    certified,
                )))
            }
        };
        let socket = self.plain_client().await;
        let name = "localhost".try_into().unwrap();
        let mut stream = TlsConnector::from(Arc::new(config))
            .connect(name, socket)
            .await?;
        // With TLS 1.3, the client learns only now whether it was accepted.
        stream.write_all(b"").await?;
        Ok(stream)
    }

    async fn pair(&self) -> (ClientStream<TcpStream>, Transport) {
        let (client, server) = tokio::join!(self.client(None), self.accept());
        (client.unwrap(), server.unwrap())
    }

    /// The user name of a client with the certificate `own`.
    async fn user_of(&self, own: Option<&Made>) -> Result<Option<String>, HandshakeError> {
        let (_client, server) = tokio::join!(self.client(own), self.accept());
        server.map(|stream| {
            stream
                .principal()
                .map(|principal| principal.name().to_owned())
        })
    }
}

#[tokio::test]
async fn requests_of_every_size_arrive() {
    let (mut client, mut server) = Server::start(&[], &[]).await.pair().await;
    let sizes = [5, 70_000, 1, 16_384, 3_000_000, 65_532, 9];
    let sender = tokio::spawn(async move {
        for (fill, size) in (0_u8..).zip(sizes) {
            client
                .write_all(&(size as u32).to_be_bytes())
                .await
                .unwrap();
            client.write_all(&vec![fill % 2; size]).await.unwrap();
        }
        client.shutdown().await.unwrap();
        client
    });
    let handle = Arc::new(ConnectionHandle::new(Instant::now()));
    let mut reader = FrameReader::new(handle, &NetworkLimits::new(&BrokerConfig::default()));
    for (fill, size) in (0_u8..).zip(sizes) {
        let frame = reader.next(&mut server).await.unwrap().unwrap();
        assert_eq!(frame.bytes.len(), size);
        assert!(frame.bytes.iter().all(|byte| *byte == fill % 2));
    }
    assert!(reader.next(&mut server).await.unwrap().is_none());
    sender.await.unwrap();
}

#[tokio::test]
async fn responses_arrive_byte_for_byte() {
    let (mut client, server) = Server::start(&[], &[]).await.pair().await;
    let dir = tempfile::tempdir().unwrap();
    let stored: Vec<u8> = (0..3_000_000_u32)
        .map(|at| (at ^ (at >> 8)) as u8)
        .collect();
    let path = write(&dir, "log", &stored);
    let file = OsFs.open(&path, OpenMode::Read).unwrap();
    let range = |position: u64, len: u32| {
        Part::File(FileRange {
            file: Arc::clone(&file),
            position,
            len,
            recently_written: false,
            is_newest: false,
            has_cached_header: false,
        })
    };
    let parts = vec![
        Part::Bytes(Bytes::from_static(b"head")),
        range(1, 10),
        range(100, 2_500_000),
        Part::Bytes(stored[..400_000].to_vec().into()),
        range(7, 1),
    ];
    let expected = [
        b"head",
        &stored[1..11],
        &stored[100..2_500_100],
        &stored[..400_000],
        &stored[7..8],
    ]
    .concat();
    let telemetry = Arc::new(Telemetry::new(
        &BrokerConfig::default(),
        Arc::new(SystemClock),
    ));
    let sender = tokio::spawn(async move {
        let cold_reads = ColdReads::new(1, telemetry).unwrap();
        let (behind, handle) = (Mutex::default(), ConnectionHandle::new(Instant::now()));
        let sender = Sender::new(&server, &cold_reads, &behind, &handle, LIMIT);
        let sent = sender.send_parts(parts).await.unwrap();
        let expected = match server {
            Transport::KernelTls(_) => (2_500_011, 0),
            _ => (0, 2_500_011),
        };
        assert_eq!((sent.by_sendfile, sent.by_copy), expected);
        sender.send_bytes(b"next").await.unwrap();
    });
    let mut received = Vec::new();
    client
        .read_to_end(&mut received)
        .await
        .expect("ends with close_notify");
    assert!(received == [&expected[..], b"next"].concat());
    sender.await.unwrap();
}

#[tokio::test]
async fn certificates_name_the_client() {
    let keys = [
        ("ssl.client.auth", "requested"),
        ("ssl.principal.mapping.rules", "RULE:^CN=([a-z]+)$/$1/"),
    ];
    let mut own_ca = params("self");
    own_ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let itself = self_signed(own_ca);
    let server = Server::start(&keys, &[&itself]).await;
    let user = |made: &Made| format!("{:?}", made.params.distinguished_name);
    let alice = signed_by(&server.ca, params("alice"));
    let old = version1(&server.ca, "bob");
    for (own, name) in [(&alice, "alice"), (&itself, "self"), (&old, "bob")] {
        let found = server.user_of(Some(own)).await;
        assert_eq!(found.unwrap().as_deref(), Some(name), "{}", user(own));
    }
    assert_eq!(server.user_of(None).await.unwrap(), None);

    let mut expired = params("carol");
    expired.not_after = rcgen::date_time_ymd(2021, 1, 1);
    let stranger = ca("ca");
    for (own, reason) in [
        (signed_by(&server.ca, expired), "has expired"),
        (signed_by(&stranger, params("alice")), "match"),
        (version1(&stranger, "alice"), "is not signed by"),
        (self_signed(params("alice")), "is not signed by"),
        (ca("alice"), "is not signed by"),
        (
            signed_by(&server.ca, params("X1")),
            "no rule of ssl.principal.mapping.rules",
        ),
    ] {
        let error = server.user_of(Some(&own)).await.unwrap_err().to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
}

#[tokio::test]
async fn failed_handshakes_are_explained() {
    let server = Server::start(&[("ssl.client.auth", "required")], &[]).await;
    let error = server.user_of(None).await.unwrap_err();
    assert!(matches!(error, HandshakeError::NoCertificate), "{error}");
    for (bytes, reason) in [
        (&[0, 0, 0, 20, 0, 18, 0, 3][..], "does not use TLS"),
        (b"GET / HTTP/1.1\r\n\r\n", "HTTP request"),
        (&[0x16, 3, 1, 0, 4, 9, 0, 0, 0], "handshake failed"),
    ] {
        let mut client = server.plain_client().await;
        client.write_all(bytes).await.unwrap();
        let error = server.accept().await.unwrap_err().to_string();
        assert!(error.contains(reason), "{reason}: {error}");
    }
    let mut client = server.plain_client().await;
    client.write_all(&[0x15, 3, 1, 0, 2, 1, 0]).await.unwrap();
    assert!(server.accept().await.unwrap_err().is_lost_connection());
    drop(server.plain_client().await);
    assert!(server.accept().await.unwrap_err().is_lost_connection());
}

#[tokio::test]
async fn a_client_without_tls_is_known_by_its_client_id() {
    let server = Server::start(&[], &[]).await;
    let mut client = server.plain_client().await;
    let request = b"\0\0\0\x0e\0\x12\0\0\0\0\0\x01\0\x04shop";
    client.write_all(request).await.unwrap();
    let (socket, _) = server.socket.accept().await.unwrap();
    let failed = accept(socket, &server.context, LIMIT, &mut None)
        .await
        .unwrap_err();
    assert_eq!(failed.client_id().as_deref(), Some("shop"));
}

#[tokio::test]
async fn a_silent_client_is_disconnected() {
    let server = Server::start(&[], &[]).await;
    let _client = server.plain_client().await;
    let (socket, _) = server.socket.accept().await.unwrap();
    let accepted = accept(
        socket,
        &server.context,
        Duration::from_millis(20),
        &mut None,
    )
    .await;
    assert!(matches!(
        accepted.unwrap_err().error,
        HandshakeError::TimedOut
    ));
}

#[tokio::test]
async fn clients_without_tls_read_an_answer_and_the_end() {
    let server = Server::start(&[], &[]).await;
    for (request, answer) in [
        (&[0; 50_000][..], &[21, 3, 3, 0, 2, 2, 80][..]),
        (b"GET / HTTP/1.1\r\n\r\n", b"HTTP/1.1 400 Bad Request"),
    ] {
        let mut client = server.plain_client().await;
        client.write_all(request).await.unwrap();
        let (socket, _) = server.socket.accept().await.unwrap();
        let failed = accept(socket, &server.context, LIMIT, &mut None)
            .await
            .unwrap_err();
        let closed = tokio::spawn(failed.close());
        let mut received = Vec::new();
        client.read_to_end(&mut received).await.unwrap();
        assert!(received.starts_with(answer), "{received:?}");
        drop(client);
        closed.await.unwrap();
    }
}
