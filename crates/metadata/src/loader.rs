//! Builds images from the metadata log: replays records in log order, and returns a delta when it can be published.
//!
//! Metadata transactions (KIP-868) are published as a whole when they end, and are discarded if they are aborted
//! (`MetadataBatchLoader`).

use std::sync::Arc;

use ottla_protocol::ids::{LeaderEpoch, Offset, Timestamp};
use ottla_protocol::record::BatchHeader;

use super::delta::MetadataDelta;
use super::error::MetadataError;
use super::image::{MetadataImage, MetadataProvenance, ReplayError};
use super::record::MetadataRecord;

/// A record from the log or the latest snapshot.
#[derive(Clone, Debug, PartialEq)]
pub struct Replayed {
    /// Offset of the record; for a snapshot the last offset that it includes.
    pub offset: Offset,
    /// Epoch of the record; for a snapshot the epoch of its last record.
    pub epoch: LeaderEpoch,
    /// When the record was appended; for a snapshot the time of its last record.
    pub timestamp: Timestamp,
    /// The record.
    pub record: MetadataRecord,
}

/// Builds metadata images from the records of the log.
#[derive(Debug)]
pub struct MetadataLoader {
    delta: MetadataDelta,
    transaction: Option<Transaction>,
    /// The last published image, if the pending one was started again for a snapshot.
    replaced: Option<Arc<MetadataImage>>,
}

/// An open metadata transaction.
#[derive(Debug)]
struct Transaction {
    start_offset: Offset,
    /// The state before the transaction.
    before: Box<MetadataDelta>,
}

impl MetadataLoader {
    /// Start with `image`.
    pub fn new(image: Arc<MetadataImage>) -> Self {
        Self {
            delta: MetadataDelta::new(image),
            transaction: None,
            replaced: None,
        }
    }

    /// Start again with `empty`, because the next records are those of a snapshot, which replaces the metadata as a whole.
    pub fn restart(&mut self, empty: MetadataImage) {
        let previous = Arc::clone(self.delta.previous());
        self.replaced.get_or_insert(previous);
        self.delta = MetadataDelta::new(Arc::new(empty));
        self.transaction = None;
    }

    /// Replay a record of a snapshot.
    ///
    /// # Errors
    /// The record is invalid.
    pub fn replay_snapshot(&mut self, record: &MetadataRecord) -> Result<(), ReplayError> {
        self.delta.replay(record)
    }

    /// Complete a snapshot, and set the part of the log that it includes.
    pub fn end_snapshot(&mut self, provenance: MetadataProvenance) {
        self.delta.set_provenance(provenance);
    }

    /// Replay a record of the log, with its position.
    ///
    /// # Errors
    /// The record is invalid. The cluster metadata is then unknown, and the broker has to stop.
    pub fn replay(
        &mut self,
        record: &MetadataRecord,
        at: MetadataProvenance,
    ) -> Result<(), ReplayError> {
        match (record, self.transaction.take()) {
            (MetadataRecord::BeginTransaction(_), None) => {
                let before = Box::new(self.delta.clone());
                self.transaction = Some(Transaction {
                    start_offset: at.last_contained_offset,
                    before,
                });
            }
            (MetadataRecord::EndTransaction(_), Some(_)) => {}
            (MetadataRecord::AbortTransaction(_), Some(transaction)) => {
                self.delta = *transaction.before
            }
            (other, transaction) => {
                self.transaction = transaction;
                self.delta.replay(other)?;
            }
        }
        self.delta.set_provenance(at);
        Ok(())
    }

    /// Replay a record as the log has returned it.
    pub fn apply(&mut self, replayed: &Replayed) -> Result<(), MetadataError> {
        let offset = replayed.offset;
        let at = MetadataProvenance {
            last_contained_offset: offset,
            last_contained_epoch: replayed.epoch,
            last_contained_log_time: replayed.timestamp,
        };
        let applied = self.replay(&replayed.record, at);
        applied.map_err(|reason| MetadataError::Replay { offset, reason })
    }

    /// Replay the records of the log's batch with this header.
    pub fn apply_batch(
        &mut self,
        header: &BatchHeader,
        records: Vec<MetadataRecord>,
    ) -> Result<(), MetadataError> {
        for (index, record) in (0..).zip(records) {
            self.apply(&Replayed {
                offset: header.base_offset().plus(index),
                epoch: header.leader_epoch(),
                timestamp: header.max_timestamp(),
                record,
            })?;
        }
        Ok(())
    }

    /// The latest image, including records that cannot be published yet. The controller bases its decisions on it.
    pub fn latest(&self) -> &MetadataImage {
        self.delta.image()
    }

    /// The changes since the last [`Self::publish`].
    pub fn pending(&self) -> &MetadataDelta {
        &self.delta
    }

    /// Start offset of the open metadata transaction, if there is one.
    pub fn open_transaction(&self) -> Option<Offset> {
        self.transaction
            .as_ref()
            .map(|transaction| transaction.start_offset)
    }

    /// Discard the records replayed since the last [`Self::publish`]. Returns false, and changes nothing, inside a
    /// transaction.
    pub fn discard(&mut self) -> bool {
        let is_outside_transaction = self.transaction.is_none();
        if is_outside_transaction {
            self.delta = MetadataDelta::new(Arc::clone(self.delta.previous()));
        }
        is_outside_transaction
    }

