//! Common implementation of the offset index and the time index: a file of fixed-size entries in ascending order.
//!
//! The newest entries are buffered in memory, so that an append needs no system call for its index entry. They are
//! written to the file when the segment is rolled or closed, or when there are [`SPILL`] of them. After a crash they
//! are rebuilt from the log. As in Kafka, there is no checksum, so readers must verify every entry.
//!
//! A file that loses entries is synced at once. Otherwise a power cut could bring them back after other batches have taken
//! the offsets that they describe.

use std::io;
use std::sync::{RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError};

use crate::fs::{File, Source, read_up_to_via, write_all_at};
use crate::lock::unpoisoned;
use crate::segment::lazy_file::LazyFile;

/// When this many entries are in memory, they are written to the file and the older half is dropped from memory.
const SPILL: usize = 4096;
/// Number of entries that a search reads at once.
const BLOCK: u32 = 256;

/// An index entry of fixed size.
pub(crate) trait IndexEntry: Copy {
    /// Size in bytes.
    const SIZE: usize;
    /// Append the encoded entry to `out`.
    fn encode(self, out: &mut Vec<u8>);
    /// Decode an entry from [`Self::SIZE`] bytes.
    fn decode(bytes: &[u8]) -> Self;
    /// Whether this can be the entry after `last`, or the first one if that is `None`.
    fn follows(self, last: Option<Self>) -> bool;
}

/// One index. All entries except the newest are in the file, and the newest ones are in memory.
pub(crate) struct SparseIndex<E> {
    file: LazyFile,
    state: RwLock<State<E>>,
}

struct State<E> {
    /// The other fields have been initialized from the file.
    loaded: bool,
    /// Number of entries in the file.
    stored: u32,
    /// Slot of the first entry in `tail`; not above `stored`.
    tail_start: u32,
    tail: Vec<E>,
    /// The last entry.
    last: Option<E>,
    /// The file ended within an entry when it was loaded.
    has_surplus: bool,
}

impl<E: IndexEntry> SparseIndex<E> {
    pub(crate) fn new(file: LazyFile) -> Self {
        Self {
            file,
            state: RwLock::new(State {
                loaded: false,
                ..State::empty()
            }),
        }
    }

    /// Number of entries.
    pub(crate) fn len(&self, source: Source) -> io::Result<u32> {
        Ok(self.read(source)?.len())
    }

    /// The last entry.
    pub(crate) fn last(&self, source: Source) -> io::Result<Option<E>> {
        Ok(self.read(source)?.last)
    }

    /// The entry in a slot, or `None` after the last one.
    pub(crate) fn get(&self, slot: u32) -> io::Result<Option<E>> {
        let state = self.read(Source::Disk)?;
        match slot.checked_sub(state.tail_start) {
            Some(in_tail) => Ok(state.tail.get(in_tail as usize).copied()),
            None => Ok(read_block::<E>(Source::Disk, &*self.file.get()?, slot, slot + 1)?.pop()),
        }
    }

    /// Append an entry. The caller ensures the order.
    pub(crate) fn append(&self, entry: E) -> io::Result<()> {
        let mut state = self.write()?;
        state.tail.push(entry);
        state.last = Some(entry);
        if state.tail.len() >= SPILL {
            self.store(&mut state)?;
            let half = SPILL / 2;
            state.tail.drain(..half);
            state.tail_start += half as u32;
        }
        Ok(())
    }

    /// Find the last entry that satisfies `before`, and its slot. `before` must be true for all entries up to some slot
    /// and false for the rest. `guess` is a slot that is probably near the result.
    pub(crate) fn search(
        &self,
        before: impl Fn(&E) -> bool,
        guess: Option<u32>,
        source: Source,
    ) -> io::Result<Option<(u32, E)>> {
        let state = self.read(source)?;
        if state.tail_start == 0 || state.tail.first().is_some_and(&before) {
            let count = state.tail.partition_point(before);
            let last = count.checked_sub(1);
            return Ok(last.map(|last| (state.tail_start + last as u32, state.tail[last])));
        }
        let stored = state.tail_start;
        drop(state);
        self.search_file(stored, &before, guess, source)
    }

    /// Remove the first entry that does not satisfy `keep`, and all later ones.
    pub(crate) fn truncate(&self, keep: impl Fn(&E) -> bool) -> io::Result<()> {
        let state = self.read(Source::Disk)?;
        let in_tail = state.tail.partition_point(&keep) as u32;
        let tail_start = state.tail_start;
        drop(state);
        let count = match in_tail {
            0 if tail_start > 0 => self.count_file(tail_start, &keep)?,
            _ => tail_start + in_tail,
        };
        self.truncate_to(count)
    }

