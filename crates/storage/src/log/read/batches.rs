//! The batches of a slice, for callers that send only some of them.

use std::io;

use ottla_protocol::ids::Offset;
use ottla_protocol::record::BatchHeader;

use super::{FileRange, LogSlice};
use crate::error::ReadError;
use crate::fs::Source;
use crate::segment::batch_scan::BatchScan;

/// A batch of a [`LogSlice`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SliceBatch {
    /// Its header.
    pub header: BatchHeader,
    /// Index of the file range.
    range: usize,
    /// Position in the file.
    position: u64,
    /// Size in bytes.
    pub size: u32,
}

impl LogSlice {
    /// The first batches: all that start below offset `below`, and at least one. Reads their headers from `source` only;
    /// see [`ReadError::needs_disk`].
    ///
    /// # Errors
    /// A file cannot be read.
    pub fn batches_via(&self, source: Source, below: Offset) -> Result<Vec<SliceBatch>, ReadError> {
        let mut found: Vec<SliceBatch> = Vec::new();
        for (index, range) in self.ranges.iter().enumerate() {
            let end = range.position + u64::from(range.len);
            let mut scan =
                BatchScan::before_sending(&*range.file, range.position, end).reading_via(source);
            while let Some(batch) = scan.next()? {
                let batch = batch.exact(&*range.file, source)?;
                if !found.is_empty() && batch.header.base_offset() >= below {
                    return Ok(found);
                }
                found.push(SliceBatch {
                    header: batch.header,
                    range: index,
                    position: batch.position,
                    size: batch.size as u32,
                });
            }
        }
        match found.is_empty() && !self.is_empty() {
            true => Err(io::Error::from(io::ErrorKind::InvalidData).into()),
            false => Ok(found),
        }
    }

    /// The file ranges of some of its batches, in order.
    pub fn ranges_of<'a>(
        &self,
        batches: impl IntoIterator<Item = &'a SliceBatch>,
    ) -> Vec<FileRange> {
        let mut ranges: Vec<FileRange> = Vec::new();
        let mut last = None;
        for batch in batches {
            let Some(whole) = self.ranges.get(batch.range) else {
                continue;
            };
            let end = batch.position + u64::from(batch.size);
            match ranges.last_mut() {
                Some(range) if last == Some((batch.range, batch.position)) => {
                    range.len += batch.size;
                }
                _ => ranges.push(FileRange {
                    position: batch.position,
                    len: batch.size,
                    ..whole.clone()
                }),
            }
            last = Some((batch.range, end));
        }
        ranges
    }
}
