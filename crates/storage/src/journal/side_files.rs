//! The files beside the journal of a data directory.
//!
//! | Name | Content | Deleted |
//! |---|---|---|
//! | `ottla.journal.NUMBER.pending` | entries of logs that cannot be written, so that the ring can go on without them | by the start that has replayed them, or with their logs |
//! | `ottla.journal.NUMBER.removed` | a damaged journal, as it was found | by `log_manager/removed_files.rs` |

use std::io;
use std::path::{Path, PathBuf};

use super::FILE_NAME;
use super::format::{
    BLOCKS, Entry, FRAME_HEADER_LEN, HEADER_LEN, Header, Version, encode_size, seal_frame,
};
use super::ring::MIN_SIZE;
use crate::fs::{EntryKind, File, Fs, OpenMode, remove_if_exists, write_all_at};
use crate::log::journal_mark::random_bits;
use crate::log::recovery::files::REMOVED_SUFFIX;

const PENDING_SUFFIX: &str = ".pending";
/// Name of a file with pending entries while it is written.
const UNFINISHED: &str = "ottla.journal.pending.tmp";

/// The files with pending entries in the data directory `dir`.
pub(crate) fn pending(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<PathBuf>> {
    with_suffix(fs, dir, PENDING_SUFFIX)
}

/// The damaged journals that were kept in the data directory `dir`.
pub(crate) fn damaged(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<PathBuf>> {
    with_suffix(fs, dir, REMOVED_SUFFIX)
}

/// Keep the damaged file at `path` under a new name, which is returned. The caller syncs the directory.
pub(super) fn keep_damaged(fs: &dyn Fs, dir: &Path, path: &Path) -> io::Result<PathBuf> {
    let kept = unused_path(fs, dir, REMOVED_SUFFIX)?;
    fs.rename(path, &kept)?;
    Ok(kept)
}

/// The files of the journal in the data directory `dir` whose names have this end.
pub(crate) fn with_suffix(fs: &dyn Fs, dir: &Path, suffix: &str) -> io::Result<Vec<PathBuf>> {
    let mut entries = fs.list(dir)?;
    entries.retain(|it| {
        it.kind == EntryKind::File && it.name.starts_with(FILE_NAME) && it.name.ends_with(suffix)
    });
    Ok(entries.iter().map(|it| dir.join(&it.name)).collect())
}

fn unused_path(fs: &dyn Fs, dir: &Path, suffix: &str) -> io::Result<PathBuf> {
    let mut number = 1;
    loop {
        let path = dir.join(format!("{FILE_NAME}.{number}{suffix}"));
        if fs.stat(&path)?.is_none() {
            return Ok(path);
        }
        number += 1;
    }
}

/// A file with pending entries that is being written. It has the format of the journal, with one frame for each entry.
pub(super) struct PendingWriter<'a> {
    file: &'a dyn File,
    next: Header,
}

impl PendingWriter<'_> {
    /// Create a file in `dir` with the entries that `fill` adds, and return its path. It is on disk when this returns.
    pub(super) fn write(
        fs: &dyn Fs,
        dir: &Path,
        fill: &dyn Fn(&mut PendingWriter<'_>) -> io::Result<()>,
    ) -> io::Result<PathBuf> {
        let unfinished = dir.join(UNFINISHED);
        let write = || {
            let file = fs.open(&unfinished, OpenMode::Truncate)?;
            let next = Header {
                version: Version::WithRolls,
                block: BLOCKS[0],
                position: BLOCKS[0] as u64,
                sequence: random_bits(),
            };
            write_all_at(&*file, &[&next.encode()], 0)?;
            let mut writer = PendingWriter { file: &*file, next };
            fill(&mut writer)?;
            let size = writer.next.position.next_multiple_of(MIN_SIZE);
            file.set_len(size)?;
            write_all_at(&*file, &[&encode_size(size)], HEADER_LEN as u64)?;
            file.sync_data()?;
            let path = unused_path(fs, dir, PENDING_SUFFIX)?;
            fs.rename(&unfinished, &path)?;
            fs.sync_dir(dir)?;
            Ok(path)
        };
        write().inspect_err(|_| drop(remove_if_exists(fs, &unfinished)))
    }

    /// Add an entry with its batches.
    pub(super) fn add(&mut self, entry: &Entry<'_>, batches: &[u8]) -> io::Result<()> {
        let mut frame = vec![0; FRAME_HEADER_LEN + entry.size()];
        (entry.encode(&mut frame[FRAME_HEADER_LEN..])).copy_from_slice(batches);
        seal_frame(&mut frame, self.next.sequence);
        write_all_at(self.file, &[&frame], self.next.position)?;
        self.next.position += frame.len().next_multiple_of(self.next.block) as u64;
        self.next.sequence = self.next.sequence.wrapping_add(1);
        Ok(())
    }
}
