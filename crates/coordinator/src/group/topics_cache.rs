//! Keeps what a group has computed from the topics of the cluster until they change.

use std::sync::{Arc, Mutex};

use ottla_storage::lock::lock;

use super::topics::Topics;

/// A result that depends on the topics, and on a part of a group. A draft shares it with its group. Whichever of them
/// changes that part has to [`Self::reset`] it.
#[derive(Clone, Debug, Default)]
pub(super) struct TopicsCache<T>(Arc<Mutex<Option<(u64, T)>>>);

impl<T: Copy> TopicsCache<T> {
    /// The result of `compute`, which is called only if that may have changed.
    pub(super) fn get(&self, topics: &dyn Topics, compute: impl FnOnce() -> T) -> T {
        // Read first: a change during the computation then counts the next time.
        let Some(changes) = topics.changes() else {
            return compute();
        };
        let known = lock(&self.0).filter(|(at, _)| *at == changes);
        if let Some((_, value)) = known {
            return value;
        }
        let value = compute();
        *lock(&self.0) = Some((changes, value));
        value
    }

    /// Forget the result. Other copies keep it.
    pub(super) fn reset(&mut self) {
        self.0 = Arc::default();
    }
}

/// It is no part of the state of a group.
impl<T> PartialEq for TopicsCache<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}
