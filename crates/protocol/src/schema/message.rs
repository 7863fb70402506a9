//! The macro that generates a struct and its codec from a table of fields, and the functions that the generated code
//! calls.

use serde_json::{Map, Value};

use super::field::take;
use super::{DecodeError, EncodeError, Encoding, Field, FieldSchema, Kind};
use crate::varint;

/// A struct with a schema: a message or a nested struct.
pub trait Message: Field + Default {
    /// Schema of the fields.
    const FIELDS: &'static [FieldSchema];
    /// Name in Kafka's schema files.
    const NAME: &'static str;
}

/// Writes the tagged fields at the end of a struct.
#[derive(Debug, Default)]
pub struct TagWriter {
    count: u32,
    fields: Vec<u8>,
}

impl TagWriter {
    /// Add a field. `write` appends its value.
    ///
    /// # Errors
    /// An error of `write`.
    pub fn add(
        &mut self,
        tag: u32,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        let mut value = Vec::new();
        write(&mut value)?;
        self.add_value(tag, &value)
    }

    #[inline(never)]
    fn add_value(&mut self, tag: u32, value: &[u8]) -> Result<(), EncodeError> {
        let len =
            u32::try_from(value.len()).map_err(|_| EncodeError::TooLong { len: value.len() })?;
        varint::put_u32(&mut self.fields, tag);
        varint::put_u32(&mut self.fields, len);
        self.fields.extend_from_slice(value);
        self.count += 1;
        Ok(())
    }

    /// Append the tagged fields.
    #[inline(never)]
    pub fn finish(self, out: &mut Vec<u8>) {
        varint::put_u32(out, self.count);
        out.extend_from_slice(&self.fields);
    }
}

/// Read the tagged fields at the end of a struct with these `fields`. `known` must read the whole value if it knows the
/// tag. Unknown tags are skipped, because later releases add them.
///
/// # Errors
/// An error of `known`, or the tagged fields are malformed.
pub fn read_tags(
    fields: &[FieldSchema],
    encoding: Encoding,
    input: &mut &[u8],
    mut known: impl FnMut(u32, &mut &[u8]) -> Result<bool, DecodeError>,
) -> Result<(), DecodeError> {
    read_any_tags(fields, encoding, input, &mut known)
}

/// Reads the value of a tag, if it knows the tag.
type KnownTags<'a> = dyn FnMut(u32, &mut &[u8]) -> Result<bool, DecodeError> + 'a;

/// [`read_tags`], compiled once for all structs.
#[inline(never)]
fn read_any_tags(
    fields: &[FieldSchema],
    encoding: Encoding,
    input: &mut &[u8],
    known: &mut KnownTags<'_>,
) -> Result<(), DecodeError> {
    let read = |input: &mut &[u8]| varint::read_u32(input).ok_or(DecodeError::Varint);
    for _ in 0..read(input)? {
        let tag = read(input)?;
        let len = read(input)? as usize;
        let mut value = take(input, len)?;
        let field = fields.iter().find(|field| field.tag == Some(tag));
        if field.is_some_and(|field| !encoding.is_within(field.since, field.until)) {
            let version = encoding.version;
            return Err(DecodeError::TagNotInVersion { tag, version });
        }
        if known(tag, &mut value)? && !value.is_empty() {
            return Err(DecodeError::TagLength { tag });
        }
    }
    Ok(())
}

/// The default of a field that names none, as [`FieldSchema::default`] returns it.
pub fn default_json<T: Field + Default>() -> Value {
    // Decided by the compiler, which then generates no JSON code for the elements.
    if const { matches!(T::KIND, Kind::Array(_)) } {
        Value::Array(Vec::new())
    } else if const { matches!(T::KIND, Kind::Nullable(_)) } {
        Value::Null
    } else {
        T::default().to_json(Encoding::flexible(i16::MAX))
    }
}

/// A struct as a JSON object with Kafka's field names.
#[derive(Debug, Default)]
pub struct JsonObject(Map<String, Value>);

impl JsonObject {
    /// Add a field. `name` is in snake case.
    pub fn insert(&mut self, field: &str, value: Value) {
        self.0.insert(camel_case(field), value);
    }
}

