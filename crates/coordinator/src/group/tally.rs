//! Counts by key, which a group keeps up to date so that no request has to walk its members.

use std::borrow::Borrow;

use super::shared_map::SharedMap;

/// How often each key occurs. Keys that do not occur are left out.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Tally<K: Ord>(SharedMap<K, usize>);

impl<K: Ord> Default for Tally<K> {
    fn default() -> Self {
        Self(SharedMap::default())
    }
}

impl<K: Ord + Clone> Tally<K> {
    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.0.get(key).copied().unwrap_or(0)
    }

    /// The keys in ascending order, with their counts.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, usize)> {
        self.0.iter().map(|(key, count)| (key, *count))
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.keys()
    }

    /// Count the key once more. True if it is new.
    pub(super) fn add(&mut self, key: &K) -> bool {
        if let Some(count) = self.0.get_mut(key) {
            *count += 1;
            return false;
        }
        self.0.insert(key.clone(), 1);
        true
    }

    /// Count the key once less. True if it is gone.
    pub(super) fn subtract(&mut self, key: &K) -> bool {
        let count = self.0.get_mut(key);
        debug_assert!(count.is_some(), "invariant: the key was counted");
        if let Some(count) = count.filter(|count| **count > 1) {
            *count -= 1;
            return false;
        }
        self.0.remove(key);
        true
    }

    /// Count `after` in the place of `before`. True if a key is new or gone.
    pub(super) fn replace(&mut self, before: Option<&K>, after: Option<&K>) -> bool {
        if before == after {
            return false;
        }
        let is_new = after.is_some_and(|key| self.add(key));
        before.is_some_and(|key| self.subtract(key)) || is_new
    }

    /// Panic unless these are the keys that were counted.
    #[cfg(test)]
    #[track_caller]
    pub(super) fn assert_counts(&self, keys: impl IntoIterator<Item = K>)
    where
        K: std::fmt::Debug,
    {
        let mut expected = std::collections::BTreeMap::<K, usize>::new();
        for key in keys {
            *expected.entry(key).or_default() += 1;
        }
        let counted = self.iter().map(|(key, count)| (key.clone(), count));
        assert_eq!(Vec::from_iter(counted), Vec::from_iter(expected));
    }
}
