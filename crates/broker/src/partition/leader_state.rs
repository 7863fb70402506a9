//! What the leader of a partition decides about its replicas: who is in sync, and up to where records are committed
//! (`Partition.scala`). Pure: everything else that a decision depends on is in a [`Situation`].
//!
//! A record is committed once every in-sync replica has it. The high watermark is therefore the lowest log end offset of
//! the maximal ISR, and of the replicas that are about to join it. It does not advance while the ISR is smaller than
//! `min.insync.replicas`: a replica that was in the ISR at that size stays eligible as leader (KIP-966).

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset};

use crate::metadata::image::{BrokerRegistration, ClusterImage, PartitionRegistration};
use crate::partition::in_sync_replicas::{
    InSyncReplicas, IsrAnswer, IsrChange, ProposalId, Refusal,
};
use crate::partition::replica::{Replica, ReplicaFetch};
use crate::partition::write_health::is_lost;

/// The leader's view of a replicated partition: its ISR and the progress of each follower.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderState {
    leader: BrokerId,
    leader_epoch: LeaderEpoch,
    partition_epoch: i32,
    /// Log end offset at the start of the leader epoch.
    epoch_start: Offset,
    followers: BTreeMap<BrokerId, Replica>,
    /// Followers that have reported that they cannot write.
    unwritable: Vec<BrokerId>,
    isr: InSyncReplicas,
    /// Below this offset, the leader has done its part for the records: they are on its disk, if they have to be.
    own_end: Offset,
    /// It is decided here, together with the ISR: a replica must not join while the high watermark passes its end.
    high_watermark: Offset,
}

/// What decisions depend on, besides the state of the leader.
#[derive(Clone, Copy, Debug)]
pub struct Situation<'a> {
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
    /// End of what the leader has done its part for.
    pub(super) own_end: Offset,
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
}

