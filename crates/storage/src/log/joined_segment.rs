//! The parts of a [split](super::split) segment as the one segment that they would be without the splits.
//!
//! The remote tier has Apache Kafka's formats, which know no parts. A part that was copied alone would expire by its own
//! timestamps. So the batches of all parts are copied as one file, with indexes that are put together in memory.

use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use crate::fs::{File, read_up_to};
use crate::log::closed_segment::{ClosedSegment, SegmentFiles};
use crate::segment::offset_index::OffsetIndex;
use crate::segment::time_index::TimeIndex;

impl ClosedSegment {
    /// Whether `next` begins where this ends, and one segment can hold both.
    pub fn can_join(&self, next: &Self) -> bool {
        let offsets = next.meta.end_offset.0 - self.meta.base_offset.0;
        next.meta.base_offset == self.meta.end_offset
            && i32::try_from(offsets - 1).is_ok()
            && i32::try_from(self.meta.size + next.meta.size).is_ok()
    }

    /// This segment followed by `next`, for which [`Self::can_join`] must hold.
    pub fn join(self, next: Self) -> io::Result<Self> {
        debug_assert!(self.can_join(&next), "invariant: the parts fit together");
        let offsets = (next.meta.base_offset.0 - self.meta.base_offset.0) as i32;
        let bytes = self.meta.size as u32;
        let mut offset_index = content(&*self.files.offset_index)?;
        let entries = content(&*next.files.offset_index)?;
        OffsetIndex::join(&mut offset_index, &entries, offsets, bytes);
        let mut time_index = content(&*self.files.time_index)?;
        TimeIndex::join(&mut time_index, &content(&*next.files.time_index)?, offsets);
        // Its entries have absolute offsets.
        let mut txn_index = Vec::new();
        for file in self.files.txn_index.iter().chain(&next.files.txn_index) {
            txn_index.extend(content(&**file)?);
        }
        let in_memory = |bytes| Arc::new(JoinedFile::Memory(bytes)) as Arc<dyn File>;
        let mut meta = self.meta;
        meta.end_offset = next.meta.end_offset;
        meta.size += next.meta.size;
        meta.max_timestamp = meta.max_timestamp.max(next.meta.max_timestamp);
        let files = SegmentFiles {
            log: Arc::new(JoinedFile::Pair {
                first: self.files.log,
                second: next.files.log,
                border: bytes.into(),
                len: meta.size,
            }),
            offset_index: in_memory(offset_index),
            time_index: in_memory(time_index),
            txn_index: (!txn_index.is_empty()).then(|| in_memory(txn_index)),
        };
        Ok(Self {
            meta,
            files,
            ..next
        })
    }
}

fn content(file: &dyn File) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.len()? as usize];
    if read_up_to(file, &mut bytes, 0)? < bytes.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}

/// A file of a joined segment. It can only be read.
enum JoinedFile {
    Memory(Vec<u8>),
    /// `second` begins at the position `border`.
    Pair {
        first: Arc<dyn File>,
        second: Arc<dyn File>,
        border: u64,
        len: u64,
    },
}

impl File for JoinedFile {
    fn read_at(&self, buf: &mut [u8], at: u64) -> io::Result<usize> {
        match self {
            Self::Memory(bytes) => {
                io::Read::read(&mut bytes.get(at as usize..).unwrap_or_default(), buf)
            }
            Self::Pair { first, border, .. } if at < *border => {
                let len = (border - at).min(buf.len() as u64);
                first.read_at(&mut buf[..len as usize], at)
            }
            Self::Pair { second, border, .. } => second.read_at(buf, at - border),
        }
    }

    fn read_cached_at(&self, _buf: &mut [u8], _at: u64) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }

    fn tells_cached(&self) -> bool {
        false
    }

    fn len(&self) -> io::Result<u64> {
        Ok(match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::Pair { len, .. } => *len,
        })
    }

    fn write_vectored_at(&self, _bufs: &[IoSlice<'_>], _at: u64) -> io::Result<usize> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn set_len(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn reserve(&self, _at: u64, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::ReadOnlyFilesystem.into())
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        None
    }
}