    /// The changes since the last call with the new image; `None` if there are none, or inside a transaction.
    pub fn publish(&mut self) -> Option<(MetadataDelta, Arc<MetadataImage>)> {
        let unchanged = self.delta.image().provenance == self.delta.previous().provenance;
        if unchanged || self.transaction.is_some() {
            return None;
        }
        let image = Arc::new(self.delta.image().clone());
        let mut delta = std::mem::replace(&mut self.delta, MetadataDelta::new(image.clone()));
        if let Some(previous) = self.replaced.take() {
            delta = MetadataDelta::between(previous, MetadataImage::clone(&image));
        }
        Some((delta, image))
    }
}

#[cfg(test)]
mod tests {
    use ottla_protocol::ids::{LeaderEpoch, Timestamp, TopicId};
    use uuid::Uuid;

    use super::*;
    use crate::record::{
        AbortTransactionRecord, BeginTransactionRecord, EndTransactionRecord, TopicRecord,
    };

    fn at(offset: i64) -> MetadataProvenance {
        MetadataProvenance {
            last_contained_offset: Offset(offset),
            last_contained_epoch: LeaderEpoch(1),
            last_contained_log_time: Timestamp(7),
        }
    }

    fn topic(number: u128) -> MetadataRecord {
        TopicRecord {
            name: format!("t{number}"),
            topic_id: TopicId(Uuid::from_u128(number)),
        }
        .into()
    }

    /// Replay the records one by one, and return the number of topics in the image published after each.
    fn published(script: &[MetadataRecord]) -> Vec<Option<usize>> {
        let mut loader = MetadataLoader::new(Arc::default());
        let mut step = |(offset, record)| {
            loader.replay(record, at(offset)).unwrap();
            loader.publish().map(|(_, image)| {
                assert_eq!(image.provenance, at(offset));
                image.topics.len()
            })
        };
        (0..).zip(script).map(&mut step).collect()
    }

    #[test]
    fn transaction_is_published_when_it_ends() {
        let script = [
            topic(1),
            BeginTransactionRecord { name: None }.into(),
            topic(2),
            topic(3),
            EndTransactionRecord {}.into(),
        ];
        assert_eq!(published(&script), [Some(1), None, None, None, Some(3)]);
    }

    #[test]
    fn aborted_transaction_is_discarded() {
        let abort = AbortTransactionRecord { reason: None };
        let script = [
            topic(1),
            BeginTransactionRecord { name: None }.into(),
            topic(2),
            abort.into(),
            topic(3),
        ];
        assert_eq!(published(&script), [Some(1), None, None, Some(1), Some(2)]);
    }

    #[test]
    fn a_snapshot_replaces_the_metadata_as_a_whole() {
        let mut loader = MetadataLoader::new(Arc::default());
        for (offset, record) in [(0, topic(1)), (1, topic(2))] {
            loader.replay(&record, at(offset)).unwrap();
        }
        loader.publish().unwrap();
        loader.restart(MetadataImage::default());
        for record in [topic(2), topic(3)] {
            loader.replay(&record, at(9)).unwrap();
        }
        let (delta, image) = loader.publish().unwrap();
        let names = |topics: Vec<&crate::image::TopicImage>| -> Vec<String> {
            let names = topics.iter().map(|topic| topic.name().to_string());
            names.collect()
        };
        assert_eq!(names(delta.deleted_topics().collect()), ["t1"]);
        let changed = delta.changed_topics().map(|topic| topic.after);
        assert_eq!(names(changed.collect()), ["t3"]);
        assert_eq!((image.topics.len(), image.provenance), (2, at(9)));
        // What follows is a change to the snapshot.
        loader.replay(&topic(4), at(10)).unwrap();
        let (delta, _) = loader.publish().unwrap();
        assert_eq!(delta.changed_topics().count(), 1);
    }

    #[test]
    fn unexpected_transaction_records_are_rejected() {
        for (name, script) in [
            (
                "BeginTransactionRecord",
                vec![
                    BeginTransactionRecord { name: None }.into(),
                    BeginTransactionRecord { name: None }.into(),
                ],
            ),
            ("EndTransactionRecord", vec![EndTransactionRecord {}.into()]),
            (
                "AbortTransactionRecord",
                vec![AbortTransactionRecord { reason: None }.into()],
            ),
        ] {
            let mut loader = MetadataLoader::new(Arc::default());
            let results: Vec<_> = script
                .iter()
                .map(|record| loader.replay(record, at(0)))
                .collect();
            assert_eq!(
                results.last().unwrap(),
                &Err(ReplayError::UnexpectedTransactionRecord(name))
            );
        }
    }

    #[test]
    fn latest_image_includes_the_records_of_an_open_transaction() {
        let mut loader = MetadataLoader::new(Arc::default());
        loader
            .replay(&BeginTransactionRecord { name: None }.into(), at(0))
            .unwrap();
        loader.replay(&topic(1), at(1)).unwrap();
        assert_eq!(loader.open_transaction(), Some(Offset(0)));
        assert_eq!(loader.latest().topics.len(), 1);
    }
}
