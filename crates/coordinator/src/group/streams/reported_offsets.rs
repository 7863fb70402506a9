//! The changelog offsets that the members of a streams group have reported. They are not in the log.

use std::sync::Arc;

use super::footprint;
use super::member::TaskOffsets;
use crate::group::shared_map::SharedMap;

/// The offsets of all members.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct ReportedOffsets {
    by_member: SharedMap<Arc<str>, TaskOffsets>,
    bytes: usize,
    /// Who has reported last. That may have been in a join that could not be stored.
    last: Option<Arc<str>>,
}

impl ReportedOffsets {
    pub(super) fn get(&self, member: &str) -> Option<&TaskOffsets> {
        self.by_member.get(member)
    }

    /// The memory of all offsets.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Replace the offsets of a member. [`Self::forget_stranger`] has to be called first.
    pub(super) fn insert(&mut self, member: Arc<str>, offsets: TaskOffsets) {
        self.remove(&member);
        self.bytes += bytes(&offsets);
        self.by_member.insert(Arc::clone(&member), offsets);
        self.last = Some(member);
    }

    pub(super) fn remove(&mut self, member: &str) {
        self.bytes -= self.get(member).map_or(0, bytes);
        self.by_member.remove(member);
    }

    /// Forget the last offsets unless they are those of a member.
    pub(super) fn forget_stranger(&mut self, is_member: impl FnOnce(&str) -> bool) {
        if let Some(last) = self.last.take().filter(|last| !is_member(last)) {
            self.remove(&last);
        }
    }

    /// Panic unless only members have offsets, and their memory is counted.
    #[cfg(test)]
    pub(super) fn recount(&self, is_member: impl Fn(&str) -> bool) {
        let is_known = |id: &Arc<str>| is_member(id) || self.last.as_ref() == Some(id);
        assert!(self.by_member.keys().all(is_known));
        let all = self.by_member.values().map(bytes);
        assert_eq!(self.bytes, all.sum::<usize>());
    }
}

fn bytes(offsets: &TaskOffsets) -> usize {
    let tasks = offsets.current.keys().chain(offsets.end.keys());
    footprint::task_offsets(tasks.map(|(id, _)| &**id))
}
