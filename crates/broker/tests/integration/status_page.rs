//! The status pages of a running broker.

use std::sync::Arc;

use bytes::Bytes;
use ottla_broker::config::BrokerConfig;
use ottla_broker::server::RunningBroker;
use ottla_protocol::api as wire;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::{
    MetadataRequest, TopicName, metadata_request::MetadataRequestTopic,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Asks for a topic, which creates it. The connection stays open.
async fn create(broker: &RunningBroker, client: &str, topic: &'static str) -> TcpStream {
    let mut stream = TcpStream::connect(broker.addresses()[0].1).await.unwrap();
    let name = TopicName(StrBytes::from_static_str(topic));
    let request = MetadataRequest::default()
        .with_allow_auto_topic_creation(true)
        .with_topics(Some(vec![
            MetadataRequestTopic::default().with_name(Some(name)),
        ]));
    let frame = wire::encode_request(9, 1, client, &request).unwrap();
    stream.write_all(&frame).await.unwrap();
    let mut response = vec![0; usize::try_from(stream.read_i32().await.unwrap()).unwrap()];
    stream.read_exact(&mut response).await.unwrap();
    wire::decode_response::<MetadataRequest>(&mut Bytes::from(response), 9).unwrap();
    stream
}

/// The page, if it is found.
async fn page(broker: &RunningBroker, path: &'static str, query: &'static str) -> Option<String> {
    let pages = Arc::clone(broker.telemetry().status_pages.get().unwrap());
    let page = tokio::task::spawn_blocking(move || pages.render(path, query).unwrap());
    let page = page.await.unwrap();
    page.is_found.then_some(page.html)
}

#[tokio::test(flavor = "multi_thread")]
async fn pages_show_topics_and_clients() {
    let dir = tempfile::tempdir().unwrap();
    let overrides = [
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("log.dirs", dir.path().to_str().unwrap()),
        ("num.partitions", "3"),
    ];
    let broker = RunningBroker::start(BrokerConfig::with_overrides(overrides).unwrap())
        .await
        .unwrap();
    broker.loaded().await;

    let empty = page(&broker, "/", "").await.unwrap();
    let address = broker.addresses()[0].1;
    let example = format!("echo hello | ottla produce greetings -b {address}");
    assert!(empty.contains(&example), "{empty}");

    let _client = create(&broker, "<b>client</b>", "orders").await;
    for path in ["/", "/topics"] {
        let html = page(&broker, path, "").await.unwrap();
        assert!(
            html.contains("<a href=\"/topics/orders\"><bdi>orders</bdi></a>"),
            "{html}"
        );
    }
    let topic = page(&broker, "/topics/orders", "").await.unwrap();
    assert!(topic.contains("<h2>3 partitions</h2>"), "{topic}");
    let clients = page(&broker, "/clients", "q=CLIENT").await.unwrap();
    assert!(
        clients.contains("<bdi>&lt;b&gt;client&lt;/b&gt;</bdi>"),
        "{clients}"
    );
    assert!(
        !page(&broker, "/topics", "q=other")
            .await
            .unwrap()
            .contains("/topics/orders")
    );
    for path in [
        "/topics/other",
        "/groups/other",
        "/groups/",
        "/clients/other",
    ] {
        assert_eq!(page(&broker, path, "").await, None, "{path}");
    }
    broker.stop().await.unwrap();
}
