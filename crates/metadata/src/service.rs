//! Access to the cluster metadata for request handlers.

use std::sync::Arc;

use arc_swap::Guard;
use ottla_config::BrokerConfig;
use ottla_config::dynamic::{Layers, Overrides};
use ottla_protocol::ids::BrokerId;

use super::broker_epoch::BrokerEpoch;
use super::cache::MetadataCache;
use super::controller_client::{ControllerClient, PartitionChangeQuota};
use super::image::MetadataImage;
use super::producer_id_manager::ProducerIdManager;

/// The cluster metadata, and the client for changing it.
#[derive(Clone, Debug)]
pub struct MetadataService {
    /// Cluster id from meta.properties.
    pub cluster_id: Arc<str>,
    /// Static configuration of this broker, from file, environment and command line.
    pub config: Arc<BrokerConfig>,
    /// Holds the latest image.
    pub cache: Arc<MetadataCache>,
    /// Client of the controller.
    pub controller: ControllerClient,
    /// Epoch of this broker's registration.
    pub broker_epoch: BrokerEpoch,
    /// Allocates producer ids.
    pub producer_ids: Arc<ProducerIdManager>,
}

impl MetadataService {
    /// Create the service for this broker.
    pub fn new(
        cluster_id: Arc<str>,
        config: Arc<BrokerConfig>,
        cache: Arc<MetadataCache>,
        controller: ControllerClient,
        broker_epoch: BrokerEpoch,
    ) -> Self {
        let producer_ids =
            ProducerIdManager::new(config.node_id(), broker_epoch.clone(), controller.clone());
        Self {
            cluster_id,
            config,
            cache,
            controller,
            broker_epoch,
            producer_ids: Arc::new(producer_ids),
        }
    }

    /// The same service, with partition creations and deletions subject to `quota`.
    pub fn limited_by(&self, quota: PartitionChangeQuota) -> Self {
        Self {
            controller: self.controller.limited_by(quota),
            ..self.clone()
        }
    }

    /// Id of this broker.
    pub fn node_id(&self) -> BrokerId {
        self.config.node_id()
    }

    /// The latest image, for short use.
    pub fn image(&self) -> Guard<Arc<MetadataImage>> {
        self.cache.load()
    }

    /// The configuration layers for a topic with the given topic configs, or with `&()` for this broker.
    pub fn layers<'a>(&'a self, image: &'a MetadataImage, topic: &'a dyn Overrides) -> Layers<'a> {
        image.configs.layers(&self.config, topic)
    }
}
