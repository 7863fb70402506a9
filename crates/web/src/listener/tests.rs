use hyper::header::{ACCEPT_ENCODING, HeaderMap};
use ottla_runtime::clock::SystemClock;
use ottla_telemetry::BrokerState;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::connections::MAX_CONNECTIONS;
use super::routes::accepts_gzip;
use super::*;

struct Server {
    address: SocketAddr,
    telemetry: Arc<Telemetry>,
    shutdown: Shutdown,
    task: tokio::task::JoinHandle<()>,
}

async fn start(overrides: &[(&str, &str)]) -> Server {
    let config = Arc::new(BrokerConfig::with_overrides(overrides.iter().copied()).unwrap());
    let telemetry = Arc::new(Telemetry::new(&config, Arc::new(SystemClock)));
    let server = HttpServer::bind(&Endpoint {
        host: "127.0.0.1".into(),
        port: 0,
    })
    .await
    .unwrap();
    let (address, shutdown) = (server.local_addr().unwrap(), Shutdown::new());
    let context = HttpContext {
        telemetry: Arc::clone(&telemetry),
        site: Arc::default(),
        config,
    };
    let task = tokio::spawn(server.serve(context, shutdown.clone()));
    Server {
        address,
        telemetry,
        shutdown,
        task,
    }
}

impl Server {
    /// Sends raw bytes and reads until the server closes the connection.
    async fn send(&self, bytes: &[u8]) -> String {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        // The server may close the connection before it has read everything.
        let _ = stream.write_all(bytes).await;
        let mut response = Vec::new();
        let _ = stream.read_to_end(&mut response).await;
        String::from_utf8_lossy(&response).into_owned()
    }

    async fn get(&self, path: &str) -> (String, String) {
        let response = self
            .send(
                format!("GET {path} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n")
                    .as_bytes(),
            )
            .await;
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head.split(' ').nth(1).unwrap().to_owned(), body.to_owned())
    }

    async fn stop(self) {
        self.shutdown.request();
        self.task.await.unwrap();
    }
}

#[tokio::test]
async fn broker_is_live_before_it_is_ready() {
    let server = start(&[]).await;
    assert_eq!(server.get("/livez").await, ("200".into(), "ok\n".into()));
    let (status, body) = server.get("/readyz").await;
    assert_eq!(status, "503");
    assert!(
        body.contains("[-]broker failed: the broker is not running"),
        "{body}"
    );
    server.telemetry.set_state(BrokerState::Running);
    assert_eq!(server.get("/readyz").await, ("200".into(), "ok\n".into()));
    let health = &server.telemetry.health;
    health.add_warning("groups", || Ok(()));
    health.add_warning("partitions", || Err("t-0 is offline".into()));
    let (status, body) = server.get("/readyz").await;
    let warning = "[!]partitions warning: t-0 is offline\n";
    assert_eq!((status.as_str(), body), ("200", format!("ok\n{warning}")));
    server
        .telemetry
        .health
        .add("log directories", || Err("/data failed".into()));
    let (status, body) = server.get("/healthz?verbose").await;
    assert_eq!(
        (status.as_str(), body.strip_prefix(warning)),
        (
            "503",
            Some("[+]broker ok\n[-]log directories failed: /data failed\nhealthz check failed\n")
        )
    );
    server.stop().await;
}

#[tokio::test]
async fn metrics_are_served_in_prometheus_format() {
    let server = start(&[]).await;
    server.telemetry.topics.topic("a").batch_appended(2, 20);
    server.telemetry.set_state(BrokerState::Running);
    let (status, body) = server.get("/metrics").await;
    assert_eq!(status, "200");
    for line in [
        "kafka_server_brokertopicmetrics_messagesin_total{topic=\"a\"} 2",
        "kafka_server_kafkaserver_brokerstate 3",
        "# TYPE process_resident_memory_bytes gauge",
        "# TYPE kafka_network_socketserver_networkprocessoravgidle_percent gauge",
    ] {
        assert!(body.lines().any(|found| found == line), "{line}\n{body}");
    }
    server.stop().await;
}

