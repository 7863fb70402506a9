//! A topic may begin to check schemas only if every broker can do that. One of Apache Kafka or of an older release would
//! take any record, and one without a registry none.

use std::collections::BTreeMap;

use ottla_config::schema_validation;
use ottla_metadata::features::has_feature;

use super::Controller;

/// The feature of a broker that has a schema registry, and checks records against it.
pub const SCHEMAS_FEATURE: &str = "ottla.schema.validation";

impl Controller<'_> {
    /// Checks a change of a topic's own configs. The error is the message of INVALID_CONFIG.
    pub(super) fn check_schema_validation(
        &self,
        current: &BTreeMap<String, String>,
        altered: &BTreeMap<String, String>,
    ) -> Result<(), String> {
        if schema_validation::topic_validation(altered).is_none()
            || schema_validation::topic_validation(current).is_some()
        {
            return Ok(());
        }
        let mut brokers = self.image.cluster.brokers();
        let unable = if self.config.is_single_node() {
            (!self.config.has_schema_registry()).then(|| self.config.node_id())
        } else {
            brokers
                .find(|it| !has_feature(it, SCHEMAS_FEATURE))
                .map(|it| it.id())
        };
        unable.map_or(Ok(()), |id| {
            Err(format!(
                "broker {id} cannot check schemas. All brokers must be Ottla's of this release, and have \
                 ottla.schema.registry.listener"
            ))
        })
    }
}
