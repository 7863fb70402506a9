//! How a leader below `min.insync.replicas` commits records that are about to be deleted.
//!
//! It commits nothing otherwise, because the replicas in the ELR must have all committed records. If their disks are too full
//! for the rest of the log, only a deletion lets them catch up, and only committed records are deleted. So the leader first
//! has the controller empty the ELR. That risks no record, but the partition now waits for this broker if it fails.

use ottla_metadata::features::controllers_clear_elr;
use ottla_metadata::image::ClusterImage;
use ottla_protocol::ids::Offset;

use super::{DecisionInputs, IsrProposal, LeaderState};
use crate::in_sync_replicas::IsrChange;

impl LeaderState {
    /// Whether commits have stalled, and [`Self::commit_for_deletion`] can go on once the ELR is empty.
    pub(crate) fn can_delete_uncommitted(&self, inputs: &DecisionInputs<'_>) -> bool {
        !self.has_min_isr(inputs.min_isr)
            && (!self.has_elr || controllers_clear_elr(inputs.cluster))
    }

    /// Whether a follower has reported that it cannot write.
    pub(crate) fn has_unwritable_follower(&self) -> bool {
        !self.unwritable.is_empty()
    }

    /// Whether replicas outside the ISR can be elected.
    pub(crate) fn has_elr(&self) -> bool {
        self.has_elr
    }

    /// Propose to empty the ELR, unless another change is pending.
    pub(crate) fn clear_elr(&mut self, cluster: &ClusterImage) -> Option<IsrProposal> {
        (self.has_elr && !self.isr.is_changing()).then(|| IsrProposal {
            clears_elr: true,
            ..self.propose(IsrChange::Shrink(Vec::new()), cluster)
        })
    }

    /// Raise the high watermark towards `upto` as if the ISR were large enough, provided that the ELR is empty.
    pub(crate) fn commit_for_deletion(&mut self, upto: Offset, inputs: &DecisionInputs<'_>) {
        if !self.has_elr {
            self.advance(&DecisionInputs {
                min_isr: 1,
                leader_end: inputs.leader_end.min(upto),
                ..*inputs
            });
        }
    }
}
