//! The leader's side of replication: records the fetches of followers, and advances the high watermark and the ISR. The
//! decisions are those of [`LeaderState`].
//!
//! A partition with a single replica has no [`LeaderState`], and none of this costs it time.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_metadata::image::{ClusterImage, PartitionRegistration};
use ottla_metadata::lease::Lease;
use ottla_protocol::ResponseError;
use ottla_protocol::ids::{BrokerId, Offset};
use ottla_protocol::replica_fields::FollowerProgress;
use ottla_storage::Log;
use ottla_storage::lock::order::{OrderedGuard, Rank};

use crate::ahead_of_disk::AheadOfDisk;
use crate::flushed_offset::CommitWait;
use crate::in_sync_replicas::{IsrAnswer, ProposalId};
use crate::leader_state::majority::OwnDisk;
use crate::leader_state::{Answered, DecisionInputs, IsrProposal, LeaderOffsets, LeaderState};
use crate::replica::ReplicaFetch;
use crate::replica_context::ALONE;
use crate::role::Assignment;
use crate::write_health::Refusals;
use crate::{NotAppended, Partition, Uncommitted};

pub use crate::replica_context::{ReplicaContext, ReplicaEvent};

/// How far a follower has come since it was last behind the high watermark.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum CatchUp {
    /// It has all committed records, or has not fetched yet.
    #[default]
    Done,
    /// It has missed no tombstone.
    AfterShortAbsence,
    /// It may have.
    AfterLongAbsence,
}

/// The replicas of a partition, apart from its own log.
#[derive(Default)]
pub(super) struct Replication {
    /// Set if this broker leads the partition and it has other replicas. Changes only while the log's lock is held.
    has_followers: AtomicBool,
    /// Present if `has_followers`. Locked after the log, if both are locked.
    leader: Mutex<Option<Box<LeaderState>>>,
    /// Requests that wait until the high watermark has reached an offset.
    waiting: Mutex<Vec<(Offset, CommitWait)>>,
    /// Held while the role changes, and while a follower's log is truncated.
    pub(super) role_change: Mutex<()>,
    /// Number of committed records that this follower does not have yet.
    pub(super) lag: AtomicU64,
    /// Set while this follower has taken over a log start offset that is not checkpointed yet: the earlier one, which it
    /// still reports. Locked after the log.
    pub(super) reported_start: Mutex<Option<Offset>>,
    /// How often this follower has truncated its log. Changes only while the log's lock is held.
    pub(super) truncations: AtomicU64,
    pub(super) refusals: Refusals,
    /// The log start offset that a leader has last told this follower.
    pub(super) leader_start: AtomicI64,
    /// Whether a running reassignment adds this replica.
    pub(super) is_being_added: AtomicBool,
    /// Only for followers of compacted topics.
    pub(super) catch_up: Mutex<CatchUp>,
    pub(super) ahead: AheadOfDisk,
    context: Option<Arc<ReplicaContext>>,
}

impl Replication {
    fn context(&self) -> &ReplicaContext {
        self.context.as_deref().unwrap_or(&ALONE)
    }

    pub(super) fn lock_leader(&self) -> OrderedGuard<'_, Option<Box<LeaderState>>> {
        Rank::Leader.lock(&self.leader)
    }

    /// Whether this broker leads the partition, and `broker` has another replica of it.
    pub(super) fn is_follower(&self, broker: BrokerId) -> bool {
        let leader = self.lock_leader();
        (leader.as_ref()).is_some_and(|leader| leader.follower(broker).is_some())
    }

    /// This broker, the leader, has appended records from offset `base` on. The caller holds the log's lock.
    pub(super) fn appended(&self, base: Offset) {
        let now = self.context().now();
        if let Some(leader) = self.lock_leader().as_mut() {
            leader.appended(base, now);
        }
    }

    /// Check that there are enough in-sync replicas for records with acks=all.
    pub(super) fn check_min_isr(&self, min_isr: usize) -> Result<(), NotAppended> {
        let leader = self.lock_leader();
        let check = |leader: &LeaderState| leader.check_min_isr(min_isr);
        leader.as_deref().map_or(Ok(()), check)
    }

    /// Check that everything below `upto` is committed, with enough in-sync replicas.
    pub(super) fn check_replicated(
        &self,
        upto: Offset,
        min_isr: usize,
    ) -> Result<(), ResponseError> {
        let leader = self.lock_leader();
        let check = |leader: &LeaderState| leader.check_committed(upto, min_isr);
        leader.as_deref().map_or(Ok(()), check)
    }

    fn complete_waits(&self, high_watermark: Offset) {
        let mut waiting = Rank::Leaf.lock(&self.waiting);
        waiting.retain(|(upto, wait)| {
            let is_done = *upto <= high_watermark;
            if is_done {
                wait.finish_step();
            }
            !is_done
        });
    }
}

