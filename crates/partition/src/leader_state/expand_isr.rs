//! When a follower joins the ISR (`Partition.maybeExpandIsr`). The leader checks this after each of its fetches.

use ottla_metadata::image::ClusterImage;
use ottla_protocol::ids::BrokerId;

use super::{IsrProposal, LeaderState};
use crate::in_sync_replicas::IsrChange;
use crate::replica::Replica;

impl LeaderState {
    /// Propose that a follower joins the ISR, if it has all committed records and everything from before the leader epoch.
    /// Records between the high watermark and the start of the epoch may be committed, too: only the previous leader knew.
    /// A follower that cannot write needs all records, because it would hold up the commit of the next one.
    pub(crate) fn expand(
        &mut self,
        follower: BrokerId,
        cluster: &ClusterImage,
    ) -> Option<IsrProposal> {
        let replica = self.followers.get(&follower)?;
        let is_in_sync = replica.end >= self.high_watermark
            && replica.end >= self.epoch_start
            && (replica.end >= self.locally_durable_end || !self.unwritable.contains(&follower));
        let may_join = !self.isr.is_changing()
            && !self.isr.committed().contains(&follower)
            && !self.spared.contains(&follower)
            && is_in_sync
            && is_eligible(replica, cluster, follower);
        may_join.then(|| self.propose(IsrChange::Expand(follower), cluster))
    }
}

/// Whether a follower may be in the ISR: it is neither fenced nor shutting down, and has fetched since it was registered
/// (`Partition.isReplicaIsrEligible`).
pub(super) fn is_eligible(follower: &Replica, cluster: &ClusterImage, broker: BrokerId) -> bool {
    let known = cluster.broker(broker).filter(|known| known.is_active());
    known
        .zip(follower.broker_epoch)
        .is_some_and(|(known, epoch)| epoch == -1 || epoch == known.epoch())
}
