//! What the leader of a partition decides about its replicas: who is in sync, and up to where records are committed
//! (`Partition.scala`). Pure: everything else that a decision depends on is in [`DecisionInputs`].
//!
//! This file keeps the state current. Each rule has a file of its own: `high_watermark`, `majority`, `expand_isr`,
//! `shrink_isr`, `slow_followers`, `min_insync_replicas`, `fewer_replicas` and `stalled_commits`.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_metadata::image::{BrokerRegistration, ClusterImage, PartitionRegistration};
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset};
use ottla_protocol::replica_fields::FollowerProgress;

use self::fewer_replicas::FewerReplicas;
use crate::in_sync_replicas::{InSyncReplicas, IsrAnswer, IsrChange, ProposalId, Refusal};
use crate::replica::{Replica, ReplicaFetch};

mod expand_isr;
mod fewer_replicas;
mod high_watermark;
pub(super) mod majority;
mod min_insync_replicas;
mod shrink_isr;
pub(super) mod slow_followers;
mod stalled_commits;

/// The leader's view of a replicated partition: its ISR and the progress of each follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderState {
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
    partition_epoch: i32,
    /// Log end offset at the start of the leader epoch.
    epoch_start: Offset,
    followers: BTreeMap<BrokerId, Replica>,
    /// Replicas that a reassignment adds, and that do not raise the minimum ISR until it completes.
    uncounted: Vec<BrokerId>,
    /// Followers that have reported that they cannot write.
    unwritable: Vec<BrokerId>,
    /// Followers that are kept out of the ISR, because they are slow.
    spared: Vec<BrokerId>,
    isr: InSyncReplicas,
    /// The metadata have eligible leader replicas.
    has_elr: bool,
    /// The records below this offset are in the leader's log, and on its disk if they have to be.
    locally_durable_end: Offset,
    /// It is decided here, together with the ISR: a replica must not join while the high watermark passes its end.
    high_watermark: Offset,
    /// Set while a reassignment that leaves fewer replicas waits for this leader.
    fewer_replicas: Option<FewerReplicas>,
}

/// What decisions depend on, besides the state of the leader.
#[derive(Clone, Copy, Debug)]
pub struct DecisionInputs<'a> {
    /// The brokers of the cluster.
    pub cluster: &'a ClusterImage,
    /// The leader's log end offset.
    pub leader_end: Offset,
    /// The current time.
    pub now: Duration,
    /// `replica.lag.time.max.ms`
    pub max_lag: Duration,
    /// `min.insync.replicas`
    pub min_isr: usize,
}

/// Where a leader's log stands when it begins to lead, or gets its first follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LeaderOffsets {
    /// Start of the leader epoch.
    pub(super) epoch_start: Offset,
    /// End of the records that are as durable on the leader as they have to be.
    pub(super) locally_durable_end: Offset,
    /// The high watermark so far.
    pub(super) high_watermark: Offset,
}

/// A change of the ISR that the leader asks the controller for (AlterPartition).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrProposal {
    /// Identifies it in `LeaderState::answered`.
    pub id: ProposalId,
    /// The current leader epoch.
    pub leader_epoch: LeaderEpoch,
    /// The current partition epoch.
    pub partition_epoch: i32,
    /// The new ISR, with the epoch of each broker, or -1 if it is unknown.
    pub isr: Vec<(BrokerId, i64)>,
    /// The ELR is to become empty.
    pub clears_elr: bool,
}

/// What follows from an answer of the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answered {
    /// The proposal is over, or waits for the metadata.
    Settled,
    /// Ask again.
    Retry,
}

