//! UpdateFeatures (`FeatureControlManager.updateFeatures`): changes the levels of features, all of a request or none.
//!
//! All registered brokers and controllers must support a new level. The level of `kraft.version` is fixed when the
//! directory is formatted; setting it to the current level has no effect. If eligible leader replicas are enabled,
//! `min.insync.replicas` becomes a dynamic cluster config (`maybeGenerateElrSafetyRecords`).

use std::collections::HashMap;

use ottla_metadata::api_error::ApiError;
use ottla_metadata::features::ELR_MIN_METADATA_VERSION;
use ottla_metadata::features::KRAFT_VERSION_FEATURE;
use ottla_metadata::features::supported_features;
use ottla_metadata::format::ELR_FEATURE;
use ottla_metadata::image::ConfigResourceType;
use ottla_metadata::record::{
    ConfigRecord, FeatureLevelRecord, METADATA_VERSION_FEATURE, MetadataRecord, MetadataVersion,
};
use ottla_protocol::ResponseError;
use ottla_protocol::kafka_protocol::protocol::StrBytes;
use ottla_protocol::messages::update_features_request::FeatureUpdateKey;
use ottla_protocol::messages::update_features_response::UpdatableFeatureResult;
use ottla_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use super::{Controller, Decision, check_record_count};

pub(super) const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// Direction of a level change (`FeatureUpdate.UpgradeType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum UpgradeType {
    Upgrade,
    SafeDowngrade,
    UnsafeDowngrade,
}

