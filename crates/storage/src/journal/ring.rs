//! Creates and writes the file of the journal.
//!
//! The file is written in full when it is created. Later writes then change nothing but its data, so the file system has
//! nothing of its own to sync. They bypass the page cache if the file system allows it.
//!
//! Frames that are no longer needed still have records, so they are erased unless new frames overwrite them first. Places
//! are counted in bytes over all laps. The lap from 0 stands for what the file had when it was opened.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::format::{
    BLOCKS, FRAME_HEADER_LEN, Header, MAX_FRAME, Version, encode_size, seal_frame,
};
use crate::fs::{File, Fs, OpenMode, temporary, write_all_at};
use crate::log::journal_mark::random_bits;
use crate::platform::{self, HUGE_PAGE, Memory};

/// The ring has room for at least this many frames of the maximum size.
const MIN_FRAMES: usize = 8;
/// A journal has at least this many blocks.
const MIN_BLOCKS: usize = 16;
/// So many bytes are erased with one write, which is short enough not to hold up a frame at the disk.
const MAX_ERASED: usize = 256 << 10;
/// Size of the smallest journal in bytes.
pub(crate) const MIN_SIZE: u64 = (MIN_BLOCKS * BLOCKS[0]) as u64;

// A journal of the default size writes its frames from one huge page.
const _: () = assert!(MAX_FRAME == HUGE_PAGE);

/// The size of the file for a journal of at most `bytes`: whole blocks, whichever size they have.
pub(crate) fn file_size(bytes: u64) -> u64 {
    bytes - bytes % BLOCKS[BLOCKS.len() - 1] as u64
}

/// A place between two frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    /// Number of bytes before it, in all laps.
    bytes: u64,
    /// Sequence number of the next frame.
    sequence: u64,
}

/// An open journal.
pub(crate) struct Ring {
    file: Arc<dyn File>,
    is_direct: bool,
    block: usize,
    /// Size without the block of the header.
    capacity: u64,
    /// The frames between these two may be needed.
    tail: Place,
    head: Place,
    /// No frame before this place is left.
    erased: u64,
    /// The end of the file that a frame has skipped last, unless it is erased. Every lap may skip it.
    skipped: Range<u64>,
    /// The start of the bytes that are being erased. No frame may be written there meanwhile.
    erasing: Option<u64>,
    /// Has the next frame from index `start` on, whose address is that of a block.
    buffer: Memory,
    start: usize,
    frame_len: usize,
    max_frame: usize,
}

impl Ring {
    /// Create the file at `path` with `size` bytes. This gives up as soon as `is_wanted` returns false.
    pub(crate) fn create(
        fs: &dyn Fs,
        path: &Path,
        size: u64,
        is_wanted: &dyn Fn() -> bool,
    ) -> io::Result<Self> {
        let unfinished = temporary(path);
        let create = || {
            let file = fs.open(&unfinished, OpenMode::Truncate)?;
            // In one piece, if the file system can. Otherwise the writes find out whether there is space.
            let _optional = file.reserve(0, size);
            let mut ring = Self::open(fs, &unfinished, size)?;
            ring.buffer[ring.start..][..ring.max_frame].fill(0);
            let mut at = ring.block as u64;
            while at < size {
                if !is_wanted() {
                    return Err(io::ErrorKind::Interrupted.into());
                }
                let len = (size - at).min(ring.max_frame as u64);
                ring.write(len as usize, at)?;
                at += len;
            }
            ring.erased = ring.head.bytes;
            fs.rename(&unfinished, path)?;
            fs.sync_dir(path.parent().unwrap_or(Path::new("")))?;
            Ok(ring)
        };
        create().inspect_err(|_| drop(fs.remove_file(&unfinished)))
    }

    /// Begin an empty ring in the file at `path`, which has `size` bytes. Whatever it holds is given up.
    pub(crate) fn open(fs: &dyn Fs, path: &Path, size: u64) -> io::Result<Self> {
        if let Some(file) = fs.open_direct(path)? {
            let fits = |block: &usize| (block * MIN_BLOCKS) as u64 <= size;
            for block in BLOCKS.into_iter().filter(fits) {
                match Self::begin(Arc::clone(&file), true, block, size) {
                    // The blocks of the disk are larger.
                    Err(error) if error.kind() == io::ErrorKind::InvalidInput => {}
                    begun => return begun,
                }
            }
        }
        Self::begin(fs.open(path, OpenMode::Write)?, false, BLOCKS[0], size)
    }

