//! Tiered storage (KIP-405): old segments of a log are in an object store instead of on the broker's disk.
//!
//! The objects have the layout of Aiven's plugin for Apache Kafka, and the topic `__remote_log_metadata` says which of
//! them exist, so that each broker reads what the other has uploaded.
//!
//! The crate is synchronous. [`Tier`] has what all partitions share, and reads from the store without ever making its
//! caller wait for it. [`RemoteLogManager`] copies and deletes segments; the broker gives it its partitions and the topic
//! through [`Host`]. Threads start when they are first needed.
//!
//! A tiered log has a local start offset above its log start offset. `metadata_log` reads `__remote_log_metadata` into
//! the `catalog`, and `manager` visits each partition in turn to expire, delete and copy segments. `reader` answers
//! with ranges of the files in `chunk_cache`, or starts downloads that wake the partition. The tests crash a simulated
//! node at every step.
//!
//! # Where to look
//!
//! | Question | File |
//! |---|---|
//! | Which remote segment has an offset? | `catalog.rs`, which counts only segments whose epochs agree with the log's |

pub mod backup;
pub mod catalog;
mod chunk_cache;
pub mod chunk_index;
mod counters;
pub mod host;
mod manager;
pub mod manifest;
mod marker_search;
mod metadata_log;
pub mod object_key;
mod open_segments;
pub mod owner;
mod policy;
mod pool;
pub mod reader;
pub mod record;
mod remote_object;
mod segment;
mod segment_objects;
pub mod settings;
pub mod store;
mod throttle;
mod tier;
pub mod verify;

pub use host::{Clock, Host, MetadataTopic, Replica};
pub use manager::RemoteLogManager;
pub use policy::Policy;
pub use segment::{PartitionId, RemoteSegment};
pub use settings::Settings;
pub use store::{Store, StoreError};
pub use tier::Tier;
