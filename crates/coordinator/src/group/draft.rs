//! A draft copy of a group, and the records that turn the original into it.

use super::modern_group::{GroupType, INITIAL_EPOCH, ModernGroup};
use super::records::GroupRecord;

/// Each record is also applied to the draft right away, so that later decisions take it into account.
pub(super) struct Draft<T: GroupType> {
    pub(super) group: ModernGroup<T>,
    pub(super) records: Vec<GroupRecord>,
}

impl<T: GroupType> Draft<T> {
    /// Start with an unchanged copy of `group`, which takes constant time.
    pub(super) fn new(group: &ModernGroup<T>) -> Self {
        Self {
            group: group.clone(),
            records: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, record: GroupRecord) {
        let (epoch, target_epoch) = (self.group.epoch, self.group.target_epoch);
        self.group.replay(record.clone());
        // A new group takes its epoch from the classic group that it replaces, which may be at generation 0.
        debug_assert!(
            self.group.epoch >= epoch || epoch == INITIAL_EPOCH,
            "invariant: the group epoch only rises: {epoch}, then {record:?}"
        );
        debug_assert!(
            [target_epoch, self.group.epoch, -1].contains(&self.group.target_epoch),
            "invariant: a new target assignment is for the group epoch {epoch}: {record:?}"
        );
        self.records.push(record);
    }

    /// Remove a member, which releases what it was assigned.
    pub(super) fn remove_member(&mut self, id: &str) {
        for record in T::member_tombstones(&self.group, id) {
            self.push(record);
        }
    }
}
