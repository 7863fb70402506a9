//! The kernel encrypts where it has the module `tls`; `tests/ktls/run` runs these tests in a virtual machine that has it.

use std::io::{self, Read, Write};
use std::sync::Arc;
use std::thread::JoinHandle;

use rustls::crypto::aws_lc_rs::{cipher_suite as suites, default_provider};
use rustls::pki_types::PrivateKeyDer;
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, ServerConfig, StreamOwned, SupportedCipherSuite,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest};
use tokio::net::{TcpListener, TcpStream};

use super::support::KernelTls;
use super::*;

const SUITES: [SupportedCipherSuite; 6] = [
    suites::TLS13_AES_128_GCM_SHA256,
    suites::TLS13_AES_256_GCM_SHA384,
    suites::TLS13_CHACHA20_POLY1305_SHA256,
    suites::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    suites::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    suites::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
];

type Client = StreamOwned<ClientConnection, std::net::TcpStream>;

/// Longer than a record and than what the handshake reads at once, so that part of it stays encrypted.
fn first_request() -> Vec<u8> {
    (0..100_000_u32).map(|at| (at % 251) as u8).collect()
}

fn configs(suite: SupportedCipherSuite) -> (Arc<ServerConfig>, Arc<ClientConfig>) {
    let rcgen::CertifiedKey { cert, signing_key } =
        rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let mut provider = default_provider();
    provider.cipher_suites = vec![suite];
    let provider = Arc::new(provider);
    let key = PrivateKeyDer::try_from(signing_key.serialize_der()).unwrap();
    let mut server = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&[suite.version()])
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![cert.der().clone()], key)
        .unwrap();
    server.enable_secret_extraction = true;
    let mut roots = RootCertStore::empty();
    roots.add(cert.der().clone()).unwrap();
    let client = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[suite.version()])
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    (Arc::new(server), Arc::new(client))
}

/// A connection after its handshake. `client` runs in a thread of its own, and begins by sending [`first_request`]
/// together with the end of the handshake.
async fn connect<T: Send + 'static>(
    suite: SupportedCipherSuite,
    client: impl FnOnce(Client) -> T + Send + 'static,
) -> (TcpStream, Session, JoinHandle<T>) {
    let (server_config, client_config) = configs(suite);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let client = std::thread::spawn(move || {
        let name = "localhost".try_into().unwrap();
        let mut session = ClientConnection::new(client_config, name).unwrap();
        session.set_buffer_limit(None);
        session.writer().write_all(&first_request()).unwrap();
        let socket = std::net::TcpStream::connect(address).unwrap();
        let mut stream = StreamOwned::new(session, socket);
        stream.flush().unwrap();
        client(stream)
    });
    let (mut socket, _) = listener.accept().await.unwrap();
    let session = Session::accept(&mut socket, server_config).await.unwrap();
    (socket, session, client)
}

async fn connect_stream<T: Send + 'static>(
    suite: SupportedCipherSuite,
    client: impl FnOnce(Client) -> T + Send + 'static,
) -> (TlsStream, JoinHandle<T>) {
    let (socket, session, client) = connect(suite, client).await;
    let mut stream = TlsStream::new(socket, session, None).unwrap();
    assert_eq!(
        read(&mut stream, first_request().len()).await.unwrap(),
        first_request()
    );
    (stream, client)
}

/// Read `length` bytes, or up to the end.
async fn read(stream: &mut TlsStream, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while bytes.len() < length {
        match read_once(stream, length - bytes.len()).await? {
            read if read.is_empty() => break,
            read => bytes.extend(read),
        }
    }
    Ok(bytes)
}

/// Read what is there, up to `length` bytes.
async fn read_once(stream: &mut TlsStream, length: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    let mut buffer = ReadBuf::new(&mut bytes);
    std::future::poll_fn(|context| stream.poll_read(context, &mut buffer)).await?;
    Ok(buffer.filled().to_vec())
}

async fn write(stream: &TlsStream, mut bytes: &[u8]) {
    while !bytes.is_empty() {
        stream.socket().writable().await.unwrap();
        let written = match stream.writer {
            Some(_) => stream.try_write(bytes),
            None => stream.socket().try_write(bytes),
        };
        match written {
            Ok(written) => bytes = &bytes[written..],
            Err(error) => assert_eq!(error.kind(), io::ErrorKind::WouldBlock),
        }
    }
}