#[tokio::test]
async fn metrics_are_compressed_if_the_client_accepts_gzip() {
    let server = start(&[]).await;
    let mut stream = TcpStream::connect(server.address).await.unwrap();
    let request = b"GET /metrics HTTP/1.1\r\nhost: x\r\naccept-encoding: deflate, gzip;q=0.5\r\nconnection: close\r\n\r\n";
    stream.write_all(request).await.unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).await.unwrap();
    let end = response
        .windows(4)
        .position(|at| at == b"\r\n\r\n")
        .unwrap();
    let (head, body) = (
        String::from_utf8_lossy(&response[..end]),
        &response[end + 4..],
    );
    assert!(head.contains("content-encoding: gzip"), "{head}");
    let mut text = String::new();
    let mut reader = flate2::read::GzDecoder::new(body);
    std::io::Read::read_to_string(&mut reader, &mut text).unwrap();
    assert!(text.contains("\nkafka_server_kafkaserver_brokerstate 0\n"));
    server.stop().await;
}

#[test]
fn gzip_is_accepted_unless_its_quality_is_zero() {
    for (accepted, gzip) in [
        ("gzip", true),
        ("br, GZIP; q=0.1", true),
        ("gzip;q=0", false),
        ("identity", false),
        ("", false),
    ] {
        let headers = [(ACCEPT_ENCODING, HeaderValue::from_static(accepted))];
        assert_eq!(
            accepts_gzip(&headers.into_iter().collect()),
            gzip,
            "{accepted}"
        );
    }
    assert!(!accepts_gzip(&HeaderMap::new()));
}

#[tokio::test]
async fn information_pages_hide_secrets() {
    let server = start(&[("ssl.keystore.password", "s3cret"), ("num.partitions", "7")]).await;
    let (status, body) = server.get("/config").await;
    assert_eq!(status, "200");
    assert!(
        body.contains("num.partitions=7") && !body.contains("ssl.keystore.password"),
        "{body}"
    );
    assert!(!body.contains("s3cret"));
    assert!(
        server
            .get("/version")
            .await
            .1
            .contains(env!("CARGO_PKG_VERSION"))
    );
    assert!(server.get("/").await.1.contains("127.0.0.1:9092"));
    assert_eq!(server.get("/nothing").await.0, "404");
    server.stop().await;
}

#[tokio::test]
async fn invalid_requests_do_not_affect_other_clients() {
    let server = start(&[]).await;
    let huge_header = format!("GET / HTTP/1.1\r\nx: {}\r\n\r\n", "a".repeat(250_000));
    let many_headers = format!("GET / HTTP/1.1\r\n{}\r\n", "x: y\r\n".repeat(1000));
    let table: [(&[u8], &str); 5] = [
        (b"\x00\x00\x00\x20 not http at all \r\n\r\n", "400"),
        (b"POST /metrics HTTP/1.1\r\nhost: x\r\ncontent-length: 9999999999\r\nconnection: close\r\n\r\n", "405"),
        (huge_header.as_bytes(), "431"),
        (many_headers.as_bytes(), "431"),
        (b"GET /../../etc/passwd HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n", "404"),
    ];
    for (bytes, status) in table {
        let response = server.send(bytes).await;
        let shown = String::from_utf8_lossy(&bytes[..bytes.len().min(40)]).into_owned();
        assert_eq!(
            response.split(' ').nth(1),
            Some(status),
            "{shown:?}: {response}"
        );
    }
    assert_eq!(server.get("/livez").await.0, "200");
    server.stop().await;
}

#[tokio::test]
async fn connections_that_are_held_open_keep_no_probe_out() {
    let whole = "GET /livez HTTP/1.1\r\nhost: x\r\n\r\n";
    let guesses = "GET / HTTP/1.1\r\nhost: x\r\nauthorization: Basic YTpi\r\n\r\n".repeat(100);
    for sent in ["", "GET /livez HT", whole, &guesses] {
        let server = start(&[("ottla.http.password", "secret")]).await;
        let mut held = Vec::new();
        for _ in 0..MAX_CONNECTIONS + 8 {
            let mut stream = TcpStream::connect(server.address).await.unwrap();
            stream.write_all(sent.as_bytes()).await.unwrap();
            held.push(stream);
        }
        let probe = tokio::time::timeout(Duration::from_secs(20), server.get("/livez"));
        assert_eq!(probe.await.unwrap().0, "200", "{sent}");
        let page = server.telemetry.render(false);
        let line = "ottla_limit_capacity{limit=\"http_connections\"} 64";
        assert!(page.lines().any(|found| found == line), "{page}");
        server.stop().await;
    }
}
