//! ApiVersions: the announced versions, and the response to unknown ones.

use bytes::{Buf, BufMut, BytesMut};
use ottla_handlers::APIS;
use ottla_protocol::messages::{ApiVersionsRequest, DescribeClusterRequest};
use ottla_tests::TestBroker;

fn frame(api_key: i16, version: i16, correlation_id: i32, rest: &[u8]) -> BytesMut {
    let mut frame = BytesMut::new();
    frame.put_i32(8 + rest.len() as i32);
    frame.put_i16(api_key);
    frame.put_i16(version);
    frame.put_i32(correlation_id);
    frame.extend_from_slice(rest);
    frame
}

fn software(name: &str, version: &str) -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(name.to_owned().into())
        .with_client_software_version(version.to_owned().into())
}

#[tokio::test]
async fn a_client_that_means_another_broker_has_to_bootstrap_again() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    let found = client.call(0, &DescribeClusterRequest::default()).await;
    let cluster = found.cluster_id.to_string();
    let node = found.brokers[0].broker_id.0;
    const INVALID_REQUEST: i16 = 42;
    const REBOOTSTRAP_REQUIRED: i16 = 129;
    for (cluster_id, node_id, expected) in [
        (Some(cluster.clone()), node, 0),
        (Some(cluster), node + 1, REBOOTSTRAP_REQUIRED),
        (Some("another".to_owned()), node, REBOOTSTRAP_REQUIRED),
        (None, -1, 0),
        (None, node, INVALID_REQUEST),
        (Some("another".to_owned()), -1, INVALID_REQUEST),
    ] {
        let request = software("ottla-test", "1.0")
            .with_cluster_id(cluster_id.map(Into::into))
            .with_node_id(node_id);
        let response = client.call(5, &request).await;
        assert_eq!(response.error_code, expected, "{request:?}");
    }
}

#[tokio::test]
async fn every_version_lists_every_api() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    for version in 0..=5 {
        let request = software("ottla-test", "1.0");
        let request = if version >= 3 {
            request
        } else {
            ApiVersionsRequest::default()
        };
        let response = client.call(version, &request).await;
        assert_eq!(response.error_code, 0, "version {version}");
        // Without those of client telemetry, which is off.
        assert_eq!(response.api_keys.len(), APIS.len() - 2);
        let produce = response
            .api_keys
            .iter()
            .find(|api| api.api_key == 0)
            .unwrap();
        assert_eq!(
            (produce.min_version, produce.max_version),
            (0, 13),
            "librdkafka needs 0 (KAFKA-18659)"
        );
        if version >= 3 {
            let finalized: Vec<_> = (response.finalized_features.iter())
                .map(|feature| (&*feature.name, feature.max_version_level))
                .collect();
            // Version 3 clients treat a minimum version of 0 as an error.
            let supports = (response.supported_features.iter())
                .any(|feature| &*feature.name == "group.version");
            assert!(finalized.contains(&("group.version", 1)), "{finalized:?}");
            assert_eq!(supports, version >= 4);
        }
    }
}

/// Clients infer features from announced versions, or send versions without checking whether they are announced.
#[test]
fn versions_that_old_clients_need_are_announced() {
    for (key, low, high, who) in [
        (0, 0, 7, "librdkafka: compression (KAFKA-18659), zstd"),
        (0, 8, 8, "kafka-python: Kafka 2.4"),
        (1, 4, 4, "librdkafka: batches of format 2"),
        (
            1,
            10,
            11,
            "librdkafka: zstd; kafka-python: Kafka 2.1 and 2.3",
        ),
        (2, 0, 1, "librdkafka before 1.8"),
        (3, 0, 5, "kafka-python: Kafka 1.0"),
        (8, 1, 2, "sarama up to 1.40; librdkafka: groups"),
        (9, 1, 2, "librdkafka: groups; kafka-python: Kafka 0.10.2"),
        (10, 0, 0, "librdkafka: groups, lz4"),
        (11, 0, 0, "librdkafka: groups, SASL"),
        (12, 0, 0, "librdkafka: groups"),
        (13, 0, 0, "librdkafka: groups"),
        (14, 0, 0, "librdkafka: groups"),
        (17, 0, 1, "librdkafka: SASL"),
        (19, 0, 1, "kafka-go, ruby-kafka; sarama as 0.11"),
        (20, 0, 0, "kafka-go, ruby-kafka"),
        (22, 0, 0, "librdkafka: idempotence"),
        (29, 0, 2, "Java 0.11; kafka-python: Kafka 2.5"),
        (32, 0, 0, "sarama as 1.0"),
        (35, 0, 0, "sarama up to 1.38"),
        (36, 0, 0, "librdkafka: SASL"),
    ] {
        let api = APIS.iter().find(|api| api.key == key).unwrap();
        assert!(
            api.announced_min <= low && high <= api.max,
            "API {key}: {who}"
        );
    }
}

#[tokio::test]
async fn an_unknown_version_gets_a_version_0_response_with_only_api_versions() {
    let broker = TestBroker::start().await;
    for version in [6, 99, i16::MAX, -1] {
        let mut client = broker.client().await;
        client.send_raw(&frame(18, version, 77, &[0xff; 20])).await;
        let mut answer = client.receive_raw().await.unwrap();
        assert_eq!(answer.get_i32(), 77);
        assert_eq!(answer.get_i16(), 35, "UNSUPPORTED_VERSION");
        assert_eq!(answer.get_i32(), 1, "one API");
        assert_eq!(
            (answer.get_i16(), answer.get_i16(), answer.get_i16()),
            (18, 0, 5)
        );
        assert!(!answer.has_remaining());
        // The client retries on the same connection.
        assert_eq!(
            client
                .call(0, &ApiVersionsRequest::default())
                .await
                .error_code,
            0
        );
    }
}

#[tokio::test]
async fn an_invalid_software_name_is_rejected() {
    let broker = TestBroker::start().await;
    let mut client = broker.client().await;
    let request = software("no spaces please", "1");
    assert_eq!(
        client.call(3, &request).await.error_code,
        42,
        "INVALID_REQUEST"
    );
}

#[tokio::test]
async fn unknown_apis_and_versions_close_the_connection() {
    let broker = TestBroker::start().await;
    for (key, version) in [
        (4, 0),
        (999, 0),
        (-1, 0),
        (3, 14),
        (3, -1),
        (0, 2),
        (1, 3),
        (1, 19),
    ] {
        let mut client = broker.client().await;
        client.send_raw(&frame(key, version, 1, &[0; 30])).await;
        assert!(
            client.receive_raw().await.is_none(),
            "API {key} version {version}"
        );
    }
}
