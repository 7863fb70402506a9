//! Which partitioner has placed the keys of some records.

use std::collections::BTreeSet;

use ottla_protocol::partitioner::Partitioner;

/// A partitioner fits if it explains this share of the keys, in percent. Others may have been written by hand.
const FITTING: usize = 80;
/// How many more keys than the other it has to explain, so that this is no coincidence.
const CLEAR_LEAD: usize = 4;

/// How well each partitioner explains the partitions of some keys.
#[derive(Debug, Default)]
pub struct KeySample {
    keys: usize,
    /// How many of them are where each of [`Partitioner::ALL`] puts them.
    matches: [usize; 2],
}

impl KeySample {
    /// Of keys and their partitions, in a topic with `count` partitions.
    pub fn from_keys(records: impl Iterator<Item = (Vec<u8>, usize)>, count: usize) -> Self {
        // librdkafka puts the empty key into any partition.
        let distinct = BTreeSet::from_iter(records.filter(|(key, _)| !key.is_empty()));
        let matches = |partitioner: Partitioner| {
            let all = distinct.iter();
            all.filter(|(key, partition)| partitioner.partition(key, count) == *partition)
                .count()
        };
        Self {
            keys: distinct.len(),
            matches: Partitioner::ALL.map(matches),
        }
    }

    /// The partitioner that fits, and fits better than the other.
    pub fn follows(&self) -> Option<Partitioner> {
        self.leads_by(1)
    }

    /// As [`Self::follows`], if that is no coincidence.
    pub fn clearly_follows(&self) -> Option<Partitioner> {
        self.leads_by(CLEAR_LEAD)
    }

    /// Whether the keys were placed in another way, or before partitions were added.
    pub fn follows_neither(&self) -> bool {
        !self.fits(0) && !self.fits(1)
    }

    /// Whether any of the records had a key.
    pub fn has_keys(&self) -> bool {
        self.keys > 0
    }

    fn fits(&self, index: usize) -> bool {
        self.matches[index] * 100 >= self.keys * FITTING
    }

    fn leads_by(&self, lead: usize) -> Option<Partitioner> {
        let leads = |it: &usize| self.fits(*it) && self.matches[*it] >= self.matches[1 - it] + lead;
        (0..2).find(leads).map(|it| Partitioner::ALL[it])
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn the_partitioner_of_many_keys_is_recognized_despite_a_few_others() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            let count = 2 + random.index(30);
            let used = random.one_of(&Partitioner::ALL);
            let keys = Vec::from_iter((0..100).map(|_| random.bytes(8)));
            let placed = keys.iter().enumerate().map(|(number, key)| {
                let shift = usize::from(number < 5);
                (key.clone(), (used.partition(key, count) + shift) % count)
            });
            let sample = KeySample::from_keys(placed, count);
            assert_eq!(
                [sample.follows(), sample.clearly_follows()],
                [Some(used); 2]
            );

            let scattered = keys.into_iter().map(|key| (key, random.index(count)));
            let sample = KeySample::from_keys(scattered, count);
            assert!(sample.follows_neither() && sample.follows().is_none());
        }
    }

    #[test]
    fn one_key_is_no_clear_evidence_however_often_it_comes() {
        let record = (b"key".to_vec(), Partitioner::Crc32.partition(b"key", 1000));
        let sample = KeySample::from_keys(std::iter::repeat_n(record, 50), 1000);
        assert_eq!(sample.follows(), Some(Partitioner::Crc32));
        assert_eq!(sample.clearly_follows(), None);
        let empty = KeySample::from_keys([(Vec::new(), 0)].into_iter(), 1000);
        assert!(empty.follows().is_none() && !empty.follows_neither());
    }
}
