//! Removal of members that leave, that an administrator removes, or whose session or rebalance timeout has expired.

use std::collections::BTreeSet;

use ottla_protocol::ResponseError;
use ottla_protocol::messages::leave_group_request::MemberIdentity;
use ottla_protocol::messages::leave_group_response::MemberResponse;

use super::draft::Draft;
use super::group::ConsumerGroup;
use crate::group::records::GroupRecord;
use crate::group::shard_state::ShardState;

impl ConsumerGroup {
    /// The records that remove a member, if it exists.
    pub(in crate::group) fn removal(&self, shard: &ShardState, id: &str) -> Vec<GroupRecord> {
        match self.members.contains_key(id) {
            true => self.removal_records(shard, &BTreeSet::from([id])),
            false => Vec::new(),
        }
    }

    /// Handle LeaveGroup, which classic members send for themselves, and admin clients for members of either protocol.
    /// Returns the records, and the response for each member.
    pub(in crate::group) fn leave_group(
        &self,
        shard: &ShardState,
        identities: &[MemberIdentity],
    ) -> (Vec<GroupRecord>, Vec<MemberResponse>) {
        let mut leaving = BTreeSet::new();
        let responses = identities.iter().map(|identity| {
            let found = self.leaving_member(identity);
            leaving.extend(found.ok());
            MemberResponse::default()
                .with_member_id(identity.member_id.clone())
                .with_group_instance_id(identity.group_instance_id.clone())
                .with_error_code(found.err().map_or(0, |error| error.code()))
        });
        let responses = responses.collect();
        match leaving.is_empty() {
            true => (Vec::new(), responses),
            false => (self.removal_records(shard, &leaving), responses),
        }
    }

    /// The id of the member. An admin client can identify a static member by its instance id alone.
    fn leaving_member(&self, identity: &MemberIdentity) -> Result<&str, ResponseError> {
        let instance_id = identity.group_instance_id.as_deref();
        if let Some(instance_id) = instance_id.filter(|_| identity.member_id.is_empty()) {
            let id = self.static_members.get(instance_id);
            return id.map(|id| &**id).ok_or(ResponseError::UnknownMemberId);
        }
        let member = self.known_member(&identity.member_id, instance_id);
        member.map(|member| &*member.id).map_err(|error| error.0)
    }

    /// The records that remove members. If only members that use the classic protocol remain, and the migration policy
    /// allows it, they also downgrade the group to a classic one.
    fn removal_records(&self, shard: &ShardState, ids: &BTreeSet<&str>) -> Vec<GroupRecord> {
        if let Some(records) = self.downgrade(shard, ids) {
            return records;
        }
        let mut draft = Draft::new(self);
        for id in ids {
            draft.remove_member(id);
        }
        draft.remove_unused_regexes();
        let hash = draft.group.compute_metadata_hash(&*shard.topics);
        draft.bump_epoch(hash);
        if draft.group.members.is_empty() {
            // The next member need not wait for its assignment.
            draft.push(draft.group.target_epoch_record(0));
        }
        draft.records
    }
}
