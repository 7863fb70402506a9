//! The encoding of all files and messages.
//!
//! Each of them is *sealed*: one byte with the version, one with the [`Kind`], the content, and the CRC-32C of all
//! this. Later versions must keep the version in front and the checksum at the end.
//!
//! Numbers are big-endian. Bytes, texts and lists follow their length of 32 bits, and an optional value follows a
//! boolean. A decoder allocates only for what it has read, never for a length that it was told.

use bytes::{Buf, Bytes};
use ottla_protocol::ids::BrokerId;
use uuid::Uuid;

use crate::limits::{MAX_LIST_LEN, MAX_TEXT_LEN};

const VERSION: u8 = 1;
/// Number of bytes before the content.
pub(crate) const PREFIX_LEN: usize = 2;
const CHECKSUM_LEN: usize = 4;

/// What sealed bytes contain.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Kind {
    Request = 1,
    Response = 2,
    Identity = 3,
    Vote = 4,
    Snapshot = 5,
    LogStart = 6,
    LogEntries = 7,
    LogTruncation = 8,
}

/// Why bytes cannot be decoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum DecodeError {
    #[error("the checksum is wrong")]
    Checksum,
    #[error("it has format version {0}, but this release of Ottla knows only version {VERSION}")]
    Version(u8),
    #[error("{0}")]
    Invalid(&'static str),
}

/// A value with an encoding.
pub(crate) trait Codec: Sized {
    /// Append the value.
    fn put(&self, out: &mut Vec<u8>);
    /// Take a value from the start of `input`.
    fn get(input: &mut Bytes) -> Result<Self, DecodeError>;
}

/// Encodes a struct as its fields, in the given order.
macro_rules! fields {
    ($type:ty { $($field:ident),+ }) => {
        impl $crate::codec::Codec for $type {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::codec::Codec::put(&self.$field, out);)+
            }

            fn get(input: &mut bytes::Bytes) -> Result<Self, $crate::codec::DecodeError> {
                Ok(Self { $($field: $crate::codec::Codec::get(input)?),+ })
            }
        }
    };
}
pub(crate) use fields;

/// Encodes an enum as the number of its variant and the fields of that variant.
macro_rules! variants {
    ($type:ty { $($number:literal => $variant:ident $(($($field:ident),+))?),+ $(,)? }) => {
        impl $crate::codec::Codec for $type {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($($field),+))? => {
                        out.push($number);
                        $($($crate::codec::Codec::put($field, out);)+)?
                    })+
                }
            }

            fn get(input: &mut bytes::Bytes) -> Result<Self, $crate::codec::DecodeError> {
                match <u8 as $crate::codec::Codec>::get(input)? {
                    $($number => {
                        $($(let $field = $crate::codec::Codec::get(input)?;)+)?
                        Ok(Self::$variant $(($($field),+))?)
                    })+
                    _ => Err($crate::codec::DecodeError::Invalid("it has an unknown type")),
                }
            }
        }
    };
}
pub(crate) use variants;

/// An error with the text `otherwise`, unless the condition `holds`.
pub(crate) fn require(holds: bool, otherwise: &'static str) -> Result<(), DecodeError> {
    holds.then_some(()).ok_or(DecodeError::Invalid(otherwise))
}

/// CRC-32C.
pub(crate) fn checksum(bytes: &[u8]) -> u32 {
    crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, bytes) as u32
}

/// Seal `value`.
pub(crate) fn seal(kind: Kind, value: &impl Codec) -> Vec<u8> {
    seal_with(kind, &mut |out| value.put(out))
}

/// Seal what `write` appends.
pub(crate) fn seal_with(kind: Kind, write: &mut dyn FnMut(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = vec![VERSION, kind as u8];
    write(&mut out);
    checksum(&out).put(&mut out);
    out
}

/// The number of the kind and the content of sealed bytes.
pub(crate) fn content(mut sealed: Bytes) -> Result<(u8, Bytes), DecodeError> {
    if sealed.len() < PREFIX_LEN + CHECKSUM_LEN {
        return Err(DecodeError::Checksum);
    }
    let expected = sealed.split_off(sealed.len() - CHECKSUM_LEN).get_u32();
    if checksum(&sealed) != expected {
        return Err(DecodeError::Checksum);
    }
    match sealed.get_u8() {
        VERSION => Ok((sealed.get_u8(), sealed)),
        other => Err(DecodeError::Version(other)),
    }
}

/// The value that was sealed as `kind`.
pub(crate) fn unseal<T: Codec>(kind: Kind, sealed: Bytes) -> Result<T, DecodeError> {
    let (found, content) = content(sealed)?;
    require(found == kind as u8, "it is of another kind")?;
    whole(content)
}

/// The value that fills `input`.
pub(crate) fn whole<T: Codec>(mut input: Bytes) -> Result<T, DecodeError> {
    let value = T::get(&mut input)?;
    require(input.is_empty(), "it has bytes after its end")?;
    Ok(value)
}

const SHORT: DecodeError = DecodeError::Invalid("it ends too early");

macro_rules! number {
    ($($type:ty: $get:ident),+) => {$(
        impl Codec for $type {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.to_be_bytes());
            }

            fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
                input.$get().map_err(|_| SHORT)
            }
        }
    )+};
}
number!(u8: try_get_u8, u32: try_get_u32, u64: try_get_u64, u128: try_get_u128);

impl Codec for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        let byte = u8::get(input)?;
        require(byte <= 1, "a boolean is neither 0 nor 1")?;
        Ok(byte == 1)
    }
}

impl Codec for BrokerId {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.cast_unsigned().put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok(Self(u32::get(input)?.cast_signed()))
    }
}

impl Codec for Uuid {
    fn put(&self, out: &mut Vec<u8>) {
        self.as_u128().put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        u128::get(input).map(Self::from_u128)
    }
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    (bytes.len() as u32).put(out);
    out.extend_from_slice(bytes);
}

impl Codec for Bytes {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self, out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        let len = u32::get(input)? as usize;
        (len <= input.len())
            .then(|| input.split_to(len))
            .ok_or(SHORT)
    }
}

impl Codec for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_bytes(self.as_bytes(), out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        let bytes = <Bytes as Codec>::get(input)?;
        require(bytes.len() <= MAX_TEXT_LEN, "a text is too long")?;
        Self::from_utf8(bytes.to_vec()).map_err(|_| DecodeError::Invalid("a text is not UTF-8"))
    }
}

impl<T: Codec> Codec for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        bool::get(input)?.then(|| T::get(input)).transpose()
    }
}

impl<T: Codec> Codec for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        (self.len() as u32).put(out);
        self.iter().for_each(|element| element.put(out));
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        let len = u32::get(input)? as usize;
        require(len <= MAX_LIST_LEN, "a list is too long")?;
        let mut list = Self::new();
        for _ in 0..len {
            list.push(T::get(input)?);
        }
        Ok(list)
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn get(input: &mut Bytes) -> Result<Self, DecodeError> {
        Ok((A::get(input)?, B::get(input)?))
    }
}
