//! The trash: deleted topics that can be brought back (`ottla.topic.trash.retention.ms`).
//!
//! This file decides which topics are kept, found and deleted permanently; `manager/trash.rs` carries it out.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};

use ottla_metadata::deleted_topic::{LATEST, ONLY};
use ottla_protocol::ids::{Timestamp, TopicId};
use ottla_storage::lock::lock;

/// A topic in the trash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrashedTopic {
    /// Topic id.
    pub id: TopicId,
    /// Topic name.
    pub name: Arc<str>,
    /// When it was deleted.
    pub deleted_at: Timestamp,
    /// It is being brought back, so it must not be deleted permanently.
    pub(super) is_returning: bool,
}

/// All topics in the trash.
#[derive(Debug)]
pub(super) struct Trash {
    retention_ms: i64,
    topics: Mutex<BTreeMap<TopicId, TrashedTopic>>,
    /// The committed offsets of topics that are about to be deleted, as the group coordinator encodes them.
    offsets: Mutex<HashMap<TopicId, Vec<u8>>>,
    /// Held while notes are written or removed. Requests never wait for it.
    writing: Mutex<()>,
}

impl Trash {
    pub(super) fn new(retention_ms: i64) -> Self {
        Self {
            retention_ms,
            topics: Mutex::default(),
            offsets: Mutex::default(),
            writing: Mutex::default(),
        }
    }

    pub(super) fn is_on(&self) -> bool {
        self.retention_ms > 0
    }

    pub(super) fn topics(&self) -> MutexGuard<'_, BTreeMap<TopicId, TrashedTopic>> {
        lock(&self.topics)
    }

    pub(super) fn offsets(&self) -> MutexGuard<'_, HashMap<TopicId, Vec<u8>>> {
        lock(&self.offsets)
    }

    pub(super) fn hold_notes(&self) -> MutexGuard<'_, ()> {
        lock(&self.writing)
    }

    /// When the topic is deleted permanently.
    pub(super) fn expires_at(&self, topic: &TrashedTopic) -> Timestamp {
        Timestamp(topic.deleted_at.0.saturating_add(self.retention_ms))
    }

    /// The topics whose time is over.
    pub(super) fn expired(&self, now: Timestamp) -> Vec<TopicId> {
        let topics = self.topics();
        let expired =
            (topics.values()).filter(|topic| !topic.is_returning && self.expires_at(topic) <= now);
        expired.map(|topic| topic.id).collect()
    }
}

/// The topic called `name` that `wanted`, the value of `ottla.topic.undelete`, selects: `only`, `latest`, or a topic id.
pub(super) fn select<'a>(
    topics: impl Iterator<Item = &'a mut TrashedTopic>,
    name: &str,
    wanted: &str,
) -> Option<&'a mut TrashedTopic> {
    let mut named = topics.filter(|topic| &*topic.name == name);
    if wanted == ONLY {
        return named.next().filter(|_| named.next().is_none());
    }
    let selected = named.filter(|topic| wanted == LATEST || topic.id.to_string() == wanted);
    selected.max_by_key(|topic| topic.deleted_at)
}

#[cfg(test)]
mod tests {
    use super::*;
    use uuid::Uuid;

    fn trash() -> Trash {
        let trash = Trash::new(100);
        for (id, name, deleted_at) in [(3, "a", 10), (1, "a", 30), (2, "a", 20), (4, "b", 40)] {
            let topic = TrashedTopic {
                id: TopicId(Uuid::from_u128(id)),
                name: name.into(),
                deleted_at: Timestamp(deleted_at),
                is_returning: false,
            };
            trash.topics().insert(topic.id, topic);
        }
        trash
    }

    #[test]
    fn the_latest_topic_of_a_name_or_the_one_with_an_id_is_selected() {
        let trash = trash();
        let select = |name: &str, wanted: &str| {
            let mut topics = trash.topics();
            let found = select(topics.values_mut(), name, wanted);
            found.map(|topic| topic.id.0.as_u128())
        };
        assert_eq!(select("a", "latest"), Some(1));
        let id = |number| TopicId(Uuid::from_u128(number)).to_string();
        assert_eq!(select("a", &id(3)), Some(3));
        assert_eq!(select("a", &id(4)), None, "another name");
        assert_eq!(select("c", "latest"), None);
        assert_eq!((select("a", ONLY), select("b", ONLY)), (None, Some(4)));
        assert_eq!(select("a", "Latest"), None);
    }

    #[test]
    fn topics_expire_unless_they_are_being_brought_back() {
        let trash = trash();
        let expired = |now| {
            let expired = trash.expired(Timestamp(now)).into_iter();
            expired.map(|id| id.0.as_u128()).collect::<Vec<_>>()
        };
        assert_eq!(expired(109), []);
        assert_eq!(expired(120), [2, 3]);
        trash
            .topics()
            .values_mut()
            .for_each(|topic| topic.is_returning = true);
        assert_eq!(expired(1000), []);
    }
}
