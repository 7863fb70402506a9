//! The tiered topics whose RemoveTopicRecord this process has replayed.
//!
//! They are no part of the cluster's state: a snapshot does not have them, and images are equal without them. A broker
//! that was down learns from them which topics were deleted meanwhile, because a missing topic alone does not show that.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_protocol::ids::TopicId;

/// This many of the latest deletions are remembered.
pub const MAX_REMOVED: usize = 10_000;

/// The ids, the oldest first.
#[derive(Clone, Debug, Default)]
pub struct RemovedTopics(Arc<VecDeque<TopicId>>);

impl PartialEq for RemovedTopics {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl RemovedTopics {
    pub(super) fn add(&mut self, id: TopicId) {
        let ids = Arc::make_mut(&mut self.0);
        if ids.len() == MAX_REMOVED {
            ids.pop_front();
        }
        ids.push_back(id);
    }

    /// The topic has been brought back from the trash.
    pub(super) fn forget(&mut self, id: TopicId) {
        if self.0.contains(&id) {
            Arc::make_mut(&mut self.0).retain(|other| *other != id);
        }
    }

    /// The ids.
    pub fn iter(&self) -> impl Iterator<Item = TopicId> {
        self.0.iter().copied()
    }

    /// Whether this is an unchanged clone of `other`.
    pub fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}
