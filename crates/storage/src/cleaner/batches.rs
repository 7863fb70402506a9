//! Reads the whole batches of a segment sequentially, with a bounded buffer.

use ottla_protocol::ids::Offset;
use ottla_protocol::record::BatchHeader;
use ottla_protocol::record::batch::HEADER_LEN;

use super::error::CleanError;
use super::throttler::Pace;
use crate::fs::{File, read_up_to};
use crate::segment::Segment;
use crate::segment::batch_scan::{FoundBatch, plausible};

/// Iterates over the batches of a segment.
pub(crate) struct Batches<'a> {
    segment: &'a Segment,
    file: &'a dyn File,
    /// Position of the next batch.
    position: u64,
    end: u64,
    next_offset: Offset,
    buffer: Vec<u8>,
    /// Position of the buffer in the file.
    buffer_at: u64,
    /// Number of bytes read at once; more for a larger batch.
    chunk: usize,
    pace: Pace<'a>,
}

impl<'a> Batches<'a> {
    /// Iterate from position `from` to the end of the segment.
    pub(crate) fn new(
        segment: &'a Segment,
        file: &'a dyn File,
        from: u64,
        chunk: usize,
        pace: Pace<'a>,
    ) -> Self {
        Self {
            segment,
            file,
            position: from,
            end: segment.size().into(),
            next_offset: segment.base(),
            buffer: Vec::new(),
            buffer_at: from,
            chunk,
            pace,
        }
    }

    /// The next batch and its bytes, with a valid checksum; `None` at the end.
    pub(crate) fn next(&mut self) -> Result<Option<(FoundBatch, &[u8])>, CleanError> {
        if self.position == self.end {
            return Ok(None);
        }
        let header = BatchHeader::read_stored(self.bytes(HEADER_LEN)?);
        let found =
            header.and_then(|header| plausible(header, self.position, self.end, self.next_offset));
        let Some(batch) = found else {
            return Err(self.corrupt("no valid batch where one is expected"));
        };
        let is_valid = {
            let bytes = self.bytes(batch.size as usize)?;
            bytes.len() as u64 == batch.size && batch.header.matches_crc(bytes)
        };
        if !is_valid {
            return Err(self.corrupt("the checksum of the batch does not match"));
        }
        let start = (batch.position - self.buffer_at) as usize;
        self.position = batch.end();
        self.next_offset = batch.header.next_offset();
        Ok(Some((
            batch,
            &self.buffer[start..start + batch.size as usize],
        )))
    }

    /// `len` bytes at the current position, or fewer at the end of the file.
    fn bytes(&mut self, len: usize) -> Result<&[u8], CleanError> {
        let mut start = (self.position - self.buffer_at) as usize;
        if self.buffer.len() < start + len {
            let want = (self.chunk.max(len) as u64).min(self.end - self.position) as usize;
            self.buffer.drain(..start.min(self.buffer.len()));
            self.buffer_at = self.position;
            let held = self.buffer.len();
            self.buffer.resize(want.max(held), 0);
            let at = self.position + held as u64;
            let read = read_up_to(self.file, &mut self.buffer[held..], at)?;
            self.buffer.truncate(held + read);
            (self.pace)(read as u64)?;
            start = 0;
        }
        let stop = self.buffer.len().min(start + len);
        Ok(&self.buffer[start..stop])
    }

    fn corrupt(&self, what: &'static str) -> CleanError {
        CleanError::Corrupt {
            path: self.segment.log.path(),
            position: self.position,
            what,
        }
    }
}
