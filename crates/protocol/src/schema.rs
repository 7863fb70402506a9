//! Kafka's message schemas as tables, with one codec for all of them.
//!
//! Apache Kafka defines its requests, metadata records and coordinator records in one schema language
//! (`common/message/*.json`). [`messages!`] takes the same definition in a shorter form. It generates a struct with
//! binary codec and JSON format, and a [`MessageSchema`] that tests compare with Kafka's own files:
//!
//! ```
//! ottla_protocol::schema::messages! {
//!     /// The offset a group has committed.
//!     CommittedOffset {
//!         /// Next record to consume.
//!         offset: i64 [0+],
//!         /// Leader epoch of the last consumed record, -1 if unknown.
//!         leader_epoch: i32 [3+, ignorable] = -1,
//!         /// When it expires; versions 1 and 2 only.
//!         expires_at: i64 [1-2, ignorable] = -1,
//!         /// Topic name, written only when it is set.
//!         topic: Option<String> [4+] tag 0 = None,
//!     }
//! }
//! ```
//!
//! A field exists in the given versions. Setting a field that the version does not have is an error, unless the field
//! is `ignorable`. Tagged fields are written only if they differ from their default. They must be listed by ascending
//! tag, which is the order on the wire.
//!
//! When reading, a count is compared with the number of remaining bytes before memory is allocated for it.
//!
//! [`apis!`] makes two such structs the request and response of an API; see [`crate::declared`].

pub mod api;
mod field;
mod message;

pub use api::{ApiMessage, apis};
pub use field::{Blob, Field, MAX_STRING_LEN, Nullable, Secret, take};
pub use message::{JsonObject, Message, TagWriter, default_json, messages, read_tags};
pub use serde_json::Value;

/// The version of a message, and which of Kafka's two encodings it has.
///
/// The classic encoding has a 16-bit length before strings and a 32-bit length before bytes and arrays; -1 is null. The
/// flexible encoding (KIP-482) has unsigned varints of the length plus one, with 0 for null, and every struct ends with
/// tagged fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encoding {
    /// Version of the message.
    pub version: i16,
    /// The version has the flexible encoding.
    pub flexible: bool,
}

impl Encoding {
    /// The classic encoding of `version`.
    pub const fn classic(version: i16) -> Self {
        Self {
            version,
            flexible: false,
        }
    }

    /// The flexible encoding of `version`.
    pub const fn flexible(version: i16) -> Self {
        Self {
            version,
            flexible: true,
        }
    }

    /// Whether the version is between `since` and `until`, inclusive.
    pub const fn is_within(self, since: i16, until: i16) -> bool {
        since <= self.version && self.version <= until
    }
}

/// The schema of a message type.
#[derive(Clone, Copy, Debug)]
pub struct MessageSchema {
    /// Type number (`apiKey`); for control records, the id of the [`ControlType`](crate::record::control::ControlType).
    pub api_key: u32,
    /// Name in Kafka's schema files.
    pub name: &'static str,
    /// Lowest supported version.
    pub low: i16,
    /// Highest supported version.
    pub high: i16,
    /// First version with the flexible encoding.
    pub flexible_from: i16,
    /// The fields.
    pub fields: &'static [FieldSchema],
}

impl MessageSchema {
    /// The encoding of `version`, or `None` if the type does not have that version.
    pub fn encoding(&self, version: i16) -> Option<Encoding> {
        (self.low..=self.high)
            .contains(&version)
            .then_some(Encoding {
                version,
                flexible: version >= self.flexible_from,
            })
    }

    /// The encoding of a `version` that was read from a message.
    ///
    /// # Errors
    /// The type does not have this version.
    pub fn known_encoding(&self, version: i64) -> Result<Encoding, DecodeError> {
        let known = i16::try_from(version)
            .ok()
            .and_then(|version| self.encoding(version));
        known.ok_or(DecodeError::UnknownVersion {
            name: self.name,
            version,
            low: self.low,
            high: self.high,
        })
    }
}

/// The schema of a field.
#[derive(Clone, Copy, Debug)]
pub struct FieldSchema {
    /// Name in snake case. Kafka uses the same in camel case.
    pub name: &'static str,
    /// Wire type.
    pub kind: Kind,
    /// First version that has the field.
    pub since: i16,
    /// Last version that has the field; `i16::MAX` if there is none.
    pub until: i16,
    /// Tag, if it is a tagged field.
    pub tag: Option<u32>,
    /// Whether a value is ignored in versions without the field.
    pub ignorable: bool,
    /// Returns the default value.
    pub default: fn() -> Value,
}

