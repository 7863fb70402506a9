//! The memory of a classic group.

use std::sync::Arc;

use super::group::ClassicGroup;
use super::member::{Member, Protocol};
use super::members::Members;
use crate::coordinator::group::footprint::{self, Footprint, bytes, texts};

/// The first nodes of the maps of a group that has members.
const MEMBER_MAPS: usize = 3 * 1024;
/// A member with its timer and a parked request, without names, protocols and assignment.
const MEMBER: usize = 1024;
/// Protocols and assignments count at least this much, so that usual ones can change when memory is short.
const USUAL: usize = 512;

/// A member with these names, without protocols and assignment.
pub(super) fn member(id: usize, others: usize) -> usize {
    MEMBER + 3 * id + footprint::bytes(others)
}

/// The protocols of a member. The topics in its metadata are also kept in a list.
pub(super) fn protocols(protocols: &[Protocol]) -> usize {
    let each = protocols.iter();
    let each = each.map(|of| bytes(of.name.len()) + bytes(of.metadata.len()));
    let longest = protocols.iter().map(|of| of.metadata.len()).max();
    USUAL.max(each.sum::<usize>() + 2 * longest.unwrap_or(0))
}

/// The assignment of a member.
pub(super) fn assignment(len: usize) -> usize {
    USUAL.max(bytes(len))
}

/// A member with all that it has.
pub(super) fn of_member(of: &Member) -> usize {
    let instance = of.instance_id.as_deref().unwrap_or_default();
    let others = instance.len() + of.client_id.len() + of.client_host.len();
    member(of.id.len(), others) + protocols(&of.protocols) + assignment(of.assignment.len())
}

impl ClassicGroup {
    /// The memory of the group.
    pub(in crate::coordinator::group) fn footprint(&self) -> Footprint {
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
        Footprint::of(&self.id, members + names.saturating_sub(USUAL))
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
    pub(in crate::coordinator::group) fn recount(&self) {
        self.members.recount();
        let pending = self.pending_joins.iter().map(|id| member(id.len(), 0));
        assert_eq!(self.pending_bytes, pending.sum::<usize>());
    }

    /// Free the nodes that empty maps keep.
    pub(in crate::coordinator::group) fn release_unused(&mut self) {
        if self.members.is_empty() && self.pending_joins.is_empty() {
            self.members = Members::default();
            self.static_members.clear();
            self.pending_joins.clear();
            self.pending_syncs.clear();
        }
    }
}
