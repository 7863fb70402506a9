//! The replica lists of a partition during a reassignment (`PartitionReassignmentReplicas`).
//!
//! A reassignment is a pair: the *original* replicas, which a cancellation restores, and the *target*. The record has
//! their union, with `adding` for all that are not original and `removing` for all that are not in the target. A second
//! reassignment replaces only the target, so a replica that the first one has added can be in both lists.

use ottla_metadata::image::PartitionRegistration;
use ottla_protocol::ids::BrokerId;

/// The replicas that a partition should have, before any election.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::decisions) struct Target {
    /// Replicas; the first one is the preferred leader.
    pub(in crate::decisions) replicas: Vec<BrokerId>,
    /// In-sync replicas.
    pub(in crate::decisions) isr: Vec<BrokerId>,
    /// Replicas to be removed once the others are in sync.
    pub(in crate::decisions) removing: Vec<BrokerId>,
    /// Replicas added by a reassignment.
    pub(in crate::decisions) adding: Vec<BrokerId>,
}

impl Target {
    /// The current replicas of `partition`.
    pub(in crate::decisions) fn from_partition(partition: &PartitionRegistration) -> Self {
        Self {
            replicas: partition.replicas.clone(),
            isr: partition.isr.clone(),
            removing: partition.removing_replicas.clone(),
            adding: partition.adding_replicas.clone(),
        }
    }

    /// The first step of a reassignment to `wanted`. A replica that an earlier reassignment was adding is dropped at
    /// once, unless the partition may depend on its log.
    pub(in crate::decisions) fn reassigning(
        partition: &PartitionRegistration,
        wanted: Vec<BrokerId>,
    ) -> Self {
        let original = without(&partition.replicas, &partition.adding_replicas);
        let mut removing = without(&partition.replicas, &wanted);
        removing.retain(|broker| {
            original.contains(broker)
                || !partition.has_leader()
                || partition.isr.contains(broker)
                || partition.eligible_leader_replicas.contains(broker)
        });
        removing.sort();
        let mut replicas = wanted;
        replicas.extend(&removing);
        let mut adding = without(&replicas, &original);
        adding.sort();
        Self {
            replicas,
            isr: partition.isr.clone(),
            removing,
            adding,
        }
    }

    /// The replicas before the reassignment (`PartitionReassignmentRevert`).
    pub(in crate::decisions) fn reverted(partition: &PartitionRegistration) -> Self {
        Self {
            replicas: without(&partition.replicas, &partition.adding_replicas),
            isr: without(&partition.isr, &partition.adding_replicas),
            removing: Vec::new(),
            adding: Vec::new(),
        }
    }

    /// The partition with these replicas and this leader. It has no directories, epochs or ELR.
    pub(super) fn with_leader(&self, leader: BrokerId) -> PartitionRegistration {
        PartitionRegistration {
            leader,
            adding_replicas: self.adding.clone(),
            removing_replicas: self.removing.clone(),
            ..PartitionRegistration::new(self.replicas.clone(), Vec::new(), self.isr.clone())
        }
    }

    /// Complete the reassignment once the new replicas are in sync (`maybeCompleteReassignment`). One that lowers the
    /// replication factor waits for all that remain, and for `may_shrink`. Unlike in Apache Kafka, it also waits while
    /// its completion would take the ISR below `min_isr`.
    pub(super) fn complete_reassignment(
        &mut self,
        min_isr: usize,
        may_shrink: impl FnOnce() -> bool,
    ) {
        if self.removing.is_empty() && self.adding.is_empty() {
            return;
        }
        let replicas = without(&self.replicas, &self.removing);
        let isr = without(&self.isr, &self.removing);
        let are_in_sync = |brokers: &[BrokerId]| brokers.iter().all(|broker| isr.contains(broker));
        let is_complete = if self.adding.len() < self.removing.len() {
            are_in_sync(&replicas) && may_shrink()
        } else {
            let original = self.replicas.len().saturating_sub(self.adding.len());
            let stops_writes =
                self.isr.len() >= min_isr.min(original) && isr.len() < min_isr.min(replicas.len());
            are_in_sync(&without(&self.adding, &self.removing)) && !stops_writes
        };
        if is_complete && !isr.is_empty() {
            *self = Self {
                replicas,
                isr,
                removing: Vec::new(),
                adding: Vec::new(),
            };
        }
    }
}

fn without(brokers: &[BrokerId], excluded: &[BrokerId]) -> Vec<BrokerId> {
    let remaining = brokers.iter().filter(|broker| !excluded.contains(broker));
    remaining.copied().collect()
}
