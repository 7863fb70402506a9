//! A Kafka client for the commands that talk to a cluster, and for the connections between nodes.
//!
//! [`Client`] knows the brokers of a cluster and has a connection to each that was needed. Requests and responses are the
//! generated types; the commands build and read them themselves. What changes while a cluster runs, leaders and
//! coordinators above all, is looked up again by [`Retry`]. Each connection is checked to lead to the same cluster.

#[doc(hidden)]
pub mod address;
mod brokers;
mod cluster;
mod config;
#[doc(hidden)]
pub mod configs;
mod connection;
pub mod consumer;
#[doc(hidden)]
pub mod dead_letter;
mod error;
#[doc(hidden)]
pub mod filter;
mod first_answer;
mod groups;
mod identity;
mod inter_node;
#[doc(hidden)]
pub mod json_escapes;
pub mod key_sample;
mod last_records;
pub mod membership;
mod node_links;
mod notices;
mod offsets;
#[doc(hidden)]
pub mod on_behalf;
#[doc(hidden)]
pub mod other_listeners;
mod own_failures;
#[doc(hidden)]
pub mod place;
pub mod producer;
mod reassignments;
#[doc(hidden)]
pub mod record_counts;
mod retry;
#[doc(hidden)]
pub mod schema_decoder;
#[doc(hidden)]
pub mod schema_registry;
mod selection;
mod socket;
#[doc(hidden)]
pub mod still_trying;
mod token_refusals;
#[doc(hidden)]
pub mod topic_rates;
#[doc(hidden)]
pub mod usage_rows;
mod waiting_node;

pub use brokers::{Brokers, Lane};
pub use cluster::{Client, PATIENCE, topic_name};
pub use config::{ClientConfig, ConfigFileError};
#[doc(hidden)]
pub use connection::SOFTWARE_NAME;
pub use connection::{Connection, Reply};
pub use error::{ClientError, ConnectionFault, check};
pub use groups::{GroupMember, group_id};
#[doc(hidden)]
pub use offsets::OffsetQuery;
pub use offsets::{OffsetSpec, is_unknown};
#[doc(hidden)]
pub use own_failures::Errand;
pub use reassignments::{Move, broker_ids, topic_partition};
pub use retry::Retry;
#[doc(hidden)]
pub use selection::Selection;
