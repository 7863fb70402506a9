//! Encodes and decodes requests and responses, with the generated types of `kafka-protocol`.
//!
//! A request consists of a header (i16 API key, i16 version, i32 correlation id, nullable string client id; tagged
//! fields from header version 2 on) and a body. A response consists of a header (i32 correlation id; tagged fields from
//! header version 1 on) and a body. ApiVersions responses always have header version 0 (KIP-511), so that clients can
//! read the response to a version that the broker does not support.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request};
use thiserror::Error;

pub use crate::frame::PREFIX_LEN;
use crate::guard::{self, GuardError};
use crate::legacy;
use crate::untagged::Reader;

/// First version of the request header with tagged fields.
const TAGGED_HEADER: i16 = 2;
/// Most frames fit in this many bytes. The buffer of a larger one grows while it is encoded.
const USUAL_FRAME_LEN: usize = 256;

/// Appends a message in a version.
type Encoder<'a> = dyn Fn(&mut BytesMut, i16) -> anyhow::Result<()> + 'a;

/// The first eight bytes of a request. Their layout is the same in all versions, so the broker can log a request, or
/// respond to it, even if it cannot decode the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestPrefix {
    /// API key.
    pub api_key: i16,
    /// API version.
    pub api_version: i16,
    /// Correlation id, which the response repeats.
    pub correlation_id: i32,
}

/// Why a request or response cannot be decoded.
#[derive(Debug, Error)]
pub enum DecodeError {
    /// The API key or version is not supported.
    #[error("version {api_version} of API {api_key} is not known")]
    UnknownApi {
        /// API key.
        api_key: i16,
        /// API version.
        api_version: i16,
    },
    /// The guard rejected the message.
    #[error(transparent)]
    Rejected(#[from] GuardError),
    /// The message is malformed.
    #[error("the message cannot be decoded: {0}")]
    Malformed(String),
}

/// Why a message cannot be encoded: it sets a field that the version does not have, or it is too large. Both are errors
/// of the caller.
#[derive(Debug, Error)]
pub enum EncodeError {
    /// The generated encoder returned an error.
    #[error("version {api_version} of API {api_key} cannot be encoded: {reason}")]
    Message {
        /// API key.
        api_key: i16,
        /// API version.
        api_version: i16,
        /// Error of the encoder.
        reason: String,
    },
    /// The frame is larger than the maximum of the length prefix.
    #[error("a frame of {0} bytes is too large")]
    TooLarge(u64),
    /// The number of record lengths differs from the number of partitions in the Fetch response.
    #[error("{lengths} record lengths for {partitions} partitions")]
    RecordLengths {
        /// Number of record lengths.
        lengths: usize,
        /// Number of partitions.
        partitions: usize,
    },
}

impl RequestPrefix {
    /// Size in bytes.
    pub const LEN: usize = 8;

