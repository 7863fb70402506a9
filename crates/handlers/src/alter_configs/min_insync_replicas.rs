//! Refuses a change of `min.insync.replicas` for which the controllers would clear an ELR that is still needed.

use ottla_controller::decisions::RequestedConfig;
use ottla_metadata::api_error::ApiError;
use ottla_metadata::image::stale_elr::MIN_INSYNC_REPLICAS as KEY;
use ottla_metadata::image::{ConfigResourceType, stale_elr};
use ottla_node::broker::Broker;

/// Check the `configs` that a request has for one resource.
pub(super) fn check(
    broker: &Broker,
    (kind, name): (i8, &str),
    configs: &[RequestedConfig<'_>],
    is_incremental: bool,
) -> Result<(), ApiError> {
    let metadata = broker.metadata();
    let image = metadata.image();
    let (current, topic) = match ConfigResourceType(kind) {
        ConfigResourceType::TOPIC => (image.configs.topic(name), Some(name)),
        ConfigResourceType::BROKER if name.is_empty() => (image.configs.all_brokers(), None),
        _ => return Ok(()),
    };
    let is_written = match configs.iter().find(|it| it.name == KEY) {
        // The config of a broker is written even if its value stays the same.
        Some(config) => (config.change(current))
            .is_some_and(|(_, value)| topic.is_none() || value.as_ref() != current.get(KEY)),
        None => !is_incremental && current.contains_key(KEY),
    };
    if !is_written {
        return Ok(());
    }
    stale_elr::check_min_isr_change(&image, &metadata.config, topic)
}
