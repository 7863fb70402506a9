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
//! `replica/fetcher_task.rs` fetches over a connection, in a fetch session. `ottla-partition` decides which
//! replicas have to wait during a reassignment. A leader asks the controller for each change of the ISR
//! (`replica/alter_partition_manager.rs`). Before each fetch, what it reports is flushed. The
//! tests of `replica` simulate whole clusters on the simulated file system, with kills and power cuts.
//!
//! # Metadata
//!
//! A broker fetches, replays and publishes the metadata log (`cluster/observer.rs`), and sends requests to the
//! controllers through `cluster/remote_controller.rs`. The broker of a voter calls the active controller like any
//! other, and takes its images from the voter (`cluster/local_reader.rs`). While that voter gets no entries, the broker
//! fetches the metadata from the active controller into memory (`cluster/detour.rs`).
//!
//! The unbounded channels here and in `ottla-client` carry only what the broker itself sends: its requests, and changes
//! of roles and ISRs.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | When does a mirror stop? | `mirror/cursor.rs` compares its log with the source; `mirror/router.rs` compares the ids of cluster and topic |
//! | Where is the state of a mirror? | in its topic configs and its log; the leader has lag and causes of stops in `LedPartition`, in memory only |
//! | Where does a follower truncate its log? | `replica/fetcher/truncation.rs` |
//! | When does a follower checkpoint its log start offset? | `replica/fetcher/unsaved_starts.rs`, beside its fetches |
//! | When does a follower stop waiting for its fsync? | `replica/sync_timeout.rs` |
//! | What repairs a damaged replica? | `replica/repair.rs` |
//! | Where does a follower get its state if it is sent to the remote tier? | `replica/tier_state.rs` |
//! | Who tells the controller that the broker is alive? | `cluster/liveness.rs` |

pub mod cluster;
pub mod mirror;
pub mod replica;
