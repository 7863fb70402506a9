//! Share groups, as seen from the partitions that this broker leads (KIP-932): which member works on which records.
//!
//! [`state`] decides, [`share_partition_manager`] has all share partitions and sessions,
//! [`delayed_share_fetch`] reads the log and waits, and `dead_letter_queue` writes what no member could process.

mod counters;
mod dead_letter_contents;
mod dead_letter_producer;
mod dead_letter_queue;
mod dead_letter_topic;
mod dead_letters;
pub mod delayed_share_fetch;
pub mod group_settings;
mod in_flight;
mod in_flight_batches;
mod lost_records;
mod metrics;
mod share_partition_handle;
pub mod share_partition_manager;
pub mod share_session;
pub mod state;
mod stuck_groups;
mod waiting;

#[cfg(test)]
mod tests;