#[tokio::test]
async fn a_bad_handshake_is_answered_with_one_alert() {
    for suite in [SUITES[0], SUITES[3]] {
        let (server, client) = configs(suite);
        let name = "localhost".try_into().unwrap();
        let mut client = ClientConnection::new(client, name).unwrap();
        let mut hello = Vec::new();
        client.write_tls(&mut hello).unwrap();
        for behind in [&[22, 3, 3, 0, 4, 11, 0, 0, 0][..], &[99; 32]] {
            let (mut socket, mut client) = tokio::io::duplex(1 << 16);
            let sent = [&hello, behind].concat();
            client.write_all(&sent).await.unwrap();
            let accepted = Session::accept(&mut socket, Arc::clone(&server)).await;
            assert!(accepted.is_err());
            drop(socket);
            let mut answer = Vec::new();
            client.read_to_end(&mut answer).await.unwrap();
            let (mut records, mut alerts) = (&answer[..], 0);
            while let [kind, _, _, high, low, rest @ ..] = records {
                let length = usize::from(u16::from_be_bytes([*high, *low]));
                // An encrypted alert of TLS 1.3 has 19 bytes.
                alerts += usize::from(*kind == 21 || length == 19);
                records = &rest[length..];
            }
            assert_eq!(alerts, 1, "{suite:?}: {answer:?}");
        }
    }
}

#[tokio::test]
async fn requests_behind_the_handshake_are_kept() {
    for suite in SUITES {
        let (mut socket, session, client) = connect(suite, |mut stream| {
            stream.conn.send_close_notify();
            stream.flush().unwrap();
            // Closing a socket with unread bytes, those of session tickets here, would discard what was sent.
            drop(stream.read_to_end(&mut Vec::new()));
        })
        .await;
        let (keys, _) = session.tls.dangerous_into_kernel_connection().unwrap();
        let mut records = RecordReader::new(suite, keys.rx, session.received).unwrap();
        let mut requests = session.plaintext;
        assert!(
            requests.len() < first_request().len(),
            "all was there at once"
        );
        loop {
            let Some(mut record) = records.next_record().unwrap() else {
                assert_ne!(socket.read_buf(&mut records.received).await.unwrap(), 0);
                continue;
            };
            let plain = records.decrypt(&mut record).unwrap();
            match plain.typ {
                ContentType::ApplicationData => requests.extend_from_slice(plain.payload),
                _ => break assert_eq!(plain.payload, [WARNING, 0]),
            }
        }
        assert_eq!(requests, first_request(), "{suite:?}");
        drop(socket);
        client.join().unwrap();
    }
}

#[tokio::test]
async fn a_failed_handshake_ends_with_an_alert() {
    let (server, _) = configs(SUITES[0]);
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut client = TcpStream::connect(listener.local_addr().unwrap())
        .await
        .unwrap();
    let (mut socket, _) = listener.accept().await.unwrap();
    // A handshake record whose message has an unknown type.
    client
        .write_all(&[22, 3, 1, 0, 4, 99, 0, 0, 0])
        .await
        .unwrap();
    let error = Session::accept(&mut socket, server).await.err().unwrap();
    assert!(error.get_ref().unwrap().is::<TlsError>(), "{error}");
    drop(socket);
    let mut answer = Vec::new();
    client.read_to_end(&mut answer).await.unwrap();
    assert_eq!(answer[..6], [21, 3, 3, 0, 2, FATAL]);
}

#[tokio::test]
#[ignore = "needs the kernel's module tls"]
async fn files_leave_by_sendfile() {
    let mib: usize = std::env::var("KTLS_MIB").map_or(8, |mib| mib.parse().unwrap());
    // Not a power of two, so that no pattern of records hides a mistake.
    let block: Vec<u8> = (0..(1_u32 << 20) - 77)
        .map(|at| (at.wrapping_mul(at) >> 7) as u8)
        .collect();
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(&block).unwrap();
    for (number, suite) in SUITES.into_iter().enumerate() {
        let rounds = if number == 0 { mib } else { mib.min(8) };
        let expected = block.clone();
        let (stream, client) = connect_stream(suite, move |mut client| {
            let mut received = vec![0; expected.len() + 4];
            for round in 0..rounds {
                client.read_exact(&mut received).unwrap();
                assert_eq!(received[..4], (round as u32).to_be_bytes(), "{suite:?}");
                assert!(
                    received[4..] == expected,
                    "{suite:?}: round {round} differs"
                );
            }
            assert_eq!(client.read(&mut received).unwrap(), 0, "close_notify");
        })
        .await;
        let socket = stream.socket();
        for round in 0..rounds {
            write(&stream, &(round as u32).to_be_bytes()).await;
            let mut at = 0;
            while at < block.len() {
                let (from, left) = (at as u64, (block.len() - at) as u64);
                let send = || platform::send_file(socket.as_fd(), file.as_fd(), from, left);
                let sent = socket.async_io(Interest::WRITABLE, send).await.unwrap();
                assert_ne!(sent, 0);
                at += sent;
            }
        }
        drop(stream);
        client.join().unwrap();
    }
}

