//! Whether this broker can write a replica, and how one that it cannot write hands over to the others.
//!
//! The controllers refuse an ISR without its leader, so a leader cannot step down by AlterPartition. But they treat a
//! replica in the directory `DirectoryId.LOST` (KIP-858) like one on a failed disk: when a broker reports it there, they
//! take it out of the ISR and elect another leader, and they do not elect it until the broker names its real directory
//! again. Meanwhile it may follow, and be in the ISR while it has everything.
//!
//! The mark also tells other brokers that the replica cannot take over. So when all disks are full, the leadership
//! stays with the last replica, which serves consumers and DeleteRecords.

use std::sync::Mutex;
use std::time::Duration;

use ottla_metadata::image::{ClusterImage, PartitionRegistration};
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset};
use ottla_storage::error::AppendError;
use ottla_storage::lock::order::Rank;

use crate::Partition;
use crate::leader_state::slow_followers::are_enough;
use crate::role::Role;

/// A replica counts as writable once the cause of a refused write has not been seen for this long.
const RECOVERY_TIME: Duration = Duration::from_secs(5);
/// A leader of Apache Kafka takes a follower back into the ISR as soon as it has the committed records, even if it cannot
/// write more. It asks to leave again no more often than this.
const LEAVE_INTERVAL: Duration = Duration::from_secs(10);

/// Whether this broker can write a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum WriteHealth {
    /// As far as it knows.
    Writable,
    /// The log is intact, but has refused records for a cause that passes: space, file descriptors or permissions.
    Refusing {
        /// It leads, and a follower in the ISR lacks records that producers with acks=1 consider stored.
        is_ahead: bool,
        /// It follows, and has refused the next records: the leader's commits wait for it while it is in the ISR.
        is_stuck: bool,
    },
    /// The log can be written, but some of its records cannot be read (`damage.rs`). It may stay in the ISR.
    Damaged,
    /// The disk is slow, and enough other replicas are in sync. Its leader takes it out of the ISR.
    Slow,
    /// The log is offline after a failed write. It can be read.
    Failed,
    /// The log could not be opened.
    Closed,
}

/// What the controller should record as the directory of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DirectoryReport {
    /// The real one.
    Own,
    /// `DirectoryId.LOST`, even if it has that already: each report takes the replica out of the ISR.
    Lost,
    /// The one that it has recorded.
    Unchanged,
}

impl WriteHealth {
    /// What `broker` reports for its replica of a partition.
    pub(super) fn directory_report(
        self,
        broker: BrokerId,
        partition: &PartitionRegistration,
        cluster: &ClusterImage,
    ) -> DirectoryReport {
        let is_marked = partition.is_directory_lost(broker);
        let is_in_sync = partition.isr.contains(&broker);
        let is_successor = |other: &BrokerId| {
            *other != broker && cluster.is_active(*other) && !partition.is_directory_lost(*other)
        };
        let leads = partition.leader == broker;
        if !partition.has_leader() || leads && !partition.isr.iter().any(is_successor) {
            // A leader that serves consumers is better than none.
            return match self {
                Self::Closed => DirectoryReport::Unchanged,
                _ => DirectoryReport::Own,
            };
        }
        let must_report = match self {
            Self::Writable => return DirectoryReport::Own,
            Self::Refusing { is_ahead, .. } if leads => !is_ahead,
            Self::Refusing { is_stuck, .. } => !is_marked || is_in_sync && is_stuck,
            Self::Damaged | Self::Slow => leads,
            Self::Failed => !is_marked || is_in_sync,
            Self::Closed => {
                is_in_sync || !is_marked && partition.eligible_leader_replicas.contains(&broker)
            }
        };
        match must_report {
            true => DirectoryReport::Lost,
            false => DirectoryReport::Unchanged,
        }
    }
}

/// Whether a partition has no leader although `broker` can be elected. The controllers leave it so when the broker names
/// its real directory after `DirectoryId.LOST`, and hold the election at the next report.
pub(super) fn awaits_election(
    partition: &PartitionRegistration,
    broker: BrokerId,
    cluster: &ClusterImage,
) -> bool {
    let candidates = [
        &partition.isr,
        &partition.eligible_leader_replicas,
        &partition.last_known_elr,
    ];
    let first = candidates.into_iter().find(|brokers| !brokers.is_empty());
    !partition.has_leader()
        && cluster.is_active(broker)
        && first.is_some_and(|brokers| brokers.contains(&broker))
}