/// Wire type of a field, as in Kafka's schema files.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// A scalar type, by its name in the schema files: `bool`, `int32`, `uuid`, `string`, `bytes`, ...
    Scalar(&'static str),
    /// `[]T`.
    Array(&'static Kind),
    /// A struct.
    Struct {
        /// Its name.
        name: &'static str,
        /// Its fields.
        fields: &'static [FieldSchema],
        /// Size in memory, without what its fields allocate.
        size: usize,
    },
    /// A nullable `T`.
    Nullable(&'static Kind),
}

impl Kind {
    /// Size of a value on the wire, if all values have the same.
    pub(crate) const fn fixed_len(&self) -> Option<usize> {
        let Self::Scalar(name) = self else {
            return None;
        };
        Some(match name.as_bytes() {
            b"bool" | b"int8" => 1,
            b"int16" | b"uint16" => 2,
            b"int32" => 4,
            b"int64" | b"float64" => 8,
            b"uuid" => 16,
            _ => return None,
        })
    }

    /// Size of a value in memory, without what it allocates.
    pub const fn size(&self) -> usize {
        match self {
            Self::Struct { size, .. } => *size,
            Self::Nullable(kind) => kind.size() + size_of::<usize>(),
            Self::Array(_) => size_of::<Vec<u8>>(),
            Self::Scalar(_) => match self.fixed_len() {
                Some(len) => len,
                None => size_of::<String>(),
            },
        }
    }
}

/// Why a message cannot be encoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// A field is set that the version does not have.
    #[error("field {field} is set, but version {version} of the record does not have it")]
    NotInVersion {
        /// Name of the field.
        field: &'static str,
        /// Version of the message.
        version: i16,
    },
    /// A string or array is longer than Kafka accepts.
    #[error("a value of {len} bytes or elements is too long")]
    TooLong {
        /// Length in bytes or elements.
        len: usize,
    },
    /// The type does not have this version.
    #[error("{name} has no version {version}")]
    UnknownVersion {
        /// Name of the type.
        name: &'static str,
        /// The version.
        version: i16,
    },
}

/// Why a message cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The message ends too early, or a count is larger than the number of remaining bytes.
    #[error("the record ends too early")]
    Truncated,
    /// There are more bytes after the message.
    #[error("{len} bytes follow the record")]
    TrailingBytes {
        /// Number of bytes.
        len: usize,
    },
    /// A varint is too long.
    #[error("a variable-length integer does not end")]
    Varint,
    /// A string or array is null, but not nullable.
    #[error("null where a value is required")]
    Null,
    /// A string is longer than Kafka allows.
    #[error("a string of {len} bytes is too long")]
    TooLong {
        /// Length in bytes.
        len: usize,
    },
    /// A string is not UTF-8.
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// A field has a value that Kafka never writes.
    #[error("{field} cannot be {value}")]
    InvalidValue {
        /// Name of the field.
        field: &'static str,
        /// The value.
        value: i64,
    },
    /// The size of a tagged field is larger than its value.
    #[error("tagged field {tag} has bytes left over")]
    TagLength {
        /// The tag.
        tag: u32,
    },
    /// The version does not have this tagged field.
    #[error("tagged field {tag} is not part of version {version}")]
    TagNotInVersion {
        /// The tag.
        tag: u32,
        /// Version of the record.
        version: i16,
    },
    /// The frame version of a metadata record is not 1.
    #[error("unknown frame version {0}")]
    UnknownFrame(u32),
    /// The type is unknown to this release.
    #[error("unknown record type {api_key}; a later release wrote it")]
    UnknownType {
        /// The type number.
        api_key: u32,
    },
    /// The version is unknown to this release.
    #[error("unknown version {version} of {name} (this release knows {low} to {high})")]
    UnknownVersion {
        /// Name of the type.
        name: &'static str,
        /// The version.
        version: i64,
        /// Lowest supported version.
        low: i16,
        /// Highest supported version.
        high: i16,
    },
}

/// Decode a message. `input` must contain nothing else.
///
/// # Errors
/// `input` is not exactly one valid message.
pub fn decode_all<T: Field>(encoding: Encoding, mut input: &[u8]) -> Result<T, DecodeError> {
    let value = T::read(encoding, &mut input)?;
    match input.len() {
        0 => Ok(value),
        len => Err(DecodeError::TrailingBytes { len }),
    }
}

#[cfg(test)]
mod tests;
