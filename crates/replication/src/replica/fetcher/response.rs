//! Applies the answers of the leader to a follower's logs.
//!
//! | Answer of the leader | Reaction |
//! |---|---|
//! | records | append them as they are |
//! | a corrupt batch | have the leader examine its log, and retry |
//! | a diverging epoch | truncate the log |
//! | OFFSET_OUT_OF_RANGE | ask for the leader's offsets, and truncate or restart the log |
//! | FENCED_LEADER_EPOCH | wait for new metadata |
//! | OFFSET_MOVED_TO_TIERED_STORAGE | start from the remote tier (`tier_state.rs`); without one, leave the log as it is |
//! | an error of a leader that does not know of its election yet | retry soon, and then with growing pauses |
//! | any other error | retry after `replica.fetch.backoff.ms` |

use std::time::Duration;

use ottla_partition::Partition;
use ottla_partition::follower::{FetchedFromLeader, FollowError, Truncation};
use ottla_partition::manager::ReplicationFailure;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_protocol::messages::FetchResponse;
use ottla_protocol::messages::fetch_response::PartitionData;
use ottla_storage::error::AppendError;
use ottla_telemetry::log::Repeats;

use super::truncation::{truncation_offset, truncation_out_of_range};
use super::{Accepted, FetchState, Fetcher, Followed, LeaderLog, OutOfRange, key, partitions_of};
use crate::replica::fetch_session_handler::{FetchPosition, PartitionKey};

/// Pause after the leader has said that the next records are in tiered storage, which this broker does not have.
const TIERED_BACKOFF: Duration = Duration::from_secs(30);

/// The first pause for a leader that does not know of its election yet is `replica.fetch.backoff.ms`, halved this often.
const EARLY_RETRIES: u32 = 7;

/// On a full disk each partition fails at each attempt.
static FAILED_APPENDS: Repeats = Repeats::new(10_000);

impl Fetcher {
    /// Apply the response to the last request. This writes to the logs, and may wait for the disk. [`Self::sync`] comes
    /// next.
    pub(crate) fn handle_response(&mut self, response: &FetchResponse, now: Duration) {
        let accepted = self.accept(response, now);
        self.apply(response, accepted, now);
    }

    /// The first half of [`Self::handle_response`], after which the session can go on. It does not write.
    pub(in crate::replica) fn accept(
        &mut self,
        response: &FetchResponse,
        now: Duration,
    ) -> Accepted {
        let mut accepted = Accepted { asked: Vec::new() };
        // The previous response has ended the session, after this one was asked for.
        if std::mem::take(&mut self.is_reading_ahead) && self.session.is_new() {
            return accepted;
        }
        let error = ResponseError::try_from_code(response.error_code);
        self.session.answered(match error {
            None => Ok(response.session_id),
            Some(error) => Err(error),
        });
        match error {
            None => accepted
                .asked
                .extend(partitions_of(response).map(|(key, _)| {
                    let mut asked = self.session.wanted(&key)?;
                    asked.position.end = asked.progress.read_from.unwrap_or(asked.position.end);
                    Some(asked)
                })),
            Some(
                ResponseError::FetchSessionIdNotFound | ResponseError::InvalidFetchSessionEpoch,
            ) => {
                ottla_runtime::debug!(
                    ?error,
                    "the leader has lost the fetch session, beginning another"
                );
            }
            Some(_) => self.pause(now),
        }
        accepted
    }

    /// The second half of [`Self::handle_response`].
    pub(in crate::replica) fn apply(
        &mut self,
        response: &FetchResponse,
        accepted: Accepted,
        now: Duration,
    ) {
        for ((key, data), asked) in partitions_of(response).zip(accepted.asked) {
            self.handle_data(key, asked, data, now);
        }
    }

