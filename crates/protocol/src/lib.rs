//! Kafka's wire messages and the record batch format.
//!
//! This crate does no I/O, reads no clock and has no async code. The generated messages of the `kafka-protocol` crate
//! are re-exported as [`messages`]; our own and some of Kafka's are [`declared`] here. Requests from the network are
//! checked by [`guard`] before they are decoded, so that a wrong count cannot exhaust the memory.
//!
//! `produce_request` and `fetch_request` read requests without tagged fields themselves, and leave others to the guard
//! and the general decoder. `fetch_frame` encodes a response in pieces around its records. `schema` has Kafka's schemas
//! as tables, and `testing` the random numbers of all tests.

pub mod api;
pub mod compression;
pub mod declared;
pub mod deletion_fields;
pub mod fetch_frame;
pub mod fetch_request;
mod frame;
pub mod group_type;
pub mod guard;
pub mod ids;
mod legacy;
pub mod list_offsets_v0;
pub mod murmur2;
pub mod partitioner;
pub mod produce_request;
pub mod produce_response;
pub mod record;
pub mod replica_fields;
pub mod schema;
pub mod share_fetch_frame;
mod synced_offset;
pub mod testing;
mod untagged;
pub mod varint;

pub use kafka_protocol::{self, ResponseError, messages};
