//! Everything that has a socket, a clock or a policy: the broker around the logs.
//!
//! These modules are the library's interface:
//!
//! | To | Use |
//! |---|---|
//! | run the `ottla` command | [`cli`] |
//! | run a broker inside your own program | [`server`], with [`config`], [`clock`], [`shutdown`] and [`telemetry`] |
//! | talk to a cluster | [`client`] |
//! | read a broker's metadata | [`metadata`] |
//! | check certificates, logins and ACLs | [`security`] |
//!
//! The other public modules are hidden from this documentation. They stay public for programs that already use them.

mod banner;
#[doc(hidden)]
pub mod broker;
pub mod cli;
#[doc(hidden)]
pub mod cluster;
#[doc(hidden)]
pub mod handlers;
#[doc(hidden)]
pub mod housekeeping;
mod mirror;
#[doc(hidden)]
pub mod network;
mod preflight;
#[doc(hidden)]
pub mod replica;
#[doc(hidden)]
pub mod request;
mod schema_registry;
pub mod server;
mod status_page;
mod supervisor;

pub use ottla_client::client;
pub use ottla_config::config;
#[doc(hidden)]
pub use ottla_coordinator::{coordinator, share};
pub use ottla_metadata::metadata;
#[doc(hidden)]
pub use ottla_metadata::response_budget;
#[doc(hidden)]
pub use ottla_partition::{partition, quota};
pub use ottla_runtime::{clock, shutdown};
pub use ottla_security::security;
pub use ottla_telemetry::telemetry;

use ottla_metadata::cluster_health;
use ottla_partition::error_code;
use ottla_runtime::{computation, expression, platform};
use ottla_storage::lock;
use ottla_telemetry::{memory_limit, version};
