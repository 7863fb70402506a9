//! The control records of KRaft, which hold the state of the quorum and delimit snapshots.
//!
//! They are in separate batches with the control bit set. The key identifies the type ([`ControlType`]); the value is a
//! flexible message without a frame, which starts with its own version. They do not affect the cluster metadata.

use ottla_protocol::ids::{BrokerId, Timestamp};
use ottla_protocol::record::control::ControlType;
use ottla_protocol::schema::{
    DecodeError, EncodeError, Encoding, Field, Message, MessageSchema, decode_all, messages,
};
use uuid::Uuid;

messages! {
    /// Written by a new leader, as the first record of every epoch.
    LeaderChangeMessage {
        /// Message version.
        version: i16 [0+],
        /// Id of the leader.
        leader_id: BrokerId [0+],
        /// All voters of the epoch.
        voters: Vec<LeaderChangeVoter> [0+],
        /// The voters that voted for the leader.
        granting_voters: Vec<LeaderChangeVoter> [0+],
    }

    /// A voter in a [`LeaderChangeMessage`].
    LeaderChangeVoter {
        /// Node id.
        voter_id: BrokerId [0+],
        /// Id of its metadata log directory.
        voter_directory_id: Uuid [1+],
    }

    /// The first record of a snapshot.
    SnapshotHeaderRecord {
        /// Message version.
        version: i16 [0+],
        /// Timestamp of the last record that the snapshot includes.
        last_contained_log_timestamp: i64 [0+],
    }

    /// The last record of a snapshot; a snapshot without it is incomplete.
    SnapshotFooterRecord {
        /// Message version.
        version: i16 [0+],
    }

    /// The finalized level of the feature `kraft.version`.
    KRaftVersionRecord {
        /// Message version.
        version: i16 [0+],
        /// 0 for statically configured voters (KIP-595), 1 for voters in the log (KIP-853).
        k_raft_version: i16 [0+],
    }

    /// Replaces the set of voters.
    VotersRecord {
        /// Message version.
        version: i16 [0+],
        /// The voters.
        voters: Vec<Voter> [0+],
    }

    /// A voter of the quorum.
    Voter {
        /// Node id.
        voter_id: BrokerId [0+],
        /// Id of its metadata log directory.
        voter_directory_id: Uuid [0+],
        /// Controller listeners.
        endpoints: Vec<VoterEndpoint> [0+],
        /// Supported levels of `kraft.version`.
        k_raft_version_feature: KRaftVersionFeature [0+],
    }

    /// A controller listener of a voter.
    VoterEndpoint {
        /// Listener name.
        name: String [0+],
        /// Host name or address.
        host: String [0+],
        /// Port.
        port: u16 [0+],
    }

    /// A range of levels of `kraft.version`.
    KRaftVersionFeature {
        /// Lowest level.
        min_supported_version: i16 [0+],
        /// Highest level.
        max_supported_version: i16 [0+],
    }
}

/// Any control record of the metadata log or a snapshot.
#[derive(Clone, Debug, PartialEq)]
pub enum ControlRecord {
    /// Start of an epoch.
    LeaderChange(LeaderChangeMessage),
    /// Start of a snapshot.
    SnapshotHeader(SnapshotHeaderRecord),
    /// End of a snapshot.
    SnapshotFooter(SnapshotFooterRecord),
    /// Level of `kraft.version`.
    KRaftVersion(KRaftVersionRecord),
    /// The voters.
    Voters(VotersRecord),
}

/// All control record types, by type number.
pub static CONTROL_SCHEMAS: &[MessageSchema] = &[
    schema::<LeaderChangeMessage>(ControlType::LeaderChange, 1),
    schema::<SnapshotHeaderRecord>(ControlType::SnapshotHeader, 0),
    schema::<SnapshotFooterRecord>(ControlType::SnapshotFooter, 0),
    schema::<KRaftVersionRecord>(ControlType::KRaftVersion, 0),
    schema::<VotersRecord>(ControlType::KRaftVoters, 0),
];