    fn handle_data(
        &mut self,
        key: PartitionKey,
        asked: Option<FetchPosition>,
        data: &PartitionData,
        now: Duration,
    ) {
        let Some(followed) = self.partitions.get_mut(&key) else {
            // If it is followed again before the next request, the leader would not repeat these offsets.
            return self.session.begin_again();
        };
        // It may be followed in another epoch by now, or the records before those that were read ahead were not appended.
        let Some(asked) = asked.filter(|asked| {
            let is_next = |from| from == followed.partition.reader().log_end_offset();
            asked.leader_epoch == followed.leader_epoch
                && followed.state == FetchState::Ready
                && asked.progress.read_from.is_none_or(is_next)
        }) else {
            return self.session.begin_again();
        };
        let has_records = data
            .records
            .as_ref()
            .is_some_and(|records| !records.is_empty());
        if has_records {
            self.turns += 1;
            followed.turn = self.turns;
        }
        followed.errors = followed
            .errors
            .saturating_add((data.error_code != 0).into());
        let is_tiered = data.error_code == ResponseError::OffsetMovedToTieredStorage.code();
        if is_tiered && followed.partition.tier().is_some() {
            self.moved.insert(key);
        } else if is_tiered && self.tiered.insert(key.0) {
            let topic = &followed.partition.id.topic;
            ottla_runtime::error!(
                topic,
                "the topic uses tiered storage, but this broker has no remote tier: its replicas here stay as they are and do not catch up; move them to other brokers"
            );
        }
        let state = self.handle_partition(&self.partitions[&key], asked, data, now);
        self.set_state(key, state);
        if let Some(followed) = self.partitions.get_mut(&key) {
            followed.is_appending = state == FetchState::Ready;
        }
        self.check_synced(key);
        let partition = &self.partitions[&key].partition;
        let (end, high_watermark) = (
            partition.reader().log_end_offset().0,
            partition.offsets().high_watermark.0,
        );
        // Within the session, the leader does not repeat the offsets that it has sent.
        let has_taken_over = high_watermark >= data.high_watermark.min(end);
        if state == FetchState::Ready && !has_taken_over {
            self.session.begin_again();
        }
        match data.error_code == 0 && data.high_watermark <= end {
            true => self.behind.remove(&key),
            false => self.behind.insert(key),
        };
    }

    /// The last request was not answered: try again later.
    pub(crate) fn handle_failure(&mut self, now: Duration) {
        self.is_reading_ahead = false;
        self.session.begin_again();
        self.pause(now);
    }

    fn pause(&mut self, now: Duration) {
        self.pause_until = Some(now + self.settings.backoff);
    }

    fn handle_partition(
        &self,
        followed: &Followed,
        asked: FetchPosition,
        data: &PartitionData,
        now: Duration,
    ) -> FetchState {
        let partition = &followed.partition;
        let delayed = FetchState::Delayed(now + self.settings.backoff);
        let diverging = &data.diverging_epoch;
        match ResponseError::try_from_code(data.error_code) {
            None if diverging.epoch >= 0 || diverging.end_offset >= 0 => {
                let leader = (LeaderEpoch(diverging.epoch), Offset(diverging.end_offset));
                let own_end = partition.reader().log_end_offset();
                let to =
                    truncation_offset(leader, partition.end_offset_for_epoch(leader.0), own_end);
                // A leader also names a diverging epoch to a follower that has no records, or only an epoch without any.
                if to < own_end {
                    ottla_runtime::info!(partition = %partition.id, end = %own_end, %to, epoch = %leader.0, "truncating the log, which differs from the leader's");
                }
                self.truncate_to_leader(
                    followed,
                    Truncation::To(to),
                    Offset(data.log_start_offset),
                    delayed,
                )
            }
            None => self.append(followed, asked, data, now),
            Some(ResponseError::OffsetOutOfRange) => FetchState::OutOfRange,
            Some(ResponseError::OffsetMovedToTieredStorage) if partition.tier().is_none() => {
                (self.manager).note_not_replicated(&partition.id, ReplicationFailure::NoTier);
                FetchState::Delayed(now + TIERED_BACKOFF)
            }
            Some(ResponseError::FencedLeaderEpoch) => {
                ottla_runtime::info!(partition = %partition.id, epoch = %followed.leader_epoch, "the leader has a newer epoch, waiting for new metadata");
                FetchState::Parked
            }
            Some(error) => {
                ottla_runtime::debug!(partition = %partition.id, %error, "cannot fetch from the leader, trying again");
                // The start from the remote tier reports its own failures.
                if error != ResponseError::OffsetMovedToTieredStorage {
                    (self.manager)
                        .note_not_replicated(&partition.id, ReplicationFailure::Leader(error));
                }
                FetchState::Delayed(
                    now + pause_after(error, followed.errors, self.settings.backoff),
                )
            }
        }
    }

