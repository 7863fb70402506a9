//! Finds out why a group is stuck or a client keeps failing on this node, and reports that as problems.
//!
//! It runs in the background, and no request waits for it. `ottla-node` counts the failures, and `ottla-health` merges
//! the problems of all nodes.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | When is a group stuck? | `group_evaluator.rs` evaluates all groups into a snapshot that every reader shares. `group_progress.rs` has the rhythm of their commits, and `stuck_group.rs` decides by the fetches that the partitions record |
//! | What else can be wrong with a group? | `group_troubles.rs` and `unassigned.rs` |
//! | What does the status say about a client that keeps failing? | `failing_clients.rs` adds the state of the partition to its error code |
//! | Which transaction holds up `read_committed` consumers? | `held_offsets.rs` |
//! | Which faults keep coming back? | `flapping.rs` |
//! | Which settings look like a mistake? | `settings.rs` |

pub mod deleted_internal_topic;
pub mod failing_clients;
pub mod flapping;
pub mod group_evaluator;
pub mod group_members;
mod group_progress;
pub mod group_summary;
mod group_troubles;
pub mod held_offsets;
pub mod settings;
pub mod stuck_group;
mod unassigned;
