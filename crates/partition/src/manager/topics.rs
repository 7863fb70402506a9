//! The topics of a broker, by name and by id. Every Produce and Fetch request looks them up, so readers take no lock: a
//! change replaces an immutable snapshot, which shares most of its memory with the previous one.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use ottla_protocol::ids::TopicId;
use rpds::HashTrieMapSync;

use crate::topic::Topic;

type ById = HashTrieMapSync<TopicId, Arc<Topic>>;

#[derive(Debug, Default)]
pub(super) struct Topics(ArcSwap<Snapshot>);

#[derive(Clone, Debug, Default)]
pub(super) struct Snapshot {
    pub(super) by_name: HashTrieMapSync<Arc<str>, Arc<Topic>>,
    pub(super) by_id: ById,
    /// Topics with `flush.ms`, usually none. They are checked every second.
    pub(super) flushed_by_time: ById,
    /// Compacted topics, for the log cleaner.
    pub(super) compacted: ById,
    /// Topics with a partition without a leader, usually none. They are reported several times a second.
    pub(super) leaderless: ById,
    /// Mirrors, usually none.
    pub(super) mirrors: ById,
}

impl Topics {
    #[inline]
    pub(super) fn load(&self) -> Guard<Arc<Snapshot>> {
        self.0.load()
    }

    /// Add a topic, or replace it after a change.
    pub(super) fn put(&self, topic: &Arc<Topic>) {
        let rules = topic.rules.load();
        self.change(|all| {
            let maps = [
                (&mut all.by_id, true),
                (&mut all.flushed_by_time, rules.log.flush_ms < i64::MAX),
                (&mut all.compacted, rules.compact),
                (&mut all.mirrors, rules.mirror.is_some()),
                (&mut all.leaderless, topic.lacks_a_leader()),
            ];
            for (topics, belongs) in maps {
                if belongs {
                    topics.insert_mut(topic.id, Arc::clone(topic));
                } else if topics.contains_key(&topic.id) {
                    topics.remove_mut(&topic.id);
                }
            }
            let name = Arc::clone(&topic.name);
            all.by_name.insert_mut(name, Arc::clone(topic));
        });
    }

    /// Remove the topic with this id, but not a newer one with the same name.
    pub(super) fn remove(&self, id: TopicId) {
        self.change(|all| {
            let Some(removed) = all.by_id.get(&id).cloned() else {
                return;
            };
            all.by_id.remove_mut(&id);
            all.flushed_by_time.remove_mut(&id);
            all.compacted.remove_mut(&id);
            all.mirrors.remove_mut(&id);
            all.leaderless.remove_mut(&id);
            if (all.by_name.get(&removed.name)).is_some_and(|topic| topic.id == id) {
                all.by_name.remove_mut(&removed.name);
            }
        });
    }

    fn change(&self, change: impl Fn(&mut Snapshot)) {
        self.0.rcu(|current| {
            let mut next = Snapshot::clone(current);
            change(&mut next);
            next
        });
    }
}
