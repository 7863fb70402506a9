//! The records of the metadata log.
//!
//! A metadata record is the value of a Kafka record without a key, in this format (`AbstractApiMessageSerde`):
//!
//! | type | field |
//! |---|---|
//! | uvarint | frame version, 1 |
//! | uvarint | record type (`apiKey` of its schema) |
//! | uvarint | record version |
//! | | fields, flexible encoding (KIP-482), see [`ottla_protocol::schema`] |
//!
//! Unknown types, unknown versions and trailing bytes are errors, because skipping a record would make the cluster
//! state wrong. Unknown tagged fields are ignored, as later releases may add them. The image defines how records change
//! the state.

mod broker;
mod cluster;
pub mod control;
pub mod json;
mod security;
mod topic;
mod version;

pub use broker::*;
pub use cluster::*;
pub use ottla_protocol::schema::{
    DecodeError, EncodeError, FieldSchema, Kind, MAX_STRING_LEN, MessageSchema as RecordSchema,
    Secret,
};
pub use security::*;
pub use topic::*;
pub use version::{METADATA_VERSION_FEATURE, MetadataVersion};

use ottla_protocol::schema::{Encoding, Field, Message, decode_all};
use ottla_protocol::varint;

/// The only frame version.
pub(crate) const FRAME_VERSION: u32 = 1;

macro_rules! records {
    ($( $key:literal $variant:ident($record:ident) [$low:literal - $high:literal], )*) => {
        /// Any record of the metadata log.
        #[derive(Clone, Debug, PartialEq)]
        pub enum MetadataRecord {
            $( #[doc = concat!("Type ", stringify!($key), ", versions ", stringify!($low), " to ", stringify!($high), ".")]
               $variant($record), )*
        }

        $( impl From<$record> for MetadataRecord {
            fn from(record: $record) -> Self {
                Self::$variant(record)
            }
        } )*

        /// All record types, by type number.
        pub static SCHEMAS: &[RecordSchema] = &[
            $( RecordSchema { api_key: $key, name: <$record>::NAME, low: $low, high: $high, flexible_from: 0, fields: <$record>::FIELDS }, )*
        ];

        impl MetadataRecord {
            /// Type number of the record.
            pub fn api_key(&self) -> u32 {
                match self {
                    $( Self::$variant(_) => $key, )*
                }
            }

            /// Name of the record in Kafka's schema files.
            pub fn name(&self) -> &'static str {
                match self {
                    $( Self::$variant(_) => <$record>::NAME, )*
                }
            }

            fn write_body(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
                match self {
                    $( Self::$variant(record) => record.write(encoding, out), )*
                }
            }

            fn read_body(api_key: u32, encoding: Encoding, input: &[u8]) -> Result<Self, DecodeError> {
                match api_key {
                    $( $key => decode_all(encoding, input).map(Self::$variant), )*
                    _ => Err(DecodeError::UnknownType { api_key }),
                }
            }

            fn body_to_json(&self, version: i16) -> serde_json::Value {
                match self {
                    $( Self::$variant(record) => record.to_json(Encoding::flexible(version)), )*
                }
            }
        }
    };
}

