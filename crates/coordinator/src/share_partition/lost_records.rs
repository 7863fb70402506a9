//! Progress that is ahead of its log.
//!
//! A power failure can take records with acks=1 from a sole replica, but not the progress of a group that has accepted them.
//! The next records get the same offsets, and the group must not skip them. Every start of a broker begins a new leader epoch,
//! and a leader shares only records up to the epoch that it has stored. So progress beyond the end of that epoch in the log
//! belongs to records that are lost.

use ottla_partition::Partition;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::LeaderEpoch;

use crate::share::coordinator::ShareCoordinator;
use crate::share::message::{SharePartitionKey, StateError, StateUpdate, StoredState};

/// Read the state as the leader of `leader_epoch`, after taking back the progress in records that the log does not have.
pub(super) async fn read_without_lost_records(
    coordinator: &ShareCoordinator,
    key: &SharePartitionKey,
    partition: &Partition,
    leader_epoch: LeaderEpoch,
) -> Result<StoredState, StateError> {
    // This comes first, because a read replaces the stored epoch.
    if let Some((stored, epoch)) =
        lost_in_earlier_epoch(coordinator, key, partition, leader_epoch).await?
        && let Some((_, end)) = partition.end_offset_for_epoch(epoch)
        && let Some(kept) = below(&stored, end.0)
    {
        replace(coordinator, key, &kept, leader_epoch).await?;
    }
    let stored = coordinator.read(key.clone(), leader_epoch.0).await?;
    // The offsets can also be reset beyond the end.
    match below(&stored, partition.reader().log_end_offset().0) {
        Some(kept) => replace(coordinator, key, &kept, leader_epoch)
            .await
            .map(|()| kept),
        None => Ok(stored),
    }
}

/// The state, if an earlier leader has stored it, with the last epoch that it can refer to.
async fn lost_in_earlier_epoch(
    coordinator: &ShareCoordinator,
    key: &SharePartitionKey,
    partition: &Partition,
    current: LeaderEpoch,
) -> Result<Option<(StoredState, LeaderEpoch)>, StateError> {
    if current == LeaderEpoch(0) {
        return Ok(None);
    }
    let summary = coordinator.summarize(key.clone()).await?;
    if summary.start_offset < 0 || !(0..current.0).contains(&summary.leader_epoch) {
        return Ok(None);
    }
    let stored = match coordinator.read(key.clone(), summary.leader_epoch).await {
        Err(StateError::Other(ResponseError::FencedLeaderEpoch)) => return Ok(None),
        stored => stored?,
    };
    // Apache Kafka stores a reset of the offsets with epoch 0, whenever it was made. In doubt, a leader that can commit
    // alone repeats records, because it may have lost some.
    let may_be_reset = summary.leader_epoch == 0 && stored.batches.is_empty();
    let commits_alone = !partition.has_followers() || partition.rules().min_in_sync_replicas <= 1;
    let epoch = if may_be_reset && !(commits_alone && coordinator.is_ottla(key)) {
        current.0
    } else {
        summary.leader_epoch
    };
    Ok(Some((stored, LeaderEpoch(epoch))))
}

/// The progress below offset `end`; `None` if that is all.
fn below(state: &StoredState, end: i64) -> Option<StoredState> {
    if state.start_offset <= end && state.batches.iter().all(|it| it.last_offset < end) {
        return None;
    }
    let mut kept = state.clone();
    kept.start_offset = kept.start_offset.min(end);
    kept.batches.retain(|batch| batch.first_offset < end);
    for batch in &mut kept.batches {
        batch.last_offset = batch.last_offset.min(end - 1);
    }
    Some(kept)
}

/// Begin the stored state again, because the coordinator lets no write go back.
async fn replace(
    coordinator: &ShareCoordinator,
    key: &SharePartitionKey,
    state: &StoredState,
    leader_epoch: LeaderEpoch,
) -> Result<(), StateError> {
    ottla_runtime::info!(partition = %key, start_offset = state.start_offset,
        "a share group is ahead of its partition, and goes back to the records that it has not seen");
    (coordinator.initialize(key.clone(), state.state_epoch, state.start_offset)).await?;
    // This fences older leaders again. If the broker stops here, records that were done with come once more.
    coordinator.read(key.clone(), leader_epoch.0).await?;
    if state.batches.is_empty() {
        return Ok(());
    }
    let update = StateUpdate {
        state_epoch: state.state_epoch,
        leader_epoch: leader_epoch.0,
        start_offset: state.start_offset,
        // The next change counts them.
        delivery_complete_count: 0,
        batches: state.batches.clone(),
    };
    coordinator.write(key.clone(), update).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::share::records::StateBatch;

    #[test]
    fn progress_ends_with_the_log() {
        let batch = |first_offset, last_offset| StateBatch {
            first_offset,
            last_offset,
            delivery_state: 2,
            delivery_count: 1,
        };
        let state = StoredState {
            state_epoch: 1,
            start_offset: 10,
            batches: vec![batch(12, 15), batch(20, 27)],
        };
        for (end, expected) in [
            (28, None),
            (22, Some((10, vec![batch(12, 15), batch(20, 21)]))),
            (20, Some((10, vec![batch(12, 15)]))),
            (10, Some((10, vec![]))),
            (5, Some((5, vec![]))),
        ] {
            let kept = below(&state, end).map(|it| (it.start_offset, it.batches));
            assert_eq!(kept, expected, "the log ends at {end}");
        }
    }
}
