//! Which open transactions have committed an offset for each partition of a group (`OpenTransactions`).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::steps::step;

/// Group, topic, partition and producer id.
type Entry = (Arc<str>, Arc<str>, i32, i64);

/// An index of the pending offsets of a shard.
#[derive(Debug, Default, PartialEq)]
pub(super) struct OpenTransactions(BTreeSet<Entry>);

impl OpenTransactions {
    /// The names are shared with the pending offsets, whose memory is counted.
    pub(super) fn insert(&mut self, group: &Arc<str>, topic: &Arc<str>, index: i32, producer: i64) {
        (self.0).insert((Arc::clone(group), Arc::clone(topic), index, producer));
    }

    pub(super) fn remove(&mut self, (group, topic, partition): (&str, &str, i32), producer: i64) {
        (self.0).remove(&(group.into(), topic.into(), partition, producer));
    }

    /// The producers with an offset for the partition, in ascending order.
    pub(super) fn producers(&self, at: (&str, &str, i32)) -> impl Iterator<Item = i64> {
        let entries = self.starting_at(at);
        let entries = entries.take_while(move |it| (&*it.0, &*it.1, it.2) == at);
        entries.map(|(.., producer)| *producer)
    }

    /// The partitions of a group with an offset, once for each producer.
    pub(super) fn partitions(&self, group: &str) -> impl Iterator<Item = (&Arc<str>, i32)> {
        let entries = self.starting_at((group, "", i32::MIN));
        let entries = entries.take_while(move |it| *it.0 == *group);
        entries.map(|(_, topic, partition, _)| (topic, *partition))
    }

    fn starting_at(&self, at: (&str, &str, i32)) -> impl Iterator<Item = &Entry> + use<'_> {
        // Most shards have none, and then nothing has to be allocated.
        let first = (!self.0.is_empty()).then(|| (at.0.into(), at.1.into(), at.2, i64::MIN));
        let entries = first.map(|first: Entry| self.0.range(first..));
        entries.into_iter().flatten().inspect(|_| step())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use ottla_protocol::ids::{Offset, ProducerId};
    use ottla_protocol::testing::{Random, seeds};

    use crate::group::offsets::Offsets;
    use crate::group::records::{OffsetCommitKey, OffsetCommitValue};
    use crate::group::steps::STEPS;

    fn key(group: &str, topic: &str, partition: i32) -> OffsetCommitKey {
        OffsetCommitKey {
            group: group.to_owned(),
            topic: topic.to_owned(),
            partition,
        }
    }

    fn commit(offsets: &mut Offsets, producer: i64, key: &OffsetCommitKey) {
        let value = OffsetCommitValue::default();
        offsets.replay(Offset(0), ProducerId(producer), key, value);
    }

    #[test]
    fn the_index_has_what_transactions_have_committed_and_not_ended() {
        let groups = ["", "g", "gg"];
        let places = groups.map(|group| [("t", 0), ("t", 1), ("u", 0)].map(|it| (group, it)));
        for seed in seeds(50) {
            let (mut random, mut offsets) = (Random(seed), Offsets::default());
            let mut open = BTreeSet::new();
            for _ in 0..60 {
                let place @ (group, (topic, index)) = places.as_flattened()[random.index(9)];
                let producer = random.below(4) as i64;
                match random.below(5) {
                    0 => {
                        offsets.replay_tombstone(&key(group, topic, index));
                        open.retain(|(_, at)| *at != place);
                    }
                    1 => {
                        offsets.replay_end_transaction(ProducerId(producer), false);
                        open.retain(|(of, _)| *of != producer);
                    }
                    _ => {
                        commit(&mut offsets, producer, &key(group, topic, index));
                        open.insert((producer, place));
                    }
                }
                for place @ (group, (topic, index)) in places.as_flattened() {
                    let expected = open.iter().filter(|(_, at)| at == place).map(|it| it.0);
                    let found = offsets.pending_of(group, topic, *index).map(|id| id.0);
                    assert!(found.eq(expected), "seed {seed}");
                    let of_group = open.iter().filter(|(_, at)| at.0 == *group);
                    let expected = BTreeSet::from_iter(of_group.map(|(_, at)| at.1));
                    assert_eq!(offsets.has_open_transaction(group), !expected.is_empty());
                    let found = offsets.partitions(group);
                    assert!(found.iter().map(|it| (&*it.0, it.1)).eq(expected));
                }
                assert_eq!(offsets.bytes() == 0, open.is_empty(), "seed {seed}");
            }
        }
    }

    #[test]
    fn a_partition_is_looked_up_without_a_walk_over_the_transactions() {
        let mut offsets = Offsets::default();
        for producer in 0..500 {
            commit(&mut offsets, producer.into(), &key("g", "t", producer));
        }
        STEPS.set(0);
        assert!(offsets.is_pending("g", "t", 499) && !offsets.is_pending("g", "s", 0));
        assert_eq!(STEPS.get(), 2);
    }
}
