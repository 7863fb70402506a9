//! What only Linux can do with the sockets of a store.

use tokio::net::TcpStream;

/// Keep little unsent data in the kernel, so that an upload whose bytes were all written is nearly done. Otherwise a slow
/// link can take longer to empty the buffer than a request may make no progress. Elsewhere, buffers are smaller.
pub(crate) fn limit_unsent(stream: &TcpStream) {
    #[cfg(target_os = "linux")]
    if !ottla_storage::platform::is_portable() {
        // The connection works without it.
        let _unsupported = socket2::SockRef::from(stream).set_tcp_notsent_lowat(128 << 10);
    }
    #[cfg(not(target_os = "linux"))]
    let _unused = stream;
}