    /// Remove the first entry that is out of order or not valid, and all later ones. Returns the last remaining entry.
    pub(crate) fn trust_while(&self, is_valid: impl Fn(E) -> bool) -> io::Result<Option<E>> {
        let mut last = None;
        let mut count = 0;
        self.for_each(|entry| {
            let is_trusted = entry.follows(last) && is_valid(entry);
            if is_trusted {
                last = Some(entry);
                count += 1;
            }
            is_trusted
        })?;
        self.truncate_to(count)?;
        Ok(last)
    }

    /// All entries after `convert`, or `None` unless they are whole and ascending.
    pub(crate) fn ascending_entries<T>(
        &self,
        convert: impl Fn(E) -> T,
    ) -> io::Result<Option<Vec<T>>> {
        let mut last = None;
        let mut entries = Vec::new();
        let mut is_ascending = !self.read(Source::Disk)?.has_surplus;
        self.for_each(|entry| {
            is_ascending &= entry.follows(last.replace(entry));
            entries.push(convert(entry));
            is_ascending
        })?;
        Ok(is_ascending.then_some(entries))
    }

    /// Keep the first `count` entries.
    fn truncate_to(&self, count: u32) -> io::Result<()> {
        let mut state = self.write()?;
        if count >= state.len() && !state.has_surplus {
            return Ok(());
        }
        state.tail_start = state.tail_start.min(count);
        let in_tail = (count - state.tail_start) as usize;
        state.tail.truncate(in_tail);
        if count < state.stored || state.has_surplus {
            state.stored = state.stored.min(count);
            let file = self.file.get()?;
            file.set_len(u64::from(state.stored) * E::SIZE as u64)?;
            file.sync_data()?;
            state.has_surplus = false;
        }
        state.last = match state.tail.last() {
            Some(last) => Some(*last),
            None => self.entry_in_file(&state)?,
        };
        Ok(())
    }

    /// Remove all entries.
    pub(crate) fn reset(&self) -> io::Result<()> {
        let mut state = unpoisoned(self.state.write());
        let file = self.file.get_or_create()?;
        // ext4 writes a file to disk when it is closed after a truncation to 0, even if it was empty before.
        if !file.is_empty()? {
            file.set_len(0)?;
            file.sync_data()?;
        }
        *state = State::empty();
        Ok(())
    }

    /// Write buffered entries to the file.
    pub(crate) fn write_out(&self) -> io::Result<()> {
        self.store(&mut *self.write()?)
    }

    /// Write buffered entries to the file and free their memory, because the segment is no longer appended to.
    pub(crate) fn seal(&self) -> io::Result<()> {
        let mut state = self.write()?;
        self.store(&mut state)?;
        state.tail = Vec::new();
        state.tail_start = state.stored;
        Ok(())
    }

    /// Visit all entries in order until `visit` returns false.
    fn for_each(&self, mut visit: impl FnMut(E) -> bool) -> io::Result<()> {
        let mut state = unpoisoned(self.state.write());
        if !state.loaded {
            self.load(&mut state)?;
        }
        let file = (state.tail_start > 0)
            .then(|| self.file.get())
            .transpose()?;
        let mut slot = 0;
        while let Some(file) = file.as_ref().filter(|_| slot < state.tail_start) {
            let block = read_block::<E>(
                Source::Disk,
                &**file,
                slot,
                state.tail_start.min(slot + 16 * BLOCK),
            )?;
            if block.is_empty() || !block.iter().all(|entry| visit(*entry)) {
                return Ok(());
            }
            slot += block.len() as u32;
        }
        state.tail.iter().all(|entry| visit(*entry));
        Ok(())
    }

    pub(crate) fn file(&self) -> &LazyFile {
        &self.file
    }

    fn store(&self, state: &mut State<E>) -> io::Result<()> {
        let unstored = (state.stored - state.tail_start) as usize;
        if unstored == state.tail.len() {
            return Ok(());
        }
        let mut bytes = Vec::with_capacity((state.tail.len() - unstored) * E::SIZE);
        for entry in &state.tail[unstored..] {
            entry.encode(&mut bytes);
        }
        let file = self.file.get_or_create()?;
        write_all_at(&*file, &[&bytes], u64::from(state.stored) * E::SIZE as u64)?;
        state.stored = state.len();
        state.has_surplus = false;
        Ok(())
    }