    fn begin(file: Arc<dyn File>, is_direct: bool, block: usize, size: u64) -> io::Result<Self> {
        let capacity = size - block as u64;
        let max_frame = (capacity / MIN_FRAMES as u64).min(MAX_FRAME as u64) as usize;
        let max_frame = max_frame - max_frame % block;
        let huge_page =
            (is_direct && max_frame == HUGE_PAGE).then(|| platform::current().huge_page());
        let (buffer, alignment): (Memory, _) = match huge_page.flatten() {
            Some(memory) => (memory, HUGE_PAGE),
            None => (Box::new(vec![0; max_frame + block]), block),
        };
        let first = Place {
            bytes: capacity,
            sequence: random_bits(),
        };
        let mut ring = Self {
            file,
            is_direct,
            block,
            capacity,
            tail: first,
            head: first,
            erased: 0,
            skipped: 0..0,
            erasing: None,
            start: buffer.as_ptr().addr().wrapping_neg() % alignment,
            buffer,
            frame_len: FRAME_HEADER_LEN,
            max_frame,
        };
        ring.free_up_to(first)?;
        Ok(ring)
    }

    /// Whether writes bypass the page cache.
    pub(crate) fn is_direct(&self) -> bool {
        self.is_direct
    }

    /// Number of bytes that frames can take.
    pub(crate) fn capacity(&self) -> u64 {
        self.capacity
    }

    /// The place after the last frame.
    pub(crate) fn head(&self) -> Place {
        self.head
    }

    /// The place before the first frame that may be needed.
    pub(crate) fn tail(&self) -> Place {
        self.tail
    }

    /// Number of bytes after `place`.
    pub(crate) fn bytes_since(&self, place: Place) -> u64 {
        self.head.bytes - place.bytes
    }

    /// Number of bytes that must not be overwritten.
    pub(crate) fn used(&self) -> u64 {
        self.bytes_since(self.tail)
    }

    /// Whether any frame can be written, also one that has to skip the end of the file.
    pub(crate) fn has_room(&self) -> bool {
        let kept_from = self.erasing.unwrap_or(u64::MAX).min(self.tail.bytes);
        self.head.bytes - kept_from + 2 * self.max_frame as u64 <= self.capacity
    }

    /// Size of the largest entry in bytes.
    pub(crate) fn max_entry(&self) -> usize {
        self.max_frame - FRAME_HEADER_LEN
    }

    /// Begin the next frame.
    pub(crate) fn begin_frame(&mut self) {
        self.frame_len = FRAME_HEADER_LEN;
    }

    /// The place for an entry of `size` bytes in the next frame, if it fits. It counts after [`Self::keep_entry`].
    pub(crate) fn next_entry(&mut self, size: usize) -> Option<&mut [u8]> {
        let frame = &mut self.buffer[self.start..][..self.max_frame];
        frame[self.frame_len..].get_mut(..size)
    }

    pub(crate) fn keep_entry(&mut self, size: usize) {
        self.frame_len += size;
    }

    /// Write the entries as one frame, for which there must be [room](Self::has_room). They are on disk when this returns
    /// the number of bytes that it has written.
    pub(crate) fn write_frame(&mut self) -> io::Result<usize> {
        debug_assert!(
            self.has_room(),
            "invariant: a frame overwrites none that is needed"
        );
        let len = self.frame_len;
        let padded = len.next_multiple_of(self.block);
        let frame = &mut self.buffer[self.start..][..padded];
        frame[len..].fill(0);
        seal_frame(&mut frame[..len], self.head.sequence);
        let before_end = self.capacity - self.head.bytes % self.capacity;
        let skipped = match before_end < padded as u64 {
            true => before_end,
            false => 0,
        };
        let at = self.head.bytes + skipped;
        self.write(padded, self.position(at))?;
        if skipped > 0 {
            self.skipped = self.head.bytes..at;
        }
        self.head = Place {
            bytes: at + padded as u64,
            sequence: self.head.sequence.wrapping_add(1),
        };
        Ok(padded)
    }