/// What follows from an answer of the controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answered {
    /// The ISR has changed.
    Changed,
    /// The proposal is no longer pending, or was refused.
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
            unwritable: Vec::new(),
            isr: InSyncReplicas::new(registration.isr.clone(), registration.partition_epoch),
            own_end: offsets.own_end,
            high_watermark: offsets.high_watermark,
        };
        state.set_followers(registration, now);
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
        // An answer of the controller may have arrived before the metadata. It must not end a newer change that is pending.
        if registration.partition_epoch <= self.partition_epoch {
            return;
        }
        let epochs = registration.leader_epoch.0 - self.leader_epoch.0;
        if epochs > 1 {
            // Another broker may have led the partition in between, and the followers may have truncated their logs.
            let offsets = LeaderOffsets {
                epoch_start,
                own_end: self.own_end,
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
        self.unwritable = (followers.filter(|broker| is_lost(registration, *broker))).collect();
    }

    /// The ISR.
    pub fn isr(&self) -> &InSyncReplicas {
        &self.isr
    }

    /// Whether records from before the leader epoch may be committed although the high watermark is below them.
    pub fn is_behind_previous(&self) -> bool {
        self.high_watermark < self.epoch_start
    }

    /// The state of a follower.
    pub fn follower(&self, broker: BrokerId) -> Option<&Replica> {
        self.followers.get(&broker)
    }

    /// `min.insync.replicas`, but not more than there are replicas (`Partition.effectiveMinIsr`).
    fn effective_min_isr(&self, min_isr: usize) -> usize {
        min_isr.min(self.followers.len() + 1)
    }

    /// Whether the committed ISR has `min.insync.replicas` members, so that records with acks=all can be appended.
    pub fn has_min_isr(&self, min_isr: usize) -> bool {
        self.isr.committed().len() >= self.effective_min_isr(min_isr)
    }

    /// Check that everything below `upto` is committed and can be acknowledged.
    ///
    /// # Errors
    /// REQUEST_TIMED_OUT if a replica is missing records, NOT_ENOUGH_REPLICAS_AFTER_APPEND if the ISR is too small.
    pub fn check_committed(&self, upto: Offset, min_isr: usize) -> Result<(), ResponseError> {
        if self.high_watermark < upto {
            return Err(ResponseError::RequestTimedOut);
        }
        match self.isr.maximal() >= self.effective_min_isr(min_isr) {
            true => Ok(()),
            false => Err(ResponseError::NotEnoughReplicasAfterAppend),
        }
    }

    /// The leader appends to its log, which ended at `end` until `now`. Followers in the ISR that had everything were caught
    /// up for as long, although they may not have asked for this partition: a fetch session leaves out what has not changed.
    pub(super) fn appended(&mut self, end: Offset, now: Duration) {
        let isr = &self.isr;
        let followers = self.followers.iter_mut();
        let waiting =
            followers.filter(|(broker, known)| known.end >= end && isr.is_in_maximal(**broker));
        waiting.for_each(|(_, follower)| follower.was_caught_up(now));
    }

    /// The leader has done its part for all records below `end`.
    pub(super) fn raise_own_end(&mut self, end: Offset) {
        self.own_end = self.own_end.max(end);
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

    /// Whether [`Self::advance`] would raise the high watermark.
    pub(super) fn can_advance(&self, at: &Situation<'_>) -> bool {
        self.committed_end(at) > self.high_watermark
    }

    /// Raise the high watermark to the offset below which all records are committed, and return it.
    pub(super) fn advance(&mut self, at: &Situation<'_>) -> Offset {
        self.high_watermark = self.high_watermark.max(self.committed_end(at));
        self.high_watermark
    }

    fn committed_end(&self, at: &Situation<'_>) -> Offset {
        if !self.has_min_isr(at.min_isr) {
            return self.high_watermark;
        }
        let counts = |broker: BrokerId, follower: &Replica| {
            self.isr.is_in_maximal(broker)
                || follower.is_caught_up(at.leader_end, at.now, at.max_lag)
                    && is_eligible(follower, at.cluster, broker)
                    && !self.unwritable.contains(&broker)
        };
        let mut end = self.own_end.min(at.leader_end);
        for (broker, follower) in &self.followers {
            if follower.end < end && counts(*broker, follower) {
                end = follower.end;
            }
        }
        end
    }

    /// Propose that a follower joins the ISR, if it has all committed records and everything from before the leader epoch.
    /// Records between the high watermark and the start of the epoch may be committed, too: only the previous leader knew.
    /// A follower that cannot write needs all records, because it would hold up the commit of the next one.
    pub(super) fn expand(
        &mut self,
        follower: BrokerId,
        cluster: &ClusterImage,
    ) -> Option<IsrProposal> {
        let replica = self.followers.get(&follower)?;
        let is_in_sync = replica.end >= self.high_watermark
            && replica.end >= self.epoch_start
            && (replica.end >= self.own_end || !self.unwritable.contains(&follower));
        let may_join = !self.isr.is_changing()
            && !self.isr.committed().contains(&follower)
            && is_in_sync
            && is_eligible(replica, cluster, follower);
        may_join.then(|| self.propose(IsrChange::Expand(follower), cluster))
    }

    /// Propose that the followers that are not caught up leave the ISR.
    pub(super) fn shrink(&mut self, at: &Situation<'_>) -> Option<IsrProposal> {
        if self.isr.is_changing() {
            return None;
        }
        let is_behind = |broker: &BrokerId| {
            let follower = self.followers.get(broker);
            *broker != self.leader
                && !follower.is_some_and(|follower| {
                    follower.is_caught_up(at.leader_end, at.now, at.max_lag)
                })
        };
        let members = self.isr.committed().iter().copied();
        let behind: Vec<BrokerId> = members.filter(is_behind).collect();
        (!behind.is_empty()).then(|| self.propose(IsrChange::Shrink(behind), at.cluster))
    }

    fn propose(&mut self, change: IsrChange, cluster: &ClusterImage) -> IsrProposal {
        let (id, isr) = self.isr.propose(change);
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
        }
    }

    /// Apply the controller's answer to a proposal.
    pub(super) fn answered(&mut self, id: ProposalId, answer: IsrAnswer) -> Answered {
        if !self.isr.awaits(id) {
            return Answered::Settled;
        }
        match answer {
            IsrAnswer::Accepted {
                isr,
                leader_epoch,
                partition_epoch,
            } => {
                if leader_epoch != self.leader_epoch || partition_epoch < self.partition_epoch {
                    return Answered::Settled;
                }
                self.isr.commit(isr);
                self.partition_epoch = partition_epoch;
                Answered::Changed
            }
            IsrAnswer::Refused(error) => match Refusal::of(error) {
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

/// Whether a follower may be in the ISR: it is neither fenced nor shutting down, and has fetched since it was registered
/// (`Partition.isReplicaIsrEligible`).
fn is_eligible(follower: &Replica, cluster: &ClusterImage, broker: BrokerId) -> bool {
    let known = cluster.broker(broker).filter(|known| known.is_active());
    known
        .zip(follower.broker_epoch)
        .is_some_and(|(known, epoch)| epoch == -1 || epoch == known.epoch())
}

#[cfg(test)]
mod tests;