/// The schema of a control record type.
const fn schema<M: Message>(kind: ControlType, high: i16) -> MessageSchema {
    MessageSchema {
        api_key: kind as u32,
        name: M::NAME,
        low: 0,
        high,
        flexible_from: 0,
        fields: M::FIELDS,
    }
}

impl ControlRecord {
    /// A LeaderChange record for a quorum with `leader` as its only voter.
    pub fn sole_leader(leader: BrokerId) -> Self {
        let voter = LeaderChangeVoter {
            voter_id: leader,
            ..Default::default()
        };
        Self::LeaderChange(LeaderChangeMessage {
            version: 0,
            leader_id: leader,
            voters: vec![voter.clone()],
            granting_voters: vec![voter],
        })
    }

    /// A snapshot header, with the timestamp of the last included record.
    pub(crate) fn snapshot_header(last_contained: Timestamp) -> Self {
        Self::SnapshotHeader(SnapshotHeaderRecord {
            version: 0,
            last_contained_log_timestamp: last_contained.0,
        })
    }

    /// A snapshot footer.
    pub(crate) fn snapshot_footer() -> Self {
        Self::SnapshotFooter(SnapshotFooterRecord::default())
    }

    /// A record that sets `kraft.version` to `level`.
    pub fn kraft_version(level: i16) -> Self {
        Self::KRaftVersion(KRaftVersionRecord {
            version: 0,
            k_raft_version: level,
        })
    }

    /// The record type, which is stored in the key.
    pub(crate) fn control_type(&self) -> ControlType {
        match self {
            Self::LeaderChange(_) => ControlType::LeaderChange,
            Self::SnapshotHeader(_) => ControlType::SnapshotHeader,
            Self::SnapshotFooter(_) => ControlType::SnapshotFooter,
            Self::KRaftVersion(_) => ControlType::KRaftVersion,
            Self::Voters(_) => ControlType::KRaftVoters,
        }
    }

