//! The file `backup-segments` in each data directory of a backup, by which a missing or shortened segment is noticed: in
//! the log itself it would look like the work of retention or compaction.
//!
//! Each line has the size of a file in bytes and its path in the data directory. It only holds until a broker has
//! started on the directory, as the segments change from then on. Backups of the first release have none.

use std::fmt::Write;
use std::io;
use std::path::Path;

use super::{invalid, restored};
use crate::fs::{EntryKind, Fs, OpenMode, read_small, write_all_at};
use crate::inspect::FileKind;

pub(super) const FILE_NAME: &str = crate::own_files::BACKUP_SEGMENTS;
/// Enough for several million segments.
const MAX_FILE: usize = 1 << 30;

/// List the files with records in the data directory `dir`. Nothing is synced.
pub(super) fn write(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    let mut text = String::new();
    for log in fs.list(dir)? {
        if log.kind != EntryKind::Dir {
            continue;
        }
        for file in fs.list(&dir.join(&log.name))? {
            let name = format!("{}/{}", log.name, file.name);
            let is_listed = matches!(
                FileKind::from_path(Path::new(&name)),
                FileKind::Log(_) | FileKind::TransactionIndex(_) | FileKind::MetadataSnapshot
            );
            if is_listed && let Some(stat) = fs.stat(&dir.join(&name))? {
                let _ = writeln!(text, "{} {name}", stat.len);
            }
        }
    }
    let file = fs.open(&dir.join(FILE_NAME), OpenMode::Truncate)?;
    write_all_at(&*file, &[text.as_bytes()], 0)
}

/// Whether `dir` is marked as a backup on which no broker has started.
pub(super) fn is_untouched(fs: &dyn Fs, dir: &Path) -> io::Result<bool> {
    let mark = fs.stat(&dir.join(restored::FILE_NAME))?;
    Ok(mark.is_some_and(|mark| mark.len == 0))
}

/// Check that the listed files are there, in the logs for whose names `wanted` holds.
pub(super) fn check(fs: &dyn Fs, dir: &Path, wanted: &dyn Fn(&str) -> bool) -> io::Result<()> {
    if !is_untouched(fs, dir)? {
        return Ok(());
    }
    let own = dir.join(FILE_NAME);
    let bytes = read_small(fs, &own, MAX_FILE)?.unwrap_or_default();
    for line in String::from_utf8_lossy(&bytes).lines() {
        let (size, name) = line.split_once(' ').unwrap_or_default();
        let (Ok(size), Some((log, _))) = (size.parse::<u64>(), name.split_once('/')) else {
            return Err(invalid(format!("{} is damaged", own.display())));
        };
        if !wanted(log) {
            continue;
        }
        let path = dir.join(name);
        let what = match fs.stat(&path)? {
            None => "is missing".to_owned(),
            Some(stat) if stat.len < size => format!("has {} of {size} bytes", stat.len),
            Some(_) => continue,
        };
        return Err(invalid(format!("{} {what}", path.display())));
    }
    Ok(())
}
