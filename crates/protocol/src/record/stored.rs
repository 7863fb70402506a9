//! Batches as they are found in a log or in a Fetch response, where they may have any of the three formats.
//!
//! All formats begin with the same 17 bytes, the [`Prefix`]. [`BatchHeader::read_stored`] describes a message of the
//! formats v0 and v1 ([`super::legacy_record`]) by the header that a batch with this message would have, so that code
//! which only finds, counts and sends batches need not know the formats.

use crc_fast::{CrcAlgorithm, Digest};

use super::batch::{BatchHeader, CRC_START, MAGIC_AT, MAGIC_V2};
pub use super::prefix::Prefix;
use super::prefix::{MAGIC_V0, MAGIC_V1, legacy_header};
use crate::ids::Offset;

impl BatchHeader {
    /// The header of the stored batch that `bytes` start with; at most 61 of them are needed. `None` if there are too
    /// few, or if the format is unknown.
    ///
    /// For a message of format v0 or v1, the result is not a copy of stored bytes. It has the message's length, magic,
    /// CRC, codec and timestamp, no producer and no leader epoch. A [wrapper](Self::is_wrapper) does not tell its first
    /// offset unless it is decompressed: it is described as one record at its last offset, and
    /// [`super::LegacyBatch::header`] is exact.
    #[inline]
    pub fn read_stored(bytes: &[u8]) -> Option<Self> {
        match *bytes.get(MAGIC_AT)? as i8 {
            MAGIC_V2 => Self::read(bytes),
            MAGIC_V0 | MAGIC_V1 => legacy_header(bytes),
            _ => None,
        }
    }

    /// Whether this describes a message of format v0 or v1. [`super::LegacyBatch`] reads its records.
    pub fn is_legacy(&self) -> bool {
        matches!(self.magic(), MAGIC_V0 | MAGIC_V1)
    }

    /// Whether this describes a compressed message of format v0 or v1, which contains other messages.
    pub fn is_wrapper(&self) -> bool {
        self.is_legacy() && self.codec_id() != 0
    }

    /// Whether records were removed from this batch, or between the offset `next` and this batch.
    pub fn is_thinned_after(&self, next: Offset) -> bool {
        let is_whole = self.records_count() > self.last_offset_delta();
        !self.is_legacy() && (self.base_offset() > next || !is_whole)
    }

    /// As [`Self::size`], for a header from [`Self::read_stored`].
    #[inline]
    pub fn stored_size(&self) -> Option<usize> {
        match self.is_legacy() {
            true => Prefix::read(self.as_bytes())?.size(),
            false => self.size(),
        }
    }

    /// Whether the CRC is that of `batch`, all stored bytes of the batch.
    pub fn matches_crc(&self, batch: &[u8]) -> bool {
        let mut checksum = Checksum::new(self);
        checksum.update(batch.get(checksum.start()..).unwrap_or_default());
        checksum.matches()
    }
}

/// Checks the CRC of a stored batch that is read in pieces.
pub struct Checksum {
    digest: Digest,
    start: usize,
    stored: u32,
}

impl Checksum {
    /// Begin the check of the batch with this header.
    pub fn new(header: &BatchHeader) -> Self {
        let (algorithm, start) = match header.is_legacy() {
            true => (CrcAlgorithm::Crc32IsoHdlc, MAGIC_AT),
            false => (CrcAlgorithm::Crc32Iscsi, CRC_START),
        };
        Self {
            digest: Digest::new(algorithm),
            start,
            stored: header.crc(),
        }
    }

    /// Position in the batch of the first byte that the CRC covers.
    pub fn start(&self) -> usize {
        self.start
    }

    /// Add the next bytes.
    pub fn update(&mut self, piece: &[u8]) {
        self.digest.update(piece);
    }

    /// Whether the stored CRC is that of the bytes so far.
    pub fn matches(&self) -> bool {
        self.digest.finalize() as u32 == self.stored
    }
}

/// Split off the first stored batch: its header, all its bytes, and the bytes after it. `None` if it is incomplete or
/// of an unknown format.
pub fn split_stored(bytes: &[u8]) -> Option<(BatchHeader, &[u8], &[u8])> {
    let header = BatchHeader::read_stored(bytes)?;
    let (batch, rest) = bytes.split_at_checked(header.stored_size()?)?;
    Some((header, batch, rest))
}
