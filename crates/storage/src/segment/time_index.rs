//! The time index maps timestamps to offsets (`TimeIndex.java`).
//!
//! `<base offset>.timeindex` consists of 12-byte entries, big-endian, ascending in both fields:
//!
//! | type | field |
//! |---|---|
//! | i64 | largest timestamp so far, in milliseconds |
//! | i32 | last offset of the first batch with this timestamp, relative to the base offset of the segment |
//!
//! All records with a later timestamp are after that batch. An entry is written together with one in the offset index
//! if the largest timestamp has increased since the last entry. The final entry, written when the segment is rolled or
//! closed, has the largest timestamp of the segment. There is no checksum; the index is rebuilt after a crash.

use std::io;

use ottla_protocol::ids::{Offset, Timestamp};
use ottla_protocol::record::BatchHeader;

use crate::fs::Source;
use crate::segment::lazy_file::LazyFile;
use crate::segment::sparse_index::{IndexEntry, SparseIndex};

/// An index entry with its absolute offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    /// The largest timestamp so far, or [`Timestamp::NONE`] if there is none.
    pub timestamp: Timestamp,
    /// Last offset of the first batch with this timestamp.
    pub offset: Offset,
}

impl TimestampOffset {
    /// That of a segment without timestamps.
    pub(crate) fn none(base: Offset) -> Self {
        Self {
            timestamp: Timestamp::NONE,
            offset: base,
        }
    }

    /// That of one batch.
    pub(crate) fn from_header(header: &BatchHeader) -> Self {
        Self {
            timestamp: header.max_timestamp(),
            offset: header.last_offset(),
        }
    }

    /// `other` if its timestamp is larger, otherwise this.
    pub(crate) fn or_later(self, other: Self) -> Self {
        match other.timestamp > self.timestamp {
            true => other,
            false => self,
        }
    }
}

/// Time index of one segment.
pub(crate) struct TimeIndex {
    base: Offset,
    index: SparseIndex<Entry>,
}

impl TimeIndex {
    /// Size of an entry in bytes.
    pub(crate) const ENTRY_SIZE: usize = 12;

    pub(crate) fn new(base: Offset, file: LazyFile) -> Self {
        Self {
            base,
            index: SparseIndex::new(file),
        }
    }

    /// Find the last entry whose timestamp is not above `target`, or [`Timestamp::NONE`] and the base offset if there
    /// is none.
    pub(crate) fn lookup(&self, target: Timestamp) -> io::Result<TimestampOffset> {
        self.lookup_via(target, Source::Disk)
    }

    /// As [`Self::lookup`], but reads from `source` only.
    pub(crate) fn lookup_via(
        &self,
        target: Timestamp,
        source: Source,
    ) -> io::Result<TimestampOffset> {
        let found = self
            .index
            .search(|entry| entry.timestamp <= target.0, None, source)?;
        Ok(self.absolute(found.map(|(_, entry)| entry)))
    }

    /// Find the last entry whose offset is not above `target`, or [`Timestamp::NONE`] and the base offset if there is
    /// none.
    pub(crate) fn lookup_offset(&self, target: Offset) -> io::Result<TimestampOffset> {
        let relative = target.0 - self.base.0;
        let found = self.index.search(
            |entry| i64::from(entry.relative) <= relative,
            None,
            Source::Disk,
        )?;
        Ok(self.absolute(found.map(|(_, entry)| entry)))
    }

    /// The last entry, or [`Timestamp::NONE`] and the base offset if there is none.
    pub(crate) fn last(&self) -> io::Result<TimestampOffset> {
        self.last_via(Source::Disk)
    }

    /// As [`Self::last`], but reads from `source` only.
    pub(crate) fn last_via(&self, source: Source) -> io::Result<TimestampOffset> {
        Ok(self.absolute(self.index.last(source)?))
    }

    /// Append an entry if its timestamp is larger than the last one.
    pub(crate) fn maybe_append(&self, entry: TimestampOffset) -> io::Result<()> {
        let last = self.index.last(Source::Disk)?;
        let relative = (entry.offset.0 - self.base.0) as i32;
        let grown =
            last.is_none_or(|last| entry.timestamp.0 > last.timestamp && relative >= last.relative);
        if grown && entry.timestamp > Timestamp::NONE {
            self.index.append(Entry {
                timestamp: entry.timestamp.0,
                relative,
            })?;
        }
        Ok(())
    }

