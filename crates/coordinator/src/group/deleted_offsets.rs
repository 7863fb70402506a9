//! The committed offsets of deleted topics: they are collected before a topic is deleted, kept with it in the trash, and
//! restored when it is brought back. Those that have outlived their topic (`outdated_offsets.rs`) are deleted here.
//!
//! They are stored as batches of the records that they have in `__consumer_offsets`.

use std::collections::HashMap;
use std::sync::Arc;

use ottla_protocol::ids::{Offset, Timestamp, TopicId};
use ottla_protocol::record::batch::{BatchHeader, HEADER_LEN};
use ottla_protocol::record::builder::{BatchBuilder, BuildError};
use ottla_protocol::record::record::{RecordError, RecordReader};
use ottla_protocol::schema::{DecodeError, EncodeError};
use thiserror::Error;

use super::GroupShard;
use super::message::{AfterAppend, GroupResponse};
use super::offsets::{CommittedOffset, tombstone};
use super::outdated_offsets::outdated_in;
use super::records::{GroupRecord, OffsetCommitKey, OffsetCommitValue};
use crate::record::CoordinatorRecord;
use crate::shard::ReplyTo;

/// Size at which a batch is complete.
const BATCH_BYTES: usize = 1 << 20;
/// Maximum size of a batch that is read: one record may exceed [`BATCH_BYTES`].
const MAX_CONTENT: usize = 16 << 20;

