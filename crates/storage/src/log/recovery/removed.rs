//! Keeps what recovery removes from a log, unless it is a torn tail: a single batch that was not written to its end.
//!
//! Anything else may contain acknowledged records, for example the batches after one that the disk has damaged. It is
//! kept in the log's directory as `<base offset>-at-<position>.log.removed`, until `log_manager/removed_files.rs` deletes it.
//! The name has no offset before its first dot, because Apache Kafka deletes such files when it completes a compaction.

use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::Offset;
use ottla_protocol::record::BatchHeader;
use ottla_protocol::record::batch::CRC_START;
use ottla_protocol::record::legacy_record::lengths_agree;
use ottla_protocol::record::stored::{Prefix, split_stored};

use super::files::{remove_segment, unused_path};
use crate::fs::{
    File, Fs, OpenMode, is_unreadable, read_up_to, remove_if_exists, temporary, write_all_at,
};
use crate::segment::{LOG_SUFFIX, file_name};

/// Number of bytes read at once.
const CHUNK: usize = 1 << 20;
/// A longer tail is kept without a closer look.
const MAX_TORN: u64 = 16 << 20;
/// Zeros at the end of a file are space that was never written, but the last record may end with some, too. This many
/// are kept.
const KEPT_ZEROS: u64 = 64 << 10;
/// A batch that ends with more zeros than this was not written to its end.
const MAX_OWN_ZEROS: usize = 16;

/// The bytes of a segment after its last valid batch.
pub(crate) struct Tail<'a> {
    file: &'a dyn File,
    position: u64,
    /// Size in bytes.
    len: u64,
    /// Size without the zeros at the end.
    written: u64,
}

impl<'a> Tail<'a> {
    /// The bytes from `position` to `end`.
    pub(super) fn read(file: &'a dyn File, position: u64, end: u64) -> io::Result<Self> {
        let mut buffer = vec![0; CHUNK.min((end - position) as usize)];
        let mut last = end;
        while last > position {
            let from = last.saturating_sub(CHUNK as u64).max(position);
            let read = read_up_to(file, &mut buffer[..(last - from) as usize], from)?;
            let found = buffer[..read].iter().rposition(|byte| *byte != 0);
            last = from + found.map_or(0, |at| at as u64 + 1);
            if found.is_some() {
                break;
            }
        }
        Ok(Self {
            file,
            position,
            len: end - position,
            written: last - position,
        })
    }

    /// The batches from `position` to `end`, of which no byte is left out.
    pub(crate) fn whole(file: &'a dyn File, position: u64, end: u64) -> Self {
        let len = end - position;
        Self {
            file,
            position,
            len,
            written: len,
        }
    }

    /// Whether there is nothing but zeros.
    pub(super) fn is_blank(&self) -> bool {
        self.written == 0
    }

    /// Whether this is the beginning of one batch at offset `next` or later, and nothing else.
    pub(super) fn is_torn(&self, next: Offset) -> io::Result<bool> {
        if self.written > MAX_TORN {
            return Ok(false);
        }
        let mut bytes = vec![0; self.kept_len() as usize];
        let read = read_up_to(self.file, &mut bytes, self.position)?;
        bytes.truncate(read);
        Ok(is_torn(&bytes, self.written as usize, next))
    }

    /// Copy the bytes to a new file next to the segment with base offset `base`, and return its path. It is on disk
    /// when this returns.
    pub(super) fn keep(&self, fs: &dyn Fs, dir: &Path, base: Offset) -> io::Result<PathBuf> {
        let path = unused_path(fs, dir, base, self.position)?;
        if let Err(error) = self.copy_to(fs, &path).and_then(|()| fs.sync_dir(dir)) {
            if is_unreadable(&error) {
                return Err(error);
            }
            let what = format!(
                "{} has no valid batch at byte {}, and is left unchanged because the {} bytes from there on cannot be kept in another file: {error}",
                file_name(base, LOG_SUFFIX),
                self.position,
                self.kept_len()
            );
            return Err(io::Error::new(error.kind(), what));
        }
        Ok(path)
    }

    /// Copy the bytes to a new file, which gets its name when they are on disk. The caller syncs the directory.
    pub(crate) fn copy_to(&self, fs: &dyn Fs, path: &Path) -> io::Result<()> {
        let unfinished = temporary(path);
        let written = fs.open(&unfinished, OpenMode::Truncate).and_then(|out| {
            copy(self.file, self.position, self.kept_len(), &*out, 0)?;
            out.sync_data()?;
            fs.rename(&unfinished, path)
        });
        if written.is_err() {
            // Otherwise the next start deletes it.
            let _ = remove_if_exists(fs, &unfinished);
        }
        written
    }

    fn kept_len(&self) -> u64 {
        self.len.min(self.written + KEPT_ZEROS)
    }
}

/// See [`Tail::is_torn`]. After the first `written` bytes there are only zeros.
fn is_torn(bytes: &[u8], written: usize, next: Offset) -> bool {
    let Some(prefix) = Prefix::read(&bytes[..written.min(bytes.len())]) else {
        return true;
    };
    let is_incomplete = |size| size > bytes.len() || size > written + MAX_OWN_ZEROS;
    if !(prefix.is_known() && prefix.offset >= next && prefix.size().is_some_and(is_incomplete)) {
        return false;
    }
    // It looks the same if only the length is damaged. Then the batch is whole, and others may follow.
    let is_whole = BatchHeader::read_stored(bytes).is_some_and(|header| {
        let last = bytes.len().min(written + MAX_OWN_ZEROS);
        // The CRC of no bytes is 0, like one that was not written.
        (written.max(CRC_START + 1)..=last).any(|end| header.matches_crc(&bytes[..end]))
    });
    let later = prefix.offset.plus(1)..=prefix.offset.plus(i32::MAX.into());
    let is_batch = |at: usize| {
        split_stored(&bytes[at..]).is_some_and(|(header, batch, _)| {
            later.contains(&header.base_offset()) && (!header.is_legacy() || lengths_agree(batch))
        })
    };
    !is_whole && !(Prefix::LEN..written).any(is_batch)
}

/// Remove a whole segment from the log. Returns the new path of its batches, or `None` if it has none. The caller syncs
/// the directory.
pub(super) fn set_aside(fs: &dyn Fs, dir: &Path, base: Offset) -> io::Result<Option<PathBuf>> {
    let path = dir.join(file_name(base, LOG_SUFFIX));
    let file = fs.open(&path, OpenMode::Read)?;
    let kept = match Tail::read(&*file, 0, file.len()?)?.is_blank() {
        true => None,
        false => Some(unused_path(fs, dir, base, 0)?),
    };
    if let Some(kept) = &kept {
        fs.rename(&path, kept)?;
    }
    remove_segment(fs, dir, base)?;
    Ok(kept)
}

/// Copy up to `len` bytes from position `from` of `file` to position `to` of `out`. Returns their number.
pub(crate) fn copy(
    file: &dyn File,
    from: u64,
    len: u64,
    out: &dyn File,
    to: u64,
) -> io::Result<u64> {
    let mut buffer = vec![0; CHUNK.min(len as usize)];
    let mut done = 0;
    while done < len {
        let chunk = buffer.len().min((len - done) as usize);
        let read = read_up_to(file, &mut buffer[..chunk], from + done)?;
        if read == 0 {
            break;
        }
        write_all_at(out, &[&buffer[..read]], to + done)?;
        done += read as u64;
    }
    Ok(done)
}
