//! A Kafka client. Its connections serve replication, mirrors, the coordinators and requests to controllers.
//!
//! The commands also use its metadata, producer, consumer and groups. They share `place`, `filter` and `schema_decoder`
//! with the status page.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | What keeps a request from reaching another cluster? | `client/identity.rs`, which checks each new connection |

pub mod client;

use ottla_config::config;
use ottla_metadata::metadata;
use ottla_runtime::{clock, computation};
use ottla_security::security;
use ottla_storage::lock;
use ottla_telemetry::{telemetry, version};
