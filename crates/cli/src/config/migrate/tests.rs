use super::way::Way;
use super::*;

fn pairs(configs: &[(&str, &str)]) -> BTreeMap<String, String> {
    let owned = |(key, value): &(&str, &str)| ((*key).to_owned(), (*value).to_owned());
    configs.iter().map(owned).collect()
}

/// Three healthy brokers of this release, and the topic `t`.
fn cluster(release: &str, voters: &[i32]) -> Cluster {
    let version = MetadataVersion::from_name(release).unwrap();
    let broker = |id| Broker {
        id,
        newest: Some(version),
        configs: Ok(pairs(&[("process.roles", "broker")])),
    };
    Cluster {
        brokers: (1..=3).map(broker).collect(),
        features: [(METADATA_VERSION_FEATURE.to_owned(), version.0)].into(),
        quorum: Some(Ok(Quorum {
            voters: voters.to_vec(),
            down: Vec::new(),
            addresses: voters
                .iter()
                .map(|id| (*id, format!("node-{id}:9093")))
                .collect(),
        })),
        topics: vec![Topic {
            name: "t".to_owned(),
            can_spare_a_replica: true,
            is_in_sync: true,
            configs: Some(BTreeMap::new()),
        }],
        ..Cluster::default()
    }
}

fn has(lines: &[String], words: &str) -> bool {
    lines.iter().any(|line| line.contains(words))
}

#[test]
fn the_way_follows_from_the_controllers() {
    let exchange = assess(&cluster("4.1", &[100]), None);
    assert_eq!((exchange.way, exchange.obstacles.len()), (Way::Exchange, 0));
    assert!(!has(&exchange.steps, "timestamp"));
    let with_three = assess(&cluster("3.9", &[7, 8, 9]), None);
    assert!(has(&with_three.steps, "\ncontroller.quorum.voters=7@"));
    let one_stop = assess(&cluster("3.9", &[1, 2, 3]), None);
    assert_eq!((one_stop.way, one_stop.obstacles.len()), (Way::OneStop, 0));
    for line in [
        "\ncontroller.quorum.voters=1@node-1:9093,2@node-2:9093,3@node-3:9093\nottla.metadata.import.enable=true",
        "\nlog.message.timestamp.after.max.ms=9223372036854775807",
    ] {
        assert!(has(&one_stop.steps, line), "{:?}", one_stop.steps);
    }
    let with_old_brokers = assess(&cluster("3.6", &[1]), None);
    assert!(has(
        &with_old_brokers.steps,
        "with Ottla's controllers: 2, 3"
    ));
    assert!(has(
        &with_old_brokers.steps,
        "ottla.controller.listener.enable=true"
    ));
    assert!(has(
        &assess(&cluster("3.8", &[100]), None).not_checked,
        "Apache Kafka 3.8"
    ));
}

#[test]
fn some_clusters_have_only_mirrors() {
    type Change = fn(&mut Cluster);
    let changes: [(Change, &str); 6] = [
        (
            |it| it.brokers[0].newest = Some(MetadataVersion(MetadataVersion::MAXIMUM.0 + 1)),
            "brokers are too new (1)",
        ),
        (
            |it| _ = it.features.insert(METADATA_VERSION_FEATURE.to_owned(), 99),
            "level 99, which is too new",
        ),
        (|it| it.quorum = None, "ZooKeeper"),
        (|it| it.quorum = Some(Err("refused".to_owned())), "managed"),
        (
            |it| it.brokers[1].newest = MetadataVersion::from_name("3.5"),
            "older than Apache Kafka 3.6 first: 2",
        ),
        (
            |it| _ = it.features.insert("future.version".to_owned(), 1),
            "future.version",
        ),
    ];
    for (change, words) in changes {
        let mut cluster = cluster("3.9", &[100]);
        change(&mut cluster);
        let found = assess(&cluster, None);
        assert_eq!(found.way, Way::Mirror);
        assert!(has(&found.obstacles, words), "{:?}", found.obstacles);
    }
}

