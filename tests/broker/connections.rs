//! Many clients, slow clients and too many clients must not affect others.

use std::time::Duration;

use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{ApiVersionsRequest, IncrementalAlterConfigsRequest};
use ottla_tests::client::Client;
use ottla_tests::node::{Node, eventually};
use ottla_tests::{TestBroker, records};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

/// Much longer than any of these operations should take.
const LIMIT: Duration = Duration::from_secs(20);

/// A client that announces a request of `length` bytes, but sends only `bytes` of them.
async fn stalled(broker: &TestBroker, length: u32, bytes: usize) -> TcpStream {
    let client = TcpStream::connect(broker.addr()).await;
    let mut client = client.expect("the broker accepts connections");
    let request = [&length.to_be_bytes()[..], &vec![0; bytes]].concat();
    client
        .write_all(&request)
        .await
        .expect("the broker reads the request");
    client
}

#[tokio::test]
async fn slow_clients_do_not_block_large_requests_of_others() {
    let memory = [("ottla.receive.memory.bytes", "2097152")];
    let broker = TestBroker::start_with(&memory).await;
    let mut good = broker.client().await;
    good.create_topic("t", 1, &[]).await;
    let large = "x".repeat(500_000);
    let mut slow = Vec::new();
    for (length, bytes) in [(50 << 20, 1), (1_000_000, 900_000)] {
        // In total they announce, and later also send, more than the buffer memory.
        for _ in 0..6 {
            slow.push(stalled(&broker, length, bytes).await);
        }
        for _ in 0..3 {
            let produce = good.produce("t", 0, records::batch(&[&large]));
            let produced = tokio::time::timeout(LIMIT, produce).await;
            assert_eq!(produced.expect("no wait").error_code, 0);
        }
    }
}

#[tokio::test]
async fn a_client_beyond_max_connections_waits_until_another_disconnects() {
    let broker = TestBroker::start_with(&[("max.connections", "2")]).await;
    let (mut first, second) = (broker.client().await, broker.client().await);
    let request = ApiVersionsRequest::default();
    let ask = |mut client: Client| async move {
        client.call(0, &request).await;
        client
    };
    let mut third = tokio::spawn(ask.clone()(broker.client().await));
    assert!(
        tokio::time::timeout(Duration::from_millis(50), &mut third)
            .await
            .is_err()
    );
    drop(second);
    let _third = tokio::time::timeout(LIMIT, third).await.unwrap().unwrap();

    let fourth = tokio::spawn(ask(broker.client().await));
    let raised = AlterableConfig::default()
        .with_name(StrBytes::from_static_str("max.connections"))
        .with_value(Some(StrBytes::from_static_str("3")));
    let all_brokers = AlterConfigsResource::default()
        .with_resource_type(4)
        .with_configs(vec![raised]);
    let alter = IncrementalAlterConfigsRequest::default().with_resources(vec![all_brokers]);
    let altered = first.call(1, &alter).await;
    assert_eq!(altered.responses[0].error_code, 0, "{altered:?}");
    tokio::time::timeout(LIMIT, fourth).await.unwrap().unwrap();
}

#[tokio::test]
async fn without_file_descriptors_only_new_connections_are_closed() {
    let dir = tempfile::tempdir().unwrap();
    let program = env!("CARGO_BIN_EXE_ottla-under-test");
    let broker = Node::on(program, dir.path()).with_open_files(100).started();
    let mut old = Client::connect(broker.addr()).await;
    let mut open = Vec::new();
    loop {
        let mut client = TcpStream::connect(broker.addr()).await.unwrap();
        // The response to ApiVersions 0, or an error if the connection was closed.
        client
            .write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 1, 0xff, 0xff])
            .await
            .unwrap();
        let answer = tokio::time::timeout(LIMIT, client.read_u32()).await;
        if answer.expect("a response or a closed connection").is_err() {
            break;
        }
        open.push(client);
        assert!(open.len() < 100);
    }
    // The log of a new partition needs file descriptors.
    old.create_topic("new", 3, &[]).await;
    for partition in 0..3 {
        let produced = old.produce("new", partition, records::batch(&["x"])).await;
        assert_eq!(produced.error_code, 0);
    }
    drop(open);
    let status = eventually(|| match broker.ask("cluster status --verbose", "") {
        Err(text) if text.contains("is unhealthy") => Ok(text),
        other => Err(format!("{other:?}")),
    });
    assert!(status.contains("too few file descriptors"), "{status}");
}

#[tokio::test]
async fn a_malformed_first_request_is_reported_with_its_api_and_its_client() {
    let dir = tempfile::tempdir().unwrap();
    let broker = Node::on(env!("CARGO_BIN_EXE_ottla-under-test"), dir.path()).started();
    let mut client = Client::connect(broker.addr()).await;
    // FindCoordinator v0 of the client `app`, with null as its group.
    client
        .send_raw(b"\0\0\0\x0f\0\x0a\0\0\0\0\0\x01\0\x03app\xff\xff")
        .await;
    assert_eq!(client.receive_raw().await, None);
    let status = broker.ask("cluster status --verbose", "").unwrap();
    let expected = "client app have failed recently: its FindCoordinator request of version 0";
    assert!(status.contains(expected), "{status}");
}
