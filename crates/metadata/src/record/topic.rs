//! Records for topics and partitions.

use ottla_protocol::ids::{BrokerId, LeaderEpoch, PartitionIndex, TopicId};
use ottla_protocol::schema::messages;
use uuid::Uuid;

/// Leader id of a partition without a leader (`LeaderConstants.NO_LEADER`).
pub const NO_LEADER: BrokerId = BrokerId(-1);
/// Value of [`PartitionChangeRecord::leader`] if the leader does not change (`LeaderConstants.NO_LEADER_CHANGE`). Any
/// other value, even the current leader, also bumps the leader epoch.
pub const NO_LEADER_CHANGE: BrokerId = BrokerId(-2);
/// Value of [`PartitionChangeRecord::leader_recovery_state`] if it does not change (`LeaderRecoveryState.NO_CHANGE`).
pub(crate) const NO_RECOVERY_STATE_CHANGE: i8 = -1;

/// Directory of a replica that was created before directories had ids (`DirectoryId.MIGRATING`).
pub const DIRECTORY_MIGRATING: Uuid = Uuid::nil();
/// Directory of a replica whose broker has not assigned one yet (`DirectoryId.UNASSIGNED`).
pub const DIRECTORY_UNASSIGNED: Uuid = Uuid::from_u128(1);
/// Directory of a replica in an offline log directory (`DirectoryId.LOST`).
pub const DIRECTORY_LOST: Uuid = Uuid::from_u128(2);

/// Whether this is the id of a data directory, and none of the reserved ones above (`DirectoryId.reserved`).
pub fn is_directory_id(id: Uuid) -> bool {
    id.as_u128() >= 100
}

messages! {
    /// Creates a topic. Its partitions and configs are in separate records.
    TopicRecord {
        /// Topic name.
        name: String [0+],
        /// Topic id, never used before.
        topic_id: TopicId [0+],
    }

    /// Deletes a topic with its partitions and configs.
    RemoveTopicRecord {
        /// Topic id.
        topic_id: TopicId [0+],
    }

    /// The complete state of a partition.
    PartitionRecord {
        /// Partition index.
        partition_id: PartitionIndex [0+] = PartitionIndex(-1),
        /// Topic id.
        topic_id: TopicId [0+],
        /// Replicas; the first one is the preferred leader.
        replicas: Vec<BrokerId> [0+],
        /// In-sync replicas.
        isr: Vec<BrokerId> [0+],
        /// Replicas to be removed when the reassignment completes.
        removing_replicas: Vec<BrokerId> [0+],
        /// Replicas added by the reassignment.
        adding_replicas: Vec<BrokerId> [0+],
        /// The leader, or [`NO_LEADER`].
        leader: BrokerId [0+] = NO_LEADER,
        /// 0 recovered, 1 recovering from an unclean election.
        leader_recovery_state: i8 [0+] tag 0 = 0,
        /// Bumped on every leader election.
        leader_epoch: LeaderEpoch [0+] = LeaderEpoch(-1),
        /// Bumped on every change of the partition.
        partition_epoch: i32 [0+] = -1,
        /// Log directory of each replica, in the order of `replicas` (KIP-858).
        directories: Vec<Uuid> [1+],
        /// Replicas outside the ISR that can still become leader (KIP-966).
        eligible_leader_replicas: Option<Vec<BrokerId>> [2+] tag 1 = None,
        /// Members of the eligible leader replicas before the last unclean shutdown.
        last_known_elr: Option<Vec<BrokerId>> [2+] tag 2 = None,
    }

    /// Changes a partition, and bumps its partition epoch.
    PartitionChangeRecord {
        /// Partition index.
        partition_id: PartitionIndex [0+] = PartitionIndex(-1),
        /// Topic id.
        topic_id: TopicId [0+],
        /// The new in-sync replicas; null for no change.
        isr: Option<Vec<BrokerId>> [0+] tag 0 = None,
        /// The new leader, [`NO_LEADER`] or [`NO_LEADER_CHANGE`].
        leader: BrokerId [0+] tag 1 = NO_LEADER_CHANGE,
        /// The new replicas; null for no change.
        replicas: Option<Vec<BrokerId>> [0+] tag 2 = None,
        /// The new list of replicas to be removed; null for no change.
        removing_replicas: Option<Vec<BrokerId>> [0+] tag 3 = None,
        /// The new list of added replicas; null for no change.
        adding_replicas: Option<Vec<BrokerId>> [0+] tag 4 = None,
        /// 0 recovered, 1 recovering, or [`NO_RECOVERY_STATE_CHANGE`].
        leader_recovery_state: i8 [0+] tag 5 = NO_RECOVERY_STATE_CHANGE,
        /// The new eligible leader replicas; null for no change.
        eligible_leader_replicas: Option<Vec<BrokerId>> [2+] tag 6 = None,
        /// The new last known eligible leader replicas; null for no change.
        last_known_elr: Option<Vec<BrokerId>> [2+] tag 7 = None,
        /// The new log directories, in the order of the replicas; null for no change.
        directories: Option<Vec<Uuid>> [1+] tag 8 = None,
    }

    /// Clears the eligible leader replicas of a topic's partitions.
    ClearElrRecord {
        /// Topic name; empty for all topics.
        topic_name: String [0+],
    }
}
