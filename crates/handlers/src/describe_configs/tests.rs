use ottla_config::TOPIC_KEYS;
use ottla_controller::testing::service;
use ottla_node::broker::testing::broker;
use ottla_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use ottla_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use ottla_protocol::messages::{CreateTopicsRequest, IncrementalAlterConfigsRequest, TopicName};

use super::*;
use crate::testing::call;

const TOPIC: i8 = 2;
const BROKER: i8 = 4;

fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

fn ask(resource_type: i8, name: &str, keys: Option<&[&str]>) -> DescribeConfigsRequest {
    let keys = keys.map(|keys| keys.iter().map(|key| text(key)).collect());
    let resource = DescribeConfigsResource::default()
        .with_resource_type(resource_type)
        .with_resource_name(text(name))
        .with_configuration_keys(keys);
    DescribeConfigsRequest::default()
        .with_resources(vec![resource])
        .with_include_synonyms(true)
}

/// Topic `t` has a retention of 5 s; the properties file and the cluster default have other values.
async fn cluster() -> Broker {
    let metadata = service(&[("log.retention.hours", "1"), ("ssl.key.password", "s3cret")]);
    let config = CreatableTopicConfig::default()
        .with_name(text("retention.ms"))
        .with_value(Some(text("5000")));
    let topic = CreatableTopic::default()
        .with_name(TopicName(text("t")))
        .with_num_partitions(1)
        .with_replication_factor(1)
        .with_configs(vec![config]);
    let created = metadata
        .controller
        .create_topics(CreateTopicsRequest::default().with_topics(vec![topic]))
        .await
        .unwrap();
    assert_eq!(created.topics[0].error_code, 0);
    let config = AlterableConfig::default()
        .with_name(text("log.retention.ms"))
        .with_value(Some(text("7000")));
    let all = AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![all]);
    let altered = metadata
        .controller
        .incremental_alter_configs(request)
        .await
        .unwrap();
    assert_eq!(altered.responses[0].error_code, 0);
    broker(metadata)
}

async fn only(broker: &Broker, request: &DescribeConfigsRequest) -> DescribeConfigsResult {
    let mut response = call::<DescribeConfigs>(broker, 4, request).await;
    assert_eq!(response.results.len(), 1);
    response.results.remove(0)
}

fn find<'a>(result: &'a DescribeConfigsResult, name: &str) -> &'a DescribeConfigsResourceResult {
    result
        .configs
        .iter()
        .find(|config| config.name.as_str() == name)
        .unwrap()
}

#[tokio::test]
async fn a_topic_config_includes_the_values_it_overrides() {
    let broker = cluster().await;
    let result = only(&broker, &ask(TOPIC, "t", Some(&["retention.ms"]))).await;
    assert_eq!((result.error_code, result.configs.len()), (0, 1));
    let config = &result.configs[0];
    assert_eq!(
        (
            config.value.as_ref().unwrap().as_str(),
            config.config_source
        ),
        ("5000", 1)
    );
    let synonyms: Vec<_> = config
        .synonyms
        .iter()
        .map(|synonym| {
            (
                synonym.name.as_str(),
                synonym.value.as_ref().map(|value| value.as_str()),
                synonym.source,
            )
        })
        .collect();
    assert_eq!(
        synonyms,
        [
            ("retention.ms", Some("5000"), 1),
            ("log.retention.ms", Some("7000"), 3),
            ("log.retention.hours", Some("1"), 4),
            ("log.retention.hours", Some("168"), 5),
        ]
    );
}

#[tokio::test]
async fn a_value_set_only_by_a_synonym_is_reported_as_default() {
    let metadata = service(&[("log.roll.hours", "2")]);
    let topic = CreatableTopic::default()
        .with_name(TopicName(text("t")))
        .with_num_partitions(1)
        .with_replication_factor(1);
    let request = CreateTopicsRequest::default().with_topics(vec![topic]);
    metadata.controller.create_topics(request).await.unwrap();
    let broker = broker(metadata);
    for (kind, name, key) in [(TOPIC, "t", "segment.ms"), (BROKER, "1", "log.roll.ms")] {
        let result = only(&broker, &ask(kind, name, Some(&[key]))).await;
        let config = &result.configs[0];
        assert_eq!(
            (
                config.value.as_ref().unwrap().as_str(),
                config.config_source
            ),
            ("7200000", 5)
        );
        assert!(config.synonyms.is_empty());
    }
}

#[tokio::test]
async fn null_and_empty_key_lists_return_all_configs() {
    let broker = cluster().await;
    for keys in [None, Some(&[][..])] {
        let topic = only(&broker, &ask(TOPIC, "t", keys)).await;
        assert_eq!(topic.configs.len(), TOPIC_KEYS.len());
        let broker = only(&broker, &ask(BROKER, "1", keys)).await;
        assert_eq!(broker.configs.len(), KEYS.len() - DYNAMIC_ONLY_KEYS.len());
    }
    assert!(
        only(&broker, &ask(TOPIC, "t", Some(&["nope"])))
            .await
            .configs
            .is_empty()
    );
}

