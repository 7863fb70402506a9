//! Splits a connection's byte stream into request frames: a length field of four bytes, then that many bytes.
//!
//! A connection that waits for its next request holds no buffer. Once bytes arrive, they are read into a buffer of up to
//! 64 KiB ([`ExpectedBytes`]), from which frames are split without copying. A longer frame gets its own buffer (`LongRequest`), which counts
//! towards the memory shared by all connections ([`RequestMemory`]). What was read before the length was known must be
//! copied there. The next frame is likely to be long too, so only its first bytes are read until its length is known.
//!
//! A connection with a thread of its own gets a buffer of up to 128 KiB, so that one read takes a producer's whole window
//! of requests. A long frame that arrives whole in that buffer is not charged, but the next one is.
//!
//! Once a request has begun to arrive, its next 64 KiB, or its end, must arrive within `ottla.receive.stall.ms`.

use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use ottla_node::connection_handle::ConnectionHandle;
use ottla_protocol::guard;
use ottla_runtime::computation::relay;
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, timeout_at};

use crate::NetworkLimits;
use crate::expected_bytes::ExpectedBytes;
use crate::foreign_protocol::ForeignProtocol;
use crate::receive_rate::PROGRESS_BYTES;
use crate::request_memory::{RequestMemory, SharedCharge};
use crate::socket_memory::ReceiveBuffer;
use crate::transport::Transport;

pub(super) mod direct_read;
mod error;
mod long_request;

pub(crate) use error::FrameError;
use long_request::LongRequest;

/// Maximum size of the read buffer, and the longest frame that is not charged to the shared memory. With read-ahead,
/// [`READ_AHEAD_BYTES`] takes its place.
const BUFFER_BYTES: usize = PROGRESS_BYTES;
/// Maximum size of the read buffer with [`FrameReader::set_read_ahead`].
const READ_AHEAD_BYTES: usize = 2 * BUFFER_BYTES;
/// How much is read of a frame that follows a long one, until its length is known.
const HEAD_BYTES: usize = 512;
const LENGTH_BYTES: usize = 4;
/// Length of the API key, the first field of every request.
const API_KEY_BYTES: usize = 2;

/// A request as received, without its length field; releases its memory on drop.
#[derive(Debug)]
pub(crate) struct Frame {
    /// Header and body.
    pub bytes: Bytes,
    charge: Option<SharedCharge>,
}

impl Frame {
    /// Give the memory back to the budget, although the bytes are still in use.
    pub(super) fn discharge(&mut self) {
        self.charge = None;
    }

    /// Let go of the bytes. What others keep of them stays charged, but no longer than the result exists.
    pub(super) fn into_charge(self) -> Option<SharedCharge> {
        self.charge
    }
}

/// Reads requests from a connection.
#[derive(Debug)]
pub(crate) struct FrameReader {
    connection: Arc<ConnectionHandle>,
    buffer: BytesMut,
    /// The size of the next buffer.
    expected: ExpectedBytes,
    /// A new buffer has room for at least this many requests like the latest one.
    read_ahead: usize,
    /// Size of the latest request that came from the buffer, with its length field.
    latest: usize,
    /// The request being received, when it does not fit in the buffer. The buffer is empty in this case.
    long: Option<LongRequest>,
    /// The latest request was long.
    was_long: bool,
    /// When the reader began to wait for the rest of the request in the buffer.
    waiting_since: Option<Instant>,
    max_frame: usize,
    /// Only a token of SASL can be empty.
    allows_empty: bool,
    stall_limit: Duration,
    memory: RequestMemory,
    pub(super) receive_buffer: ReceiveBuffer,
}

impl FrameReader {
    /// The reader for `connection`.
    pub(crate) fn new(connection: Arc<ConnectionHandle>, limits: &NetworkLimits) -> Self {
        Self {
            connection,
            buffer: BytesMut::new(),
            expected: ExpectedBytes::new(BUFFER_BYTES),
            read_ahead: 0,
            latest: 0,
            long: None,
            was_long: false,
            waiting_since: None,
            max_frame: limits.max_request_bytes,
            allows_empty: false,
            stall_limit: limits.receive_stall,
            memory: limits.request_memory.clone(),
            receive_buffer: ReceiveBuffer::default(),
        }
    }

    /// Change the length of the longest request.
    pub(crate) fn set_max_frame(&mut self, bytes: usize) {
        self.max_frame = bytes;
    }

    pub(super) fn allow_empty_frames(&mut self, allows_empty: bool) {
        self.allows_empty = allows_empty;
    }

    /// Have one read take up to this many requests of the latest size, even if they exceed 64 KiB together.
    pub(super) fn set_read_ahead(&mut self, requests: usize) {
        self.read_ahead = requests;
    }

    /// Whether part of the next request has arrived.
    pub(crate) fn is_receiving(&self) -> bool {
        self.long.is_some() || !self.buffer.is_empty()
    }

    /// Restart the stall timeout: the connection did not read while it was handling another request.
    pub(crate) fn resume(&mut self, now: Instant) {
        if let Some(since) = &mut self.waiting_since {
            *since = now;
        }
        if let Some(long) = &mut self.long {
            long.resume(now);
        }
    }

