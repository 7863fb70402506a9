//! A partition as a share group sees it: which records are available, locked by a member, or done with (KIP-932).
//!
//! A pure state machine: it does no I/O, and the time is an argument. Each record between the start and the end offset
//! has a state; those after the end offset have never been acquired.
//!
//! ```text
//!  Available --acquire--> Acquired --accept-----------> Acknowledged
//!      ^                     |------reject, gap-------> Archived
//!      '--release, time-out--'  (Archived once its deliveries are used up)
//! ```
//!
//! If the group has a dead-letter topic, records that are rejected or have used up their deliveries are *archiving* until
//! their dead letters are written. They hold the start offset back, and a restart writes the dead letters again.
//!
//! Every change except an acquisition is written to `__share_group_state`. Until then the record is *settling*: nobody
//! can acquire it, and its acknowledgement is not answered. There is one write at a time, which includes all changes
//! since the last one. If it fails, the member keeps its lock. Acquisitions are lost in a restart, so that the records
//! become available again.

use std::time::Duration;

use super::dead_letters::{Cause, DeadLetters};
use super::in_flight::{InFlight, Record, Settled};
use super::in_flight_batches::InFlightBatches;

mod acknowledgement;
mod acquisition;
mod acquisition_locks;
mod archiving;
mod delivery_count_limit;
mod stored_state;
mod throttle;

pub use acknowledgement::{AcknowledgeError, AcknowledgeType, Acknowledgement};
pub use acquisition::{Acquire, AcquireMode, Acquired, AcquiredRecords, FetchRange, FetchedBatch};
pub use stored_state::{StateBatch, StateWrite, StoredState};

/// Settings of a share group that apply to each of its partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareLimits {
    /// How often a record is delivered before it is archived (`share.delivery.count.limit`).
    pub deliveries: i16,
    /// Maximum number of records between the start and the end offset (`share.partition.max.record.locks`).
    pub record_locks: i64,
    /// How long a member may work on a record (`share.record.lock.duration.ms`).
    pub lock_duration: Duration,
    /// Whether members may renew their locks (`share.renew.acknowledge.enable`).
    pub may_renew: bool,
    /// Whether the group has a topic for dead letters (`errors.deadletterqueue.topic.name`).
    pub has_dead_letters: bool,
}

impl ShareLimits {
    /// The state of a record that the group gives up.
    fn archived(&self, cause: Cause) -> Settled {
        match self.has_dead_letters {
            true => Settled::Archiving(cause),
            false => Settled::Archived,
        }
    }
}

/// A partition of a share group.
#[derive(Debug)]
pub struct SharePartition {
    records: InFlight,
    batches: InFlightBatches,
    state_epoch: i32,
    /// Changes for the next write.
    queued: Vec<StateBatch>,
    /// The changes that are being written.
    writing: Option<Vec<StateBatch>>,
    /// The start offset must be written, even without changes.
    is_start_new: bool,
    /// No lock times out earlier.
    next_timeout: Option<Duration>,
    /// Dead letters that nobody writes yet.
    dead_letters: Vec<DeadLetters>,
    /// Number of dead letters that are being written.
    archiving: usize,
    /// Records have used up their deliveries without a dead letter, and that is not reported yet.
    has_dropped: bool,
}

impl SharePartition {
    /// The epoch of the stored state from which it was made.
    pub(super) fn state_epoch(&self) -> i32 {
        self.state_epoch
    }

    /// The partition with a stored state. States at or above the log end offset are dropped: their records were lost
    /// with the disk's cache, and others will have their offsets.
    pub fn new(stored: &StoredState, log_end: i64) -> Self {
        let mut records = InFlight::new(stored.start_offset.min(log_end).max(0));
        let mut batches = InFlightBatches::default();
        for batch in &stored.batches {
            let first = batch.first_offset.max(records.end());
            let end = batch.last_offset.saturating_add(1).min(log_end);
            if first < end {
                let between = Record::settled(Settled::Available, 0);
                records.set(records.end(), first, &between);
                records.set(first, end, &Record::settled(batch.state, batch.deliveries));
                batches.insert(first, end);
            }
        }
        records.trim();
        let (start, end) = (records.start(), records.end());
        let mut partition = Self {
            records,
            batches,
            state_epoch: stored.state_epoch,
            queued: Vec::new(),
            writing: None,
            is_start_new: false,
            next_timeout: None,
            dead_letters: Vec::new(),
            archiving: 0,
            has_dropped: false,
        };
        partition.begin_archiving(start, end);
        partition
    }

    /// Write the start offset, so that a restart does not choose another one.
    pub(crate) fn write_start(&mut self) {
        self.is_start_new = true;
    }

    /// The first offset that is not done with.
    pub fn start_offset(&self) -> i64 {
        self.records.start()
    }

    /// The first offset that has never been acquired.
    pub fn end_offset(&self) -> i64 {
        self.records.end()
    }

    /// Whether a record that was delivered before can be acquired again.
    pub(crate) fn has_available(&mut self) -> bool {
        self.records.first_available().is_some()
    }

    /// Number of records between the start and the end offset.
    pub fn in_flight(&self) -> i64 {
        self.records.len()
    }

    /// Number of groups of records with the same state.
    pub(crate) fn in_flight_batches(&self) -> usize {
        self.records.runs()
    }

    /// When the next lock may time out.
    pub(crate) fn next_timeout(&self) -> Option<Duration> {
        self.next_timeout
    }

    /// Whether all changes and dead letters are written.
    pub fn is_clean(&self) -> bool {
        self.writing.is_none()
            && self.queued.is_empty()
            && !self.is_start_new
            && self.dead_letters.is_empty()
            && self.archiving == 0
    }

    /// Forget the records below the log start offset. True if that makes room for others.
    pub fn advance(&mut self, log_start: i64) -> bool {
        let is_behind = self.records.start() < log_start;
        self.records.advance(log_start);
        self.records.trim();
        is_behind
    }
}

#[cfg(test)]
mod tests;
