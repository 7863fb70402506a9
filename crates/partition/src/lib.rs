//! The partitions that a broker has, and the quotas of the clients that use them.
//!
//! The modules, the highest layer first:
//!
//! | Module | Content |
//! |---|---|
//! | `partition` | a partition as the broker serves it: role, log, high watermark, fetch sessions, delayed fetches and commits; the manager follows the metadata |
//! | `quota` | client quotas: which one applies, current usage, throttle times; and the rates of throttled replicas |
//! | `error_code` | Kafka's error codes for the errors of a log |
//!
//! # Roles
//!
//! For each metadata change, `partition/manager.rs` passes each `Partition` its role: leader, follower or none
//! (`Partition::apply` in `partition/role.rs`). The coordinators load the shards of the partitions that this broker
//! leads, and drop the others. `Partition::check_leader` checks role and leader epoch for each request; appends check
//! the role again with the log locked.
//!
//! # Deleted topics
//!
//! A deleted topic can be brought back. Before a deletion is written to the metadata log, `partition/manager/trash.rs`
//! describes the topic in a *note*, and its logs are then renamed instead of deleted (`log_dir/log_manager/trash.rs` in
//! `crates/storage`). A topic that is created with the id of one in the trash takes these logs back. After a crash the
//! metadata log decides which of the two the next start completes.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | When is an expired record deleted? | `partition/retention/check.rs`; `expired_records.rs` beside it tells that in advance |
//! | Where does a partition learn that it leads? | `partition/role.rs` |
//! | Which partitions does the next fetch of a session read? | `partition/fetch_session.rs` |
//! | Which replicas are in sync, and which records committed? | `partition/leader_state/`: `shrink_isr.rs`, `expand_isr.rs`, `high_watermark.rs`, `min_insync_replicas.rs` |
//! | Which replica should a consumer read from? | `partition/replica_selector.rs` |
//! | What does a replica do that cannot be written? | `partition/write_health.rs`; `partition/manager/directories.rs` reports it to the controller |
//! | Which logs are left alone, and why? | `partition/manager/unsupported_configs.rs` |
//! | What keeps producers out of a mirror? | `partition/mirrored.rs` |
//! | Up to where do consumers see a partition? | `Partition::visible` in `partition/delivery_delay.rs` |

#[doc(hidden)]
pub mod error_code;
#[doc(hidden)]
pub mod partition;
#[doc(hidden)]
pub mod quota;

use ottla_config::config;
use ottla_metadata::{cluster_health, metadata};
use ottla_runtime::{clock, computation, platform, shutdown};
use ottla_storage::lock;
use ottla_telemetry::{memory_limit, telemetry};