    /// Schema of the message.
    pub fn schema(&self) -> &'static MessageSchema {
        let kind = self.control_type() as u32;
        let schema = CONTROL_SCHEMAS.iter().find(|schema| schema.api_key == kind);
        schema.expect("invariant: CONTROL_SCHEMAS lists every control record")
    }

    /// Encode the value.
    ///
    /// # Errors
    /// A string is too long.
    pub fn value(&self) -> Result<Vec<u8>, EncodeError> {
        let mut out = Vec::with_capacity(32);
        match self {
            Self::LeaderChange(message) => {
                message.write(Encoding::flexible(message.version), &mut out)?
            }
            Self::SnapshotHeader(message) => {
                message.write(Encoding::flexible(message.version), &mut out)?
            }
            Self::SnapshotFooter(message) => {
                message.write(Encoding::flexible(message.version), &mut out)?
            }
            Self::KRaftVersion(message) => {
                message.write(Encoding::flexible(message.version), &mut out)?
            }
            Self::Voters(message) => {
                message.write(Encoding::flexible(message.version), &mut out)?
            }
        }
        Ok(out)
    }

    /// The message as JSON, in the format of Kafka's `*JsonConverter` classes.
    pub(super) fn to_json(&self) -> serde_json::Value {
        match self {
            Self::LeaderChange(message) => message.to_json(Encoding::flexible(message.version)),
            Self::SnapshotHeader(message) => message.to_json(Encoding::flexible(message.version)),
            Self::SnapshotFooter(message) => message.to_json(Encoding::flexible(message.version)),
            Self::KRaftVersion(message) => message.to_json(Encoding::flexible(message.version)),
            Self::Voters(message) => message.to_json(Encoding::flexible(message.version)),
        }
    }

    /// Decode a control record; `None` if its type does not belong in a metadata log.
    ///
    /// # Errors
    /// The value is not exactly one message of a known version.
    pub fn decode(kind: ControlType, value: &[u8]) -> Result<Option<Self>, DecodeError> {
        let version = i16::read(Encoding::flexible(0), &mut &*value)?;
        let Some(schema) = CONTROL_SCHEMAS
            .iter()
            .find(|schema| schema.api_key == kind as u32)
        else {
            return Ok(None);
        };
        let encoding = schema.known_encoding(version.into())?;
        Ok(Some(match kind {
            ControlType::LeaderChange => Self::LeaderChange(decode_all(encoding, value)?),
            ControlType::SnapshotHeader => Self::SnapshotHeader(decode_all(encoding, value)?),
            ControlType::SnapshotFooter => Self::SnapshotFooter(decode_all(encoding, value)?),
            ControlType::KRaftVersion => Self::KRaftVersion(decode_all(encoding, value)?),
            ControlType::KRaftVoters => Self::Voters(decode_all(encoding, value)?),
            ControlType::Abort | ControlType::Commit => return Ok(None),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(hex: &str) -> Vec<u8> {
        let digits: Vec<u8> = hex
            .chars()
            .map(|digit| digit.to_digit(16).unwrap() as u8)
            .collect();
        digits
            .chunks(2)
            .map(|pair| pair[0] << 4 | pair[1])
            .collect()
    }

    /// Values as written by `kafka-storage format --standalone` and a first election of Apache Kafka 4.1.1.
    #[test]
    fn control_records_are_encoded_and_decoded_as_in_kafka() {
        let directory = Uuid::from_bytes([
            0xa9, 0x4e, 0xc5, 0x4a, 0x7d, 0x0a, 0x44, 0x3d, 0xa2, 0xfe, 0x1b, 0xa2, 0x9f, 0xe5,
            0x7d, 0xfa,
        ]);
        let voters = VotersRecord {
            version: 0,
            voters: vec![Voter {
                voter_id: BrokerId(1),
                voter_directory_id: directory,
                endpoints: vec![VoterEndpoint {
                    name: "CONTROLLER".into(),
                    host: "127.0.0.1".into(),
                    port: 29193,
                }],
                k_raft_version_feature: KRaftVersionFeature {
                    min_supported_version: 0,
                    max_supported_version: 1,
                },
            }],
        };
        let table = [
            (
                ControlRecord::snapshot_header(Timestamp(1_795_237_850_937)),
                "0000000001a1fc83af3900",
            ),
            (ControlRecord::snapshot_footer(), "000000"),
            (ControlRecord::kraft_version(1), "0000000100"),
            (
                ControlRecord::Voters(voters),
                "00000200000001a94ec54a7d0a443da2fe1ba29fe57dfa020b434f4e54524f4c4c45520a3132372e302e302e31720900000000\
                 01000000",
            ),
            (
                ControlRecord::sole_leader(BrokerId(1)),
                "00000000000102000000010002000000010000",
            ),
        ];
        for (record, hex) in table {
            let value = record.value().unwrap();
            assert_eq!(value, bytes(hex), "{record:?}");
            assert_eq!(
                ControlRecord::decode(record.control_type(), &value),
                Ok(Some(record))
            );
        }
    }

    #[test]
    fn invalid_control_records_are_rejected() {
        assert_eq!(
            ControlRecord::decode(ControlType::Commit, &[0, 0, 0, 0, 0, 0]),
            Ok(None)
        );
        assert_eq!(
            ControlRecord::decode(ControlType::SnapshotFooter, &[0]),
            Err(DecodeError::Truncated)
        );
        assert_eq!(
            ControlRecord::decode(ControlType::SnapshotFooter, &[0, 0, 0, 9]),
            Err(DecodeError::TrailingBytes { len: 1 })
        );
        assert_eq!(
            ControlRecord::decode(ControlType::KRaftVoters, &[0, 1, 0]),
            Err(DecodeError::UnknownVersion {
                name: "VotersRecord",
                version: 1,
                low: 0,
                high: 0
            })
        );
    }
}
