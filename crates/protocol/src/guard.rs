//! Checks requests from the network before the generated decoders read them.
//!
//! The decoders allocate memory for as many elements as a count declares, up to one for each remaining byte. An element
//! can take more than a hundred bytes, so a single large frame could exhaust the memory. The guard reads the request
//! according to its shape, a table of its fields, without allocating memory. It ensures that
//!
//! - every length and count fits in the remaining bytes;
//! - the decoded message needs at most [`MEMORY_PER_BYTE`] times the size of the frame plus [`MEMORY_BASE`]. This
//!   rejects frames with very many small elements that become large structures.
//!
//! The guard does not check the values, so decoding may still fail. Requests without a shape are rejected. As in Kafka,
//! bytes after the message are ignored.
//!
//! The [`declared`] requests need no shape: their tables are read instead.

mod responses;
mod shape;
mod shapes;

use shape::{Element, Field, Kind, Shape};
use thiserror::Error;

use crate::schema::{self, FieldSchema, MessageSchema};
use crate::{declared, varint};

/// Memory that the decoder may use for each byte of the message, in addition to [`MEMORY_BASE`].
pub const MEMORY_PER_BYTE: usize = 4;
/// Memory that the decoder may use for any request. It is enough for about ten thousand elements.
pub const MEMORY_BASE: usize = 2 * 1024 * 1024;
/// Maximum frame size for requests that carry neither records nor long lists.
pub(crate) const USUAL_FRAME_MAX: usize = 1024 * 1024;

/// Memory for the tagged fields of a header. No known client sends any.
const HEADER_MEMORY: usize = 4 * 1024;
/// Memory for the first unknown tagged field of a structure, which allocates a map.
const FIRST_TAG_MEMORY: usize = 424;
/// Memory for each further one, if the nodes of the map are half full.
const NEXT_TAG_MEMORY: usize = 88;

