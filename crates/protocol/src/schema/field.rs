//! The encoding of each field type.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use uuid::Uuid;

use super::{DecodeError, EncodeError, Encoding, Kind};
use crate::ids::{BrokerId, LeaderEpoch, Offset, PartitionIndex, ProducerId, Timestamp, TopicId};
use crate::varint;

/// Maximum length of a string in bytes, as in Kafka's generated code.
pub const MAX_STRING_LEN: usize = 0x7fff;

/// Memory in bytes that is allocated for an array before its elements have been read.
const PREALLOCATED: usize = 64 * 1024;

/// A type that a field may have.
pub trait Field: Sized {
    /// Wire type.
    const KIND: Kind;
    /// Minimum size of a value in bytes, in both encodings. It limits the number of array elements.
    const MIN_LEN: usize;

    /// Append the value.
    ///
    /// # Errors
    /// The value cannot be written in this encoding.
    fn write(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError>;

    /// Append the value of a tagged field.
    ///
    /// # Errors
    /// As [`Self::write`].
    fn write_tagged(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        self.write(encoding, out)
    }

    /// Read a value from the start of `input`.
    ///
    /// # Errors
    /// `input` does not start with a valid value.
    fn read(encoding: Encoding, input: &mut &[u8]) -> Result<Self, DecodeError>;

    /// The value as JSON, in the format of Kafka's `*JsonConverter` classes.
    fn to_json(&self, encoding: Encoding) -> Value;
}

/// A nullable type: `Option<Self>` is a [`Field`], too.
pub trait Nullable: Field {
    /// Append null.
    fn write_null(encoding: Encoding, out: &mut Vec<u8>);
    /// Append null as the value of a tagged field.
    fn write_tagged_null(encoding: Encoding, out: &mut Vec<u8>) {
        Self::write_null(encoding, out);
    }
    /// Append a value of a nullable field.
    ///
    /// # Errors
    /// As [`Field::write`].
    fn write_some(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        self.write(encoding, out)
    }
    /// Read a nullable value from the start of `input`.
    ///
    /// # Errors
    /// As [`Field::read`].
    fn read_nullable(encoding: Encoding, input: &mut &[u8]) -> Result<Option<Self>, DecodeError>;
}

/// Take `len` bytes from the start of `input`.
///
/// # Errors
/// `input` is shorter than that.
pub fn take<'a>(input: &mut &'a [u8], len: usize) -> Result<&'a [u8], DecodeError> {
    let (head, rest) = input.split_at_checked(len).ok_or(DecodeError::Truncated)?;
    *input = rest;
    Ok(head)
}

fn take_array<const N: usize>(input: &mut &[u8]) -> Result<[u8; N], DecodeError> {
    let (head, rest) = input.split_first_chunk().ok_or(DecodeError::Truncated)?;
    *input = rest;
    Ok(*head)
}

/// Size of a length in the classic encoding.
#[derive(Clone, Copy)]
enum Width {
    /// Strings: 16 bits.
    Short,
    /// Bytes and arrays: 32 bits.
    Long,
}

/// `None` is null.
#[inline(never)]
fn write_len(
    len: Option<usize>,
    width: Width,
    encoding: Encoding,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let too_long = |_| EncodeError::TooLong {
        len: len.unwrap_or_default(),
    };
    match (encoding.flexible, width) {
        (true, _) => {
            let plus_one = len.map_or(Ok(0), |len| i32::try_from(len + 1).map_err(too_long))?;
            varint::put_u32(out, plus_one.cast_unsigned());
        }
        (false, Width::Short) => {
            let len = len.map_or(Ok(-1), |len| i16::try_from(len).map_err(too_long))?;
            out.extend_from_slice(&len.to_be_bytes());
        }
        (false, Width::Long) => {
            let len = len.map_or(Ok(-1), |len| i32::try_from(len).map_err(too_long))?;
            out.extend_from_slice(&len.to_be_bytes());
        }
    }
    Ok(())
}

/// `None` is null.
#[inline(never)]
fn read_len(
    width: Width,
    encoding: Encoding,
    input: &mut &[u8],
) -> Result<Option<usize>, DecodeError> {
    if encoding.flexible {
        let plus_one = varint::read_u32(input).ok_or(DecodeError::Varint)? as usize;
        return Ok(plus_one.checked_sub(1));
    }
    let len = match width {
        Width::Short => i16::from_be_bytes(take_array(input)?).into(),
        Width::Long => i32::from_be_bytes(take_array(input)?),
    };
    match len {
        -1 => Ok(None),
        len => usize::try_from(len)
            .map(Some)
            .map_err(|_| DecodeError::Truncated),
    }
}

