//! The state that the voters replicate, which the caller supplies.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use ottla_protocol::ids::BrokerId;
use ottla_storage::File;

use crate::codec::{fields, variants};

/// What a node has in its data directories, apart from the Raft files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// Nothing.
    Empty,
    /// This cluster id, but no records.
    Formatted(String),
    /// Records of the cluster with this id, such as those of a single node.
    Metadata(String),
}

variants!(Origin {
    0 => Empty,
    1 => Formatted(cluster_id),
    2 => Metadata(cluster_id),
});

impl Origin {
    /// The cluster id, if there is one.
    pub fn cluster_id(&self) -> Option<&str> {
        match self {
            Self::Empty => None,
            Self::Formatted(id) | Self::Metadata(id) => Some(id),
        }
    }
}

/// The metadata log that a controller of Apache Kafka has left in the data directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaLog {
    pub cluster_id: String,
    /// The epoch of its last record, and the offset after that.
    pub end: (u32, u64),
    /// The highest epoch that the controller has seen.
    pub epoch: u32,
    /// The voters of Kafka's quorum.
    pub voters: Vec<BrokerId>,
}

fields!(KafkaLog {
    cluster_id,
    end,
    epoch,
    voters
});

/// The result of [`StateMachine::found`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Founded {
    /// The cluster id.
    pub cluster_id: String,
    /// The name of the snapshot from which all voters start.
    pub snapshot: String,
}

/// Writes and syncs a snapshot, and returns its name. The methods of the state machine are called in the meantime. If
/// it fails, the voter goes on with the last snapshot.
pub type SnapshotWriter = Box<dyn FnOnce() -> io::Result<String> + Send>;

/// The replicated state. Its methods are called one at a time, on threads that may block.
///
/// Only snapshots have to be durable. Each start calls [`Self::load_snapshot`], and applies the entries after it again
/// once a leader has confirmed them.
///
/// A snapshot is a file with a name of at most 255 letters, digits, `.`, `-` and `_`, which does not start with a dot.
/// Snapshots with the same name must hold the same state.
///
/// An error stops the voter. If its kind is `StorageFull` or `QuotaExceeded`, the voter starts again when there is
/// room, with the same state machine, from [`Self::origin`] on.
pub trait StateMachine: Send {
    /// What the data directories have. This is called first.
    fn origin(&mut self) -> io::Result<Origin>;

    /// The log of Kafka's that this node offers for the beginning of the quorum.
    fn kafka_log(&self) -> Option<KafkaLog> {
        None
    }

    /// That log is the longest, and no controller of Kafka's has seen a later epoch than this. [`Self::found`] follows.
    fn take_over(&mut self, _epoch: u32) -> io::Result<()> {
        Ok(())
    }

    /// This node founds the cluster: format it if it is empty, and write a snapshot of all that it has. After a crash
    /// this may be called again.
    fn found(&mut self) -> io::Result<Founded>;

    /// This node joins a cluster: store its id durably, and set aside any records, because a snapshot will replace
    /// them. If the node has a cluster id, it is this one. After a crash this may be called again.
    fn join(&mut self, cluster_id: &str) -> io::Result<()>;

    /// Replace the state by that of a snapshot. A newer one may exist after a crash, and must not be used instead.
    fn load_snapshot(&mut self, name: &str) -> io::Result<()>;

    /// Apply a committed entry, and return the answer for [`Quorum::propose`](crate::Quorum::propose). The result must
    /// depend only on the state and the entry. Indexes rise, but skip Raft's own entries.
    fn apply(&mut self, index: u64, entry: Bytes) -> io::Result<Bytes>;

    /// Capture the current state for a snapshot.
    fn begin_snapshot(&mut self) -> io::Result<SnapshotWriter>;

    /// Open a snapshot, so that it can be sent in pieces. The file must stay readable if it is deleted.
    fn open_snapshot(&mut self, name: &str) -> io::Result<Arc<dyn File>>;

    /// Verify a snapshot that has arrived from the leader, and store a copy of it atomically and durably. The state and
    /// the other snapshots must stay as they are, until [`Self::load_snapshot`] follows.
    fn store_snapshot(&mut self, name: &str, content: &dyn File) -> io::Result<()>;

    /// From now on a start loads this snapshot. Older ones may be deleted, and only these.
    fn release_before(&mut self, name: &str) -> io::Result<()>;
}
