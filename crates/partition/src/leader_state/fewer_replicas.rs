//! When a reassignment may end that leaves a partition with fewer replicas.
//!
//! The replicas that go may be the majority that has a record on disk (`majority.rs`). So Ottla's controllers wait until the
//! leader confirms that the others have it on disk, too. It does that by proposing the ISR unchanged.

use ottla_metadata::image::{ClusterImage, PartitionRegistration};
use ottla_protocol::ids::{BrokerId, Offset};

use super::{IsrProposal, LeaderState};
use crate::in_sync_replicas::IsrChange;

/// What the confirmation waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct FewerReplicas {
    staying: Vec<BrokerId>,
    /// A majority has committed nothing from here on, because that rule does not apply during a reassignment.
    upto: Offset,
}

impl LeaderState {
    pub(super) fn note_reassignment(&mut self, registration: &PartitionRegistration) {
        let removing = &registration.removing_replicas;
        let staying = (registration.replicas.iter()).filter(|id| !removing.contains(id));
        let is_shrinking = registration.adding_replicas.len() < removing.len();
        self.fewer_replicas = is_shrinking.then(|| FewerReplicas {
            staying: staying.copied().collect(),
            upto: self.high_watermark.max(self.epoch_start),
        });
    }

    /// The offset up to which the disks must have the records, if a confirmation is due.
    pub(crate) fn awaited_on_disks(&self) -> Option<Offset> {
        self.fewer_replicas.as_ref().map(|it| it.upto)
    }

    /// The confirmation, once it is true. The leader's own log is on disk below `synced`.
    pub(crate) fn confirm_fewer_replicas(
        &mut self,
        synced: Offset,
        cluster: &ClusterImage,
    ) -> Option<IsrProposal> {
        let awaited = self.fewer_replicas.as_ref()?;
        let has_all = |id: &BrokerId| {
            let end = self.follower(*id).map_or(synced, |follower| follower.end);
            self.isr.committed().contains(id) && end >= awaited.upto
        };
        let is_true = !self.isr.is_changing() && awaited.staying.iter().all(has_all);
        is_true.then(|| self.propose(IsrChange::Shrink(Vec::new()), cluster))
    }
}
