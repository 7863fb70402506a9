//! Share groups (KIP-932): several members may read the same partition, and each record goes to one of them.
//!
//! Members send heartbeats, and the coordinator assigns partitions with [`assignor::simple`](super::assignor::simple).
//! Members need not give up a partition before another one receives it, so each has its whole target assignment at once.
//!
//! A partition is assigned only once the share coordinator stores the group's progress in it. When members subscribe to a
//! new topic, the heartbeat returns the partitions to initialize, and the caller reports the result with
//! [`StateChange`]. As in Kafka, the partitions are recorded first, so that an initialization that a crash has
//! interrupted is repeated.

mod footprint;
mod group;
mod group_footprint;
mod heartbeat;
mod member;
mod offsets;
mod progress;
mod requests;

pub use offsets::{AlteredOffsets, DeletedOffsets};
pub use progress::{InitializeState, StateChange};

pub(super) use group::ShareGroup;