/// Why a request is rejected before it is decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum GuardError {
    /// The API key or version is not supported.
    #[error("version {api_version} of API {api_key} is not known")]
    UnknownApi {
        /// API key.
        api_key: i16,
        /// API version.
        api_version: i16,
    },
    /// The message ends within a field.
    #[error("the message ends inside {0}")]
    Truncated(&'static str),
    /// A length or count is negative, but not -1, or is not a valid varint; or a string is too long.
    #[error("the length of {0} is not valid")]
    Length(&'static str),
    /// A field is null, but the version does not allow it.
    #[error("{0} is null")]
    Null(&'static str),
    /// A count is larger than the number of remaining bytes.
    #[error("{field} declares {count} elements, but only {left} bytes remain")]
    Count {
        /// Name of the array.
        field: &'static str,
        /// Declared number of elements.
        count: usize,
        /// Remaining bytes after the count.
        left: usize,
    },
    /// The declared size of a tagged field is wrong.
    #[error("the size of the tagged field {0} is wrong")]
    TagSize(&'static str),
    /// The decoded message would need too much memory.
    #[error("the decoded message would need too much memory (limit exceeded in {0})")]
    Memory(&'static str),
}

/// Check that the generated decoder can safely read `body` as this request.
pub fn check(api_key: i16, api_version: i16, body: &[u8]) -> Result<(), GuardError> {
    let format = find(api_key, api_version).ok_or(GuardError::UnknownApi {
        api_key,
        api_version,
    })?;
    let mut walk = Walk::new(body, api_version, format.is_flexible(api_version));
    match format {
        Format::Shape(shape) => walk.message(shape),
        Format::Declared(schema) => walk.declared(schema.fields),
    }
}

/// As [`check`], for the responses that a broker reads from another cluster. Others pass.
pub(crate) fn check_response(
    api_key: i16,
    api_version: i16,
    body: &[u8],
) -> Result<(), GuardError> {
    /// Responses have longer lists of smaller elements than requests.
    const PER_BYTE: usize = 16;
    const MAX_MEMORY: usize = 1 << 30;
    let is_it = |shape: &&Shape| {
        shape.api_key == api_key && (shape.oldest..=shape.newest).contains(&api_version)
    };
    let Some(shape) = responses::ALL.into_iter().find(is_it) else {
        return Ok(());
    };
    let mut walk = Walk::new(body, api_version, api_version >= shape.flexible);
    walk.memory = MEMORY_BASE + body.len().saturating_mul(PER_BYTE).min(MAX_MEMORY);
    walk.message(shape)
}

/// The version of the header before such a request, or `None` if the API is not supported. The version of the API may be
/// unknown.
pub(crate) fn request_header_version(api_key: i16, api_version: i16) -> Option<i16> {
    let flexible = match shapes::request_shape(api_key) {
        Some(shape) => shape.flexible,
        None => declared::api_for_key(api_key)?.request.flexible_from,
    };
    Some(1 + i16::from(api_version >= flexible))
}

/// As [`check`], for the tagged fields at the end of a request header, which start at `bytes`.
pub(crate) fn check_header_tags(bytes: &[u8]) -> Result<(), GuardError> {
    let mut walk = Walk::new(bytes, 0, true);
    walk.memory = HEADER_MEMORY;
    walk.tags(|_, _| Ok(None))
}

/// Maximum frame size for this API, given the configured maximum (`socket.request.max.bytes`). Only requests with
/// records or long lists may be that large; all others, and unknown APIs, have a lower limit.
pub fn frame_max(api_key: i16, configured: usize) -> usize {
    let is_large = match shapes::request_shape(api_key) {
        Some(shape) => shape.large,
        None => declared::api_for_key(api_key).is_some_and(|api| api.is_large),
    };
    match is_large {
        true => configured,
        false => configured.min(USUAL_FRAME_MAX),
    }
}

/// What describes the wire format of a request.
enum Format {
    Shape(&'static Shape),
    Declared(&'static MessageSchema),
}

impl Format {
    fn is_flexible(&self, version: i16) -> bool {
        version
            >= match self {
                Self::Shape(shape) => shape.flexible,
                Self::Declared(schema) => schema.flexible_from,
            }
    }
}

fn find(api_key: i16, version: i16) -> Option<Format> {
    let shape = shapes::request_shape(api_key);
    match shape.filter(|shape| shape.oldest <= version && version <= shape.newest) {
        Some(shape) => Some(Format::Shape(shape)),
        None => declared::find(api_key, version).map(|api| Format::Declared(&api.request)),
    }
}

/// Reads one message.
struct Walk<'a> {
    left: &'a [u8],
    version: i16,
    flexible: bool,
    /// Memory that the decoder may still use.
    memory: usize,
    /// Maximum length of a string in bytes.
    max_text: usize,
}

impl<'a> Walk<'a> {
    fn new(body: &'a [u8], version: i16, flexible: bool) -> Self {
        let memory = body
            .len()
            .saturating_mul(MEMORY_PER_BYTE)
            .saturating_add(MEMORY_BASE);
        Self {
            left: body,
            version,
            flexible,
            memory,
            max_text: usize::MAX,
        }
    }

    fn message(&mut self, shape: &Shape) -> Result<(), GuardError> {
        self.max_text = shape.max_text;
        self.structure(shape.fields)
    }

    fn structure(&mut self, fields: &'static [Field]) -> Result<(), GuardError> {
        for field in fields {
            if field.tag.is_none() && field.is_in(self.version) {
                self.field(field)?;
            }
        }
        if !self.flexible {
            return Ok(());
        }
        self.tags(|walk, tag| {
            let mut fields = fields.iter();
            let known = fields.find(|field| field.tag == Some(tag) && field.is_in(walk.version));
            known
                .map(|field| walk.field(field).map(|()| field.name))
                .transpose()
        })
    }

    /// As [`Self::structure`], for fields of a table.
    fn declared(&mut self, fields: &'static [FieldSchema]) -> Result<(), GuardError> {
        let is_in =
            |field: &&FieldSchema, version| field.since <= version && version <= field.until;
        for field in fields {
            if field.tag.is_none() && is_in(&field, self.version) {
                self.value(field.name, &field.kind)?;
            }
        }
        if !self.flexible {
            return Ok(());
        }
        self.tags(|walk, tag| {
            let mut fields = fields.iter();
            let known = fields.find(|field| field.tag == Some(tag) && is_in(field, walk.version));
            known
                .map(|field| walk.value(field.name, &field.kind).map(|()| field.name))
                .transpose()
        })
    }

    fn value(&mut self, name: &'static str, kind: &'static schema::Kind) -> Result<(), GuardError> {
        use schema::Kind::{Array, Nullable, Scalar, Struct};
        if let Some(len) = kind.fixed_len() {
            return self.skip(len, name);
        }
        match kind {
            Scalar("string") => self.text(name),
            Scalar(_) => {
                let len = self.long_len(name)?;
                self.skip(len, name)
            }
            Nullable(Struct { fields, .. }) => match i8::from_be_bytes(self.take(name)?) {
                ..=0 => Ok(()),
                _ => self.declared(fields),
            },
            Nullable(kind) => self.value(name, kind),
            Struct { fields, .. } => self.declared(fields),
            Array(element) => {
                let count = self.count(name)?;
                // The decoder doubles the size of a long list when it is full.
                self.spend(count.saturating_mul(2 * element.size()), name)?;
                match element.fixed_len() {
                    Some(len) => self.skip(count.saturating_mul(len), name),
                    None => (0..count).try_for_each(|_| self.value(name, element)),
                }
            }
        }
    }

    fn field(&mut self, field: &'static Field) -> Result<(), GuardError> {
        // Null has the length 0 or -1. Other negative lengths are invalid.
        let null = if self.flexible { 0 } else { 0xff };
        if self.version < field.nullable_since && self.left.first() == Some(&null) {
            return Err(GuardError::Null(field.name));
        }
        match &field.kind {
            Kind::Fixed(len) => self.skip(*len, field.name),
            Kind::Text => self.text(field.name),
            Kind::Blob => {
                let len = self.long_len(field.name)?;
                self.skip(len, field.name)
            }
            Kind::Structure(fields) => self.structure(fields),
            Kind::Optional(fields) => match self.take(field.name)? {
                [1] => self.structure(fields),
                _ => Ok(()),
            },
            Kind::Array { element, memory } => self.array(field.name, element, *memory),
        }
    }

    fn array(
        &mut self,
        name: &'static str,
        element: &Element,
        memory: usize,
    ) -> Result<(), GuardError> {
        let count = self.count(name)?;
        self.spend(count.saturating_mul(memory), name)?;
        match element {
            Element::Fixed(len) => self.skip(count.saturating_mul(*len), name),
            Element::Text => (0..count).try_for_each(|_| self.text(name)),
            Element::Structure(fields) => (0..count).try_for_each(|_| self.structure(fields)),
        }
    }

    /// Read the count of an array.
    fn count(&mut self, name: &'static str) -> Result<usize, GuardError> {
        let count = self.long_len(name)?;
        let left = self.left.len();
        // Every element has at least one byte.
        if count > left {
            return Err(GuardError::Count {
                field: name,
                count,
                left,
            });
        }
        Ok(count)
    }

    /// Read the tagged fields of a structure. `known` reads the value of a tag that it knows and returns its name.
    fn tags(
        &mut self,
        known: impl Fn(&mut Self, u32) -> Result<Option<&'static str>, GuardError>,
    ) -> Result<(), GuardError> {
        const NAME: &str = "tagged fields";
        let count = self.varint(NAME)?;
        let mut unknown = 0;
        for _ in 0..count {
            let (tag, size) = (self.varint(NAME)?, self.varint(NAME)? as usize);
            let before = self.left.len();
            if let Some(name) = known(self, tag)? {
                // The decoder uses the length of the field itself and ignores the declared size.
                if before - self.left.len() != size {
                    return Err(GuardError::TagSize(name));
                }
            } else {
                self.spend(
                    if unknown == 0 {
                        FIRST_TAG_MEMORY
                    } else {
                        NEXT_TAG_MEMORY
                    },
                    NAME,
                )?;
                unknown += 1;
                self.skip(size, NAME)?;
            }
        }
        Ok(())
    }

    fn text(&mut self, name: &'static str) -> Result<(), GuardError> {
        let len = if self.flexible {
            self.compact_len(name)?
        } else {
            let len = i16::from_be_bytes(self.take(name)?);
            nullable(len.into()).ok_or(GuardError::Length(name))?
        };
        if len > self.max_text {
            return Err(GuardError::Length(name));
        }
        self.skip(len, name)
    }

    /// Read the length of a string or the count of an array; 0 for null.
    fn long_len(&mut self, name: &'static str) -> Result<usize, GuardError> {
        if self.flexible {
            return self.compact_len(name);
        }
        let len = i32::from_be_bytes(self.take(name)?);
        nullable(len).ok_or(GuardError::Length(name))
    }

    fn compact_len(&mut self, name: &'static str) -> Result<usize, GuardError> {
        Ok((self.varint(name)? as usize).saturating_sub(1))
    }

    fn varint(&mut self, name: &'static str) -> Result<u32, GuardError> {
        varint::read_u32(&mut self.left).ok_or(GuardError::Length(name))
    }

    fn take<const N: usize>(&mut self, name: &'static str) -> Result<[u8; N], GuardError> {
        let (taken, rest) = self
            .left
            .split_first_chunk()
            .ok_or(GuardError::Truncated(name))?;
        self.left = rest;
        Ok(*taken)
    }

    fn skip(&mut self, len: usize, name: &'static str) -> Result<(), GuardError> {
        self.left = self.left.get(len..).ok_or(GuardError::Truncated(name))?;
        Ok(())
    }

    fn spend(&mut self, memory: usize, name: &'static str) -> Result<(), GuardError> {
        self.memory = self
            .memory
            .checked_sub(memory)
            .ok_or(GuardError::Memory(name))?;
        Ok(())
    }
}

fn nullable(len: i32) -> Option<usize> {
    if len == -1 {
        Some(0)
    } else {
        usize::try_from(len).ok()
    }
}

#[cfg(test)]
mod tests;
