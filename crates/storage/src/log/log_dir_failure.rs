//! Failure of a data directory (`LogDirFailureChannel.java`). A disk error in one log takes all logs in the directory
//! offline until the next start, because the state of the others is unknown. Unlike in Apache Kafka, a log that the
//! disk only cannot read goes offline alone.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use crate::error::OpenError;
use crate::fs::{is_no_space, is_out_of_descriptors, is_unreadable};

/// Failure state of one data directory, shared by its logs.
#[derive(Debug, Default)]
pub struct LogDirFailure {
    error: OnceLock<Arc<io::Error>>,
    failed_logs: AtomicU64,
}

impl LogDirFailure {
    /// The error that took the directory offline, if one did.
    pub fn error(&self) -> Option<&Arc<io::Error>> {
        self.error.get()
    }

    /// A number that rises after the directory or any of its logs has gone offline.
    pub fn count(&self) -> u64 {
        self.failed_logs.load(Ordering::Acquire) + u64::from(self.error().is_some())
    }

    /// One of its logs has gone offline.
    pub(crate) fn count_log(&self) {
        self.failed_logs.fetch_add(1, Ordering::Release);
    }

    /// Take the directory offline if `error` is a disk error.
    pub(crate) fn report(&self, error: &Arc<io::Error>) {
        if is_disk_error(error) {
            let _ = self.error.set(Arc::clone(error));
        }
    }

    /// Take the directory offline, because it is no longer at its path.
    pub(crate) fn report_gone(&self) {
        let cause = "it was removed or unmounted, or another disk was mounted over it";
        let error = io::Error::new(io::ErrorKind::NotFound, cause);
        let _ = self.error.set(Arc::new(error));
    }

    /// As [`Self::report`], and returns the error.
    pub(crate) fn report_error(&self, error: io::Error) -> io::Error {
        let error = Arc::new(error);
        self.report(&error);
        io::Error::new(error.kind(), error)
    }

    /// `None` if the directory is offline because of an error in `outcome` or an earlier one. Other errors are
    /// returned.
    pub(crate) fn or_failed<T>(&self, outcome: io::Result<T>) -> io::Result<Option<T>> {
        match outcome.map_err(|error| self.report_error(error)) {
            Ok(value) => Ok(Some(value)),
            Err(_) if self.error().is_some() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// As [`Self::report`], for a log that cannot be opened.
    pub(crate) fn report_open_error(&self, error: OpenError) -> OpenError {
        match error {
            OpenError::Io { dir, error } if !is_unreadable(&error) => OpenError::Io {
                dir,
                error: self.report_error(error),
            },
            error => error,
        }
    }
}

/// False for a lack of disk space or file descriptors, which is transient, and for errors that affect the files of one
/// log only.
pub(super) fn is_disk_error(error: &io::Error) -> bool {
    let of_one_log = matches!(
        error.kind(),
        io::ErrorKind::NotFound
            | io::ErrorKind::PermissionDenied
            | io::ErrorKind::NotADirectory
            | io::ErrorKind::IsADirectory
            | io::ErrorKind::InvalidData
            | io::ErrorKind::UnexpectedEof
    );
    !of_one_log && !is_no_space(error) && !is_out_of_descriptors(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_disk_errors_take_the_directory_offline() {
        let table = [
            (io::Error::from_raw_os_error(28), false),
            (io::Error::from_raw_os_error(24), false),
            (io::Error::from_raw_os_error(2), false),
            (io::ErrorKind::InvalidData.into(), false),
            (io::Error::from_raw_os_error(5), true),
            (io::Error::from_raw_os_error(30), true),
        ];
        for (error, offline) in table {
            let failure = LogDirFailure::default();
            let error = Arc::new(error);
            failure.report(&error);
            assert_eq!(failure.error().is_some(), offline, "{error}");
        }
    }
}
