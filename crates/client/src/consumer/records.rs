//! Reads the records of a Fetch response: those of aborted transactions and the markers of transactions are left out. No I/O.

use std::collections::HashSet;
use std::ops::ControlFlow;

use bytes::Bytes;
use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};
use ottla_protocol::record::stored::split_stored;
use ottla_protocol::record::{ControlType, Record, ValidBatch};

/// Decompressed records of a batch, bytes. They are read as a stream, so this is no matter of memory.
const MAX_CONTENT: usize = 2 << 30;

/// What one response has of a partition.
#[derive(Clone, Debug)]
pub struct Fetched {
    /// The partition.
    pub partition: TopicPartition,
    /// The first offset that was asked for; the first batch may begin before it.
    pub from: Offset,
    /// The offset after the last that is wanted.
    pub until: Option<Offset>,
    pub(super) batches: Bytes,
    /// Producer and first offset of the aborted transactions in the batches.
    pub(super) aborted: Vec<(i64, Offset)>,
}

/// Batches that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{partition}, offset {offset}: {reason}")]
pub struct UnreadableBatch {
    partition: TopicPartition,
    offset: Offset,
    reason: String,
}

impl Fetched {
    /// Size of the batches in bytes.
    pub fn size(&self) -> usize {
        self.batches.len()
    }

    /// The offset to continue at. A response can end within a batch, which comes again as a whole.
    pub fn next_offset(&self) -> Offset {
        let mut next = self.from;
        let mut rest = &self.batches[..];
        while let Some((header, _, after)) = split_stored(rest) {
            next = next.max(header.next_offset());
            rest = after;
        }
        next
    }

    /// Whether there is no complete batch although there are bytes.
    pub(super) fn is_unreadable(&self) -> bool {
        !self.batches.is_empty() && split_stored(&self.batches).is_none()
    }

