//! Repairs damage found by [`super::verify`]. [`plan`] returns the steps, each with a description, and
//! [`Step::perform`] runs one. No step destroys data: removed files and batches are kept in the same directory, in
//! files with the suffix `.removed`.
//!
//! No other process may use the directory during a repair.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::ids::{Offset, Timestamp};

use super::verify::{Finding, Remedy};
use super::{BatchWalk, FileKind};
use crate::fs::{File, Fs, OpenMode};
use crate::log::leader_epoch::LeaderEpochs;
use crate::log::producer_state::{ProducerState, snapshot};
use crate::log::recovery::files::REMOVED_SUFFIX;
use crate::log::recovery::removed::copy;
use crate::log_dir::CLEAN_SHUTDOWN_FILE;
use crate::segment::{INDEX_SUFFIX, LOG_SUFFIX, TIME_INDEX_SUFFIX, file_name, parse_offset};

/// One step of a repair.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Rename the file with the suffix `.removed`.
    Rename(PathBuf),
    /// Truncate a segment, and save the removed data to another file.
    Truncate {
        /// The `.log` file.
        path: PathBuf,
        /// Position at which the segment is truncated.
        position: u64,
        /// Number of bytes removed.
        len: u64,
    },
    /// Rewrite a segment without some of its batches, and save those to other files.
    RemoveBatches {
        /// The `.log` file.
        path: PathBuf,
        /// Position and size of each batch, in ascending order.
        batches: Vec<(u64, u64)>,
    },
    /// Rebuild a transaction index from the batches.
    RebuildTransactionIndex(PathBuf),
    /// Rebuild the leader epoch checkpoint from the batches.
    RebuildLeaderEpochs(PathBuf),
    /// Write a small text file.
    Write {
        /// The file.
        path: PathBuf,
        /// The new content.
        text: String,
    },
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rename(path) => {
                write!(
                    f,
                    "{}: renamed to a .removed file{}",
                    path.display(),
                    consequence(path)
                )
            }
            Self::Truncate {
                path,
                position,
                len,
            } => write!(
                f,
                "{}: truncated at byte {position}; the {len} bytes after it are kept in a .removed file",
                path.display()
            ),
            Self::RemoveBatches { path, batches } => write!(
                f,
                "{}: rewritten without the corrupt batches at position {}; they are kept in .removed files",
                path.display(),
                batches
                    .iter()
                    .map(|(position, _)| position.to_string())
                    .collect::<Vec<_>>()
                    .join(", ")
            ),
            Self::RebuildTransactionIndex(path) | Self::RebuildLeaderEpochs(path) => write!(
                f,
                "{}: rebuilt from the batches; the old file is kept as a .removed file",
                path.display()
            ),
            Self::Write { path, text } => {
                let lines: Vec<&str> = text.lines().filter(|line| *line != "#").collect();
                write!(f, "{}: written with {}", path.display(), lines.join(", "))
            }
        }
    }
}

/// Effect of the missing file on the next start.
fn consequence(path: &Path) -> &'static str {
    match FileKind::from_path(path) {
        FileKind::OffsetIndex(_) | FileKind::TimeIndex(_) => {
            "; the next start rebuilds it from the batches"
        }
        FileKind::ProducerSnapshot(_) => {
            "; the next start rebuilds the producer state from an older snapshot and the batches after it"
        }
        FileKind::Offsets if path.ends_with(crate::checkpoint::LOG_START_FILE) => {
            "; deleted records reappear if their segments still exist"
        }
        FileKind::Offsets => "; the next start recovers every log",
        FileKind::PartitionMetadata => "; the next start takes the topic id from the metadata log",
        FileKind::CleanShutdown => "; the next start runs recovery",
        FileKind::MetadataSnapshot => "; the next start loads the metadata without it",
        _ => "",
    }
}

