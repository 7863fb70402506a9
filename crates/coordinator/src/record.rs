//! Format of the records in the coordinators' topics, and the trait that all of them implement.
//!
//! | part | bytes |
//! |---|---|
//! | key | record type, 16 bits, then the key's fields, classic encoding |
//! | value | version, 16 bits, then the value's fields in that version; a null value is a tombstone |
//!
//! The record types are in `group::records` and `transaction::records`.

use ottla_protocol::schema::{
    DecodeError, EncodeError, Encoding, Field, FieldSchema, MessageSchema, decode_all, take,
};

/// A record in a coordinator's topic.
pub trait CoordinatorRecord: Sized + Send + 'static {
    /// Encode key and value.
    ///
    /// # Errors
    /// A string or an array is too long.
    fn encode(&self) -> Result<EncodedRecord, EncodeError>;

    /// Decode key and value.
    ///
    /// # Errors
    /// The bytes are not exactly one record of a known type and version. A length field never reserves more memory than
    /// the remaining bytes can fill.
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, DecodeError>;
}

/// An encoded record, as stored in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EncodedRecord {
    /// Type and fields of the key.
    pub key: Vec<u8>,
    /// Version and fields of the value; `None` is a tombstone.
    pub value: Option<Vec<u8>>,
}

/// The schemas of one record type.
#[derive(Clone, Copy, Debug)]
pub struct RecordType {
    /// Fields of the key, which has a single version.
    pub key: &'static [FieldSchema],
    /// The value.
    pub value: MessageSchema,
}

/// Keys never use the flexible encoding.
pub(super) const KEY: Encoding = Encoding::classic(0);

/// Read the record type from a key.
pub(super) fn record_type(mut key: &[u8]) -> Result<u32, DecodeError> {
    i16::read(KEY, &mut key).map(|id| i32::from(id).cast_unsigned())
}

/// Encode a key: its type, then its fields.
pub(super) fn encode_key(of: &RecordType, key: &impl Field) -> Result<Vec<u8>, EncodeError> {
    let mut out = (of.value.api_key as i16).to_be_bytes().to_vec();
    key.write(KEY, &mut out)?;
    Ok(out)
}

/// Decode the fields of a key.
pub(super) fn decode_key<T: Field>(mut key: &[u8]) -> Result<T, DecodeError> {
    take(&mut key, size_of::<i16>())?;
    decode_all(KEY, key)
}

/// Encode a value: its version, then its fields.
pub(super) fn encode_value(
    of: &RecordType,
    version: i16,
    value: &impl Field,
) -> Result<Vec<u8>, EncodeError> {
    let name = of.value.name;
    let unknown = EncodeError::UnknownVersion { name, version };
    let encoding = of.value.encoding(version).ok_or(unknown)?;
    let mut out = version.to_be_bytes().to_vec();
    value.write(encoding, &mut out)?;
    Ok(out)
}

/// Decode a value; its version is returned as well.
pub(super) fn decode_value<T: Field>(
    of: &RecordType,
    mut input: &[u8],
) -> Result<(T, i16), DecodeError> {
    let version = i16::read(KEY, &mut input)?;
    let encoding = of.value.known_encoding(version.into())?;
    decode_all(encoding, input).map(|value| (value, version))
}
