//! The file `remote-deleted-topics` in a data directory: the ids of tiered topics that were deleted, one on each line, the
//! oldest first. It is the evidence on which their objects are deleted, so it is part of a backup. Apache Kafka ignores it.

use std::io;
use std::path::Path;

use ottla_protocol::ids::TopicId;

use crate::checkpoint::uuid_text;
use crate::fs::{Fs, read_small, write_atomically};

pub(super) const FILE_NAME: &str = crate::own_files::DELETED_TOPICS;
const MAX_FILE: usize = 16 << 20;

/// The ids in the file of the data directory `dir`. Damaged lines are left out.
///
/// # Errors
/// The file exists, and cannot be read.
pub fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<TopicId>> {
    let bytes = read_small(fs, &dir.join(FILE_NAME), MAX_FILE)?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    Ok(text
        .lines()
        .filter_map(uuid_text::parse)
        .map(TopicId)
        .collect())
}

/// Replace the file.
///
/// # Errors
/// The directory cannot be written.
pub fn write(fs: &dyn Fs, dir: &Path, ids: &[TopicId]) -> io::Result<()> {
    let lines: Vec<String> = ids.iter().map(|id| format!("{id}\n")).collect();
    write_atomically(fs, &dir.join(FILE_NAME), lines.concat().as_bytes())
}
