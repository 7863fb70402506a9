//! Dispatch, and the encoding of responses in every supported version. Encoding fails if a version lacks a field that is
//! set, which tests with a single version would not detect.

use ottla_controller::testing::service;
use ottla_metadata::controller_client::ControllerClient;
use ottla_metadata::service::MetadataService;
use ottla_node::broker::testing::broker;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::delete_topics_request::DeleteTopicState;
use ottla_protocol::messages::describe_configs_request::DescribeConfigsResource;
use ottla_protocol::messages::elect_leaders_request::TopicPartitions;
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::metadata_request::MetadataRequestTopic;
use ottla_protocol::messages::{alter_configs_request, *};
use uuid::Uuid;

use super::testing::call;
use super::*;

mod authorization;
mod outcomes;

fn text(text: &'static str) -> StrBytes {
    StrBytes::from_static_str(text)
}

fn name(name: &'static str) -> TopicName {
    TopicName(text(name))
}

fn new_topic(topic: &'static str, partitions: i32) -> CreatableTopic {
    CreatableTopic::default()
        .with_name(name(topic))
        .with_num_partitions(partitions)
        .with_replication_factor(1)
}

/// A service with topic `t`, which has two partitions.
async fn with_topic() -> MetadataService {
    let metadata = service(&[]);
    let request = CreateTopicsRequest::default().with_topics(vec![new_topic("t", 2)]);
    let created = metadata.controller.create_topics(request).await.unwrap();
    assert_eq!(created.topics[0].error_code, 0);
    metadata
}

/// A service whose controller is not running.
async fn without_controller() -> MetadataService {
    let (controller, mailbox) = ControllerClient::new();
    drop(mailbox);
    let service = with_topic().await;
    MetadataService::new(
        service.cluster_id.clone(),
        service.config.clone(),
        service.cache.clone(),
        controller,
        1.into(),
    )
}

#[tokio::test]
async fn topic_responses_are_encodable_in_all_versions() {
    for metadata in [with_topic().await, without_controller().await] {
        let broker = broker(metadata);
        for version in 2..=7_i16 {
            let config = CreatableTopicConfig::default()
                .with_name(text("nope"))
                .with_value(Some(text("1")));
            let topics = vec![
                new_topic(
                    ["v0", "v1", "v2", "v3", "v4", "v5", "v6", "v7"]
                        [version.unsigned_abs() as usize],
                    1,
                ),
                new_topic("t", 1),
                new_topic("u", 1).with_configs(vec![config]),
                new_topic("w", 1),
                new_topic("w", 1),
            ];
            let request = CreateTopicsRequest::default().with_topics(topics);
            call::<create_topics::CreateTopics>(&broker, version, &request).await;
        }
        for version in 0..=3_i16 {
            let grow = |topic, count| {
                CreatePartitionsTopic::default()
                    .with_name(name(topic))
                    .with_count(count)
                    .with_assignments(None)
            };
            let count = 3 + i32::from(version);
            let request = CreatePartitionsRequest::default()
                .with_topics(vec![grow("t", count), grow("none", 1)]);
            call::<create_partitions::CreatePartitions>(&broker, version, &request).await;
        }
        for version in 1..=6_i16 {
            let topic = ["v1", "v2", "v3", "v4", "v5", "v6"][version.unsigned_abs() as usize - 1];
            let request = if version < 6 {
                DeleteTopicsRequest::default().with_topic_names(vec![
                    name(topic),
                    name("none"),
                    name("x"),
                    name("x"),
                ])
            } else {
                let by_name = DeleteTopicState::default().with_name(Some(name(topic)));
                let by_id = DeleteTopicState::default()
                    .with_name(None)
                    .with_topic_id(Uuid::from_u128(7));
                let neither = DeleteTopicState::default().with_name(None);
                DeleteTopicsRequest::default().with_topics(vec![by_name, by_id, neither])
            };
            call::<delete_topics::DeleteTopics>(&broker, version, &request).await;
        }
    }
}

