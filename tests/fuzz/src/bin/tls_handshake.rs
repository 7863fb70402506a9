//! The handshake of a TLS client that sends arbitrary bytes, from the beginning or behind a good ClientHello.
#![no_main]

use std::collections::BTreeMap;
use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll, Waker};

use libfuzzer_sys::fuzz_target;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_network::foreign_protocol::ForeignProtocol;
use ottla_network::transport::tls::session::Session;
use ottla_config::{BrokerConfig, SecurityProtocol};
use ottla_fuzz::add_to_corpus;
use ottla_security::tls::{SslContext, TrialCertificates};
use rustls::{ClientConfig, ClientConnection, RootCertStore, ServerConfig};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

static SERVER: LazyLock<Arc<ServerConfig>> = LazyLock::new(|| {
    let made = TrialCertificates::new(&["localhost".to_owned()], "alice", SystemClock.now());
    let made = made.expect("certificates");
    let config = BrokerConfig::with_overrides([
        ("listeners", "SSL://127.0.0.1:0"),
        ("ssl.keystore.type", "PEM"),
        ("ssl.keystore.key", &made.broker),
        ("ssl.keystore.certificate.chain", &made.broker),
        ("ssl.truststore.type", "PEM"),
        ("ssl.truststore.certificates", &made.ca),
        ("ssl.client.auth", "required"),
    ]);
    let config = config.expect("a configuration");
    let context = SslContext::new(&config, &BTreeMap::new(), "SSL", SecurityProtocol::Ssl);
    context.expect("a TLS listener").server_config()
});

static HELLO: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("versions")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    let name = "localhost".try_into().expect("a name");
    let mut client = ClientConnection::new(Arc::new(config), name).expect("a client");
    let mut hello = Vec::new();
    client.write_tls(&mut hello).expect("a ClientHello");
    hello
});

/// A client whose bytes arrive in pieces of `piece`, and which closes behind them.
struct Client {
    sent: Vec<u8>,
    at: usize,
    piece: usize,
}

impl AsyncRead for Client {
    fn poll_read(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let end = self
            .sent
            .len()
            .min(self.at + self.piece.min(buffer.remaining()));
        buffer.put_slice(&self.sent[self.at..end]);
        self.at = end;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Client {
    fn poll_write(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

fn fill_corpus() {
    add_to_corpus("tls_handshake", &[&[200], &HELLO]);
    // Behind the ClientHello: ChangeCipherSpec, and an alert.
    add_to_corpus(
        "tls_handshake",
        &[&[1], b"\x14\x03\x03\0\x01\x01\x15\x03\x03\0\x02\x02\x28"],
    );
    add_to_corpus("tls_handshake", &[&[200], b"GET / HTTP/1.1\r\n\r\n"]);
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    let Some((first, bytes)) = data.split_first() else {
        return;
    };
    let _ = ForeignProtocol::detect(bytes);
    let mut sent = if first % 2 == 0 {
        Vec::new()
    } else {
        HELLO.clone()
    };
    sent.extend_from_slice(bytes);
    let piece = usize::from(first / 2) * 8 + 1;
    let mut client = Client { sent, at: 0, piece };
    let accepted = pin!(Session::accept(&mut client, Arc::clone(&SERVER)));
    match accepted.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => assert!(result.is_err(), "no client without a certificate gets in"),
        Poll::Pending => panic!("the client never lets the broker wait"),
    }
}
