//! No API bypasses `outcomes.rs`, and what passes there reaches the list of problems.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use ottla_diagnosis::failing_clients::find_failing_clients;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::record::{PartitionRecord, TopicRecord};
use ottla_node::broker::testing::{NOW, broker_with, fixed};
use ottla_node::client_usage::handles;
use ottla_node::client_usage::note::Note;
use ottla_node::client_usage::refusal::Refusal;
use ottla_partition::quota::QuotaKind;
use ottla_protocol::ResponseError as E;
use ottla_protocol::api::encode_request;
use ottla_protocol::declared::ottla_diagnosis::OttlaDiagnosisResponse;
use ottla_protocol::declared::streams_group_heartbeat::{Status, StreamsGroupHeartbeatResponse};
use ottla_protocol::ids::{BrokerId, PartitionIndex, TopicId};
use ottla_protocol::kafka_protocol::protocol::Encodable;
use ottla_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use ottla_runtime::clock::ManualClock;
use ottla_security::{Operation, Resource};
use ottla_telemetry::problem::{Problem, Problems, Purpose, Severity};

use super::*;
use crate::testing::{connection, context};

fn all_apis() -> impl Iterator<Item = &'static Api> {
    [APIS, OWN_APIS, CONTROLLER_APIS, OWN_CONTROLLER_APIS]
        .into_iter()
        .flatten()
}

/// Responses in which every list has an element and every error code is set. In a flexible version, nothing but twos
/// gives that.
fn full_responses(api: &Api) -> Vec<(i16, Bytes)> {
    let sample = |bytes: &'static [u8]| vec![(0, Bytes::from_static(bytes))];
    match api.name {
        "ApiVersions" | "SaslHandshake" => sample(&[0, 2, 0, 0, 0, 0]),
        "OffsetDelete" => sample(&[
            0, 2, 0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 2,
        ]),
        // It knows the tag 2, whose value is no pair of twos.
        "OttlaHealth" if api.min > 0 => {
            let response = OttlaDiagnosisResponse {
                error_code: 2,
                ..Default::default()
            };
            let mut bytes = BytesMut::new();
            response.encode(&mut bytes, api.max).unwrap();
            vec![(api.max, bytes.freeze())]
        }
        _ => {
            let is_flexible = |version: &i16| {
                ApiKey::try_from(api.key)
                    .map_or(true, |key| key.request_header_version(*version) >= 2)
            };
            let versions = (api.min..=api.max).filter(is_flexible);
            Vec::from_iter(versions.map(|version| (version, vec![2; 4096].into())))
        }
    }
}

#[tokio::test]
async fn every_api_lists_every_error_code_of_its_response() {
    let broker = broker(service(&[]));
    let connection = connection("PLAINTEXT", "192.0.2.1:9092");
    for api in all_apis() {
        let context = context(&connection, api.name);
        let mut versions = 0;
        for (version, bytes) in full_responses(api) {
            let mut errors =
                Outcomes::for_request(&broker, &context, (api.key, api.name), About::default());
            let Some(response) = (api.list_errors)(version, bytes, &mut errors) else {
                continue;
            };
            // CreateTopics says in this field that the configs of a topic that it has created are left out.
            let response = response.replace("topic_config_error_code", "");
            let codes = response.matches("error_code: ").count();
            let codes = codes - response.matches("error_code: 0").count();
            assert!(codes > 0, "{} v{version}: {response}", api.name);
            assert_eq!(
                errors.errors_seen, codes,
                "{} v{version}: {response}",
                api.name
            );
            versions += 1;
        }
        assert!(versions > 0, "{} needs a sample response", api.name);
    }
}

/// Whether a request reaches [`Outcomes`], which takes the notes of its connection. `None` if it is not valid.
async fn is_observed(broker: &Broker, api: &Api, version: i16, body: Bytes) -> Option<bool> {
    let connection = connection("PLAINTEXT", "192.0.2.1:9092");
    let context = context(&connection, api.name);
    let request = pin!(async {
        handles::explain(Note::for_denial(Operation::Read, Resource::Cluster, false));
        let reply = (api.run)(broker, &context, version, body).await;
        let is_valid = !matches!(reply, Err(RequestError::Undecodable(_)));
        is_valid.then(|| handles::take_notes().is_empty())
    });
    handles::keep(request).await
}

#[tokio::test(start_paused = true)]
async fn every_api_passes_its_response_on_in_every_version() {
    let class = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let broker = broker(service(&[("authorizer.class.name", class)]));
    for api in all_apis() {
        for version in api.min..=api.max {
            // Zeros are a request of a classic version, and ones or twos one of a flexible version.
            let bodies = [0, 1, 2]
                .into_iter()
                .flat_map(|byte| (0..600).map(move |len| vec![byte; len]));
            let mut observed = None;
            for body in bodies {
                observed = is_observed(&broker, api, version, body.into()).await;
                if observed.is_some() {
                    break;
                }
            }
            assert_eq!(observed, Some(true), "{} v{version}", api.name);
        }
    }
}