    fn append(
        &self,
        followed: &Followed,
        asked: FetchPosition,
        data: &PartitionData,
        now: Duration,
    ) -> FetchState {
        let partition = &followed.partition;
        let delayed = FetchState::Delayed(now + self.settings.backoff);
        let records = data.records.as_deref().unwrap_or_default();
        let fetched = FetchedFromLeader {
            leader_epoch: asked.leader_epoch,
            fetch_offset: asked.position.end,
            records,
            high_watermark: Offset(data.high_watermark),
            log_start: Offset(data.log_start_offset),
        };
        if partition.has_missed_deletions(&fetched, self.manager.now()) {
            ottla_runtime::warn!(partition = %partition.id, end = %asked.position.end, "the replica was away for longer than delete.retention.ms, and may have missed deletions: copying the partition again");
            let state = self.truncate(followed, Truncation::Fully(fetched.log_start), delayed);
            if partition.reader().size() > 0 {
                partition.check_absence_again();
            }
            return state;
        }
        match partition.append_as_follower(&fetched, self.manager.now()) {
            // Nothing can be appended while the leader still sends what another one has written.
            Ok(0) if !records.is_empty() => delayed,
            Ok(appended) => {
                self.manager.note_replicated(&partition.id);
                self.count(partition, &fetched, appended, now);
                FetchState::Ready
            }
            Err(FollowError::Outdated) => FetchState::Ready,
            // The leader's log starts within a batch, which it sends as a whole.
            Err(FollowError::Log(AppendError::OffsetsOutOfOrder { found, .. }))
                if asked.progress.read_from.is_none() =>
            {
                let is_empty = partition.reader().log_start_offset() == asked.position.end;
                let truncation = match is_empty {
                    true => Truncation::Fully(found),
                    false => Truncation::To(found),
                };
                let state = self.truncate(followed, truncation, delayed);
                // The batch cannot be fetched from its own offset, which is below the leader's log start offset.
                let again = FetchedFromLeader {
                    fetch_offset: found,
                    ..fetched
                };
                match partition.append_as_follower(&again, self.manager.now()) {
                    Ok(appended) => {
                        self.count(partition, &fetched, appended, now);
                        state
                    }
                    Err(_) => delayed,
                }
            }
            Err(error) => {
                if let FollowError::Log(AppendError::CorruptBatch { after }) = &error {
                    (self.manager.replica_context()).note_corrupt_fetch(partition, *after);
                }
                (self.manager).note_not_replicated(&partition.id, ReplicationFailure::Log(&error));
                if let Some(suppressed) = FAILED_APPENDS.pass(self.manager.now()) {
                    ottla_runtime::warn!(partition = %partition.id, offset = %asked.position.end, %error, suppressed, "cannot append what the leader has sent");
                }
                delayed
            }
        }
    }

    fn count(
        &self,
        partition: &Partition,
        fetched: &FetchedFromLeader<'_>,
        bytes: usize,
        now: Duration,
    ) {
        self.manager.count_replicated(bytes as u64);
        // The high watermark never passes a replica in the ISR.
        let is_catching_up = fetched.fetch_offset < fetched.high_watermark;
        if bytes > 0
            && is_catching_up
            && let Some(quota) = partition.fetch_quota()
        {
            quota.record(bytes as u64, now);
        }
    }

