//! The object `.rsm-manifest` of a segment, in JSON: how its batches are stored, and where its indexes are in `.indexes`.
//!
//! It also repeats the metadata of the segment, which the plugin never reads. **No field may be added**: the plugin
//! rejects what it does not know.

use std::ops::Range;

use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use serde_json::Value;
use uuid::Uuid;

use crate::chunk_index::{ChunkIndex, decode_sizes};
use crate::record::{
    RemoteLogSegmentIdEntry, RemoteLogSegmentMetadataRecord, SegmentLeaderEpochEntry,
    TopicIdPartitionEntry,
};
use crate::segment::RemoteSegment;

/// Larger manifests are not read.
pub(crate) const MAX_MANIFEST: u64 = 16 << 20;

/// Why a manifest cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    /// It is not JSON, or this field is missing or wrong.
    #[error("the manifest has no valid {0}")]
    Invalid(&'static str),
    /// It has another version than 1.
    #[error("the manifest has an unknown version")]
    Version,
    /// The plugin has encrypted the segment.
    #[error("the segment is encrypted by the plugin, which only Apache Kafka can read")]
    Encrypted,
}

/// Where the indexes of a segment are in its object `.indexes`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SegmentIndexes {
    /// The offset index.
    pub offset: Range<u64>,
    /// The time index.
    pub timestamp: Range<u64>,
    /// The producer snapshot at the base offset of the next segment.
    pub producer_snapshot: Range<u64>,
    /// The leader epoch checkpoint up to there.
    pub leader_epoch: Range<u64>,
    /// The transaction index, if there is one.
    pub transaction: Option<Range<u64>>,
}

impl SegmentIndexes {
    /// Where the last of them ends.
    pub fn end(&self) -> u64 {
        let required = [
            &self.offset,
            &self.timestamp,
            &self.producer_snapshot,
            &self.leader_epoch,
        ];
        let all = required.into_iter().chain(&self.transaction);
        all.map(|range| range.end).max().unwrap_or(0)
    }
}

/// What a manifest says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// The plugin reads the segment in chunks of this size.
    pub chunk_size: u32,
    /// Size of the segment.
    pub size: u32,
    /// The chunks, if they are compressed.
    pub compressed: Option<ChunkIndex>,
    /// The indexes.
    pub indexes: SegmentIndexes,
    /// The segment and the start of its copy, if the manifest repeats them.
    pub segment: Option<(RemoteSegment, Timestamp)>,
}

impl Manifest {
    /// Parse a manifest.
    pub fn parse(bytes: &[u8]) -> Result<Self, ManifestError> {
        let json: Value = serde_json::from_slice(bytes).or(Err(ManifestError::Invalid("JSON")))?;
        if json["version"] != "1" {
            return Err(ManifestError::Version);
        }
        if !json["encryption"].is_null() {
            return Err(ManifestError::Encrypted);
        }
        let chunks = &json["chunkIndex"];
        let field = |name| size(&chunks[name]).ok_or(ManifestError::Invalid(name));
        let (chunk_size, size) = (field("originalChunkSize")?, field("originalFileSize")?);
        let compressed = match (json["compression"].as_bool(), chunks["type"].as_str()) {
            (Some(false), Some("fixed")) if field("transformedChunkSize")? == chunk_size => None,
            (Some(true), Some("variable")) => {
                let sizes = chunks["transformedChunks"].as_str().and_then(decode_sizes);
                let index = sizes.and_then(|sizes| ChunkIndex::new(chunk_size, size, &sizes));
                Some(index.ok_or(ManifestError::Invalid("transformedChunks"))?)
            }
            _ => return Err(ManifestError::Invalid("chunkIndex")),
        };
        let indexes = &json["segmentIndexes"];
        let index = |name| range(&indexes[name]).ok_or(ManifestError::Invalid(name));
        let has_transactions = !indexes["transaction"].is_null();
        Ok(Self {
            chunk_size,
            size,
            compressed,
            indexes: SegmentIndexes {
                offset: index("offset")?,
                timestamp: index("timestamp")?,
                producer_snapshot: index("producerSnapshot")?,
                leader_epoch: index("leaderEpoch")?,
                transaction: has_transactions.then(|| index("transaction")).transpose()?,
            },
            segment: segment(&json["remoteLogSegmentMetadata"], size),
        })
    }