#[test]
fn configs_that_ottla_cannot_follow_are_obstacles() {
    let handler = "listener.name.a.plain.sasl.server.callback.handler.class";
    for (key, value, words) in [
        (
            "authorizer.class.name",
            "org.example.Ranger",
            Some("plugin org.example.Ranger"),
        ),
        (
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            None,
        ),
        (
            "metric.reporters",
            "org.apache.kafka.common.metrics.JmxReporter,a.Cruise",
            Some("plugin a.Cruise"),
        ),
        (handler, "org.example.Ldap", Some("plugin org.example.Ldap")),
        ("sasl.enabled.mechanisms", "PLAIN, GSSAPI", None),
        (
            "principal.builder.class",
            "io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder",
            None,
        ),
        (
            "log.message.format.version",
            "0.10.2",
            Some("before Kafka 0.11"),
        ),
        ("log.message.format.version", "2.8", None),
        ("log.segment.bytes", "500000", Some("at least 1048576")),
        ("log.segment.bytes", "5000000", None),
        (
            "group.coordinator.rebalance.protocols",
            "classic,consumer",
            Some("preview"),
        ),
        (
            "advertised.listeners",
            "PLAINTEXT://a.example.org:9092",
            None,
        ),
    ] {
        let mut cluster = cluster("3.9", &[100]);
        cluster.brokers[2].configs = Ok(pairs(&[(key, value)]));
        let found = assess(&cluster, None);
        assert_eq!(found.way, Way::Exchange);
        assert_eq!(found.obstacles.len(), usize::from(words.is_some()), "{key}");
        assert!(
            words
                .is_none_or(|it| has(&found.obstacles, it) && has(&found.obstacles, "(brokers 3)")),
            "{key}"
        );
    }
}

#[test]
fn topics_can_stand_in_the_way() {
    let with = |key, value, has_remote_tier| {
        let mut cluster = cluster("3.9", &[100]);
        cluster.topics[0].configs = Some(pairs(&[(key, value)]));
        let file = NodeFile {
            has_remote_tier,
            ..NodeFile::default()
        };
        assess(&cluster, Some(&file))
    };
    assert!(has(
        &with("remote.storage.enable", "true", false).obstacles,
        "offline: t"
    ));
    assert!(
        with("remote.storage.enable", "true", true)
            .obstacles
            .is_empty()
    );
    assert!(has(
        &with("message.format.version", "0.9.0", false).obstacles,
        "of t"
    ));
    assert!(has(
        &with("segment.bytes", "20000", false).obstacles,
        "at least 1048576, as in Apache Kafka 4 (topics t)"
    ));
    let removed = with("message.downconversion.enable", "false", false);
    assert!(removed.obstacles.is_empty() && has(&removed.differences, "has no effect"));
    let mut sick = cluster("3.9", &[100]);
    sick.topics[0].is_in_sync = false;
    sick.topics[0].configs = None;
    let found = assess(&sick, None);
    assert!(
        has(&found.obstacles, "offline partitions: t")
            && has(&found.not_checked, "the configs of t")
    );
}

#[test]
fn the_file_of_another_cluster_is_an_obstacle() {
    let mut cluster = cluster("3.9", &[100]);
    cluster.id = "this".to_owned();
    for (id, obstacles) in [(None, 0), (Some("this"), 0), (Some("other"), 1)] {
        let file = NodeFile {
            cluster_id: id.map(str::to_owned),
            ..NodeFile::default()
        };
        assert_eq!(assess(&cluster, Some(&file)).obstacles.len(), obstacles);
    }
}

#[test]
fn a_failed_dry_run_is_an_obstacle_and_a_missing_one_is_named() {
    for (dry_run, is_obstacle, is_unchecked) in [
        (Some(Ok(())), false, false),
        (Some(Err("a reason".to_owned())), true, false),
        (None, false, true),
    ] {
        let file = NodeFile {
            dry_run,
            ..NodeFile::default()
        };
        let found = assess(&cluster("3.9", &[100]), Some(&file));
        assert_eq!(
            has(&found.obstacles, "not start on this node: a reason"),
            is_obstacle
        );
        assert_eq!(
            has(&found.not_checked, "whether Ottla starts"),
            is_unchecked
        );
    }
}
