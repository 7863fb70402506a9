//! The status pages of a running broker.

use std::io::Write;
use std::process::Stdio;
use std::sync::Arc;

use bytes::Bytes;
use ottla_broker::server::RunningBroker;
use ottla_config::BrokerConfig;
use ottla_protocol::api as wire;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{MetadataRequest, TopicName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::support;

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
    let pages = Arc::clone(broker.site().pages.get().unwrap());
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

/// The page with the records of `topic`, and whether it is found.
async fn records(broker: &RunningBroker, topic: &'static str, query: &str) -> (bool, String) {
    let pages = Arc::clone(broker.site().pages.get().unwrap());
    let query = query.to_owned();
    let page = tokio::task::spawn_blocking(move || pages.render_records(topic, &query).unwrap());
    let page = page.await.unwrap();
    (page.is_found, page.html)
}

/// Runs `ottla` with `input`.
async fn run(broker: &RunningBroker, arguments: &'static str, input: String) {
    let mut command = support::command();
    command.args(arguments.split(' '));
    command.env(
        "OTTLA_BOOTSTRAP_SERVER",
        broker.addresses()[0].1.to_string(),
    );
    let status = tokio::task::spawn_blocking(move || {
        let command = command.stdin(Stdio::piped()).stdout(Stdio::null());
        let mut child = command.spawn().unwrap();
        child
            .stdin
            .take()
            .unwrap()
            .write_all(input.as_bytes())
            .unwrap();
        child.wait().unwrap()
    });
    assert!(status.await.unwrap().success(), "{arguments}");
}

/// The offsets of the records on a page.
fn offsets(html: &str) -> Vec<i64> {
    let links = html.split("\">offset ").skip(1);
    let numbers = links.map(|rest| rest.split_once('<').unwrap().0);
    numbers.map(|number| number.parse().unwrap()).collect()
}

/// The query string of the link with this relation.
fn link(html: &str, relation: &str) -> Option<String> {
    let (before, _) = html.split_once(&format!("\" rel=\"{relation}\""))?;
    Some(before.rsplit_once("href=\"?")?.1.replace("&amp;", "&"))
}

#[tokio::test(flavor = "multi_thread")]
async fn records_are_paged_and_found() {
    let dir = tempfile::tempdir().unwrap();
    let overrides = [
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("log.dirs", dir.path().to_str().unwrap()),
        ("offsets.topic.num.partitions", "1"),
        ("group.initial.rebalance.delay.ms", "0"),
    ];
    let config = BrokerConfig::with_overrides(overrides).unwrap();
    let broker = RunningBroker::start(config).await.unwrap();
    broker.loaded().await;
    let now = std::fs::metadata(dir.path()).unwrap().modified().unwrap();
    let now = now
        .duration_since(std::time::UNIX_EPOCH)
        .unwrap()
        .as_millis();
    let mut lines = String::new();
    for n in 0..60 {
        let time = now + n;
        lines += &format!(
            r#"{{"key":"k{n}","value":{{"n":{n}}},"headers":{{"h":"<b>"}},"timestamp":{time}}}"#
        );
    }
    run(&broker, "produce t --json -z zstd", lines).await;

    let (_, newest) = records(&broker, "t", "").await;
    assert!(offsets(&newest).into_iter().eq((35..60).rev()), "{newest}");
    assert!(newest.contains("{\n  &quot;n&quot;: 59\n}") && newest.contains("&lt;b&gt;"));
    assert_eq!(link(&newest, "prev"), None);
    let (_, second) = records(&broker, "t", &link(&newest, "next").unwrap()).await;
    assert!(offsets(&second).into_iter().eq((10..35).rev()), "{second}");
    let (_, back) = records(&broker, "t", &link(&second, "prev").unwrap()).await;
    assert_eq!(offsets(&back), offsets(&newest));
    for (query, expected) in [
        ("from=57", &[57, 58, 59][..]),
        ("from=-2", &[58, 59]),
        (&format!("from=@{}", now + 58), &[58, 59]),
        ("key=k1", &[1]),
        ("text=%22N%22:+7", &[7]),
        ("partition=0&offset=12", &[12]),
    ] {
        let (is_found, html) = records(&broker, "t", query).await;
        assert!(is_found && offsets(&html) == expected, "{query}: {html}");
    }

    run(
        &broker,
        "topic create later -c message.timestamp.type=LogAppendTime -c ottla.delivery.delay.ms=3600000",
        String::new(),
    )
    .await;
    run(&broker, "produce later", "not-yet\n".to_owned()).await;
    run(&broker, "consume t --group g", String::new()).await;
    for (topic, query, expected, words) in [
        ("t", "from=soon", true, "Cannot begin at soon"),
        ("t", "partition=1", true, "no partition 1"),
        ("t", "offset=60", false, "no record at offset 60"),
        ("none", "", false, "no topic"),
        ("later", "", true, "not due yet"),
        ("later", "offset=0", false, "not due yet"),
        ("__consumer_offsets", "", false, "internal topics"),
    ] {
        let (is_found, html) = records(&broker, topic, query).await;
        let is_right = is_found == expected && html.contains(words);
        assert!(is_right && offsets(&html).is_empty(), "{query}: {html}");
    }
    assert_eq!(page(&broker, "/topics/t/records", "").await, None);
    broker.stop().await.unwrap();
}
