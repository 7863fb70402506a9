//! What the brokers and `ottla mirror` share: reading a source cluster, and the rules for copying and comparing it.

pub mod batches;
pub mod comparison;
pub mod group_mismatch;
pub mod new_mirrors;
pub mod source_group;
pub mod source_topic;
pub mod state;
pub mod topic_settings;
