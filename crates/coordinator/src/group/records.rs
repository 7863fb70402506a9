//! The records of `__consumer_offsets`, byte for byte as Apache Kafka's group coordinator writes them.
//!
//! | part | bytes |
//! |---|---|
//! | key | record type, 16 bits, then the key's fields, classic encoding |
//! | value | version, 16 bits, then the value's fields in that version; a null value is a tombstone |
//!
//! As in Kafka, unknown record types are skipped when loading; an unknown version of a known type is an error. Like Kafka 4.1 and 4.3, OffsetCommit values are written in
//! version 4 (version 1 if they have their own expiry time), and GroupMetadata values in version 3.

mod classic;
mod consumer;
mod offset;
mod share;
mod streams;

pub use classic::*;
pub use consumer::*;
pub use offset::*;
pub use share::*;
pub use streams::*;

pub use crate::record::EncodedRecord;
use crate::record::{
    CoordinatorRecord, KEY, RecordType, decode_key, decode_value, encode_key, encode_value,
    record_type,
};
pub use ottla_protocol::schema::{Blob, DecodeError, EncodeError};
use ottla_protocol::schema::{Encoding, Field, Message, MessageSchema, Value};

macro_rules! records {
    ($( $(#[$doc:meta])* $id:literal $variant:ident($key:ty => $value:ty) [$low:literal - $high:literal, flexible $flexible:literal], write $write:expr; )*) => {
        /// A record of a group, or of its offsets; a null value is a tombstone.
        #[derive(Clone, Debug, PartialEq)]
        pub enum GroupRecord {
            $( $(#[$doc])* $variant($key, Option<$value>), )*
        }

        /// All record types, by type number.
        pub static SCHEMAS: &[RecordType] = &[
            $( RecordType {
                key: <$key>::FIELDS,
                value: MessageSchema {
                    api_key: $id,
                    name: <$value>::NAME,
                    low: $low,
                    high: $high,
                    flexible_from: $flexible,
                    fields: <$value>::FIELDS,
                },
            }, )*
        ];

        impl GroupRecord {
            /// Type number of the record.
            pub fn api_key(&self) -> u32 {
                match self {
                    $( Self::$variant(..) => $id, )*
                }
            }

            /// Convert key and value to JSON with Kafka's field names; the value in the given version.
            pub fn to_json(&self, version: i16) -> (Value, Option<Value>) {
                let encoding = Encoding { version, flexible: version >= schema(self.api_key()).map_or(0, |of| of.value.flexible_from) };
                match self {
                    $( Self::$variant(key, value) => (key.to_json(KEY), value.as_ref().map(|value| value.to_json(encoding))), )*
                }
            }
        }

        impl CoordinatorRecord for GroupRecord {
            fn encode(&self) -> Result<EncodedRecord, EncodeError> {
                let of = schema(self.api_key()).expect("invariant: SCHEMAS lists every record");
                match self {
                    $( Self::$variant(key, value) => {
                        let choose: fn(&$value) -> i16 = $write;
                        Ok(EncodedRecord {
                            key: encode_key(of, key)?,
                            value: value
                                .as_ref()
                                .map(|value| encode_value(of, choose(value), value))
                                .transpose()?,
                        })
                    } )*
                }
            }

            fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError> {
                let api_key = record_type(key)?;
                let of = schema(api_key).ok_or(DecodeError::UnknownType { api_key })?;
                match api_key {
                    $( $id => Ok(Self::$variant(
                        decode_key(key)?,
                        value
                            .map(|value| decode_value(of, value).map(|(value, _)| value))
                            .transpose()?,
                    )), )*
                    _ => Err(DecodeError::UnknownType { api_key }),
                }
            }
        }
    };
}

fn schema(api_key: u32) -> Option<&'static RecordType> {
    SCHEMAS.iter().find(|of| of.value.api_key == api_key)
}

records! {
    /// A committed offset as releases before 0.9 wrote it; read, never written.
    0 LegacyOffsetCommit(OffsetCommitKey => LegacyOffsetCommitValue) [0 - 0, flexible 32767], write |_| 0;
    /// A committed offset.
    1 OffsetCommit(OffsetCommitKey => OffsetCommitValue) [0 - 4, flexible 4], write |value| if value.expire_timestamp == -1 { 4 } else { 1 };
    /// A generation of a classic group.
    2 GroupMetadata(GroupMetadataKey => GroupMetadataValue) [0 - 4, flexible 4], write |_| 3;
    /// The epoch of a consumer group.
    3 ConsumerGroupMetadata(ConsumerGroupKey => ConsumerGroupMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// The topics of a consumer group as 4.0 wrote them.
    4 ConsumerGroupPartitionMetadata(ConsumerGroupKey => ConsumerGroupPartitionMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// A member of a consumer group.
    5 ConsumerGroupMemberMetadata(ConsumerGroupMemberKey => ConsumerGroupMemberMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// The epoch of a target assignment.
    6 ConsumerGroupTargetAssignmentMetadata(ConsumerGroupKey => ConsumerGroupTargetAssignmentMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// The target assignment of a member.
    7 ConsumerGroupTargetAssignmentMember(ConsumerGroupMemberKey => ConsumerGroupTargetAssignmentMemberValue) [0 - 0, flexible 0], write |_| 0;
    /// The current assignment of a member.
    8 ConsumerGroupCurrentMemberAssignment(ConsumerGroupMemberKey => ConsumerGroupCurrentMemberAssignmentValue) [0 - 0, flexible 0], write |_| 0;
    /// A member of a share group.
    10 ShareGroupMemberMetadata(ConsumerGroupMemberKey => ShareGroupMemberMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// The epoch of a share group.
    11 ShareGroupMetadata(ConsumerGroupKey => ShareGroupMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// The epoch of a share group's target assignment.
    12 ShareGroupTargetAssignmentMetadata(ConsumerGroupKey => ShareGroupTargetAssignmentMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// The target assignment of a share group member.
    13 ShareGroupTargetAssignmentMember(ConsumerGroupMemberKey => ShareGroupTargetAssignmentMemberValue) [0 - 0, flexible 0], write |_| 0;
    /// The current assignment of a share group member.
    14 ShareGroupCurrentMemberAssignment(ConsumerGroupMemberKey => ShareGroupCurrentMemberAssignmentValue) [0 - 0, flexible 0], write |_| 0;
    /// The partitions whose progress is stored for a share group.
    15 ShareGroupStatePartitionMetadata(ConsumerGroupKey => ShareGroupStatePartitionMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// The topics that an expression matches.
    16 ConsumerGroupRegularExpression(ConsumerGroupRegularExpressionKey => ConsumerGroupRegularExpressionValue) [0 - 0, flexible 0], write |_| 0;
    /// The epoch of a streams group.
    17 StreamsGroupMetadata(StreamsGroupKey => StreamsGroupMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// A member of a streams group.
    19 StreamsGroupMemberMetadata(StreamsGroupMemberKey => StreamsGroupMemberMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// The epoch of a target assignment.
    20 StreamsGroupTargetAssignmentMetadata(StreamsGroupKey => StreamsGroupTargetAssignmentMetadataValue) [0 - 0, flexible 0], write |_| 0;
    /// The target assignment of a member.
    21 StreamsGroupTargetAssignmentMember(StreamsGroupMemberKey => StreamsGroupTargetAssignmentMemberValue) [0 - 0, flexible 0], write |_| 0;
    /// The current assignment of a member.
    22 StreamsGroupCurrentMemberAssignment(StreamsGroupMemberKey => StreamsGroupCurrentMemberAssignmentValue) [0 - 0, flexible 0], write |_| 0;
    /// The topology of a streams group.
    23 StreamsGroupTopology(StreamsGroupKey => StreamsGroupTopologyValue) [0 - 0, flexible 0], write |_| 0;
}

impl GroupRecord {
    /// Whether the record is a tombstone.
    pub fn is_tombstone(&self) -> bool {
        match self {
            Self::LegacyOffsetCommit(_, value) => value.is_none(),
            Self::OffsetCommit(_, value) => value.is_none(),
            Self::GroupMetadata(_, value) => value.is_none(),
            _ => (self.consumer_group())
                .or_else(|| self.share_group())
                .or_else(|| self.streams_group())
                .is_some_and(|(_, is_tombstone)| is_tombstone),
        }
    }

    /// The share group that the record belongs to, and whether it is a tombstone; `None` for other groups and offsets.
    pub(crate) fn share_group(&self) -> Option<(&str, bool)> {
        match self {
            Self::ShareGroupMemberMetadata(key, value) => Some((&key.group_id, value.is_none())),
            Self::ShareGroupMetadata(key, value) => Some((&key.group_id, value.is_none())),
            Self::ShareGroupTargetAssignmentMetadata(key, value) => {
                Some((&key.group_id, value.is_none()))
            }
            Self::ShareGroupTargetAssignmentMember(key, value) => {
                Some((&key.group_id, value.is_none()))
            }
            Self::ShareGroupCurrentMemberAssignment(key, value) => {
                Some((&key.group_id, value.is_none()))
            }
            Self::ShareGroupStatePartitionMetadata(key, value) => {
                Some((&key.group_id, value.is_none()))
            }
            _ => None,
        }
    }

    /// The consumer group that the record belongs to, and whether it is a tombstone; `None` for other groups and offsets.
    pub(crate) fn consumer_group(&self) -> Option<(&str, bool)> {
        match self {
            Self::ConsumerGroupMetadata(key, value) => Some((&key.group_id, value.is_none())),
            Self::ConsumerGroupPartitionMetadata(key, value) => {
                Some((&key.group_id, value.is_none()))
            }
            Self::ConsumerGroupMemberMetadata(key, value) => Some((&key.group_id, value.is_none())),
            Self::ConsumerGroupTargetAssignmentMetadata(key, value) => {
                Some((&key.group_id, value.is_none()))
            }
            Self::ConsumerGroupTargetAssignmentMember(key, value) => {
                Some((&key.group_id, value.is_none()))
            }
            Self::ConsumerGroupCurrentMemberAssignment(key, value) => {
                Some((&key.group_id, value.is_none()))
            }
            Self::ConsumerGroupRegularExpression(key, value) => {
                Some((&key.group_id, value.is_none()))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