/// The latest write that a log has refused without failing.
#[derive(Clone, Copy, Debug)]
struct RefusedWrite {
    at: Duration,
    /// The leader epoch and the log end offset at that time.
    position: (LeaderEpoch, Offset),
    is_for_space: bool,
    /// When the cause was last seen. A lack of space counts only if the disk is found to be full: releasing preallocated
    /// space may help.
    confirmed_at: Option<Duration>,
    /// When the replica last asked to leave the ISR although it was marked already.
    left_at: Option<Duration>,
}

/// Has an entry while the log may be unable to take records.
#[derive(Default)]
pub(super) struct Refusals(Mutex<Option<RefusedWrite>>);

impl Refusals {
    /// Note a write that was refused at this position. `is_confirmed`: its cause was just seen.
    fn add(
        &self,
        now: Duration,
        position: (LeaderEpoch, Offset),
        is_for_space: bool,
        is_confirmed: bool,
    ) {
        let mut refused = Rank::Leaf.lock(&self.0);
        let before = *refused;
        *refused = Some(RefusedWrite {
            at: now,
            position,
            is_for_space,
            confirmed_at: (is_confirmed.then_some(now))
                .or(before.and_then(|before| before.confirmed_at)),
            left_at: before.and_then(|before| before.left_at),
        });
    }

    fn latest(&self) -> Option<RefusedWrite> {
        *Rank::Leaf.lock(&self.0)
    }

    /// The replica asks to leave the ISR, although it is marked already.
    pub(super) fn note_leaving(&self, now: Duration) {
        if let Some(write) = Rank::Leaf.lock(&self.0).as_mut() {
            write.left_at = Some(now);
        }
    }
}

impl Partition {
    /// Note an error of an append or a flush, if it is one of the disk.
    pub(super) fn write_failed(&self, error: &AppendError) {
        match error {
            AppendError::NoSpace(_) => {
                self.space.load().ran_out();
                self.note_refusal(true);
            }
            AppendError::Storage(_) => self.note_refusal(false),
            _ => {}
        }
    }

    /// Take space for records that may not use the reserve of the disk. False if there is none.
    pub(super) fn take_space(&self, bytes: usize) -> bool {
        let fits = self.space.load().take(bytes);
        if !fits {
            self.note_refusal(true);
        }
        fits
    }

    fn note_refusal(&self, is_for_space: bool) {
        let is_confirmed = !is_for_space || self.space.load().is_full();
        let now = self.context().now();
        self.replication
            .refusals
            .add(now, self.write_position(), is_for_space, is_confirmed);
        self.context().request_check();
    }

    /// Whether its log has just refused a write although the disk has space, and has not failed for good.
    pub(super) fn is_unwritable(&self) -> bool {
        let refused = self.replication.refusals.latest();
        refused.is_some_and(|it| !it.is_for_space && self.context().now() < it.at + RECOVERY_TIME)
            && self.log.failure().is_none()
    }

    fn write_position(&self) -> (LeaderEpoch, Offset) {
        (self.leader_epoch(), self.reader().log_end_offset())
    }

    /// Look whether the cause of a refused write is still there. True if the replica is not writable, or has just become so.
    pub(super) fn check_write_health(&self) -> bool {
        let now = self.context().now();
        let mut refused = Rank::Leaf.lock(&self.replication.refusals.0);
        let Some(write) = refused.as_mut() else {
            return self.log.failure().is_some();
        };
        if write.is_for_space && self.space.load().is_full() {
            write.confirmed_at = Some(now);
        }
        if now.saturating_sub(write.confirmed_at.unwrap_or(write.at)) >= RECOVERY_TIME {
            *refused = None;
        }
        true
    }

    /// Whether the replica can be written, as of the last [`Self::check_write_health`]. `partition` is its registration.
    pub(super) fn write_health(&self, partition: &PartitionRegistration) -> WriteHealth {
        if self.log.failure().is_some() {
            return WriteHealth::Failed;
        }
        let refused = self.replication.refusals.latest();
        let Some(write) = refused.filter(|write| write.confirmed_at.is_some()) else {
            return match self.is_damaged() {
                true => WriteHealth::Damaged,
                false if self.can_be_spared(partition) => WriteHealth::Slow,
                false => WriteHealth::Writable,
            };
        };
        let (now, end) = (self.context().now(), self.reader().log_end_offset());
        let is_ahead = self.is_ahead_of(&partition.isr, end);
        let is_stuck = self.assignment().role == Role::Follower
            && write.position == self.write_position()
            && (write.left_at).is_none_or(|at| now.saturating_sub(at) >= LEAVE_INTERVAL);
        WriteHealth::Refusing { is_ahead, is_stuck }
    }

