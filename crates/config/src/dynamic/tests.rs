use super::*;
use crate::{key, topic_key};

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs
        .iter()
        .map(|(key, value)| ((*key).into(), (*value).into()))
        .collect()
}

#[test]
fn most_specific_layer_wins() {
    let fixed = BrokerConfig::with_overrides([("log.retention.hours", "1")]).unwrap();
    let (topic, broker, cluster) = (
        map(&[("retention.ms", "4")]),
        map(&[("log.retention.ms", "3")]),
        map(&[("log.retention.ms", "2")]),
    );
    let none: &dyn Overrides = &();
    type Layer<'a> = &'a dyn Overrides;
    let cases: [(Layer, Layer, Layer, i64, ConfigSource, usize); 4] = [
        (&topic, &broker, &cluster, 4, ConfigSource::DynamicTopic, 5),
        (none, &broker, &cluster, 3, ConfigSource::DynamicBroker, 4),
        (
            none,
            none,
            &cluster,
            2,
            ConfigSource::DynamicDefaultBroker,
            3,
        ),
        (none, none, none, 3_600_000, ConfigSource::StaticBroker, 2),
    ];
    for (topic, broker, cluster, expected, source, synonyms) in cases {
        let layers = Layers {
            topic,
            broker,
            cluster,
            fixed: &fixed,
        };
        assert_eq!(topic_config(&layers).retention_ms, expected);
        let entry = describe_topic(topic_key("retention.ms").unwrap(), &layers);
        assert_eq!(
            (entry.value.as_deref(), entry.source),
            (Some(expected.to_string().as_str()), source)
        );
        assert_eq!(entry.synonyms.len(), synonyms, "{entry:?}");
    }
    let default = BrokerConfig::default();
    let entry = describe_topic(
        topic_key("retention.ms").unwrap(),
        &Layers::from_config(&default),
    );
    assert_eq!(
        (entry.value.as_deref(), entry.source),
        (Some("604800000"), ConfigSource::Default)
    );
}

#[test]
fn most_precise_unit_wins_within_a_layer() {
    let topic_defaults = |pairs: &[(&str, &str)]| {
        BrokerConfig::with_overrides(pairs.iter().copied())
            .unwrap()
            .topic_defaults()
    };
    assert_eq!(
        topic_defaults(&[("log.retention.hours", "1"), ("log.retention.minutes", "1")])
            .retention_ms,
        60_000
    );
    assert_eq!(
        topic_defaults(&[("log.retention.minutes", "1"), ("log.retention.ms", "5")]).retention_ms,
        5
    );
    assert_eq!(
        topic_defaults(&[("log.retention.hours", "-1")]).retention_ms,
        -1
    );
    assert_eq!(
        topic_defaults(&[("log.roll.hours", "2"), ("log.roll.jitter.hours", "1")]).segment_ms,
        7_200_000
    );
    assert_eq!(
        topic_defaults(&[("log.flush.scheduler.interval.ms", "9")]).flush_ms,
        9
    );
}

#[test]
fn invalid_dynamic_values_are_ignored() {
    let fixed = BrokerConfig::default();
    let broker = map(&[("log.segment.bytes", "1"), ("message.max.bytes", "many")]);
    let config = topic_config(&Layers {
        broker: &broker,
        ..Layers::from_config(&fixed)
    });
    assert_eq!(
        (config.segment_bytes, config.max_message_bytes),
        (1_073_741_824, 1_048_588)
    );
}

#[test]
fn dynamic_configs_override_broker_settings() {
    let fixed =
        BrokerConfig::with_overrides([("max.connections", "10"), ("num.partitions", "3")]).unwrap();
    let cluster = map(&[("max.connections", "20"), ("num.partitions", "9")]);
    let layers = Layers {
        cluster: &cluster,
        ..Layers::from_config(&fixed)
    };
    let config = broker_config(&layers);
    assert_eq!(
        (config.network.max_connections, config.node.num_partitions),
        (20, 3),
        "read-only keys keep their static value"
    );
    let entry = describe_broker(key("max.connections").unwrap(), &layers);
    let sources: Vec<_> = entry
        .synonyms
        .iter()
        .map(|synonym| synonym.source)
        .collect();
    assert_eq!(
        sources,
        [
            ConfigSource::DynamicDefaultBroker,
            ConfigSource::StaticBroker,
            ConfigSource::Default
        ]
    );
    assert_eq!(entry.value.as_deref(), Some("20"));
}

