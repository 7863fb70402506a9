//! Registers the broker again if the cluster comes to need more than its registration has (`BrokerRegistrationTracker`).
//!
//! Before `metadata.version` 3.7-IV2 registrations have no directory ids. Later levels need them for the assignment of
//! partitions to directories.
//!
//! The registration also has the cordoned directories. The controller hears of a change at once, because it would
//! otherwise place replicas there until the next heartbeat.

use std::sync::Arc;

use ottla_config::key_name;
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_metadata::record::MetadataVersion;
use ottla_protocol::ids::BrokerId;

use super::lifecycle::manager::LifecycleManager;

/// Watches `metadata.version` and the broker's cordons, and keeps its registration up to date.
pub(super) struct RegistrationTracker {
    pub(super) node_id: BrokerId,
    pub(super) lifecycle: LifecycleManager,
}

impl MetadataPublisher for RegistrationTracker {
    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        let lacks = |image: &MetadataImage| lacks_directories(image, self.node_id);
        if lacks(image) && !lacks(delta.previous()) {
            ottla_runtime::info!(
                "registering again, because the cluster now needs the ids of directories"
            );
            self.lifecycle.register_again();
        }
        if cordons(image, self.node_id) != cordons(delta.previous(), self.node_id) {
            self.lifecycle.report_directories();
        }
    }
}

/// All that decides at run time which cordons the controller records for the broker.
fn cordons(image: &MetadataImage, node_id: BrokerId) -> (Option<&String>, MetadataVersion) {
    let cordoned = image
        .configs
        .broker(node_id)
        .get(key_name!("cordoned.log.dirs"));
    (cordoned, image.features.metadata_version())
}

fn lacks_directories(image: &MetadataImage, node_id: BrokerId) -> bool {
    let broker = image.cluster.broker(node_id);
    image.features.metadata_version() >= MetadataVersion::IBP_3_7_IV2
        && broker.is_some_and(|broker| broker.record().log_dirs.is_empty())
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use ottla_metadata::record::{
        FeatureLevelRecord, METADATA_VERSION_FEATURE, RegisterBrokerRecord,
    };

    #[test]
    fn directories_are_missing_from_the_level_on_that_needs_them() {
        let node_id = BrokerId(3);
        let mut image = MetadataImage::default();
        let mut registration = RegisterBrokerRecord {
            broker_id: node_id,
            ..Default::default()
        };
        let level = |level: MetadataVersion| FeatureLevelRecord {
            name: METADATA_VERSION_FEATURE.to_owned(),
            feature_level: level.0,
        };
        image.replay(&registration.clone().into()).unwrap();
        image
            .replay(&level(MetadataVersion::IBP_3_7_IV0).into())
            .unwrap();
        assert!(!lacks_directories(&image, node_id));
        image
            .replay(&level(MetadataVersion::IBP_3_7_IV2).into())
            .unwrap();
        assert!(lacks_directories(&image, node_id));
        registration.log_dirs = vec![Uuid::from_u128(500)];
        image.replay(&registration.into()).unwrap();
        assert!(!lacks_directories(&image, node_id));
    }
}
