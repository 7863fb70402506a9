//! The controller: it decides on changes of the cluster's metadata, and writes them to the metadata log.
//!
//! | Module | Content |
//! |---|---|
//! | `decisions` | pure functions from a request and the latest image to records and a response |
//! | `round` | a commit batch: the decisions that are committed together |
//! | `embedded` | the controller of a single node, which commits by syncing its log and has no Raft |
//! | `voter`, `server` | the controller as one of several voters, and what brokers see of it |
//! | `raft_log`, `record_log`, `offline` | the metadata log, the trait in front of it, and its check without a broker |
//! | `planner` | where replicas and leaders should be, for `ottla cluster rebalance`, its siblings and `healing` |
//! | `healing` | which replicas the active controller moves by itself |
//! | `size_limit` | the limit on what clients add to the metadata |
//!
//! # Commits
//!
//! The controller works on one commit batch at a time: it decides on the waiting calls with an image of its own,
//! commits their records, and only then publishes and answers.
//!
//! A voter commits a batch as one entry of Raft, which every voter applies to its metadata log and its image. A new
//! leader first writes an entry that claims the next KRaft epoch. Each entry names the epoch and offset that it was
//! decided on, and is skipped if the log has moved. The controller is a server of its own, with its own threads and a
//! `Broker` without partitions; its connections have the table `CONTROLLER_APIS`. A heartbeat counts from its arrival
//! (`decisions/heartbeat_manager.rs`), so a slow commit fences nobody. The request in an envelope runs through its
//! usual handler, with the principal of the client.
//!
//! The sessions of brokers, their liveness and their reported logs (`BrokerHeartbeatManager`) are in memory only. So
//! are the clocks and disk reports of the `Healer`, which reads earlier moves from the metadata log.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | When is a broker fenced? | `decisions/fencing.rs`; `liveness.rs` beside it has the evidence of liveness |
//! | When may a broker shut down? | `decisions/broker_heartbeat.rs` |
//! | Which replica becomes leader? | `decisions/partition_change/leader_election.rs`. If the whole ISR was gone, `decisions/log_comparison.rs` compares the logs that the brokers report |
//! | Who stays eligible as leader, and when does a reassignment end? | `eligible_leader_replicas.rs` and `reassignment.rs` in `decisions/partition_change`; `decisions/reconcile_partitions.rs` applies them after a config change and at a failover |
//! | Where do the replicas of a new partition go? | `decisions/striped_replica_placer.rs` |
//! | Who adds replicas and sets `min.insync.replicas` as nodes register? | `decisions/replication_defaults.rs` |
//! | Which leader does a voter name to brokers? | `voter/leadership.rs` |
//! | Who changes the voters when a single node joins or leaves a cluster? | `raft_log/controller_migration.rs` |

mod commit_batch;
pub mod decisions;
pub mod embedded;
mod healing;
pub mod offline;
pub mod planner;
pub mod raft_log;
mod record_log;
pub mod server;
pub mod size_limit;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
pub mod voter;
