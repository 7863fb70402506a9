//! The replication factor and `min.insync.replicas` of clusters that form, grow and are upgraded.

use ottla_config::topic_name::OFFSETS_TOPIC;
use ottla_metadata::image::ConfigResourceType;
use ottla_metadata::record::ConfigRecord;
use ottla_metadata::replication_settings;
use ottla_metadata::replication_settings::{DEFAULT_FACTOR, MIN_ISR, OFFSETS_FACTOR};
use ottla_protocol::messages::CreateTopicsRequest;
use ottla_protocol::messages::create_topics_request::CreatableTopic;
use ottla_protocol::testing::{Random, seeds};

use super::*;

type File<'a> = &'a [(&'a str, &'a str)];

fn config(file: File<'_>) -> BrokerConfig {
    let voter = [
        ("node.id", "1"),
        ("listeners", "PLAINTEXT://:9092,CONTROLLER://:9093"),
        ("controller.listener.names", "CONTROLLER"),
        ("controller.quorum.voters", "1@a:9093,2@b:9093,3@c:9093"),
    ];
    BrokerConfig::with_overrides(voter.into_iter().chain(file.iter().copied())).unwrap()
}

impl Cluster {
    /// As its first controller has written it, without settings.
    fn founded() -> Self {
        let mut cluster = Self::empty(true);
        cluster.config = config(&[]);
        cluster.set_cluster_min_isr("1");
        cluster
    }

    fn set_cluster_min_isr(&mut self, value: &str) {
        let record = ConfigRecord {
            resource_type: ConfigResourceType::BROKER.0,
            resource_name: String::new(),
            name: MIN_ISR.to_owned(),
            value: Some(value.to_owned()),
        };
        self.image.replay(&record.into()).unwrap();
    }

    /// Start a broker that announces its settings. `start` is one of an earlier release.
    fn start_with_file(&mut self, broker: i32, file: File<'_>) {
        let epoch = self
            .image
            .cluster
            .broker(BrokerId(broker))
            .map_or(-1, |it| it.epoch());
        let mut request = self.registration(broker, epoch);
        for (name, max) in replication_settings::features(&config(file)) {
            let feature = Feature::default().with_name(name.into());
            request
                .features
                .push(feature.with_max_supported_version(max));
        }
        self.run(|it| it.register_broker(&request, CLUSTER_ID).unwrap());
        self.run(|it| it.unfence_broker(BrokerId(broker)));
    }

    fn create_replicated(&mut self, name: &str, factor: i16) {
        let topic = CreatableTopic::default()
            .with_name(StrBytes::from_string(name.to_owned()).into())
            .with_num_partitions(3)
            .with_replication_factor(factor);
        let request = CreateTopicsRequest::default().with_topics(vec![topic]);
        assert_eq!(
            self.run(|it| it.create_topics(&request)).topics[0].error_code,
            0
        );
    }

    /// The fewest replicas of a partition, and the `min.insync.replicas` of the topic.
    fn replication(&self, name: &str) -> (usize, &str) {
        let partitions = self.image.topics.by_name(name).unwrap().partitions();
        let fewest = partitions.map(|(_, it)| it.replicas.len()).min().unwrap();
        let own = self.image.configs.topic(name).get(MIN_ISR);
        (
            fewest,
            own.unwrap_or(&self.image.configs.all_brokers()[MIN_ISR]),
        )
    }
}

#[test]
fn a_topic_ends_with_three_replicas_whenever_it_is_created() {
    for seed in seeds(50) {
        let mut random = Random(seed);
        let mut cluster = Cluster::founded();
        let mut names = Vec::new();
        for broker in 1..=5 {
            cluster.start_with_file(broker, &[]);
            if random.chance(50) {
                cluster.start_with_file(1 + random.index(broker as usize) as i32, &[]);
            }
            if random.chance(70) {
                cluster.create_replicated(&format!("default{broker}"), -1);
                cluster.create_replicated(&format!("single{broker}"), 1);
                names.push(broker);
            }
        }
        for name in names {
            assert_eq!(
                cluster.replication(&format!("default{name}")),
                (3, "2"),
                "seed {seed}"
            );
            assert_eq!(
                cluster.replication(&format!("single{name}")).0,
                1,
                "seed {seed}"
            );
        }
    }
}

#[test]
fn two_brokers_replicate_and_tolerate_a_restart() {
    let mut cluster = Cluster::founded();
    (1..=2).for_each(|broker| cluster.start_with_file(broker, &[]));
    cluster.create_replicated("t", -1);
    assert_eq!(cluster.replication("t"), (2, "1"));
}

#[test]
fn a_drained_broker_does_not_count_and_its_successor_gets_replicas() {
    let mut cluster = Cluster::founded();
    cluster.feature("metadata.version", MetadataVersion::IBP_4_3_IV0.0);
    (1..=3).for_each(|broker| cluster.start_with_file(broker, &[]));
    let cordon = ConfigRecord {
        resource_type: ConfigResourceType::BROKER.0,
        resource_name: "3".to_owned(),
        name: "cordoned.log.dirs".to_owned(),
        value: Some("*".to_owned()),
    };
    cluster.image.replay(&cordon.into()).unwrap();
    cluster.create_replicated("t", -1);
    assert_eq!(cluster.replication("t").0, 2);
    cluster.start_with_file(4, &[]);
    assert_eq!(cluster.replication("t").0, 3);
}