    /// Whether this broker leads, and one of these followers lacks records below `end`.
    pub fn is_ahead_of(&self, followers: &[BrokerId], end: Offset) -> bool {
        self.leader_state().is_some_and(|leader| {
            let mut followers = followers.iter().filter_map(|id| leader.follower(*id));
            followers.any(|follower| follower.end < end)
        })
    }

    /// Whether this broker is slow, and the partition can do without all its slow replicas.
    fn can_be_spared(&self, partition: &PartitionRegistration) -> bool {
        let slow = self.context().slow_brokers.ids();
        let others = partition.isr.iter().filter(|id| !slow.contains(id));
        slow.contains(&self.context().broker()) && are_enough(others.count(), self.min_isr())
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use ottla_metadata::image::MetadataImage;
    use ottla_metadata::record::{DIRECTORY_LOST, NO_LEADER, RegisterBrokerRecord};

    const OWN: BrokerId = BrokerId(1);

    /// Brokers 1 to 3 run, and 4 is fenced.
    fn cluster() -> ClusterImage {
        let mut image = MetadataImage::default();
        for id in 1..=4 {
            let record = RegisterBrokerRecord {
                broker_id: BrokerId(id),
                fenced: id == 4,
                ..Default::default()
            };
            image.replay(&record.into()).unwrap();
        }
        image.cluster
    }

    /// The first of `isr` leads.
    fn partition(isr: &[i32], lost: &[i32]) -> PartitionRegistration {
        let directories = (1..=4).map(|id| match lost.contains(&id) {
            true => DIRECTORY_LOST,
            false => Uuid::from_u128(500),
        });
        PartitionRegistration::new(
            (1..=4).map(BrokerId).collect(),
            directories.collect(),
            isr.iter().copied().map(BrokerId).collect(),
        )
    }

    #[test]
    fn a_replica_gives_way_only_to_one_that_can_take_over() {
        use DirectoryReport::{Lost, Own, Unchanged};
        use WriteHealth::{Closed, Damaged, Failed, Slow, Writable};
        let refusing = |is_ahead, is_stuck| WriteHealth::Refusing { is_ahead, is_stuck };
        let full = refusing(false, false);
        let table: [(WriteHealth, &[i32], &[i32], DirectoryReport); 26] = [
            // It leads.
            (Writable, &[1, 2], &[], Own),
            (full, &[1, 2], &[], Lost),
            (refusing(true, false), &[1, 2], &[], Unchanged),
            (Failed, &[1, 2, 3], &[2], Lost),
            (Closed, &[1, 2], &[], Lost),
            (full, &[1], &[], Own),
            (full, &[1, 2, 3], &[2, 3], Own),
            (Failed, &[1, 4], &[], Own),
            (Closed, &[1], &[], Unchanged),
            (Damaged, &[1, 2], &[], Lost),
            (Damaged, &[1, 2, 3], &[2, 3], Own),
            (Slow, &[1, 2, 3], &[], Lost),
            // It follows.
            (Slow, &[2, 3, 1], &[], Unchanged),
            (Damaged, &[2, 1], &[], Unchanged),
            (Damaged, &[2, 1], &[1], Unchanged),
            (Writable, &[2], &[1], Own),
            (full, &[2], &[], Lost),
            (full, &[2, 1], &[1], Unchanged),
            (refusing(false, true), &[2, 1], &[1], Lost),
            (refusing(false, true), &[2], &[1], Unchanged),
            (Failed, &[2, 1], &[1], Lost),
            (Failed, &[2], &[1], Unchanged),
            (Closed, &[2, 1], &[], Lost),
            (Closed, &[2], &[], Unchanged),
            // Nobody leads.
            (full, &[], &[1], Own),
            (Closed, &[], &[1], Unchanged),
        ];
        for (health, isr, lost, expected) in table {
            let found = health.directory_report(OWN, &partition(isr, lost), &cluster());
            assert_eq!(found, expected, "{health:?}, ISR {isr:?}, lost {lost:?}");
        }
    }

    #[test]
    fn only_a_candidate_asks_for_an_election() {
        let awaits = |isr: &[i32], elr: &[i32], broker| {
            let mut partition = partition(isr, &[]);
            partition.leader = NO_LEADER;
            partition.eligible_leader_replicas = elr.iter().copied().map(BrokerId).collect();
            partition.last_known_elr = vec![BrokerId(3)];
            awaits_election(&partition, BrokerId(broker), &cluster())
        };
        assert!(awaits(&[1], &[], 1) && awaits(&[], &[1, 2], 1) && awaits(&[], &[], 3));
        assert!(!awaits(&[2], &[1], 1) && !awaits(&[], &[2], 3) && !awaits(&[4], &[], 4));
        assert!(!awaits_election(&partition(&[2, 1], &[]), OWN, &cluster()));
    }
}