/// Plan the repair of all findings that have a remedy. `data_dir` is the data directory of the logs, if known. Its
/// clean shutdown marker is removed, so that the next start runs recovery.
pub fn plan<'a>(
    findings: impl Iterator<Item = &'a Finding>,
    fs: &dyn Fs,
    data_dir: Option<&Path>,
) -> io::Result<Vec<Step>> {
    let mut renamed = BTreeSet::new();
    let mut truncations = Vec::new();
    let mut removals: BTreeMap<PathBuf, Vec<(u64, u64)>> = BTreeMap::new();
    let mut rebuilt = BTreeSet::new();
    for finding in findings {
        let path = finding.path.clone();
        let position = finding.position.unwrap_or(0);
        match (finding.remedy, FileKind::from_path(&path)) {
            (None, _) => {}
            // A replay takes what is whole out of a damaged journal, and then renames it.
            _ if is_journal(&path) => {}
            (Some(Remedy::Truncate), _) => {
                let len = fs.stat(&path)?.map_or(0, |stat| stat.len);
                truncations.push(Step::Truncate {
                    len: len.saturating_sub(position),
                    path,
                    position,
                });
            }
            (Some(Remedy::RemoveBatch(size)), _) => {
                removals.entry(path).or_default().push((position, size));
            }
            (Some(Remedy::Rebuild), FileKind::TransactionIndex(_)) => {
                rebuilt.insert(Step::RebuildTransactionIndex(path));
            }
            (Some(Remedy::Rebuild), FileKind::LeaderEpochs) => {
                rebuilt.insert(Step::RebuildLeaderEpochs(path));
            }
            (Some(Remedy::Rebuild | Remedy::RemoveFile), _) => {
                renamed.insert(path);
            }
        }
    }
    // Positions in these segments change, so their indexes are removed first. After a crash no index then belongs to
    // another version of its segment.
    let removals: Vec<Step> = removals
        .into_iter()
        .map(|(path, batches)| Step::RemoveBatches { path, batches })
        .collect();
    for step in truncations.iter().chain(&removals) {
        if let Step::Truncate { path, .. } | Step::RemoveBatches { path, .. } = step {
            renamed
                .extend([INDEX_SUFFIX, TIME_INDEX_SUFFIX].map(|suffix| with_suffix(path, suffix)));
        }
    }
    let mut steps = Vec::new();
    for path in renamed {
        if fs.stat(&path)?.is_some() {
            steps.push(Step::Rename(path));
        }
    }
    let is_empty =
        steps.is_empty() && truncations.is_empty() && removals.is_empty() && rebuilt.is_empty();
    let marker = data_dir.map(|dir| dir.join(CLEAN_SHUTDOWN_FILE));
    if let Some(marker) = marker.filter(|_| !is_empty)
        && fs.stat(&marker)?.is_some()
    {
        steps.insert(0, Step::Rename(marker));
    }
    // Truncate segments before removing earlier batches, which changes the positions after them.
    steps.extend(truncations);
    steps.extend(removals);
    steps.extend(rebuilt);
    Ok(steps)
}

fn is_journal(path: &Path) -> bool {
    let name = path.file_name().and_then(|name| name.to_str());
    name.is_some_and(|name| name.starts_with(crate::journal::FILE_NAME))
}

impl Step {
    /// Run the step. Its changes are on disk when this returns.
    pub fn perform(&self, fs: &dyn Fs) -> io::Result<()> {
        match self {
            Self::Rename(path) => rename_as_removed(fs, path),
            Self::Truncate { path, position, .. } => truncate(fs, path, *position),
            Self::RemoveBatches { path, batches } => remove_batches(fs, path, batches),
            Self::RebuildTransactionIndex(path) => rebuild_transaction_index(fs, path),
            Self::RebuildLeaderEpochs(path) => rebuild_leader_epochs(fs, path),
            Self::Write { path, text } => crate::fs::write_atomically(fs, path, text.as_bytes()),
        }
    }
}

fn rename_as_removed(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    fs.rename(path, &removed_path(fs, path, "")?)?;
    fs.sync_dir(parent(path))
}

fn truncate(fs: &dyn Fs, path: &Path, position: u64) -> io::Result<()> {
    let file = fs.open(path, OpenMode::Write)?;
    let len = file.len()?;
    save_removed(fs, &*file, path, position, len.saturating_sub(position))?;
    file.set_len(position)?;
    file.sync_data()
}

fn remove_batches(fs: &dyn Fs, path: &Path, batches: &[(u64, u64)]) -> io::Result<()> {
    let file = fs.open(path, OpenMode::Read)?;
    for (position, size) in batches {
        save_removed(fs, &*file, path, *position, *size)?;
    }
    // The next start deletes a file with this suffix if the repair is interrupted.
    let new = with_suffix(path, ".log.tmp");
    let out = fs.open(&new, OpenMode::Truncate)?;
    let (mut from, mut to) = (0, 0);
    for (position, size) in batches.iter().copied().chain([(file.len()?, 0)]) {
        to += copy(&*file, from, position.saturating_sub(from), &*out, to)?;
        from = position + size;
    }
    out.sync_data()?;
    fs.rename(&new, path)?;
    fs.sync_dir(parent(path))
}

