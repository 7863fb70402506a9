//! Heartbeat: extends a member's session, and notifies the member of a rebalance.

use ottla_protocol::ResponseError;
use ottla_protocol::messages::HeartbeatRequest;

use super::group::ClassicGroup;
use super::state::State;
use crate::group::shard_state::ShardState;

impl ClassicGroup {
    /// Handle Heartbeat.
    pub(in crate::group) fn heartbeat(
        &mut self,
        shard: &mut ShardState,
        request: &HeartbeatRequest,
    ) -> Result<(), ResponseError> {
        let id = &*request.member_id;
        self.check_member(id, request.group_instance_id.as_deref())?;
        if request.generation_id != self.generation {
            return Err(ResponseError::IllegalGeneration);
        }
        if let Some(member) = self.members.get(id) {
            self.reschedule_heartbeat(member, shard);
        }
        self.rebalance_if_topics_changed(shard);
        match self.state {
            State::Empty => Err(ResponseError::UnknownMemberId),
            State::PreparingRebalance { .. } => Err(ResponseError::RebalanceInProgress),
            State::CompletingRebalance | State::Stable => Ok(()),
        }
    }
}
