//! Receives a request that does not fit in a connection's read buffer.

use std::future::{Future, poll_fn};
use std::io;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep_until};

use super::error::FrameError;
use super::{Frame, HEAD_BYTES};
use crate::receive_rate::{PROGRESS_BYTES, Pace};
use crate::request_memory::{Charge, Reserved, SEARCH_EVERY, SharedCharge};
use crate::transport::Transport;

/// A request up to this long gets a buffer of its exact length at once.
const EXACT_BYTES: usize = 2 << 20;
/// The buffer of a longer request is at most this many times the bytes received: address space is not free on every
/// system. The bytes of the first read suffice for 8 MiB, so that such a request is not copied to a larger buffer.
const GROWTH: usize = 128;

/// The part of a request that has arrived, without its length field.
#[derive(Debug)]
pub(super) struct LongRequest {
    /// If the client pipelines, the first bytes of the next frame follow, which saves a system call.
    bytes: Vec<u8>,
    length: usize,
    charge: Charge,
    pace: Pace,
    /// No memory was available at the last attempt to read.
    waited: bool,
}

/// The bytes of a request, which are charged for as long as something refers to them.
struct ChargedBytes {
    bytes: Vec<u8>,
    _charge: SharedCharge,
}

impl AsRef<[u8]> for ChargedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// The result of an attempt to read.
enum Attempt {
    Read,
    /// No bytes have arrived.
    NoBytes,
    /// Bytes have arrived, but there is no memory for them.
    NoMemory {
        is_first: bool,
    },
}

impl LongRequest {
    /// A request of `length` bytes that begins with `start`.
    pub(super) fn new(
        length: usize,
        start: &[u8],
        charge: Charge,
        now: Instant,
    ) -> io::Result<Self> {
        let mut request = Self {
            bytes: Vec::new(),
            length,
            charge,
            pace: Pace::new(now, start.len()),
            waited: false,
        };
        request.grow(start.len(), start.len())?;
        request.bytes.extend_from_slice(start);
        Ok(request)
    }

    /// Number of bytes that have arrived.
    pub(super) fn len(&self) -> usize {
        self.bytes.len().min(self.length)
    }

    /// Restart the stall timeout after a pause in reading that the client did not cause.
    pub(super) fn resume(&mut self, now: Instant) {
        self.pace = Pace::new(now, self.len());
    }

    /// The complete request, and the beginning of the next frame.
    pub(super) fn finish(mut self) -> (Frame, BytesMut) {
        self.charge.arrived();
        let next = BytesMut::from(&self.bytes[self.length..]);
        self.bytes.truncate(self.length);
        let charge = SharedCharge::from(self.charge);
        let frame = Frame {
            bytes: Bytes::from_owner(ChargedBytes {
                bytes: self.bytes,
                _charge: charge.clone(),
            }),
            charge: Some(charge),
        };
        (frame, next)
    }

    /// Read until the request is complete. Cancel safe.
    ///
    /// # Errors
    /// [`FrameError::Stalled`] after `stall_limit` without progress.
    pub(super) async fn receive(
        &mut self,
        stream: &mut Transport,
        stall_limit: Duration,
    ) -> Result<(), FrameError> {
        let _guard = self.charge.queue_guard();
        // Reset only when it fires or would fire too late, to avoid work in the timer wheel.
        let mut timer = pin!(sleep_until(self.pace.last_progress() + stall_limit));
        poll_fn(|context| {
            while self.bytes.len() < self.length {
                let wake_at = match self.try_read(stream, context)? {
                    Attempt::Read => continue,
                    Attempt::NoMemory { is_first: false } => return Poll::Pending,
                    Attempt::NoMemory { is_first: true } => Instant::now() + SEARCH_EVERY,
                    Attempt::NoBytes => self.pace.last_progress() + stall_limit,
                };
                if timer.is_elapsed() && wake_at <= Instant::now() {
                    return Poll::Ready(Err(FrameError::Stalled { got: self.len() }));
                }
                if timer.is_elapsed() || wake_at < timer.deadline() {
                    timer.as_mut().reset(wake_at);
                }
                ready!(timer.as_mut().poll(context));
            }
            Poll::Ready(Ok(()))
        })
        .await
    }

    fn try_read(
        &mut self,
        stream: &mut Transport,
        context: &mut Context<'_>,
    ) -> Result<Attempt, FrameError> {
        // Reserve memory only once there are bytes to read.
        if stream.poll_read_ready(context)?.is_pending() {
            return Ok(Attempt::NoBytes);
        }
        let now = Instant::now();
        let missing = self.length - self.bytes.len();
        let reserved = match self.charge.reserve(missing, now, context.waker()) {
            Reserved::Bytes(reserved) => reserved,
            queued => {
                self.waited = true;
                let is_first = queued == Reserved::FirstInQueue;
                return Ok(Attempt::NoMemory { is_first });
            }
        };
        if std::mem::take(&mut self.waited) {
            self.resume(now);
        }
        let ahead = if reserved == missing { HEAD_BYTES } else { 0 };
        let read = self.read(reserved + ahead, stream, context);
        let bytes = match &read {
            Poll::Ready(Ok(bytes)) => reserved.min(*bytes),
            _ => 0,
        };
        self.pace.advance(now, self.len());
        self.charge.read(reserved, bytes, self.pace);
        match read {
            Poll::Pending => Ok(Attempt::NoBytes),
            Poll::Ready(Ok(0)) => Err(FrameError::Truncated { got: self.len() }),
            Poll::Ready(Err(error)) if error.kind() != io::ErrorKind::Interrupted => {
                Err(error.into())
            }
            Poll::Ready(_) => Ok(Attempt::Read),
        }
    }

    fn read(
        &mut self,
        limit: usize,
        stream: &mut Transport,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let (len, capacity) = (self.bytes.len(), self.bytes.capacity());
        if len == capacity {
            self.grow(len + limit, len + len.max(PROGRESS_BYTES))?;
        }
        let limit = limit.min(self.bytes.capacity() - len);
        let mut room = (&mut self.bytes).limit(limit);
        // `read_buf` concludes from a short read that the socket is empty, which saves another read that would return
        // `WouldBlock`.
        pin!(stream.read_buf(&mut room)).poll(context)
    }

    /// Enlarge the buffer: generously for `wanted` bytes if the budget allows it, and otherwise to `modest` bytes.
    fn grow(&mut self, wanted: usize, modest: usize) -> io::Result<()> {
        let most = self.length + HEAD_BYTES;
        let generous = most.min(EXACT_BYTES.max(wanted * GROWTH));
        let capacity = match self.charge.allocate(generous) {
            true => generous,
            // The last step is larger, so that a few bytes do not cause another copy.
            false if modest >= most / 4 * 3 => most,
            false => modest,
        };
        (self.bytes.try_reserve_exact(capacity - self.bytes.len())).map_err(io::Error::other)
    }
}
