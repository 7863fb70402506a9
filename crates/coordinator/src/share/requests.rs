//! The requests for the progress in one partition: what is answered, and what is written.

use ottla_protocol::ResponseError;
use ottla_protocol::ids::LeaderEpoch;

use super::message::{SharePartitionKey, StateError, StateSummary, StateUpdate, StoredState};
use super::records::{ShareRecord, ShareSnapshotValue, ShareUpdateValue};
use super::state_batches::combine;
use super::{ShareShard, State, record_key};

impl ShareShard {
    /// The leader epoch of a partition, if it exists.
    fn check_topic(&self, key: &SharePartitionKey) -> Result<LeaderEpoch, StateError> {
        let epoch = self.partitions.leader_epoch(key);
        epoch.ok_or(ResponseError::UnknownTopicOrPartition.into())
    }

    /// The record that begins the progress in a partition anew. Unlike Kafka's it has the leader epoch, because its offset
    /// can refer to any record of this epoch.
    pub(super) fn initialize(
        &self,
        key: &SharePartitionKey,
        state_epoch: i32,
        start_offset: i64,
    ) -> Result<ShareRecord, StateError> {
        check_partition(key)?;
        if state_epoch < 0 {
            return Err(StateError::NegativeStateEpoch);
        }
        let current = self.states.get(key);
        if current.is_some_and(|state| state.state_epoch > state_epoch) {
            return Err(ResponseError::FencedStateEpoch.into());
        }
        let leader_epoch = self.check_topic(key)?;
        let now = self.now.wall.0;
        let snapshot = ShareSnapshotValue {
            snapshot_epoch: current.map_or(0, |state| state.current.snapshot_epoch + 1),
            state_epoch,
            leader_epoch: leader_epoch.0,
            start_offset,
            delivery_complete_count: if start_offset == -1 { -1 } else { 0 },
            create_timestamp: now,
            write_timestamp: now,
            state_batches: Vec::new(),
        };
        Ok(ShareRecord::Snapshot(record_key(key), Some(snapshot)))
    }

    /// The stored state, and the record that fences older leaders if this one is new.
    pub(super) fn read(
        &self,
        key: &SharePartitionKey,
        leader_epoch: i32,
    ) -> Result<(StoredState, Option<ShareRecord>), StateError> {
        check_partition(key)?;
        if leader_epoch < 0 {
            return Err(StateError::NegativeLeaderEpoch);
        }
        let state = self.states.get(key).ok_or(StateError::UninitializedRead)?;
        if state.leader_epoch > leader_epoch {
            return Err(ResponseError::FencedLeaderEpoch.into());
        }
        self.check_topic(key)?;
        let current = &state.current;
        let stored = StoredState {
            state_epoch: current.state_epoch,
            start_offset: current.start_offset,
            batches: current.state_batches.clone(),
        };
        let record = (current.leader_epoch != leader_epoch).then(|| {
            let update = StateUpdate {
                state_epoch: stored.state_epoch,
                leader_epoch,
                start_offset: stored.start_offset,
                delivery_complete_count: current.delivery_complete_count,
                batches: Vec::new(),
            };
            self.record(key, state, &update, leader_epoch)
        });
        Ok((stored, record))
    }

    /// The record that stores a change.
    pub(super) fn write(
        &self,
        key: &SharePartitionKey,
        update: &StateUpdate,
    ) -> Result<ShareRecord, StateError> {
        check_partition(key)?;
        if update.leader_epoch < 0 {
            return Err(StateError::NegativeLeaderEpoch);
        }
        if update.state_epoch < 0 {
            return Err(StateError::NegativeStateEpoch);
        }
        if (update.batches.iter()).any(|batch| batch.last_offset < batch.first_offset) {
            return Err(StateError::InvalidBatch);
        }
        let state = self.states.get(key).ok_or(StateError::UninitializedWrite)?;
        if state.leader_epoch > update.leader_epoch {
            return Err(ResponseError::FencedLeaderEpoch.into());
        }
        if state.state_epoch > update.state_epoch {
            return Err(ResponseError::FencedStateEpoch.into());
        }
        self.check_topic(key)?;
        // The leader epoch only changes when a leader reads the state.
        Ok(self.record(key, state, update, state.current.leader_epoch))
    }

    /// The record that stores an update: a snapshot if there have been many updates since the last one.
    fn record(
        &self,
        key: &SharePartitionKey,
        state: &State,
        update: &StateUpdate,
        leader_epoch: i32,
    ) -> ShareRecord {
        let current = &state.current;
        let start_offset = update.start_offset.max(current.start_offset);
        let delivery_complete_count = match update.start_offset.cmp(&current.start_offset) {
            std::cmp::Ordering::Less => current.delivery_complete_count,
            std::cmp::Ordering::Equal => {
                (update.delivery_complete_count).max(current.delivery_complete_count)
            }
            std::cmp::Ordering::Greater => update.delivery_complete_count,
        };
        if state.updates < self.config.updates_per_snapshot {
            let update = ShareUpdateValue {
                snapshot_epoch: current.snapshot_epoch,
                leader_epoch,
                start_offset,
                delivery_complete_count,
                state_batches: combine(&[], &update.batches, start_offset),
            };
            return ShareRecord::Update(record_key(key), update);
        }
        let changed = ShareSnapshotValue {
            leader_epoch,
            start_offset,
            delivery_complete_count,
            state_batches: combine(&current.state_batches, &update.batches, start_offset),
            ..current.clone()
        };
        let snapshot = self.snapshot(state, changed);
        ShareRecord::Snapshot(record_key(key), Some(snapshot))
    }

    /// The stored state without its batches.
    pub(super) fn summarize(&self, key: &SharePartitionKey) -> Result<StateSummary, StateError> {
        check_partition(key)?;
        self.check_topic(key)?;
        let summary = |state: &State| StateSummary {
            state_epoch: state.current.state_epoch,
            leader_epoch: state.current.leader_epoch,
            start_offset: state.current.start_offset,
            delivery_complete_count: state.current.delivery_complete_count,
        };
        Ok(self.states.get(key).map_or(StateSummary::NONE, summary))
    }

    /// The tombstone for the progress in a partition, if there is any that is not newer than `state_epoch`.
    pub(super) fn delete(
        &self,
        key: &SharePartitionKey,
        state_epoch: i32,
    ) -> Result<Option<ShareRecord>, StateError> {
        check_partition(key)?;
        self.check_topic(key)?;
        let state = self.states.get(key);
        let is_deleted = state.is_some_and(|state| state.state_epoch <= state_epoch);
        Ok(is_deleted.then(|| ShareRecord::Snapshot(record_key(key), None)))
    }

    /// The next snapshot of a partition, with this content.
    fn snapshot(&self, state: &State, content: ShareSnapshotValue) -> ShareSnapshotValue {
        let now = self.now.wall.0;
        ShareSnapshotValue {
            snapshot_epoch: state.current.snapshot_epoch + 1,
            create_timestamp: now,
            write_timestamp: now,
            ..content
        }
    }
}

fn check_partition(key: &SharePartitionKey) -> Result<(), StateError> {
    match key.partition {
        ..0 => Err(StateError::NegativePartition),
        _ => Ok(()),
    }
}
