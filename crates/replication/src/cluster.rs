//! A broker in a cluster, whose controllers are Apache Kafka's or Ottla's.
//!
//! Brokers connect to the controllers, never the other way round. The `observer` reads the metadata log and publishes the
//! images, `lifecycle` registers the broker and sends its heartbeats, and `remote_controller` passes on what the
//! controller has to decide. `liveness` tells the voters of Ottla that the broker runs.
//! [`ClusterMember`] does for a member what `EmbeddedController` does for a single node. The
//! broker of a voter is a member like any other, except that `local_reader` takes the metadata from that voter,
//! or by a `detour` while that voter gets none.

mod controller_channel;
mod detour;
mod disk_reporter;
mod envelope;
mod fetch;
mod leader;
mod lifecycle;
mod liveness;
mod local_reader;
mod member;
mod observer;
mod raft_transport;
mod reader;
mod registration;
mod registration_tracker;
mod remote_controller;
mod status;

pub use disk_reporter::DiskReporter;
pub use lifecycle::manager::{DirectoryStates, ReadDirectories};
pub use member::{ClusterMember, JoinError, Joining, Membership, find_cluster_id};
pub use raft_transport::CallFailure;
pub use raft_transport::RaftTransport;
