//! Collects an iterator into a sorted list without repeated keys.

/// The ways to collect an iterator in order.
pub trait InOrder: Iterator + Sized {
    /// Each item once, in ascending order.
    fn distinct(self) -> Vec<Self::Item>
    where
        Self::Item: Ord,
    {
        let mut items: Vec<_> = self.collect();
        items.sort();
        items.dedup();
        items
    }

    /// Each key once, in ascending order, with its values in the order in which they came.
    fn grouped<K: Ord, V>(self) -> Vec<(K, Vec<V>)>
    where
        Self: Iterator<Item = (K, V)>,
    {
        let mut pairs: Vec<(K, V)> = self.collect();
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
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
        pairs.sort_by(|a, b| a.0.cmp(&b.0));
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

impl<I: Iterator> InOrder for I {}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn results_are_those_of_the_standard_library() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            let len = random.index(100);
            let pairs: Vec<_> = (0..len).map(|at| (random.below(20), at)).collect();
            let all = || pairs.iter().copied();

            let map: BTreeMap<_, _> = all().collect();
            assert_eq!(all().latest(), Vec::from_iter(map));

            let keys: BTreeSet<_> = all().map(|(key, _)| key).collect();
            assert_eq!(all().map(|(key, _)| key).distinct(), Vec::from_iter(keys));

            let mut groups = BTreeMap::<_, Vec<_>>::new();
            all().for_each(|(key, value)| groups.entry(key).or_default().push(value));
            assert_eq!(all().grouped(), Vec::from_iter(groups));
        }
    }
}