impl Controller<'_> {
    /// Handle UpdateFeatures.
    pub fn update_features(
        &self,
        request: &UpdateFeaturesRequest,
        version: i16,
    ) -> Decision<UpdateFeaturesResponse> {
        let mut response = UpdateFeaturesResponse::default();
        match self.feature_records(&request.feature_updates) {
            Ok(records) => {
                if version <= 1 {
                    let updates = request.feature_updates.iter();
                    response.results = updates
                        .map(|update| {
                            UpdatableFeatureResult::default()
                                .with_feature(update.feature.clone())
                                .with_error_message(Some(StrBytes::from_static_str("NONE")))
                        })
                        .collect();
                }
                let records = match request.validate_only {
                    true => Vec::new(),
                    false => records,
                };
                Decision { records, response }
            }
            Err(error) => {
                let reason = error.message.unwrap_or_default();
                let message = format!(
                    "The update failed for all features since the following feature had an error: {reason}"
                );
                Decision::without_records(
                    response
                        .with_error_code(error.error.code())
                        .with_error_message(Some(message.into())),
                )
            }
        }
    }

    fn feature_records(
        &self,
        updates: &[FeatureUpdateKey],
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        check_record_count(updates.len())?;
        // If a feature occurs twice, the last update is used.
        let indexed = updates.iter().enumerate();
        let last: HashMap<_, _> = indexed.map(|(at, update)| (&update.feature, at)).collect();
        let mut records = Vec::new();
        for (at, update) in updates.iter().enumerate() {
            if last.get(&update.feature) != Some(&at) {
                continue;
            }
            let (name, level) = (update.feature.as_str(), update.max_version_level);
            self.check_update(update, updates)?;
            if name == KRAFT_VERSION_FEATURE {
                continue;
            }
            let record = FeatureLevelRecord {
                name: name.to_owned(),
                feature_level: level,
            };
            records.push(record.into());
            if name == ELR_FEATURE && level > 0 {
                self.elr_safety_records(&mut records);
            }
        }
        records.extend(self.changes_after_configs(&records));
        Ok(records)
    }

    /// Validate an update. `updates` holds all updates of the request, because features can depend on each other.
    fn check_update(
        &self,
        update: &FeatureUpdateKey,
        updates: &[FeatureUpdateKey],
    ) -> Result<(), ApiError> {
        let (name, level) = (update.feature.as_str(), update.max_version_level);
        let reject = |reason: &str| Err(invalid_version(name, level, reason));
        let upgrade_type = match update.upgrade_type {
            1 => UpgradeType::Upgrade,
            2 => UpgradeType::SafeDowngrade,
            3 => UpgradeType::UnsafeDowngrade,
            _ => return reject("The controller does not support the given upgrade type."),
        };
        if level < 0 {
            return reject("A feature version cannot be less than 0.");
        }
        if let Some(reason) = self.unsupported_reason(name, level) {
            return reject(&reason);
        }
        let current = self.feature_level(name);
        if level < current && upgrade_type == UpgradeType::Upgrade {
            return reject(
                "Can't downgrade the version of this feature without setting the upgrade type to either safe or \
                 unsafe downgrade.",
            );
        }
        if level > current && upgrade_type != UpgradeType::Upgrade {
            return reject("Can't downgrade to a newer version.");
        }
        match name {
            KRAFT_VERSION_FEATURE if level < current => {
                reject("Can't downgrade the version of this feature.")
            }
            KRAFT_VERSION_FEATURE if level > current => {
                reject("It is fixed when the metadata log directory is formatted.")
            }
            METADATA_VERSION_FEATURE => {
                check_metadata_version(MetadataVersion(current), level, upgrade_type)
            }
            ELR_FEATURE
                if level > 0 && self.proposed_version(updates) < ELR_MIN_METADATA_VERSION =>
            {
                reject(&format!(
                    "{name} could not be set to {level} because it depends on {METADATA_VERSION_FEATURE} level {}",
                    ELR_MIN_METADATA_VERSION.0
                ))
            }
            other if !is_registered(other) => reject(&format!("Feature {other} not found.")),
            _ => Ok(()),
        }
    }

    /// The level of a feature in the cluster.
    pub(super) fn feature_level(&self, name: &str) -> i16 {
        match name {
            KRAFT_VERSION_FEATURE => self.kraft_version,
            METADATA_VERSION_FEATURE => self.image.features.metadata_version().0,
            other => self.image.features.level(other),
        }
    }

    /// The first node that does not support a level (`FeatureControlManager.reasonNotSupported`).
    fn unsupported_reason(&self, name: &str, level: i16) -> Option<String> {
        let reason = |kind: &str, id: i32, range: Option<(i16, i16)>| match range.unwrap_or((0, 0))
        {
            (min, max) if (min..=max).contains(&level) => None,
            (_, 0) => Some(format!("{kind} {id} does not support this feature.")),
            (min, max) => Some(format!("{kind} {id} only supports versions {min}-{max}")),
        };
        let own = self.config.node_id().0;
        let range = supported_features().find(|(feature, _, _)| *feature == name);
        let local = reason(
            "Local controller",
            own,
            range.map(|(_, min, max)| (min, max)),
        );
        // The other registrations of a single node are of a cluster that it has left.
        if local.is_some() || self.config.is_single_node() {
            return local;
        }
        let brokers = self.image.cluster.brokers().filter_map(|broker| {
            let feature = broker.record().features.iter().find(|one| one.name == name);
            let range = feature.map(|one| (one.min_supported_version, one.max_supported_version));
            reason("Broker", broker.id().0, range)
        });
        let controllers = self.image.cluster.current_controllers();
        let others = controllers.filter(|controller| controller.controller_id != own);
        let others = others.filter_map(|controller| {
            let feature = controller.features.iter().find(|one| one.name == name);
            let range = feature.map(|one| (one.min_supported_version, one.max_supported_version));
            reason("Controller", controller.controller_id, range)
        });
        brokers.chain(others).next()
    }

    /// The `metadata.version` after the request.
    fn proposed_version(&self, updates: &[FeatureUpdateKey]) -> MetadataVersion {
        let proposed = updates
            .iter()
            .rfind(|update| update.feature.as_str() == METADATA_VERSION_FEATURE);
        proposed.map_or_else(
            || self.image.features.metadata_version(),
            |update| MetadataVersion(update.max_version_level),
        )
    }

    /// Set a single cluster-wide `min.insync.replicas`, because eligible leader replicas require all brokers to use the
    /// same value.
    fn elr_safety_records(&self, records: &mut Vec<MetadataRecord>) {
        let configs = &self.image.configs;
        let record = |broker: &str, value| {
            MetadataRecord::from(ConfigRecord {
                resource_type: ConfigResourceType::BROKER.0,
                resource_name: broker.to_owned(),
                name: MIN_INSYNC_REPLICAS.to_owned(),
                value,
            })
        };
        if configs.all_brokers().get(MIN_INSYNC_REPLICAS).is_none() {
            let fixed = self.config.topic_defaults().min_insync_replicas;
            records.push(record("", Some(fixed.to_string())));
        }
        let overriding = configs.resources().filter(|resource| {
            resource.resource_type == ConfigResourceType::BROKER
                && !resource.name.is_empty()
                && configs.get(resource).contains_key(MIN_INSYNC_REPLICAS)
        });
        records.extend(overriding.map(|broker| record(&broker.name, None)));
    }
}

/// A downgrade is only allowed if it does not change any record format.
fn check_metadata_version(
    current: MetadataVersion,
    level: i16,
    upgrade_type: UpgradeType,
) -> Result<(), ApiError> {
    let requested = MetadataVersion(level);
    if requested >= current || !current.changed_since(requested) {
        return Ok(());
    }
    let reason = match upgrade_type {
        UpgradeType::UnsafeDowngrade => {
            "Unsafe metadata downgrade is not supported in this version."
        }
        _ => {
            "Refusing to perform the requested downgrade because it might delete metadata information."
        }
    };
    Err(ApiError::new(
        ResponseError::InvalidUpdateVersion,
        format!(
            "Unsupported {METADATA_VERSION_FEATURE} downgrade from {} to {level}. {reason}",
            current.0
        ),
    ))
}

fn is_registered(name: &str) -> bool {
    supported_features().any(|(feature, _, _)| feature == name)
}

fn invalid_version(name: &str, level: i16, reason: &str) -> ApiError {
    ApiError::new(
        ResponseError::InvalidUpdateVersion,
        format!("Invalid update version {level} for feature {name}. {reason}"),
    )
}
