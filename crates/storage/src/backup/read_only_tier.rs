//! The file `remote-read-only` in a data directory: its broker reads the remote tier, but neither copies nor deletes.
//!
//! The first start on a backup writes it. The broker from which the backup was taken may still be running, and its
//! objects would look expired or abandoned to this one. Apache Kafka ignores the file.

use std::io;
use std::path::Path;

use crate::fs::{Fs, remove_if_exists, write_atomically};

/// Name of the file.
pub const FILE_NAME: &str = crate::own_files::READ_ONLY_TIER;

/// Whether the data directory `dir` has the file.
pub fn is_marked(fs: &dyn Fs, dir: &Path) -> bool {
    fs.stat(&dir.join(FILE_NAME))
        .is_ok_and(|stat| stat.is_some())
}

/// Write the file.
pub fn mark(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    write_atomically(fs, &dir.join(FILE_NAME), &[])
}

/// Remove the file.
pub fn unmark(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
    remove_if_exists(fs, &dir.join(FILE_NAME))?;
    fs.sync_dir(dir)
}
