//! The topics that the members of a consumer or share group subscribe to by name (`subscribedTopicNames`).

use std::sync::Arc;

use super::footprint::bytes;
use super::tally::Tally;

/// How much more a name takes here than in a list. It has a count, and sorted names leave the map's nodes half empty.
const ENTRY: usize = 40;

/// The names, whether or not the topics exist, with the number of their subscribers.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct SubscribedTopics {
    names: Tally<Arc<str>>,
    bytes: usize,
}

impl SubscribedTopics {
    /// A member subscribes to `after` instead of `before`. True if a name is new to the group, or gone.
    pub(super) fn replace(&mut self, before: &[Arc<str>], after: &[Arc<str>]) -> bool {
        if before == after {
            return false;
        }
        let mut has_changed = false;
        for name in after.iter().filter(|name| self.names.add(name)) {
            self.bytes += ENTRY + bytes(name.len());
            has_changed = true;
        }
        for name in before.iter().filter(|name| self.names.subtract(name)) {
            self.bytes -= ENTRY + bytes(name.len());
            has_changed = true;
        }
        has_changed
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.names.get(name) > 0
    }

    /// In ascending order.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.names.keys().map(|name| &**name)
    }

    /// The memory of this list.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Panic unless these are the names that members subscribe to.
    #[cfg(test)]
    #[track_caller]
    pub(super) fn assert_counts<'a>(&self, names: impl Iterator<Item = &'a Arc<str>>) {
        self.names.assert_counts(names.cloned());
        let entries = self.names().map(|name| ENTRY + bytes(name.len()));
        assert_eq!(self.bytes, entries.sum::<usize>());
    }
}
