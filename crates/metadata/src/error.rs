//! The errors after which a node cannot go on with its metadata.

use ottla_protocol::ResponseError;
use ottla_protocol::ids::Offset;
use thiserror::Error;

use super::image::ReplayError;
use crate::api_error::ApiError;

/// Why the metadata cannot be loaded or written. The broker then does not start, or stops.
#[derive(Debug, Error)]
pub enum MetadataError {
    /// A record of the log is invalid.
    #[error("the metadata log is invalid at offset {offset}: {reason}")]
    Replay {
        /// Offset of the record.
        offset: Offset,
        /// The cause.
        reason: ReplayError,
    },
    /// The log cannot be written.
    #[error("the metadata log cannot be written: {0}")]
    Log(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// This broker cannot join the cluster that the log belongs to.
    #[error("{}", explain(.0))]
    Registration(ApiError),
    /// A bug in the controller or a publisher.
    #[error("the controller panicked; see the log above for the location")]
    Panicked,
    /// The controller's thread cannot be started.
    #[error("cannot start the controller's thread: {0}")]
    Thread(#[source] std::io::Error),
}

/// Why the broker cannot register, and how the operator can fix it.
fn explain(error: &ApiError) -> String {
    let reason = error
        .message
        .as_deref()
        .unwrap_or("The broker cannot register.");
    match error.error {
        ResponseError::UnsupportedVersion => format!(
            "{reason} Downgrade the feature with the release that wrote this directory: kafka-features downgrade --feature NAME=LEVEL"
        ),
        ResponseError::InconsistentClusterId => {
            format!(
                "{reason}. The metadata log belongs to a different cluster than meta.properties."
            )
        }
        _ => reason.to_owned(),
    }
}
