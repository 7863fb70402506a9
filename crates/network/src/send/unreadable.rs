//! A segment that fails while it is sent. The fetch has succeeded by then, because it reads only headers, so its partition
//! would not learn of the damage.

use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;

use ottla_storage::fs::File;
use ottla_storage::read::FileRange;

/// The payload of an error that may be the disk's.
#[derive(thiserror::Error)]
#[error("{error}")]
pub(crate) struct Unreadable {
    error: io::Error,
    file: Arc<dyn File>,
}

impl Unreadable {
    /// Add the file of `range` to an error, unless that is known to be the connection's. `sendfile` does not say which of its
    /// two descriptors has failed.
    pub(super) fn wrap(error: io::Error, range: &FileRange) -> io::Error {
        match error.kind() {
            ErrorKind::BrokenPipe
            | ErrorKind::ConnectionAborted
            | ErrorKind::ConnectionReset
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::NotConnected
            | ErrorKind::Other
            | ErrorKind::TimedOut => error,
            kind => {
                let file = Arc::clone(&range.file);
                io::Error::new(kind, Self { error, file })
            }
        }
    }

    /// The file that has caused `error`, if one has.
    pub(crate) fn file_of(error: &io::Error) -> Option<&Arc<dyn File>> {
        Some(&error.get_ref()?.downcast_ref::<Self>()?.file)
    }
}

impl fmt::Debug for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.error, f)
    }
}
