//! Cluster metadata: the metadata log and its records, the images built from them, and the controller that writes them.

pub mod batch_file;
pub mod broker_epoch;
pub mod cache;
mod changes;
pub mod controller;
pub mod controller_client;
#[doc(hidden)]
pub mod controller_server;
pub mod deleted_topic;
pub mod delta;
pub mod dump;
#[doc(hidden)]
pub mod embedded_controller;
#[doc(hidden)]
pub mod error;
pub mod format;
#[doc(hidden)]
pub mod group_acls;
mod healing;
pub mod image;
#[doc(hidden)]
pub mod incarnation;
#[doc(hidden)]
pub mod internal_topic;
#[doc(hidden)]
pub mod kafka_release;
#[doc(hidden)]
pub mod lease;
pub mod loader;
#[doc(hidden)]
pub mod metadata_publisher;
pub mod offline;
pub mod producer_id_manager;
pub mod publisher;
pub mod quorum;
pub mod quorum_state;
pub mod raft_batch;
pub mod raft_log;
#[doc(hidden)]
pub mod random_id;
pub mod record;
pub(crate) mod record_log;
#[doc(hidden)]
pub mod replication_settings;
mod round;
pub mod schema_topic;
pub mod service;
#[doc(hidden)]
pub mod size_limit;
pub mod snapshot;
#[cfg(any(test, feature = "testing"))]
#[doc(hidden)]
pub mod testing;
#[doc(hidden)]
pub mod tier_metadata;
pub mod topic_validation;
pub mod voter;

pub use crate::config::topic_name;
