//! Markers of transactions that end while a topic is in the trash. They are written to its logs when it comes back:
//! otherwise these transactions would stay open forever, and hide all later records from read_committed consumers.

use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::{PartitionIndex, ProducerEpoch, ProducerId, TopicId};
use ottla_protocol::record::batch::{BatchHeader, HEADER_LEN};
use ottla_protocol::record::record::RecordReader;
use ottla_protocol::record::{EndTxnMarker, ValidBatch};
use ottla_storage::fs::{read_small, write_atomically};

use super::PartitionManager;
use crate::Partition;
use crate::topic::Topic;

/// Maximum size of the file with a partition's markers. Each producer has one marker of about 80 bytes.
const MAX_FILE: usize = 16 << 20;

/// The file in a topic's note with the markers of a partition. It exists if the partition has open transactions.
fn file(note: &Path, index: PartitionIndex) -> PathBuf {
    note.join(format!("transaction-markers-{index}"))
}

impl PartitionManager {
    /// Expect markers for a topic that is being deleted, if any of its partitions has an open transaction.
    pub(super) fn expect_markers(&self, topic: &Topic) {
        let Some(note) = self.logs.note(topic.id) else {
            return;
        };
        for partition in topic.partitions() {
            let first_unstable = partition.log().lock().producers().first_unstable_offset();
            if first_unstable.is_some()
                && let Err(error) =
                    write_atomically(&*self.fs, &file(&note, partition.id.partition), b"")
            {
                ottla_runtime::warn!(partition = %partition.id, %error, "cannot keep track of the open transactions in a deleted topic");
            }
        }
    }

    /// Whether a deleted topic with this name is in the trash.
    pub fn is_in_trash(&self, topic: &str) -> bool {
        (self.trash.topics().values()).any(|trashed| &*trashed.name == topic)
    }

    /// Keep a marker for the topics in the trash with this name, if the partition has open transactions. The first marker
    /// of each producer ends its transaction.
    ///
    /// # Errors
    /// The marker could not be written.
    pub fn keep_marker(
        &self,
        topic: &str,
        index: PartitionIndex,
        marker: &ValidBatch,
    ) -> io::Result<()> {
        let named: Vec<TopicId> = {
            let topics = self.trash.topics();
            let named = topics.values().filter(|trashed| &*trashed.name == topic);
            named.map(|trashed| trashed.id).collect()
        };
        for id in named {
            let note = self.logs.note(id);
            let Some(note) = note.filter(|_| self.topic_by_id(id).is_none()) else {
                continue;
            };
            let path = file(&note, index);
            let Some(mut bytes) = read_small(&*self.fs, &path, MAX_FILE)? else {
                continue;
            };
            let producer = marker.header().producer_id();
            if !parse(&bytes).iter().any(|(id, _, _)| *id == producer) {
                bytes.extend_from_slice(marker.header().as_bytes());
                bytes.extend_from_slice(marker.body());
                write_atomically(&*self.fs, &path, &bytes)?;
            }
        }
        Ok(())
    }

    /// Write the kept markers to the log of a partition that comes back, before clients can use it.
    pub(super) fn write_kept_markers(&self, partition: &Partition) {
        let id = partition.topic_id;
        let is_returning = (self.trash.topics().get(&id)).is_some_and(|topic| topic.is_returning);
        let Some(note) = self.logs.note(id).filter(|_| is_returning) else {
            return;
        };
        let path = file(&note, partition.id.partition);
        let written = read_small(&*self.fs, &path, MAX_FILE).and_then(|bytes| {
            let Some(bytes) = bytes.filter(|bytes| !bytes.is_empty()) else {
                return Ok(());
            };
            for (id, epoch, marker) in parse(&bytes) {
                let is_open = {
                    let log = partition.log().lock();
                    let producer = log.producers().get(id);
                    producer.is_some_and(|producer| producer.txn_first_offset.is_some())
                };
                if is_open {
                    let now = self.clock.now();
                    let batch = marker.batch(id, epoch, now).map_err(io::Error::other)?;
                    let appended = partition.append_marker(batch, now);
                    appended.map_err(io::Error::other)?;
                }
            }
            let flushed = partition.log().flush();
            flushed.map(drop).map_err(io::Error::other)
        });
        if let Err(error) = written {
            ottla_runtime::error!(partition = %partition.id, %error, "cannot end the transactions that ended while the topic was in the trash");
        }
    }
}

/// The markers in a file, up to the first damaged one.
fn parse(mut bytes: &[u8]) -> Vec<(ProducerId, ProducerEpoch, EndTxnMarker)> {
    let mut markers = Vec::new();
    while let Some(header) = BatchHeader::read(bytes) {
        let size = header.size().filter(|size| *size >= HEADER_LEN);
        let Some((batch, rest)) = size.and_then(|size| bytes.split_at_checked(size)) else {
            break;
        };
        let reader = RecordReader::new(&header, &batch[HEADER_LEN..], MAX_FILE);
        let record = reader.and_then(|mut reader| {
            let record = reader.next()?;
            Ok(record.and_then(|record| EndTxnMarker::parse(&record)))
        });
        let Ok(Some(marker)) = record else { break };
        markers.push((header.producer_id(), header.producer_epoch(), marker));
        bytes = rest;
    }
    markers
}