/// A broker that leads `t-0`. `t-1` has no leader.
fn broker_with_topic() -> (Broker, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::new(NOW));
    let image = image_with_topic([(0, 1, 1), (1, 2, -1)]);
    (broker_with(fixed(image), Arc::clone(&clock) as _), clock)
}

/// Each partition of `t` has an index, a replica and a leader.
fn image_with_topic(partitions: [(i32, i32, i32); 2]) -> MetadataImage {
    let topic_id = TopicId(Uuid::from_u128(100));
    let mut image = MetadataImage::default();
    let name = "t".to_owned();
    image
        .replay(&TopicRecord { name, topic_id }.into())
        .unwrap();
    for (index, replica, leader) in partitions {
        let partition = PartitionRecord {
            topic_id,
            partition_id: PartitionIndex(index),
            replicas: vec![BrokerId(replica)],
            isr: vec![BrokerId(replica)],
            leader: BrokerId(leader),
            ..Default::default()
        };
        image.replay(&partition.into()).unwrap();
    }
    image
}

async fn send<R: Request>(broker: &Broker, client: &str, version: i16, request: &R) {
    let mut body = encode_request(version, 1, client, request)
        .unwrap()
        .slice(4..);
    let api = find(broker, RequestPrefix::read(&body).unwrap()).unwrap();
    wire::decode_request_header(&mut body).unwrap();
    let connection = connection("PLAINTEXT", "192.0.2.1:9092");
    let mut context = context(&connection, api.name);
    context.client_id = Some(StrBytes::from_string(client.to_owned()));
    let request = pin!((api.run)(broker, &context, version, body));
    handles::keep(request).await.unwrap();
}

async fn fetch(broker: &Broker, client: &str, partition: i32, offset: i64) {
    fetch_in_epoch(broker, client, partition, offset, -1).await;
}

async fn fetch_in_epoch(broker: &Broker, client: &str, partition: i32, offset: i64, epoch: i32) {
    let partition = FetchPartition::default()
        .with_current_leader_epoch(epoch)
        .with_partition(partition)
        .with_fetch_offset(offset)
        .with_partition_max_bytes(1);
    let topic = FetchTopic::default()
        .with_topic(name("t"))
        .with_partitions(vec![partition]);
    send(
        broker,
        client,
        12,
        &FetchRequest::default().with_topics(vec![topic]),
    )
    .await;
}

fn report(broker: &Broker) -> Vec<Problem> {
    let mut found = Problems::new(Purpose::Report, NOW, broker.clock().monotonic());
    find_failing_clients(broker, &broker.metadata().image(), &mut found);
    found.into_list()
}

/// The kind and the line of each problem, sorted.
fn problems(broker: &Broker) -> Vec<String> {
    let all = report(broker).into_iter();
    let mut lines = Vec::from_iter(all.map(|it| format!("{}: {}", it.kind.name(), it.line())));
    lines.sort();
    lines
}

#[tokio::test]
async fn a_topic_id_of_zeros_is_not_taken_for_that_of_a_deleted_topic() {
    let (broker, clock) = broker_with_topic();
    let topic = FetchTopic::default().with_partitions(vec![FetchPartition::default()]);
    let request = FetchRequest::default().with_topics(vec![topic]);
    for _ in 0..30 {
        clock.advance(Duration::from_secs(1));
        send(&broker, "app", 13, &request).await;
    }
    let lines = problems(&broker);
    assert!(lines.concat().contains("sends no topic id"), "{lines:?}");
}

#[tokio::test]
async fn an_invalid_request_is_reported_with_the_check_that_it_fails() {
    let (broker, _) = broker_with_topic();
    let hello = ottla_protocol::messages::ApiVersionsRequest::default()
        .with_client_software_name("My Console".into())
        .with_client_software_version("1".into());
    send(&broker, "console", 3, &hello).await;
    assert!(problems(&broker)[0].contains("its software name \"My Console\""));
    let init = ottla_protocol::messages::InitProducerIdRequest::default()
        .with_transactional_id(Some(StrBytes::default().into()));
    send(&broker, "ledger", 4, &init).await;
    assert!(
        problems(&broker)
            .concat()
            .contains("its transactional.id is an empty string")
    );
}

