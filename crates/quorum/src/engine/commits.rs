//! Guards against voters whose disks were set back to an older image.
//!
//! Raft takes it for granted that a member keeps what it has acknowledged. A member on an older image does not know
//! that it has forgotten something, and a leader simply sends it the entries again. Two rules limit the harm, and
//! neither has any effect in a group in which nobody has forgotten anything:
//!
//! - Once a member has heard that an entry is committed, it supports no candidate that lacks the entry, not even itself.
//! - If a leader lacks an entry that this member has applied, the member stops. It never takes the entry back.

use std::sync::Mutex;

use ottla_storage::lock::lock;

use crate::raft_types::LogId;

/// Why a member stops that has applied an entry which its leader lacks.
pub(super) const DIVERGED: &str = "the leader lacks metadata that this node has applied, which happens if the disk of \
    another voter was set back to an older image. Those changes are lost, and the partitions of this node may differ \
    from their leaders in a way that it cannot detect. Move its data directories aside, since they may have the only \
    copy of acknowledged records, and start it with empty ones";

/// The last entry that a leader has called committed since this member was started. The member need not have it yet.
#[derive(Debug, Default)]
pub(super) struct HeardCommit(Mutex<Option<LogId>>);

impl HeardCommit {
    pub(super) fn raise(&self, committed: Option<LogId>) {
        let mut known = lock(&self.0);
        *known = committed.max(*known);
    }

    /// Whether a log that ends with `last` can have all committed entries.
    pub(super) fn is_reached_by(&self, last: Option<LogId>) -> bool {
        last >= *lock(&self.0)
    }
}

/// Whether no log can have both entries. Along a log, the ids of the entries rise with their indexes.
pub(super) fn contradict(one: &LogId, other: &LogId) -> bool {
    one.cmp(other) != one.index.cmp(&other.index)
}
