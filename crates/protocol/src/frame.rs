//! Frames of requests and responses: a big-endian i32 length, followed by that many bytes.

/// Size of the length prefix in bytes.
pub const PREFIX_LEN: usize = 4;
