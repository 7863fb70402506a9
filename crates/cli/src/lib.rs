//! The command line of `ottla`, and all commands that need no server.
//!
//! `cli.rs` lists the commands, and each has a file of its name under `cli`.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | Which commands does `ottla-broker` run? | `cli/node_command.rs` |
//! | What understands the command lines of other tools? | `cli/habits.rs`; `cli/stand_in.rs` acts as Kafka's tools in the drop-in image |
//! | Where do the commands of `ottla cluster` put a replica? | `planner.rs` in `ottla-metadata`; `cli/cluster/reassignment.rs` asks it, and carries the plan out |
//! | How does a command know that ACLs hide nothing from it? | `cli/visibility.rs` |
//! | When may a voter be retired? | `Voters::without` in `cli/cluster/voters.rs` |

#[doc(hidden)]
pub mod cli;

use ottla_client::client;
use ottla_config::config;
use ottla_coordinator::coordinator;
use ottla_metadata::{cluster_health, metadata, planner};
use ottla_partition::partition;
use ottla_replication::mirror;
use ottla_runtime::{clock, computation, expression, shutdown};
use ottla_security::security;
use ottla_telemetry::{telemetry, version};