    /// Read the prefix of a request frame. `None` if the frame is too short.
    pub fn read(frame: &[u8]) -> Option<Self> {
        let [k0, k1, v0, v1, c0, c1, c2, c3] = *frame.first_chunk()?;
        Some(Self {
            api_key: i16::from_be_bytes([k0, k1]),
            api_version: i16::from_be_bytes([v0, v1]),
            correlation_id: i32::from_be_bytes([c0, c1, c2, c3]),
        })
    }
}

/// Read the client id from a request frame. It has the same position in every header version, so it can be logged for a
/// request that cannot be decoded.
pub fn client_id(frame: &[u8]) -> Option<&str> {
    let (len, rest) = frame.get(RequestPrefix::LEN..)?.split_first_chunk()?;
    let len = usize::try_from(i16::from_be_bytes(*len)).ok()?;
    std::str::from_utf8(rest.get(..len)?).ok()
}

/// Read the header of a request frame. Afterwards `frame` contains only the body.
pub fn decode_request_header(frame: &mut Bytes) -> Result<RequestHeader, DecodeError> {
    let prefix = RequestPrefix::read(frame)
        .ok_or_else(|| DecodeError::Malformed("the frame is too short".into()))?;
    let RequestPrefix {
        api_key,
        api_version,
        ..
    } = prefix;
    let version = guard::request_header_version(api_key, api_version);
    let version = version.ok_or(DecodeError::UnknownApi {
        api_key,
        api_version,
    })?;
    if let Some((header, len)) = header_without_tags(frame, version) {
        frame.advance(len);
        return Ok(header);
    }
    if version >= TAGGED_HEADER {
        check_header(frame)?;
    }
    RequestHeader::decode(frame, version).map_err(malformed)
}

/// The header and its length, unless it has tagged fields or is malformed.
fn header_without_tags(frame: &Bytes, version: i16) -> Option<(RequestHeader, usize)> {
    let mut reader = Reader::new(frame, false);
    let mut header = RequestHeader::default();
    header.request_api_key = reader.i16()?;
    header.request_api_version = reader.i16()?;
    header.correlation_id = reader.i32()?;
    header.client_id = reader.nullable_text()?;
    (version < TAGGED_HEADER || reader.take()? == [0]).then_some((header, reader.position()))
}

/// Decode the body of a request after [`guard::check`] has accepted it. Records and strings are slices of `body`, not
/// copies. Versions that only old clients use are converted first; see `legacy.rs`.
pub fn decode_request<R: Request>(body: &mut Bytes, version: i16) -> Result<R, DecodeError> {
    let mut rewritten = check_and_rewrite(R::KEY, version, body)?;
    let (body, version) = match &mut rewritten {
        Some((rewritten, version)) => (rewritten, *version),
        None => (body, version),
    };
    R::decode(body, version).map_err(malformed)
}

/// The part of [`decode_request`] that is the same for all types of requests.
#[inline(never)]
fn check_and_rewrite(
    api_key: i16,
    version: i16,
    body: &mut Bytes,
) -> Result<Option<(Bytes, i16)>, DecodeError> {
    guard::check(api_key, version, body)?;
    Ok(legacy::rewrite_request(api_key, version, body))
}

/// Encode a response frame: length, header and body.
pub fn encode_response<R: Encodable + HeaderVersion + 'static>(
    api_key: i16,
    version: i16,
    correlation_id: i32,
    response: &R,
) -> Result<Bytes, EncodeError> {
    response_frame(
        api_key,
        version,
        correlation_id,
        R::header_version,
        &|frame, version| response.encode(frame, version),
    )
}

/// [`encode_response`] for all types of responses.
#[inline(never)]
fn response_frame(
    api_key: i16,
    version: i16,
    correlation_id: i32,
    header_version: fn(i16) -> i16,
    body: &Encoder<'_>,
) -> Result<Bytes, EncodeError> {
    let legacy = legacy::find(api_key, version);
    let version = legacy.map_or(version, |legacy| legacy.codec_version);
    let frame = encode_frame(api_key, version, 0, &|frame, version| {
        let header = ResponseHeader::default().with_correlation_id(correlation_id);
        header.encode(frame, header_version(version))?;
        body(frame, version)
    })?;
    Ok(match legacy {
        Some(legacy) => legacy.rewrite_response(frame),
        None => frame,
    })
}

/// Encode a request frame: length, header and body. For clients.
pub fn encode_request<R: Request>(
    version: i16,
    correlation_id: i32,
    client_id: &str,
    request: &R,
) -> Result<Bytes, EncodeError> {
    // Records are copied once, into a frame that has room for them.
    let body_len = match R::KEY == ApiKey::Produce as i16 {
        true => request.compute_size(version).unwrap_or(0),
        false => 0,
    };
    let prefix = RequestPrefix {
        api_key: R::KEY,
        api_version: version,
        correlation_id,
    };
    request_frame(
        prefix,
        client_id,
        R::header_version(version),
        body_len,
        &|frame, version| request.encode(frame, version),
    )
}

/// The tagged field of a request header with which a node of a cluster says that it is no client. No library for
/// clients sets it, and Apache Kafka skips it.
pub const NODE_TAG: i32 = 10_000;

