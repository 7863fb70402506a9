//! The compression codecs of record batches. Kafka's clients can read what they write.
//!
//! `Decompressor` is a stream, so the decompressed records need not fit in memory. The caller limits their total
//! size. Each codec limits its own working memory; see its file.

mod block_reader;
mod gzip;
mod lz4;
mod snappy;
mod zstd;

use std::io::{self, Read};

use block_reader::BlockReader;

/// Compression type of a batch (attribute bits 0-2, `CompressionType`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum Compression {
    /// Plain records.
    #[default]
    None = 0,
    /// RFC 1952.
    Gzip = 1,
    /// Snappy blocks, raw or in xerial framing.
    Snappy = 2,
    /// The LZ4 frame format with independent blocks.
    Lz4 = 3,
    /// RFC 8878.
    Zstd = 4,
}

impl Compression {
    /// The codec with this id. `None` for the unassigned ids 5 to 7 and for larger numbers.
    pub const fn from_id(id: u8) -> Option<Self> {
        Some(match id {
            0 => Self::None,
            1 => Self::Gzip,
            2 => Self::Snappy,
            3 => Self::Lz4,
            4 => Self::Zstd,
            _ => return None,
        })
    }

    /// Id in the batch attributes.
    pub const fn id(self) -> u8 {
        self as u8
    }

    /// The name in Kafka's configuration.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }
}

/// A codec and its compression level.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Codec {
    /// Plain records.
    #[default]
    None,
    /// Levels 1 to 9 (`compression.gzip.level`); -1 is the default, 6.
    Gzip {
        /// The level.
        level: i32,
    },
    /// Has no levels.
    Snappy,
    /// Levels 1 to 17 (`compression.lz4.level`). All of them compress like level 1.
    Lz4 {
        /// The level.
        level: i32,
    },
    /// Levels -131072 to 22 (`compression.zstd.level`).
    Zstd {
        /// The level.
        level: i32,
    },
}

impl Codec {
    /// The codec without its level.
    pub const fn compression(self) -> Compression {
        match self {
            Self::None => Compression::None,
            Self::Gzip { .. } => Compression::Gzip,
            Self::Snappy => Compression::Snappy,
            Self::Lz4 { .. } => Compression::Lz4,
            Self::Zstd { .. } => Compression::Zstd,
        }
    }

    /// Compress `plain` and append the result to `out`.
    pub fn compress(self, plain: &[u8], out: &mut Vec<u8>) -> io::Result<()> {
        match self {
            Self::None => {
                out.extend_from_slice(plain);
                Ok(())
            }
            Self::Gzip { level } => gzip::compress(plain, level, out),
            Self::Snappy => snappy::compress(plain, out),
            Self::Lz4 { .. } => lz4::compress(plain, out),
            Self::Zstd { level } => zstd::compress(plain, level, out),
        }
    }
}

impl From<Compression> for Codec {
    /// The codec with Kafka's default level.
    fn from(compression: Compression) -> Self {
        match compression {
            Compression::None => Self::None,
            Compression::Gzip => Self::Gzip {
                level: gzip::DEFAULT_LEVEL,
            },
            Compression::Snappy => Self::Snappy,
            Compression::Lz4 => Self::Lz4 {
                level: lz4::DEFAULT_LEVEL,
            },
            Compression::Zstd => Self::Zstd {
                level: zstd::DEFAULT_LEVEL,
            },
        }
    }
}

/// Decompress data of up to `max` bytes.
///
/// # Errors
/// The data is malformed or larger.
pub fn decompress(compression: Compression, compressed: &[u8], max: usize) -> io::Result<Vec<u8>> {
    read_all(Decompressor::new(compression, compressed, max)?, max)
}

/// As [`decompress`], for LZ4 in a message of format v0. Kafka computed the checksum of the frame's header wrongly
/// then, and some clients did not, so it is ignored (KIP-57).
pub(crate) fn decompress_lz4_of_v0(compressed: &[u8], max: usize) -> io::Result<Vec<u8>> {
    read_all(
        BlockReader::new(lz4::Decoder::begin(compressed, false)?),
        max,
    )
}

fn read_all(stream: impl Read, max: usize) -> io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    let limit = u64::try_from(max).unwrap_or(u64::MAX).saturating_add(1);
    stream.take(limit).read_to_end(&mut plain)?;
    match plain.len() <= max {
        true => Ok(plain),
        false => Err(invalid_data("the data is too large")),
    }
}

/// Decompresses the records of a batch as a stream.
pub(crate) enum Decompressor<'a> {
    /// Plain records.
    None(&'a [u8]),
    /// See [`gzip`].
    Gzip(Box<gzip::Decoder<'a>>),
    /// See [`snappy`].
    Snappy(BlockReader<snappy::Decoder<'a>>),
    /// See [`lz4`].
    Lz4(Box<BlockReader<lz4::Decoder<'a>>>),
    /// See [`zstd`].
    Zstd(zstd::Decoder<'a>),
}

impl<'a> Decompressor<'a> {
    /// Decompress `compressed`. The caller reads at most `max_content` bytes: a codec that can only decompress whole
    /// blocks rejects larger ones before it allocates memory.
    pub(crate) fn new(
        compression: Compression,
        compressed: &'a [u8],
        max_content: usize,
    ) -> io::Result<Self> {
        Ok(match compression {
            Compression::None => Self::None(compressed),
            Compression::Gzip => Self::Gzip(Box::new(gzip::decoder(compressed))),
            Compression::Snappy => Self::Snappy(BlockReader::new(snappy::Decoder::new(
                compressed,
                max_content,
            ))),
            Compression::Lz4 => {
                Self::Lz4(Box::new(BlockReader::new(lz4::Decoder::new(compressed)?)))
            }
            Compression::Zstd => Self::Zstd(zstd::Decoder::new(compressed)?),
        })
    }
}

impl Read for Decompressor<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::None(plain) => plain.read(into),
            Self::Gzip(stream) => stream.read(into),
            Self::Snappy(stream) => stream.read(into),
            Self::Lz4(stream) => stream.read(into),
            Self::Zstd(stream) => stream.read(into),
        }
    }
}

fn invalid_data(message: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, message)
}

#[cfg(test)]
mod tests;