impl Partition {
    /// Make the partition one of a broker that can have other replicas.
    pub(super) fn with_context(mut self, context: Arc<ReplicaContext>) -> Self {
        self.replication.context = Some(context);
        self
    }

    pub(super) fn context(&self) -> &ReplicaContext {
        self.replication.context()
    }

    /// Whether this broker leads the partition and it has other replicas.
    pub fn has_followers(&self) -> bool {
        self.replication.has_followers.load(Ordering::Acquire)
    }

    /// Whether another broker may lead the partition by now, without the knowledge of this one.
    pub fn may_be_deposed(&self, lease: &Lease, now: Duration) -> bool {
        if !self.has_followers() || lease.is_valid(now) {
            return false;
        }
        let successors = self
            .replication
            .lock_leader()
            .as_ref()
            .map(|it| it.possible_successors());
        successors.is_none_or(|successors| !lease.is_followed_by(&successors, now))
    }

    /// The state of the replicas, if this broker leads the partition and it has others.
    pub fn leader_state(&self) -> Option<LeaderState> {
        self.replication.lock_leader().as_deref().cloned()
    }

    /// Whether this broker leads the partition, and `follower` is in the ISR.
    pub fn is_in_sync(&self, follower: BrokerId) -> bool {
        let leader = self.replication.lock_leader();
        (leader.as_ref()).is_some_and(|leader| leader.isr().committed().contains(&follower))
    }

    /// Whether a new leader does not know yet how much the previous one has committed: consumers may have seen more.
    pub fn is_behind_previous_leader(&self) -> bool {
        self.has_followers()
            && (self.replication.lock_leader().as_ref())
                .is_some_and(|leader| leader.is_behind_previous())
    }

    pub(super) fn min_isr(&self) -> usize {
        usize::try_from(self.rules().min_in_sync_replicas).unwrap_or(usize::MAX)
    }

