//! Sorting for code that is not hot, compiled once.
//!
//! The standard library compiles its sort for every element type and comparison, about 8 KB each time, and again for
//! every iterator that is collected into a B-tree. Each pair of key and value types of a B-tree adds as much. These
//! functions sort indexes instead, which takes about twice as long. All of them are stable.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// The sorts of a slice.
pub(crate) trait ColdSort<T> {
    /// As `sort_by`.
    fn cold_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// As `sort_by_key`.
    fn cold_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.cold_sort_by(|a, b| key(a).cmp(&key(b)));
    }

    /// As `sort`.
    fn cold_sort(&mut self)
    where
        T: Ord,
    {
        self.cold_sort_by(T::cmp);
    }
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let order = sorted_indexes(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        rearrange(order, &mut |a, b| self.swap(a, b));
    }
}

/// The ways to collect an iterator in order.
pub(crate) trait ColdCollect: Iterator + Sized {
    /// As `collect`, but by inserting the pairs.
    fn collect_map<K: Ord, V>(self) -> BTreeMap<K, V>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut map = BTreeMap::new();
        for (key, value) in self {
            map.insert(key, value);
        }
        map
    }

    /// As `collect`, but by inserting the items.
    fn collect_set(self) -> BTreeSet<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut set = BTreeSet::new();
        for item in self {
            set.insert(item);
        }
        set
    }

    /// Each item once, in ascending order.
    fn distinct(self) -> Vec<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut items: Vec<_> = self.collect();
        items.cold_sort();
        items.dedup();
        items
    }

    /// Each key once, in ascending order, with its values in the order in which they came.
    fn grouped<K: Ord, V>(self) -> Vec<(K, Vec<V>)>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut pairs: Vec<(K, V)> = self.collect();
        pairs.cold_sort_by(|a, b| a.0.cmp(&b.0));
        let mut groups: Vec<(K, Vec<V>)> = Vec::new();
        for (key, value) in pairs {
            match groups.last_mut() {
                Some((last, values)) if *last == key => values.push(value),
                _ => groups.push((key, vec![value])),
            }
        }
        groups
    }

    /// Each key once, in ascending order, with its last value.
    fn latest<K: Ord, V>(self) -> Vec<(K, V)>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut pairs: Vec<(K, V)> = self.collect();
        pairs.cold_sort_by(|a, b| a.0.cmp(&b.0));
        pairs.dedup_by(|later, kept| {
            let is_same = later.0 == kept.0;
            if is_same {
                std::mem::swap(later, kept);
            }
            is_same
        });
        pairs
    }
}

impl<I: Iterator> ColdCollect for I {}

#[inline(never)]
fn sorted_indexes(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    if len < 2 {
        return Vec::new();
    }
    let mut order: Vec<usize> = (0..len).collect();
    order.sort_by(|a, b| compare(*a, *b));
    order
}

/// Move the element at `order[index]` to each `index`, cycle by cycle.
#[inline(never)]
fn rearrange(mut order: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..order.len() {
        let mut at = start;
        loop {
            let from = std::mem::replace(&mut order[at], at);
            if from == start {
                break;
            }
            swap(at, from);
            at = from;
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn results_are_those_of_the_standard_library() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            let len = random.index(100);
            let pairs: Vec<_> = (0..len).map(|at| (random.below(20), at)).collect();
            let all = || pairs.iter().copied();

            let (mut ours, mut theirs) = (pairs.clone(), pairs.clone());
            ours.cold_sort_by_key(|(key, _)| *key);
            theirs.sort_by_key(|(key, _)| *key);
            assert_eq!(ours, theirs);

            let map: BTreeMap<_, _> = all().collect();
            assert_eq!(all().collect_map(), map);
            assert_eq!(all().latest(), Vec::from_iter(map));

            let keys: BTreeSet<_> = all().map(|(key, _)| key).collect();
            assert_eq!(all().map(|(key, _)| key).collect_set(), keys);
            assert_eq!(all().map(|(key, _)| key).distinct(), Vec::from_iter(keys));

            let mut groups = BTreeMap::<_, Vec<_>>::new();
            all().for_each(|(key, value)| groups.entry(key).or_default().push(value));
            assert_eq!(all().grouped(), Vec::from_iter(groups));
        }
    }
}
