use ottla_metadata::record::ConfigRecord;
use ottla_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{
    AlterConfigsRequest, CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest,
    IncrementalAlterConfigsRequest, TopicName, alter_configs_request,
};
use ottla_tiering::record::TOPIC;

use super::*;

const INVALID_CONFIG: i16 = 40;
const POLICY_VIOLATION: i16 = 44;

/// A client has created the topic with a limited retention, beside the tiered topic `t`.
fn with_map() -> Cluster {
    let mut cluster = cluster(&[(&[1], &[1], 1)]);
    force(&mut cluster, "t", "remote.storage.enable", "true");
    let retention = CreatableTopicConfig::default()
        .with_name(text("retention.ms"))
        .with_value(Some(text("1000")));
    let topic = CreatableTopic::default()
        .with_name(TopicName(text(TOPIC)))
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(vec![retention]);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    cluster.run(|controller| controller.create_topics(&request));
    cluster
}

/// Set a config without any check, as an earlier release did.
fn force(cluster: &mut Cluster, topic: &str, name: &str, value: &str) {
    let record = ConfigRecord {
        resource_type: 2,
        resource_name: topic.into(),
        name: name.into(),
        value: Some(value.into()),
    };
    cluster.image.replay(&record.into()).unwrap();
}

fn alter(cluster: &mut Cluster, name: &str, value: Option<&str>) -> i16 {
    let config = AlterableConfig::default()
        .with_name(text(name))
        .with_config_operation(i8::from(value.is_none()))
        .with_value(value.map(text));
    let resource = AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(TOPIC))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    cluster
        .run(|controller| controller.incremental_alter_configs(&request))
        .responses[0]
        .error_code
}

fn delete(cluster: &mut Cluster, name: &str) -> i16 {
    let request = DeleteTopicsRequest::default().with_topic_names(vec![TopicName(text(name))]);
    cluster
        .run(|controller| controller.delete_topics(&request, 5))
        .responses[0]
        .error_code
}

#[test]
fn the_topic_gets_and_keeps_the_configs_that_lose_no_record() {
    let mut cluster = with_map();
    assert_eq!(cluster.image.configs.topic(TOPIC)["retention.ms"], "-1");
    for (name, value) in [
        ("retention.ms", Some("1000")),
        ("retention.ms", None),
        ("retention.bytes", Some("1000")),
        ("cleanup.policy", Some("compact")),
        ("cleanup.policy", None),
        ("unclean.leader.election.enable", Some("true")),
    ] {
        assert_eq!(alter(&mut cluster, name, value), INVALID_CONFIG, "{name}");
    }
    let without_configs = alter_configs_request::AlterConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(TOPIC));
    let request = AlterConfigsRequest::default().with_resources(vec![without_configs]);
    let response = cluster.run(|controller| controller.alter_configs(&request));
    assert_eq!(response.responses[0].error_code, INVALID_CONFIG);

    force(&mut cluster, TOPIC, "retention.ms", "1000");
    assert_eq!(alter(&mut cluster, "min.insync.replicas", Some("2")), 0);
    assert_eq!(alter(&mut cluster, "retention.ms", Some("-1")), 0);
}

#[test]
fn the_topic_stays_as_it_is_while_a_topic_is_tiered() {
    let mut cluster = with_map();
    let more = CreatePartitionsTopic::default()
        .with_name(TopicName(text(TOPIC)))
        .with_assignments(None)
        .with_count(2);
    let request = CreatePartitionsRequest::default().with_topics(vec![more]);
    let response = cluster.run(|controller| controller.create_partitions(&request));
    assert_eq!(response.results[0].error_code, POLICY_VIOLATION);
    assert_eq!(delete(&mut cluster, TOPIC), POLICY_VIOLATION);

    let id = cluster.topic("t").id();
    assert_eq!(delete(&mut cluster, "t"), 0);
    assert!(cluster.image.topics.removed.iter().eq([id]));
    assert_eq!(delete(&mut cluster, TOPIC), 0);
}
