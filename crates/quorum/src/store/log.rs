//! The Raft log: one file of frames, which is only appended to, and rewritten when its start is purged.
//!
//! | Bytes | Content of a frame |
//! |---|---|
//! | 8 | marker: the second half of the storage id |
//! | 8 | position of this frame in the file |
//! | 4 | length of the rest |
//! | | sealed ([`crate::codec`]): in the first frame the last purged entry, later either entries or a truncation |
//!
//! A frame is synced before the next one is begun. So a bad frame was acknowledged if the header of another follows it,
//! and the log is then refused. That is why this is not an `ottla_storage::Log`, which cuts off what follows a bad
//! batch and goes on: a voter that has forgotten entries could elect a leader that lacks them.

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use ottla_storage::fs::{OpenMode, read_up_to, write_all_at};
use ottla_storage::{File, Fs};
use uuid::Uuid;

use super::StoreError;
use crate::codec::{self, Codec, DecodeError, Kind, checksum, require, seal, seal_with};
use crate::limits::{BATCH_LEN, MAX_MESSAGE_LEN, PIECE_LEN};
use crate::raft_types::{Entry, LogId, Payload, follows};

/// Length of the marker and the position.
const SIGNATURE_LEN: usize = 16;
const HEADER_LEN: usize = SIGNATURE_LEN + 4;
/// Disk space that is allocated ahead, so that the log can go on for a while when partitions fill the disk.
const RESERVE_LEN: u64 = 8 << 20;

/// Where an entry is in the file.
struct Slot {
    id: LogId,
    position: u64,
    len: usize,
    checksum: u32,
}

/// The entries after the last purged one.
pub(crate) struct Log {
    fs: Arc<dyn Fs>,
    path: PathBuf,
    storage_id: Uuid,
    file: Arc<dyn File>,
    /// The last frame. The next one starts at its end.
    last_frame: Range<u64>,
    /// Position up to which disk space is allocated.
    reserved: u64,
    purged: Option<LogId>,
    slots: Vec<Slot>,
}

impl Log {
    fn new(fs: Arc<dyn Fs>, path: PathBuf, storage_id: Uuid, file: Arc<dyn File>) -> Self {
        Self {
            fs,
            path,
            storage_id,
            file,
            last_frame: 0..0,
            reserved: 0,
            purged: None,
            slots: Vec::new(),
        }
    }

    /// Create an empty log.
    pub(super) fn create(fs: Arc<dyn Fs>, path: PathBuf, storage_id: Uuid) -> io::Result<Self> {
        let log = Self::begin(fs, path, storage_id, None)?;
        log.put_in_place()?;
        Ok(log)
    }

    /// Start a new file under a temporary name.
    fn begin(
        fs: Arc<dyn Fs>,
        path: PathBuf,
        storage_id: Uuid,
        purged: Option<LogId>,
    ) -> io::Result<Self> {
        let file = fs.open(&path.with_extension("tmp"), OpenMode::Truncate)?;
        let mut log = Self::new(fs, path, storage_id, file);
        log.purged = purged;
        log.write_frame(&seal(Kind::LogStart, &purged))?;
        Ok(log)
    }

    fn put_in_place(&self) -> io::Result<()> {
        self.file.sync_data()?;
        (self.fs).rename(&self.path.with_extension("tmp"), &self.path)?;
        (self.fs).sync_dir(self.path.parent().unwrap_or(Path::new("")))
    }

    /// Read and check a log without changing it. It can be written after [`Self::repair`].
    pub(super) fn read(
        fs: Arc<dyn Fs>,
        path: PathBuf,
        storage_id: Uuid,
        mode: OpenMode,
    ) -> Result<Self, StoreError> {
        let file = fs.open(&path, mode)?;
        let file_len = file.len()?;
        let mut log = Self::new(fs, path, storage_id, file);
        while let Some(sealed) = log.next_frame(file_len)? {
            let start = log.last_frame.end;
            let end = start + (HEADER_LEN + sealed.len()) as u64;
            match log.replay(start, sealed) {
                Ok(()) => log.last_frame = start..end,
                Err(DecodeError::Checksum) => break,
                Err(error) => {
                    let reason = format!("at byte {start}, {error}");
                    return Err(StoreError::unusable(&log.path, reason));
                }
            }
        }
        let end = log.last_frame.end;
        if end == 0 {
            let reason = "its start is damaged, or it belongs to another member";
            return Err(StoreError::unusable(&log.path, reason));
        }
        if log.has_header_in(end + 1..file_len)? {
            let reason = format!("it is damaged at byte {end}");
            return Err(StoreError::unusable(&log.path, reason));
        }
        Ok(log)
    }