impl LeaderState {
    /// `leader` begins to lead a partition, or gets its first follower.
    pub(super) fn new(
        leader: BrokerId,
        registration: &PartitionRegistration,
        offsets: LeaderOffsets,
        now: Duration,
    ) -> Self {
        let mut state = Self {
            leader,
            leader_epoch: registration.leader_epoch,
            partition_epoch: registration.partition_epoch,
            epoch_start: offsets.epoch_start,
            followers: BTreeMap::new(),
            uncounted: Vec::new(),
            unwritable: Vec::new(),
            spared: Vec::new(),
            isr: InSyncReplicas::new(registration.isr.clone(), registration.partition_epoch),
            has_elr: false,
            locally_durable_end: offsets.locally_durable_end,
            high_watermark: offsets.high_watermark,
            fewer_replicas: None,
        };
        state.set_followers(registration, now);
        state.assert_leader_in_isr();
        state
    }

    /// Apply new metadata to a partition that is still led by this broker. `epoch_start` is only used for a new leader
    /// epoch.
    pub(super) fn apply(
        &mut self,
        registration: &PartitionRegistration,
        epoch_start: Offset,
        now: Duration,
    ) {
        // Metadata that the leader has seen before must not end a change that is pending.
        if registration.partition_epoch <= self.partition_epoch {
            return;
        }
        let epochs = registration.leader_epoch.0 - self.leader_epoch.0;
        debug_assert!(
            epochs >= 0,
            "invariant: the leader epoch only rises: {self:?}, then {registration:?}"
        );
        if epochs > 1 {
            // Another broker may have led the partition in between, and the followers may have truncated their logs.
            let offsets = LeaderOffsets {
                epoch_start,
                locally_durable_end: self.locally_durable_end,
                high_watermark: self.high_watermark,
            };
            *self = Self::new(self.leader, registration, offsets, now);
            return;
        }
        self.isr.commit(registration.isr.clone());
        if epochs == 1 {
            for (broker, follower) in &mut self.followers {
                follower.enter_epoch(registration.isr.contains(broker), epoch_start, now);
            }
            self.leader_epoch = registration.leader_epoch;
            self.epoch_start = epoch_start;
        }
        self.partition_epoch = registration.partition_epoch;
        self.set_followers(registration, now);
        self.assert_leader_in_isr();
    }

    /// The leader counts itself for `min.insync.replicas` by being in the ISR.
    fn assert_leader_in_isr(&self) {
        debug_assert!(
            self.isr.committed().contains(&self.leader),
            "invariant: a leader is in its ISR: {self:?}"
        );
    }

    fn set_followers(&mut self, registration: &PartitionRegistration, now: Duration) {
        let (leader, isr) = (self.leader, &registration.isr);
        self.followers
            .retain(|broker, _| registration.is_replica(*broker));
        let followers = registration.replicas.iter();
        for broker in followers.copied().filter(|broker| *broker != leader) {
            let new = || Replica::new(isr.contains(&broker), now);
            self.followers.entry(broker).or_insert_with(new);
        }
        let followers = self.followers.keys().copied();
        self.unwritable =
            (followers.filter(|broker| registration.is_directory_lost(*broker))).collect();
        self.has_elr = !registration.eligible_leader_replicas.is_empty();
        self.note_reassignment(registration);
    }

    /// The ISR.
    pub fn isr(&self) -> &InSyncReplicas {
        &self.isr
    }

    /// Whether records from before the leader epoch may be committed although the high watermark is below them.
    pub(crate) fn is_behind_previous(&self) -> bool {
        self.high_watermark < self.epoch_start
    }

    /// The followers that the controller could elect instead of this leader: those in the ISR, or all if it has none.
    pub(super) fn possible_successors(&self) -> Vec<BrokerId> {
        let all = self.followers.keys().copied();
        let in_sync: Vec<_> = all
            .clone()
            .filter(|id| self.isr.is_in_maximal(*id))
            .collect();
        match in_sync.is_empty() {
            true => all.collect(),
            false => in_sync,
        }
    }

    /// The state of a follower.
    pub fn follower(&self, broker: BrokerId) -> Option<&Replica> {
        self.followers.get(&broker)
    }

