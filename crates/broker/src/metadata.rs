//! Cluster metadata: the metadata log and its records, the images built from them, and the controller that writes them.

pub mod batch_file;
pub mod broker_epoch;
pub mod cache;
mod changes;
pub mod controller;
pub mod controller_client;
pub(crate) mod controller_server;
pub mod deleted_topic;
pub mod delta;
pub mod dump;
pub(crate) mod embedded_controller;
pub(crate) mod error;
pub mod format;
pub mod image;
pub(crate) mod incarnation;
pub(crate) mod lease;
pub mod loader;
pub(crate) mod metadata_publisher;
pub mod offline;
pub mod producer_id_manager;
pub mod publisher;
pub mod quorum;
pub mod quorum_state;
pub mod raft_batch;
pub mod raft_log;
pub(crate) mod random_id;
pub mod record;
pub(crate) mod record_log;
mod round;
pub(crate) mod schema_topic;
pub mod service;
pub(crate) mod size_limit;
pub mod snapshot;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod tier_metadata;
pub mod voter;

pub use crate::config::topic_name;
