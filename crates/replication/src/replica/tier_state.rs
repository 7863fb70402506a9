//! Starts a follower from the remote tier when its leader no longer has the next records on its disk
//! (`TierStateMachine`).
//!
//! The leader tells its two start offsets, and the epoch of the last record before the local one. The remote segment with
//! that record has the leader epochs and the producer state at its end, from where the follower fetches the rest. With
//! `follower.fetch.last.tiered.offset.enable` (KIP-1023), an empty follower also skips what the leader has in both tiers.
//!
//! After an unclean election, that segment may go on with records that the leader does not have. The follower then starts
//! from the segment before it, and copies the records up to the leader's local start from the tier.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use ottla_config::dynamic::broker_config;
use ottla_partition::follower::{FetchedFromLeader, FollowError, Truncation};
use ottla_partition::manager::{PartitionManager, ReplicationFailure};
use ottla_protocol::ids::{LeaderEpoch, Offset};
use ottla_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use ottla_protocol::messages::{BrokerId as WireId, OffsetForLeaderEpochRequest, TopicName};
use ottla_runtime::computation::spawn;
use ottla_storage::lock::lock;
use ottla_storage::{ReadError, RemoteEnd};
use ottla_telemetry::log::Repeats;
use ottla_tiering::Tier;
use tokio::sync::oneshot;

use super::fetcher::OutOfRange;
use super::fetcher_task::{Command, EARLIEST, FetcherTask, Starting};

/// `ListOffsetsRequest.EARLIEST_LOCAL_TIMESTAMP`
const EARLIEST_LOCAL: i64 = -4;
/// `ListOffsetsRequest.EARLIEST_PENDING_UPLOAD_TIMESTAMP`
const EARLIEST_PENDING_UPLOAD: i64 = -6;
const EPOCH_VERSION: i16 = 4;

/// A follower asks again after each backoff.
static FAILURES: Repeats = Repeats::new(10_000);

/// Where the leader's log starts.
#[derive(Clone, Copy)]
struct LeaderStarts {
    log_start: Offset,
    local_start: Offset,
    /// The epoch of the record before the local start offset.
    epoch: LeaderEpoch,
    /// Where that epoch ends in the leader's log.
    epoch_end: Offset,
}

impl LeaderStarts {
    /// Whether the leader's log is known to have the last record of a remote segment that has the one before its local start.
    fn has_end_of(&self, remote: &RemoteEnd) -> bool {
        remote.offset <= self.epoch_end
            && remote.epochs.epoch_at(remote.offset.plus(-1)) == Some(self.epoch)
    }
}

