//! Reads the entries of index files in file order, without validating them.

use std::io;

use ottla_protocol::ids::Offset;

use crate::fs::{File, read_up_to};
use crate::segment::offset_index::{OffsetIndex, OffsetPosition};
use crate::segment::time_index::{TimeIndex, TimestampOffset};
use crate::segment::transaction_index::{AbortedTxn, ENTRY_SIZE};

/// Number of entries read at once.
const BLOCK: usize = 1024;

/// Decodes an entry.
type Decode<'a, E> = Box<dyn Fn(&[u8]) -> E + 'a>;

/// Iterates over the entries of an index file.
pub struct Entries<'a, E> {
    file: &'a dyn File,
    size: usize,
    decode: Decode<'a, E>,
    /// Position of the block in the file.
    at: u64,
    block: Vec<u8>,
    /// Number of bytes of the block that were already decoded.
    used: usize,
    /// Zeros at the end of the file are no entries.
    may_be_preallocated: bool,
}

/// The entries of an offset index whose segment has this base offset.
pub fn offset_index(file: &dyn File, base: Offset) -> Entries<'_, OffsetPosition> {
    Entries::new(file, OffsetIndex::ENTRY_SIZE, move |bytes| {
        OffsetIndex::decode(base, bytes)
    })
}

/// The entries of a time index whose segment has this base offset.
pub fn time_index(file: &dyn File, base: Offset) -> Entries<'_, TimestampOffset> {
    Entries::new(file, TimeIndex::ENTRY_SIZE, move |bytes| {
        TimeIndex::decode(base, bytes)
    })
}

/// The entries of a transaction index; `None` for an entry of an unknown version.
pub fn transaction_index(file: &dyn File) -> Entries<'_, Option<AbortedTxn>> {
    Entries {
        may_be_preallocated: false,
        ..Entries::new(file, ENTRY_SIZE, AbortedTxn::decode)
    }
}

impl<'a, E> Entries<'a, E> {
    fn new(file: &'a dyn File, size: usize, decode: impl Fn(&[u8]) -> E + 'a) -> Self {
        Self {
            file,
            size,
            decode: Box::new(decode),
            at: 0,
            block: Vec::new(),
            used: 0,
            may_be_preallocated: true,
        }
    }

    /// The next entry. `None` if no whole entry is left, or if the rest of the file is zeros, which Kafka preallocates
    /// for later entries of an offset index or a time index.
    pub fn next_entry(&mut self) -> io::Result<Option<E>> {
        if self.used + self.size > self.block.len() {
            self.at += self.used as u64;
            self.used = 0;
            self.block = vec![0; BLOCK * self.size];
            let read = read_up_to(self.file, &mut self.block, self.at)?;
            self.block.truncate(read - read % self.size);
        }
        let Some(bytes) = self.block.get(self.used..self.used + self.size) else {
            return Ok(None);
        };
        if self.may_be_preallocated
            && bytes.iter().all(|byte| *byte == 0)
            && self.only_zeros_left()?
        {
            return Ok(None);
        }
        let entry = (self.decode)(&self.block[self.used..self.used + self.size]);
        self.used += self.size;
        Ok(Some(entry))
    }

    /// Number of bytes after the last whole entry.
    pub fn surplus(&self) -> io::Result<u64> {
        Ok(self.file.len()? % self.size as u64)
    }

    fn only_zeros_left(&self) -> io::Result<bool> {
        let mut at = self.at + self.used as u64;
        let mut block = vec![0; 64 << 10];
        loop {
            let read = read_up_to(self.file, &mut block, at)?;
            if block[..read].iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
            if read < block.len() {
                return Ok(true);
            }
            at += read as u64;
        }
    }
}
