//! The paths under which these items were released. The broker's own code imports them from their modules.

pub use super::embedded_controller::EmbeddedController;
pub use super::error::MetadataError;
pub use super::metadata_publisher::MetadataPublisher;
pub use super::record_log::RecordLog;