    /// The leader appends to its log, which ended at `end` until `now`. Followers in the ISR that had everything were caught
    /// up until now, although they may not have asked for this partition: a fetch session leaves out what has not changed.
    pub(super) fn appended(&mut self, end: Offset, now: Duration) {
        let isr = &self.isr;
        let followers = self.followers.iter_mut();
        let waiting =
            followers.filter(|(broker, known)| known.end >= end && isr.is_in_maximal(**broker));
        waiting.for_each(|(_, follower)| follower.was_caught_up(now));
    }

    /// Record a follower's fetch (`Partition.updateFollowerFetchState`).
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER if the request is from another leader epoch, or from an earlier process of the follower.
    pub(super) fn fetched(
        &mut self,
        follower: BrokerId,
        fetch: &ReplicaFetch,
        cluster: &ClusterImage,
    ) -> Result<(), ResponseError> {
        let error = ResponseError::NotLeaderOrFollower;
        let known = alive(cluster, follower).map(BrokerRegistration::epoch);
        let is_old =
            fetch.broker_epoch != -1 && known.is_some_and(|known| known > fetch.broker_epoch);
        if is_old || fetch.leader_epoch != self.leader_epoch {
            return Err(error);
        }
        let replica = self.followers.get_mut(&follower).ok_or(error)?;
        replica.fetched(fetch);
        Ok(())
    }

    /// Correct the offsets of the follower whose fetch was just recorded. It has appended the records below `appended`.
    pub(super) fn note_progress(
        &mut self,
        follower: BrokerId,
        appended: Offset,
        progress: FollowerProgress,
    ) {
        if let Some(replica) = self.followers.get_mut(&follower) {
            replica.end = progress.synced.map_or(appended, |it| it.min(appended));
            replica.appended = appended;
        }
    }

    fn propose(&mut self, change: IsrChange, cluster: &ClusterImage) -> IsrProposal {
        debug_assert!(
            !self.isr.is_changing(),
            "invariant: one change of the ISR is pending at a time: {self:?}"
        );
        let (id, isr) = self.isr.propose(change);
        debug_assert!(
            isr.contains(&self.leader),
            "invariant: a leader does not leave its ISR: {self:?}"
        );
        let epoch = |broker: BrokerId| {
            let epoch = match broker == self.leader {
                true => cluster.broker(broker).map(BrokerRegistration::epoch),
                false => self.follower(broker).and_then(|known| known.broker_epoch),
            };
            (broker, epoch.unwrap_or(-1))
        };
        IsrProposal {
            id,
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr: isr.into_iter().map(epoch).collect(),
            clears_elr: false,
        }
    }

    /// Apply the controller's answer to a proposal.
    pub(super) fn answered(&mut self, id: ProposalId, answer: IsrAnswer) -> Answered {
        if !self.isr.awaits(id) {
            return Answered::Settled;
        }
        match answer {
            IsrAnswer::Accepted { partition_epoch } => {
                if partition_epoch == self.partition_epoch {
                    // Nothing has changed, so this controller does not wait for a confirmation.
                    self.fewer_replicas = None;
                    self.isr.revert();
                }
                Answered::Settled
            }
            IsrAnswer::Refused(error) => match Refusal::from_error(error) {
                Refusal::Revert => {
                    self.isr.revert();
                    Answered::Settled
                }
                Refusal::AwaitMetadata => Answered::Settled,
                Refusal::Retry => Answered::Retry,
            },
        }
    }

    /// The lowest log start offset of all live replicas. DeleteRecords is done once it has reached the requested offset.
    pub(super) fn low_watermark(&self, own_start: Offset, cluster: &ClusterImage) -> Offset {
        let live = self.followers.iter();
        let live = live.filter(|(broker, _)| alive(cluster, **broker).is_some());
        live.fold(own_start, |lowest, (_, follower)| {
            lowest.min(follower.log_start)
        })
    }
}

/// The registration of a broker that is not fenced (`KRaftMetadataCache.getAliveBrokerEpoch`).
fn alive(cluster: &ClusterImage, broker: BrokerId) -> Option<&BrokerRegistration> {
    let broker = cluster.broker(broker);
    broker.filter(|broker| !broker.record().fenced)
}

#[cfg(test)]
mod tests;
