//! Which brokers get no new replicas, because all their data directories are cordoned (KIP-1066).
//!
//! A broker reports its cordoned directories in its heartbeats. The controller does not wait for that where the
//! configuration tells it: a single node sends no heartbeats, and the next request may come before the broker has
//! reported.

use ottla_config::dynamic::{cordoned_log_dirs, is_cordoned};
use ottla_metadata::image::BrokerRegistration;
use ottla_metadata::record::MetadataVersion;

use super::Controller;

/// The broker config.
pub(super) const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

impl Controller<'_> {
    /// Whether the `metadata.version` can store cordons.
    pub(super) fn knows_cordons(&self) -> bool {
        self.image.features.metadata_version() >= MetadataVersion::IBP_4_3_IV0
    }

    /// Whether the broker has a directory for new replicas.
    pub(super) fn takes_replicas(&self, broker: &BrokerRegistration) -> bool {
        let configured = self.is_cordoned_by_config(broker);
        let configured = configured.filter(|_| self.knows_cordons());
        configured.map_or_else(|| broker.has_uncordoned_dirs(), |is_cordoned| !is_cordoned)
    }

    /// `None` if only the broker can tell.
    fn is_cordoned_by_config(&self, broker: &BrokerRegistration) -> Option<bool> {
        if self.config.is_single_node() && broker.id() == self.config.node_id() {
            let cordoned = cordoned_log_dirs(&self.layers(&()));
            let is_closed = !cordoned.is_empty()
                && (self.config.log_dirs().iter()).all(|dir| is_cordoned(&cordoned, dir));
            return Some(is_closed);
        }
        let configs = self.image.configs.broker(broker.id());
        match configs.get(CORDONED_LOG_DIRS)?.trim() {
            "*" => Some(true),
            "" => Some(false),
            _ => None,
        }
    }
}