    /// The manifest of a segment that is stored unchanged, as the plugin writes it. Its copy has started at `started`.
    pub fn encode(
        segment: &RemoteSegment,
        started: Timestamp,
        chunk_size: u32,
        indexes: &SegmentIndexes,
    ) -> String {
        let size = segment.size;
        let last_chunk = size.checked_sub(1).map_or(0, |last| last % chunk_size + 1);
        let chunk_index = format!(
            r#"{{"type":"fixed","originalChunkSize":{chunk_size},"originalFileSize":{size},"transformedChunkSize":{chunk_size},"finalTransformedChunkSize":{last_chunk}}}"#
        );
        let place = |at: &Range<u64>| {
            let (position, size) = (at.start, at.end - at.start);
            format!(r#"{{"position":{position},"size":{size}}}"#)
        };
        let segment_indexes = format!(
            r#"{{"offset":{},"timestamp":{},"producerSnapshot":{},"leaderEpoch":{},"transaction":{}}}"#,
            place(&indexes.offset),
            place(&indexes.timestamp),
            place(&indexes.producer_snapshot),
            place(&indexes.leader_epoch),
            indexes.transaction.as_ref().map_or("null".into(), place),
        );
        let id = format!(
            r#"{{"topicIdPartition":{{"topicId":"{}","topicPartition":{{"topic":{},"partition":{}}}}},"id":"{}"}}"#,
            segment.partition.topic,
            Value::from(&*segment.topic),
            segment.partition.index,
            TopicId(segment.id),
        );
        let epochs =
            (segment.epochs.iter()).map(|e| format!(r#""{}":{}"#, e.epoch, e.start_offset));
        let metadata = format!(
            r#"{{"remoteLogSegmentId":{id},"startOffset":{},"endOffset":{},"maxTimestampMs":{},"brokerId":{},"eventTimestampMs":{started},"segmentLeaderEpochs":{{{}}},"txnIdxEmpty":{}}}"#,
            segment.start,
            segment.end.plus(-1),
            segment.max_timestamp,
            segment.broker,
            epochs.collect::<Vec<_>>().join(","),
            segment.has_no_aborts,
        );
        format!(
            r#"{{"version":"1","chunkIndex":{chunk_index},"segmentIndexes":{segment_indexes},"compression":false,"remoteLogSegmentMetadata":{metadata}}}"#
        )
    }

    /// Size of the object `.log`.
    pub fn stored_size(&self) -> u64 {
        (self.compressed.as_ref()).map_or(self.size.into(), ChunkIndex::stored_size)
    }
}

fn int(value: &Value) -> Option<i32> {
    i32::try_from(value.as_i64()?).ok()
}

fn size(value: &Value) -> Option<u32> {
    u32::try_from(int(value)?).ok()
}

fn range(index: &Value) -> Option<Range<u64>> {
    let position = u64::from(size(&index["position"])?);
    Some(position..position + u64::from(size(&index["size"])?))
}

fn uuid(value: &Value) -> Option<Uuid> {
    use base64::Engine;
    let bytes = base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(value.as_str()?);
    Uuid::from_slice(&bytes.ok()?).ok()
}

fn segment(json: &Value, size: u32) -> Option<(RemoteSegment, Timestamp)> {
    let id = &json["remoteLogSegmentId"];
    let partition = &id["topicIdPartition"];
    let epochs = json["segmentLeaderEpochs"].as_object()?.iter();
    let epochs = epochs.map(|(epoch, offset)| {
        Some(SegmentLeaderEpochEntry {
            leader_epoch: LeaderEpoch(epoch.parse().ok()?),
            offset: Offset(offset.as_i64()?),
        })
    });
    let record = RemoteLogSegmentMetadataRecord {
        remote_log_segment_id: RemoteLogSegmentIdEntry {
            topic_id_partition: TopicIdPartitionEntry {
                name: partition["topicPartition"]["topic"].as_str()?.to_owned(),
                id: TopicId(uuid(&partition["topicId"])?),
                partition: PartitionIndex(int(&partition["topicPartition"]["partition"])?),
            },
            id: uuid(&id["id"])?,
        },
        start_offset: Offset(json["startOffset"].as_i64()?),
        end_offset: Offset(json["endOffset"].as_i64()?),
        broker_id: BrokerId(int(&json["brokerId"])?),
        max_timestamp_ms: Timestamp(json["maxTimestampMs"].as_i64()?),
        segment_leader_epochs: epochs.collect::<Option<_>>()?,
        segment_size_in_bytes: size as i32,
        txn_index_empty: json["txnIdxEmpty"] == true,
        ..Default::default()
    };
    let started = Timestamp(json["eventTimestampMs"].as_i64()?);
    Some((RemoteSegment::from_record(record)?, started))
}