    /// The frames before `tail` are no longer needed. A frame that was begun is lost.
    pub(crate) fn free_up_to(&mut self, tail: Place) -> io::Result<()> {
        debug_assert!(
            (self.tail.bytes..=self.head.bytes).contains(&tail.bytes),
            "invariant: tail {:?} <= new tail {tail:?} <= head {:?}",
            self.tail,
            self.head
        );
        self.write_header(Version::WithRolls, tail)
    }

    /// Reserve the next bytes that have frames from before all of `limits` and are not needed, until [`Self::end_erasure`].
    pub(crate) fn begin_erasure(&mut self, limits: [Place; 2]) -> Option<Erasure> {
        let overwritten = self.head.bytes - self.capacity;
        self.erased = self.erased.max(overwritten);
        self.skipped.start = self.skipped.start.max(self.erased);
        let limit = (limits.iter()).fold(self.tail.bytes, |limit, it| limit.min(it.bytes));
        let mut stale = [self.erased..limit, self.skipped.clone()].into_iter();
        let Range { start, end } = stale.find(|bytes| !bytes.is_empty())?;
        let before_end = self.capacity - start % self.capacity;
        let len = (end - start).min(before_end).min(MAX_ERASED as u64);
        self.erasing = Some(start);
        Some(Erasure {
            bytes: start..start + len,
            position: self.position(start),
            block: self.block,
            is_direct: self.is_direct,
        })
    }

    /// Release the reserved bytes. Unless they were `erased`, a later erasure has them again.
    pub(crate) fn end_erasure(&mut self, erased: Option<&Erasure>) {
        self.erasing = None;
        let Some(Erasure { bytes, .. }) = erased else {
            return;
        };
        for start in [&mut self.erased, &mut self.skipped.start] {
            if *start == bytes.start {
                *start = bytes.end;
            }
        }
    }

    /// Let earlier releases open the file if no frame is needed. No frame may be written afterwards.
    pub(crate) fn close(&mut self) -> io::Result<()> {
        match self.used() {
            0 => self.write_header(Version::First, self.tail),
            _ => Ok(()),
        }
    }

    fn write_header(&mut self, version: Version, tail: Place) -> io::Result<()> {
        let header = Header {
            version,
            block: self.block,
            position: self.position(tail.bytes),
            sequence: tail.sequence,
        };
        let size = encode_size(self.block as u64 + self.capacity);
        let header = [&header.encode()[..], &size].concat();
        let block = &mut self.buffer[self.start..][..self.block];
        block.fill(0);
        block[..header.len()].copy_from_slice(&header);
        self.write(self.block, 0)?;
        self.tail = tail;
        Ok(())
    }

    fn position(&self, bytes: u64) -> u64 {
        self.block as u64 + bytes % self.capacity
    }

    /// Put the first `len` bytes of the buffer on disk at position `at`.
    fn write(&self, len: usize, at: u64) -> io::Result<()> {
        let bytes = &self.buffer[self.start..][..len];
        write_to_disk(&*self.file, self.is_direct, bytes, at)
    }
}

/// Whole blocks of a ring that can be erased while it is written elsewhere.
pub(crate) struct Erasure {
    bytes: Range<u64>,
    /// Position in the file.
    position: u64,
    block: usize,
    is_direct: bool,
}

impl Erasure {
    /// Put zeros on disk in the file at `path`.
    pub(crate) fn write(&self, fs: &dyn Fs, path: &Path) -> io::Result<()> {
        // Not the descriptor of the ring, whose next sync must still report a frame that could not be written.
        let file = if self.is_direct {
            fs.open_direct(path)?.ok_or(io::ErrorKind::Unsupported)?
        } else {
            fs.open(path, OpenMode::Write)?
        };
        let len = (self.bytes.end - self.bytes.start) as usize;
        let zeros = vec![0; len + self.block];
        let start = zeros.as_ptr().addr().wrapping_neg() % self.block;
        write_to_disk(
            &*file,
            self.is_direct,
            &zeros[start..][..len],
            self.position,
        )
    }
}

fn write_to_disk(
    file: &dyn File,
    is_direct: bool,
    mut bytes: &[u8],
    mut at: u64,
) -> io::Result<()> {
    if !is_direct {
        write_all_at(file, &[bytes], at)?;
        return file.sync_data();
    }
    // Not in pieces, each of which would wait for the disk.
    while !bytes.is_empty() {
        let written = file.write_vectored_at(&[IoSlice::new(bytes)], at)?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        bytes = &bytes[written..];
        at += written as u64;
    }
    Ok(())
}
