//! When the high watermark advances (`Partition.maybeIncrementLeaderHW`).
//!
//! A record is committed once every in-sync replica has it. The high watermark is therefore the lowest log end offset of
//! the maximal ISR, and of the replicas that are about to join it. It does not advance while the ISR is smaller than
//! `min.insync.replicas`: a replica that was in the ISR at that size stays eligible as leader (KIP-966).
//!
//! Ottla's replicas count only what is on their disks here. `majority.rs` can commit a record sooner.

use ottla_protocol::ids::{BrokerId, Offset};

use super::expand_isr::is_eligible;
use super::{DecisionInputs, LeaderState};
use crate::replica::Replica;

impl LeaderState {
    /// All records below `end` are as durable on the leader as they have to be.
    pub(crate) fn raise_locally_durable_end(&mut self, end: Offset) {
        self.locally_durable_end = self.locally_durable_end.max(end);
    }

    /// Whether [`Self::advance`] would raise the high watermark.
    pub(crate) fn can_advance(&self, inputs: &DecisionInputs<'_>) -> bool {
        self.committed_end(inputs) > self.high_watermark
    }

    /// Raise the high watermark to the offset below which all records are committed, and return it.
    pub(crate) fn advance(&mut self, inputs: &DecisionInputs<'_>) -> Offset {
        self.high_watermark = self.high_watermark.max(self.committed_end(inputs));
        self.high_watermark
    }

    fn committed_end(&self, inputs: &DecisionInputs<'_>) -> Offset {
        if !self.has_min_isr(inputs.min_isr) {
            return self.high_watermark;
        }
        let counts = |broker: BrokerId, follower: &Replica| {
            self.isr.is_in_maximal(broker)
                || follower.is_caught_up(inputs.leader_end, inputs.now, inputs.max_lag)
                    && is_eligible(follower, inputs.cluster, broker)
                    && !self.unwritable.contains(&broker)
                    && !self.spared.contains(&broker)
        };
        let mut end = self.locally_durable_end.min(inputs.leader_end);
        for (broker, follower) in &self.followers {
            if follower.end < end && counts(*broker, follower) {
                end = follower.end;
            }
        }
        end
    }
}
