//! A broker in a cluster with other controllers, Apache Kafka's or Ottla's, which this broker joins as an ordinary one.
//!
//! Brokers connect to the controllers, never the other way round. The `observer` reads the metadata log and publishes the
//! images, `lifecycle` registers the broker and sends its heartbeats, and `remote_controller` passes on what the
//! controller has to decide. [`ClusterMember`] does for a member what `EmbeddedController` does for a single node. The
//! broker of a node that controls a cluster has only the `lifecycle` ([`Membership::of_controller`]).

mod controller_channel;
mod envelope;
mod fetch;
mod leader;
mod lifecycle;
mod member;
mod observer;
mod registration;
mod registration_tracker;
mod remote_controller;
mod status;

pub use lifecycle::manager::{DirectoryStates, ReadDirectories};
pub use member::{ClusterMember, JoinError, Joining, Membership, find_cluster_id};
