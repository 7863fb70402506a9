//! The file format of the journal. All numbers are big-endian.
//!
//! The first block has the header, and the others are a ring of frames. A frame is what one write adds. It begins at a
//! block and shares none with another frame, so a torn write harms no earlier one. A frame that does not fit before the
//! end of the file is at the beginning of the ring.
//!
//! ```text
//! header   crc u32, "OTTLAJNL", version u32, block size u32, position u64 and sequence u64 of the oldest frame
//! size     crc u32, size of the file u64
//! frame    crc u32, "JFRM", length u32, sequence u64, entries
//! entry    generation u64, topic id, partition i32, base offset of the segment i64, position in it u32,
//!          length of the batches u32, length of the topic name u8, topic name, batches
//! ```
//!
//! A CRC-32C covers everything after it. The batches are as in the segment, with their offsets and leader epochs. The
//! frames that count have consecutive sequence numbers, which begin at a random one each time that the file is opened.
//!
//! The size follows the header in the same sector. Earlier releases ignore it, and write zeros there.
//!
//! In version 1 all entries of a generation are for one segment, and a release that knows only that would lose the others.
//! So the version is 2 while the file is in use, which such a release refuses to open. It is 1 again once the journal is
//! emptied by a clean stop or a replay, so that the way back is open.

use ottla_protocol::ids::{Offset, PartitionIndex, TopicId};
use ottla_protocol::record::batch::crc32c;
use uuid::Uuid;

use crate::log::journal_mark::Generation;

const MAGIC: &[u8; 8] = b"OTTLAJNL";
const FRAME_MAGIC: &[u8; 4] = b"JFRM";
const CRC_LEN: usize = 4;

/// The possible block sizes: the first one with which the disk accepts direct writes is used.
pub(crate) const BLOCKS: [usize; 3] = [4 << 10, 16 << 10, 64 << 10];
/// Size of the header in bytes. It is within one sector, which a disk writes as a whole.
pub(crate) const HEADER_LEN: usize = 36;
/// Number of bytes that state the size of the file.
pub(crate) const SIZE_LEN: usize = 12;
/// Size of a frame without its entries.
pub(crate) const FRAME_HEADER_LEN: usize = 20;
/// Maximum size of a frame.
pub(crate) const MAX_FRAME: usize = 2 << 20;
/// Size of an entry without its topic name and its batches.
const ENTRY_HEADER_LEN: usize = 45;

/// Where the frames begin that a replay needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) version: Version,
    pub(crate) block: usize,
    pub(crate) position: u64,
    pub(crate) sequence: u64,
}

/// The versions that this release reads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// Every release with a journal can read it.
    First = 1,
    /// The entries of a generation may be for several segments.
    WithRolls = 2,
}

/// Why there is no header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoHeader {
    Damaged,
    /// A later release has written it. All versions begin with the CRC of these 36 bytes, the magic and the version.
    Version(u32),
}

impl Header {
    pub(crate) fn encode(&self) -> [u8; HEADER_LEN] {
        let mut bytes = [0; HEADER_LEN];
        let version = (self.version as u32).to_be_bytes();
        let block = (self.block as u32).to_be_bytes();
        let (position, sequence) = (self.position.to_be_bytes(), self.sequence.to_be_bytes());
        seal(&mut bytes, &[MAGIC, &version, &block, &position, &sequence]);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8; HEADER_LEN]) -> Result<Self, NoHeader> {
        let fields = || {
            let mut rest = checked(bytes)?.strip_prefix(MAGIC)?;
            Some((
                u32::from_be_bytes(take(&mut rest)?),
                u32::from_be_bytes(take(&mut rest)?) as usize,
                u64::from_be_bytes(take(&mut rest)?),
                u64::from_be_bytes(take(&mut rest)?),
            ))
        };
        let (version, block, position, sequence) = fields().ok_or(NoHeader::Damaged)?;
        let version = match version {
            1 => Version::First,
            2 => Version::WithRolls,
            later => return Err(NoHeader::Version(later)),
        };
        let header = Self {
            version,
            block,
            position,
            sequence,
        };
        (BLOCKS.contains(&block).then_some(header)).ok_or(NoHeader::Damaged)
    }
}

/// The bytes after the header of a file of `size` bytes.
pub(crate) fn encode_size(size: u64) -> [u8; SIZE_LEN] {
    let mut bytes = [0; SIZE_LEN];
    seal(&mut bytes, &[&size.to_be_bytes()]);
    bytes
}

/// The size that the file had when it was written, if it states one.
pub(crate) fn decode_size(bytes: &[u8; SIZE_LEN]) -> Option<u64> {
    take(&mut checked(bytes)?).map(u64::from_be_bytes)
}

/// Write the header of `frame`, whose entries are in their place.
pub(crate) fn seal_frame(frame: &mut [u8], sequence: u64) {
    let len = (frame.len() as u32).to_be_bytes();
    seal(frame, &[FRAME_MAGIC, &len, &sequence.to_be_bytes()]);
}

/// Length and sequence number of the frame that begins with these bytes, if they look like one.
pub(crate) fn peek_frame(bytes: &[u8; FRAME_HEADER_LEN]) -> Option<(usize, u64)> {
    let mut rest = bytes[CRC_LEN..].strip_prefix(FRAME_MAGIC)?;
    let len = u32::from_be_bytes(take(&mut rest)?) as usize;
    let sequence = u64::from_be_bytes(take(&mut rest)?);
    ((FRAME_HEADER_LEN..=MAX_FRAME).contains(&len)).then_some((len, sequence))
}

