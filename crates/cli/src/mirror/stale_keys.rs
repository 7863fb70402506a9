//! Finds the keys of a compacted partition that the source has deleted, and that still have a value here.
//!
//! Compaction removes a record only for a later one with its key, or because its transaction was aborted. If a record is
//! only here and has no such explanation, the mirror has missed its tombstone.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};

use ottla_client::mirror::batches::Batch;
use ottla_client::mirror::comparison::records;
use ottla_protocol::ids::{Offset, ProducerId};
use ottla_protocol::record::{EndTxnMarker, RecordError};

/// The keys that are followed at a time.
const MAX_KEYS: usize = 3_000_000;

#[derive(Default)]
pub(super) struct StaleKeys {
    hasher: RandomState,
    /// The offsets of the records that nothing explains so far, by the hashes of their keys.
    unexplained: HashMap<u64, Offset>,
    /// Those of them whose transactions have not ended.
    undecided: HashMap<ProducerId, Vec<(u64, Offset)>>,
    pub(super) is_incomplete: bool,
}

impl StaleKeys {
    /// Takes the next batch of this cluster, with what the source has left of it.
    pub(super) fn ours(
        &mut self,
        ours: &Batch<'_>,
        theirs: Option<&Batch<'_>>,
    ) -> Result<(), RecordError> {
        let (header, count) = (&ours.header, ours.header.records_count());
        if header.is_control() {
            return self.end_transaction(ours);
        }
        if count == 0
            || theirs.is_some_and(|it| it.header.records_count() == count && it.body == ours.body)
        {
            return self.replace(ours);
        }
        let mut kept = Vec::new();
        if let Some(theirs) = theirs.filter(|it| it.header.records_count() > 0) {
            let mut records = records(theirs)?;
            while let Some((offset, _)) = records.next()? {
                kept.push(offset);
            }
        }
        let mut records = records(ours)?;
        while let Some((offset, record)) = records.next()? {
            let key = self.hasher.hash_one(record.key);
            self.unexplained.remove(&key);
            if record.key.is_none() || record.value.is_none() || kept.binary_search(&offset).is_ok()
            {
                continue;
            }
            if self.unexplained.len() >= MAX_KEYS {
                self.is_incomplete = true;
                continue;
            }
            self.unexplained.insert(key, offset);
            if header.is_transactional() {
                self.undecided
                    .entry(header.producer_id())
                    .or_default()
                    .push((key, offset));
            }
        }
        Ok(())
    }

    /// Takes a later batch of either cluster, whose records explain the earlier ones with their keys.
    pub(super) fn replace(&mut self, batch: &Batch<'_>) -> Result<(), RecordError> {
        if self.unexplained.is_empty()
            || batch.header.is_control()
            || batch.header.records_count() == 0
        {
            return Ok(());
        }
        let mut records = records(batch)?;
        while let Some((_, record)) = records.next()? {
            self.unexplained.remove(&self.hasher.hash_one(record.key));
        }
        Ok(())
    }

    fn end_transaction(&mut self, marker: &Batch<'_>) -> Result<(), RecordError> {
        let Some(written) = self.undecided.remove(&marker.header.producer_id()) else {
            return Ok(());
        };
        let mut records = records(marker)?;
        let marker = records
            .next()?
            .and_then(|(_, record)| EndTxnMarker::parse(&record));
        if marker.is_none_or(|it| !it.committed) {
            self.forget(written);
        }
        Ok(())
    }

    fn forget(&mut self, records: Vec<(u64, Offset)>) {
        for (key, offset) in records {
            if self.unexplained.get(&key) == Some(&offset) {
                self.unexplained.remove(&key);
            }
        }
    }

    /// The number of such keys so far, and the first of their offsets. Transactions that are still open may be aborted.
    pub(super) fn found(&mut self) -> Option<(usize, Offset)> {
        for written in std::mem::take(&mut self.undecided).into_values() {
            self.forget(written);
        }
        Some((self.unexplained.len(), *self.unexplained.values().min()?))
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::{ProducerEpoch, Sequence, Timestamp};
    use ottla_protocol::record::{BatchBuilder, ValidBatch};

    use super::*;

    /// A lower-case letter is a key with a value, `A` the tombstone of `a`, `t` a transaction's record, and `+` and `-` are
    /// its markers. The source no longer has those that `?` follows.
    fn stale(log: &str) -> usize {
        let (mut keys, now, id, epoch) = (
            StaleKeys::default(),
            Timestamp(1),
            ProducerId(1),
            ProducerEpoch(0),
        );
        for (offset, word) in (0..).zip(log.split_whitespace()) {
            let letter = word.as_bytes()[0];
            let mut made: ValidBatch = if letter.is_ascii_alphabetic() {
                let mut builder = match letter {
                    b't' => BatchBuilder::new()
                        .producer(id, epoch, Sequence(0))
                        .transactional(),
                    _ => BatchBuilder::new(),
                };
                let key = [letter.to_ascii_lowercase()];
                builder.append(now, Some(&key), letter.is_ascii_lowercase().then_some(&key));
                builder.build().unwrap()
            } else {
                let marker = EndTxnMarker {
                    committed: letter == b'+',
                    coordinator_epoch: 0,
                };
                marker.batch(id, epoch, now).unwrap()
            };
            made.header_mut().set_base_offset(Offset(offset));
            let batch = Batch {
                header: *made.header(),
                body: made.body(),
            };
            keys.ours(&batch, (!word.ends_with('?')).then_some(&batch))
                .unwrap();
        }
        keys.found().map_or(0, |(count, _)| count)
    }

    #[test]
    fn only_a_value_that_nothing_has_replaced_is_stale() {
        for log in [
            "a b", "a? b a", "a? A", "a? a? A?", "t? -?", "t?", "t? + t +",
        ] {
            assert_eq!(stale(log), 0, "{log}");
        }
        for log in ["a? b", "a? A? a?", "t? +?", "t? - t? +"] {
            assert_eq!(stale(log), 1, "{log}");
        }
    }
}
