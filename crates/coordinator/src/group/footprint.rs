//! How much memory the parts of a group take, estimated from above.
//!
//! The figures allow for B-trees whose nodes are half full, for hash tables that have just doubled, and for the size
//! classes of the allocator. A B-tree allocates room for eleven entries with its first one.

/// A group of any kind without members and offsets.
const GROUP: usize = 768;
/// The first nodes of the maps of a group that has members.
pub(super) const MEMBER_MAPS: usize = 5 * 1024;
/// A member with its timers, without names and partitions.
const MEMBER: usize = 3 * 1024;
/// A string in a list, without its characters.
const TEXT: usize = 64;
/// A topic in the target and the current assignment of one member.
pub(super) const ASSIGNED_TOPIC: usize = 320;

/// The memory of a group in bytes, without that of its committed offsets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Footprint {
    /// What ends with the members: subscriptions, topology and assignments.
    pub(super) members: usize,
    /// What lasts as long as offsets do: the group itself, and the progress of a share group.
    pub(super) offsets: usize,
}

impl Footprint {
    /// That of group `id`, whose members take this many bytes.
    pub(super) fn for_group(id: &str, members: usize) -> Self {
        Self {
            members,
            offsets: GROUP + 4 * id.len(),
        }
    }
}

/// A member. Its id and that of its group are copied to maps, timers and records.
pub(super) fn member(group: &str, id: &str) -> usize {
    MEMBER + 3 * group.len() + 5 * id.len()
}

/// Bytes from a client, with what the allocator adds.
pub(super) fn bytes(len: usize) -> usize {
    TEXT + len + len / 4
}

/// Strings from a client.
pub(super) fn texts<T: AsRef<str>>(texts: impl IntoIterator<Item = T>) -> usize {
    let texts = texts.into_iter();
    texts.map(|text| bytes(text.as_ref().len())).sum()
}