    /// The sealed part of the frame after the last one, if it has a header and fits into the file.
    fn next_frame(&self, file_len: u64) -> io::Result<Option<Bytes>> {
        let start = self.last_frame.end;
        let sealed_at = start + HEADER_LEN as u64;
        if sealed_at > file_len {
            return Ok(None);
        }
        let mut header = self.read_exactly(start, HEADER_LEN)?;
        let has_signature = header.split_to(SIGNATURE_LEN) == self.signature(start)[..];
        let len = bytes::Buf::get_u32(&mut header) as usize;
        let fits = len <= MAX_MESSAGE_LEN && sealed_at + len as u64 <= file_len;
        (has_signature && fits)
            .then(|| self.read_exactly(sealed_at, len))
            .transpose()
    }

    /// Apply the frame at `start` to the state in memory.
    fn replay(&mut self, start: u64, sealed: Bytes) -> Result<(), DecodeError> {
        let (kind, mut content) = codec::content(sealed)?;
        if start == 0 {
            require(kind == Kind::LogStart as u8, "the log has no start")?;
            self.purged = codec::whole(content)?;
        } else if kind == Kind::LogTruncation as u8 {
            let from = codec::whole(content)?;
            self.slots.truncate(self.count_below(from));
        } else {
            require(kind == Kind::LogEntries as u8, "it has an unknown type")?;
            let mut position = start + (HEADER_LEN + codec::PREFIX_LEN) as u64;
            while !content.is_empty() {
                let rest = content.clone();
                let id = Entry::get(&mut content)?.log_id;
                require(self.is_next(&id), "the entries are out of order")?;
                let encoded = &rest[..rest.len() - content.len()];
                self.slots.push(Slot::new(id, position, encoded));
                position += encoded.len() as u64;
            }
        }
        Ok(())
    }

