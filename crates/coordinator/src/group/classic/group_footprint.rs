//! The memory of a whole classic group. `footprint.rs` has that of its parts.

use std::sync::Arc;

use super::footprint::{USUAL, member};
use super::group::ClassicGroup;
use super::members::Members;
use crate::group::footprint::{Footprint, texts};

/// The first nodes of the maps of a group that has members.
const MEMBER_MAPS: usize = 3 * 1024;

impl ClassicGroup {
    /// The memory of the group.
    pub(in crate::group) fn footprint(&self) -> Footprint {
        self.footprint_with(0)
    }

    /// The memory of the group if its members took `more` bytes.
    pub(super) fn footprint_with(&self, more: usize) -> Footprint {
        let members = match self.members.bytes() + self.pending_bytes + more {
            0 => 0,
            members => MEMBER_MAPS + members,
        };
        let names = texts(self.protocol_type.iter().chain(&self.protocol));
        // Usual names are part of the figure for any group.
        Footprint::for_group(&self.id, members + names.saturating_sub(USUAL))
    }

    /// Remember an id with which a member has yet to join.
    pub(super) fn add_pending_join(&mut self, id: Arc<str>) {
        let bytes = member(id.len(), 0);
        if self.pending_joins.insert(id) {
            self.pending_bytes += bytes;
        }
    }

    pub(super) fn remove_pending_join(&mut self, id: &str) {
        if self.pending_joins.remove(id) {
            self.pending_bytes -= member(id.len(), 0);
        }
    }

    /// Panic unless all that the group counts is what a walk over its members finds.
    #[cfg(test)]
    pub(in crate::group) fn recount(&self) {
        self.members.recount();
        let pending = self.pending_joins.iter().map(|id| member(id.len(), 0));
        assert_eq!(self.pending_bytes, pending.sum::<usize>());
    }

    /// Free the nodes that empty maps keep.
    pub(in crate::group) fn release_unused(&mut self) {
        if self.members.is_empty() && self.pending_joins.is_empty() {
            self.members = Members::default();
            self.static_members.clear();
            self.pending_joins.clear();
            self.pending_syncs.clear();
        }
    }
}