#[test]
fn a_topic_that_grows_spreads_its_preferred_leaders() {
    let mut cluster = Cluster::founded();
    cluster.start_with_file(1, &[]);
    cluster.create_replicated("t", -1);
    (2..=3).for_each(|broker| cluster.start_with_file(broker, &[]));
    let partitions = cluster.image.topics.by_name("t").unwrap().partitions();
    let preferred = partitions.map(|(_, it)| it.replicas[0].0);
    assert_eq!(Vec::from_iter(preferred), [1, 2, 3]);
}

#[test]
fn the_settings_of_the_brokers_count_under_a_controller_without_any() {
    let table: [(File<'_>, _); 4] = [
        (&[(DEFAULT_FACTOR, "1")], (1, "1")),
        (&[(DEFAULT_FACTOR, "3")], (3, "2")),
        (&[(MIN_ISR, "1")], (3, "1")),
        (&[(MIN_ISR, "3")], (3, "3")),
    ];
    for (file, expected) in table {
        let mut cluster = Cluster::founded();
        (1..=3).for_each(|broker| cluster.start_with_file(broker, file));
        cluster.create_replicated("t", -1);
        assert_eq!(cluster.replication("t"), expected, "{file:?}");
    }
}

#[test]
fn only_the_internal_topics_of_a_single_node_grow() {
    let table: [(File<'_>, _, _); 3] = [
        (&[], [2, 1, 3, 4], 3),
        (&[], [2, 3, 1, 4], 3),
        (&[(OFFSETS_FACTOR, "1")], [1, 2, 3, 4], 1),
    ];
    for (file, order, expected) in table {
        let mut cluster = Cluster::founded();
        cluster.config = BrokerConfig::default();
        cluster.start(1, -1);
        cluster.create_replicated(OFFSETS_TOPIC, 1);
        cluster.create_replicated("t", -1);
        cluster.config = config(file);
        order
            .into_iter()
            .for_each(|broker| cluster.start_with_file(broker, file));
        assert_eq!(cluster.replication(OFFSETS_TOPIC), (expected, "2"));
        assert_eq!(cluster.replication("t").0, 1);
    }
}

#[test]
fn an_upgrade_changes_the_minimum_only_for_new_topics() {
    let mut cluster = Cluster::founded();
    for broker in 1..=3 {
        cluster.start(broker, -1);
    }
    for name in ["old", OFFSETS_TOPIC] {
        cluster.create_replicated(name, 3);
    }
    (1..=3).for_each(|broker| cluster.start_with_file(broker, &[]));
    cluster.create_replicated("new", -1);
    assert_eq!(cluster.replication("old"), (3, "01"));
    assert_eq!(cluster.replication(OFFSETS_TOPIC), (3, "01"));
    assert_eq!(cluster.replication("new"), (3, "2"));

    cluster.start_with_file(1, &[(MIN_ISR, "2")]);
    assert_eq!(cluster.replication("old"), (3, "2"));
}

#[test]
fn the_latest_change_of_the_minimum_wins() {
    let mut cluster = Cluster::founded();
    (1..=3).for_each(|broker| cluster.start_with_file(broker, &[]));
    cluster.create_replicated("t", -1);
    let restart = |cluster: &mut Cluster, last, file: File<'_>| {
        (1..=last).for_each(|broker| cluster.start_with_file(broker, file));
        cluster.replication("t").1.to_owned()
    };
    cluster.set_cluster_min_isr("1");
    assert_eq!(restart(&mut cluster, 4, &[]), "1");
    assert_eq!(restart(&mut cluster, 4, &[(MIN_ISR, "3")]), "3");
    assert_eq!(restart(&mut cluster, 3, &[(MIN_ISR, "2")]), "3");
    assert_eq!(restart(&mut cluster, 4, &[(MIN_ISR, "2")]), "2");
    cluster.set_cluster_min_isr("1");
    assert_eq!(restart(&mut cluster, 5, &[(MIN_ISR, "2")]), "1");
    let warning =
        replication_settings::overridden_min_isr(&config(&[(MIN_ISR, "2")]), &cluster.image);
    assert!(
        warning
            .unwrap()
            .contains("is 2 on this node, but 1 in the cluster")
    );
}

#[test]
fn an_upgrade_undoes_no_dynamic_increase() {
    let mut cluster = Cluster::founded();
    for broker in 1..=3 {
        cluster.start(broker, -1);
    }
    cluster.set_cluster_min_isr("2");
    cluster.create_replicated("t", 3);
    (1..=3).for_each(|broker| cluster.start_with_file(broker, &[(MIN_ISR, "1")]));
    assert_eq!(cluster.replication("t"), (3, "2"));
}
