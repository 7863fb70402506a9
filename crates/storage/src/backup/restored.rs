//! Recognizes a data directory that was restored from a backup.
//!
//! Each data directory of a backup contains the file `from-backup`, which Apache Kafka ignores. The first start removes it
//! once clients can no longer rely on anything from after the backup. The file is empty, so `touch` marks other copies.
//!
//! A broker that runs on a backup in its place leaves the file there, with the path of the directory as its content: a
//! later copy of that backup is then still recognized.
//!
//! Backups of the first release have no such file. They are recognized by their layout: there is no clean shutdown
//! marker, and every log ends with an empty segment, also the metadata log, to which each start appends.

use std::io;
use std::path::Path;

use super::files::{is_backup, is_metadata};
use super::incarnation;
use crate::fs::{Fs, read_small, remove_if_exists, write_atomically};
use crate::log_dir::{DirName, LogDir};
use crate::segment::{LOG_SUFFIX, parse_offset};

/// Name of the file that marks a backup.
pub const FILE_NAME: &str = crate::own_files::FROM_BACKUP;

/// More than the length of any path.
const MAX_FILE: usize = 64 << 10;

/// Whether `dirs` are a backup on which no start has been completed yet. If so they are marked, so that the answer stays
/// the same until [`complete`], also after a crash.
///
/// # Errors
/// A directory cannot be read, or the mark cannot be written.
pub fn recognize(fs: &dyn Fs, dirs: &[LogDir]) -> io::Result<bool> {
    for dir in dirs {
        if let Some(content) = read_small(fs, &dir.path().join(FILE_NAME), MAX_FILE)?
            && content != fs.canonicalize(dir.path())?.as_os_str().as_encoded_bytes()
        {
            return Ok(true);
        }
    }
    match dirs.first() {
        Some(first) if has_layout_of_backup(fs, dirs)? => {
            write_atomically(fs, &first.path().join(FILE_NAME), &[]).map(|()| true)
        }
        _ => Ok(false),
    }
}

/// Note that the restore of the data directory `dir` is complete.
///
/// # Errors
/// The directory cannot be written.
pub fn complete(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    incarnation::begin(fs, dir)?;
    let (real, file) = (fs.canonicalize(dir)?, dir.join(FILE_NAME));
    // With several data directories, these are one level below the backup.
    let mut names = real.iter().rev().take(2);
    if names.any(|name| name.to_str().is_some_and(is_backup)) {
        return write_atomically(fs, &file, real.as_os_str().as_encoded_bytes());
    }
    remove_if_exists(fs, &file)?;
    fs.sync_dir(dir)
}

fn has_layout_of_backup(fs: &dyn Fs, dirs: &[LogDir]) -> io::Result<bool> {
    if dirs.iter().any(|dir| dir.clean_shutdown().is_some()) {
        return Ok(false);
    }
    let (mut metadata, mut others) = (None, Vec::new());
    for dir in dirs {
        for entry in dir.subdirs()? {
            let path = dir.path().join(&entry.name);
            match DirName::parse(&entry.name) {
                DirName::Log(_) if is_metadata(&entry.name) => metadata = Some(path),
                DirName::Log(_) => others.push(path),
                _ => {}
            }
        }
    }
    // A log that cannot be read is reported when it is opened.
    let segments = |log: &Path| segments_before_empty_one(fs, log).ok().flatten();
    let has_records = |log: &Path| segments(log).is_some_and(|count| count > 0);
    Ok(metadata.as_deref().is_some_and(has_records)
        && others.iter().all(|log| segments(log).is_some()))
}

/// If the last segment of a log is empty, the number of the others.
fn segments_before_empty_one(fs: &dyn Fs, log: &Path) -> io::Result<Option<usize>> {
    let entries = fs.list(log)?;
    let segments = entries.iter().filter_map(|entry| {
        let base = parse_offset(entry.name.strip_suffix(LOG_SUFFIX)?)?;
        Some((base, &entry.name))
    });
    let Some((_, last)) = segments.clone().max() else {
        return Ok(None);
    };
    let is_empty = fs.stat(&log.join(last))?.is_some_and(|stat| stat.len == 0);
    Ok(is_empty.then(|| segments.count() - 1))
}
