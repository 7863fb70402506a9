//! The replication settings in the configuration files of all nodes, and the defaults where no file has them.
//!
//! The active controller decides on replicas, but operators set these keys on the brokers, on the controllers, or on both.
//! So each node announces its values when it registers, as the maximum levels of features that no cluster enables.

use ottla_config::{BrokerConfig, key_name};

use super::image::{BrokerRegistration, ClusterImage, MetadataImage};

/// With these, a partition survives the loss of a broker, and can be written meanwhile.
pub const SAFE_FACTOR: i16 = 3;
/// See [`SAFE_FACTOR`].
pub const SAFE_MIN_ISR: i16 = 2;

/// The key for the replication factor of ordinary topics.
pub const DEFAULT_FACTOR: &str = key_name!("default.replication.factor");
pub const MIN_ISR: &str = key_name!("min.insync.replicas");
pub const OFFSETS_FACTOR: &str = key_name!("offsets.topic.replication.factor");
pub const TRANSACTIONS_FACTOR: &str = key_name!("transaction.state.log.replication.factor");
pub const SHARE_STATE_FACTOR: &str = key_name!("share.coordinator.state.topic.replication.factor");
const KEYS: [&str; 5] = [
    DEFAULT_FACTOR,
    MIN_ISR,
    OFFSETS_FACTOR,
    TRANSACTIONS_FACTOR,
    SHARE_STATE_FACTOR,
];

/// The feature of a node that announces its settings. The feature of each setting has this prefix before its key.
const FEATURE: &str = "ottla.settings.";

/// The features, with their maximum levels, by which a node announces its settings.
pub fn features(config: &BrokerConfig) -> Vec<(String, i16)> {
    let set = KEYS.map(|key| Some((format!("{FEATURE}{key}"), own_value(config, key)?)));
    let mut features = Vec::from_iter(set.into_iter().flatten());
    // Without settings, a single node registers exactly as Apache Kafka does.
    if !config.is_single_node() || !features.is_empty() {
        features.push((FEATURE.to_owned(), 1));
    }
    features
}

fn own_value(config: &BrokerConfig, key: &str) -> Option<i16> {
    let value = config.setting(key)?.value.as_i64()?;
    Some(i16::try_from(value.max(0)).unwrap_or(i16::MAX))
}

/// What the registered brokers and voters have announced.
#[derive(Debug, Default)]
pub struct Announced<'a> {
    /// The number of registrations. A node with both roles has two.
    pub registrations: usize,
    /// Those of Apache Kafka and of earlier releases, whose settings are unknown.
    pub unknown: usize,
    values: Vec<(&'a str, i16)>,
}

impl<'a> Announced<'a> {
    pub fn in_cluster(cluster: &'a ClusterImage) -> Self {
        let mut announced = Self::default();
        for broker in cluster.brokers() {
            let features = broker.record().features.iter();
            announced.add(features.map(|it| (&*it.name, it.max_supported_version)));
        }
        for voter in cluster.current_controllers() {
            let features = voter.features.iter();
            announced.add(features.map(|it| (&*it.name, it.max_supported_version)));
        }
        announced
    }

    fn add(&mut self, features: impl Iterator<Item = (&'a str, i16)>) {
        let before = self.values.len();
        let values =
            features.filter_map(|(name, level)| Some((name.strip_prefix(FEATURE)?, level)));
        self.values.extend(values);
        self.registrations += 1;
        self.unknown += usize::from(self.values.len() == before);
    }

    /// The highest value that a node has for `key`.
    pub fn highest(&self, key: &str) -> Option<i16> {
        let values = self.values.iter().filter(|(name, _)| *name == key);
        values.map(|(_, value)| *value).max()
    }
}

/// `default.replication.factor` of this node, or else of another one.
pub fn configured_factor(config: &BrokerConfig, cluster: &ClusterImage) -> Option<i16> {
    let own = own_value(config, DEFAULT_FACTOR);
    if config.is_single_node() {
        return own.or(Some(1));
    }
    own.or_else(|| Announced::in_cluster(cluster).highest(DEFAULT_FACTOR))
}

/// The replication factor of a topic that is created without one.
pub fn default_factor(config: &BrokerConfig, image: &MetadataImage) -> i16 {
    let cluster = &image.cluster;
    configured_factor(config, cluster).unwrap_or_else(|| {
        // Other controllers have Kafka's default.
        let are_ours =
            config.controls_cluster() || crate::features::controllers_have(cluster, FEATURE);
        let brokers = i16::try_from(undrained_brokers(image)).unwrap_or(i16::MAX);
        if are_ours {
            brokers.clamp(1, SAFE_FACTOR)
        } else {
            1
        }
    })
}

/// The number of brokers that count for a default. One that is down does, because it is expected back.
pub fn undrained_brokers(image: &MetadataImage) -> usize {
    let is_undrained = |broker: &&BrokerRegistration| {
        let cordon = image
            .configs
            .broker(broker.id())
            .get(key_name!("cordoned.log.dirs"));
        broker.has_uncordoned_dirs() && cordon.is_none_or(|it| it.trim() != "*")
    };
    image.cluster.brokers().filter(is_undrained).count()
}

/// A warning if the cluster has another `min.insync.replicas` than the configuration of this node.
pub fn overridden_min_isr(config: &BrokerConfig, image: &MetadataImage) -> Option<String> {
    let own = own_value(config, MIN_ISR)?;
    let stored = stored_min_isr(image).filter(|stored| *stored != own)?;
    Some(format!(
        "{MIN_ISR} is {own} on this node, but {stored} in the cluster, because another node has a higher value or it was \
         changed dynamically. To use {own}, run `ottla cluster config --set {MIN_ISR}={own}`"
    ))
}

/// The cluster-wide dynamic `min.insync.replicas`.
pub fn stored_min_isr(image: &MetadataImage) -> Option<i16> {
    let stored = image.configs.all_brokers().get(MIN_ISR)?;
    Some(stored.trim().parse().unwrap_or(i16::MAX))
}
