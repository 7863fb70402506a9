//! Finds the records of `__share_group_state` that are no longer needed (`ShareCoordinatorOffsetsManager`).

use std::collections::{BTreeSet, HashMap};

use ottla_protocol::ids::Offset;

use super::message::SharePartitionKey;

/// The offset of each partition's newest snapshot. Every record before the first of them is redundant.
#[derive(Debug, Default)]
pub(super) struct Redundant {
    by_key: HashMap<SharePartitionKey, Offset>,
    offsets: BTreeSet<Offset>,
    upto: Offset,
}

impl Redundant {
    /// A snapshot, or the tombstone of one, was written at this offset.
    pub(super) fn snapshot(&mut self, key: &SharePartitionKey, at: Offset, is_tombstone: bool) {
        if let Some(old) = self.by_key.remove(key) {
            self.offsets.remove(&old);
        }
        self.offsets.insert(at);
        self.upto = self.offsets.first().copied().unwrap_or(at);
        match is_tombstone {
            true => {
                self.offsets.remove(&at);
            }
            false => {
                self.by_key.insert(key.clone(), at);
            }
        }
    }

    /// The offset below which no record is needed; `None` if all are.
    pub(super) fn upto(&self) -> Option<Offset> {
        Some(self.upto).filter(|upto| upto.0 > 0)
    }
}
