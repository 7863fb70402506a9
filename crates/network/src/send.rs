//! Writes responses to the socket: bytes in memory with `send`, stored records with `sendfile`. On TLS connections that
//! the kernel does not encrypt, both are encrypted first (`encrypted.rs`).
//!
//! On Linux every part except the last of a response is sent with `MSG_MORE`, so that a small header does not become its
//! own packet. `sendfile` has no such flag, so for most responses the socket is corked: it sends only full packets until
//! the response is complete. A consumer that does not read its responses costs one suspended task and a few hundred bytes.

use std::io;
use std::ops::RangeInclusive;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Mutex;
use std::time::Duration;

use ottla_node::connection_handle::ConnectionHandle;
use ottla_node::request::response::Part;
use ottla_runtime::platform;
use ottla_storage::read::FileRange;
use tokio::io::Interest;

use crate::cold_read::ColdReads;
use crate::drop_behind::DropBehind;
use crate::read_ahead::ReadAhead;
use crate::transport::Transport;

mod encrypted;
mod outgoing;
mod unreadable;

use outgoing::Outgoing;
pub(super) use unreadable::Unreadable;

/// Bytes per `sendfile` call: smaller calls wake the consumer more often, larger ones occupy the worker thread longer.
const QUANTUM: u64 = 1 << 20;
/// Responses of these sizes are not corked: for them, a packet more for the last bytes costs less than holding back the
/// first.
const NOT_HELD: RangeInclusive<u64> = (32 << 10) + 1..=256 << 10;
/// Bytes per copy for files without a descriptor.
const COPY_BYTES: u64 = 256 * 1024;

/// Bytes sent from files, by method.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sent {
    /// Directly from the page cache.
    pub by_sendfile: u64,
    /// Copied through a buffer of the broker.
    pub by_copy: u64,
}

/// Sends the parts of responses over one connection.
#[derive(Debug)]
pub(crate) struct Sender<'a> {
    stream: &'a Transport,
    cold_reads: &'a ColdReads,
    behind: &'a Mutex<DropBehind>,
    connection: &'a ConnectionHandle,
    /// The connection is closed when the client accepts no bytes for this long (`connections.max.idle.ms`).
    stall_limit: Duration,
    /// Whether several TLS records may wait in memory for a client that does not read.
    pub(super) has_large_buffer: bool,
    /// Loads cold records before they are sent.
    pub(super) read_ahead: Option<&'a ReadAhead>,
}

impl<'a> Sender<'a> {
    /// Create a sender for `stream`; `behind` tracks what was read from disk only for this client.
    pub(crate) fn new(
        stream: &'a Transport,
        cold_reads: &'a ColdReads,
        behind: &'a Mutex<DropBehind>,
        connection: &'a ConnectionHandle,
        stall_limit: Duration,
    ) -> Self {
        Self {
            stream,
            cold_reads,
            behind,
            connection,
            stall_limit,
            has_large_buffer: true,
            read_ahead: None,
        }
    }

    /// Send `bytes` as a complete response.
    pub(crate) async fn send_bytes(&self, bytes: &[u8]) -> io::Result<()> {
        match self.stream {
            Transport::Tls(stream) => self.encrypt_bytes(stream, bytes).await,
            _ => self.send(bytes, false).await,
        }
    }

    /// Send `parts` in order. Returns how the file bytes were sent.
    ///
    /// # Errors
    /// After any error the frame is incomplete, so the connection must be closed.
    pub(crate) async fn send_parts(&self, parts: Vec<Part>) -> io::Result<Sent> {
        if let Transport::Tls(stream) = self.stream {
            return self.encrypt_parts(stream, &parts).await;
        }
        let mut sent = Sent::default();
        let len: u64 = parts.iter().map(Part::size).sum();
        let is_held = !NOT_HELD.contains(&len) && matches!(self.stream, Transport::Tcp(_));
        if is_held {
            platform::current().cork(self.stream.socket().as_fd(), true)?;
        }
        let mut outgoing = Outgoing::new(self, &parts);
        for (at, part) in parts.iter().enumerate() {
            match part {
                Part::Bytes(bytes) => self.send(bytes, at + 1 < parts.len()).await?,
                Part::File(range) => {
                    let outcome = self.send_file(range, &mut outgoing, &mut sent).await;
                    outcome.map_err(|error| Unreadable::wrap(error, range))?;
                }
            }
        }
        if is_held {
            platform::current().cork(self.stream.socket().as_fd(), false)?;
        }
        outgoing.finish();
        Ok(sent)
    }