/// Save data that is about to be removed from a file.
fn save_removed(
    fs: &dyn Fs,
    file: &dyn File,
    path: &Path,
    position: u64,
    len: u64,
) -> io::Result<()> {
    let saved = removed_path(fs, path, &format!(".at-{position}"))?;
    let out = fs.open(&saved, OpenMode::Truncate)?;
    copy(file, position, len, &*out, 0)?;
    out.sync_data()?;
    fs.sync_dir(parent(path))
}

/// Rebuild the transaction index of one segment from all batches up to the end of that segment.
fn rebuild_transaction_index(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    let FileKind::TransactionIndex(wanted) = FileKind::from_path(path) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let mut bytes = Vec::new();
    let mut state: Option<ProducerState> = None;
    for_each_batch(fs, parent(path), |base, walk, batch| {
        let state = state.get_or_insert_with(|| {
            // Transactions may have begun in segments that were deleted, or are in the remote tier.
            let entries = snapshot::load(fs, parent(path), base).unwrap_or_default();
            ProducerState::restore(base, entries, i64::MAX, Timestamp(0))
        });
        let marker = walk.marker(batch)?;
        let completed = state.apply(&batch.header, marker);
        if let Some(txn) = completed.and_then(|txn| txn.index_entry())
            && base == wanted
        {
            bytes.extend_from_slice(&txn.encode());
        }
        Ok(base <= wanted)
    })?;
    // The old file is copied: a crash after a rename would leave the segment without aborted transactions.
    if let Some(old) = crate::fs::read_small(fs, path, usize::MAX)? {
        crate::fs::write_atomically(fs, &removed_path(fs, path, "")?, &old)?;
    }
    if bytes.is_empty() {
        crate::fs::remove_if_exists(fs, path)?;
        return fs.sync_dir(parent(path));
    }
    crate::fs::write_atomically(fs, path, &bytes)
}

fn rebuild_leader_epochs(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    let mut epochs = LeaderEpochs::default();
    for_each_batch(fs, parent(path), |_, _, batch| {
        let (epoch, start) = (batch.header.leader_epoch(), batch.header.base_offset());
        if epochs.latest().is_none_or(|latest| epoch > latest.epoch) {
            epochs.assign(epoch, start);
        }
        Ok(true)
    })?;
    if fs.stat(path)?.is_some() {
        rename_as_removed(fs, path)?;
    }
    epochs.save(fs, parent(path))
}

/// Call `visit` for the batches of all segments in `dir`, with the base offset of the segment, until it returns false.
fn for_each_batch(
    fs: &dyn Fs,
    dir: &Path,
    mut visit: impl FnMut(Offset, &mut BatchWalk<'_>, &super::Batch) -> io::Result<bool>,
) -> io::Result<()> {
    let names = fs.list(dir)?.into_iter().map(|entry| entry.name);
    let mut bases: Vec<Offset> = names
        .filter_map(|name| parse_offset(name.strip_suffix(LOG_SUFFIX)?))
        .collect();
    bases.sort();
    for base in bases {
        let file = fs.open(&dir.join(file_name(base, LOG_SUFFIX)), OpenMode::Read)?;
        let mut walk = BatchWalk::new(&*file, base)?;
        while let Some(batch) = walk.next_batch()? {
            if !visit(base, &mut walk, &batch)? {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// An unused path next to `path` that neither Kafka nor this broker interprets.
fn removed_path(fs: &dyn Fs, path: &Path, what: &str) -> io::Result<PathBuf> {
    for number in 1.. {
        let number = if number == 1 {
            String::new()
        } else {
            format!("-{number}")
        };
        let mut name = path.as_os_str().to_owned();
        name.push(format!("{what}{REMOVED_SUFFIX}{number}"));
        let name = PathBuf::from(name);
        if fs.stat(&name)?.is_none() {
            return Ok(name);
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}

/// The file with another suffix of the same segment.
fn with_suffix(path: &Path, suffix: &str) -> PathBuf {
    let name = path.file_name().map(|name| name.to_string_lossy());
    let stem = name.as_deref().and_then(|name| name.split('.').next());
    path.with_file_name(format!("{}{suffix}", stem.unwrap_or_default()))
}

fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or(Path::new(""))
}
