//! The topics whose RemoveTopicRecord this process has replayed.
//!
//! They are no part of the cluster's state: a snapshot does not have them, and images are equal without them. A broker
//! that was down learns from them which topics were deleted meanwhile, because a missing topic alone does not show that.

use std::collections::VecDeque;
use std::sync::Arc;

use ottla_protocol::ids::TopicId;
use rpds::QueueSync;

/// This many of the latest deletions are remembered.
pub const MAX_REMOVED: usize = 10_000;

/// The ids, the oldest first.
#[derive(Clone, Debug, Default)]
pub struct RemovedTopics {
    /// They are counted separately, so that many other deletions do not leave objects in the remote tier.
    tiered: Arc<VecDeque<TopicId>>,
    all: QueueSync<TopicId>,
}

impl PartialEq for RemovedTopics {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl RemovedTopics {
    pub fn add(&mut self, id: TopicId, is_tiered: bool) {
        if self.all.len() == MAX_REMOVED {
            self.all.dequeue_mut();
        }
        self.all.enqueue_mut(id);
        if is_tiered {
            let ids = Arc::make_mut(&mut self.tiered);
            if ids.len() == MAX_REMOVED {
                ids.pop_front();
            }
            ids.push_back(id);
        }
    }

    /// The topic has been brought back from the trash.
    pub(super) fn forget(&mut self, id: TopicId) {
        if self.tiered.contains(&id) {
            Arc::make_mut(&mut self.tiered).retain(|other| *other != id);
        }
    }

    /// The ids of the tiered topics.
    pub fn iter(&self) -> impl Iterator<Item = TopicId> {
        self.tiered.iter().copied()
    }

    /// The ids of all topics, also of those that have been brought back from the trash.
    pub fn all_ids(&self) -> impl Iterator<Item = TopicId> {
        self.all.iter().copied()
    }

    /// Whether the tiered topics are an unchanged clone of those in `other`.
    pub fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.tiered, &other.tiered)
    }
}
