//! The second way to commit a record, which Apache Kafka does not have: all replicas are in sync and have appended it, and a
//! majority of them has it on disk. It survives a power cut of all machines, together with the loss of any one disk.
//!
//! A replica may then lack committed records after a crash, so elections compare its log with others
//! (`controller/decisions/log_comparison.rs`).

use ottla_protocol::ids::Offset;

use super::{DecisionInputs, LeaderState};

/// The leader's own disk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OwnDisk {
    /// The records below this offset are on it.
    pub(crate) synced: Offset,
    /// Whether records may be committed before they are.
    pub(crate) may_be_late: bool,
}

/// The number of disks that must have a record.
pub(crate) fn needed_disks(replicas: usize, min_isr: usize) -> usize {
    (replicas / 2 + 1).max(min_isr).min(replicas)
}

impl LeaderState {
    /// The offset below which all records are committed by this rule, if it applies.
    pub(crate) fn majority_end(&self, inputs: &DecisionInputs<'_>, own: OwnDisk) -> Option<Offset> {
        let replicas = self.followers.len() + 1;
        if self.isr.committed().len() < replicas {
            return None;
        }
        let own_end = if own.may_be_late {
            inputs.leader_end
        } else {
            inputs.leader_end.min(self.locally_durable_end)
        };
        let appended = self.followers.values().map(|follower| follower.appended);
        let appended = appended.fold(own_end, Offset::min);
        let followers = self.followers.values().map(|follower| follower.end);
        let disks = followers.chain([own.synced]);
        let needed = needed_disks(replicas, inputs.min_isr);
        let is_on_enough = |end: &Offset| disks.clone().filter(|it| it >= end).count() >= needed;
        let synced = disks.clone().filter(is_on_enough).max()?;
        Some(appended.min(synced))
    }

    /// Raise the high watermark to the result of [`Self::majority_end`].
    pub(crate) fn commit_by_majority(&mut self, end: Offset) {
        self.high_watermark = self.high_watermark.max(end);
    }
}
