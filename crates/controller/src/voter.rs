//! The controller as one of several voters, among which the crate `ottla-quorum` replicates it.
//!
//! A voter has two logs. Raft's has *entries*, each a round of decisions. `__cluster_metadata-0` is in Kafka's format and
//! gets the batches of the committed entries, so brokers see an ordinary KRaft leader. Offsets and epochs are unrelated to
//! Raft's indexes and terms: a new leader *claims* the next epoch with an entry, and each entry names the epoch and the
//! end offset on which it was decided. If the log is elsewhere by then, every voter skips it.
//!
//! | Module | Content |
//! |---|---|
//! | `active_controller` | claims an epoch, works in rounds, resigns |
//! | `claim` | the records with which a leader begins its epoch and follows changes of the voters |
//! | `quorum_recovery` | what the first claim after `ottla quorum recover` reverts |
//! | `replica` | the state machine: applies entries to the log and the image, writes and loads snapshots |
//! | `applied` | what a voter has applied, for those who read it |
//! | `leadership` | which leader a voter names to brokers |
//! | `counters` | what it counts for the metrics |
//! | `entry`, `details` | the formats of an entry, and of what a voter announces about itself |
//! | `voter_state` | the `quorum-state` of a voter, which Apache Kafka refuses |

pub(crate) mod active_controller;
pub mod applied;
mod claim;
pub mod counters;
pub mod details;
mod entry;
pub mod leadership;
pub(crate) mod quorum_recovery;
pub mod raft_tail;
pub mod replica;
#[cfg(test)]
mod tests;
pub mod voter_state;

/// For the fuzz target: decode `bytes` as an entry and as the details of a voter.
pub fn decode_any(bytes: &[u8]) {
    drop(entry::Entry::decode(bytes::Bytes::copy_from_slice(bytes)));
    drop(details::VoterDetails::decode(bytes));
}