#[tokio::test]
async fn a_missing_authorizer_is_noted_only_for_a_client_that_needs_certain_acls() {
    let (broker, _) = broker_with_topic();
    let all = ottla_protocol::messages::DescribeAclsRequest::default()
        .with_resource_name_filter(None)
        .with_principal_filter(None);
    send(&broker, "dashboard", 3, &all).await;
    assert_eq!(problems(&broker), [""; 0]);
    let of_topic = all.with_resource_name_filter(Some("t".into()));
    send(&broker, "provisioner", 3, &of_topic).await;
    let line = problems(&broker).concat();
    assert!(
        line.contains("provisioner") && line.contains("SECURITY_DISABLED"),
        "{line}"
    );
}

#[tokio::test]
async fn writes_that_take_many_seconds_are_a_warning_although_they_are_far_apart() {
    let (broker, clock) = broker_with_topic();
    let client = ottla_node::client_usage::Client::new("", "shop", [192, 0, 2, 9].into());
    let wait = Duration::from_secs(15);
    for _ in 0..3 {
        assert_eq!(problems(&broker), [""; 0]);
        clock.advance(wait);
        let refusal = Refusal::for_slow_response("Produce", "t", Duration::ZERO, wait);
        broker.usage.add_to_streak(&client, &refusal);
    }
    let problem = report(&broker).pop().unwrap();
    assert_eq!(problem.severity, Severity::Warning);
    assert!(problem.text.contains("keep taking several seconds"));
}

#[tokio::test]
async fn endless_retries_are_reported_with_their_reason_until_they_succeed() {
    let (broker, clock) = broker_with_topic();
    for _ in 0..=20 {
        assert_eq!(problems(&broker), [""; 0]);
        clock.advance(Duration::from_secs(1));
        fetch(&broker, "ahead", 0, 7).await;
        fetch(&broker, "typo", 9, 0).await;
        fetch(&broker, "patient", 1, 0).await;
        // As with auto.offset.reset.
        fetch(&broker, "resets", 0, -1).await;
        fetch(&broker, "resets", 0, 0).await;
    }
    let refused = |client: &str, reason: &str, error: &str| {
        format!(
            "requests_refused: the requests of client {client} for topic t keep being refused: {reason} (Fetch fails \
             with {error}); last from 192.0.2.9"
        )
    };
    let mut expected = vec![
        "reads_failing: reads from topic t keep failing: t-1 has no leader, because its only replica is on broker 2 (Fetch fails with NOT_LEADER_OR_FOLLOWER)".to_owned(),
        refused("ahead", "in t-0, offset 7 is not between 0 and 0", "OFFSET_OUT_OF_RANGE"),
        refused("typo", "it asks for partition 9, but the topic has 2 partitions, numbered from 0", "UNKNOWN_TOPIC_OR_PARTITION"),
    ];
    assert_eq!(problems(&broker), expected);
    fetch(&broker, "ahead", 0, 0).await;
    expected.remove(1);
    assert_eq!(problems(&broker), expected);
    clock.advance(Duration::from_secs(313));
    assert_eq!(problems(&broker), [""; 0]);
}

#[tokio::test]
async fn the_advice_for_a_wrong_position_follows_what_the_client_has_sent() {
    for (epoch, offset, advice) in [
        (-1, 7, "has not reached that offset"),
        (-1, -1, "needs a real offset"),
        (5, 0, "since recreated"),
    ] {
        let (broker, clock) = broker_with_topic();
        for _ in 0..=20 {
            clock.advance(Duration::from_secs(1));
            fetch_in_epoch(&broker, "app", 0, offset, epoch).await;
        }
        let problem = report(&broker).pop().unwrap();
        assert_eq!(problem.severity, Severity::Warning);
        assert!(problem.advice.contains(advice), "{problem:?}");
    }
}

#[tokio::test]
async fn a_client_that_gives_up_after_one_retriable_error_is_noted() {
    let (broker, clock) = broker_with_topic();
    fetch(&broker, "quitter", 0, 7).await;
    fetch(&broker, "resets", 0, -1).await;
    fetch(&broker, "redirected", 1, 0).await;
    clock.advance(Duration::from_secs(5));
    fetch(&broker, "resets", 0, 0).await;
    assert_eq!(problems(&broker), [""; 0]);
    clock.advance(Duration::from_secs(10));
    let lines = problems(&broker);
    assert!(
        lines.len() == 1 && lines[0].contains("client quitter for topic t have failed recently"),
        "{lines:?}"
    );
    clock.advance(Duration::from_secs(300));
    assert_eq!(problems(&broker), [""; 0]);
}

