//! LeaveGroup: members leave, or an admin client removes static members.

use ottla_protocol::ResponseError;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::leave_group_response::MemberResponse;
use ottla_telemetry::events::words::quoted;

use super::group::ClassicGroup;
use crate::group::message::Origin;
use crate::group::rebalances::said;
use crate::group::shard_state::ShardState;

impl ClassicGroup {
    /// Remove members, and return the result for each of them.
    pub(in crate::group) fn leave(
        &mut self,
        shard: &mut ShardState,
        origin: &Origin,
        members: &[MemberIdentity],
    ) -> Vec<MemberResponse> {
        let mut any_left = false;
        let mut responses = Vec::with_capacity(members.len());
        for identity in members {
            let outcome = self.leave_one(shard, origin, identity);
            any_left |= outcome.is_ok();
            responses.push(
                MemberResponse::default()
                    .with_member_id(identity.member_id.clone())
                    .with_group_instance_id(identity.group_instance_id.clone())
                    .with_error_code(outcome.err().map_or(0, |error| error.code())),
            );
        }
        if any_left {
            self.member_removed(shard);
        }
        responses
    }

    /// An admin client can identify a static member by its instance id alone.
    fn leave_one(
        &mut self,
        shard: &mut ShardState,
        origin: &Origin,
        identity: &MemberIdentity,
    ) -> Result<(), ResponseError> {
        let instance_id = identity.group_instance_id.as_deref();
        let id = if identity.member_id.is_empty() {
            let id = instance_id.and_then(|instance_id| self.static_members.get(instance_id));
            id.cloned().ok_or(ResponseError::UnknownMemberId)?
        } else {
            if !self.pending_joins.contains(&*identity.member_id) {
                self.check_member(&identity.member_id, instance_id)?;
            }
            identity.member_id.as_str().into()
        };
        let reason = said(identity.reason.as_deref());
        let is_of_other = self
            .members
            .get(&id)
            .is_some_and(|it| it.client_id != origin.client_id);
        if identity.member_id.is_empty() || is_of_other {
            let client = quoted(&origin.client_id);
            let host = quoted(origin.client_host.trim_start_matches('/'));
            self.note_cause(
                shard,
                &id,
                format_args!("was removed by client {client} at {host}{reason}"),
            );
        } else {
            self.note_cause(shard, &id, format_args!("left{reason}"));
        }
        self.remove(&id, shard);
        Ok(())
    }
}