#[derive(Debug, thiserror::Error)]
enum InstallError {
    #[error(transparent)]
    Follow(#[from] FollowError),
    #[error(transparent)]
    Read(#[from] ReadError),
}

/// Make a follower continue where its leader's records are local. Returns the offset from which it fetches.
fn install(
    manager: &PartitionManager,
    (asked, tier): (&OutOfRange, &Tier),
    leader: LeaderStarts,
    remote: &RemoteEnd,
) -> Result<Offset, InstallError> {
    let (partition, epoch, start) = (&asked.partition, asked.leader_epoch, leader.log_start);
    if remote.offset <= leader.local_start || leader.has_end_of(remote) {
        manager.continue_follower(partition, epoch, start, remote)?;
        return Ok(remote.offset);
    }
    let (id, history, end) = (partition.remote_id(), &remote.epochs, leader.local_start);
    let own_end = || partition.reader().log_end_offset();
    match tier.last_end_within(id, history, start.max(own_end())..end)? {
        Some(earlier) => manager.continue_follower(partition, epoch, start, &earlier)?,
        None if own_end() < start => {
            manager.truncate_follower(partition, epoch, Truncation::Fully(start))?
        }
        None => {}
    }
    let append = |fetch_offset, records: &[u8]| {
        let fetched = FetchedFromLeader {
            leader_epoch: epoch,
            fetch_offset,
            records,
            // Only committed records leave the leader's disk.
            high_watermark: end,
            log_start: start,
        };
        let appended = partition.append_as_follower(&fetched, manager.now());
        appended.map(drop).map_err(io::Error::other)
    };
    tier.read_batches(id, history, own_end()..end, &append)?;
    Ok(end)
}

impl FetcherTask {
    /// Start these partitions from the tier, in the background. If that fails, their next fetch brings them here again.
    pub(super) async fn start_from_tier(
        &mut self,
        mut moved: Vec<OutOfRange>,
        starting: &Starting,
    ) {
        moved.retain(|asked| !lock(starting).contains(&asked.partition.remote_id()));
        if moved.is_empty() {
            return;
        }
        let log_starts = self.list_offsets(&moved, EARLIEST).await;
        let local_starts = self.list_offsets(&moved, EARLIEST_LOCAL).await;
        let image = self.metadata.image();
        let settings = broker_config(&self.metadata.layers(&image, &())).replication;
        let uncopied = match settings.follower_fetch_last_tiered_offset_enable {
            true => self.list_offsets(&moved, EARLIEST_PENDING_UPLOAD).await,
            false => HashMap::new(),
        };
        for asked in moved {
            let (id, log) = (&asked.partition.id, asked.partition.reader());
            let (Some(&Ok((log_start, _))), Some(&Ok(local))) =
                (log_starts.get(id), local_starts.get(id))
            else {
                continue;
            };
            let is_empty = log.log_start_offset() == log.log_end_offset();
            let (local_start, epoch) = match uncopied.get(id) {
                Some(&Ok(later)) if is_empty && later.0 > local.0 && later.1.0 >= 0 => later,
                _ => local,
            };
            if log_start < local_start
                && let Some(epoch) = self.epoch_before(&asked, local_start, epoch).await
                && let Some((_, epoch_end)) = self.end_of_epoch(&asked, epoch).await
            {
                let leader = LeaderStarts {
                    log_start,
                    local_start,
                    epoch,
                    epoch_end,
                };
                self.spawn_start(asked, leader, Arc::clone(starting));
            }
        }
    }

    /// The epoch of the leader's record before `offset`, whose own is `epoch`.
    async fn epoch_before(
        &mut self,
        asked: &OutOfRange,
        offset: Offset,
        epoch: LeaderEpoch,
    ) -> Option<LeaderEpoch> {
        if epoch <= LeaderEpoch(0) {
            return Some(epoch);
        }
        let (earlier, end) = self.end_of_epoch(asked, LeaderEpoch(epoch.0 - 1)).await?;
        Some(if end >= offset { earlier } else { epoch })
    }

    /// The leader's latest epoch that is not above `epoch`, and its end.
    async fn end_of_epoch(
        &mut self,
        asked: &OutOfRange,
        epoch: LeaderEpoch,
    ) -> Option<(LeaderEpoch, Offset)> {
        let id = &asked.partition.id;
        let partition = OffsetForLeaderPartition::default()
            .with_partition(id.partition.0)
            .with_current_leader_epoch(asked.leader_epoch.0)
            .with_leader_epoch(epoch.0);
        let topic = OffsetForLeaderTopic::default()
            .with_topic(TopicName(id.topic.clone().into()))
            .with_partitions(vec![partition]);
        let request = OffsetForLeaderEpochRequest::default()
            .with_replica_id(WireId(self.metadata.node_id().0))
            .with_topics(vec![topic]);
        let response = self.call(&request, EPOCH_VERSION).await.ok()?;
        let found = response.topics.first()?.partitions.first()?;
        (found.error_code == 0)
            .then_some((LeaderEpoch(found.leader_epoch), Offset(found.end_offset)))
    }

    fn spawn_start(&self, asked: OutOfRange, leader: LeaderStarts, starting: Starting) {
        let (partition, id) = (Arc::clone(&asked.partition), asked.partition.remote_id());
        let is_needed = partition.reader().log_end_offset() < leader.local_start;
        let Some(tier) = partition.tier().filter(|_| is_needed) else {
            return;
        };
        let (done, downloaded) = oneshot::channel();
        let (last, reading) = (leader.local_start.plus(-1), Arc::clone(&tier));
        let download = move || drop(done.send(reading.end_of_segment(id, last, leader.epoch)));
        if !tier.submit(Box::new(download)) {
            return;
        }
        lock(&starting).insert(id);
        let (manager, busy) = (lock(&self.fetcher).manager(), self.shutdown.busy());
        let (shutdown, commands) = (self.shutdown.clone(), self.own_commands.clone());
        spawn::task(async move {
            let downloaded = tokio::select! {
                downloaded = downloaded => downloaded.ok(),
                () = shutdown.requested() => None,
            };
            let finish = move || {
                let start = leader.log_start;
                let installed =
                    downloaded?.map(|remote| install(&manager, (&asked, &tier), leader, &remote));
                let error = match installed {
                    Ok(Ok(offset)) => {
                        ottla_runtime::info!(partition = %partition.id, %start, %offset, "the log continues after the remote tier");
                        let end = partition.reader().log_end_offset();
                        return (end >= leader.local_start).then_some(partition);
                    }
                    Ok(Err(InstallError::Follow(FollowError::Outdated))) => return None,
                    Ok(Err(error)) => error.to_string(),
                    Err(error) => error.to_string(),
                };
                manager.note_not_replicated(&partition.id, ReplicationFailure::Tier(&error));
                let suppressed = FAILURES.pass(manager.now())?;
                ottla_runtime::warn!(partition = %partition.id, error, suppressed, "cannot start the log from the remote tier yet");
                None
            };
            let started = spawn::blocking(finish).await;
            lock(&starting).remove(&id);
            if let (Ok(Some(partition)), Some(commands)) = (started, commands.upgrade()) {
                let _fetcher_has_ended = commands.send(Command::Resume(partition));
            }
            drop(busy);
        });
    }
}
