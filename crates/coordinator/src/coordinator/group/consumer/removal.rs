//! Removal of members that leave, or whose session or rebalance timeout has expired.

use super::draft::Draft;
use super::group::ConsumerGroup;
use crate::coordinator::group::records::GroupRecord;
use crate::coordinator::group::shard_state::ShardState;

impl ConsumerGroup {
    /// The records that remove a member. If only members that use the classic protocol remain, and the migration policy
    /// allows it, they also downgrade the group to a classic one.
    pub(in crate::coordinator::group) fn removal(
        &self,
        shard: &ShardState,
        id: &str,
    ) -> Vec<GroupRecord> {
        if !self.members.contains_key(id) {
            return Vec::new();
        }
        if let Some(records) = self.downgrade(shard, Some(id)) {
            return records;
        }
        self.removal_records(shard, &[id])
    }

    /// The records that remove members without a downgrade.
    pub(super) fn removal_records(&self, shard: &ShardState, ids: &[&str]) -> Vec<GroupRecord> {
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
