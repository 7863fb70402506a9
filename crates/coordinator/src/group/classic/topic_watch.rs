//! Watches the topics of a classic group that has no leader.
//!
//! In a classic group it is the leader that notices new partitions, and starts a rebalance. A group that was downgraded
//! without a rebalance has none, so the coordinator stands in for it until the next one.

use super::group::{ClassicGroup, TopicWatch};
use crate::group::shard_state::ShardState;
use crate::group::topics::{Topics, metadata_hash};
use crate::group::topics_cache::TopicsCache;

impl ClassicGroup {
    /// The assignment of the group is complete for the topics as they are now.
    pub(in crate::group) fn watch_topics(&mut self, shard: &ShardState) {
        self.topic_watch = Some(TopicWatch {
            at_downgrade: self.hash_of_topics(&*shard.topics),
            current: TopicsCache::default(),
        });
    }

    /// Start a rebalance if the group still has no leader, and its topics have changed.
    pub(super) fn rebalance_if_topics_changed(&mut self, shard: &mut ShardState) {
        let Some(watch) = self
            .topic_watch
            .as_ref()
            .filter(|_| self.awaits_rebalance())
        else {
            return;
        };
        let topics = &*shard.topics;
        if watch.current.get(topics, || self.hash_of_topics(topics)) != watch.at_downgrade {
            self.rebalance_because(shard, "its topics have changed");
        }
    }

    fn hash_of_topics(&self, topics: &dyn Topics) -> i64 {
        let names = self.subscribed_topics.iter().flat_map(|names| names.iter());
        metadata_hash(names, topics)
    }
}
