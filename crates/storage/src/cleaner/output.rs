//! Writes the new segment that replaces a group. Its files have the suffix `.cleaned` until the segment replaces the
//! group.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::Offset;
use ottla_protocol::record::BatchHeader;

use super::error::CleanError;
use super::throttler::Pace;
use crate::fs::{File, Fs, OpenMode, remove_if_exists, write_all_at};
use crate::log::recovery::files::CLEANED_SUFFIX;
use crate::log::writeback::UnsyncedCopy;
use crate::segment::batch_scan::FoundBatch;
use crate::segment::lazy_file::{LazyFile, LogPath};
use crate::segment::transaction_index::AbortedTxn;
use crate::segment::{
    INDEX_SUFFIX, LOG_SUFFIX, SUFFIXES, Segment, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, file_name,
};

/// Maximum size of a segment: positions must fit in 31 bits.
const MAX_SIZE: u64 = i32::MAX as u64;

/// A segment that is being written.
pub(crate) struct Output<'a> {
    fs: &'a Arc<dyn Fs>,
    dir: &'a LogPath,
    segment: Segment,
    log: Arc<dyn File>,
    /// Number of bytes in the file.
    written: u64,
    unsynced: UnsyncedCopy,
    buffer: Vec<u8>,
    /// Number of bytes buffered before a write.
    chunk: usize,
    next: Offset,
    pace: Pace<'a>,
}

impl<'a> Output<'a> {
    /// Create an empty segment with base offset `base` in `dir`.
    pub(crate) fn create(
        fs: &'a Arc<dyn Fs>,
        dir: &'a Arc<LogPath>,
        base: Offset,
        chunk: usize,
        pace: Pace<'a>,
    ) -> Result<Self, CleanError> {
        remove_leftovers(&**fs, &dir.get(), base)?;
        let mut segment = Segment::new(fs, dir, base, 0, 0);
        // Copied batches do not count as recently appended.
        segment.appended_from = u32::MAX;
        let log = install(fs, dir, base, LOG_SUFFIX, &segment.log)?;
        install(fs, dir, base, INDEX_SUFFIX, segment.offset_index.file())?;
        install(fs, dir, base, TIME_INDEX_SUFFIX, segment.time_index.file())?;
        segment.offset_index.reset()?;
        segment.time_index.reset()?;
        segment.txn_index.set_empty();
        Ok(Self {
            fs,
            dir,
            segment,
            log,
            written: 0,
            unsynced: UnsyncedCopy::default(),
            buffer: Vec::new(),
            chunk,
            next: base,
            pace,
        })
    }

    /// The segment, for its indexes.
    pub(crate) fn segment(&self) -> &Segment {
        &self.segment
    }

    /// The offset after the last batch.
    pub(crate) fn next_offset(&self) -> Offset {
        self.next
    }

    /// Append a batch, and return its position.
    pub(crate) fn push(
        &mut self,
        header: &BatchHeader,
        bytes: &[&[u8]],
    ) -> Result<FoundBatch, CleanError> {
        let size: usize = bytes.iter().map(|piece| piece.len()).sum();
        let position = self.written + self.buffer.len() as u64;
        if position + size as u64 > MAX_SIZE || !self.segment.can_hold(header.last_offset()) {
            return Err(CleanError::TooLarge(self.segment.base().0));
        }
        bytes
            .iter()
            .for_each(|piece| self.buffer.extend_from_slice(piece));
        self.next = header.next_offset();
        self.segment.note_written(header, position as u32);
        if self.buffer.len() >= self.chunk {
            self.write_out()?;
        }
        Ok(FoundBatch {
            position,
            header: *header,
            size: size as u64,
        })
    }

    /// Complete the segment after all batches and their index entries were added. `aborted` is written to the
    /// transaction index. When this returns, the files are synced, but the directory is not.
    pub(crate) fn finish(mut self, aborted: &[AbortedTxn]) -> Result<Segment, CleanError> {
        self.write_out()?;
        let segment = self.segment;
        segment.offset_index.seal()?;
        segment.time_index.seal()?;
        segment.stamp_indexes();
        if !aborted.is_empty() {
            let file = segment.txn_index.file();
            install(self.fs, self.dir, segment.base(), TXN_INDEX_SUFFIX, file)?;
            aborted
                .iter()
                .try_for_each(|txn| segment.txn_index.append(txn))?;
            file.get()?.sync_data()?;
        }
        self.log.sync_data()?;
        segment.offset_index.file().get()?.sync_data()?;
        segment.time_index.file().get()?.sync_data()?;
        Ok(segment)
    }

    /// Write the batches so far, so that they can be read from [`Self::segment`].
    pub(crate) fn write_out(&mut self) -> Result<(), CleanError> {
        write_all_at(&*self.log, &[&self.buffer], self.written)?;
        let len = self.buffer.len() as u64;
        self.written += len;
        self.unsynced.add(&*self.log, len)?;
        // `written` is at most MAX_SIZE.
        self.segment.publish(self.written as u32, self.next);
        self.buffer.clear();
        (self.pace)(len)
    }
}

/// Delete the incomplete files that an earlier run has left for this segment.
pub(crate) fn remove_leftovers(fs: &dyn Fs, dir: &Path, base: Offset) -> io::Result<()> {
    SUFFIXES
        .iter()
        .try_for_each(|suffix| remove_if_exists(fs, &cleaned_path(dir, base, suffix)))
}

/// Path of a `.cleaned` file.
pub(crate) fn cleaned_path(dir: &Path, base: Offset, suffix: &str) -> PathBuf {
    dir.join(format!("{}{CLEANED_SUFFIX}", file_name(base, suffix)))
}

/// Create an empty `.cleaned` file and open it in `place`.
fn install(
    fs: &Arc<dyn Fs>,
    dir: &LogPath,
    base: Offset,
    suffix: &str,
    place: &LazyFile,
) -> io::Result<Arc<dyn File>> {
    let path = cleaned_path(&dir.get(), base, suffix);
    let file = fs.open(&path, OpenMode::Truncate)?;
    place.install(Arc::clone(&file));
    Ok(file)
}