    /// Return the next frame, or `None` when the client closed the connection between frames.
    ///
    /// Cancel safe: bytes already read stay in the reader.
    pub(crate) async fn next(
        &mut self,
        stream: &mut Transport,
    ) -> Result<Option<Frame>, FrameError> {
        loop {
            if let Some(long) = &mut self.long {
                relay::return_to_runtime().await;
                self.receive_buffer.expect_backlog(&*stream)?;
                long.receive(stream, self.stall_limit).await?;
                self.receive_buffer.fit(&*stream)?;
                return Ok(self.long.take().map(|long| {
                    let (frame, next) = long.finish();
                    self.buffer = next;
                    frame
                }));
            }
            let wanted = match self.frame_length()? {
                Some(length) if self.buffer.len() >= LENGTH_BYTES + length => {
                    return Ok(Some(self.split(length)));
                }
                Some(length) if LENGTH_BYTES + length > BUFFER_BYTES => match self.api_key() {
                    Some(api_key) => {
                        self.check_length(api_key, length)?;
                        self.begin_long(api_key, length)?;
                        continue;
                    }
                    None => LENGTH_BYTES + API_KEY_BYTES,
                },
                Some(length) => LENGTH_BYTES + length,
                None => LENGTH_BYTES,
            };
            if self.buffer.is_empty() {
                self.begin_buffer(stream).await?;
                if !self.buffer.is_empty() {
                    self.expected.learn(self.buffer.len());
                    continue;
                }
            }
            self.make_room(wanted);
            match self.read(stream).await {
                Ok(0) if self.buffer.is_empty() => return Ok(None),
                Ok(0) => {
                    return Err(FrameError::Truncated {
                        got: self.buffer.len(),
                    });
                }
                Ok(_) => {
                    self.expected.learn(self.buffer.len());
                    if self.buffer.len() >= BUFFER_BYTES / 2 {
                        self.receive_buffer.fit(&*stream)?;
                    }
                }
                Err(FrameError::Io(error)) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    #[inline]
    fn frame_length(&self) -> Result<Option<usize>, FrameError> {
        let Some(prefix) = self.buffer.first_chunk::<LENGTH_BYTES>() else {
            return Ok(None);
        };
        let length = i32::from_be_bytes(*prefix);
        let bytes = usize::try_from(length).unwrap_or(usize::MAX);
        if bytes >= BUFFER_BYTES
            && let Some(foreign) = ForeignProtocol::detect(&self.buffer)
        {
            return Err(foreign.into());
        }
        match (1..=self.max_frame).contains(&bytes) || (bytes == 0 && self.allows_empty) {
            true => Ok(Some(bytes)),
            false => Err(FrameError::Length {
                length,
                max: self.max_frame,
            }),
        }
    }

    fn api_key(&self) -> Option<i16> {
        let request = self.buffer.get(LENGTH_BYTES..)?;
        request.first_chunk().map(|key| i16::from_be_bytes(*key))
    }

    fn check_length(&self, api_key: i16, length: usize) -> Result<(), FrameError> {
        let max = guard::frame_max(api_key, self.max_frame);
        match length <= max {
            true => Ok(()),
            false => Err(FrameError::ApiLength {
                api_key,
                length,
                max,
            }),
        }
    }

    fn split(&mut self, length: usize) -> Frame {
        let mut bytes = self.buffer.split_to(LENGTH_BYTES + length).freeze();
        bytes.advance(LENGTH_BYTES);
        self.waiting_since = None;
        self.latest = LENGTH_BYTES + length;
        self.was_long = self.latest > BUFFER_BYTES;
        Frame {
            bytes,
            charge: None,
        }
    }

    fn begin_long(&mut self, api_key: i16, length: usize) -> io::Result<()> {
        let now = Instant::now();
        let charge = self.memory.begin(api_key, &self.connection, now);
        let start = std::mem::take(&mut self.buffer);
        self.waiting_since = None;
        self.was_long = true;
        self.long = Some(LongRequest::new(
            length,
            &start[LENGTH_BYTES..],
            charge,
            now,
        )?);
        Ok(())
    }

    /// Wait without a buffer until bytes arrive. The new buffer has them already after a [`direct_read`].
    async fn begin_buffer(&mut self, stream: &Transport) -> io::Result<()> {
        self.buffer = BytesMut::new();
        let capacity = match self.was_long {
            true => HEAD_BYTES,
            false => (self.read_ahead * self.latest).clamp(self.expected.get(), READ_AHEAD_BYTES),
        };
        let buffer = poll_fn(|context| match stream.poll_read_ready(context) {
            Poll::Ready(ready) => Poll::Ready(ready.map(|()| BytesMut::with_capacity(capacity))),
            Poll::Pending => direct_read::take(stream, capacity).map_or(Poll::Pending, Poll::Ready),
        });
        self.buffer = buffer.await?;
        Ok(())
    }

    /// Ensure that the buffer can hold `wanted` bytes, including those already in it.
    fn make_room(&mut self, wanted: usize) {
        if self.buffer.capacity() < wanted || self.buffer.capacity() == self.buffer.len() {
            self.buffer.reserve(BUFFER_BYTES - self.buffer.len());
        }
    }

    async fn read(&mut self, stream: &mut Transport) -> Result<usize, FrameError> {
        // `read_buf` concludes from a short read that the socket is empty, which saves another read that would return
        // `WouldBlock`.
        if self.buffer.is_empty() {
            return Ok(stream.read_buf(&mut self.buffer).await?);
        }
        let since = *self.waiting_since.get_or_insert_with(Instant::now);
        let read = stream.read_buf(&mut self.buffer);
        match timeout_at(since + self.stall_limit, read).await {
            Ok(read) => Ok(read?),
            Err(_) => Err(FrameError::Stalled {
                got: self.buffer.len(),
            }),
        }
    }
}

#[cfg(test)]
mod tests;
