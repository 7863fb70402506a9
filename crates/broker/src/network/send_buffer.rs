//! The send buffer of a client on the same machine.
//!
//! The kernel grows a send buffer to several MiB, which a fast and distant client needs. Over loopback nothing is on
//! its way for long, so the bytes only queue, and a long response then takes half as much CPU time again.

use std::io;
use std::net::SocketAddr;

use socket2::SockRef;
use tokio::net::TcpStream;

use crate::platform;

const LOCAL_BYTES: usize = 256 << 10;

/// Fix the size of the buffer if `peer` is on this machine.
pub(super) fn limit_if_local(socket: &TcpStream, peer: SocketAddr) -> io::Result<()> {
    if !peer.ip().to_canonical().is_loopback() {
        return Ok(());
    }
    let socket = SockRef::from(socket);
    platform::set_buffer_size(LOCAL_BYTES, &|bytes| socket.set_send_buffer_size(bytes))
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn only_the_buffer_of_a_local_peer_is_fixed() {
        const SMALL: usize = 8 << 10;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let socket = TcpStream::connect(address).await.unwrap();
        let is_changed_for = |peer: &str| {
            let options = SockRef::from(&socket);
            options.set_send_buffer_size(SMALL).unwrap();
            let before = options.send_buffer_size().unwrap();
            limit_if_local(&socket, peer.parse().unwrap()).unwrap();
            options.send_buffer_size().unwrap() != before
        };
        assert!(is_changed_for("127.0.0.1:1"));
        assert!(is_changed_for("[::1]:1"));
        assert!(is_changed_for("[::ffff:127.0.0.1]:1"));
        assert!(!is_changed_for("192.0.2.1:1"));
    }
}
