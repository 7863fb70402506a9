//! A share partition in memory, with the requests that wait for it.

use std::sync::atomic::AtomicU64;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_storage::lock::lock;
use tokio::sync::oneshot;

use super::dead_letters::DeadLetters;
use super::group_settings::ShareGroupSettings;
use super::state::{AcknowledgeError, Acknowledgement, FetchRange, SharePartition, StateWrite};
use super::waiting::WaitingMembers;
use crate::share::message::{SharePartitionKey, StateUpdate};
use crate::share::records;

/// Resolves when an acknowledgement is written.
pub(super) type Written = oneshot::Receiver<Result<(), ResponseError>>;

/// A [`SharePartition`] behind its lock, with the members and acknowledgements that wait for it.
#[derive(Debug)]
pub(super) struct SharePartitionHandle {
    pub(super) key: SharePartitionKey,
    /// The epoch of the partition's leader when the state was read.
    pub(super) leader_epoch: LeaderEpoch,
    /// The members that wait for records.
    pub(super) waiting: WaitingMembers,
    /// Number of records whose locks have timed out.
    pub(super) timeouts: AtomicU64,
    guarded: Mutex<Guarded>,
}

/// What the lock protects.
#[derive(Debug)]
pub(super) struct Guarded {
    pub(super) partition: SharePartition,
    /// Acknowledgements that are part of the next write.
    queued: Vec<oneshot::Sender<Result<(), ResponseError>>>,
    /// Acknowledgements that are being written.
    writing: Vec<oneshot::Sender<Result<(), ResponseError>>>,
    /// The state must be read again before the partition is used.
    pub(super) is_closed: bool,
    /// When a member has last asked for records or acknowledged some.
    pub(super) last_used: Option<Duration>,
}

impl SharePartitionHandle {
    pub(super) fn new(
        key: SharePartitionKey,
        leader_epoch: LeaderEpoch,
        partition: SharePartition,
    ) -> Self {
        Self {
            key,
            leader_epoch,
            waiting: WaitingMembers::default(),
            timeouts: AtomicU64::new(0),
            guarded: Mutex::new(Guarded {
                partition,
                queued: Vec::new(),
                writing: Vec::new(),
                is_closed: false,
                last_used: None,
            }),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Guarded> {
        lock(&self.guarded)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.lock().is_closed
    }

    /// Give up the partition. Its state is read again when it is next used.
    pub(super) fn close(&self) {
        self.lock().is_closed = true;
        self.waiting.wake_next();
    }

    /// Give up the partition if all changes are written.
    pub(super) fn close_if_clean(&self) -> bool {
        let mut guarded = self.lock();
        guarded.is_closed |= guarded.partition.is_clean();
        guarded.is_closed
    }

    /// Numbers of records in flight, and of groups of them that have the same state.
    pub(super) fn in_flight(&self) -> (u64, u64) {
        let guarded = self.lock();
        let batches = guarded.partition.in_flight_batches() as u64;
        (guarded.partition.in_flight().unsigned_abs(), batches)
    }

    /// The dead letters to write. There are none if the state must be read again, which requests them anew.
    pub(super) fn take_dead_letters(&self) -> Vec<DeadLetters> {
        let mut guarded = self.lock();
        match guarded.is_closed {
            true => Vec::new(),
            false => guarded.partition.take_dead_letters(),
        }
    }

    /// Apply a member's acknowledgements. Returns what to wait for.
    pub(super) fn acknowledge(
        &self,
        member: &str,
        acknowledgements: &[Acknowledgement<'_>],
        settings: &ShareGroupSettings,
        now: Duration,
    ) -> Result<Option<Written>, AcknowledgeError> {
        let mut guarded = self.lock();
        guarded.last_used = Some(now);
        let limits = &settings.limits;
        guarded.partition.expire(limits, now);
        let changes = (guarded.partition).acknowledge(member, acknowledgements, limits, now)?;
        Ok(changes.then(|| {
            let (answer, written) = oneshot::channel();
            guarded.queued.push(answer);
            written
        }))
    }

    /// Where to look for `max_records` records, in a log that starts at `log_start`. Returns the number of records whose
    /// locks have timed out, too.
    pub(super) fn next_fetch(
        &self,
        settings: &ShareGroupSettings,
        log_start: Offset,
        max_records: i64,
        now: Duration,
    ) -> (Option<FetchRange>, i64) {
        let mut guarded = self.lock();
        guarded.last_used = Some(now);
        let expired = guarded.partition.expire(&settings.limits, now);
        guarded.partition.advance(log_start.0);
        let range = guarded.partition.next_fetch(&settings.limits, max_records);
        (range.filter(|_| !guarded.is_closed), expired)
    }

    /// The changes to write next. [`Self::written`] must follow.
    pub(super) fn next_update(&self) -> Option<StateUpdate> {
        self.lock().next_update(self.leader_epoch)
    }

    /// Apply the changes that were written, or take them back, and answer their acknowledgements. Returns the next
    /// changes.
    pub(super) fn written(&self, result: Result<(), ResponseError>) -> Option<StateUpdate> {
        let mut guarded = self.lock();
        guarded.partition.written(result.is_ok());
        let answers = std::mem::take(&mut guarded.writing);
        let next = guarded.next_update(self.leader_epoch);
        drop(guarded);
        for answer in answers {
            // The client may be gone.
            let _ = answer.send(result);
        }
        self.waiting.wake_next();
        next
    }
}

impl Guarded {
    fn next_update(&mut self, leader_epoch: LeaderEpoch) -> Option<StateUpdate> {
        let write = self.partition.next_write()?;
        self.writing = std::mem::take(&mut self.queued);
        Some(update(write, leader_epoch))
    }
}

fn update(write: StateWrite, leader_epoch: LeaderEpoch) -> StateUpdate {
    let batches = write.batches.iter();
    let batches = batches.map(|batch| records::StateBatch {
        first_offset: batch.first_offset,
        last_offset: batch.last_offset,
        delivery_state: batch.state.id(),
        delivery_count: batch.deliveries,
    });
    StateUpdate {
        state_epoch: write.state_epoch,
        leader_epoch: leader_epoch.0,
        start_offset: write.start_offset,
        delivery_complete_count: write.complete,
        batches: batches.collect(),
    }
}
