//! Why reading requests from a connection failed.

use std::io;

use crate::foreign_protocol::ForeignProtocol;

/// Why reading requests from a connection failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    /// The length field is negative or above `socket.request.max.bytes`.
    #[error("frame of {length} bytes, where 1 to {max} are allowed (socket.request.max.bytes)")]
    Length {
        /// The value of the length field.
        length: i32,
        /// The limit.
        max: usize,
    },
    /// The request is longer than any valid request of this API, which carries neither records nor long lists.
    #[error("request of {length} bytes for API key {api_key} exceeds the limit of {max}")]
    ApiLength {
        /// API key of the request.
        api_key: i16,
        /// The value of the length field.
        length: usize,
        /// The limit.
        max: usize,
    },
    /// The client uses a protocol other than Kafka's.
    #[error(transparent)]
    Foreign(#[from] ForeignProtocol),
    /// The peer closed in the middle of a frame.
    #[error("connection closed in the middle of a request, after {got} bytes")]
    Truncated {
        /// Bytes received.
        got: usize,
    },
    /// The client started a request but stopped sending it.
    #[error(
        "request timed out after {got} bytes: less than 64 KiB arrived within ottla.receive.stall.ms"
    )]
    Stalled {
        /// Bytes received.
        got: usize,
    },
    /// The socket failed.
    #[error(transparent)]
    Io(#[from] io::Error),
}
