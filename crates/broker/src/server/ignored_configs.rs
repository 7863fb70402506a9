//! Warns of dynamic broker configs that are stored, but cannot take effect. The controllers of a cluster accept them from
//! a client that bypasses the brokers.

use std::sync::Arc;

use ottla_config::dynamic::why_ignored;
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::{ConfigResource, MetadataImage};
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_protocol::ids::BrokerId;

/// Watches the configs of this broker, and those for all brokers.
pub(super) struct IgnoredConfigs(pub(super) BrokerId);

impl MetadataPublisher for IgnoredConfigs {
    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let resources = [
            ConfigResource::broker(self.0),
            ConfigResource::all_brokers(),
        ];
        for resource in resources
            .iter()
            .filter(|one| delta.changed_configs().contains(one))
        {
            let is_default = resource.name.is_empty();
            for (name, text) in image.configs.get(resource) {
                if let Some(reason) = why_ignored(name, text, is_default) {
                    tracing::warn!(config = %name, is_default, %reason, "ignoring a dynamic broker config: delete it with kafka-configs");
                }
            }
        }
    }
}
