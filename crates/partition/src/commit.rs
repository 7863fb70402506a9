//! Commits appended records: once they are on disk, if they have to be, and once all in-sync replicas have them, if there
//! are other replicas. The disks of other replicas can stand in for a late one (`ahead_of_disk.rs`).

use std::sync::Arc;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::Offset;

use super::{Partition, Uncommitted};
use crate::flushed_offset::CommitWait;
use crate::flusher::Pools;

impl Partition {
    /// Request that `records` are committed, sharing a flush with other requests, and add everything that is necessary for
    /// it to `wait`. Once `wait` is done, [`Self::check_committed`] returns whether they are committed.
    pub(super) fn commit_upto(self: &Arc<Self>, records: Uncommitted, wait: &CommitWait) {
        self.flusher.wake(self.queue_commit(records, wait));
    }

    /// As [`Self::commit_upto`], if more partitions may follow.
    #[must_use = "the caller must wake these pools"]
    pub(super) fn queue_commit(self: &Arc<Self>, records: Uncommitted, wait: &CommitWait) -> Pools {
        let pools = if !records.must_flush {
            Pools::default()
        } else if self.flushed_offset.wait_until_safe(records.upto, wait) {
            self.flusher.queue(Arc::clone(self))
        } else {
            self.flusher.pool_of(self)
        };
        if records.must_replicate && self.has_followers() {
            self.wait_for_replicas(records, wait);
        }
        pools
    }

    /// Request that `records` are committed, for a producer that does not wait for it.
    pub fn commit_soon(self: &Arc<Self>, records: Uncommitted) {
        if records.must_flush {
            self.flush_soon(records.upto);
        }
    }

    /// Have the records below `upto` flushed, without waiting for it or for the log's lock.
    pub(super) fn flush_soon(self: &Arc<Self>, upto: Offset) {
        if self.flushed_offset.request(upto) {
            self.flusher.wake(self.flusher.queue(Arc::clone(self)));
        }
    }

    /// Whether everything below `upto` is on disk, if a commit was requested for it.
    pub fn is_flushed(&self, upto: Offset) -> bool {
        self.flushed_offset.is_flushed(upto)
    }

    /// The records below `offset` that consumers can have read, if no disk has them yet. Only those with acks=0 or acks=1
    /// in a partition without followers can be in that state, because followers flush all records before they are committed.
    pub fn unflushed_below(&self, offset: Offset) -> Option<Uncommitted> {
        let upto = offset.min(self.offsets().high_watermark);
        let must_flush =
            !self.has_followers() && !self.is_flushed(upto) && self.rules().flush_on_acks_all;
        must_flush.then(|| Uncommitted {
            upto,
            leader_epoch: self.leader_epoch(),
            must_flush,
            must_replicate: false,
        })
    }

    /// Whether `records` are committed already, and this broker has led the partition since they were appended.
    pub fn is_committed(&self, records: Uncommitted) -> bool {
        let is_replicated = || {
            !records.must_replicate
                || !self.has_followers()
                || self.offsets().high_watermark >= records.upto
        };
        // The role comes last: a broker that has just lost the leadership has no followers either.
        (!records.must_flush || self.flushed_offset.is_safe(records.upto))
            && is_replicated()
            && self.is_leader_since(records.leader_epoch)
    }

    /// Check that records are committed once the wait for them has ended.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER if this broker has stopped leading the partition since they were appended,
    /// REQUEST_TIMED_OUT if an in-sync replica does not have them yet, NOT_ENOUGH_REPLICAS_AFTER_APPEND if there are fewer
    /// in-sync replicas than required, KAFKA_STORAGE_ERROR if they could not be written to disk. They may be committed
    /// nevertheless.
    pub(super) fn check_committed(&self, records: Uncommitted) -> Result<(), ResponseError> {
        let is_flushed = !records.must_flush || self.flushed_offset.is_safe(records.upto);
        let replicated = if records.must_replicate && self.has_followers() {
            self.replication
                .check_replicated(records.upto, self.min_isr())
        } else {
            Ok(())
        };
        // After the replicas, as in `is_committed`.
        self.check_leader_since(records.leader_epoch)?;
        replicated?;
        match is_flushed {
            true => Ok(()),
            false => Err(ResponseError::KafkaStorageError),
        }
    }

    /// Flush what a killed broker has left in the page cache, before a partition without other replicas is served. Some of
    /// these records may have been waiting for their flush, and consumers must not see those before they are on disk.
    pub(super) fn flush_recovered(&self) {
        if !self.rules().flush_on_acks_all || self.is_flushed(self.log.reader().log_end_offset()) {
            return;
        }
        match self.log.flush() {
            Ok(upto) => {
                let _log = self.lock_log();
                self.flushed_offset.advance(upto);
            }
            Err(error) => {
                ottla_runtime::warn!(partition = %self.id, %error, "cannot flush the recovered log");
            }
        }
    }

    /// Flush the log on this thread, commit the flushed records and complete the requests waiting for them. True if
    /// the caller must queue another flush.
    pub(super) fn flush(&self) -> bool {
        let outcome = self.log.flush_for_journal();
        self.after_flush((outcome.inspect_err(|error| self.write_failed(error))).is_ok())
    }

    /// The second half of [`Self::flush`], also after a write to the journal has taken its place.
    pub(super) fn after_flush(&self, is_done: bool) -> bool {
        let mut log = self.lock_log();
        // Not what the flush has returned: the log may have been truncated since.
        let flushed = is_done.then(|| log.durable_offset());
        if let Some(upto) = flushed {
            self.flushed_offset.advance(upto);
        }
        // A follower's high watermark is the leader's.
        let is_raised = flushed
            .is_some_and(|upto| self.assignment().is_leader() && self.commit(&mut log, upto));
        drop(log);
        if is_raised {
            self.waiters.wake_all();
        }
        self.flushed_offset.flush_done(flushed)
    }
}
