//! Tells the end of a file from data that is not in the page cache.
//!
//! On Linux 5.9 and 5.10, `preadv2` with `RWF_NOWAIT` can return 0 in the middle of a file (see BUGS in readv(2)). Each file
//! that reads from the page cache passes the system's answer through here, so that for its callers 0 means the end.

use std::io;

use super::File;

/// The result of a read from the page cache, for which the system has returned `read` of `wanted` bytes at position `at`.
pub(super) fn checked(file: &dyn File, at: u64, wanted: usize, read: usize) -> io::Result<usize> {
    if read == 0 && wanted > 0 && at < file.len()? {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    Ok(read)
}
