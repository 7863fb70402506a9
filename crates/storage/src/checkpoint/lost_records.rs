//! The file `ottla.records-lost` says that a data directory may lack records that were acknowledged.
//!
//! It is written before the evidence is removed, such as a damaged journal, so that a crash does not make the broker forget.
//! It contains the reason, for operators. Apache Kafka ignores it.

use std::io;
use std::path::Path;

use crate::fs::{Fs, remove_if_exists, write_atomically};

/// File name in the data directory.
pub const FILE_NAME: &str = crate::own_files::RECORDS_LOST;

/// Note that the data directory `dir` may lack acknowledged records. This is on disk when it returns.
pub fn note(fs: &dyn Fs, dir: &Path, reason: &str) -> io::Result<()> {
    match is_noted(fs, dir)? {
        true => Ok(()),
        false => write_atomically(fs, &dir.join(FILE_NAME), format!("{reason}\n").as_bytes()),
    }
}

pub(crate) fn is_noted(fs: &dyn Fs, dir: &Path) -> io::Result<bool> {
    Ok(fs.stat(&dir.join(FILE_NAME))?.is_some())
}

pub(crate) fn forget(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    if is_noted(fs, dir)? {
        remove_if_exists(fs, &dir.join(FILE_NAME))?;
        fs.sync_dir(dir)?;
    }
    Ok(())
}
