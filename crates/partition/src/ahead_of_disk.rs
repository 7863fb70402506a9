//! Lets a replica acknowledge records that are not on its disk yet, so that one late disk delays no commit
//! (`leader_state/majority.rs`). `tests/model` has the rules that make this safe.
//!
//! A replica needs a permission for that. It gets it only after its data directory says that it may lack records after a
//! crash (`manager/late_replicas.rs`). Without the permission, and beyond the bounds, it waits for its disk.

use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_metadata::features::has_majority_commits;
use ottla_metadata::image::PartitionRegistration;
use ottla_protocol::ids::Offset;
use ottla_storage::Log;
use ottla_storage::lock::order::Rank;

use crate::Partition;
use crate::flushed_offset::CommitWait;
use crate::leader_state::majority::needed_disks;
use crate::replica_context::ReplicaContext;

/// How long a replica goes on while one flush is outstanding. Brokers with a disk that hangs leave later.
const MAX_TIME: Duration = Duration::from_secs(2);
/// How much it appends meanwhile.
const MAX_BYTES: i64 = 64 << 20;

/// Whether a replica may be ahead of its disk, and since when it is.
#[derive(Debug, Default)]
pub(super) struct AheadOfDisk {
    /// It is taken away only while the log's lock is held.
    is_permitted: AtomicBool,
    /// The end of the log when the replica last went on without its disk.
    acked_before_fsync: AtomicI64,
    /// Locked after the log.
    departure: Mutex<Option<Departure>>,
}

/// The moment at which a replica went on without its disk. It counts until the disk has caught up with it.
#[derive(Clone, Copy, Debug)]
struct Departure {
    end: Offset,
    appended_bytes: i64,
    at: Duration,
}

impl Departure {
    fn is_within_bounds(self, appended_bytes: i64, now: Duration) -> bool {
        now <= self.at + MAX_TIME && appended_bytes <= self.appended_bytes + MAX_BYTES
    }
}

impl AheadOfDisk {
    fn is_permitted(&self) -> bool {
        self.is_permitted.load(Ordering::Acquire)
    }

    /// Give the permission. The data directories must list the replica.
    pub(super) fn permit(&self) {
        self.is_permitted.store(true, Ordering::Release);
    }

    /// Take the permission away. Returns the end of all that the replica has acknowledged.
    pub(super) fn forbid(&self, log: &Log) -> Offset {
        self.is_permitted.store(false, Ordering::Release);
        log.log_end_offset()
    }

    /// Whether the replica may acknowledge all of `log` now.
    pub(super) fn can_ack_before_fsync(&self, log: &Log, context: &ReplicaContext) -> bool {
        let is_within_bounds = || {
            let mut departure = Rank::Leaf.lock(&self.departure);
            departure.take_if(|it| it.end <= log.durable_offset() || it.end > log.log_end_offset());
            departure.is_none_or(|it| it.is_within_bounds(log.appended_bytes(), context.now()))
        };
        self.is_permitted() && log.failure().is_none() && is_within_bounds()
    }

    /// The replica has acknowledged records that are not on its disk. Only a disk that `is_flushing` can be late with them.
    pub(super) fn ack_before_fsync(&self, log: &Log, context: &ReplicaContext, is_flushing: bool) {
        self.acked_before_fsync
            .store(log.log_end_offset().0, Ordering::Release);
        if !is_flushing {
            return;
        }
        Rank::Leaf
            .lock(&self.departure)
            .get_or_insert_with(|| Departure {
                end: log.log_end_offset(),
                appended_bytes: log.appended_bytes(),
                at: context.now(),
            });
    }
}

impl Partition {
    /// Whether commits can do without a disk of this partition. `registration` is its latest one.
    pub(super) fn can_spare_a_disk(&self, registration: &PartitionRegistration) -> bool {
        let replicas = &registration.replicas;
        let rules = self.rules();
        let cluster = self.context().cluster();
        self.context().has_majority_commits()
            && needed_disks(replicas.len(), self.min_isr()) < replicas.len()
            && registration.isr.len() == replicas.len()
            && !registration.is_reassigning()
            && rules.flush_on_acks_all
            // An unclean election does not wait for witnesses.
            && !rules.allows_unclean_election
            // Who sets flush.messages asks for a flush on each replica.
            && rules.log.flush_messages == i64::MAX
            && (replicas.iter()).all(|id| has_majority_commits(&cluster, *id))
    }

    /// Whether the replica has the permission.
    pub fn may_be_ahead(&self) -> bool {
        self.replication.ahead.is_permitted()
    }

    /// As [`AheadOfDisk::forbid`], and add the flush of these records to `wait`. The caller must wake all flush pools.
    pub(super) fn return_to_disk(self: &Arc<Self>, wait: &CommitWait) -> Offset {
        // With the lock held, so that a truncation ends the wait.
        let log = self.lock_log();
        let end = self.replication.ahead.forbid(&log);
        let must_queue = self.flushed_offset.wait_for(end, wait);
        drop(log);
        if must_queue {
            _ = self.flusher.queue(Arc::clone(self));
        }
        end
    }

    /// Whether the replica has acknowledged records that are still not on its disk. This does not wait for the log's lock.
    pub(super) fn was_ahead(&self) -> bool {
        !self.is_flushed(Offset(
            self.replication
                .ahead
                .acked_before_fsync
                .load(Ordering::Acquire),
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_and_bytes_are_bounded() {
        let at = Duration::from_secs(10);
        let departure = Departure {
            end: Offset(5),
            appended_bytes: 100,
            at,
        };
        assert!(departure.is_within_bounds(100 + MAX_BYTES, at + MAX_TIME));
        assert!(!departure.is_within_bounds(101 + MAX_BYTES, at));
        assert!(!departure.is_within_bounds(100, at + MAX_TIME + Duration::from_millis(1)));
    }
}
