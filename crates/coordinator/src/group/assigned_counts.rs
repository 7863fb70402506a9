//! How many partitions of each topic, or tasks of each subtopology, a group has assigned. Its memory depends on that.

use super::shared_map::SharedMap;
use super::tally::Tally;

/// Where partitions or tasks are counted.
#[derive(Clone, Copy, Debug)]
pub(super) enum Side {
    /// What members have, or still have to revoke.
    Current,
    /// The target assignment.
    Target,
}

/// The counts of both sides by key. The higher one counts, so nothing changes while partitions move between members.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct AssignedCounts<K: Ord> {
    by_key: SharedMap<K, [usize; 2]>,
    /// The number of keys with each count.
    by_count: Tally<usize>,
}

impl<K: Ord> Default for AssignedCounts<K> {
    fn default() -> Self {
        Self {
            by_key: SharedMap::default(),
            by_count: Tally::default(),
        }
    }
}

impl<K: Ord + Clone> AssignedCounts<K> {
    pub(super) fn get(&self, key: &K) -> usize {
        self.by_key.get(key).map_or(0, higher)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&K, usize)> {
        self.by_key.iter().map(|(key, sides)| (key, higher(sides)))
    }

    /// The sum of `cost` for the counts of all keys.
    pub(super) fn sum(&self, cost: impl Fn(usize) -> usize) -> usize {
        let counts = self.by_count.iter();
        counts.map(|(count, keys)| keys * cost(*count)).sum()
    }

    /// Count `after` in the place of `before`.
    pub(super) fn replace<'a>(
        &mut self,
        side: Side,
        before: impl Iterator<Item = (&'a K, usize)> + Clone,
        after: impl Iterator<Item = (&'a K, usize)> + Clone,
    ) where
        K: 'a,
    {
        if !before.clone().eq(after.clone()) {
            before.for_each(|(key, less)| self.change(key, side, |count| count - less));
            after.for_each(|(key, more)| self.change(key, side, |count| count + more));
        }
    }

    fn change(&mut self, key: &K, side: Side, change: impl FnOnce(usize) -> usize) {
        let before = self.by_key.get(key).copied();
        let mut after = before.unwrap_or_default();
        after[side as usize] = change(after[side as usize]);
        let after = Some(after).filter(|sides| higher(sides) > 0);
        let counts = [before, after].map(|sides| sides.as_ref().map(higher));
        self.by_count
            .replace(counts[0].as_ref(), counts[1].as_ref());
        self.by_key.set(key.clone(), after);
    }

    /// Panic unless these are the numbers that were counted.
    #[cfg(test)]
    #[track_caller]
    pub(super) fn assert_counts<'a>(
        &self,
        current: impl Iterator<Item = (&'a K, usize)>,
        target: impl Iterator<Item = (&'a K, usize)>,
    ) where
        K: std::fmt::Debug + 'a,
    {
        let mut expected = std::collections::BTreeMap::<&K, [usize; 2]>::new();
        let both = current.map(|it| (0, it)).chain(target.map(|it| (1, it)));
        for (side, (key, count)) in both.filter(|(_, (_, count))| *count > 0) {
            expected.entry(key).or_default()[side] += count;
        }
        self.by_count.assert_counts(expected.values().map(higher));
        let counted = self.by_key.iter().map(|(key, sides)| (key, *sides));
        assert_eq!(Vec::from_iter(counted), Vec::from_iter(expected));
    }
}

fn higher([current, target]: &[usize; 2]) -> usize {
    *current.max(target)
}