#[tokio::test]
async fn config_responses_are_encodable_in_all_versions() {
    for metadata in [with_topic().await, without_controller().await] {
        let broker = broker(metadata);
        let ask = |resource_type, resource| {
            DescribeConfigsResource::default()
                .with_resource_type(resource_type)
                .with_resource_name(text(resource))
                .with_configuration_keys(None)
        };
        for version in 0..=4_i16 {
            let request = DescribeConfigsRequest::default()
                .with_resources(vec![
                    ask(2, "t"),
                    ask(4, "1"),
                    ask(4, ""),
                    ask(2, "none"),
                    ask(9, "x"),
                ])
                .with_include_synonyms(version >= 1)
                .with_include_documentation(version >= 3);
            call::<describe_configs::DescribeConfigs>(&broker, version, &request).await;
        }
        for version in 0..=1_i16 {
            let config = AlterableConfig::default()
                .with_name(text("retention.ms"))
                .with_value(Some(text("1")));
            let alter = |topic| {
                AlterConfigsResource::default()
                    .with_resource_type(2)
                    .with_resource_name(text(topic))
                    .with_configs(vec![config.clone()])
            };
            let request = IncrementalAlterConfigsRequest::default()
                .with_resources(vec![alter("t"), alter("none")]);
            call::<incremental_alter_configs::IncrementalAlterConfigs>(&broker, version, &request)
                .await;
        }
        for version in 0..=2_i16 {
            let alter = |topic| {
                alter_configs_request::AlterConfigsResource::default()
                    .with_resource_type(2)
                    .with_resource_name(text(topic))
            };
            let request =
                AlterConfigsRequest::default().with_resources(vec![alter("t"), alter("none")]);
            call::<alter_configs::AlterConfigs>(&broker, version, &request).await;
        }
    }
}

#[tokio::test]
async fn cluster_responses_are_encodable_in_all_versions() {
    for metadata in [with_topic().await, without_controller().await] {
        let broker = broker(metadata);
        for version in 0..=13_i16 {
            let topic = |topic| MetadataRequestTopic::default().with_name(Some(name(topic)));
            for request in [
                MetadataRequest::default().with_topics(Some(vec![
                    topic("t"),
                    topic("auto"),
                    topic("a b"),
                ])),
                MetadataRequest::default().with_topics(None),
            ] {
                let request = request
                    .with_include_cluster_authorized_operations((8..=10).contains(&version))
                    .with_include_topic_authorized_operations(version >= 8);
                call::<metadata::Metadata>(&broker, version, &request).await;
            }
        }
        // No client library can encode this request in version 11, but other clients can send it.
        let by_id = MetadataRequestTopic::default()
            .with_name(None)
            .with_topic_id(Uuid::from_u128(5));
        for version in 10..=13_i16 {
            let request = MetadataRequest::default().with_topics(Some(vec![by_id.clone()]));
            call::<metadata::Metadata>(&broker, version, &request).await;
        }
        for version in 0..=2_i16 {
            for endpoint_type in [1, 2, 9] {
                let request = DescribeClusterRequest::default()
                    .with_endpoint_type(endpoint_type)
                    .with_include_fenced_brokers(version >= 2);
                call::<describe_cluster::DescribeCluster>(&broker, version, &request).await;
            }
        }
        let request = DescribeTopicPartitionsRequest::default().with_response_partition_limit(1);
        let response =
            call::<describe_topic_partitions::DescribeTopicPartitions>(&broker, 0, &request).await;
        assert!(response.next_cursor.is_some());
        call::<list_partition_reassignments::ListPartitionReassignments>(
            &broker,
            0,
            &Default::default(),
        )
        .await;
    }
}

#[tokio::test]
async fn election_producer_id_and_coordinator_responses_are_encodable_in_all_versions() {
    for metadata in [with_topic().await, without_controller().await] {
        let broker = broker(metadata);
        for version in 0..=2_i16 {
            for election_type in [0, 1, 9] {
                let partitions = TopicPartitions::default()
                    .with_topic(name("t"))
                    .with_partitions(vec![0, 9]);
                let request = ElectLeadersRequest::default()
                    .with_election_type(election_type)
                    .with_topic_partitions(Some(vec![partitions]));
                call::<elect_leaders::ElectLeaders>(&broker, version, &request).await;
            }
        }
        for version in 0..=5_i16 {
            for transactional_id in [None, Some(TransactionalId(text("tx")))] {
                let request = InitProducerIdRequest::default()
                    .with_transactional_id(transactional_id)
                    .with_producer_id(ProducerId(-1))
                    .with_producer_epoch(-1);
                call::<init_producer_id::InitProducerId>(&broker, version, &request).await;
            }
        }
        for version in 0..=6_i16 {
            let request = if version < 4 {
                FindCoordinatorRequest::default().with_key(text("g"))
            } else {
                FindCoordinatorRequest::default().with_coordinator_keys(vec![text("g"), text("")])
            };
            call::<find_coordinator::FindCoordinator>(&broker, version, &request).await;
        }
    }
}

#[test]
fn the_error_for_an_old_client_names_the_setting_to_change() {
    let refusal = |api_key, api_version| {
        let prefix = RequestPrefix {
            api_key,
            api_version,
            correlation_id: 1,
        };
        find_in(APIS, prefix).unwrap_err().to_string()
    };
    let old = refusal(1, 3);
    assert!(
        old.starts_with("Fetch version 3 is not supported, only 4 to 18. ")
            && old.contains("`kafka_version` of telegraf"),
        "{old}"
    );
    assert_eq!(
        refusal(1, 19),
        "Fetch version 19 is not supported, only 4 to 18"
    );
}
