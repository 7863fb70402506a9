//! How the batches of a segment are stored in its `.log` object: unchanged, or in chunks that Aiven's plugin has
//! compressed one by one with zstd (`compression.enabled`).
//!
//! The manifest has the sizes of compressed chunks in base64 of a zstd frame, which holds, big-endian: their number as
//! an i32; if there are several, the smallest size as an i32, a width of 1 to 4 as one byte, and for each but the last what
//! it has more in that many bytes; the last size as an i32.

use std::ops::Range;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_protocol::compression::{Compression, decompress};

/// Compressed chunks with more bytes are not read, because each is in memory as a whole.
pub(crate) const MAX_CHUNK: u32 = 128 << 20;
/// The plugin writes no longer list of sizes.
const MAX_SIZES: usize = 10 << 20;

/// The compressed chunks of a segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkIndex {
    chunk_size: u64,
    file_size: u64,
    /// Where each chunk ends in the object.
    ends: Vec<u64>,
}

impl ChunkIndex {
    /// The chunks with these stored `sizes`, each of which has `chunk_size` bytes of a file of `file_size`. `None` if
    /// their number is wrong, or they are too large.
    pub fn new(chunk_size: u32, file_size: u32, sizes: &[u32]) -> Option<Self> {
        let fits = chunk_size > 0
            && chunk_size.min(file_size) <= MAX_CHUNK
            && sizes.len() == file_size.div_ceil(chunk_size) as usize
            && sizes.iter().all(|size| *size <= 2 * MAX_CHUNK);
        let ends = sizes.iter().scan(0, |end, size| {
            *end += u64::from(*size);
            Some(*end)
        });
        fits.then(|| Self {
            chunk_size: chunk_size.into(),
            file_size: file_size.into(),
            ends: ends.collect(),
        })
    }

    /// Size of the object.
    pub fn stored_size(&self) -> u64 {
        self.ends.last().copied().unwrap_or(0)
    }

    /// The chunk with the byte at `position` of the segment: where it is in the segment, and where in the object.
    pub fn chunk_at(&self, position: u64) -> Option<(Range<u64>, Range<u64>)> {
        let index = usize::try_from(position / self.chunk_size).ok()?;
        let end = *self.ends.get(index).filter(|_| position < self.file_size)?;
        let start = index.checked_sub(1).map_or(0, |before| self.ends[before]);
        let first = index as u64 * self.chunk_size;
        let last = (first + self.chunk_size).min(self.file_size);
        Some((first..last, start..end))
    }
}

/// Decode the sizes of compressed chunks.
pub fn decode_sizes(text: &str) -> Option<Vec<u32>> {
    let frame = STANDARD.decode(text).ok()?;
    let bytes = decompress(Compression::Zstd, &frame, MAX_SIZES).ok()?;
    let (count, rest) = bytes.split_first_chunk::<4>()?;
    let count = u32::from_be_bytes(*count) as usize;
    if count == 0 {
        return Some(Vec::new());
    }
    let (others, last) = rest.split_last_chunk::<4>()?;
    let mut sizes = Vec::new();
    if count > 1 {
        let (base, rest) = others.split_first_chunk::<4>()?;
        let (width, values) = rest.split_first()?;
        let width = usize::from(*width);
        if !(1..=4).contains(&width) || values.len() / width != count - 1 {
            return None;
        }
        for value in values.chunks_exact(width) {
            let more = (value.iter()).fold(0, |sum: u32, byte| sum << 8 | u32::from(*byte));
            sizes.push(u32::from_be_bytes(*base).checked_add(more)?);
        }
    }
    sizes.push(u32::from_be_bytes(*last));
    Some(sizes)
}
