//! Cluster metadata: the metadata log and its records, the images built from them, and the controller that writes them.

pub mod batch_file;
pub mod broker_epoch;
pub mod cache;
pub mod controller;
pub mod controller_client;
pub(crate) mod controller_server;
pub mod deleted_topic;
pub mod delta;
pub mod dump;
pub mod format;
pub mod image;
pub(crate) mod lease;
pub mod loader;
pub mod offline;
pub mod producer_id_manager;
pub mod publisher;
pub mod quorum;
pub mod quorum_state;
pub mod raft_batch;
pub mod raft_log;
pub mod record;
mod round;
pub mod service;
pub(crate) mod size_limit;
pub mod snapshot;
#[cfg(test)]
pub(crate) mod testing;
pub(crate) mod tier_metadata;
pub mod topic_name;
pub mod voter;