/// As [`encode_request`], with [`NODE_TAG`]. The version must be a flexible one.
///
/// # Errors
/// The request cannot be encoded in this version.
pub fn encode_request_of_node<R: Request>(
    version: i16,
    correlation_id: i32,
    client_id: &str,
    request: &R,
) -> Result<Bytes, EncodeError> {
    let header = RequestHeader::default()
        .with_request_api_key(R::KEY)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(client_id.to_owned().into()))
        .with_unknown_tagged_field(NODE_TAG, Bytes::new());
    encode_frame(R::KEY, version, client_id.len(), &|frame, version| {
        header.encode(frame, TAGGED_HEADER)?;
        request.encode(frame, version)
    })
}

/// [`encode_request`] for all types of requests.
#[inline(never)]
fn request_frame(
    prefix: RequestPrefix,
    client_id: &str,
    header_version: i16,
    body_len: usize,
    body: &Encoder<'_>,
) -> Result<Bytes, EncodeError> {
    let header = RequestHeader::default()
        .with_request_api_key(prefix.api_key)
        .with_request_api_version(prefix.api_version)
        .with_correlation_id(prefix.correlation_id)
        .with_client_id(Some(client_id.to_owned().into()));
    let known_len = client_id.len() + body_len;
    encode_frame(
        prefix.api_key,
        prefix.api_version,
        known_len,
        &|frame, version| {
            header.encode(frame, header_version)?;
            body(frame, version)
        },
    )
}

/// Decode the response to a request `R` into correlation id and message. The frame has no length prefix. For clients
/// that trust the broker: the guard checks only the responses that a mirror reads, so any other can make the decoder
/// allocate many times its size.
pub fn decode_response<R: Request>(
    frame: &mut Bytes,
    version: i16,
) -> Result<(i32, R::Response), DecodeError> {
    let header_version = R::Response::header_version(version);
    if header_version > 0 {
        guard::check_header_tags(frame.get(size_of::<i32>()..).unwrap_or_default())
            .map_err(|error| malformed(error.into()))?;
    }
    let header = ResponseHeader::decode(frame, header_version).map_err(malformed)?;
    guard::check_response(R::KEY, version, frame).map_err(|error| malformed(error.into()))?;
    let response = R::Response::decode(frame, version).map_err(malformed)?;
    Ok((header.correlation_id, response))
}

/// Check a header with tagged fields before it is decoded.
fn check_header(frame: &[u8]) -> Result<(), DecodeError> {
    const TRUNCATED: DecodeError = DecodeError::Rejected(GuardError::Truncated("client_id"));
    let rest = &frame[RequestPrefix::LEN..];
    let (len, rest) = rest.split_first_chunk().ok_or(TRUNCATED)?;
    // Null has the length -1, but no bytes, like the empty string. The length is an i16 in all header versions
    // (KIP-511).
    let len = usize::try_from(i16::from_be_bytes(*len)).unwrap_or(0);
    guard::check_header_tags(rest.get(len..).ok_or(TRUNCATED)?)?;
    Ok(())
}

/// The length is filled in afterwards, so that the message is read only once. `known_len` is reserved in advance.
fn encode_frame(
    api_key: i16,
    api_version: i16,
    known_len: usize,
    content: &Encoder<'_>,
) -> Result<Bytes, EncodeError> {
    let mut frame = BytesMut::with_capacity(USUAL_FRAME_LEN + known_len);
    frame.put_i32(0);
    content(&mut frame, api_version).map_err(|error| EncodeError::Message {
        api_key,
        api_version,
        reason: error.to_string(),
    })?;
    let len = frame.len() - PREFIX_LEN;
    let prefix = i32::try_from(len).map_err(|_| EncodeError::TooLarge(len as u64))?;
    frame[..PREFIX_LEN].copy_from_slice(&prefix.to_be_bytes());
    Ok(frame.freeze())
}

#[cold]
fn malformed(error: anyhow::Error) -> DecodeError {
    DecodeError::Malformed(error.to_string())
}

#[cfg(test)]
mod tests;
