//! Deletes the `*.removed` files in which recovery, a truncation or a repair has kept records, once these records would have
//! been deleted from their log.
//!
//! A file goes at once if the log start offset has passed all its batches. If a deletion may concern only some of them, the
//! others may be the only copy of committed records. The file then gets an empty marker, `NAME.expires`, and goes a week
//! later. So does a damaged journal, which may have records of any topic.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use ottla_protocol::ids::{Offset, Timestamp, TopicPartition};

use super::{LogManager, PartitionLog};
use crate::fs::{Fs, OpenMode, remove_if_exists};
use crate::journal::side_files;
use crate::log::recovery::files::has_removed_batches;
use crate::segment::batch_scan::BatchScan;
use crate::segment::parse_offset;

const MARKER_SUFFIX: &str = ".expires";
/// How long an operator has to rescue the records of a file with a marker.
const GRACE_MS: i64 = 7 * 24 * 3_600_000;

/// How many of the records in a file would have been deleted from its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deleted {
    None,
    Unknown,
    All,
}

/// The offsets of the batches in a file.
#[derive(Clone, Copy)]
struct Span {
    first: Offset,
    /// `None` if the file is damaged.
    end: Option<Offset>,
}

/// What a log has deleted.
#[derive(Clone, Copy)]
struct Deletions {
    start: Offset,
    end: Offset,
    is_compacted: bool,
}

impl Deletions {
    fn deleted_in(self, span: Span) -> Deleted {
        // A truncated tail may lie beyond the end of its log.
        let is_emptied = self.start > Offset(0) && self.start >= self.end;
        if span.end.is_some_and(|end| end <= self.start) {
            Deleted::All
        } else if self.is_compacted || is_emptied || span.first < self.start {
            Deleted::Unknown
        } else {
            Deleted::None
        }
    }
}

impl LogManager {
    /// Delete the copies of deleted records in `*.removed` files and in the side files of the journals. The first error is
    /// returned after all others were tried.
    pub fn erase_side_files(&self, now: Timestamp) -> io::Result<()> {
        let may_wait = |partition: &TopicPartition| {
            self.get(partition)
                .is_some_and(|log| log.failure().is_some())
                || self.unopened.get(partition).is_some()
        };
        let mut outcome = Ok(());
        for (dir, journal) in self.dirs.iter().zip(&*self.journals) {
            if dir.failure.error().is_none() {
                outcome = outcome
                    .and(journal.erase_pending(&may_wait))
                    .and(erase_damaged_journals(&*self.fs, dir.log_dir.path(), now));
            }
        }
        for log in self.list().iter().filter(|log| log.failure().is_none()) {
            outcome = outcome.and(log.erase_removed_files(now));
        }
        outcome
    }
}

impl PartitionLog {
    fn erase_removed_files(&self, now: Timestamp) -> io::Result<()> {
        if !self.may_have_removed_files.load(Ordering::Relaxed) || self.is_moving() {
            return Ok(());
        }
        // A truncation adds files under this lock.
        let names = self.hold_names();
        let (fs, dir) = self.files();
        let entries = fs.list(&dir)?.into_iter();
        let mut files: Vec<_> = entries.map(|entry| dir.join(entry.name)).collect();
        remove_orphaned_markers(&*fs, &files)?;
        files.retain(|path| has_removed_batches(path));
        (self.may_have_removed_files).store(!files.is_empty(), Ordering::Relaxed);
        drop(names);
        let deletions = Deletions {
            start: self.reader.log_start_offset(),
            end: self.reader.log_end_offset(),
            is_compacted: self.lock().config().compact,
        };
        for path in files {
            let deleted = deletions.deleted_in(span_of(&*fs, &path, deletions.start)?);
            erase(&*fs, &path, deleted, now)?;
        }
        Ok(())
    }
}

fn erase_damaged_journals(fs: &dyn Fs, dir: &Path, now: Timestamp) -> io::Result<()> {
    remove_orphaned_markers(fs, &side_files::with_suffix(fs, dir, MARKER_SUFFIX)?)?;
    let damaged = side_files::damaged(fs, dir)?;
    (damaged.iter()).try_for_each(|path| erase(fs, path, Deleted::Unknown, now))
}

/// The offsets in a file. Its end is only looked for if that can be at or below `start`.
fn span_of(fs: &dyn Fs, path: &Path, start: Offset) -> io::Result<Span> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let base = name.split(['-', '.']).next().and_then(parse_offset);
    let base = base.unwrap_or_default();
    let file = fs.open(path, OpenMode::Read)?;
    let len = file.len()?;
    let mut scan = BatchScan::headers(&*file, 0, len).not_below(base);
    let (mut first, mut end) = (None, None);
    while end.is_none_or(|end| end <= start)
        && let Some(batch) = scan.next()?
    {
        first.get_or_insert(batch.header.base_offset());
        end = Some(batch.header.next_offset());
    }
    Ok(Span {
        first: first.unwrap_or(base),
        end: end.filter(|_| scan.position() == len),
    })
}

fn erase(fs: &dyn Fs, path: &Path, deleted: Deleted, now: Timestamp) -> io::Result<()> {
    let marker = path.with_added_extension(&MARKER_SUFFIX[1..]);
    let is_due = match (deleted, fs.stat(&marker)?) {
        (Deleted::All, _) => true,
        (_, Some(marker)) => now.0.saturating_sub(marker.modified.0) >= GRACE_MS,
        (Deleted::None, None) => false,
        (Deleted::Unknown, None) => {
            fs.open(&marker, OpenMode::Create)?;
            tracing::warn!(path = %path.display(), "the file may have deleted records, so it is deleted in 7 days: copy it if you need it");
            false
        }
    };
    if is_due {
        // The marker first, or it could come to stand for a later file with this name.
        remove_if_exists(fs, &marker)?;
        remove_if_exists(fs, path)?;
        tracing::info!(path = %path.display(), "deleted a file of removed records");
    }
    Ok(())
}

/// Delete those of `paths` that are markers of files which an operator has deleted.
fn remove_orphaned_markers(fs: &dyn Fs, paths: &[PathBuf]) -> io::Result<()> {
    for path in paths {
        if let Some(file) = path.to_str().and_then(|it| it.strip_suffix(MARKER_SUFFIX))
            && fs.stat(Path::new(file))?.is_none()
        {
            remove_if_exists(fs, path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_below_the_log_start_is_known_to_be_deleted() {
        for (start, end, is_compacted, last, expected) in [
            (0, 0, false, Some(20), Deleted::None),
            (10, 30, false, Some(20), Deleted::None),
            (11, 30, false, Some(20), Deleted::Unknown),
            (20, 30, false, Some(20), Deleted::All),
            (20, 30, false, None, Deleted::Unknown),
            (5, 5, false, Some(20), Deleted::Unknown),
            (0, 30, true, Some(20), Deleted::Unknown),
        ] {
            let deletions = Deletions {
                start: Offset(start),
                end: Offset(end),
                is_compacted,
            };
            let span = Span {
                first: Offset(10),
                end: last.map(Offset),
            };
            assert_eq!(
                deletions.deleted_in(span),
                expected,
                "{start}..{end}, {last:?}"
            );
        }
    }
}
