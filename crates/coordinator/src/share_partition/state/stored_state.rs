//! What is stored in `__share_group_state`, and when.

use super::SharePartition;
use crate::share_partition::in_flight::{Lock, Record, Settled, State};

/// Records whose new state is written to `__share_group_state` (`PersisterStateBatch`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateBatch {
    /// Offset of the first record.
    pub first_offset: i64,
    /// Offset of the last record.
    pub last_offset: i64,
    /// The new state.
    pub state: Settled,
    /// How often the records have been delivered.
    pub deliveries: i16,
}

/// The state of a share partition in `__share_group_state`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredState {
    /// Increases whenever the offsets of the group are reset.
    pub state_epoch: i32,
    /// The first offset that is not done with.
    pub start_offset: i64,
    /// The states of later records, in order. Records between them are available.
    pub batches: Vec<StateBatch>,
}

/// Changes to be written to `__share_group_state`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateWrite {
    /// The epoch of the state that they change.
    pub state_epoch: i32,
    /// The start offset before the changes.
    pub start_offset: i64,
    /// Number of records from the start offset on that are done with, including the changes.
    pub complete: i32,
    /// The changes.
    pub batches: Vec<StateBatch>,
}

impl SharePartition {
    /// Begin to write the new state of consecutive records. `lock` returns if that fails; without one, they change even then.
    pub(super) fn settle_run(
        &mut self,
        (first, end): (i64, i64),
        to: Settled,
        lock: Option<Lock>,
        deliveries: i16,
    ) {
        let state = State::Settling { to, lock };
        self.records.set(first, end, &Record { state, deliveries });
        if let Some(last) = self.queued.last_mut()
            && last.last_offset + 1 == first
            && (last.state, last.deliveries) == (to, deliveries)
        {
            last.last_offset = end - 1;
            return;
        }
        self.queued.push(StateBatch {
            first_offset: first,
            last_offset: end - 1,
            state: to,
            deliveries,
        });
    }

    /// The changes to write next, if there are any and no write is in progress. [`Self::written`] must follow.
    pub(crate) fn next_write(&mut self) -> Option<StateWrite> {
        if self.writing.is_some() || (self.queued.is_empty() && !self.is_start_new) {
            return None;
        }
        self.is_start_new = false;
        let start_offset = self.records.start();
        let mut batches = std::mem::take(&mut self.queued);
        batches.retain(|batch| start_offset <= batch.last_offset);
        self.writing = Some(batches.clone());
        Some(StateWrite {
            state_epoch: self.state_epoch,
            start_offset,
            complete: i32::try_from(self.records.complete()).unwrap_or(i32::MAX),
            batches,
        })
    }

    /// Apply the changes that [`Self::next_write`] has returned, or take them back if they could not be written.
    pub fn written(&mut self, is_ok: bool) {
        let mut next = None;
        for batch in self.writing.take().unwrap_or_default() {
            let end = batch.last_offset + 1;
            let locks = self.records.range(batch.first_offset, end);
            let locks = locks.filter_map(|(_, _, record)| match &record.state {
                State::Settling { lock, .. } => Some(lock.as_ref()?.until),
                _ => None,
            });
            next = locks.chain(next).min();
            self.records
                .update(batch.first_offset, end, |record| match &record.state {
                    State::Settling {
                        lock: Some(lock), ..
                    } if !is_ok => Some(Record {
                        state: State::Acquired(lock.clone()),
                        ..*record
                    }),
                    State::Settling { to, .. } => Some(Record::settled(*to, record.deliveries)),
                    _ => None,
                });
            if matches!(batch.state, Settled::Archiving(_)) {
                self.begin_archiving(batch.first_offset, end);
            }
        }
        if let Some(next) = next
            && !is_ok
        {
            self.schedule_timeout(next);
        }
        self.records.trim();
    }
}