    /// Whether a frame starts anywhere in `range`.
    fn has_header_in(&self, range: Range<u64>) -> io::Result<bool> {
        let first = self.signature(0)[0];
        for start in range.clone().step_by(PIECE_LEN) {
            let len = (range.end - start).min((PIECE_LEN + SIGNATURE_LEN) as u64);
            let piece = self.read_exactly(start, len as usize)?;
            let mut windows = piece.windows(SIGNATURE_LEN).zip(start..);
            if windows.any(|(found, at)| found[0] == first && found == self.signature(at)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Cut off a frame that was not written to its end, and make sure that the rest is on disk.
    pub(super) fn repair(&mut self) -> io::Result<()> {
        let Range { start, end } = self.last_frame;
        let cut = self.file.len()? - end;
        if cut > 0 {
            let path = self.path.display();
            tracing::warn!(%path, bytes = cut, "removing an unfinished write from the Raft log");
            self.file.set_len(end)?;
        }
        // After a failed sync, pages can count as written although they are not. Only another write corrects that.
        let frame = self.read_exactly(start, (end - start) as usize)?;
        write_all_at(&*self.file, &[&frame], start)?;
        self.file.sync_data()
    }

    /// The last entry that was purged.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// The last entry, even if it was purged.
    pub(crate) fn last_id(&self) -> Option<LogId> {
        self.slots.last().map(|slot| slot.id).or(self.purged)
    }

    /// Whether this entry is in the log, or the last one that was purged.
    pub(super) fn contains(&self, id: &LogId) -> bool {
        let slot = self.slots.get(self.count_below(id.index));
        self.purged == Some(*id) || slot.is_some_and(|slot| slot.id == *id)
    }

    /// Those entries of `range` that the log has. After the first one, only as many as fit into `max_len` bytes.
    pub(crate) fn entries(&self, range: Range<u64>, max_len: usize) -> io::Result<Vec<Entry>> {
        let slots = self.slots[self.count_below(range.start)..].iter();
        let (mut entries, mut len) = (Vec::new(), 0);
        for slot in slots.take_while(|slot| slot.id.index < range.end) {
            len += slot.len;
            if len > max_len && !entries.is_empty() {
                break;
            }
            let encoded = self.read_exactly(slot.position, slot.len)?;
            let entry = match checksum(&encoded) == slot.checksum {
                true => codec::whole(encoded),
                false => Err(DecodeError::Checksum),
            };
            entries.push(entry.map_err(|error| {
                let text = format!("{} at byte {}: {error}", self.path.display(), slot.position);
                io::Error::new(io::ErrorKind::InvalidData, text)
            })?);
        }
        Ok(entries)
    }

    /// The last index to purge so that at most `kept_len` bytes of the entries up to `index` remain, if there is one.
    pub(crate) fn purge_point(&self, index: u64, kept_len: u64) -> Option<u64> {
        let mut len = 0;
        let mut slots = self.slots[..self.count_below(index + 1)].iter().rev();
        let last = slots.find(|slot| {
            len += slot.len as u64;
            len > kept_len
        });
        last.map(|slot| slot.id.index)
    }

    /// Append and sync entries.
    pub(crate) fn append(&mut self, mut entries: &[Entry]) -> io::Result<()> {
        while !entries.is_empty() {
            let (batch, rest) = entries.split_at(batch_count(entries));
            self.write_entries(batch)?;
            self.file.sync_data()?;
            entries = rest;
        }
        Ok(())
    }

    /// Remove the entries from the index `from` on.
    pub(crate) fn truncate(&mut self, from: u64) -> io::Result<()> {
        let kept = self.count_below(from);
        if kept < self.slots.len() {
            self.write_frame(&seal(Kind::LogTruncation, &from))?;
            self.file.sync_data()?;
            self.slots.truncate(kept);
        }
        Ok(())
    }

    /// Remove the entries up to and including `last`.
    pub(crate) fn purge(&mut self, last: LogId) -> io::Result<()> {
        match self.purged.is_some_and(|purged| purged.index >= last.index) {
            true => Ok(()),
            false => self.rewrite(last, u64::MAX),
        }
    }

    /// Remove all entries, and continue after `last`.
    pub(super) fn restart_after(&mut self, last: LogId) -> io::Result<()> {
        self.rewrite(last, 0)
    }

    /// Replace the file by one with the entries after `purged` and below the index `end`.
    fn rewrite(&mut self, purged: LogId, end: u64) -> io::Result<()> {
        let (fs, path) = (Arc::clone(&self.fs), self.path.clone());
        let mut new = Self::begin(fs, path, self.storage_id, Some(purged))?;
        let mut next = purged.index + 1;
        loop {
            let batch = self.entries(next..end, BATCH_LEN)?;
            let Some(last) = batch.last() else { break };
            next = last.log_id.index + 1;
            new.write_entries(&batch)?;
        }
        new.put_in_place()?;
        *self = new;
        Ok(())
    }

    fn write_entries(&mut self, entries: &[Entry]) -> io::Result<()> {
        let is_in_order = entries
            .first()
            .is_none_or(|first| self.is_next(&first.log_id))
            && entries.is_sorted_by(|a, b| follows(&a.log_id, &b.log_id));
        if !is_in_order {
            let text = format!("entries do not continue {}", self.path.display());
            return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
        }
        let sealed_at = self.last_frame.end + HEADER_LEN as u64;
        let mut slots = Vec::new();
        let sealed = seal_with(Kind::LogEntries, &mut |out| {
            for entry in entries {
                let start = out.len();
                entry.put(out);
                let position = sealed_at + start as u64;
                slots.push(Slot::new(entry.log_id, position, &out[start..]));
            }
        });
        self.write_frame(&sealed)?;
        self.slots.append(&mut slots);
        Ok(())
    }

    fn write_frame(&mut self, sealed: &[u8]) -> io::Result<()> {
        let start = self.last_frame.end;
        let end = start + (HEADER_LEN + sealed.len()) as u64;
        // If no space can be reserved, the write may still fit.
        if end + RESERVE_LEN / 2 > self.reserved && self.file.reserve(end, RESERVE_LEN).is_ok() {
            self.reserved = end + RESERVE_LEN;
        }
        let len = (sealed.len() as u32).to_be_bytes();
        write_all_at(&*self.file, &[&self.signature(start), &len, sealed], start)?;
        self.last_frame = start..end;
        Ok(())
    }

    /// How a frame at `position` starts. Nobody who writes into an entry knows the marker.
    fn signature(&self, position: u64) -> [u8; SIGNATURE_LEN] {
        let marker = self.storage_id.as_u64_pair().1;
        (u128::from(marker) << 64 | u128::from(position)).to_be_bytes()
    }

    fn is_next(&self, id: &LogId) -> bool {
        self.last_id().is_none_or(|last| follows(&last, id))
    }

    /// Number of entries below `index`.
    fn count_below(&self, index: u64) -> usize {
        self.slots.partition_point(|slot| slot.id.index < index)
    }

    fn read_exactly(&self, position: u64, len: usize) -> io::Result<Bytes> {
        let mut bytes = vec![0; len];
        if read_up_to(&*self.file, &mut bytes, position)? < len {
            let text = format!("{} has become shorter", self.path.display());
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, text));
        }
        Ok(bytes.into())
    }
}

impl Slot {
    fn new(id: LogId, position: u64, encoded: &[u8]) -> Self {
        Self {
            id,
            position,
            len: encoded.len(),
            checksum: checksum(encoded),
        }
    }
}

/// About the number of bytes that an entry takes.
pub(crate) fn weight(entry: &Entry) -> usize {
    const OVERHEAD: usize = 48;
    match &entry.payload {
        Payload::Blank => OVERHEAD,
        Payload::Normal(proposal) => OVERHEAD + proposal.0.len(),
        Payload::Membership(members) => {
            let contacts = members
                .nodes()
                .map(|(_, member_record)| &member_record.contact);
            let lens = contacts.map(|contact| contact.address.len() + contact.details.len());
            lens.map(|len| 2 * OVERHEAD + len).sum::<usize>() + OVERHEAD
        }
    }
}

/// How many of `entries` go into the next frame.
fn batch_count(entries: &[Entry]) -> usize {
    let mut len = 0;
    let fitting = entries.iter().take_while(|entry| {
        len += weight(entry);
        len <= BATCH_LEN
    });
    fitting.count().max(1)
}
