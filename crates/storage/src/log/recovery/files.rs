//! Lists the files in a log's directory, and completes or reverts an interrupted compaction, segment split or deletion.

use std::collections::{BTreeSet, HashSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_protocol::ids::Offset;

use crate::checkpoint::partition_metadata;
use crate::fs::{Entry, EntryKind, Fs, OpenMode, remove_if_exists, unreachable_link};
use crate::log::dir_name::DirName;
use crate::log::journal_mark::MARK_SUFFIX;
use crate::log::leader_epoch;
use crate::log::producer_state::snapshot;
use crate::segment::lazy_file::LogPath;
use crate::segment::{
    INDEX_SUFFIX, LOG_SUFFIX, SUFFIXES, Segment, TIME_INDEX_SUFFIX, TXN_INDEX_SUFFIX, file_name,
    parse_offset,
};

/// Suffix of a file renamed for deletion.
pub(crate) const DELETED_SUFFIX: &str = ".deleted";
/// Suffix of a segment that compaction is writing.
pub(crate) const CLEANED_SUFFIX: &str = ".cleaned";
/// Suffix of a complete compacted segment that is replacing others.
pub(crate) const SWAP_SUFFIX: &str = ".swap";
/// Suffix of removed files, and of files with removed batches.
pub(crate) const REMOVED_SUFFIX: &str = ".removed";
/// Suffix of a small file that is being written.
const TEMPORARY_SUFFIX: &str = ".tmp";
/// The election state, which is next to the segments of the metadata log.
pub(crate) const QUORUM_STATE: &str = "quorum-state";
/// Suffix of a snapshot of the metadata log renamed for deletion. The metadata log deletes it.
const CHECKPOINT_DELETED_SUFFIX: &str = ".checkpoint.deleted";

/// The files of a log after [`tidy`].
pub(crate) struct Files {
    /// All names.
    pub(crate) names: HashSet<String>,
    /// Base offsets of the `.log` files, ascending.
    pub(crate) logs: BTreeSet<Offset>,
    /// Offsets of the producer snapshots, ascending.
    pub(crate) snapshots: BTreeSet<Offset>,
    /// Some of the files are symbolic links, perhaps to another disk.
    pub(crate) linked: bool,
}

impl Files {
    /// Whether the segment had its offset index and its time index.
    pub(super) fn has_indexes(&self, base: Offset) -> bool {
        let has = |suffix| self.names.contains(&file_name(base, suffix));
        has(INDEX_SUFFIX) && has(TIME_INDEX_SUFFIX)
    }
}

/// Complete or revert interrupted operations as Kafka's `LogLoader` does, and list the remaining files.
pub(crate) fn tidy(fs: &Arc<dyn Fs>, dir: &Path) -> io::Result<Files> {
    let found = fs.list(dir)?;
    remove_deleted_dirs(&**fs, dir, &found)?;
    let mut entries = files_among(dir, found)?;
    let mut names = names_of(&entries);
    if reject_damaged_swap(&**fs, dir, &names)? {
        entries = files_among(dir, fs.list(dir)?)?;
        names = names_of(&entries);
    }
    if remove_temporary(&**fs, dir, &names)? | finish_swap(fs, dir, &names)? {
        fs.sync_dir(dir)?;
        entries = files_among(dir, fs.list(dir)?)?;
        names = names_of(&entries);
    }
    let logs = names
        .iter()
        .filter_map(|name| parse_offset(name.strip_suffix(LOG_SUFFIX)?))
        .collect::<BTreeSet<Offset>>();
    for name in &names {
        let base = segment_of(name);
        if base.is_some_and(|base| !logs.contains(&base)) {
            tracing::warn!(dir = %dir.display(), name, "deleting an index without a segment");
            remove_if_exists(&**fs, &dir.join(name))?;
        }
    }
    let snapshots = names
        .iter()
        .filter_map(|name| snapshot::parse_file_name(name))
        .collect();
    Ok(Files {
        names,
        logs,
        snapshots,
        linked: entries.iter().any(|entry| entry.is_link),
    })
}

fn names_of(entries: &[Entry]) -> HashSet<String> {
    entries.iter().map(|entry| entry.name.clone()).collect()
}

/// Whether recovery or a repair has kept something under this name. A repair may add a number to the suffix.
pub(crate) fn is_removed(name: &str) -> bool {
    let without_number = name.trim_end_matches(|it: char| it == '-' || it.is_ascii_digit());
    without_number.ends_with(REMOVED_SUFFIX)
}

/// Whether recovery or a repair has kept batches in this file.
pub fn has_removed_batches(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    name.contains(&format!("{LOG_SUFFIX}.")) && is_removed(&name)
}

/// A new name for removed batches of the segment `base` from `position` on.
pub(crate) fn unused_path(
    fs: &dyn Fs,
    dir: &Path,
    base: Offset,
    position: u64,
) -> io::Result<PathBuf> {
    let suffix = format!("{LOG_SUFFIX}{REMOVED_SUFFIX}");
    unused_path_with(fs, dir, (base, position), &suffix)
}

/// As [`unused_path`], for a name that ends with `suffix`.
pub(crate) fn unused_path_with(
    fs: &dyn Fs,
    dir: &Path,
    (base, position): (Offset, u64),
    suffix: &str,
) -> io::Result<PathBuf> {
    let stem = file_name(base, &format!("-at-{position}"));
    let mut path = dir.join(format!("{stem}{suffix}"));
    let mut number = 1;
    while fs.stat(&path)?.is_some() {
        number += 1;
        path = dir.join(format!("{stem}-{number}{suffix}"));
    }
    Ok(path)
}

/// Delete the files of a segment.
pub(crate) fn remove_segment(fs: &dyn Fs, dir: &Path, base: Offset) -> io::Result<()> {
    for suffix in SUFFIXES {
        let path = dir.join(file_name(base, suffix));
        if suffix == TXN_INDEX_SUFFIX && fs.stat(&path)?.is_some() {
            // If a power cut brought back only the batches, the aborted ones would count as committed.
            fs.sync_dir(dir)?;
        }
        remove_if_exists(fs, &path)?;
    }
    Ok(())
}

fn files_among(dir: &Path, mut entries: Vec<Entry>) -> io::Result<Vec<Entry>> {
    check_files(dir, &entries)?;
    entries.retain(|entry| entry.kind != EntryKind::Dir);
    Ok(entries)
}

/// Delete the remains of earlier logs in this directory. If a log's directory cannot be renamed, for example because it
/// is a mount point, the files of a deleted log are moved to a subdirectory.
pub(crate) fn remove_deleted_dirs(fs: &dyn Fs, dir: &Path, entries: &[Entry]) -> io::Result<()> {
    let deleted = |entry: &&Entry| {
        entry.kind == EntryKind::Dir && DirName::parse(&entry.name) == DirName::Deleted
    };
    (entries.iter().filter(deleted)).try_for_each(|entry| fs.remove_dir(&dir.join(&entry.name)))
}

/// Return an error if the log in `dir` is missing because its disk is not mounted. Otherwise an empty log would be
/// created in its place. `flushed` is the checkpointed recovery point.
pub(crate) fn check_present(fs: &dyn Fs, dir: &Path, flushed: Option<Offset>) -> io::Result<()> {
    if fs.stat(dir)?.is_none() {
        return Err(unreachable_link(dir));
    }
    let entries = fs.list(dir)?;
    check_files(dir, &entries)?;
    match flushed.filter(|offset| *offset > Offset(0)) {
        Some(offset) if entries.iter().all(|entry| entry.kind == EntryKind::Dir) => {
            let what = format!(
                "{} is empty, but its log had records up to offset {offset}: mount its disk, or remove the directory to begin an empty log",
                dir.display()
            );
            Err(io::Error::new(io::ErrorKind::NotFound, what))
        }
        _ => Ok(()),
    }
}

/// Return an error if a file of the log is not accessible. Otherwise the log would be opened without its records.
pub(crate) fn check_files(dir: &Path, entries: &[Entry]) -> io::Result<()> {
    let fault = entries.iter().find_map(|entry| fault_of(dir, entry));
    fault.map_or(Ok(()), Err)
}

/// The error if a file of the log in `dir` is not accessible.
pub(crate) fn fault_of(dir: &Path, entry: &Entry) -> Option<io::Error> {
    if !is_of_a_log(&entry.name) || is_temporary(&entry.name) {
        return None;
    }
    let path = dir.join(&entry.name);
    match entry.kind {
        EntryKind::File => None,
        EntryKind::BrokenLink => Some(unreachable_link(&path)),
        EntryKind::Dir => {
            let what = format!("{} is a directory instead of a file", path.display());
            Some(io::Error::new(io::ErrorKind::IsADirectory, what))
        }
    }
}

/// Whether this is the name of a log's file, including files that are being replaced or deleted.
pub(crate) fn is_of_a_log(name: &str) -> bool {
    let suffixes = [
        DELETED_SUFFIX,
        CLEANED_SUFFIX,
        SWAP_SUFFIX,
        TEMPORARY_SUFFIX,
    ];
    let stem = suffixes.iter().find_map(|suffix| name.strip_suffix(suffix));
    let name = stem.unwrap_or(name);
    segment_of(name).is_some()
        || snapshot::parse_file_name(name).is_some()
        || [leader_epoch::FILE_NAME, partition_metadata::FILE_NAME].contains(&name)
}

/// Whether the file is always deleted when the log is opened.
fn is_temporary(name: &str) -> bool {
    let deleted = name.ends_with(DELETED_SUFFIX) && !name.ends_with(CHECKPOINT_DELETED_SUFFIX);
    // Apache Kafka leaves other files with this suffix alone.
    let is_ours = |name| is_of_a_log(name) || is_removed(name) || name == QUORUM_STATE;
    let unfinished = name.strip_suffix(TEMPORARY_SUFFIX).is_some_and(is_ours);
    deleted || name.ends_with(CLEANED_SUFFIX) || unfinished
}

/// The base offset in the name of a segment file.
fn segment_of(name: &str) -> Option<Offset> {
    SUFFIXES
        .iter()
        .find_map(|suffix| parse_offset(name.strip_suffix(suffix)?))
}

/// Delete files renamed for deletion, segments that compaction had not finished, and `.swap` files that belong to them.
/// True if the directory has to be synced.
fn remove_temporary(fs: &dyn Fs, dir: &Path, names: &HashSet<String>) -> io::Result<bool> {
    let cleaned = |name: &str| segment_of(name.strip_suffix(CLEANED_SUFFIX)?);
    let first_cleaned = names.iter().filter_map(|name| cleaned(name)).min();
    let is_unfinished = |name: &&String| {
        first_cleaned
            .zip(name.strip_suffix(SWAP_SUFFIX).and_then(segment_of))
            .is_some_and(|(first, base)| base >= first)
    };
    let mut removed = false;
    for name in names.iter().filter(is_unfinished) {
        remove_if_exists(fs, &dir.join(name))?;
        removed = true;
    }
    if removed {
        // Only the `.cleaned` files show that these were unfinished.
        fs.sync_dir(dir)?;
    }
    for name in names.iter().filter(|name| is_temporary(name)) {
        remove_if_exists(fs, &dir.join(name))?;
        // After a crash each log has a mark. Whoever removes batches syncs the directory first.
        removed |= !name.ends_with(MARK_SUFFIX);
    }
    Ok(removed)
}

/// Keep a `.swap` segment that the disk has damaged from replacing the original ones. It is set aside if their renaming
/// has not begun; otherwise this fails and changes nothing. True if files were renamed or deleted.
fn reject_damaged_swap(fs: &dyn Fs, dir: &Path, names: &HashSet<String>) -> io::Result<bool> {
    let base_of = |name: &str, suffix: &str| {
        parse_offset(name.strip_suffix(suffix)?.strip_suffix(LOG_SUFFIX)?)
    };
    let mut has_rejected = false;
    for base in names.iter().filter_map(|name| base_of(name, SWAP_SUFFIX)) {
        let swap = |suffix| dir.join(file_name(base, suffix) + SWAP_SUFFIX);
        let path = swap(LOG_SUFFIX);
        if Segment::is_intact(&*fs.open(&path, OpenMode::Read)?, base)? {
            continue;
        }
        // The original with the same base offset is the first to be renamed.
        if !names.contains(&file_name(base, LOG_SUFFIX)) {
            let what = format!(
                "{} is damaged, and the segments that it replaces were renamed with the suffix .deleted: rename them back if they exist and delete the .swap files, or remove the suffix .swap and run `ottla log repair`",
                path.display()
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, what));
        }
        for suffix in SUFFIXES.into_iter().filter(|suffix| *suffix != LOG_SUFFIX) {
            remove_if_exists(fs, &swap(suffix))?;
        }
        // Without their segment, these indexes would replace those of the original one.
        fs.sync_dir(dir)?;
        let kept = unused_path(fs, dir, base, 0)?;
        fs.rename(&path, &kept)?;
        fs.sync_dir(dir)?;
        tracing::warn!(kept = %kept.display(), "the output of a compaction is damaged: the original segments stay");
        has_rejected = true;
    }
    Ok(has_rejected)
}

