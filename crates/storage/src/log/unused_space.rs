//! Frees the disk space after the end of segments that no log knows of.
//!
//! Up to release 0.2.0, a preallocation that failed on ext4 kept the blocks that it had taken: all that were free. They
//! stayed with the file through rolls and restarts, although its length does not show them.

use std::io;
use std::path::Path;

use crate::fs::{EntryKind, Fs, OpenMode};
use crate::segment::LOG_SUFFIX;

/// With less free space than this, a start looks at all segments of a data directory. It is the largest size of a segment.
const SHORT: u64 = 2 << 30;
/// A file system needs some blocks of its own for a file, so less than this is left alone.
const MIN_UNUSED: u64 = 1 << 20;

/// Free the unused space in a data directory whose disk is nearly full. It must be locked, and none of its logs open.
pub(crate) fn free_in_data_dir(fs: &dyn Fs, dir: &Path) {
    if !fs.available(dir).is_ok_and(|available| available < SHORT) {
        return;
    }
    // Whatever cannot be read here is reported when the logs are opened.
    let entries = fs.list(dir).unwrap_or_default();
    for folder in entries.iter().filter(|it| it.kind == EntryKind::Dir) {
        let folder = dir.join(&folder.name);
        let files = fs.list(&folder).unwrap_or_default();
        for file in files.iter().filter(|it| it.name.contains(LOG_SUFFIX)) {
            free_in_segment(fs, &folder.join(&file.name));
        }
    }
}

/// Free the unused space of a segment that nobody writes to.
pub(super) fn free_in_segment(fs: &dyn Fs, path: &Path) {
    match free(fs, path) {
        Ok(0) => {}
        Ok(bytes) => {
            tracing::info!(segment = %path.display(), bytes, "freed preallocated disk space");
        }
        Err(error) => {
            tracing::debug!(segment = %path.display(), %error, "cannot look for preallocated disk space");
        }
    }
}

/// Returns the number of bytes that were freed.
fn free(fs: &dyn Fs, path: &Path) -> io::Result<u64> {
    let file = fs.open(path, OpenMode::Read)?;
    let Some(fd) = file.fd() else {
        return Ok(0);
    };
    let taken = || io::Result::Ok(rustix::fs::fstat(fd)?.st_blocks as u64 * 512);
    let before = taken()?;
    let stat = fs.stat(path)?.ok_or(io::ErrorKind::NotFound)?;
    if before < stat.len + MIN_UNUSED {
        return Ok(0);
    }
    let writable = fs.open(path, OpenMode::Write)?;
    writable.set_len(stat.len)?;
    // A segment without timestamps expires by this time.
    writable.set_modified(stat.modified)?;
    Ok(before.saturating_sub(taken()?))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;
    use std::sync::Arc;

    use ottla_protocol::ids::Timestamp;
    use ottla_protocol::testing::skip;

    use super::*;
    use crate::{Log, LogConfig, Opening, OsFs};

    #[test]
    fn a_log_with_preallocation_frees_what_an_earlier_run_has_left() {
        let dir = tempfile::tempdir().unwrap();
        let open = |opening| {
            let config = LogConfig {
                preallocate: true,
                ..LogConfig::default()
            };
            let fs = Arc::new(OsFs);
            Log::open(fs, dir.path(), None, config, opening, Timestamp(0)).unwrap()
        };
        drop(open(Opening::UNKNOWN));
        let path = dir.path().join("00000000000000000000.log");
        let file = OsFs.open(&path, OpenMode::Write).unwrap();
        if file.reserve(0, 4 * MIN_UNUSED).is_err() {
            return skip("a file system that preallocates");
        }
        file.set_modified(Timestamp(5000)).unwrap();
        drop(open(Opening {
            clean: true,
            ..Opening::UNKNOWN
        }));
        let metadata = std::fs::metadata(&path).unwrap();
        assert_eq!((metadata.blocks(), metadata.mtime()), (0, 5));
    }
}