#[tokio::test]
async fn broker_configs_have_types_and_documentation_but_no_secrets() {
    let broker = cluster().await;
    let request = ask(BROKER, "1", None);
    let documented = request
        .clone()
        .with_include_documentation(true)
        .with_include_synonyms(false);
    let result = only(&broker, &documented).await;
    let node_id = find(&result, "node.id");
    assert_eq!(
        (
            node_id.read_only,
            node_id.config_type,
            node_id.config_source
        ),
        (true, 3, 5)
    );
    assert!(!node_id.documentation.as_ref().unwrap().is_empty());
    let retention = find(&result, "log.retention.ms");
    assert_eq!((retention.read_only, retention.config_source), (false, 3));
    assert!(retention.synonyms.is_empty());
    let secret = find(&result, "ssl.key.password");
    assert_eq!((secret.is_sensitive, &secret.value), (true, &None));
    assert!(!format!("{:?}", only(&broker, &request).await).contains("s3cret"));
    assert_eq!(
        find(&only(&broker, &request).await, "node.id").documentation,
        None
    );
}

#[tokio::test]
async fn broker_defaults_include_only_values_that_were_set() {
    let broker = cluster().await;
    let result = only(&broker, &ask(BROKER, "", None)).await;
    assert_eq!(result.configs.len(), 1);
    let config = &result.configs[0];
    assert_eq!(
        (
            config.name.as_str(),
            config.value.as_ref().unwrap().as_str(),
            config.config_source
        ),
        ("log.retention.ms", "7000", 3)
    );
    assert_eq!(config.synonyms.len(), 1);
}

#[tokio::test]
async fn invalid_resources_get_an_error() {
    let broker = cluster().await;
    let table = [
        (TOPIC, "none", 3, None),
        (
            TOPIC,
            "a b",
            17,
            Some(
                "Topic name is invalid: 'a b' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'",
            ),
        ),
        (
            BROKER,
            "7",
            42,
            Some("Unexpected broker id, expected 1 or empty string, but received 7"),
        ),
        (
            BROKER,
            "x",
            42,
            Some("Broker id must be an integer, but it is: x"),
        ),
        (
            8,
            "2",
            42,
            Some("Unexpected broker id, expected 1 but received 2"),
        ),
    ];
    for (resource_type, name, code, message) in table {
        let result = only(&broker, &ask(resource_type, name, None)).await;
        let found = result
            .error_message
            .as_ref()
            .map(|message| message.as_str());
        assert_eq!(
            (
                result.error_code,
                found,
                result.resource_type,
                result.resource_name.as_str()
            ),
            (code, message, resource_type, name)
        );
        assert!(result.configs.is_empty());
    }
}

#[tokio::test]
async fn configs_of_listeners_are_described_with_the_values_that_they_override() {
    const LIMIT: &str = "listener.name.plaintext.max.connections";
    const SECRET: &str = "listener.name.plaintext.ssl.key.password";
    let metadata = service(&[
        (LIMIT, "500"),
        ("max.connections", "900"),
        (SECRET, "s3cret"),
    ]);
    let config = AlterableConfig::default()
        .with_name(text(LIMIT))
        .with_value(Some(text("600")));
    let all = AlterConfigsResource::default()
        .with_resource_type(BROKER)
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![all]);
    let altered = metadata.controller.incremental_alter_configs(request).await;
    assert_eq!(altered.unwrap().responses[0].error_code, 0);
    let broker = broker(metadata);

    let result = only(&broker, &ask(BROKER, "1", None)).await;
    assert_eq!(find(&result, LIMIT).value, Some(text("600")));
    let synonyms = find(&result, LIMIT).synonyms.iter();
    let synonyms: Vec<_> = synonyms.map(|it| (it.name.as_str(), it.source)).collect();
    assert_eq!(
        synonyms,
        [
            (LIMIT, 3),
            (LIMIT, 4),
            ("max.connections", 4),
            ("max.connections", 5)
        ]
    );
    assert!(find(&result, SECRET).is_sensitive);
    assert!(!format!("{result:?}").contains("s3cret"));

    let defaults = only(&broker, &ask(BROKER, "", None)).await;
    assert_eq!(find(&defaults, LIMIT).synonyms.len(), 1);
    assert!(
        defaults
            .configs
            .iter()
            .all(|it| it.name.as_str() != "max.connections")
    );
}

#[tokio::test]
async fn unknown_configs_of_brokers_are_described_without_their_values() {
    let mut image = MetadataImage::default();
    for (broker, name) in [
        ("", "of.all"),
        ("", "of.both"),
        ("1", "of.both"),
        ("2", "of.other"),
    ] {
        let record = ottla_metadata::record::ConfigRecord {
            resource_type: BROKER,
            resource_name: broker.to_owned(),
            name: name.to_owned(),
            value: Some("s3cret".to_owned()),
        };
        image.replay(&record.into()).unwrap();
    }
    let broker = broker(ottla_node::broker::testing::fixed(image));
    for (resource, sources) in [("", [3, 3]), ("1", [3, 2])] {
        let keys = ["of.all", "of.both", "of.other"];
        let described = only(&broker, &ask(BROKER, resource, Some(&keys))).await;
        let found: Vec<_> = (described.configs.iter())
            .map(|it| (it.name.as_str(), it.config_source, it.is_sensitive))
            .collect();
        assert_eq!(
            found,
            [("of.all", sources[0], true), ("of.both", sources[1], true)]
        );
        assert!(!format!("{described:?}").contains("s3cret"));
    }
}
