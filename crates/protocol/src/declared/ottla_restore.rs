//! OttlaRestore, which Apache Kafka does not have: asks a broker whether it will take the records of a backup as they are.
//!
//! It does that for a producer with [`RESTORING_CLIENT_ID`] that may alter the configs of the topic, and so could lift
//! their rules anyway. Other brokers would silently overwrite timestamps, so the producer has to ask first.

use crate::schema::{apis, messages};

/// The client id of a producer that restores records.
pub const RESTORING_CLIENT_ID: &str = "ottla-restore";

messages! {
    /// The question.
    OttlaRestoreRequest {
        /// The topic that gets the records.
        topic: String [0+],
    }

    /// The answer of a broker.
    OttlaRestoreResponse {
        /// Error code; 0 if the user is exempt from the topic's rules for records.
        error_code: i16 [0+],
    }
}

apis! {
    OttlaRestoreRequest => OttlaRestoreResponse: key 20131, versions 0-0, flexible 0+;
}
