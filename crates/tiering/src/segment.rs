//! A segment in the remote tier (`RemoteLogSegmentMetadata`), and whether it belongs to the history of a log.

use std::sync::Arc;

use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use ottla_protocol::murmur2::partition_for_key;
use ottla_protocol::schema::Blob;
use ottla_storage::{EpochEntry, LeaderEpochs, SegmentMeta};
use uuid::Uuid;

use crate::record::{
    MetadataRecord, RemoteLogSegmentIdEntry, RemoteLogSegmentMetadataRecord,
    RemoteLogSegmentMetadataUpdateRecord, SegmentLeaderEpochEntry, SegmentState,
    TopicIdPartitionEntry,
};

/// A partition of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct PartitionId {
    /// Topic id.
    pub topic: TopicId,
    /// Partition index.
    pub index: PartitionIndex,
}

impl PartitionId {
    /// Which of `count` partitions of the metadata topic has its records (`RemoteLogMetadataTopicPartitioner`). `count`
    /// must not be 0.
    pub fn metadata_partition(self, count: usize) -> usize {
        let (high, low) = self.topic.0.as_u64_pair();
        // Java's `Objects.hash` of two longs and an int.
        let of_long = |half: u64| (half ^ half >> 32) as i32;
        let parts = [of_long(low), of_long(high), self.index.0];
        let add = |hash: i32, part: i32| hash.wrapping_mul(31).wrapping_add(part);
        partition_for_key(&parts.into_iter().fold(1, add).to_be_bytes(), count)
    }
}

/// One copy of a segment. Those of two leaders may overlap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    /// Its id.
    pub id: Uuid,
    /// Name of its topic.
    pub topic: Arc<str>,
    /// Its partition.
    pub partition: PartitionId,
    /// Base offset.
    pub start: Offset,
    /// Base offset of the next segment.
    pub end: Offset,
    /// Largest timestamp.
    pub max_timestamp: Timestamp,
    /// Size of its batches in bytes.
    pub size: u32,
    /// Its leader epochs, ascending.
    pub epochs: Box<[EpochEntry]>,
    /// The broker that has copied it.
    pub broker: BrokerId,
    /// What the plugin has noted; see [`crate::object_key`].
    pub custom_metadata: Option<Box<[u8]>>,
    /// It is known to have no abort markers.
    pub has_no_aborts: bool,
}

impl RemoteSegment {
    /// The segment of a record; `None` if no segment can be like that.
    pub fn from_record(record: RemoteLogSegmentMetadataRecord) -> Option<Self> {
        let RemoteLogSegmentIdEntry {
            topic_id_partition: partition,
            id,
        } = record.remote_log_segment_id;
        let epochs = record.segment_leader_epochs.iter().map(|entry| EpochEntry {
            epoch: entry.leader_epoch,
            start_offset: entry.offset,
        });
        let mut epochs: Box<[EpochEntry]> = epochs.collect();
        epochs.sort_unstable_by_key(|entry| entry.epoch);
        let (start, end) = (record.start_offset, record.end_offset.plus(1));
        let is_valid = (Offset(0)..end).contains(&start)
            && end.0 - start.0 <= 1 << 31
            && !epochs.is_empty()
            && epochs.is_sorted_by_key(|entry| entry.start_offset);
        is_valid.then_some(Self {
            id,
            topic: partition.name.into(),
            partition: PartitionId {
                topic: partition.id,
                index: partition.partition,
            },
            start,
            end,
            max_timestamp: record.max_timestamp_ms,
            size: u32::try_from(record.segment_size_in_bytes).ok()?,
            epochs,
            broker: record.broker_id,
            custom_metadata: record.custom_metadata.map(|blob| blob.0),
            has_no_aborts: record.txn_index_empty,
        })
    }

    /// The record that starts its copy.
    pub fn copy_started(&self, now: Timestamp) -> MetadataRecord {
        let epochs = self.epochs.iter().map(|entry| SegmentLeaderEpochEntry {
            leader_epoch: entry.epoch,
            offset: entry.start_offset,
        });
        MetadataRecord::Segment(RemoteLogSegmentMetadataRecord {
            remote_log_segment_id: self.id_entry(),
            start_offset: self.start,
            end_offset: self.end.plus(-1),
            broker_id: self.broker,
            max_timestamp_ms: self.max_timestamp,
            event_timestamp_ms: now,
            segment_leader_epochs: epochs.collect(),
            segment_size_in_bytes: self.size as i32,
            custom_metadata: self.custom_metadata.clone().map(Blob),
            remote_log_segment_state: SegmentState::CopyStarted as i8,
            txn_index_empty: self.has_no_aborts,
        })
    }

    /// The record with which `broker` changes its state.
    pub fn update(&self, state: SegmentState, broker: BrokerId, now: Timestamp) -> MetadataRecord {
        MetadataRecord::Update(RemoteLogSegmentMetadataUpdateRecord {
            remote_log_segment_id: self.id_entry(),
            broker_id: broker,
            event_timestamp_ms: now,
            custom_metadata: self.custom_metadata.clone().map(Blob),
            remote_log_segment_state: state as i8,
        })
    }

    fn id_entry(&self) -> RemoteLogSegmentIdEntry {
        RemoteLogSegmentIdEntry {
            topic_id_partition: TopicIdPartitionEntry {
                name: self.topic.to_string(),
                id: self.partition.topic,
                partition: self.partition.index,
            },
            id: self.id,
        }
    }

    /// Its properties as those of a local segment.
    pub fn meta(&self) -> SegmentMeta {
        SegmentMeta {
            base_offset: self.start,
            end_offset: self.end,
            size: self.size.into(),
            max_timestamp: self.max_timestamp,
        }
    }

    /// The epoch of its record at `offset`.
    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let above = (self.epochs).partition_point(|entry| entry.start_offset <= offset);
        let entry = self.epochs[..above].last();
        entry.filter(|_| offset < self.end).map(|entry| entry.epoch)
    }

    /// Its latest epoch.
    pub fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.last().map_or(LeaderEpoch::NONE, |e| e.epoch)
    }

    /// Up to where its records from `from` on are those of the log with this `history`; `from` if the first one is not.
    /// After an unclean election, the log may have other records at the same offsets.
    ///
    /// A history that was rebuilt from the local segments says nothing about earlier offsets, and so contradicts nothing.
    pub(crate) fn agrees_until(&self, history: &LeaderEpochs, from: Offset) -> Offset {
        let next_change = |entries: &[EpochEntry], at: Offset| {
            let above = entries.partition_point(|entry| entry.start_offset <= at);
            entries.get(above).map_or(self.end, |e| e.start_offset)
        };
        let mut at = from;
        while at >= self.start
            && let Some(epoch) = self.epoch_at(at)
            && history.epoch_at(at).is_none_or(|known| known == epoch)
        {
            let own = next_change(&self.epochs, at);
            at = own.min(next_change(history.entries(), at)).min(self.end);
        }
        at
    }

    /// An estimate of the size of its records between two of its offsets. Exact for the whole segment.
    pub(crate) fn bytes_between(&self, from: Offset, to: Offset) -> u64 {
        let count = |from: Offset, to: Offset| (to.0 - from.0).max(0).unsigned_abs();
        let part = count(from.max(self.start), to.min(self.end));
        u64::from(self.size) * part / count(self.start, self.end).max(1)
    }
}