impl From<JsonObject> for Value {
    fn from(object: JsonObject) -> Self {
        Self::Object(object.0)
    }
}

/// `broker_id` -> `brokerId`.
fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut out = words.next().unwrap_or_default().to_owned();
    for word in words {
        let mut letters = word.chars();
        out.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        out.push_str(letters.as_str());
    }
    out
}

/// Generates structs from tables of fields; see [`crate::schema`].
#[macro_export]
macro_rules! __messages {
    ($(
        $(#[$doc:meta])*
        $name:ident {
            $( $(#[$field_doc:meta])* $field:ident : $type:ty [$($versions:tt)+] $(tag $tag:literal)? $(= $default:expr)? ),* $(,)?
        }
    )*) => {$(
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $( $(#[$field_doc])* pub $field: $type, )*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $( $field: $crate::__messages!(@default $type $(, $default)?), )* }
            }
        }

        impl $crate::schema::Message for $name {
            const NAME: &'static str = stringify!($name);
            const FIELDS: &'static [$crate::schema::FieldSchema] = &[
                $( $crate::schema::FieldSchema {
                    name: stringify!($field),
                    kind: <$type as $crate::schema::Field>::KIND,
                    since: $crate::__messages!(@since $($versions)+),
                    until: $crate::__messages!(@until $($versions)+),
                    tag: $crate::__messages!(@tag $($tag)?),
                    ignorable: $crate::__messages!(@ignorable $($versions)+),
                    default: $crate::__messages!(@default_json $type $(, $default)?),
                }, )*
            ];
        }

        #[allow(unused_variables, unused_mut, reason = "a table may have no field")]
        impl $crate::schema::Field for $name {
            const KIND: $crate::schema::Kind = $crate::schema::Kind::Struct {
                name: stringify!($name),
                fields: <$name as $crate::schema::Message>::FIELDS,
                size: size_of::<$name>(),
            };
            const MIN_LEN: usize = 0 $( + $crate::__messages!(@min_len [$($tag)?] $type, $($versions)+) )*;

            fn write(
                &self,
                encoding: $crate::schema::Encoding,
                out: &mut Vec<u8>,
            ) -> Result<(), $crate::schema::EncodeError> {
                let mut tags = $crate::schema::TagWriter::default();
                $(
                    if $crate::__messages!(@is_in encoding, $($versions)+) {
                        $crate::__messages!(
                            @write [$($tag)?] self.$field,
                            $crate::__messages!(@typed_default $type $(, $default)?),
                            tags, encoding, out
                        );
                    } else if !$crate::__messages!(@ignorable $($versions)+)
                        && self.$field != $crate::__messages!(@typed_default $type $(, $default)?)
                    {
                        return Err($crate::schema::EncodeError::NotInVersion {
                            field: stringify!($field),
                            version: encoding.version,
                        });
                    }
                )*
                if encoding.flexible {
                    tags.finish(out);
                }
                Ok(())
            }

            fn read(
                encoding: $crate::schema::Encoding,
                input: &mut &[u8],
            ) -> Result<Self, $crate::schema::DecodeError> {
                let mut value = Self::default();
                $( $crate::__messages!(@read [$($tag)?] value.$field, $type, encoding, input, $($versions)+); )*
                if encoding.flexible {
                    let fields = <Self as $crate::schema::Message>::FIELDS;
                    $crate::schema::read_tags(fields, encoding, input, |tag, input| {
                        match tag {
                            $( $(
                                $tag => value.$field = <$type as $crate::schema::Field>::read(encoding, input)?,
                            )? )*
                            _ => return Ok(false),
                        }
                        #[allow(unreachable_code, reason = "a table may have no tagged field")]
                        Ok(true)
                    })?;
                }
                Ok(value)
            }

            // Here and below, `inline` leaves a function uncompiled for the many structs that never need it.
            #[inline]
            fn to_json(&self, encoding: $crate::schema::Encoding) -> $crate::schema::Value {
                let mut object = $crate::schema::JsonObject::default();
                $(
                    if $crate::__messages!(@is_in encoding, $($versions)+) && $crate::__messages!(
                        @is_shown [$($tag)?] self.$field, $crate::__messages!(@typed_default $type $(, $default)?)
                    ) {
                        object.insert(stringify!($field), $crate::schema::Field::to_json(&self.$field, encoding));
                    }
                )*
                object.into()
            }
        }

        impl $crate::schema::Nullable for $name {
            fn write_null(_: $crate::schema::Encoding, out: &mut Vec<u8>) {
                out.push((-1_i8).cast_unsigned());
            }

            fn write_tagged_null(_: $crate::schema::Encoding, out: &mut Vec<u8>) {
                out.push(0);
            }

            #[inline]
            fn write_some(
                &self,
                encoding: $crate::schema::Encoding,
                out: &mut Vec<u8>,
            ) -> Result<(), $crate::schema::EncodeError> {
                out.push(1);
                $crate::schema::Field::write(self, encoding, out)
            }

            #[inline]
            fn read_nullable(
                encoding: $crate::schema::Encoding,
                input: &mut &[u8],
            ) -> Result<Option<Self>, $crate::schema::DecodeError> {
                match <i8 as $crate::schema::Field>::read(encoding, input)? {
                    ..=0 => Ok(None),
                    _ => <Self as $crate::schema::Field>::read(encoding, input).map(Some),
                }
            }
        }
    )*};

    (@since $since:literal + $($rest:tt)*) => { $since };
    (@since $since:literal - $until:literal $($rest:tt)*) => { $since };
    (@until $since:literal + $($rest:tt)*) => { i16::MAX };
    (@until $since:literal - $until:literal $($rest:tt)*) => { $until };
    (@ignorable $since:literal +) => { false };
    (@ignorable $since:literal - $until:literal) => { false };
    (@ignorable $since:literal + , ignorable) => { true };
    (@ignorable $since:literal - $until:literal, ignorable) => { true };
    (@default $type:ty) => { <$type>::default() };
    (@default $type:ty, $default:expr) => { $default };
    (@typed_default $type:ty $(, $default:expr)?) => {
        ::std::convert::identity::<$type>($crate::__messages!(@default $type $(, $default)?))
    };
    (@default_json $type:ty) => { $crate::schema::default_json::<$type> };
    (@default_json $type:ty, $default:expr) => {
        || <$type as $crate::schema::Field>::to_json(&$default, $crate::schema::Encoding::flexible(i16::MAX))
    };
    (@is_in $encoding:ident, 0 + $($rest:tt)*) => { true };
    (@is_in $encoding:ident, $($versions:tt)+) => {
        $encoding.is_within(
            $crate::__messages!(@since $($versions)+),
            $crate::__messages!(@until $($versions)+),
        )
    };
    (@tag) => { None };
    (@tag $tag:literal) => { Some($tag) };
    (@min_len [] $type:ty, 0 + $($rest:tt)*) => { <$type as $crate::schema::Field>::MIN_LEN };
    (@min_len [$($tag:literal)?] $type:ty, $($versions:tt)+) => { 0 };
    (@is_shown [] $value:expr, $default:expr) => { true };
    (@is_shown [$tag:literal] $value:expr, $default:expr) => { $value != $default };
    (@write [] $value:expr, $default:expr, $tags:ident, $encoding:ident, $out:ident) => {
        $crate::schema::Field::write(&$value, $encoding, $out)?
    };
    (@write [$tag:literal] $value:expr, $default:expr, $tags:ident, $encoding:ident, $out:ident) => {
        if $value != $default {
            $tags.add($tag, |out| $crate::schema::Field::write_tagged(&$value, $encoding, out))?;
        }
    };
    (@read [] $place:expr, $type:ty, $encoding:ident, $input:ident, $($versions:tt)+) => {
        if $crate::__messages!(@is_in $encoding, $($versions)+) {
            $place = <$type as $crate::schema::Field>::read($encoding, $input)?;
        }
    };
    (@read [$tag:literal] $place:expr, $type:ty, $encoding:ident, $input:ident, $($versions:tt)+) => {};
}

pub use crate::__messages as messages;
