//! When a follower leaves the ISR (`Partition.maybeShrinkIsr`): it has not been caught up for
//! `replica.lag.time.max.ms`. `Replica::is_caught_up` says what counts as caught up.
//!
//! The leader checks this periodically, and proposes the smaller ISR to the controller. Until the metadata have it,
//! commits still wait for the follower.

use ottla_protocol::ids::BrokerId;

use super::{DecisionInputs, IsrProposal, LeaderState};
use crate::in_sync_replicas::IsrChange;

impl LeaderState {
    /// Propose that the followers that are not caught up leave the ISR, or else those that are spared.
    pub(crate) fn shrink(&mut self, inputs: &DecisionInputs<'_>) -> Option<IsrProposal> {
        if self.isr.is_changing() {
            return None;
        }
        let is_behind = |broker: &BrokerId| {
            let follower = self.followers.get(broker);
            *broker != self.leader
                && !follower.is_some_and(|follower| {
                    follower.is_caught_up(inputs.leader_end, inputs.now, inputs.max_lag)
                })
        };
        let members = self.isr.committed().iter().copied();
        let mut behind: Vec<BrokerId> = members.clone().filter(is_behind).collect();
        if behind.is_empty() {
            behind.extend(members.filter(|broker| self.spared.contains(broker)));
        }
        (!behind.is_empty()).then(|| self.propose(IsrChange::Shrink(behind), inputs.cluster))
    }
}
