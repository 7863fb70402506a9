//! OttlaPresence, which Apache Kafka does not have: a broker of Ottla tells a voter of Ottla that its process runs, and
//! what it has of the partitions that lack a leader.

use uuid::Uuid;

use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, TopicId};
use crate::schema::{apis, messages};

messages! {
    /// A sign of life of a broker.
    OttlaPresenceRequest {
        /// Its id.
        broker_id: BrokerId [0+],
        /// The id of its process, as in its registration. It need not be registered yet.
        incarnation_id: Uuid [0+],
        /// Its replicas of partitions without a leader. Only the active controller gets them.
        replicas: Vec<OttlaReplicaLog> [0+],
    }

    /// The log of a replica. It does not change while the partition has no leader.
    OttlaReplicaLog {
        /// Id of the topic.
        topic_id: TopicId [0+],
        /// The partition.
        partition: PartitionIndex [0+],
        /// The leader epoch in which the partition has no leader.
        leader_epoch: LeaderEpoch [0+],
        /// What has happened to the log since it was last in sync: [`UNINTERRUPTED`], [`RESTARTED`], [`INCOMPLETE`],
        /// [`UNREADABLE`] or [`UNSYNCED`].
        history: i8 [0+],
        /// Log end offset.
        end_offset: Offset [0+],
        /// All records below this offset are committed.
        high_watermark: Offset [0+],
        /// The leader epochs of its last records, ascending.
        epochs: Vec<OttlaEpochStart> [0+],
    }

    /// Where the records of a leader epoch begin.
    OttlaEpochStart {
        /// The epoch.
        epoch: LeaderEpoch [0+],
        /// Offset of its first record.
        start_offset: Offset [0+],
    }

    /// The answer of the voter.
    OttlaPresenceResponse {
        /// Error code; 0 if there is none.
        error_code: i16 [0+],
        /// Whether the voter is the active controller.
        is_active: bool [0+],
        /// Whether it fences a broker whose signs of life end, without waiting for `broker.session.timeout.ms`.
        fences_early: bool [0+],
        /// Whether the process is registered and not fenced, and a majority of the voters has just answered this one.
        is_unfenced: bool [0+],
    }
}

/// The replica has been in sync since its broker has started, or was created since.
pub const UNINTERRUPTED: i8 = 0;
/// Its broker has started since it was in sync, perhaps on an older image of its disk.
pub const RESTARTED: i8 = 1;
/// Its broker has found records missing, or the whole log.
pub const INCOMPLETE: i8 = 2;
/// The log cannot be opened, so its offsets are unknown.
pub const UNREADABLE: i8 = 3;
/// Its broker has crashed while the replica could be ahead of its disk, so it may lack committed records.
pub const UNSYNCED: i8 = 4;

apis! {
    OttlaPresenceRequest => OttlaPresenceResponse: key 20080, versions 0-0, flexible 0+;
}