    /// Whether a file of `max_bytes` has no space for another entry. One slot is reserved for the final entry.
    pub(crate) fn is_full(&self, max_bytes: u32) -> io::Result<bool> {
        let slots = max_bytes / Self::ENTRY_SIZE as u32;
        Ok(self.index.len(Source::Disk)? >= slots.saturating_sub(1))
    }

    /// Remove the entries with offset `offset` or above.
    pub(crate) fn truncate_offset(&self, offset: Offset) -> io::Result<()> {
        let relative = offset.0 - self.base.0;
        self.index
            .truncate(|entry| i64::from(entry.relative) < relative)
    }

    /// Keep the entries that are ascending and below `offset`. All entries from the first invalid one on are removed.
    /// Returns the last remaining entry.
    pub(crate) fn trust_below(&self, offset: Offset) -> io::Result<Option<TimestampOffset>> {
        let last = self
            .index
            .trust_while(|entry| self.base.plus(entry.relative.into()) < offset)?;
        Ok(last.map(|entry| self.absolute(Some(entry))))
    }

    /// All entries, or `None` unless they are whole and ascending.
    pub(crate) fn ascending_entries(&self) -> io::Result<Option<Vec<TimestampOffset>>> {
        self.index
            .ascending_entries(|entry| self.absolute(Some(entry)))
    }

    /// Remove all entries.
    pub(crate) fn reset(&self) -> io::Result<()> {
        self.index.reset()
    }

    /// Write buffered entries to the file.
    pub(crate) fn write_out(&self) -> io::Result<()> {
        self.index.write_out()
    }

    /// Write buffered entries to the file and free their memory, because the segment is complete.
    pub(crate) fn seal(&self) -> io::Result<()> {
        self.index.seal()
    }

    pub(crate) fn file(&self) -> &LazyFile {
        self.index.file()
    }

    /// Decode an entry of an index with this base offset.
    pub(crate) fn decode(base: Offset, bytes: &[u8]) -> TimestampOffset {
        let entry = Entry::decode(bytes);
        TimestampOffset {
            timestamp: Timestamp(entry.timestamp),
            offset: base.plus(entry.relative.into()),
        }
    }

    /// Append to the bytes of an index the entries of `next` that have larger timestamps. The segment of `next` begins this
    /// many `offsets` later.
    pub(crate) fn join(index: &mut Vec<u8>, next: &[u8], offsets: i32) {
        let last = index.rchunks_exact(Self::ENTRY_SIZE).next();
        let largest = last.map(|last| Entry::decode(last).timestamp);
        for encoded in next.as_chunks::<{ Self::ENTRY_SIZE }>().0 {
            let entry = Entry::decode(encoded);
            if Some(entry.timestamp) > largest {
                let relative = entry.relative.wrapping_add(offsets);
                Entry { relative, ..entry }.encode(index);
            }
        }
    }

    fn absolute(&self, entry: Option<Entry>) -> TimestampOffset {
        entry.map_or(TimestampOffset::none(self.base), |entry| TimestampOffset {
            timestamp: Timestamp(entry.timestamp),
            offset: self.base.plus(entry.relative.into()),
        })
    }
}

#[derive(Clone, Copy)]
struct Entry {
    timestamp: i64,
    relative: i32,
}

impl IndexEntry for Entry {
    const SIZE: usize = TimeIndex::ENTRY_SIZE;

    fn follows(self, last: Option<Self>) -> bool {
        let (timestamp, relative) = last.map_or((-1, 0), |last| (last.timestamp, last.relative));
        self.timestamp > timestamp && self.relative >= relative
    }

    fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.timestamp.to_be_bytes());
        out.extend_from_slice(&self.relative.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        Self {
            timestamp: i64::from_be_bytes(bytes.first_chunk().copied().unwrap_or_default()),
            relative: i32::from_be_bytes(bytes[8..].first_chunk().copied().unwrap_or_default()),
        }
    }
}
