//! Finds the files in which recovery has kept whole batches, and not only what a power cut has torn.

use std::io;
use std::path::{Path, PathBuf};

use ottla_protocol::record::stored::split_stored;

use super::has_removed_batches;
use crate::fs::{Fs, OpenMode, read_up_to};

/// A longer file counts without a closer look.
const MAX_SEARCHED: u64 = 16 << 20;

/// A file in the directory of a log that has at least one intact batch which the log has lost.
pub fn file_with_lost_batches(fs: &dyn Fs, dir: &Path) -> io::Result<Option<PathBuf>> {
    let entries = match fs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries?,
    };
    let paths = entries.iter().map(|entry| dir.join(&entry.name));
    for path in paths.filter(|path| has_removed_batches(path)) {
        let file = fs.open(&path, OpenMode::Read)?;
        let len = file.len()?;
        let mut bytes = vec![0; len.min(MAX_SEARCHED) as usize];
        read_up_to(&*file, &mut bytes, 0)?;
        let is_batch = |at: usize| {
            let found = split_stored(&bytes[at..]);
            found.is_some_and(|(header, batch, _)| !header.is_legacy() && header.matches_crc(batch))
        };
        if len > MAX_SEARCHED || (0..bytes.len()).any(is_batch) {
            return Ok(Some(path));
        }
    }
    Ok(None)
}
