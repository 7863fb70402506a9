//! Finds the partition of a key from where the topic has its records, for a user who names no partitioner. No I/O.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};

use ottla_client::key_sample::KeySample;
use ottla_protocol::partitioner::Partitioner;
use thiserror::Error;

/// Why the partition of a key is not known.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub(super) enum Unsure {
    #[error("its recent records fit both partitioners")]
    FitsBoth,
    #[error("its recent records follow neither partitioner, as after partitions were added")]
    FitsNeither,
    #[error("a short search has not read all its records, and a key may be in any partition")]
    SearchIsIncomplete,
}

/// What the recent records of a topic show.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyLayout {
    partitioner: Result<Partitioner, Unsure>,
    count: usize,
}

impl KeyLayout {
    /// For a topic with `count` partitions. `is_whole` says that the sample has all its records.
    pub(super) fn new(sample: &KeySample, is_whole: bool, count: usize) -> Self {
        let partitioner = match sample.follows() {
            Some(followed) => Ok(followed),
            None if sample.follows_neither() => Err(Unsure::FitsNeither),
            // Either one finds all keys that there are.
            None if is_whole || !sample.has_keys() => Ok(Partitioner::default()),
            None => Err(Unsure::FitsBoth),
        };
        Self { partitioner, count }
    }

    /// The partition into which the topic's producers put `key`.
    pub(super) fn partition(self, key: &[u8]) -> Result<usize, Unsure> {
        let by = |partitioner: Partitioner| partitioner.partition(key, self.count);
        match self.partitioner {
            Err(Unsure::FitsBoth) if by(Partitioner::Murmur2) == by(Partitioner::Crc32) => {
                Ok(by(Partitioner::Murmur2))
            }
            partitioner => partitioner.map(by),
        }
    }
}

/// The keys that have a value in another partition than their [`KeyLayout`] gives. A tombstone must go there as well.
pub(super) struct StrayKeys {
    layout: KeyLayout,
    /// The hash of a key, and a partition. A collision only causes a needless tombstone.
    found: BTreeSet<(u64, usize)>,
    hasher: RandomState,
    /// Whether all records of the topic were added.
    pub(super) is_complete: bool,
}

impl StrayKeys {
    pub(super) fn new(layout: KeyLayout) -> Self {
        Self {
            layout,
            found: BTreeSet::new(),
            hasher: RandomState::new(),
            is_complete: false,
        }
    }

    /// Note the next record of a partition, and return the number of stray keys.
    pub(super) fn add(&mut self, key: &[u8], partition: usize, has_value: bool) -> usize {
        if self.layout.partition(key) != Ok(partition) {
            let place = (self.hasher.hash_one(key), partition);
            if has_value {
                self.found.insert(place);
            } else {
                self.found.remove(&place);
            }
        }
        self.found.len()
    }

    /// The partitions that need a tombstone for `key`. There is at least one.
    pub(super) fn partitions(&self, key: &[u8]) -> Result<Vec<usize>, Unsure> {
        let usual = self.layout.partition(key).ok();
        // The search begins with the oldest records, so it soon finds those from before partitions were added.
        if !self.is_complete && (usual.is_none() || !self.found.is_empty()) {
            return Err(Unsure::SearchIsIncomplete);
        }
        let hash = self.hasher.hash_one(key);
        let stray = self.found.range((hash, 0)..=(hash, usize::MAX));
        let mut partitions = Vec::from_iter(stray.map(|(_, partition)| *partition).chain(usual));
        if partitions.is_empty() {
            partitions.push(Partitioner::default().partition(key, self.layout.count));
        }
        Ok(partitions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COUNT: usize = 12;

    fn layout(keys: &[Vec<u8>], place: impl Fn(&[u8]) -> usize, is_whole: bool) -> KeyLayout {
        let sample = KeySample::from_keys(keys.iter().map(|it| (it.clone(), place(it))), COUNT);
        KeyLayout::new(&sample, is_whole, COUNT)
    }

    fn keys() -> Vec<Vec<u8>> {
        Vec::from_iter((0..100).map(|number| format!("key-{number}").into_bytes()))
    }

    #[test]
    fn a_key_is_placed_only_if_the_topic_shows_how() {
        let by_crc = |key: &[u8]| Partitioner::Crc32.partition(key, COUNT);
        let by_murmur = |key: &[u8]| Partitioner::Murmur2.partition(key, COUNT);
        let (same, different): (Vec<_>, Vec<_>) = keys()
            .into_iter()
            .partition(|it| by_crc(it) == by_murmur(it));
        let key = &different[0];
        for (layout, expected) in [
            (layout(&keys(), by_crc, false), Ok(by_crc(key))),
            (layout(&[], by_crc, false), Ok(by_murmur(key))),
            (layout(&same, by_crc, true), Ok(by_murmur(key))),
            (layout(&same, by_crc, false), Err(Unsure::FitsBoth)),
            (layout(&keys(), |_| 0, true), Err(Unsure::FitsNeither)),
        ] {
            assert_eq!(layout.partition(key), expected);
        }
        let tied = layout(&same, by_crc, false);
        assert_eq!(tied.partition(&same[0]), Ok(by_crc(&same[0])));
    }

    #[test]
    fn a_tombstone_goes_to_each_partition_with_a_value_of_its_key() {
        let by_crc = |key: &[u8]| Partitioner::Crc32.partition(key, COUNT);
        let mut strays = StrayKeys::new(layout(&keys(), by_crc, false));
        let usual = by_crc(b"key");
        let [earlier, emptied] = [1, 2].map(|shift| (usual + shift) % COUNT);
        strays.add(b"key", usual, true);
        assert_eq!(strays.partitions(b"key"), Ok(vec![usual]));
        for (partition, has_value) in [(earlier, true), (emptied, true), (emptied, false)] {
            strays.add(b"key", partition, has_value);
        }
        assert_eq!(strays.partitions(b"key"), Err(Unsure::SearchIsIncomplete));
        strays.is_complete = true;
        assert_eq!(strays.partitions(b"key"), Ok(vec![earlier, usual]));
    }
}
