//! The records of `__share_group_state`, byte for byte as Apache Kafka's share coordinator writes them.
//!
//! A *snapshot* is the whole state of a partition in a share group, an *update* what has changed since. The newest
//! snapshot of each partition and all records after the oldest of these are needed; older ones are deleted.

use ottla_protocol::ids::TopicId;
use ottla_protocol::schema::{DecodeError, EncodeError, Message, MessageSchema, Value, messages};

use crate::record::{
    CoordinatorRecord, EncodedRecord, RecordType, decode_key, decode_value, encode_key,
    encode_value, record_type,
};

messages! {
    /// Key of both types: a partition in a share group.
    ShareStateKey {
        /// Group id.
        group_id: String [0+],
        /// Topic id.
        topic_id: TopicId [0+],
        /// Partition index.
        partition: i32 [0+],
    }

    /// Type 0: the whole state.
    ShareSnapshotValue {
        /// Number of snapshots before this one.
        snapshot_epoch: i32 [0+],
        /// Bumped whenever the state is initialized again.
        state_epoch: i32 [0+],
        /// Leader epoch of the partition.
        leader_epoch: i32 [0+],
        /// First offset that may still be delivered; -1 if it is not known yet.
        start_offset: i64 [0+],
        /// Number of offsets from the start offset on whose delivery is complete; -1 if unknown (KIP-1226).
        delivery_complete_count: i32 [0+] tag 0 = -1,
        /// When the state was created, ms since the Unix epoch.
        create_timestamp: i64 [0+],
        /// When this snapshot was written, ms since the Unix epoch.
        write_timestamp: i64 [0+],
        /// The offsets that are not simply available, in order.
        state_batches: Vec<StateBatch> [0+],
    }

    /// Type 1: a change of the state.
    ShareUpdateValue {
        /// The snapshot that it belongs to.
        snapshot_epoch: i32 [0+],
        /// Leader epoch of the partition.
        leader_epoch: i32 [0+],
        /// The new start offset; -1 if it does not change.
        start_offset: i64 [0+],
        /// Number of offsets from the start offset on whose delivery is complete; -1 if unknown (KIP-1226).
        delivery_complete_count: i32 [0+] tag 0 = -1,
        /// The offsets whose state has changed.
        state_batches: Vec<StateBatch> [0+],
    }

    /// Consecutive offsets with the same state.
    #[derive(Copy, Eq)]
    StateBatch {
        /// First offset.
        first_offset: i64 [0+],
        /// Last offset.
        last_offset: i64 [0+],
        /// 0 available, 2 acknowledged, 4 archived.
        delivery_state: i8 [0+],
        /// How often the records were delivered.
        delivery_count: i16 [0+],
    }
}

const fn schema<V: Message>(api_key: u32) -> RecordType {
    RecordType {
        key: ShareStateKey::FIELDS,
        value: MessageSchema {
            api_key,
            name: V::NAME,
            low: 0,
            high: 0,
            flexible_from: 0,
            fields: V::FIELDS,
        },
    }
}

/// The record types, by type number.
pub static SCHEMAS: [RecordType; 2] = [
    schema::<ShareSnapshotValue>(0),
    schema::<ShareUpdateValue>(1),
];

/// A record of `__share_group_state`.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareRecord {
    /// The whole state; `None` deletes it.
    Snapshot(ShareStateKey, Option<ShareSnapshotValue>),
    /// A change. The log has no tombstones of this type.
    Update(ShareStateKey, ShareUpdateValue),
}

impl ShareRecord {
    /// Convert key and value to JSON with Kafka's field names.
    pub fn to_json(&self) -> (Value, Option<Value>) {
        use crate::record::KEY;
        use ottla_protocol::schema::{Encoding, Field};
        let value = Encoding::flexible(0);
        match self {
            Self::Snapshot(key, snapshot) => {
                let snapshot = snapshot.as_ref().map(|snapshot| snapshot.to_json(value));
                (key.to_json(KEY), snapshot)
            }
            Self::Update(key, update) => (key.to_json(KEY), Some(update.to_json(value))),
        }
    }
}

impl CoordinatorRecord for ShareRecord {
    fn encode(&self) -> Result<EncodedRecord, EncodeError> {
        let [snapshot, update] = &SCHEMAS;
        Ok(match self {
            Self::Snapshot(key, value) => EncodedRecord {
                key: encode_key(snapshot, key)?,
                value: (value.as_ref())
                    .map(|value| encode_value(snapshot, 0, value))
                    .transpose()?,
            },
            Self::Update(key, value) => EncodedRecord {
                key: encode_key(update, key)?,
                value: Some(encode_value(update, 0, value)?),
            },
        })
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
        let [snapshot, update] = &SCHEMAS;
        match record_type(key)? {
            0 => {
                let value =
                    value.map(|value| decode_value(snapshot, value).map(|(value, _)| value));
                Ok(Self::Snapshot(decode_key(key)?, value.transpose()?))
            }
            1 => {
                let (value, _) = decode_value(update, value.ok_or(DecodeError::Null)?)?;
                Ok(Self::Update(decode_key(key)?, value))
            }
            api_key => Err(DecodeError::UnknownType { api_key }),
        }
    }
}
