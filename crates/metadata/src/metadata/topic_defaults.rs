//! Refuses a change of the brokers' defaults that gives a topic configs which it could not have of its own. No I/O.

use std::collections::BTreeMap;

use super::image::MetadataImage;
use super::internal_topic;
use crate::config::dynamic::{Layers, topic_config};
use crate::config::tiered_topic;

/// Check all topics with the layers of a broker `before` and `after` a change. A fault that a topic has already prevents
/// no change.
pub fn check_change(
    image: &MetadataImage,
    before: Layers<'_>,
    after: Layers<'_>,
) -> Result<(), String> {
    for topic in image.topics.iter() {
        let name = topic.name();
        let own = image.configs.topic(name);
        if let Err(reason) = check_topic(name, own, after)
            && check_topic(name, own, before).is_ok()
        {
            return Err(format!(
                "The topic {name} inherits this default, and would then be invalid. Give it a value of its own first. {reason}"
            ));
        }
    }
    Ok(())
}

/// The rules that also apply when a topic is created or altered.
fn check_topic(
    name: &str,
    own: &BTreeMap<String, String>,
    defaults: Layers<'_>,
) -> Result<(), String> {
    let layers = Layers {
        topic: own,
        ..defaults
    };
    tiered_topic::validate_change(own, own, &layers)?;
    let faults = internal_topic::retention_faults(name, &topic_config(&layers), own);
    faults
        .first()
        .map_or(Ok(()), |(_, need)| Err(format!("It needs {need}.")))
}
