//! Tests of tiered storage without a broker. No store is farther away than loopback.

#![allow(clippy::unwrap_used, reason = "these are tests")]

mod aborted;
mod backups;
mod cache;
mod catalog;
mod crashes;
mod evidence;
mod fake_s3;
mod formats;
mod outages;
mod s3;
mod settings;
mod splits;
mod stores;
mod world;
