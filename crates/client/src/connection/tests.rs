//! Connections to servers that are old, or no Kafka brokers.

use ottla_config::{Password, SaslMechanism};
use ottla_protocol::messages::{MetadataRequest, ProduceRequest};
use tokio::net::TcpListener;

use super::*;

/// What a server sends after a request.
enum Sent {
    /// These bytes.
    Raw(&'static [u8]),
    /// A response with this body.
    Response(Vec<u8>),
    /// Nothing for ever. It does not notice the end of the connection either.
    Nothing,
}

/// Connect to a server that sends one of `answers` after each request, and then hangs up.
async fn open(answers: Vec<Sent>) -> Result<Connection, ClientError> {
    open_as(None, answers).await
}

/// As [`open`], with a login.
async fn open_as(
    credentials: Option<Credentials>,
    answers: Vec<Sent>,
) -> Result<Connection, ClientError> {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = Endpoint {
        host: "127.0.0.1".to_owned(),
        port: listener.local_addr().unwrap().port(),
    };
    tokio::spawn(async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        for answer in answers {
            if matches!(answer, Sent::Nothing) {
                std::future::pending().await
            }
            let mut request = vec![0; socket.read_u32().await.unwrap() as usize];
            socket.read_exact(&mut request).await.unwrap();
            match answer {
                Sent::Raw(bytes) => socket.write_all(bytes).await.unwrap(),
                Sent::Response(body) => {
                    let len = u32::try_from(4 + body.len()).unwrap().to_be_bytes();
                    let frame = [&len, &request[4..8], &body].concat();
                    socket.write_all(&frame).await.unwrap();
                }
                Sent::Nothing => {}
            }
        }
    });
    let config = ClientConfig {
        credentials,
        ..ClientConfig::plaintext(vec![endpoint.clone()])
    };
    Connection::open(&endpoint, &config).await
}

/// An ApiVersions response of version 0.
fn api_versions(error: i16, versions: &[(ApiKey, i16, i16)]) -> Sent {
    let mut body = error.to_be_bytes().to_vec();
    body.extend(u32::try_from(versions.len()).unwrap().to_be_bytes());
    for (api, min, max) in versions {
        let numbers = [*api as i16, *min, *max];
        body.extend(numbers.iter().flat_map(|number| number.to_be_bytes()));
    }
    Sent::Response(body)
}

#[tokio::test]
async fn old_brokers_are_asked_in_their_version() {
    let unsupported = ResponseError::UnsupportedVersion.code();
    let versions = [(ApiKey::Metadata, 0, 5), (ApiKey::Produce, 0, 2)];
    for answers in [
        // Since Kafka 2.4 the refusal has the versions.
        vec![api_versions(unsupported, &versions)],
        vec![api_versions(unsupported, &[]), api_versions(0, &versions)],
    ] {
        let connection = open(answers).await.unwrap();
        assert_eq!(connection.version::<MetadataRequest>(12).unwrap(), 5);
        assert_eq!(connection.version::<MetadataRequest>(4).unwrap(), 4);
        let error = connection.version::<ProduceRequest>(11).unwrap_err();
        assert!(error.to_string().contains("does not support Produce"));
    }
}

#[tokio::test]
async fn a_controller_of_another_cluster_is_recognised() {
    let unsupported = ResponseError::UnsupportedVersion.code();
    for (error, is_ours) in [
        (ResponseError::InvalidRequest, true),
        (ResponseError::InconsistentClusterId, false),
    ] {
        // The end of the header, the throttle time, the error code, the session, no topics and no tagged fields.
        let fetched = [
            &[0; 5][..],
            &error.code().to_be_bytes(),
            &[0, 0, 0, 0, 1, 0],
        ]
        .concat();
        let versions = api_versions(unsupported, &[(ApiKey::Fetch, 4, 17)]);
        let connection = open(vec![versions, Sent::Response(fetched)]).await.unwrap();
        let ours = StrBytes::from_static_str("ours");
        match connection.check_controller(&ours).await {
            Ok(()) => assert!(is_ours),
            Err(error) => assert!(!is_ours && error.to_string().contains("another cluster")),
        }
    }
}