/// Why stored offsets cannot be read or written.
#[derive(Debug, Error)]
pub enum StoredOffsetsError {
    /// A batch is truncated, or its checksum does not match.
    #[error("a batch is corrupt")]
    Corrupt,
    /// The records of a batch cannot be parsed.
    #[error(transparent)]
    Records(#[from] RecordError),
    /// A record cannot be decoded.
    #[error(transparent)]
    Decode(#[from] DecodeError),
    /// A record cannot be encoded.
    #[error(transparent)]
    Encode(#[from] EncodeError),
    /// A batch cannot be built.
    #[error(transparent)]
    Build(#[from] BuildError),
}

/// Encode the offsets of each of these topics, by name, for the trash.
pub fn encode_by_topic(
    records: Vec<GroupRecord>,
    topics: &HashMap<Arc<str>, TopicId>,
    now: Timestamp,
) -> Vec<(TopicId, Vec<u8>)> {
    let mut by_topic: HashMap<TopicId, Vec<GroupRecord>> = HashMap::new();
    for record in records {
        if let GroupRecord::OffsetCommit(key, _) = &record
            && let Some(id) = topics.get(&*key.topic)
        {
            by_topic.entry(*id).or_default().push(record);
        }
    }
    let encoded = by_topic.into_iter().filter_map(|(id, records)| {
        let encoded = encode(&records, now).inspect_err(|error| {
            ottla_runtime::warn!(topic = %id, %error, "cannot keep the committed offsets of a deleted topic");
        });
        Some((id, encoded.ok()?))
    });
    encoded.collect()
}

/// Encode offsets for the trash.
///
/// # Errors
/// A record is too large.
fn encode(records: &[GroupRecord], now: Timestamp) -> Result<Vec<u8>, StoredOffsetsError> {
    let (mut out, mut next) = (Vec::new(), Offset(0));
    let mut rest = records;
    while !rest.is_empty() {
        let mut batch = BatchBuilder::new().base_offset(next);
        while let Some((record, others)) = rest.split_first()
            && batch.plain_size() < BATCH_BYTES
        {
            let encoded = record.encode()?;
            batch.append(now, Some(&encoded.key), encoded.value.as_deref());
            rest = others;
        }
        let batch = batch.build()?;
        next = batch.header().next_offset();
        out.extend_from_slice(batch.header().as_bytes());
        out.extend_from_slice(batch.body());
    }
    Ok(out)
}

/// Decode what `encode` has written.
///
/// # Errors
/// The bytes are damaged.
pub fn decode(mut bytes: &[u8]) -> Result<Vec<GroupRecord>, StoredOffsetsError> {
    let mut records = Vec::new();
    while !bytes.is_empty() {
        let header = BatchHeader::read(bytes).ok_or(StoredOffsetsError::Corrupt)?;
        let size = header.size().filter(|size| *size >= HEADER_LEN);
        let (batch, rest) = size
            .and_then(|size| bytes.split_at_checked(size))
            .ok_or(StoredOffsetsError::Corrupt)?;
        let body = &batch[HEADER_LEN..];
        let mut sealed = header;
        sealed.seal(body);
        if sealed.crc() != header.crc() {
            return Err(StoredOffsetsError::Corrupt);
        }
        let mut reader = RecordReader::new(&header, body, MAX_CONTENT)?;
        while let Some(record) = reader.next()? {
            let key = record.key.ok_or(DecodeError::Null)?;
            records.push(GroupRecord::decode(key, record.value)?);
        }
        bytes = rest;
    }
    Ok(records)
}

impl GroupShard {
    /// The committed offsets of these topics, as records. Offsets of open transactions are not committed.
    pub(super) fn offsets_of_topics(&self, topics: &[Arc<str>]) -> GroupResponse {
        let offsets = topics.iter().flat_map(|topic| {
            let partitions = self.offsets.for_topic(topic).into_iter();
            partitions.filter_map(move |(group, partition)| {
                let committed = self.offsets.get(&group, topic, partition)?;
                Some(record(&group, topic, partition, committed))
            })
        });
        GroupResponse::TopicOffsets(offsets.collect())
    }

    /// Restore the committed offsets of a topic that was brought back, except for partitions whose group has committed
    /// an offset since.
    pub(super) fn restore_offsets(&mut self, mut records: Vec<GroupRecord>, reply_to: ReplyTo) {
        records.retain(|record| match record {
            GroupRecord::OffsetCommit(key, Some(_)) => {
                let current = self.offsets.get(&key.group, &key.topic, key.partition);
                current.is_none_or(outdated_in(&*self.shard.topics, &key.topic))
            }
            _ => false,
        });
        let response = Box::new(GroupResponse::OffsetsRestored(Ok(())));
        self.append_in_batches(records, AfterAppend::Reply(reply_to, response));
    }

    /// Delete the outdated offsets of all groups.
    pub(super) fn delete_outdated_offsets(&mut self) {
        let mut records = Vec::new();
        let mut ids: Vec<&Arc<str>> = self.groups.keys().collect();
        ids.sort();
        for id in ids {
            for (topic, partitions) in self.offsets.for_group(id).into_iter().flatten() {
                let is_outdated = outdated_in(&*self.shard.topics, topic);
                for (partition, committed) in partitions {
                    // A tombstone would also delete what an open transaction has committed for the new topic.
                    if is_outdated(committed) && !self.offsets.is_pending(id, topic, *partition) {
                        records.push(tombstone(id, topic, *partition));
                    }
                }
            }
        }
        self.append_in_batches(records, AfterAppend::Nothing);
    }
}

fn record(group: &str, topic: &str, partition: i32, committed: &CommittedOffset) -> GroupRecord {
    let key = OffsetCommitKey {
        group: group.to_owned(),
        topic: topic.to_owned(),
        partition,
    };
    let value = OffsetCommitValue {
        offset: committed.offset.0,
        leader_epoch: committed.leader_epoch,
        metadata: committed.metadata.to_string(),
        commit_timestamp: committed.committed_at.0,
        expire_timestamp: committed.expires_at.unwrap_or(Timestamp::NONE).0,
        topic_id: committed.topic_id,
    };
    GroupRecord::OffsetCommit(key, Some(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset(partition: i32) -> GroupRecord {
        let committed = CommittedOffset {
            offset: Offset(i64::from(partition) * 10),
            leader_epoch: 3,
            metadata: "m".repeat(100).into(),
            committed_at: Timestamp(5),
            expires_at: None,
            topic_id: TopicId::ZERO,
            position: Offset(0),
        };
        record("g", "t", partition, &committed)
    }

    #[test]
    fn stored_offsets_are_read_as_they_were_written() {
        let records: Vec<_> = (0..20_000).map(offset).collect();
        let bytes = encode(&records, Timestamp(9)).unwrap();
        assert!(bytes.len() > 2 * BATCH_BYTES, "several batches");
        assert_eq!(decode(&bytes).unwrap(), records);
        assert_eq!(decode(&[]).unwrap(), []);
        let mut damaged = bytes.clone();
        damaged[500] ^= 1;
        assert!(matches!(decode(&damaged), Err(StoredOffsetsError::Corrupt)));
        assert!(decode(&bytes[..bytes.len() - 1]).is_err());
    }
}
