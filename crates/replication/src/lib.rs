//! What a broker does with other brokers: it takes part in a cluster, copies partitions from their leaders, and mirrors
//! topics of other clusters.
//!
//! The modules, the highest layer first:
//!
//! | Module | Content |
//! |---|---|
//! | `mirror` | copies topics, configs and group offsets from other clusters; `mirror.rs` has its map |
//! | `cluster` | a broker of a cluster: reads the metadata log, registers, sends heartbeats, passes requests on; the connections between voters |
//! | `replica` | copies partitions from other brokers: a fetcher for each leader, requests to change the ISR, and the repair of damaged replicas |
//!
//! # Replication
//!
//! A partition with other replicas has a `LeaderState` on its leader, which decides who is in sync and which records
//! are committed. Followers send Fetch requests like consumers, and get all records by `sendfile`.
//! `replica/fetcher/response.rs` appends them as they are, or truncates the log where it differs from the leader's;
//! `replica/fetcher_task.rs` fetches over a connection, in a fetch session. `partition/throttling.rs` decides which
//! replicas have to wait during a reassignment. A leader asks the controller for each change of the ISR
//! (`replica/alter_partition_manager.rs`). Before each fetch, what it reports is flushed (`partition/follower.rs`). The
//! tests of `replica` simulate whole clusters on the simulated file system, with kills and power cuts.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | When does a mirror stop? | `mirror/cursor.rs` compares its log with the source; `mirror/router.rs` compares the ids of cluster and topic |

pub mod cluster;
pub mod mirror;
pub mod replica;


