//! Requests and responses: makes structs of [`messages!`](super::messages) usable wherever the generated messages of
//! `kafka-protocol` are.

use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};

use super::{Message, MessageSchema};

/// A request or response with a table of fields.
pub trait ApiMessage: Message {
    /// Its schema.
    const SCHEMA: MessageSchema;
}

/// Encode the message in this version.
///
/// # Errors
/// The version does not exist, or lacks a field that is set.
pub fn encode<M: ApiMessage>(
    message: &M,
    out: &mut impl ByteBufMut,
    version: i16,
) -> anyhow::Result<()> {
    out.put_slice(&encoded(message, version)?);
    Ok(())
}

/// The size of the message in this version.
///
/// # Errors
/// As [`encode`].
pub fn encoded_len<M: ApiMessage>(message: &M, version: i16) -> anyhow::Result<usize> {
    Ok(encoded(message, version)?.len())
}

fn encoded<M: ApiMessage>(message: &M, version: i16) -> anyhow::Result<Vec<u8>> {
    let encoding = M::SCHEMA.known_encoding(version.into())?;
    let mut out = Vec::new();
    message.write(encoding, &mut out)?;
    Ok(out)
}

/// Decode a message of this version from the start of `input`.
///
/// # Errors
/// The version does not exist, or `input` does not start with such a message.
pub fn decode<M: ApiMessage>(input: &mut impl ByteBuf, version: i16) -> anyhow::Result<M> {
    let encoding = M::SCHEMA.known_encoding(version.into())?;
    let bytes = input.peek_bytes(0..input.remaining());
    let mut rest = &bytes[..];
    let message = M::read(encoding, &mut rest)?;
    input.advance(bytes.len() - rest.len());
    Ok(message)
}

/// Makes two structs of [`messages!`](super::messages) the request and response of an API:
///
/// ```ignore
/// apis! {
///     DescribeLogDirsRequest => DescribeLogDirsResponse: key 35, versions 0-5, flexible 2+;
/// }
/// ```
#[macro_export]
macro_rules! __apis {
    ($(
        $request:ident => $response:ident: key $key:literal, versions $low:literal - $high:literal, flexible $flexible:literal +;
    )*) => {$(
        $crate::__apis!(@message $request, 1, $key, $low, $high, $flexible);
        $crate::__apis!(@message $response, 0, $key, $low, $high, $flexible);

        impl $crate::kafka_protocol::protocol::Request for $request {
            const KEY: i16 = $key;
            type Response = $response;
        }
    )*};
    // `$header` is the version of the header before the flexible versions. The one of ApiVersions responses stays 0, so
    // that clients can read the response to a version that the broker does not support (KIP-511).
    (@message $name:ident, $header:literal, $key:literal, $low:literal, $high:literal, $flexible:literal) => {
        impl $crate::schema::ApiMessage for $name {
            const SCHEMA: $crate::schema::MessageSchema = $crate::schema::MessageSchema {
                api_key: $key,
                name: stringify!($name),
                low: $low,
                high: $high,
                flexible_from: $flexible,
                fields: <$name as $crate::schema::Message>::FIELDS,
            };
        }

        impl $crate::kafka_protocol::protocol::Message for $name {
            const VERSIONS: $crate::kafka_protocol::protocol::VersionRange =
                $crate::kafka_protocol::protocol::VersionRange { min: $low, max: $high };
            const DEPRECATED_VERSIONS: Option<$crate::kafka_protocol::protocol::VersionRange> = None;
        }

        impl $crate::kafka_protocol::protocol::HeaderVersion for $name {
            fn header_version(version: i16) -> i16 {
                $header + i16::from(version >= $flexible && ($header, $key) != (0, 18))
            }
        }

        impl $crate::kafka_protocol::protocol::Encodable for $name {
            fn encode<B: $crate::kafka_protocol::protocol::buf::ByteBufMut>(
                &self,
                out: &mut B,
                version: i16,
            ) -> anyhow::Result<()> {
                $crate::schema::api::encode(self, out, version)
            }

            fn compute_size(&self, version: i16) -> anyhow::Result<usize> {
                $crate::schema::api::encoded_len(self, version)
            }
        }

        impl $crate::kafka_protocol::protocol::Decodable for $name {
            fn decode<B: $crate::kafka_protocol::protocol::buf::ByteBuf>(
                input: &mut B,
                version: i16,
            ) -> anyhow::Result<Self> {
                $crate::schema::api::decode(input, version)
            }
        }
    };
}

pub use crate::__apis as apis;
