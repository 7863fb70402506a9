//! A draft copy of a group, and the records that turn the original into it.

use super::modern_group::{GroupType, ModernGroup};
use super::records::GroupRecord;

/// Each record is also applied to the draft right away, so that later decisions take it into account.
pub(super) struct Draft<T: GroupType> {
    pub(super) group: ModernGroup<T>,
    pub(super) records: Vec<GroupRecord>,
}

impl<T: GroupType> Draft<T> {
    /// Start with an unchanged copy of `group`.
    pub(super) fn new(group: &ModernGroup<T>) -> Self {
        Self {
            group: group.clone(),
            records: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, record: GroupRecord) {
        self.group.replay(record.clone());
        self.records.push(record);
    }

    /// Remove a member, which releases what it was assigned.
    pub(super) fn remove_member(&mut self, id: &str) {
        for record in T::member_tombstones(&self.group, id) {
            self.push(record);
        }
    }
}