#[tokio::test]
async fn the_client_may_end_the_connection() {
    for suite in SUITES {
        let (mut stream, client) = connect_stream(suite, |mut client| {
            client.write_all(b"last").unwrap();
            client.conn.send_close_notify();
            client.flush().unwrap();
            let mut answer = Vec::new();
            client.read_to_end(&mut answer).unwrap();
            answer
        })
        .await;
        assert_eq!(read(&mut stream, 100).await.unwrap(), b"last");
        write(&stream, b"answer").await;
        drop(stream);
        assert_eq!(client.join().unwrap(), b"answer", "{suite:?}");
    }
}

#[tokio::test]
async fn the_client_may_change_its_key() {
    let can_change = KernelTls::for_this_machine() != KernelTls::FixedKey;
    for suite in &SUITES[..3] {
        let (mut stream, client) = connect_stream(*suite, |mut client| {
            let mut answer = [0; 6];
            for _ in 0..3 {
                // rustls requests a new key of the other side, too. Everything is sent together.
                client.conn.writer().write_all(b"before")?;
                client.conn.refresh_traffic_keys().unwrap();
                client.conn.writer().write_all(b"after")?;
                client.flush()?;
                client.read_exact(&mut answer)?;
                assert_eq!(&answer, b"answer");
            }
            io::Result::Ok(())
        })
        .await;
        for _ in 0..3 {
            let requests = read_once(&mut stream, 100).await.unwrap();
            if can_change {
                assert_eq!(requests, b"beforeafter");
                assert!(!stream.new_key_due, "the answer has the new key");
                write(&stream, b"answer").await;
            } else {
                assert_eq!(requests, b"before");
                assert!(stream.has_received(), "the reader learns of the end");
                let error = read_once(&mut stream, 100).await.unwrap_err();
                assert!(error.to_string().contains("Linux 6.14"), "{error}");
                break;
            }
        }
        drop(stream);
        match client.join().unwrap() {
            Ok(()) => assert!(can_change),
            // `close_notify` arrives in place of the answer.
            Err(error) => assert_eq!(error.to_string(), "failed to fill whole buffer"),
        }
    }
}

#[tokio::test]
async fn no_key_is_used_for_too_long() {
    // ChaCha20-Poly1305 has no limit.
    for suite in [SUITES[0], SUITES[2], SUITES[3]] {
        let (mut stream, client) = connect_stream(suite, |mut client| {
            // Two records, sent together.
            client.conn.writer().write_all(b"request").unwrap();
            client.conn.writer().write_all(b"request").unwrap();
            client.flush().unwrap();
            let mut answer = Vec::new();
            client.read_to_end(&mut answer).unwrap();
            answer
        })
        .await;
        stream.count_sent((1 << 38) - 1);
        assert_eq!(read(&mut stream, 7).await.unwrap(), b"request");
        stream.count_sent(1);
        let has_limit = suite != SUITES[2];
        let can_change = KernelTls::for_this_machine() != KernelTls::FixedKey;
        let has_new_key = suite == SUITES[0] && can_change;
        match read(&mut stream, 7).await {
            Ok(request) => {
                assert_eq!(request, b"request");
                assert!(has_new_key || !has_limit, "{suite:?}");
            }
            Err(error) => assert!(has_limit && !has_new_key, "{suite:?}: {error}"),
        }
        assert_eq!(stream.sent.load(Relaxed) == 0, has_new_key);
        write(&stream, b"answer").await;
        drop(stream);
        assert_eq!(client.join().unwrap(), b"answer");
    }
}

#[tokio::test]
async fn a_damaged_record_ends_the_connection_with_an_alert() {
    let (mut stream, client) = connect_stream(SUITES[0], |mut client| {
        client.sock.write_all(&[23, 3, 3, 0, 20]).unwrap();
        client.sock.write_all(&[7; 20]).unwrap();
        client.read(&mut [0; 10]).unwrap_err().to_string()
    })
    .await;
    let error = read(&mut stream, 1).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    drop(stream);
    assert_eq!(client.join().unwrap(), "received fatal alert: BadRecordMac");
}

#[tokio::test]
async fn a_response_that_is_given_up_is_followed_by_no_faulty_record() {
    let read_byte = |mut client: Client| client.read(&mut [0]).map_err(|error| error.kind());
    let (socket, session, client) = connect(SUITES[0], read_byte).await;
    // Without kernel TLS, because the kernel encrypts a record only when it sends it.
    let mut stream = TlsStream::with_encryption(socket, session, None, false).unwrap();
    read(&mut stream, first_request().len()).await.unwrap();
    stream.seal(&mut vec![0; RECORD_BYTES], 1).unwrap();
    drop(stream);
    assert_eq!(client.join().unwrap(), Err(io::ErrorKind::UnexpectedEof));
}
