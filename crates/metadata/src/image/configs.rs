//! Dynamic configs of topics, brokers, groups and client metrics subscriptions.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, LazyLock};

use ottla_config::BrokerConfig;
use ottla_config::dynamic::{Layers, Overrides};
use ottla_protocol::ids::BrokerId;
use rpds::RedBlackTreeMapSync;

use crate::record::{ConfigRecord, MetadataRecord};

/// The type of a config resource, with its id in requests and records (`ConfigResource.Type`).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResourceType(pub i8);

impl ConfigResourceType {
    /// A topic.
    pub const TOPIC: Self = Self(2);
    /// A broker, or all brokers if the name is empty.
    pub const BROKER: Self = Self(4);
    /// The loggers of a broker. Used in requests only, never in records.
    pub const BROKER_LOGGER: Self = Self(8);
    /// A client metrics subscription.
    pub const CLIENT_METRICS: Self = Self(16);
    /// A group.
    pub const GROUP: Self = Self(32);
}

/// A resource that has configs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConfigResource {
    /// Resource type.
    pub resource_type: ConfigResourceType,
    /// Topic name, group id or broker id; empty for all brokers.
    pub name: String,
}

impl ConfigResource {
    /// A topic.
    pub fn topic(name: &str) -> Self {
        Self {
            resource_type: ConfigResourceType::TOPIC,
            name: name.to_owned(),
        }
    }

    /// A group.
    pub fn group(name: &str) -> Self {
        Self {
            resource_type: ConfigResourceType::GROUP,
            name: name.to_owned(),
        }
    }

    /// One broker.
    pub fn broker(id: BrokerId) -> Self {
        Self {
            resource_type: ConfigResourceType::BROKER,
            name: id.to_string(),
        }
    }

    /// The cluster-wide default of all brokers.
    pub fn all_brokers() -> Self {
        Self {
            resource_type: ConfigResourceType::BROKER,
            name: String::new(),
        }
    }
}

/// The dynamic configs of all resources that have any.
#[derive(Clone, Default, PartialEq)]
pub struct ConfigurationsImage {
    resources: RedBlackTreeMapSync<ConfigResource, Arc<BTreeMap<String, String>>>,
}

/// Without values, because some are secrets.
impl fmt::Debug for ConfigurationsImage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let resources = self.resources.iter();
        let names = resources.map(|(resource, configs)| (resource, configs.keys()));
        f.debug_map().entries(names).finish()
    }
}

impl ConfigurationsImage {
    /// The configs of `resource`; empty if there are none.
    pub fn get(&self, resource: &ConfigResource) -> &BTreeMap<String, String> {
        static NONE: LazyLock<BTreeMap<String, String>> = LazyLock::new(BTreeMap::new);
        self.resources.get(resource).map_or(&NONE, Arc::as_ref)
    }

    /// The configs of a topic.
    pub fn topic(&self, name: &str) -> &BTreeMap<String, String> {
        self.get(&ConfigResource::topic(name))
    }

    /// The configs of a group.
    pub fn group(&self, name: &str) -> &BTreeMap<String, String> {
        self.get(&ConfigResource::group(name))
    }

    /// The configs of a single broker.
    pub fn broker(&self, id: BrokerId) -> &BTreeMap<String, String> {
        self.get(&ConfigResource::broker(id))
    }

    /// The cluster-wide default configs of all brokers.
    pub fn all_brokers(&self) -> &BTreeMap<String, String> {
        self.get(&ConfigResource::all_brokers())
    }

    /// The configuration layers for a broker with the static configuration `fixed`, and for a topic or group with the
    /// configs `topic`; `&()` for the broker alone.
    pub fn layers<'a>(&'a self, fixed: &'a BrokerConfig, topic: &'a dyn Overrides) -> Layers<'a> {
        Layers {
            topic,
            broker: self.broker(fixed.node_id()),
            cluster: self.all_brokers(),
            fixed,
        }
    }

    /// All resources that have configs.
    pub fn resources(&self) -> impl Iterator<Item = &ConfigResource> {
        self.resources.keys()
    }

    pub fn replay(&mut self, record: &ConfigRecord) {
        let resource = ConfigResource {
            resource_type: ConfigResourceType(record.resource_type),
            name: record.resource_name.clone(),
        };
        let mut configs = self
            .resources
            .get(&resource)
            .map(|configs| BTreeMap::clone(configs))
            .unwrap_or_default();
        match &record.value {
            Some(value) => configs.insert(record.name.clone(), value.clone()),
            None => configs.remove(&record.name),
        };
        if configs.is_empty() {
            self.resources.remove_mut(&resource);
        } else {
            self.resources.insert_mut(resource, Arc::new(configs));
        }
    }

    pub fn remove(&mut self, resource: &ConfigResource) {
        self.resources.remove_mut(resource);
    }

    pub fn write(&self, records: &mut Vec<MetadataRecord>) {
        for (resource, configs) in self.resources.iter() {
            records.extend(configs.iter().map(|(name, value)| {
                MetadataRecord::from(ConfigRecord {
                    resource_type: resource.resource_type.0,
                    resource_name: resource.name.clone(),
                    name: name.clone(),
                    value: Some(value.clone()),
                })
            }));
        }
    }
}
