//! The `sendfile` of macOS. All but the call itself is tested on Linux too.

use std::io;
use std::os::fd::BorrowedFd;

use nix::errno::Errno;

use super::{COPY_BYTES, Platform, Portable};

/// Send some of the `len` bytes at position `at` of `file`. Returns 0 at the end of the file.
#[cfg(target_os = "macos")]
pub fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    at: u64,
    len: u64,
) -> io::Result<usize> {
    use super::file_position;

    // The call takes a length of 0 for the rest of the file.
    if len == 0 {
        return Ok(0);
    }
    let (from, count) = (file_position(at)?, Some(file_position(len)?));
    let (result, sent) = nix::sys::sendfile::sendfile(file, socket, from, count, None, None);
    outcome(result, sent).unwrap_or_else(|| copy(socket, file, at, len))
}

/// What the call's result and count mean. `None` if the file system does not support it.
fn outcome(result: nix::Result<()>, sent: i64) -> Option<io::Result<usize>> {
    Some(match result {
        Ok(()) => Ok(sent as usize),
        // Unlike on Linux, a call that has sent a part fails. After other errors the count means nothing.
        Err(Errno::EAGAIN | Errno::EINTR) if sent > 0 => Ok(sent as usize),
        Err(errno) if [Errno::ENOTSUP, Errno::EOPNOTSUPP].contains(&errno) => return None,
        Err(errno) => Err(errno.into()),
    })
}

/// The same through a buffer.
fn copy(socket: BorrowedFd<'_>, file: BorrowedFd<'_>, at: u64, len: u64) -> io::Result<usize> {
    let mut buffer = vec![0; len.min(COPY_BYTES) as usize];
    match rustix::io::pread(file, &mut buffer[..], at)? {
        0 => Ok(0),
        read => Portable.send(socket, &buffer[..read], false),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Read};
    use std::os::fd::AsFd;

    use super::super::tests::{connection, digits};
    use super::*;

    #[test]
    fn bytes_that_were_sent_before_the_socket_was_full_count() {
        for (result, sent, expected) in [
            (Ok(()), 7, Some(Ok(7))),
            (Ok(()), 0, Some(Ok(0))),
            (Err(Errno::EAGAIN), 3, Some(Ok(3))),
            (Err(Errno::EINTR), 3, Some(Ok(3))),
            (Err(Errno::EAGAIN), 0, Some(Err(ErrorKind::WouldBlock))),
            (Err(Errno::EINTR), 0, Some(Err(ErrorKind::Interrupted))),
            (Err(Errno::EPIPE), 7, Some(Err(ErrorKind::BrokenPipe))),
            (Err(Errno::ENOTSUP), 7, None),
        ] {
            let found = outcome(result, sent).map(|found| found.map_err(|error| error.kind()));
            assert_eq!(found, expected, "{result:?} after {sent}");
        }
    }

    #[test]
    fn a_file_can_be_copied_instead() {
        let ((sender, mut receiver), file) = (connection(), digits());
        for (at, len, sent) in [(2, 3, 3), (8, 5, 2), (10, 5, 0)] {
            assert_eq!(copy(sender.as_fd(), file.as_fd(), at, len).unwrap(), sent);
        }
        let mut received = [0; 5];
        receiver.read_exact(&mut received).unwrap();
        assert_eq!(&received, b"23489");
    }
}
