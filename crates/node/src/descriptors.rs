//! Handles new connections when file descriptors run short.
//!
//! When connections use half of all descriptors or more, the last free ones are reserved for log files, which all clients
//! need. However many the files use, the very last ones are reserved for the HTTP listener, so that probes are answered.
//! A connection that cannot get a descriptor is closed immediately: a refused client retries or tries another broker,
//! but one whose connection is never accepted hangs.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd};

use futures_util::FutureExt;
use ottla_storage::platform::descriptor_limit;
use rustix::io::Errno;
use tokio::net::TcpListener;

/// Maximum number of descriptors reserved for files.
const MAX_KEPT: u64 = 256;
/// Maximum number of descriptors reserved for the HTTP listener, which has up to 64 connections.
const MAX_KEPT_FOR_HTTP: u64 = 96;

/// The table of descriptors has room for this many from the start, which takes 256 KiB of the kernel's memory.
const TABLE: usize = 32 << 10;

/// Make room for many descriptors, before threads are started. Linux doubles the table when it is full. In a process with
/// threads, that stops everything that opens a file or accepts a connection, for an RCU grace period.
pub fn grow_table() {
    let highest = descriptor_limit().min(TABLE) as i32 - 1;
    let _closed_again = rustix::io::fcntl_dupfd_cloexec(io::stderr(), highest);
}

/// Whether the descriptor of a new connection is one of those reserved for files or for the HTTP listener, given the
/// number of open connections.
pub fn is_reserved(socket: &impl AsFd, connections: usize) -> bool {
    let number = u64::try_from(socket.as_fd().as_raw_fd()).unwrap_or(0);
    is_too_high(number, connections as u64, descriptor_limit() as u64)
}

/// The kernel assigns the lowest free descriptor, so about `number` descriptors are in use.
fn is_too_high(number: u64, connections: u64, limit: u64) -> bool {
    let kept = (limit / 8).min(MAX_KEPT);
    let for_http = (limit / 4).min(MAX_KEPT_FOR_HTTP);
    // A few connections may use a quarter of that reserve, so that files alone do not lock all clients out.
    (number >= limit - kept && connections >= limit / 2)
        || (number >= limit - for_http && connections >= for_http / 4)
}

/// Whether accepting a connection failed because no descriptor was free.
pub fn ran_out(error: &io::Error) -> bool {
    let code = error.raw_os_error();
    [Errno::MFILE, Errno::NFILE]
        .iter()
        .any(|limit| code == Some(limit.raw_os_error()))
}

/// A reserved descriptor, released to accept and close a connection when no other descriptor is free.
#[derive(Debug)]
pub struct SpareDescriptor(Option<File>);

impl SpareDescriptor {
    pub fn open() -> Self {
        Self(File::open("/dev/null").ok())
    }

    /// Close the next connection in the accept queue of `listener`. Returns false if there is none or accepting it
    /// fails.
    pub fn refuse_next(&mut self, listener: &TcpListener) -> bool {
        self.0 = None;
        let refused = matches!(listener.accept().now_or_never(), Some(Ok(_)));
        self.0 = File::open("/dev/null").ok();
        refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_eighth_is_reserved_for_files_once_connections_use_half() {
        for (number, connections, limit, too_high) in [
            (895, 700, 1024, false),
            (896, 700, 1024, true),
            (927, 511, 1024, false),
            (224, 100, 300, false),
            (225, 100, 300, true),
            ((1 << 20) - 257, 1 << 19, 1 << 20, false),
            ((1 << 20) - 256, 1 << 19, 1 << 20, true),
        ] {
            let found = is_too_high(number, connections, limit);
            assert_eq!(found, too_high, "{number} of {limit}");
        }
    }

    #[test]
    fn connections_leave_room_for_the_http_listener_however_many_files_are_open() {
        for files in 0..=928 {
            let admitted = (0..).take_while(|&open| !is_too_high(files + open, open, 1024));
            let admitted = admitted.count() as u64;
            assert!(admitted >= 24, "{files} files");
            assert!(files + admitted < 1024 - 64, "{files} files");
        }
    }

    #[tokio::test]
    async fn the_spare_descriptor_allows_refusing_a_client() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut spare = SpareDescriptor::open();
        assert!(!spare.refuse_next(&listener), "no client has connected");
        let client = tokio::net::TcpStream::connect(address).await.unwrap();
        while !spare.refuse_next(&listener) {
            tokio::task::yield_now().await;
        }
        client.readable().await.unwrap();
        assert_eq!(client.try_read(&mut [0]).unwrap(), 0);
    }
}
