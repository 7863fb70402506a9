//! The records of the topic `__remote_log_metadata` (`RemoteLogMetadataSerde`).
//!
//! Keys are null. A value is three unsigned varints (1, the type, the version 0) and a message in the flexible encoding.
//! Apache Kafka decodes every value, so nothing else may be written.

use ottla_protocol::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use ottla_protocol::schema::{Blob, DecodeError, EncodeError, Encoding, Field, Value, messages};
use ottla_protocol::varint;
use uuid::Uuid;

/// Name of the topic.
pub const TOPIC: &str = "__remote_log_metadata";

const FRAME_VERSION: u32 = 1;
const ENCODING: Encoding = Encoding::flexible(0);

messages! {
    /// A partition.
    TopicIdPartitionEntry {
        /// Topic name.
        name: String [0+],
        /// Topic id.
        id: TopicId [0+],
        /// Partition index.
        partition: PartitionIndex [0+],
    }

    /// One copy of a segment.
    RemoteLogSegmentIdEntry {
        /// Its partition.
        topic_id_partition: TopicIdPartitionEntry [0+],
        /// Random, and new for each attempt.
        id: Uuid [0+],
    }

    /// A leader epoch in a segment.
    SegmentLeaderEpochEntry {
        /// The epoch.
        leader_epoch: LeaderEpoch [0+],
        /// Its first offset in the segment.
        offset: Offset [0+],
    }

    /// The copy of a segment has started.
    RemoteLogSegmentMetadataRecord {
        /// The segment.
        remote_log_segment_id: RemoteLogSegmentIdEntry [0+],
        /// Base offset.
        start_offset: Offset [0+],
        /// The offset before the base offset of the next segment.
        end_offset: Offset [0+],
        /// The broker that copies it.
        broker_id: BrokerId [0+],
        /// Largest timestamp of its records.
        max_timestamp_ms: Timestamp [0+],
        /// When this was written.
        event_timestamp_ms: Timestamp [0+],
        /// The leader epochs of its records.
        segment_leader_epochs: Vec<SegmentLeaderEpochEntry> [0+],
        /// Size of its batches.
        segment_size_in_bytes: i32 [0+],
        /// What the plugin wants to remember.
        custom_metadata: Option<Blob> [0+] = None,
        /// A [`SegmentState`].
        remote_log_segment_state: i8 [0+],
        /// The segment is known to have no abort markers (KIP-1058).
        txn_index_empty: bool [0+] tag 0 = false,
    }

    /// A segment has a new state.
    RemoteLogSegmentMetadataUpdateRecord {
        /// The segment.
        remote_log_segment_id: RemoteLogSegmentIdEntry [0+],
        /// The broker that has changed it.
        broker_id: BrokerId [0+],
        /// When this was written.
        event_timestamp_ms: Timestamp [0+],
        /// What the plugin wants to remember.
        custom_metadata: Option<Blob> [0+] = None,
        /// A [`SegmentState`].
        remote_log_segment_state: i8 [0+],
    }
}

/// The states of a remote segment, in the order in which it has them. An abandoned copy skips the second.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(i8)]
pub enum SegmentState {
    /// Some of its objects may exist.
    CopyStarted = 0,
    /// It can be read.
    CopyFinished = 1,
    /// Some of its objects may be left.
    DeleteStarted = 2,
    /// It is gone.
    DeleteFinished = 3,
}

impl SegmentState {
    /// The state with this id in records.
    pub fn from_id(id: i8) -> Option<Self> {
        Some(match id {
            0 => Self::CopyStarted,
            1 => Self::CopyFinished,
            2 => Self::DeleteStarted,
            3 => Self::DeleteFinished,
            _ => return None,
        })
    }

    /// Whether `next` may follow (`RemoteLogSegmentState.isValidTransition`).
    pub(crate) fn may_become(self, next: Self) -> bool {
        self < next && (next != Self::DeleteFinished || self == Self::DeleteStarted)
    }
}

/// A record of the topic.
#[derive(Clone, Debug, PartialEq)]
pub enum MetadataRecord {
    /// Type 0.
    Segment(RemoteLogSegmentMetadataRecord),
    /// Type 1.
    Update(RemoteLogSegmentMetadataUpdateRecord),
}

impl MetadataRecord {
    /// Decode a value. `None` for the other types, which Apache Kafka does not write so far.
    pub fn decode(mut value: &[u8]) -> Result<Option<Self>, DecodeError> {
        let input = &mut value;
        let mut next = || varint::read_u32(input).ok_or(DecodeError::Varint);
        let (frame, kind, version) = (next()?, next()?, next()?);
        let invalid = |field, value: u32| DecodeError::InvalidValue {
            field,
            value: value.into(),
        };
        let record = match (frame, kind, version) {
            (FRAME_VERSION, 0, 0) => Self::Segment(Field::read(ENCODING, input)?),
            (FRAME_VERSION, 1, 0) => Self::Update(Field::read(ENCODING, input)?),
            (FRAME_VERSION, 0 | 1, _) => return Err(invalid("version", version)),
            (FRAME_VERSION, ..) => return Ok(None),
            _ => return Err(invalid("frame version", frame)),
        };
        match input.len() {
            0 => Ok(Some(record)),
            len => Err(DecodeError::TrailingBytes { len }),
        }
    }

    /// The value of the record.
    pub fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        let kind = u8::from(matches!(self, Self::Update(_)));
        let mut out = vec![FRAME_VERSION as u8, kind, 0];
        match self {
            Self::Segment(record) => record.write(ENCODING, &mut out)?,
            Self::Update(record) => record.write(ENCODING, &mut out)?,
        }
        Ok(out)
    }

    /// The record as JSON, with Apache Kafka's names of fields.
    pub fn to_json(&self) -> Value {
        match self {
            Self::Segment(record) => record.to_json(ENCODING),
            Self::Update(record) => record.to_json(ENCODING),
        }
    }
}
