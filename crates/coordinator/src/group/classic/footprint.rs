//! The memory of the parts of a classic group.

use super::member::{Member, Protocol};
use crate::group::footprint;
use crate::group::footprint::bytes;

/// A member with its timer and a parked request, without names, protocols and assignment.
const MEMBER: usize = 1024;
/// Protocols and assignments count at least this much, so that usual ones can change when memory is short.
pub(super) const USUAL: usize = 512;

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
pub(super) fn member_bytes(of: &Member) -> usize {
    let instance = of.instance_id.as_deref().unwrap_or_default();
    let others = instance.len() + of.client_id.len() + of.client_host.len();
    member(of.id.len(), others) + protocols(&of.protocols) + assignment(of.assignment.len())
}