    pub(super) fn decision_inputs<'a>(&self, cluster: &'a ClusterImage) -> DecisionInputs<'a> {
        let context = self.context();
        DecisionInputs {
            cluster,
            leader_end: self.reader().log_end_offset(),
            now: context.now(),
            max_lag: context.max_lag,
            min_isr: self.min_isr(),
        }
    }

    /// Take over the replicas in the registration, if this broker leads the partition and there are others. The caller holds
    /// the log's lock. True if consumers may see more than before.
    pub(super) fn set_replicas(
        &self,
        log: &mut Log,
        old: Assignment,
        registration: Option<&PartitionRegistration>,
    ) -> bool {
        let has_followers = &self.replication.has_followers;
        let mut leader = self.replication.lock_leader();
        let Some(registration) = registration else {
            has_followers.store(false, Ordering::Release);
            *leader = None;
            return false;
        };
        let now = self.context().now();
        let end = log.log_end_offset();
        let epoch_start = log
            .epochs()
            .latest()
            .map_or(end, |latest| latest.start_offset);
        match leader.as_mut() {
            Some(leader) => {
                let isr = leader.isr();
                let (before, was_changing) = (isr.committed().len(), isr.is_changing());
                let has_left = |id: &BrokerId| {
                    registration.is_directory_lost(*id) && !registration.isr.contains(id)
                };
                // A follower that cannot write leaves before it is found to lag.
                let has_lost_follower = isr.committed().iter().any(has_left);
                leader.apply(registration, epoch_start, now);
                if was_changing || has_lost_follower {
                    let after = leader.isr().committed().len();
                    self.context().count_isr_update(before, after);
                }
            }
            None => {
                let high_watermark = self.offsets().high_watermark;
                let locally_durable_end = if old.is_leader() {
                    // As the only replica, this broker has committed only what was durable on it.
                    high_watermark
                } else if self.rules().flush_on_acks_all {
                    // A producer may wait for any of the others, so `apply` requests a flush.
                    log.durable_offset()
                } else {
                    end
                };
                let offsets = LeaderOffsets {
                    epoch_start,
                    locally_durable_end,
                    high_watermark,
                };
                let state = LeaderState::new(self.context().broker(), registration, offsets, now);
                *leader = Some(Box::new(state));
            }
        }
        if let Some(leader) = leader.as_mut() {
            leader.note_adding_replicas(registration, &self.context().cluster());
        }
        has_followers.store(true, Ordering::Release);
        drop(leader);
        self.advance_high_watermark(log)
    }

    /// All records below `upto` are as durable on this broker as they have to be. The caller holds the log's lock. True if
    /// consumers may see more than before.
    pub(super) fn commit(&self, log: &mut Log, upto: Offset) -> bool {
        if !self.has_followers() {
            return self.raise_high_watermark(log, upto);
        }
        if let Some(leader) = self.replication.lock_leader().as_mut() {
            leader.raise_locally_durable_end(upto);
        }
        self.advance_high_watermark(log)
    }

    /// Raise the high watermark to what all in-sync replicas have.
    fn advance_high_watermark(&self, log: &mut Log) -> bool {
        let cluster = self.context().cluster();
        let inputs = self.decision_inputs(&cluster);
        let committed = self.replication.lock_leader().as_mut().map(|leader| {
            if self.may_be_ahead() {
                self.commit_by_majority(leader, &inputs, log);
            }
            leader.advance(&inputs)
        });
        let Some(committed) = committed.filter(|to| *to > self.offsets().high_watermark) else {
            return false;
        };
        let is_raised = self.raise_high_watermark(log, committed);
        self.replication.complete_waits(committed);
        is_raised
    }

    /// Commit what a majority of the disks has. Its producers do not wait for this broker's disk any more.
    fn commit_by_majority(&self, leader: &mut LeaderState, inputs: &DecisionInputs<'_>, log: &Log) {
        let synced = log.durable_offset();
        let own = OwnDisk {
            synced,
            may_be_late: synced < inputs.leader_end
                && self
                    .replication
                    .ahead
                    .can_ack_before_fsync(log, self.context()),
        };
        let Some(end) = leader.majority_end(inputs, own) else {
            return;
        };
        leader.commit_by_majority(end);
        if own.may_be_late && end > synced {
            let is_flushing = self.flushed_offset.excuse(end);
            self.replication
                .ahead
                .ack_before_fsync(log, self.context(), is_flushing);
        }
    }

    /// Whether [`Self::commit_by_majority`] may commit more. This does not wait for the log's lock.
    fn has_new_majority(&self, leader: &LeaderState, inputs: &DecisionInputs<'_>) -> bool {
        let own = OwnDisk {
            synced: self.flushed_offset.get(),
            may_be_late: true,
        };
        self.may_be_ahead()
            && leader.majority_end(inputs, own) > Some(self.offsets().high_watermark)
    }

    /// Let `wait` end only when the high watermark has reached the end of `records`, or this broker is no longer the leader.
    pub(super) fn wait_for_replicas(&self, records: Uncommitted, wait: &CommitWait) {
        let mut waiting = Rank::Leaf.lock(&self.replication.waiting);
        // Checked with the lock held, so that what completes the waits comes before this or finds it.
        let is_pending = self.offsets().high_watermark < records.upto
            && self.has_followers()
            && self.is_leader_since(records.leader_epoch);
        if is_pending {
            // Remove requests that have timed out, before the list would have to grow.
            if waiting.len() == waiting.capacity() {
                waiting.retain(|(_, wait)| wait.is_needed());
            }
            wait.add_step();
            waiting.push((records.upto, wait.clone()));
        }
    }

    /// End all waits for replicas, because there are none any more. If this broker still leads the partition, the requests
    /// wait until their records are on disk.
    pub(super) fn release_waits(self: &Arc<Self>, assignment: Assignment) {
        let waiting = std::mem::take(&mut *Rank::Leaf.lock(&self.replication.waiting));
        for (upto, wait) in waiting {
            if assignment.is_leader() {
                let records = Uncommitted {
                    upto,
                    leader_epoch: assignment.leader_epoch,
                    must_flush: true,
                    must_replicate: true,
                };
                self.commit_upto(records, &wait);
            }
            wait.finish_step();
        }
    }

    /// Record a follower's fetch, after its records were read.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER if the request is outdated.
    pub fn follower_fetched(
        self: &Arc<Self>,
        follower: BrokerId,
        fetch: &ReplicaFetch,
        progress: FollowerProgress,
    ) -> Result<(), ResponseError> {
        let cluster = self.context().cluster();
        let synced = (progress.synced).map_or(fetch.offset, |it| it.min(fetch.offset));
        let is_late = progress.synced.is_some();
        // Whether a follower keeps up depends on what it has received, unless its disk is late.
        let received = progress.read_from.unwrap_or(fetch.offset);
        let kept_up = ReplicaFetch {
            offset: if is_late { synced } else { received },
            ..*fetch
        };
        let (proposal, can_advance) = {
            let mut leader = self.replication.lock_leader();
            let leader = leader.as_mut();
            let leader = leader.ok_or(ResponseError::NotLeaderOrFollower)?;
            leader.fetched(follower, &kept_up, &cluster)?;
            if progress != FollowerProgress::default() {
                leader.note_progress(follower, fetch.offset, progress);
            }
            self.spare_slow_followers(leader);
            let proposal = (leader.expand(follower, &cluster))
                .or_else(|| leader.confirm_fewer_replicas(self.flushed_offset.get(), &cluster));
            let inputs = self.decision_inputs(&cluster);
            let can_advance = leader.can_advance(&inputs) || self.has_new_majority(leader, &inputs);
            (proposal, can_advance)
        };
        if is_late && self.may_be_ahead() {
            // The majority needs this broker's disk now, also for records with acks=1.
            self.flush_soon(fetch.offset);
        }
        if can_advance {
            self.commit_replicated();
        }
        self.submit(proposal);
        Ok(())
    }

    /// Commit what all in-sync replicas have, if this broker leads the partition and they are enough.
    pub(super) fn commit_replicated(&self) {
        let is_raised = {
            let mut log = self.lock_log();
            self.has_followers() && self.advance_high_watermark(&mut log)
        };
        if is_raised {
            self.waiters.wake_all();
        }
    }

    /// Remove replicas from the ISR that are not caught up.
    pub(crate) fn shrink_isr(self: &Arc<Self>) {
        if !self.has_followers() {
            return;
        }
        let cluster = self.context().cluster();
        let inputs = self.decision_inputs(&cluster);
        let proposal = (self.replication.lock_leader().as_mut()).and_then(|leader| {
            self.spare_slow_followers(leader);
            leader.shrink(&inputs)
        });
        if let Some(proposal) = &proposal {
            ottla_runtime::info!(partition = %self.id, isr = ?proposal.isr, "removing replicas from the ISR that are not caught up, or have a slow disk");
        }
        self.submit(proposal);
    }

    /// Let a reassignment end that leaves fewer replicas, once their disks have all committed records. True while there is one.
    pub(super) fn confirm_fewer_replicas(self: &Arc<Self>) -> bool {
        let mut leader = self.replication.lock_leader();
        let Some((upto, state)) =
            (leader.as_mut()).and_then(|state| Some((state.awaited_on_disks()?, state)))
        else {
            return false;
        };
        let cluster = self.context().cluster();
        let proposal = state.confirm_fewer_replicas(self.flushed_offset.get(), &cluster);
        drop(leader);
        self.flush_soon(upto.min(self.reader().log_end_offset()));
        self.submit(proposal);
        true
    }

    fn spare_slow_followers(&self, leader: &mut LeaderState) {
        leader.spare(&self.context().slow_brokers.ids(), self.min_isr());
    }

    pub(super) fn submit(self: &Arc<Self>, proposal: Option<IsrProposal>) {
        if let Some(proposal) = proposal {
            let event = ReplicaEvent::AlterPartition(Arc::clone(self), proposal);
            self.context().send(event);
        }
    }

    /// Apply the controller's answer to a proposed ISR.
    pub fn isr_answered(&self, proposal: ProposalId, answer: IsrAnswer) -> Answered {
        if matches!(answer, IsrAnswer::Refused(_)) {
            self.context().count_failed_isr_update();
        }
        let mut leader = self.replication.lock_leader();
        (leader.as_mut()).map_or(Answered::Settled, |it| it.answered(proposal, answer))
    }

    /// The lowest log start offset of all live replicas.
    pub fn low_watermark(&self) -> Offset {
        let own_start = self.reader().log_start_offset();
        let cluster = self.context().cluster();
        let leader = self.replication.lock_leader();
        (leader.as_ref()).map_or(own_start, |leader| {
            leader.low_watermark(own_start, &cluster)
        })
    }
}
