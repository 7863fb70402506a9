//! The evidence on which the remote segments of a topic are deleted: this broker knows that the topic was deleted.
//!
//! | Broker | Learns of a deletion |
//! |---|---|
//! | a single node | before it writes the deletion to its metadata log, and from the notes in its trash |
//! | in a cluster | by replaying the deletion, also after it was down |
//!
//! A topic that is only missing does not count, because a metadata log can be damaged, or be replaced by an older one. The
//! ids are kept in a file in each data directory, since a snapshot of the metadata forgets deletions.

use std::collections::BTreeSet;
use std::sync::Mutex;

use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::{MAX_REMOVED, MetadataImage, may_have_segments};
use ottla_protocol::ids::TopicId;
use ottla_storage::backup::deleted_topics;
use ottla_storage::lock::lock;

use super::PartitionManager;

/// The ids of deleted topics, the oldest first.
pub(super) type DeletedTopics = Mutex<Vec<TopicId>>;

impl PartitionManager {
    /// Whether this broker knows that somebody has deleted the topic. It may be in the trash.
    pub fn knows_deletion(&self, topic: TopicId) -> bool {
        lock(&self.deleted).contains(&topic)
    }

    /// Read the deletions at the start. `in_trash` are the topics that have a note in the trash.
    pub(super) fn find_deletions(&self, image: &MetadataImage, in_trash: Vec<TopicId>) {
        if self.tier.is_none() {
            return;
        }
        let mut stored = Vec::new();
        for dir in self.logs.dirs() {
            match deleted_topics::read(&*self.fs, dir.path()) {
                Ok(ids) if ids.len() > stored.len() => stored = ids,
                Ok(_) => {}
                Err(error) => {
                    ottla_runtime::warn!(dir = %dir.path().display(), %error, "cannot read which tiered topics were deleted: their remote segments may stay");
                }
            }
        }
        *lock(&self.deleted) = stored;
        match self.config.is_single_node() {
            // Its log may show a deletion, and have lost the record that has brought the topic back.
            true => self.update_deletions(in_trash, image),
            false => {
                self.update_deletions(image.topics.removed.iter().chain(in_trash).collect(), image)
            }
        }
    }

    /// Note the deletions that a single node is about to write.
    pub(super) fn expect_deletions(&self, delta: &MetadataDelta) {
        let configs = &delta.previous().configs;
        let tiered =
            (delta.deleted_topics()).filter(|topic| may_have_segments(configs.topic(topic.name())));
        let ids: Vec<TopicId> = tiered.map(|topic| topic.id()).collect();
        if !ids.is_empty() {
            self.update_deletions(ids, delta.image());
        }
    }

    /// Note the deletions that a broker of a cluster has replayed, and forget those of topics that are brought back.
    pub(super) fn follow_deletions(&self, delta: &MetadataDelta) {
        let (image, removed) = (delta.image(), &delta.image().topics.removed);
        if !self.config.is_single_node() && !removed.is_clone_of(&delta.previous().topics.removed) {
            self.update_deletions(removed.iter().collect(), image);
        } else if (delta.changed_topics())
            .any(|topic| topic.before.is_none() && self.knows_deletion(topic.after.id()))
        {
            self.update_deletions(Vec::new(), image);
        }
    }

    /// Add the ids `more`, forget those of topics in `image`, and write the result if it has changed.
    pub(super) fn update_deletions(&self, mut more: Vec<TopicId>, image: &MetadataImage) {
        if self.tier.is_none() {
            return;
        }
        let mut known = lock(&self.deleted);
        let present = known.iter().copied().collect::<BTreeSet<_>>();
        more.retain(|id| !present.contains(id));
        let mut ids = [&known[..], &more[..]].concat();
        ids.retain(|id| image.topics.get(*id).is_none());
        ids.drain(..ids.len().saturating_sub(MAX_REMOVED));
        if ids == *known {
            return;
        }
        for dir in self.logs.dirs() {
            if let Err(error) = deleted_topics::write(&*self.fs, dir.path(), &ids) {
                ottla_runtime::warn!(dir = %dir.path().display(), %error, "cannot write which tiered topics were deleted: after a restart their remote segments may stay");
            }
        }
        *known = ids;
    }
}
