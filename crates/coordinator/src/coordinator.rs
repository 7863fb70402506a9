//! Coordinators: event-sourced state machines without I/O, and the tasks that run them.
//!
//! A shard decides what records to write. Its task appends them to the shard's partition, then replays them into the
//! state, and sends the responses once the records are committed. All state is in the log, except what may be lost in a
//! restart: parked requests, deadlines, and a classic group's unfinished rebalance.

pub mod group;
pub mod internal_topic;
pub mod loader;
pub mod record;
pub mod runtime;
pub mod shard;
pub mod share;
pub mod share_progress;
pub mod topic_client;
pub mod transaction;
