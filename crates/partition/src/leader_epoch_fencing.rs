//! Refuses requests that name another leader epoch than the current one (KIP-320), and those for a partition that this
//! broker does not lead.

use ottla_protocol::ResponseError;
use ottla_protocol::ids::LeaderEpoch;

use crate::Partition;
use crate::role::Role;

impl Partition {
    /// Check that this broker leads the partition, and the leader epoch in a client's request (KIP-320); -1 means that
    /// the client sent none (`Partition.getLocalLog`).
    ///
    /// # Errors
    /// FENCED_LEADER_EPOCH if the client's epoch is older than ours, UNKNOWN_LEADER_EPOCH if it is newer,
    /// NOT_LEADER_OR_FOLLOWER if this broker is not the leader.
    pub fn check_leader(&self, client: LeaderEpoch) -> Result<(), ResponseError> {
        self.check_role(client, |role| role == Role::Leader)
    }

    /// As [`Self::check_leader`], but this broker may also be a follower.
    ///
    /// # Errors
    /// As [`Self::check_leader`]; NOT_LEADER_OR_FOLLOWER if this broker has no replica.
    pub(crate) fn check_replica(&self, client: LeaderEpoch) -> Result<(), ResponseError> {
        self.check_role(client, |role| role != Role::None)
    }

    /// Check that this broker has led the partition since `epoch`. A request that has waited does that before it answers.
    ///
    /// # Errors
    /// NOT_LEADER_OR_FOLLOWER if another broker may have led it since.
    pub fn check_leader_since(&self, epoch: LeaderEpoch) -> Result<(), ResponseError> {
        if self.is_leader_since(epoch) {
            Ok(())
        } else {
            Err(ResponseError::NotLeaderOrFollower)
        }
    }

    fn check_role(
        &self,
        client: LeaderEpoch,
        is_allowed: impl Fn(Role) -> bool,
    ) -> Result<(), ResponseError> {
        let ours = self.assignment();
        if client != LeaderEpoch::NONE && client < ours.leader_epoch {
            Err(ResponseError::FencedLeaderEpoch)
        } else if client > ours.leader_epoch {
            Err(ResponseError::UnknownLeaderEpoch)
        } else if !is_allowed(ours.role) {
            Err(ResponseError::NotLeaderOrFollower)
        } else {
            Ok(())
        }
    }
}
