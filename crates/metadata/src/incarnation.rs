//! The id that a broker's process registers with. Those of Ottla begin with the same bytes, so that the metadata tell them
//! from Apache Kafka's brokers, whichever controllers the cluster has.

use uuid::Uuid;

use super::image::BrokerRegistration;
use crate::features::{PRESENCE_FEATURE, has_feature};

const PREFIX: &[u8] = b"ottla";

/// A new random incarnation id.
pub fn new_id() -> Uuid {
    let mut bytes = Uuid::new_v4().into_bytes();
    bytes[..PREFIX.len()].copy_from_slice(PREFIX);
    Uuid::from_bytes(bytes)
}

/// Whether a broker is known to be Ottla. Earlier releases show that only to Ottla's controllers, by a feature.
pub fn is_ottla(broker: &BrokerRegistration) -> bool {
    broker
        .record()
        .incarnation_id
        .as_bytes()
        .starts_with(PREFIX)
        || has_feature(broker, PRESENCE_FEATURE)
}
