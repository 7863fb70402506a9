//! The ISR of a partition, and a change of it that the controller has not confirmed yet (`PartitionState.java`).
//!
//! The leader proposes a change with AlterPartition. A replica that joins already counts while the change is pending, a
//! replica that leaves still does: the [maximal](InSyncReplicas::maximal) ISR is the safe one in both cases, whatever the
//! controller decides.
//!
//! Unlike in Apache Kafka, an accepted change stays pending until it arrives in the metadata. The controller has derived the
//! ELR from its own `min.insync.replicas`, and only the metadata bring the leader that setting before the new ISR.

use ottla_protocol::ResponseError;
use ottla_protocol::ids::BrokerId;

/// The committed ISR of a partition, and the pending change if there is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InSyncReplicas {
    committed: Vec<BrokerId>,
    pending: Option<Pending>,
    latest: ProposalId,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Pending {
    change: IsrChange,
    proposal: ProposalId,
}

/// A change of the ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrChange {
    /// A replica joins.
    Expand(BrokerId),
    /// Replicas leave.
    Shrink(Vec<BrokerId>),
}

/// Identifies a proposed change, so that a late answer is not matched to a newer proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProposalId {
    /// The partition epoch at which this broker began to lead. Numbers begin again each time.
    since: i32,
    number: u64,
}

/// The controller's answer to a proposed change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IsrAnswer {
    /// The change was made, or there was nothing to change.
    Accepted {
        /// The partition epoch afterwards.
        partition_epoch: i32,
    },
    /// The change was refused.
    Refused(ResponseError),
}

/// What follows from a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The change was not made: the committed ISR is still valid.
    Revert,
    /// The leader's view of the partition is out of date. The change stays pending until there is new metadata.
    AwaitMetadata,
    /// It is unknown whether the change was made: ask again.
    Retry,
}

impl Refusal {
    /// As in `Partition.handleAlterPartitionError`.
    pub fn from_error(error: ResponseError) -> Self {
        match error {
            ResponseError::OperationNotAttempted | ResponseError::IneligibleReplica => Self::Revert,
            ResponseError::FencedLeaderEpoch
            | ResponseError::InvalidRequest
            | ResponseError::InvalidUpdateVersion
            | ResponseError::NewLeaderElected
            | ResponseError::UnknownTopicId
            | ResponseError::UnknownTopicOrPartition => Self::AwaitMetadata,
            _ => Self::Retry,
        }
    }
}

impl InSyncReplicas {
    /// The ISR with which a broker begins to lead at `partition_epoch`.
    pub(super) fn new(isr: Vec<BrokerId>, partition_epoch: i32) -> Self {
        Self {
            committed: isr,
            pending: None,
            latest: ProposalId {
                since: partition_epoch,
                number: 0,
            },
        }
    }

    /// The ISR that the controller has confirmed.
    pub fn committed(&self) -> &[BrokerId] {
        &self.committed
    }

    /// Whether a replica is in the committed ISR, or is about to join.
    pub(crate) fn is_in_maximal(&self, broker: BrokerId) -> bool {
        self.committed.contains(&broker) || self.joining() == Some(broker)
    }

    /// Size of the maximal ISR.
    pub(crate) fn maximal(&self) -> usize {
        self.committed.len() + usize::from(self.joining().is_some())
    }

    /// Whether a proposed change is pending.
    pub fn is_changing(&self) -> bool {
        self.pending.is_some()
    }

    fn joining(&self) -> Option<BrokerId> {
        match self.pending.as_ref()?.change {
            IsrChange::Expand(broker) => Some(broker),
            IsrChange::Shrink(_) => None,
        }
    }

    /// Propose a change. Returns the new ISR.
    pub(super) fn propose(&mut self, change: IsrChange) -> (ProposalId, Vec<BrokerId>) {
        let mut isr = self.committed.clone();
        match &change {
            IsrChange::Expand(broker) => isr.push(*broker),
            IsrChange::Shrink(brokers) => isr.retain(|broker| !brokers.contains(broker)),
        }
        // Tools print it in this order, which for small ids is that of a leader of Apache Kafka.
        isr.sort();
        self.latest.number += 1;
        let proposal = self.latest;
        self.pending = Some(Pending { change, proposal });
        (proposal, isr)
    }

    /// Whether the proposal is the pending one.
    pub(super) fn awaits(&self, id: ProposalId) -> bool {
        (self.pending.as_ref()).is_some_and(|pending| pending.proposal == id)
    }

    /// The ISR is now this one, whatever was pending.
    pub(super) fn commit(&mut self, isr: Vec<BrokerId>) {
        self.committed = isr;
        self.pending = None;
    }

    /// The pending change was not made.
    pub(super) fn revert(&mut self) {
        self.pending = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pending_change_counts_in_the_safe_direction() {
        let [one, two, three] = [1, 2, 3].map(BrokerId);
        let mut isr = InSyncReplicas::new(vec![one, two], 0);
        let (first, proposed) = isr.propose(IsrChange::Expand(three));
        assert_eq!(proposed, [one, two, three]);
        assert!(isr.is_in_maximal(three) && isr.maximal() == 3);
        assert_eq!(isr.committed(), [one, two]);
        isr.revert();
        assert!(!isr.is_in_maximal(three) && isr.maximal() == 2 && !isr.awaits(first));

        let (second, proposed) = isr.propose(IsrChange::Shrink(vec![two]));
        assert_eq!(proposed, [one]);
        assert!(isr.is_in_maximal(two) && isr.maximal() == 2);
        assert!(isr.awaits(second) && !isr.awaits(first));
        isr.commit(proposed);
        assert!(!isr.is_in_maximal(two) && !isr.is_changing());
    }

    #[test]
    fn refusals() {
        use ResponseError as E;
        let of = Refusal::from_error;
        assert_eq!(of(E::IneligibleReplica), Refusal::Revert);
        assert_eq!(of(E::InvalidUpdateVersion), Refusal::AwaitMetadata);
        assert_eq!(of(E::NotController), Refusal::Retry);
    }
}