#[tokio::test]
async fn a_new_leader_is_not_blamed_for_its_earlier_redirects() {
    let (broker, clock) = broker_with_topic();
    for _ in 0..=20 {
        clock.advance(Duration::from_secs(1));
        fetch(&broker, "stale", 1, 0).await;
    }
    let mut found = Problems::new(Purpose::Report, NOW, broker.clock().monotonic());
    find_failing_clients(
        &broker,
        &image_with_topic([(0, 1, 1), (1, 1, 1)]),
        &mut found,
    );
    let problem = found.into_list().pop().unwrap();
    assert_eq!(problem.kind.name(), "requests_refused");
    assert!(problem.detail.contains("only since the last attempt"));
}

#[tokio::test]
async fn an_idempotent_script_raises_nothing_but_a_wrong_one_does() {
    let clock = Arc::new(ManualClock::new(NOW));
    let broker = broker_with(with_topic().await, Arc::clone(&clock) as _);
    for _ in 0..10 {
        clock.advance(Duration::from_secs(15));
        let create = |topic| CreateTopicsRequest::default().with_topics(vec![topic]);
        send(&broker, "script", 7, &create(new_topic("t", 2))).await;
        let delete = DeleteTopicsRequest::default().with_topic_names(vec![name("gone")]);
        send(&broker, "script", 5, &delete).await;
        send(
            &broker,
            "connect",
            7,
            &create(new_topic("configs", 1).with_replication_factor(3)),
        )
        .await;
    }
    let [line] = &problems(&broker)[..] else {
        panic!("{:?}", problems(&broker));
    };
    let error = ottla_telemetry::request::error_name(E::InvalidReplicationFactor.code());
    for part in [
        "client connect for topic configs",
        "replication factor of 3",
        &error,
    ] {
        assert!(line.contains(part), "{line}");
    }
}

#[tokio::test]
async fn a_crash_loop_is_reported_although_each_start_has_a_new_client_id() {
    let (broker, clock) = broker_with_topic();
    for _ in 0..4 {
        assert_eq!(problems(&broker), [""; 0]);
        clock.advance(Duration::from_secs(60));
        fetch(&broker, &format!("job-{}", Uuid::new_v4()), 0, 7).await;
        fetch(&broker, "healthy", 0, 0).await;
    }
    let lines = problems(&broker);
    assert!(
        lines.len() == 1 && lines[0].contains("the clients job-"),
        "{lines:?}"
    );
}

#[tokio::test]
async fn throttling_is_a_warning_only_if_requests_time_out() {
    let (broker, clock) = broker_with_topic();
    let connection = connection("PLAINTEXT", "192.0.2.1:9092");
    let context = context(&connection, "Produce");
    for (seconds, text) in [
        (
            29,
            "are slow: its quota producer_byte_rate has delayed the last one by 29 s",
        ),
        (30, "keep being throttled: its quota producer_byte_rate"),
    ] {
        for _ in 0..3 {
            clock.advance(Duration::from_secs(seconds));
            let kind = QuotaKind::Produce;
            let time = Duration::from_secs(seconds);
            broker.usage.throttled(&context, kind, time);
        }
        let problems = problems(&broker);
        assert!(
            problems.len() == 1 && problems[0].contains(text),
            "{problems:?}"
        );
    }
    clock.advance(Duration::from_secs(61));
    assert_eq!(problems(&broker), [""; 0]);
}

#[tokio::test]
async fn a_streams_topology_is_reported_while_its_topics_are_missing() {
    let (broker, clock) = broker_with_topic();
    let connection = connection("PLAINTEXT", "192.0.2.1:9092");
    let api = all_apis().find(|it| it.name == "StreamsGroupHeartbeat");
    let api = api.unwrap();
    let context = context(&connection, api.name);
    let heartbeat = |group, status_code| {
        let response = StreamsGroupHeartbeatResponse {
            status: Some(vec![Status {
                status_code,
                status_detail: "Source topics clicks are missing.".to_owned(),
            }]),
            ..Default::default()
        };
        let mut bytes = BytesMut::new();
        response.encode(&mut bytes, 0).unwrap();
        let about = About::group(group);
        let mut errors = Outcomes::for_request(&broker, &context, (api.key, api.name), about);
        (api.list_errors)(0, bytes.freeze(), &mut errors).unwrap();
    };
    for _ in 0..5 {
        assert_eq!(problems(&broker), [""; 0]);
        clock.advance(Duration::from_secs(5));
        heartbeat("lacks-topic", 1);
        heartbeat("is-delayed", 5);
    }
    let lines = problems(&broker);
    let names = |line: &String| line.contains("lacks-topic") && line.contains("clicks are missing");
    assert!(matches!(&lines[..], [line] if names(line)), "{lines:?}");
    clock.advance(Duration::from_secs(13));
    assert_eq!(problems(&broker), [""; 0]);
}