/// Replace the original segments with the completed `.swap` segments.
fn finish_swap(fs: &Arc<dyn Fs>, dir: &Path, names: &HashSet<String>) -> io::Result<bool> {
    // `remove_temporary` may have deleted some of them.
    let swapped: Vec<&str> = names
        .iter()
        .filter_map(|name| name.strip_suffix(SWAP_SUFFIX))
        .filter(|name| segment_of(name).is_some())
        .collect();
    let mut present = Vec::new();
    for name in swapped {
        if fs
            .stat(&dir.join(format!("{name}{SWAP_SUFFIX}")))?
            .is_some()
        {
            present.push(name);
        }
    }
    let Some((low, high)) = swapped_range(fs, dir, &present)? else {
        return Ok(false);
    };
    for name in names {
        if segment_of(name).is_some_and(|base| base >= low && base < high) {
            remove_if_exists(&**fs, &dir.join(name))?;
        }
    }
    // Otherwise a power failure could leave both the compacted segment and some of the original ones.
    fs.sync_dir(dir)?;
    for name in &present {
        fs.rename(&dir.join(format!("{name}{SWAP_SUFFIX}")), &dir.join(name))?;
    }
    Ok(true)
}

/// The range of offsets that the `.swap` segments cover; the end is exclusive.
fn swapped_range(
    fs: &Arc<dyn Fs>,
    dir: &Path,
    present: &[&str],
) -> io::Result<Option<(Offset, Offset)>> {
    if present.is_empty() {
        return Ok(None);
    }
    let mut low = Offset(i64::MAX);
    let mut high = Offset(0);
    for name in present.iter().filter(|name| name.ends_with(LOG_SUFFIX)) {
        let base = segment_of(name).unwrap_or(low);
        let path = LogPath::new(dir);
        let file = crate::segment::lazy_file::LazyFile::new(
            Arc::clone(fs),
            path,
            format!("{name}{SWAP_SUFFIX}"),
        );
        low = low.min(base);
        // An empty segment still replaces the one with the same base offset.
        let end = Segment::scan_end(&*file.get()?, base)?;
        high = high.max(end).max(base.plus(1));
    }
    Ok(Some((low, high)))
}
