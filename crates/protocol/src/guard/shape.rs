//! Describes the wire format of a request as data: a list of fields and the versions that have them.
//!
//! A shape has the size of each field, but not its meaning. Consecutive fields of fixed size are combined if they exist
//! in the same versions. Before the version [`Shape::flexible`], lengths and counts are i16 or i32. From that version
//! on, they are unsigned varints of the value plus one, with 0 for null, and every structure ends with tagged fields.

use std::mem::size_of;

use kafka_protocol::protocol::Request;

use crate::schema::MAX_STRING_LEN;

/// For requests without flexible versions.
pub(super) const NEVER_FLEXIBLE: i16 = i16::MAX;

/// All versions of a request.
#[derive(Debug)]
pub(super) struct Shape {
    pub(super) api_key: i16,
    pub(super) oldest: i16,
    pub(super) newest: i16,
    /// First version with compact lengths and tagged fields.
    pub(super) flexible: i16,
    pub(super) fields: &'static [Field],
    /// The request carries records or long lists, so its frame may exceed the usual limit.
    pub(super) large: bool,
    /// Maximum length of a string in bytes.
    pub(super) max_text: usize,
}

/// A field and the versions that have it.
#[derive(Debug)]
pub(super) struct Field {
    /// Name in Kafka's schema, or several names for combined fields. For error messages.
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    pub(super) since: i16,
    pub(super) until: i16,
    /// First version in which the field is nullable, if the decoder accepts null in all versions.
    pub(super) nullable_since: i16,
    /// Tag, if this is a tagged field.
    pub(super) tag: Option<u32>,
}

#[derive(Debug)]
pub(super) enum Kind {
    /// A fixed number of bytes.
    Fixed(usize),
    /// A string with an i16 length.
    Text,
    /// Bytes with an i32 length.
    Blob,
    /// A nested structure.
    Structure(&'static [Field]),
    /// An i8, and a structure if it is 1.
    Optional(&'static [Field]),
    /// An array: i32 count, then the elements.
    Array { element: Element, memory: usize },
}

/// Elements of an array.
#[derive(Debug)]
pub(super) enum Element {
    Fixed(usize),
    Text,
    Structure(&'static [Field]),
}

pub(super) const fn shape<R: Request>(flexible: i16, fields: &'static [Field]) -> Shape {
    Shape {
        api_key: R::KEY,
        oldest: R::VERSIONS.min,
        newest: R::VERSIONS.max,
        flexible,
        fields,
        large: false,
        max_text: usize::MAX,
    }
}

impl Shape {
    pub(super) const fn large(mut self) -> Self {
        self.large = true;
        self
    }

    /// Accept versions from `oldest` on, although the generated codec does not have them; see [`crate::legacy`].
    pub(super) const fn served_since(mut self, oldest: i16) -> Self {
        self.oldest = oldest;
        self
    }

    /// Reject strings that are too long for Kafka's decoders and for the records of the coordinators. In flexible
    /// versions, the generated decoders accept any length.
    pub(super) const fn short_strings(mut self) -> Self {
        self.max_text = MAX_STRING_LEN;
        self
    }
}

impl Field {
    const fn new(name: &'static str, kind: Kind) -> Self {
        Self {
            name,
            kind,
            since: 0,
            until: i16::MAX,
            nullable_since: 0,
            tag: None,
        }
    }

    /// The field exists from this version on.
    pub(super) const fn since(mut self, version: i16) -> Self {
        self.since = version;
        self
    }

    /// The field exists up to this version.
    pub(super) const fn until(mut self, version: i16) -> Self {
        self.until = version;
        self
    }

    /// The field is nullable from this version on.
    pub(super) const fn nullable_since(mut self, version: i16) -> Self {
        self.nullable_since = version;
        self
    }

    pub(super) const fn tag(mut self, tag: u32) -> Self {
        self.tag = Some(tag);
        self
    }

    pub(super) const fn is_in(&self, version: i16) -> bool {
        self.since <= version && version <= self.until
    }
}

/// Fields of fixed size, `len` bytes in total.
pub(super) const fn fixed(names: &'static str, len: usize) -> Field {
    Field::new(names, Kind::Fixed(len))
}

pub(super) const fn text(name: &'static str) -> Field {
    Field::new(name, Kind::Text)
}

pub(super) const fn blob(name: &'static str) -> Field {
    Field::new(name, Kind::Blob)
}

pub(super) const fn structure(name: &'static str, fields: &'static [Field]) -> Field {
    Field::new(name, Kind::Structure(fields))
}

pub(super) const fn optional(name: &'static str, fields: &'static [Field]) -> Field {
    Field::new(name, Kind::Optional(fields))
}

/// An array of structures. Each is decoded into a `T`.
pub(super) const fn array<T>(name: &'static str, fields: &'static [Field]) -> Field {
    Field::new(
        name,
        Kind::Array {
            element: Element::Structure(fields),
            memory: size_of::<T>(),
        },
    )
}

/// An array of strings.
pub(super) const fn texts(name: &'static str) -> Field {
    Field::new(
        name,
        Kind::Array {
            element: Element::Text,
            memory: size_of::<bytes::Bytes>(),
        },
    )
}

/// An array of numbers with `len` bytes each.
pub(super) const fn fixeds(name: &'static str, len: usize) -> Field {
    Field::new(
        name,
        Kind::Array {
            element: Element::Fixed(len),
            memory: len,
        },
    )
}