records! {
    0 RegisterBroker(RegisterBrokerRecord) [0-4],
    1 UnregisterBroker(UnregisterBrokerRecord) [0-0],
    2 Topic(TopicRecord) [0-0],
    3 Partition(PartitionRecord) [0-2],
    4 Config(ConfigRecord) [0-0],
    5 PartitionChange(PartitionChangeRecord) [0-2],
    7 FenceBroker(FenceBrokerRecord) [0-0],
    8 UnfenceBroker(UnfenceBrokerRecord) [0-0],
    9 RemoveTopic(RemoveTopicRecord) [0-0],
    10 DelegationToken(DelegationTokenRecord) [0-0],
    11 UserScramCredential(UserScramCredentialRecord) [0-0],
    12 FeatureLevel(FeatureLevelRecord) [0-0],
    14 ClientQuota(ClientQuotaRecord) [0-0],
    15 ProducerIds(ProducerIdsRecord) [0-0],
    17 BrokerRegistrationChange(BrokerRegistrationChangeRecord) [0-3],
    18 AccessControlEntry(AccessControlEntryRecord) [0-0],
    19 RemoveAccessControlEntry(RemoveAccessControlEntryRecord) [0-0],
    20 NoOp(NoOpRecord) [0-0],
    21 ZkMigrationState(ZkMigrationStateRecord) [0-0],
    22 RemoveUserScramCredential(RemoveUserScramCredentialRecord) [0-0],
    23 BeginTransaction(BeginTransactionRecord) [0-0],
    24 EndTransaction(EndTransactionRecord) [0-0],
    25 AbortTransaction(AbortTransactionRecord) [0-0],
    26 RemoveDelegationToken(RemoveDelegationTokenRecord) [0-0],
    27 RegisterController(RegisterControllerRecord) [0-0],
    28 ClearElr(ClearElrRecord) [0-0],
    29 UnregisterController(UnregisterControllerRecord) [0-0],
}

pub(crate) fn schema_of(api_key: u32) -> Option<&'static RecordSchema> {
    let at = SCHEMAS
        .binary_search_by_key(&api_key, |schema| schema.api_key)
        .ok()?;
    Some(&SCHEMAS[at])
}

impl MetadataRecord {
    /// Encode the framed record in `version` and append it to `out`.
    ///
    /// # Errors
    /// The version is unknown or lacks a field that is set, or a string is too long.
    pub fn encode(&self, version: i16, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        let schema = schema_of(self.api_key());
        let encoding = schema.and_then(|schema| schema.encoding(version)).ok_or(
            EncodeError::UnknownVersion {
                name: self.name(),
                version,
            },
        )?;
        varint::put_u32(out, FRAME_VERSION);
        varint::put_u32(out, self.api_key());
        varint::put_u32(out, u32::from(version.cast_unsigned()));
        let plain = (version == 0).then(|| self.without_migrating_directories());
        (plain.flatten().as_ref().unwrap_or(self)).write_body(encoding, out)
    }

    /// The same change for version 0, which has no directories: there, those of all replicas are [`DIRECTORY_MIGRATING`].
    /// `None` if the record does not name only these.
    fn without_migrating_directories(&self) -> Option<Self> {
        let is_implied = |ids: &[uuid::Uuid]| ids.iter().all(|id| *id == DIRECTORY_MIGRATING);
        match self {
            Self::Partition(record) if is_implied(&record.directories) => {
                Some(Self::Partition(PartitionRecord {
                    directories: Vec::new(),
                    ..record.clone()
                }))
            }
            Self::PartitionChange(record)
                if record.directories.as_deref().is_some_and(is_implied) =>
            {
                Some(Self::PartitionChange(PartitionChangeRecord {
                    directories: None,
                    ..record.clone()
                }))
            }
            _ => None,
        }
    }

    /// Decode a framed record, and return its version as well.
    ///
    /// # Errors
    /// `bytes` is not exactly one record of a known type and version. A length field never reserves more memory than
    /// the remaining bytes can fill.
    pub fn decode(mut bytes: &[u8]) -> Result<(Self, i16), DecodeError> {
        let mut header = || varint::read_u32(&mut bytes).ok_or(DecodeError::Varint);
        let frame = header()?;
        if frame != FRAME_VERSION {
            return Err(DecodeError::UnknownFrame(frame));
        }
        let api_key = header()?;
        let version = header()?;
        let schema = schema_of(api_key).ok_or(DecodeError::UnknownType { api_key })?;
        let encoding = schema.known_encoding(version.into())?;
        let record = Self::read_body(api_key, encoding, bytes)?;
        Ok((record, encoding.version))
    }
}

#[cfg(test)]
mod tests;
