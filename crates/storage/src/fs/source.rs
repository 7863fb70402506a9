//! Lets threads that must not block read from the page cache only.

use std::io;

use super::File;
use super::error::classify_read_error;

/// Where a read may get its data from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// From the disk if needed. The thread may block on I/O and on locks.
    Disk,
    /// From memory only. If data is missing, the read fails immediately with `WouldBlock`.
    PageCache,
}

impl Source {
    /// Called when the data has to be read from disk.
    ///
    /// # Errors
    /// `WouldBlock` for [`Self::PageCache`].
    pub(crate) fn needs_disk(self) -> io::Result<()> {
        match self {
            Self::Disk => Ok(()),
            Self::PageCache => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    pub(super) fn read_at(self, file: &dyn File, buf: &mut [u8], at: u64) -> io::Result<usize> {
        match self {
            Self::Disk => file.read_at(buf, at).map_err(classify_read_error),
            Self::PageCache => file.read_cached_at(buf, at),
        }
    }
}