    /// A log that is cut below its own start is copied again from `leader_start`. Otherwise it would count as in sync without
    /// the leader's records, and as the next leader it would have the other replicas delete them.
    ///
    /// A full disk has no room to keep an uncommitted tail. That must not stand in the way once the leader has deleted
    /// everything before it.
    fn truncate_to_leader(
        &self,
        followed: &Followed,
        truncation: Truncation,
        leader_start: Offset,
        delayed: FetchState,
    ) -> FetchState {
        let log = followed.partition.reader();
        let old_start = log.log_start_offset();
        let outcome = (self.manager).truncate_follower(
            &followed.partition,
            followed.leader_epoch,
            truncation,
        );
        let committed = followed.partition.offsets().high_watermark;
        if let Err(FollowError::Log(AppendError::NoSpace(_))) = outcome
            && matches!(truncation, Truncation::To(cut) if committed <= cut && cut <= leader_start)
        {
            return self.truncate(followed, Truncation::Fully(leader_start), delayed);
        }
        let state = self.state_after(&followed.partition, truncation, outcome, delayed);
        let end = log.log_end_offset();
        match end < old_start && (Offset(0)..end).contains(&leader_start) {
            true => self.truncate(followed, Truncation::Fully(leader_start), delayed),
            false => state,
        }
    }

    fn truncate(
        &self,
        followed: &Followed,
        truncation: Truncation,
        delayed: FetchState,
    ) -> FetchState {
        let (partition, epoch) = (&followed.partition, followed.leader_epoch);
        let outcome = self.manager.truncate_follower(partition, epoch, truncation);
        self.state_after(partition, truncation, outcome, delayed)
    }

    fn state_after(
        &self,
        partition: &Partition,
        truncation: Truncation,
        outcome: Result<(), FollowError>,
        delayed: FetchState,
    ) -> FetchState {
        match outcome {
            Ok(()) | Err(FollowError::Outdated) => FetchState::Ready,
            Err(error) => {
                ottla_runtime::error!(partition = %partition.id, ?truncation, %error, "cannot truncate the log");
                (self.manager).note_not_replicated(&partition.id, ReplicationFailure::Log(&error));
                delayed
            }
        }
    }

    /// Handle the leader's offsets for a partition of [`Self::out_of_range`], or the error.
    pub(crate) fn handle_leader_log(
        &mut self,
        asked: &OutOfRange,
        leader: Result<LeaderLog, ResponseError>,
        now: Duration,
    ) {
        let key = key(&asked.partition);
        let followed = (self.partitions.get(&key)).filter(|followed| {
            followed.leader_epoch == asked.leader_epoch && followed.state == FetchState::OutOfRange
        });
        let Some(followed) = followed else { return };
        let delayed = FetchState::Delayed(now + self.settings.backoff);
        let own_end = followed.partition.reader().log_end_offset();
        let state = match leader {
            Ok(leader) => match truncation_out_of_range(leader, own_end) {
                Some(truncation) => {
                    // A new replica begins where its leader's log does.
                    if own_end > Offset(0) {
                        ottla_runtime::warn!(partition = %followed.partition.id, end = %own_end, ?leader, ?truncation, "the log does not overlap with the leader's");
                    }
                    self.truncate_to_leader(followed, truncation, leader.start, delayed)
                }
                None => FetchState::Ready,
            },
            Err(ResponseError::FencedLeaderEpoch) => FetchState::Parked,
            Err(error) => {
                (self.manager)
                    .note_not_replicated(&followed.partition.id, ReplicationFailure::Leader(error));
                delayed
            }
        };
        self.set_state(key, state);
    }
}

/// The pause after the error number `count` of an epoch. A follower can hear of an election a moment before the new leader
/// does, and writes with acks=all wait until it fetches again.
fn pause_after(error: ResponseError, count: u32, backoff: Duration) -> Duration {
    match error {
        ResponseError::UnknownLeaderEpoch
        | ResponseError::NotLeaderOrFollower
        | ResponseError::UnknownTopicId
        | ResponseError::UnknownTopicOrPartition => {
            backoff / (1 << (EARLY_RETRIES + 1).saturating_sub(count))
        }
        _ => backoff,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_leader_that_lacks_metadata_is_asked_again_early() {
        let pause = |error, count| pause_after(error, count, Duration::from_secs(1)).as_millis();
        let pauses =
            [1, 2, 7, 8, u32::MAX].map(|count| pause(ResponseError::UnknownLeaderEpoch, count));
        assert_eq!(pauses, [7, 15, 500, 1000, 1000]);
        assert_eq!(pause(ResponseError::KafkaStorageError, 1), 1000);
    }
}
