//! The idempotent producers of dead letters. Whether a batch was written is unknown if replicas or another broker do not answer in
//! time. It is then sent again as it was, with the same sequence numbers, so that the log has it only once.

use std::collections::HashMap;

use ottla_protocol::ResponseError;
use ottla_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, Sequence, TopicId};
use ottla_protocol::record::{BatchBuilder, ValidBatch};

/// The partition that a batch is for.
pub(super) type Place = (TopicId, PartitionIndex);

/// A producer, which writes one batch at a time.
#[derive(Debug)]
pub(super) struct DeadLetterProducer {
    id: ProducerId,
    sequences: HashMap<Place, Sequence>,
    unconfirmed: Option<DeadLetterBatch>,
}

/// A batch of dead letters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DeadLetterBatch {
    place: Place,
    /// Offset of the record from which its dead letters begin.
    from: i64,
    /// Offset of the record from which those of the next batch begin.
    pub(super) after: i64,
    pub(super) batch: ValidBatch,
}

impl DeadLetterProducer {
    /// A producer that has written nothing yet.
    pub(super) fn new(id: ProducerId) -> Self {
        Self {
            id,
            sequences: HashMap::new(),
            unconfirmed: None,
        }
    }

    /// Whether nothing is unconfirmed, so that anything can be written next.
    pub(super) fn is_idle(&self) -> bool {
        self.unconfirmed.is_none()
    }

    /// Whether the dead letters from `from` on can be written to `place`. They cannot if something else is unconfirmed, whose
    /// sequence numbers may be used or not.
    pub(super) fn can_write(&self, place: Place, from: i64) -> bool {
        let mut unconfirmed = self.unconfirmed.iter();
        unconfirmed.all(|batch| (batch.place, batch.from) == (place, from))
    }

    /// The batch that has to be sent again.
    pub(super) fn unconfirmed(&self) -> Option<&DeadLetterBatch> {
        self.unconfirmed.as_ref()
    }

    /// Number the records of a new batch, which is unconfirmed from now on.
    pub(super) fn number(
        &mut self,
        place: Place,
        (from, after): (i64, i64),
        records: BatchBuilder,
    ) -> Result<DeadLetterBatch, ResponseError> {
        let next = self.sequences.entry(place).or_insert(Sequence(0));
        let batch = records.producer(self.id, ProducerEpoch(0), *next).build();
        let batch = DeadLetterBatch {
            place,
            from,
            after,
            batch: batch.map_err(|_| ResponseError::UnknownServerError)?,
        };
        self.unconfirmed = Some(batch.clone());
        Ok(batch)
    }

    /// The batch is written.
    pub(super) fn confirm(&mut self) {
        if let Some(written) = self.unconfirmed.take()
            && let Some(next) = self.sequences.get_mut(&written.place)
        {
            *next = next.plus(written.batch.header().records_count());
        }
    }
}

/// Whether a batch will never be accepted as it is, so that its dead letters need a new one of another producer.
pub(super) fn is_final(error: ResponseError) -> bool {
    use ResponseError::{
        CorruptMessage, InvalidProducerEpoch, InvalidRecord, InvalidTimestamp, MessageTooLarge,
        OutOfOrderSequenceNumber, RecordListTooLarge, UnknownProducerId,
    };
    matches!(
        error,
        CorruptMessage
            | InvalidProducerEpoch
            | InvalidRecord
            | InvalidTimestamp
            | MessageTooLarge
            | OutOfOrderSequenceNumber
            | RecordListTooLarge
            | UnknownProducerId
    )
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::Timestamp;

    use super::*;

    fn records(count: i64) -> BatchBuilder {
        let mut records = BatchBuilder::new();
        for at in 0..count {
            records.append(Timestamp(at), None, None);
        }
        records
    }

    #[test]
    fn a_batch_is_repeated_until_it_is_confirmed() {
        let (one, other) = (
            (TopicId::default(), PartitionIndex(0)),
            (TopicId::default(), PartitionIndex(1)),
        );
        let mut producer = DeadLetterProducer::new(ProducerId(7));
        let mut write = |place, from, count| {
            let batch = producer
                .number(place, (from, from + count), records(count))
                .unwrap();
            assert!(producer.can_write(place, from) && !producer.is_idle());
            assert!(!producer.can_write(place, from + 1) && !producer.can_write(other, 1_000));
            assert_eq!(producer.unconfirmed(), Some(&batch));
            producer.confirm();
            assert!(producer.is_idle() && producer.can_write(other, 1_000));
            let header = batch.batch.header();
            (header.producer_id().0, header.base_sequence().0)
        };
        assert_eq!(write(one, 10, 3), (7, 0));
        assert_eq!(write(one, 13, 2), (7, 3));
        assert_eq!(
            write(other, 15, 1),
            (7, 0),
            "each partition has its own sequence"
        );
        assert_eq!(write(one, 16, 1), (7, 5));
    }
}
