//! I/O errors: adds paths to them, and tells transient ones from disk failures.

use std::io;
use std::path::{Path, PathBuf};

use rustix::io::Errno;

use crate::error::OpenError;

/// Add the path to an error, keeping its kind.
pub(super) fn at_path(error: io::Error, path: &Path) -> io::Error {
    io::Error::new(
        error.kind(),
        PathError {
            path: path.to_owned(),
            error,
        },
    )
}

#[derive(Debug, thiserror::Error)]
#[error("{}: {error}", path.display())]
struct PathError {
    path: PathBuf,
    error: io::Error,
}

fn without_path(error: &io::Error) -> &io::Error {
    let inner = error.get_ref().and_then(|e| e.downcast_ref::<PathError>());
    inner.map_or(error, |named| &named.error)
}

/// Mark the error of a read if the disk could not deliver the bytes.
pub(super) fn classify_read_error(error: io::Error) -> io::Error {
    match Errno::from_io_error(without_path(&error)) {
        Some(Errno::IO) => io::Error::new(error.kind(), Unreadable(error)),
        _ => error,
    }
}

#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Unreadable(io::Error);

/// Whether the disk could not read a part of a file, as at a bad sector. Unlike a failed write, that says nothing about
/// other files.
pub(crate) fn is_unreadable(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|it| it.is::<Unreadable>())
}

impl OpenError {
    /// Whether the disk could not read a part of the log, as at a bad sector.
    pub fn is_unreadable(&self) -> bool {
        matches!(self, Self::Io { error, .. } if is_unreadable(error))
    }
}

/// Whether the process or the system has run out of file descriptors, which is a transient error and no disk failure.
pub(crate) fn is_out_of_descriptors(error: &io::Error) -> bool {
    let code = without_path(error).raw_os_error();
    let limits = [Errno::MFILE, Errno::NFILE];
    limits
        .iter()
        .any(|limit| code == Some(limit.raw_os_error()))
}

/// The error for a symbolic link with an unreachable target.
pub(crate) fn unreachable_link(path: &Path) -> io::Error {
    let what = format!(
        "{} is a symbolic link whose target cannot be reached: is its disk mounted?",
        path.display()
    );
    io::Error::new(io::ErrorKind::NotFound, what)
}

/// Whether the disk or a quota is full, which retention or an operator can resolve.
pub fn is_no_space(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn running_out_of_descriptors_is_distinguished_from_other_errors() {
        let error = |errno: Errno| at_path(errno.into(), Path::new("f"));
        assert!(is_out_of_descriptors(&error(Errno::MFILE)));
        assert!(is_out_of_descriptors(&Errno::NFILE.into()));
        assert!(!is_out_of_descriptors(&error(Errno::IO)));
        assert!(!is_out_of_descriptors(&io::Error::other("x")));
    }
}