#[test]
fn sensitive_values_are_not_described() {
    let fixed = BrokerConfig::with_overrides([("ssl.keystore.password", "s3cret")]).unwrap();
    let entry = describe_broker(
        key("ssl.keystore.password").unwrap(),
        &Layers::from_config(&fixed),
    );
    assert_eq!(
        (entry.value, entry.source),
        (None, ConfigSource::StaticBroker)
    );
    assert_eq!(entry.synonyms[0].value, None);
}

#[test]
fn dynamic_broker_configs_are_validated() {
    let validate = |name: &str, text: &str| validate_broker_value(name, text, true);
    assert_eq!(validate("log.retention.ms", "1000"), Ok(()));
    assert!(
        validate("log.retention.hours", "1")
            .unwrap_err()
            .starts_with("Cannot update these configs dynamically")
    );
    assert!(
        validate("log.segment.bytes", "1")
            .unwrap_err()
            .contains("at least 1048576")
    );
    assert!(
        validate("log.retention.m", "1")
            .unwrap_err()
            .contains("did you mean log.retention.ms?")
    );
    assert!(
        validate("listeners", "PLAINTEXT://:1")
            .unwrap_err()
            .contains("at default cluster level")
    );
    assert_eq!(
        validate_broker_value("listeners", "PLAINTEXT://:1", false),
        Ok(())
    );
    let keystore = |name: &str| validate_broker_value(name, "broker.p12", false);
    assert!(
        keystore("ssl.keystore.location")
            .unwrap_err()
            .contains("only per-listener using the listener prefix")
    );
    assert_eq!(keystore("listener.name.ssl.ssl.keystore.location"), Ok(()));
    assert!(
        validate("metric.reporters", "a.B")
            .unwrap_err()
            .contains("not supported")
    );
}

#[test]
fn stored_values_that_cannot_take_effect_are_neither_used_nor_shown() {
    let fixed = BrokerConfig::default();
    let broker = map(&[
        ("max.connections", "many"),
        ("log.retention.ms", "7d"),
        ("log.roll.hours", "1"),
        ("auto.create.topics.enable", "false"),
    ]);
    let cluster = map(&[("max.connections", "20"), ("cordoned.log.dirs", "/data")]);
    let layers = Layers {
        broker: &broker,
        cluster: &cluster,
        ..Layers::from_config(&fixed)
    };
    let describe = |name, layers| describe_broker(crate::key(name).unwrap(), layers);
    let plain = Layers::from_config(&fixed);
    for name in [
        "log.retention.ms",
        "log.roll.ms",
        "auto.create.topics.enable",
        "cordoned.log.dirs",
    ] {
        assert_eq!(describe(name, &layers), describe(name, &plain));
    }
    assert_eq!(
        topic_config(&layers).retention_ms,
        topic_config(&plain).retention_ms
    );
    assert_eq!(broker_config(&layers).network.max_connections, 20);
    let source = describe("max.connections", &layers).source;
    assert_eq!(source, ConfigSource::DynamicDefaultBroker);
}

#[test]
fn a_stored_retention_in_hours_keeps_its_records() {
    let (fixed, cluster) = (
        BrokerConfig::default(),
        map(&[("log.retention.hours", "8760")]),
    );
    let layers = Layers {
        cluster: &cluster,
        ..Layers::from_config(&fixed)
    };
    assert_eq!(topic_config(&layers).retention_ms, 8760 * 3_600_000);
}

#[test]
fn a_directory_is_cordoned_by_its_relative_or_its_absolute_path() {
    let absolute = std::env::current_dir().unwrap().join("data");
    let names = ["data", "./data/", absolute.to_str().unwrap()];
    for cordoned in names.map(|name| [name.to_owned()]) {
        assert!(
            names
                .iter()
                .all(|dir| is_cordoned(&cordoned, Path::new(dir)))
        );
        assert!(!is_cordoned(&cordoned, Path::new("/data/other")));
    }
}

#[test]
fn the_internal_segment_size_wins_and_is_shown_only_if_it_is_set() {
    let fixed = BrokerConfig::default();
    for (internal, expected) in [(None, 2_000_000), (Some("200"), 200)] {
        let mut topic = map(&[("segment.bytes", "2000000")]);
        topic.extend(internal.map(|text| (INTERNAL_SEGMENT_BYTES.to_owned(), text.to_owned())));
        let layers = Layers {
            topic: &topic,
            ..Layers::from_config(&fixed)
        };
        assert_eq!(topic_config(&layers).segment_bytes, expected);
        let mut shown = crate::topic::shown_keys(&topic);
        assert_eq!(
            shown.any(|key| key.name == INTERNAL_SEGMENT_BYTES),
            internal.is_some()
        );
    }
}