macro_rules! number {
    ($($type:ty = $name:literal),* $(,)?) => {$(
        impl Field for $type {
            const KIND: Kind = Kind::Scalar($name);
            const MIN_LEN: usize = size_of::<$type>();

            fn write(&self, _: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
                out.extend_from_slice(&self.to_be_bytes());
                Ok(())
            }

            fn read(_: Encoding, input: &mut &[u8]) -> Result<Self, DecodeError> {
                take_array(input).map(Self::from_be_bytes)
            }

            fn to_json(&self, _: Encoding) -> Value {
                Value::from(*self)
            }
        }
    )*};
}

number! {
    i8 = "int8",
    i16 = "int16",
    u16 = "uint16",
    i32 = "int32",
    i64 = "int64",
    f64 = "float64",
}

macro_rules! same_as {
    ($($type:ident = $inner:ty),* $(,)?) => {$(
        impl Field for $type {
            const KIND: Kind = <$inner as Field>::KIND;
            const MIN_LEN: usize = <$inner as Field>::MIN_LEN;

            fn write(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
                self.0.write(encoding, out)
            }

            fn read(encoding: Encoding, input: &mut &[u8]) -> Result<Self, DecodeError> {
                <$inner as Field>::read(encoding, input).map(Self)
            }

            fn to_json(&self, encoding: Encoding) -> Value {
                self.0.to_json(encoding)
            }
        }
    )*};
}

same_as! {
    BrokerId = i32,
    LeaderEpoch = i32,
    Offset = i64,
    PartitionIndex = i32,
    ProducerId = i64,
    Timestamp = i64,
    TopicId = Uuid,
}

impl Field for bool {
    const KIND: Kind = Kind::Scalar("bool");
    const MIN_LEN: usize = 1;

    fn write(&self, _: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        out.push(u8::from(*self));
        Ok(())
    }

    fn read(_: Encoding, input: &mut &[u8]) -> Result<Self, DecodeError> {
        take_array(input).map(|[byte]| byte != 0)
    }

    fn to_json(&self, _: Encoding) -> Value {
        Value::Bool(*self)
    }
}

impl Field for Uuid {
    const KIND: Kind = Kind::Scalar("uuid");
    const MIN_LEN: usize = 16;

    fn write(&self, _: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        out.extend_from_slice(self.as_bytes());
        Ok(())
    }

    fn read(_: Encoding, input: &mut &[u8]) -> Result<Self, DecodeError> {
        take_array(input).map(Self::from_bytes)
    }

    fn to_json(&self, _: Encoding) -> Value {
        Value::String(TopicId(*self).to_string())
    }
}

/// A type with a length before its value. Null is encoded in the length.
trait Counted: Sized {
    const KIND: Kind;
    const WIDTH: Width;
    fn count(&self) -> usize;
    fn write_items(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError>;
    fn read_items(count: usize, encoding: Encoding, input: &mut &[u8])
    -> Result<Self, DecodeError>;
    fn to_json(&self, encoding: Encoding) -> Value;
}

impl Counted for String {
    const KIND: Kind = Kind::Scalar("string");
    const WIDTH: Width = Width::Short;

    fn count(&self) -> usize {
        self.len()
    }

    fn write_items(&self, _: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        if self.len() > MAX_STRING_LEN {
            return Err(EncodeError::TooLong { len: self.len() });
        }
        out.extend_from_slice(self.as_bytes());
        Ok(())
    }

    fn read_items(len: usize, _: Encoding, input: &mut &[u8]) -> Result<Self, DecodeError> {
        if len > MAX_STRING_LEN {
            return Err(DecodeError::TooLong { len });
        }
        let text = std::str::from_utf8(take(input, len)?).map_err(|_| DecodeError::NotUtf8)?;
        Ok(text.to_owned())
    }

    fn to_json(&self, _: Encoding) -> Value {
        Value::String(self.clone())
    }
}

/// Bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Blob(pub Box<[u8]>);

/// Secret bytes, which are not part of the `Debug` output.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Secret(pub Vec<u8>);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("(hidden)")
    }
}

