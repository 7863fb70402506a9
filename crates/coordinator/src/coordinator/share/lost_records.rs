//! Progress that is ahead of its log after a power failure.
//!
//! A power failure can take records with it that were written with `acks=1`, but not the progress of a group that has
//! accepted them. The next records get the same offsets, and the group must not skip them. Every start of a broker begins
//! a new leader epoch for each partition, so progress at or above the start of the current epoch that an older leader has
//! stored belongs to records that are lost.

use std::collections::HashSet;

use super::message::SharePartitionKey;
use super::partitions::SharedLog;
use super::records::{ShareRecord, ShareSnapshotValue, StateBatch};
use super::{ShareShard, State, record_key};
use crate::coordinator::shard::Deadline;

/// How long to wait for logs that are being opened before they are looked up again, ms.
const INTERVAL_MS: i64 = 1_000;

/// The partitions whose progress was loaded and not compared with their logs yet.
#[derive(Debug, Default)]
pub(super) struct Unchecked {
    keys: HashSet<SharePartitionKey>,
    /// When they are looked up next.
    pub(super) next_check: Option<Deadline>,
}

impl ShareShard {
    /// Compare the loaded progress with the logs soon. This must not wait for a member to read it, because the broker could
    /// be started again before, and then nothing would tell the lost records from later ones.
    pub(super) fn begin_log_checks(&mut self) {
        self.unchecked.keys = self.states.keys().cloned().collect();
        self.schedule_log_check();
    }

    fn schedule_log_check(&mut self) {
        let is_done = self.unchecked.keys.is_empty();
        let next = self.now.monotonic.after_ms(INTERVAL_MS);
        self.unchecked.next_check = (!is_done).then_some(next);
    }

    /// Correct the progress in all partitions whose logs are open.
    pub(super) fn check_logs(&mut self) {
        let (mut corrected, mut opening) = (Vec::new(), HashSet::new());
        for key in std::mem::take(&mut self.unchecked.keys) {
            if self.partitions.log(&key) == SharedLog::Opening {
                opening.insert(key);
            } else if let Some(state) = self.states.get(&key)
                && let Some(kept) = self.without_lost_records(&key, state)
            {
                let snapshot = self.snapshot(state, kept);
                corrected.push(ShareRecord::Snapshot(record_key(&key), Some(snapshot)));
                // It is looked up again, in case that this cannot be written.
                opening.insert(key);
            }
        }
        self.unchecked.keys = opening;
        self.schedule_log_check();
        self.append_all(corrected);
    }

    /// The progress in a partition without lost records; `None` if there are none.
    pub(super) fn without_lost_records(
        &self,
        key: &SharePartitionKey,
        state: &State,
    ) -> Option<ShareSnapshotValue> {
        match self.partitions.log(key) {
            SharedLog::Here { epoch, epoch_start } if state.leader_epoch < epoch.0 => {
                let kept = below(&state.current, epoch_start.0)?;
                ottla_runtime::info!(partition = %key, log_end = epoch_start.0, start_offset = state.current.start_offset,
                    "a share group has accepted records that were lost, and reads the next ones with their offsets");
                Some(kept)
            }
            _ => None,
        }
    }
}

/// The progress below offset `end`; `None` if that is all.
fn below(state: &ShareSnapshotValue, end: i64) -> Option<ShareSnapshotValue> {
    let is_behind = |batch: &StateBatch| batch.last_offset < end;
    if state.start_offset <= end && state.state_batches.iter().all(is_behind) {
        return None;
    }
    let start_offset = state.start_offset.min(end);
    let batches = state.state_batches.iter();
    let batches = batches.filter(|batch| batch.first_offset < end);
    let state_batches: Vec<_> = batches
        .map(|batch| StateBatch {
            last_offset: batch.last_offset.min(end - 1),
            ..*batch
        })
        .collect();
    // Acknowledged and archived records.
    let complete = state_batches
        .iter()
        .filter(|batch| matches!(batch.delivery_state, 2 | 4));
    let complete: i64 = complete
        .map(|batch| batch.last_offset - batch.first_offset.max(start_offset) + 1)
        .sum();
    Some(ShareSnapshotValue {
        start_offset,
        delivery_complete_count: match state.delivery_complete_count {
            -1 => -1,
            _ => i32::try_from(complete).unwrap_or(i32::MAX),
        },
        state_batches,
        ..state.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_ends_with_the_log() {
        let batch = |first_offset, last_offset, delivery_state| StateBatch {
            first_offset,
            last_offset,
            delivery_state,
            delivery_count: 1,
        };
        let state = ShareSnapshotValue {
            start_offset: 10,
            delivery_complete_count: 12,
            state_batches: vec![batch(12, 15, 2), batch(16, 17, 0), batch(20, 27, 4)],
            ..Default::default()
        };
        let table = [
            (28, None),
            (22, Some((10, 6, 3))),
            (20, Some((10, 4, 2))),
            (14, Some((10, 2, 1))),
            (10, Some((10, 0, 0))),
            (5, Some((5, 0, 0))),
        ];
        for (end, expected) in table {
            let kept = below(&state, end).map(|kept| {
                let ends = kept.state_batches.iter().map(|batch| batch.last_offset);
                assert!(ends.max().is_none_or(|last| last < end));
                (
                    kept.start_offset,
                    kept.delivery_complete_count,
                    kept.state_batches.len(),
                )
            });
            assert_eq!(kept, expected, "the log ends at {end}");
        }
        let new = ShareSnapshotValue {
            start_offset: -1,
            delivery_complete_count: -1,
            ..Default::default()
        };
        assert_eq!(below(&new, 0), None);
    }
}