/// The entries of a frame, unless it is torn or damaged.
pub(crate) fn entries_of(frame: &[u8]) -> Option<&[u8]> {
    checked(frame)?.get(FRAME_HEADER_LEN - CRC_LEN..)
}

/// Where the batches of an entry belong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Entry<'a> {
    pub(crate) generation: Generation,
    /// Zero for a log without one.
    pub(crate) topic_id: TopicId,
    pub(crate) topic: &'a str,
    pub(crate) partition: PartitionIndex,
    /// Base offset of the segment.
    pub(crate) segment: Offset,
    pub(crate) position: u32,
    /// Size of the batches in bytes.
    pub(crate) len: u32,
}

impl<'a> Entry<'a> {
    /// Size in bytes, with the batches.
    pub(crate) fn size(&self) -> usize {
        ENTRY_HEADER_LEN + self.topic.len() + self.len as usize
    }

    /// Write it to `out`, which has its size, and return the place for the batches.
    pub(crate) fn encode<'b>(&self, out: &'b mut [u8]) -> &'b mut [u8] {
        let fields: [&[u8]; 8] = [
            &self.generation.0.to_be_bytes(),
            self.topic_id.0.as_bytes(),
            &self.partition.0.to_be_bytes(),
            &self.segment.0.to_be_bytes(),
            &self.position.to_be_bytes(),
            &self.len.to_be_bytes(),
            // It is part of the name of a directory, and so shorter than 256 bytes.
            &[self.topic.len() as u8],
            self.topic.as_bytes(),
        ];
        put(out, &fields)
    }

    /// Take the first entry with its batches from `rest`.
    pub(crate) fn decode(rest: &mut &'a [u8]) -> Option<Self> {
        let generation = Generation(u64::from_be_bytes(take(rest)?));
        let topic_id = TopicId(Uuid::from_bytes(take(rest)?));
        let partition = PartitionIndex(i32::from_be_bytes(take(rest)?));
        let segment = Offset(i64::from_be_bytes(take(rest)?));
        let position = u32::from_be_bytes(take(rest)?);
        let len = u32::from_be_bytes(take(rest)?);
        let [name_len] = take(rest)?;
        let topic = std::str::from_utf8(rest.split_off(..usize::from(name_len))?).ok()?;
        rest.split_off(..len as usize)?;
        let fits = segment.0 >= 0 && position.checked_add(len)? <= i32::MAX as u32;
        fits.then_some(Self {
            generation,
            topic_id,
            topic,
            partition,
            segment,
            position,
            len,
        })
    }
}

/// Write `fields` after the place of the CRC, and then the CRC of everything after that place.
fn seal(bytes: &mut [u8], fields: &[&[u8]]) {
    let (crc, rest) = bytes.split_at_mut(CRC_LEN);
    put(rest, fields);
    crc.copy_from_slice(&crc32c(rest).to_be_bytes());
}

/// The bytes after the CRC, if it is theirs.
fn checked(mut bytes: &[u8]) -> Option<&[u8]> {
    let crc = u32::from_be_bytes(take(&mut bytes)?);
    (crc == crc32c(bytes)).then_some(bytes)
}

/// Write `fields` one after the other, and return the rest of `out`.
fn put<'a>(mut out: &'a mut [u8], fields: &[&[u8]]) -> &'a mut [u8] {
    for field in fields {
        let (place, rest) = out.split_at_mut(field.len());
        place.copy_from_slice(field);
        out = rest;
    }
    out
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_header_with_any_other_bit_is_damaged_and_a_later_version_is_recognized() {
        let header = Header {
            version: Version::WithRolls,
            block: 16 << 10,
            position: 1 << 33,
            sequence: u64::MAX,
        };
        assert_eq!(Header::decode(&header.encode()), Ok(header));
        for bit in 0..HEADER_LEN * 8 {
            let mut bytes = header.encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Header::decode(&bytes), Err(NoHeader::Damaged));
        }
        let mut later = header.encode();
        seal(&mut later, &[MAGIC, &3_u32.to_be_bytes()]);
        assert_eq!(Header::decode(&later), Err(NoHeader::Version(3)));
    }

    #[test]
    fn an_entry_is_read_as_it_was_written_and_only_as_a_whole() {
        let entry = Entry {
            generation: Generation(7),
            topic_id: TopicId::METADATA,
            topic: "orders",
            partition: PartitionIndex(3),
            segment: Offset(1 << 40),
            position: 99,
            len: 5,
        };
        let mut frame = vec![0; FRAME_HEADER_LEN + entry.size()];
        (entry.encode(&mut frame[FRAME_HEADER_LEN..])).copy_from_slice(b"batch");
        seal_frame(&mut frame, 11);
        let head = frame.first_chunk().unwrap();
        assert_eq!(peek_frame(head), Some((frame.len(), 11)));
        let entries = entries_of(&frame).unwrap();
        let mut rest = entries;
        assert_eq!((Entry::decode(&mut rest), rest), (Some(entry), &[][..]));
        for len in 0..entries.len() {
            assert_eq!(Entry::decode(&mut &entries[..len]), None);
            assert_eq!(entries_of(&frame[..len]), None);
        }
    }
}
