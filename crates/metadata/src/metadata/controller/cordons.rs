//! Which brokers get no new replicas, because all their data directories are cordoned (KIP-1066).
//!
//! A broker reports its cordoned directories in its heartbeats. The controller does not wait for that where the
//! configuration tells it: a single node sends no heartbeats, and a broker that has just registered again has not
//! reported yet.

use super::Controller;
use crate::config::dynamic::{cordoned_log_dirs, is_cordoned};
use crate::metadata::image::BrokerRegistration;
use crate::metadata::record::MetadataVersion;

/// The broker config.
pub(super) const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

impl Controller<'_> {
    /// Whether the `metadata.version` can store cordons.
    pub(super) fn knows_cordons(&self) -> bool {
        self.image.features.metadata_version() >= MetadataVersion::IBP_4_3_IV0
    }

    /// Whether the broker has a directory for new replicas.
    pub(super) fn takes_replicas(&self, broker: &BrokerRegistration) -> bool {
        let is_closed = self.knows_cordons() && self.is_cordoned_by_config(broker);
        !is_closed && broker.has_uncordoned_dirs()
    }

    fn is_cordoned_by_config(&self, broker: &BrokerRegistration) -> bool {
        if self.config.is_single_node() && broker.id() == self.config.node_id() {
            let cordoned = cordoned_log_dirs(&self.layers(&()));
            return !cordoned.is_empty()
                && (self.config.log_dirs().iter()).all(|dir| is_cordoned(&cordoned, dir));
        }
        let configs = self.image.configs.broker(broker.id());
        (configs.get(CORDONED_LOG_DIRS)).is_some_and(|value| value.trim() == "*")
    }
}