    /// Binary search in the first `stored` slots of the file, starting with the block around `guess`.
    fn search_file(
        &self,
        stored: u32,
        before: impl Fn(&E) -> bool,
        guess: Option<u32>,
        source: Source,
    ) -> io::Result<Option<(u32, E)>> {
        let file = self.file.get_via(source)?;
        // All slots below `low` satisfy `before`, and none from `high` on.
        let (mut low, mut high) = (0, stored);
        let mut found = None;
        let mut probe = guess.map(|slot| slot.saturating_sub(BLOCK / 2));
        while low < high {
            let from = probe.take().unwrap_or(low + (high - low) / 2);
            let narrow = high - low <= BLOCK;
            let from = if narrow {
                low
            } else {
                from.clamp(low, high - BLOCK)
            };
            let block = read_block::<E>(source, &*file, from, high.min(from + BLOCK))?;
            if block.is_empty() {
                break; // The file was truncated in the meantime.
            }
            let count = block.partition_point(&before);
            if count > 0 {
                low = from + count as u32;
                found = Some((low - 1, block[count - 1]));
            }
            if count < block.len() {
                high = from + count as u32;
            }
        }
        Ok(found)
    }

    fn count_file(&self, stored: u32, keep: impl Fn(&E) -> bool) -> io::Result<u32> {
        let file = self.file.get()?;
        let (mut low, mut high) = (0, stored);
        while low < high {
            let middle = low + (high - low) / 2;
            match read_block::<E>(Source::Disk, &*file, middle, middle + 1)?.first() {
                Some(entry) if keep(entry) => low = middle + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    fn entry_in_file(&self, state: &State<E>) -> io::Result<Option<E>> {
        let Some(slot) = state.len().checked_sub(1) else {
            return Ok(None);
        };
        let block = read_block::<E>(Source::Disk, &*self.file.get()?, slot, slot + 1)?;
        Ok(block.first().copied())
    }

    fn load(&self, state: &mut State<E>) -> io::Result<()> {
        let len = self.file.len()?;
        let entries = len / E::SIZE as u64;
        state.has_surplus = len % E::SIZE as u64 != 0;
        // Positions in a segment fit in 31 bits, so no valid index has that many entries.
        let entries = u32::try_from(entries).unwrap_or(u32::MAX / 16);
        state.stored = entries;
        state.tail_start = entries;
        state.last = self.entry_in_file(state)?;
        state.loaded = true;
        Ok(())
    }

    fn read(&self, source: Source) -> io::Result<RwLockReadGuard<'_, State<E>>> {
        let state = match self.state.try_read() {
            // A writer that holds the lock may be waiting for the disk.
            Err(TryLockError::WouldBlock) => {
                source.needs_disk()?;
                unpoisoned(self.state.read())
            }
            Err(TryLockError::Poisoned(poisoned)) => poisoned.into_inner(),
            Ok(state) => state,
        };
        if state.loaded {
            return Ok(state);
        }
        source.needs_disk()?;
        drop(state);
        drop(self.write()?);
        Ok(unpoisoned(self.state.read()))
    }

    fn write(&self) -> io::Result<RwLockWriteGuard<'_, State<E>>> {
        let mut state = unpoisoned(self.state.write());
        if !state.loaded {
            self.load(&mut state)?;
            // The file is not needed for the next append.
            self.file.close();
        }
        Ok(state)
    }
}

impl<E> State<E> {
    fn empty() -> Self {
        Self {
            loaded: true,
            stored: 0,
            tail_start: 0,
            tail: Vec::new(),
            last: None,
            has_surplus: false,
        }
    }

    fn len(&self) -> u32 {
        self.tail_start + self.tail.len() as u32
    }
}

/// Read the entries in slots `from` to `to` (exclusive), or fewer at the end of the file.
fn read_block<E: IndexEntry>(
    source: Source,
    file: &dyn File,
    from: u32,
    to: u32,
) -> io::Result<Vec<E>> {
    let mut bytes = vec![0; (to - from) as usize * E::SIZE];
    let read = read_up_to_via(source, file, &mut bytes, u64::from(from) * E::SIZE as u64)?;
    Ok(bytes[..read].chunks_exact(E::SIZE).map(E::decode).collect())
}

#[cfg(test)]
mod tests;
