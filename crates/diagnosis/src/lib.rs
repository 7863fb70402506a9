//! TBD

pub mod group_members;
pub mod failing_clients;
pub mod group_evaluator;
pub mod group_progress;
pub mod group_troubles;
pub mod stuck_group;
pub mod unassigned;
pub mod held_offsets;
pub mod flapping;
pub mod deleted_internal_topic;
pub mod group_summary;
pub mod settings;

