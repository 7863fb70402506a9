//! The memory of a whole share group. `footprint.rs` has that of its parts.

use super::group::ShareGroup;
use crate::group::footprint::{Footprint, MEMBER_MAPS};

/// The first nodes of the maps of the progress.
const PROGRESS_MAPS: usize = 2048;

impl ShareGroup {
    /// The memory of the group.
    pub(in crate::group) fn footprint(&self) -> Footprint {
        self.footprint_with(self.specific.progress_bytes)
    }

    /// The memory of the group if its progress took this many bytes.
    pub(super) fn footprint_with(&self, progress_bytes: usize) -> Footprint {
        let maps = if self.is_empty() { 0 } else { MEMBER_MAPS };
        let members = maps + self.member_bytes + self.specific.subscribed.bytes();
        let mut footprint = Footprint::for_group(&self.id, members);
        footprint.offsets += PROGRESS_MAPS + progress_bytes;
        footprint
    }
}
