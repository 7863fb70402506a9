//! The memory of a classic group.

use super::group::ClassicGroup;
use super::member::Protocol;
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

impl ClassicGroup {
    /// The memory of the group.
    pub(in crate::coordinator::group) fn footprint(&self) -> Footprint {
        self.footprint_with(0)
    }

    /// The memory of the group if its members took `more` bytes.
    pub(super) fn footprint_with(&self, more: usize) -> Footprint {
        let members = self.members.values().map(|of| {
            let instance = of.instance_id.as_deref().unwrap_or_default();
            let others = instance.len() + of.client_id.len() + of.client_host.len();
            member(of.id.len(), others) + protocols(&of.protocols) + assignment(of.assignment.len())
        });
        let pending = self.pending_joins.iter().map(|id| member(id.len(), 0));
        let members = match members.chain(pending).sum::<usize>() + more {
            0 => 0,
            members => MEMBER_MAPS + members,
        };
        let names = texts(self.protocol_type.iter().chain(&self.protocol));
        // Usual names are part of the figure for any group.
        Footprint::of(&self.id, members + names.saturating_sub(USUAL))
    }

    /// Free the nodes that empty maps keep.
    pub(in crate::coordinator::group) fn release_unused(&mut self) {
        if self.members.is_empty() && self.pending_joins.is_empty() {
            self.members.clear();
            self.static_members.clear();
            self.pending_joins.clear();
            self.pending_syncs.clear();
        }
    }
}
