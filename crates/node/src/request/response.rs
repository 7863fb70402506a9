//! What a handler returns to the connection.

use std::fmt;

use bytes::Bytes;
use ottla_partition::flushed_offset::CommitWait;
use ottla_protocol::api::{DecodeError, EncodeError};
use ottla_storage::read::FileRange;

use super::ConnectionContext;

/// The response to a request.
#[derive(Debug)]
pub enum Reply {
    /// No response: the producer sent acks=0.
    None,
    /// A complete response, including the length field.
    Bytes(Bytes),
    /// A response that waits until records are committed, while the connection handles later requests.
    Deferred(Box<dyn DeferredReply>),
    /// A response in parts, some of which are ranges of segment files.
    Parts(Vec<Part>),
}

/// A response that cannot be sent yet.
pub trait DeferredReply: fmt::Debug + Send + Sync {
    /// What to wait for before [`Self::finish`].
    fn wait(&self) -> CommitWait;

    /// Return the complete response, including the length field, once that is done.
    ///
    /// # Errors
    /// Fails when the response cannot be encoded.
    fn finish(self: Box<Self>, connection: &ConnectionContext) -> Result<Bytes, RequestError>;
}

/// A part of a response.
pub enum Part {
    /// Bytes in memory.
    Bytes(Bytes),
    /// A range of a segment file. Empty ones at the start of a response are hints for read-ahead: the client will
    /// probably read there next.
    File(FileRange),
}

impl Part {
    /// Number of bytes.
    pub fn size(&self) -> u64 {
        match self {
            Self::Bytes(bytes) => bytes.len() as u64,
            Self::File(range) => range.len.into(),
        }
    }
}

impl fmt::Debug for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "{} bytes", bytes.len()),
            Self::File(range) => write!(f, "{} bytes of a file from {}", range.len, range.position),
        }
    }
}

/// Advice appended to the log line when the client's version is too old. Clients that do not negotiate versions have a
/// setting for it.
const TOO_OLD: &str = ". The client speaks an old protocol: set it to Kafka 0.11 or newer (`Version` of sarama, \
                       `kafka_version` of telegraf), or let it ask (`api.version.request=true` of librdkafka)";

/// A request that is answered by closing the connection, because the client could not decode any response.
#[derive(Debug, thiserror::Error)]
pub enum RequestError {
    /// The frame is too short for API key, version and correlation id.
    #[error("the frame is too short for a request header")]
    NoHeader,
    /// The broker does not support this API.
    #[error("API key {0} is not supported")]
    UnknownApi(i16),
    /// The broker does not support this version of the API.
    #[error("{name} version {version} is not supported, only {min} to {max}{}", if version < min { TOO_OLD } else { "" })]
    UnsupportedVersion {
        /// Name of the API.
        name: &'static str,
        /// The requested version.
        version: i16,
        /// Lowest supported version.
        min: i16,
        /// Highest supported version.
        max: i16,
    },
    /// The header or body does not match its version's schema.
    #[error("undecodable request: {0}")]
    Undecodable(#[from] DecodeError),
    /// The response cannot be encoded in the requested version.
    #[error("unencodable response: {0}")]
    Unencodable(#[from] EncodeError),
    /// With acks=0 there is no response, so closing the connection reports the error (`KafkaApis.handleProduceRequest`).
    #[error("produce request with acks=0 failed: {0}")]
    UnacknowledgedFailure(String),
}
