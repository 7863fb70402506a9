//! Replicates a state machine among the voters of a cluster, and forms that cluster.
//!
//! Consensus is that of the crate openraft, which no other crate imports and no public type mentions. [`start`] takes a
//! [`StateMachine`] and a [`Transport`], and returns a [`Quorum`]. [`inspect`] and [`recover`] work on a stopped voter.
//!
//! The modules, the highest layer first:
//!
//! | Module | Content |
//! |---|---|
//! | `voter` | the running node: implements [`Quorum`], carries out what `formation` decides, and watches the leader |
//! | `offline`, `fuzzing` | commands on the files of a stopped voter; the decoders for the fuzz targets |
//! | `engine` | openraft with its storage, state machine and network |
//! | `message` | what voters send each other |
//! | `formation` | pure decisions: who founds, which group to join, how the members change, what to report |
//! | `store` | the files in the directory `raft` |
//! | `raft_types` | openraft's types for our ids and entries, and their encoding |
//! | `quorum`, `state_machine`, `transport` | the three traits |
//! | `settings`, `status`, `problem`, `member` | plain data |
//! | `codec`, `limits` | the encoding of files and messages; all limits |
//!
//! # Invariants
//!
//! 1. Nothing is applied or acknowledged before it is committed.
//! 2. All voters apply the same entries in the same order.
//! 3. An entry is appended only under the [`LeadershipToken`] with which it was proposed.
//! 4. Votes and entries are synced before they are acknowledged, and a leader syncs an entry before it sends it.
//! 5. A [`MemberId`] lives and dies with its Raft files. If only some of them are lost, the node does not start.
//! 6. A Raft message is accepted only by the member and the group that it names.
//! 7. No timeout founds a cluster or shrinks a quorum, and a voter that was removed returns only on request.
//!
//! A member cannot detect two faults of its disk: a return to an older image of all files, and damage to the very last
//! write of the log, which looks like a write that a power cut has interrupted. The leader sends it the entries again.
//! An entry is lost only if a leader is elected before that by a majority in which nobody has the entry any more.
//!
//! openraft logs every failed message. This crate logs what an operator needs, so the target `openraft` can be off.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | When do voters elect a leader before a timeout? | `voter/leader_watch.rs` and `engine/candidacy.rs` |
//! | Which of Apache Kafka's logs does a quorum begin with? | `formation/take_over.rs` |
//! | What keeps a copy of a voter's disk out of the quorum? | `voter/copies.rs` |
//! | Who founds a quorum, and who joins it? | `formation/founding.rs` |

mod codec;
mod engine;
mod formation;
pub mod fuzzing;
pub mod limits;
mod member;
mod message;
mod offline;
mod problem;
mod quorum;
mod raft_types;
mod settings;
mod state_machine;
mod status;
mod store;
#[cfg(test)]
mod tests;
mod transport;
mod voter;

pub use member::{Contact, Group, MemberId, Peer};
pub use offline::{Contents, contents};
pub use offline::{Summary, inspect, recover};
pub use problem::Problem;
pub use quorum::{ChangeError, NotLeader, ProposeError, Quorum, TransferError};
pub use settings::{Elections, Settings};
pub use state_machine::KafkaLog;
pub use state_machine::{Founded, Origin, SnapshotWriter, StateMachine};
pub use status::{LeadershipToken, MemberStatus, Phase, State, Status};
pub use store::{DIR_NAME, StoreError};
pub use transport::{CallError, ConnectError, Lane, Transport};
pub use voter::{StartError, start};