macro_rules! bytes {
    ($($type:ident),*) => {$(
        impl Counted for $type {
            const KIND: Kind = Kind::Scalar("bytes");
            const WIDTH: Width = Width::Long;

            fn count(&self) -> usize {
                self.0.len()
            }

            fn write_items(&self, _: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
                out.extend_from_slice(&self.0);
                Ok(())
            }

            fn read_items(len: usize, _: Encoding, input: &mut &[u8]) -> Result<Self, DecodeError> {
                take(input, len).map(|bytes| Self(bytes.into()))
            }

            fn to_json(&self, _: Encoding) -> Value {
                Value::String(STANDARD.encode(&self.0))
            }
        }
    )*};
}

bytes!(Blob, Secret);

impl<T: Field> Counted for Vec<T> {
    const KIND: Kind = Kind::Array(&T::KIND);
    const WIDTH: Width = Width::Long;

    fn count(&self) -> usize {
        self.len()
    }

    fn write_items(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        for item in self {
            item.write(encoding, out)?;
        }
        Ok(())
    }

    fn read_items(
        count: usize,
        encoding: Encoding,
        input: &mut &[u8],
    ) -> Result<Self, DecodeError> {
        if count > input.len() / T::MIN_LEN.max(1) {
            return Err(DecodeError::Truncated);
        }
        // Only a short list is allocated before its elements have been read.
        let mut items = Self::with_capacity(count.min(PREALLOCATED / size_of::<T>().max(1)));
        for _ in 0..count {
            items.push(T::read(encoding, input)?);
        }
        Ok(items)
    }

    fn to_json(&self, encoding: Encoding) -> Value {
        let mut items = Vec::with_capacity(self.len());
        for item in self {
            items.push(item.to_json(encoding));
        }
        Value::Array(items)
    }
}

macro_rules! counted {
    ($( [$($item:ident)?] $type:ty ),* $(,)?) => {$(
        impl $(<$item: Field>)? Field for $type {
            const KIND: Kind = <Self as Counted>::KIND;
            // One byte for the varint.
            const MIN_LEN: usize = 1;

            #[inline(never)]
            fn write(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
                write_len(Some(self.count()), Self::WIDTH, encoding, out)?;
                self.write_items(encoding, out)
            }

            #[inline(never)]
            fn read(encoding: Encoding, input: &mut &[u8]) -> Result<Self, DecodeError> {
                match read_len(Self::WIDTH, encoding, input)? {
                    Some(count) => Self::read_items(count, encoding, input),
                    None => Err(DecodeError::Null),
                }
            }

            fn to_json(&self, encoding: Encoding) -> Value {
                Counted::to_json(self, encoding)
            }
        }

        impl $(<$item: Field>)? Nullable for $type {
            fn write_null(encoding: Encoding, out: &mut Vec<u8>) {
                write_len(None, Self::WIDTH, encoding, out)
                    .expect("invariant: writing null cannot fail");
            }

            #[inline(never)]
            fn read_nullable(encoding: Encoding, input: &mut &[u8]) -> Result<Option<Self>, DecodeError> {
                read_len(Self::WIDTH, encoding, input)?
                    .map(|count| Self::read_items(count, encoding, input))
                    .transpose()
            }
        }
    )*};
}

counted!([] String, [] Blob, [] Secret, [T] Vec<T>);

impl<T: Nullable> Field for Option<T> {
    const KIND: Kind = Kind::Nullable(&T::KIND);
    const MIN_LEN: usize = 1;

    fn write(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        match self {
            Some(value) => value.write_some(encoding, out),
            None => {
                T::write_null(encoding, out);
                Ok(())
            }
        }
    }

    fn write_tagged(&self, encoding: Encoding, out: &mut Vec<u8>) -> Result<(), EncodeError> {
        match self {
            Some(value) => value.write_some(encoding, out),
            None => {
                T::write_tagged_null(encoding, out);
                Ok(())
            }
        }
    }

    fn read(encoding: Encoding, input: &mut &[u8]) -> Result<Self, DecodeError> {
        T::read_nullable(encoding, input)
    }

    fn to_json(&self, encoding: Encoding) -> Value {
        self.as_ref()
            .map_or(Value::Null, |value| value.to_json(encoding))
    }
}
