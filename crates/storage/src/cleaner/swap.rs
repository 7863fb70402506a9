//! Replaces segments with the new one that compaction has written (`LocalLog.replaceSegments`).
//!
//! | step | log is locked | after a crash |
//! |---|---|---|
//! | pin the old files, so that they stay open | yes | the old segments are used |
//! | rename `.cleaned` to `.swap` and sync | no | from here on, the next start completes the replacement |
//! | make the new segment visible to readers | yes | |
//! | rename the old files to `.deleted` and sync | no | |
//! | remove the suffix `.swap` and sync | no | the new segment is used |
//! | unpin the new files, and hand over the old ones for deletion | yes | |
//!
//! Readers can continue to use the old segments, because their files are open. No other files are renamed in the
//! meantime: truncation waits, and retention skips segments whose files are pinned.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::Offset;

use super::error::CleanError;
use super::output::{cleaned_path, remove_leftovers};
use crate::fs::Fs;
use crate::log::Log;
use crate::log::recovery::files::{DELETED_SUFFIX, SWAP_SUFFIX};
use crate::log_dir::log_manager::PartitionLog;
use crate::segment::lazy_file::LogPath;
use crate::segment::{SUFFIXES, Segment, file_name};

/// The segments to replace.
pub(crate) struct ReplacedSegments {
    pub(crate) segments: Vec<Arc<Segment>>,
    /// Generation of the reader's position cache, which changes when the log is truncated.
    pub(crate) generation: u64,
    /// Their files may be missing or unreadable.
    pub(crate) are_damaged: bool,
}

/// Replace `old` with `new`, whose files are synced. If the log was truncated in the meantime or is offline, nothing is
/// changed. If the `.swap` files cannot be synced or renamed later, the log is taken offline.
pub(crate) fn replace_segments(
    log: &PartitionLog,
    fs: &Arc<dyn Fs>,
    dir: &LogPath,
    new: Segment,
    old: &ReplacedSegments,
) -> Result<(), CleanError> {
    let _names = log.hold_names();
    let base = new.base();
    let pinned = pin(&log.lock(), old);
    let new = Arc::new(new);
    let prepared = pinned.and_then(|()| {
        if !old.are_damaged {
            log.unlist_segments(&old.segments)?;
        }
        Ok(to_swap(&**fs, &dir.get(), &new)?)
    });
    if let Err(error) = prepared {
        undo(&**fs, &dir.get(), base, old);
        return Err(error);
    }
    // If this fails, it is unknown whether the renames are on disk, so the log must not accept any more appends.
    fs.sync_dir(&dir.get()).map_err(|e| fail(log, e))?;
    log.lock().replace(&new, &old.segments);
    let garbage = to_final(&**fs, &dir.get(), &new, old).map_err(|e| fail(log, e))?;
    log.lock()
        .finish_replace(&new, &old.segments, garbage)
        .map_err(|e| fail(log, e))?;
    Ok(())
}

/// Keep the files of the old segments open, unless the log was truncated since they were read.
fn pin(log: &Log, old: &ReplacedSegments) -> Result<(), CleanError> {
    log.check_online()?;
    if !log.can_replace(&old.segments, old.generation) {
        return Err(CleanError::GivenUp);
    }
    let pinned = old.segments.iter().try_for_each(|segment| segment.pin());
    if old.are_damaged {
        // What cannot be opened has no readers.
        old.segments
            .iter()
            .for_each(|segment| drop(segment.log.pin()));
        return Ok(());
    }
    Ok(pinned?)
}

/// Unpin the old segments and delete the new files. A single `.cleaned` file makes the next start discard the whole
/// segment, so these are deleted last.
fn undo(fs: &dyn Fs, dir: &Path, base: Offset, old: &ReplacedSegments) {
    let removed = SUFFIXES
        .iter()
        .try_for_each(|suffix| crate::fs::remove_if_exists(fs, &swap_path(dir, base, suffix)))
        .and_then(|()| fs.sync_dir(dir))
        .and_then(|()| remove_leftovers(fs, dir, base));
    if let Err(error) = removed {
        tracing::warn!(dir = %dir.display(), %base, %error, "cannot delete the output of a failed compaction before the next start");
    }
    old.segments.iter().for_each(|segment| segment.unpin());
}

fn to_swap(fs: &dyn Fs, dir: &Path, new: &Segment) -> io::Result<()> {
    // After a power cut each file must have one of its two names. Otherwise the others would pass for the whole segment.
    fs.sync_dir(dir)?;
    for suffix in SUFFIXES {
        let from = cleaned_path(dir, new.base(), suffix);
        rename_if_exists(fs, &from, &swap_path(dir, new.base(), suffix))?;
    }
    Ok(())
}

/// Rename the old files for deletion, and the new ones to their final names. Returns the renamed old files.
fn to_final(
    fs: &dyn Fs,
    dir: &Path,
    new: &Segment,
    old: &ReplacedSegments,
) -> io::Result<Vec<PathBuf>> {
    let mut garbage = Vec::new();
    for segment in &old.segments {
        for suffix in SUFFIXES {
            let from = dir.join(file_name(segment.base(), suffix));
            let to = dir.join(format!(
                "{}{DELETED_SUFFIX}",
                file_name(segment.base(), suffix)
            ));
            if rename_if_exists(fs, &from, &to)? {
                garbage.push(to);
            }
        }
    }
    fs.sync_dir(dir)?;
    for suffix in SUFFIXES {
        let to = dir.join(file_name(new.base(), suffix));
        rename_if_exists(fs, &swap_path(dir, new.base(), suffix), &to)?;
    }
    fs.sync_dir(dir)?;
    Ok(garbage)
}

fn swap_path(dir: &Path, base: Offset, suffix: &str) -> PathBuf {
    dir.join(format!("{}{SWAP_SUFFIX}", file_name(base, suffix)))
}

/// False if the file does not exist.
fn rename_if_exists(fs: &dyn Fs, from: &Path, to: &Path) -> io::Result<bool> {
    match fs.rename(from, to) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Take the log offline, because the files on disk do not match the state in memory. The next start resolves this.
fn fail(log: &PartitionLog, error: io::Error) -> CleanError {
    log.lock().fail(error).into()
}
