//! Tests of the `ottla` binary and of the public interface, in one executable: each further one would be linked again.
#![allow(clippy::unwrap_used, reason = "a test should fail at the first error")]

mod cluster_commands;
mod command_line;
mod config_schema;
mod console;
mod ephemeral;
mod first_user;
mod format_options;
mod image;
mod kafka_metadata_log;
mod layers;
mod limits;
mod log_journal;
mod log_tools;
mod log_verify;
mod metadata_schema;
mod metrics;
mod oauthbearer;
mod problems;
mod reference;
mod secrets;
mod serve;
mod standard_authorizer;
mod startup_topics;
mod status_page;
mod support;
mod tls;
mod trust_manager;