    /// `more` says that these are not the last bytes of the response.
    async fn send(&self, mut bytes: &[u8], more: bool) -> io::Result<()> {
        while !bytes.is_empty() {
            let sent = self
                .when_writable(|socket| platform::current().send(socket, bytes, more))
                .await?;
            bytes = &bytes[sent..];
        }
        Ok(())
    }

    async fn send_file(
        &self,
        range: &FileRange,
        outgoing: &mut Outgoing<'_>,
        sent: &mut Sent,
    ) -> io::Result<()> {
        let Some(file) = range.file.fd() else {
            sent.by_copy += u64::from(range.len);
            return self.copy_file(range).await;
        };
        let end = range.position + u64::from(range.len);
        let mut at = range.position;
        while at < end {
            let quantum = (end - at).min(QUANTUM);
            let (from, stop) = (at, at + quantum);
            outgoing.begin(range, from, quantum);
            outgoing.load(range, from, quantum).await?;
            while at < stop {
                at += self
                    .when_writable(|socket| platform::send_file(socket, file, at, stop - at))
                    .await? as u64;
            }
            outgoing.end(range, from, quantum);
            tokio::task::consume_budget().await;
        }
        sent.by_sendfile += u64::from(range.len);
        Ok(())
    }

    /// The fallback for files without a descriptor, such as those of in-memory file systems in tests.
    async fn copy_file(&self, range: &FileRange) -> io::Result<()> {
        let end = range.position + u64::from(range.len);
        let mut at = range.position;
        let mut buffer = vec![0; COPY_BYTES.min(end - at) as usize];
        while at < end {
            let chunk = &mut buffer[..COPY_BYTES.min(end - at) as usize];
            let read = range.file.read_at(chunk, at)?;
            if read == 0 {
                return Err(range_cut_short());
            }
            self.send(&chunk[..read], false).await?;
            at += read as u64;
        }
        Ok(())
    }

    /// Call `write` until it succeeds, waiting while the socket would block.
    async fn when_writable(
        &self,
        mut write: impl FnMut(BorrowedFd<'_>) -> io::Result<usize>,
    ) -> io::Result<usize> {
        let socket = self.stream.socket();
        loop {
            match socket.try_io(Interest::WRITABLE, || write(socket.as_fd())) {
                Ok(0) => return Err(range_cut_short()),
                Ok(written) => {
                    if let Transport::KernelTls(stream) | Transport::Tls(stream) = self.stream {
                        stream.count_sent(written);
                    }
                    return Ok(written);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    // Boxed, so that responses which do not wait need no room for it.
                    Box::pin(self.wait_writable()).await?
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn wait_writable(&self) -> io::Result<()> {
        let writable = async {
            tokio::select! {
                ready = self.stream.socket().writable() => ready,
                reason = self.connection.evicted() => Err(io::Error::other(reason)),
            }
        };
        match tokio::time::timeout(self.stall_limit, writable).await {
            Ok(ready) => ready,
            Err(_) => Err(io::Error::new(
                io::ErrorKind::TimedOut,
                "the client does not read its response (connections.max.idle.ms)",
            )),
        }
    }
}

/// The frame's length has already been sent: continuing without these bytes would desynchronise the client.
fn range_cut_short() -> io::Error {
    io::Error::new(
        io::ErrorKind::UnexpectedEof,
        "a segment file ended before the range to send",
    )
}