    /// Pass the records to `each` until it breaks.
    ///
    /// # Errors
    /// Fails when a batch is damaged.
    pub fn records<B>(
        &self,
        mut each: impl FnMut(Offset, Timestamp, &Record<'_>) -> ControlFlow<B>,
    ) -> Result<ControlFlow<B>, UnreadableBatch> {
        let mut aborted = self.aborted.clone();
        aborted.sort_by_key(|(_, first)| *first);
        let mut aborted = aborted.into_iter().peekable();
        let mut aborting = HashSet::new();
        let mut rest = self.batches.clone();
        while let Some((header, bytes, _)) = split_stored(&rest) {
            let size = bytes.len();
            let bytes = rest.split_to(size);
            let offset = header.base_offset();
            if self.until.is_some_and(|until| offset >= until) {
                break;
            }
            let failed = |reason: String| UnreadableBatch {
                partition: self.partition.clone(),
                offset,
                reason: format!(
                    "{reason}; the next batch begins at offset {}",
                    header.next_offset()
                ),
            };
            if !header.matches_crc(&bytes) {
                return Err(failed(
                    "the batch is damaged: its checksum is wrong".to_owned(),
                ));
            }
            let batch = ValidBatch::from_stored(header, &bytes)
                .map_err(|error| failed(error.to_string()))?;
            let header = batch.header();
            while let Some((producer, _)) =
                aborted.next_if(|(_, first)| *first <= header.last_offset())
            {
                aborting.insert(producer);
            }
            let producer = header.producer_id().0;
            let mut records = batch
                .records(MAX_CONTENT)
                .map_err(|error| failed(error.to_string()))?;
            if header.is_control() {
                let marker = records.next().map_err(|error| failed(error.to_string()))?;
                let kind = marker.and_then(|marker| ControlType::parse_key(marker.key?));
                if kind == Some(ControlType::Abort) {
                    aborting.remove(&producer);
                }
                continue;
            }
            if header.is_transactional() && aborting.contains(&producer) {
                continue;
            }
            while let Some(record) = records.next().map_err(|error| failed(error.to_string()))? {
                let offset = header.base_offset().plus(record.offset_delta.into());
                // The offset of a record that no broker has checked says nothing about those that follow.
                if offset < self.from || self.until.is_some_and(|until| offset >= until) {
                    continue;
                }
                let flow = each(offset, header.timestamp_of(&record), &record);
                if flow.is_break() {
                    return Ok(flow);
                }
            }
        }
        Ok(ControlFlow::Continue(()))
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence};
    use ottla_protocol::record::{BatchBuilder, EndTxnMarker};

    use super::*;

    fn batch(base: i64, producer: i64, transactional: bool, values: &[&str]) -> Vec<u8> {
        let (id, epoch) = (ProducerId(producer), ProducerEpoch(0));
        let mut builder =
            BatchBuilder::new()
                .base_offset(Offset(base))
                .producer(id, epoch, Sequence(0));
        if transactional {
            builder = builder.transactional();
        }
        for value in values {
            builder.append(Timestamp(base), None, Some(value.as_bytes()));
        }
        builder.build().unwrap().to_bytes().to_vec()
    }

    fn marker(base: i64, producer: i64, committed: bool) -> Vec<u8> {
        let marker = EndTxnMarker {
            committed,
            coordinator_epoch: 0,
        };
        let batch = marker.batch(ProducerId(producer), ProducerEpoch(0), Timestamp(base));
        let mut batch = batch.unwrap();
        batch.header_mut().set_base_offset(Offset(base));
        batch.to_bytes().to_vec()
    }

    fn fetched(batches: &[Vec<u8>], aborted: &[(i64, i64)]) -> Fetched {
        let aborted = aborted.iter();
        Fetched {
            partition: TopicPartition {
                topic: "t".to_owned(),
                partition: PartitionIndex(0),
            },
            from: Offset(0),
            until: None,
            batches: batches.concat().into(),
            aborted: aborted.map(|(id, first)| (*id, Offset(*first))).collect(),
        }
    }

    fn values(fetched: &Fetched) -> Vec<(i64, String)> {
        let mut values = Vec::new();
        let flow = fetched.records::<()>(|offset, _, record| {
            let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
            values.push((offset.0, value));
            ControlFlow::Continue(())
        });
        assert_eq!(flow, Ok(ControlFlow::Continue(())));
        values
    }

    fn expected(values: &[(i64, &str)]) -> Vec<(i64, String)> {
        let values = values.iter();
        values
            .map(|(offset, value)| (*offset, (*value).to_owned()))
            .collect()
    }

    #[test]
    fn aborted_transactions_are_left_out() {
        let log = [
            batch(0, 1, true, &["a1"]),
            batch(1, 2, true, &["c1"]),
            batch(2, -1, false, &["plain"]),
            marker(3, 1, false),
            batch(4, 1, true, &["c2"]),
            marker(5, 2, true),
            marker(6, 1, true),
        ];
        let all = expected(&[(1, "c1"), (2, "plain"), (4, "c2")]);
        assert_eq!(values(&fetched(&log, &[(1, 0)])), all);
        assert_eq!(fetched(&log, &[]).next_offset(), Offset(7));
    }

    #[test]
    fn only_the_wanted_offsets_come() {
        let mut part = fetched(&[batch(0, -1, false, &["a", "b", "c", "d"])], &[]);
        (part.from, part.until) = (Offset(1), Some(Offset(3)));
        assert_eq!(values(&part), expected(&[(1, "b"), (2, "c")]));
    }

    #[test]
    fn a_response_may_end_within_a_batch() {
        let whole = [batch(0, -1, false, &["a"]), batch(1, -1, false, &["b"])];
        let mut cut = fetched(&whole, &[]);
        cut.batches.truncate(cut.batches.len() - 1);
        assert_eq!(values(&cut), expected(&[(0, "a")]));
        assert_eq!(cut.next_offset(), Offset(1));
        assert!(!cut.is_unreadable());
        cut.batches.truncate(20);
        assert!(cut.is_unreadable());
    }

    #[test]
    fn damage_is_an_error() {
        let mut bytes = batch(3, -1, false, &["a"]);
        *bytes.last_mut().unwrap() ^= 1;
        let outcome = fetched(&[bytes], &[]).records::<()>(|_, _, _| ControlFlow::Continue(()));
        assert!(
            outcome
                .unwrap_err()
                .to_string()
                .starts_with("t-0, offset 3: ")
        );
    }
}
