//! Lets a thread that has waited for a connection's socket itself read from it at once.
//!
//! The runtime does not know yet that the socket is readable. To tell it would take another system call, and another turn
//! of its scheduler.

use std::cell::Cell;
use std::io;

use bytes::{Bytes, BytesMut};
use rustix::buffer::spare_capacity;
use rustix::io::Errno;

use crate::transport::Transport;

thread_local! {
    static IS_OFFERED: Cell<bool> = const { Cell::new(false) };
}

/// Runs `poll`, in which a reader may read once without the runtime. Also returns whether one has tried that.
pub(crate) fn offer<T>(poll: impl FnOnce() -> T) -> (T, bool) {
    IS_OFFERED.set(true);
    (poll(), !IS_OFFERED.take())
}

/// Reads up to `capacity` bytes if that is on offer. The end of the stream is left for a usual read.
pub(super) fn take(stream: &Transport, capacity: usize) -> Option<io::Result<BytesMut>> {
    if !matches!(stream, Transport::Tcp(_)) || !IS_OFFERED.take() {
        return None;
    }
    let mut bytes = Vec::with_capacity(capacity);
    match rustix::io::read(stream, spare_capacity(&mut bytes)) {
        Ok(0) | Err(Errno::AGAIN | Errno::INTR) => None,
        Ok(_) => Some(Ok(Bytes::from(bytes).into())),
        Err(error) => Some(Err(error.into())),
    }
}
