//! Who may connect, and what they may do: TLS, SASL, principals and ACLs. The HTTP client is here as well, because
//! logins with OAuth need it.

pub mod security;

use ottla_config::config;
use ottla_metadata::metadata;
use ottla_runtime::{clock, computation, shutdown};
use ottla_storage::lock;
use ottla_telemetry::{telemetry, version};
