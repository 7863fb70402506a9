//! The binary `ottla`, and the start and stop of a node. It wires the other crates together. Its Rust interface can
//! change in any release.
//!
//! | Module | Content |
//! |---|---|
//! | `cli` | the commands that start a node or open its data directories; `ottla-cli` has all others |
//! | `server` | starts the parts of a node in order and stops them in reverse order; `startup.rs` has the steps, `voter.rs` those of the controller of a voter. Use it to run a broker inside your own program |
//! | `banner`, `preflight` | startup messages, and checks of the data directories before the start |
//! | `supervisor` | notifications to systemd |
//!
//! # Backups
//!
//! `ottla backup` asks the broker through a socket (`server/backup.rs`) for an image, which `backup` in `ottla-storage`
//! takes. The first start on a backup (`server/restore.rs`) moves producer ids and leader epochs ahead, fences
//! transactional producers and removes the members of groups, before the coordinators run. In a restored cluster, the
//! first leader after `ottla quorum recover` moves the ids and epochs ahead. With `--transactions abort`, the
//! coordinators then finish prepared commits and replace their producer ids (`transaction/restore.rs` in
//! `ottla-coordinator`), and the leaders abort what is open (`housekeeping/hanging_transactions.rs` in `ottla-node`).
//! Otherwise restored brokers report it.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | Which controller does a broker use? | `server/metadata_source.rs` chooses between the cluster's and the embedded one |
//! | Who formats the directories of a new quorum? | `server/formation.rs`; `server/last_cluster.rs` refuses a directory that has lost its cluster |
//! | How does a single node become part of a cluster, and the other way round? | `server/controller_migration.rs` |
//! | How does the controller migration from Apache Kafka work, and its rollback? | `take_over.rs` and `rollback.rs` in `server/controller_migration`; `kafka_files.rs` beside them makes each step repeatable, and `stale_raft_files.rs` recognizes a rollback without `ottla metadata rollback` |
//! | Will a node start on Kafka's directories? | `server/dry_run.rs` runs the startup on a copy, for `config check --migrate` |
//! | Who notices that a disk hangs or is slow? | `server/disk_watch.rs` times it; `disk_health.rs` in `ottla-partition` decides |
//! | When may Kubernetes stop the next node? | `server/catch_up.rs` |
//! | What keeps single nodes from becoming several clusters by accident? | `server/siblings.rs`, by the signs that `ottla-config` finds |
//! | How does a test make a broker fail? | `cli/local_cluster.rs` owns the nodes and the rules; each node asks it through `faults` in `ottla-node` |

mod banner;
pub mod cli;
mod preflight;
pub mod server;
mod supervisor;