#[tokio::test]
async fn other_servers_are_recognised() {
    for (sent, words) in [
        (
            &b"HTTP/1.1 400 Bad Request\r\n\r\n"[..],
            "not one of the Kafka protocol",
        ),
        (b"\x15\x03\x01\x00\x02\x02\x46", "uses TLS"),
        (
            b"\x00\x00\x00\x06\x7f\x00\x00\x00\x00\x00",
            "not one of the Kafka protocol",
        ),
        (b"\x00\x00\x00\x02\x00\x00", "not one of the Kafka protocol"),
        (b"\x00\x00\x01\x00\x00", "security.protocol"),
        (b"", "security.protocol"),
    ] {
        let error = open(vec![Sent::Raw(sent)]).await.unwrap_err();
        assert!(error.to_string().contains(words), "{sent:?}: {error}");
    }
    let cut = open(vec![Sent::Response(vec![0, 0, 0, 0, 0])])
        .await
        .unwrap_err();
    assert!(cut.to_string().contains("cannot be read"), "{cut}");
}

#[tokio::test]
async fn connections_are_replaced_before_their_login_ends() {
    let versions = [
        (ApiKey::SaslHandshake, 0, 1),
        (ApiKey::SaslAuthenticate, 0, 1),
    ];
    for (lifetime_ms, is_replaced) in [(60_000_i64, true), (0, false)] {
        let credentials = Credentials {
            mechanism: SaslMechanism::Plain,
            user: "alice".to_owned(),
            password: Password::new("secret".to_owned()),
            is_token: false,
        };
        // No error, no message, an empty token.
        let mut authenticated = vec![0, 0, 0xff, 0xff, 0, 0, 0, 0];
        authenticated.extend(lifetime_ms.to_be_bytes());
        let answers = vec![
            api_versions(ResponseError::UnsupportedVersion.code(), &versions),
            Sent::Response(vec![0; 6]),
            Sent::Response(authenticated),
            // Keeps the connection open.
            Sent::Raw(b""),
        ];
        let connection = open_as(Some(credentials), answers).await.unwrap();
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(40)).await;
        assert!(!connection.is_closed());
        tokio::time::advance(Duration::from_secs(10)).await;
        assert_eq!(connection.is_closed(), is_replaced, "{lifetime_ms}");
        tokio::time::resume();
    }
}

#[tokio::test]
async fn a_dropped_connection_ends_although_the_broker_hangs() {
    let versions = [(ApiKey::Metadata, 0, 5)];
    let unsupported = ResponseError::UnsupportedVersion.code();
    let answers = vec![api_versions(unsupported, &versions), Sent::Nothing];
    let connection = open(answers).await.unwrap();
    let tasks = || {
        tokio::runtime::Handle::current()
            .metrics()
            .num_alive_tasks()
    };
    let before = tasks();
    tokio::time::pause();
    let limit = Duration::from_secs(5);
    let reply = connection.send(&MetadataRequest::default(), 5, limit);
    drop(connection);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(tasks(), before, "the response may still arrive");
    let error = reply.unwrap().await.unwrap_err();
    assert!(matches!(error, ClientError::Timeout { .. }), "{error}");
    tokio::time::sleep(REQUEST_LIMIT).await;
    assert_eq!(tasks(), before - 2);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_read_after_the_shutdown_and_no_awaited_response_is_lost() {
    let (writer, mut requests) = tokio::io::duplex(1024);
    let (reader, mut responses) = tokio::io::duplex(1024);
    let broker = tokio::spawn(async move {
        let unsupported = ResponseError::UnsupportedVersion.code();
        let Sent::Response(body) = api_versions(unsupported, &[(ApiKey::Metadata, 0, 5)]) else {
            unreachable!()
        };
        for _ in 0..2 {
            let mut request = vec![0; requests.read_u32().await.unwrap() as usize];
            requests.read_exact(&mut request).await.unwrap();
            let end = timeout(Duration::from_secs(1), requests.read_u8()).await;
            assert!(end.is_err(), "shut down although a response is awaited");
            let len = u32::try_from(4 + body.len()).unwrap().to_be_bytes();
            let frame = [&len, &request[4..8], &body].concat();
            responses.write_all(&frame).await.unwrap();
        }
        assert!(requests.read_u8().await.is_err());
        assert!(responses.write_all(b"late").await.is_err());
    });
    let endpoint = Endpoint {
        host: "127.0.0.1".to_owned(),
        port: 1,
    };
    let config = ClientConfig::plaintext(vec![endpoint.clone()]);
    let opened = Connection::over((Box::new(reader), Box::new(writer)), &endpoint, &config);
    let connection = opened.await.unwrap();
    let reply = connection.send_raw(&MetadataRequest::default(), 5, REQUEST_LIMIT);
    drop(connection);
    reply.unwrap().await.unwrap();
    broker.await.unwrap();
}
