//! Closes a connection so that its client can read the last bytes it was sent.
//!
//! When a socket is closed while received bytes wait in it, the system resets the connection, and the client loses what
//! the broker sent before. So the broker ends only its own direction, and discards what arrives until the client closes.

use std::net::Shutdown;
use std::time::Duration;

use socket2::SockRef;
use tokio::net::TcpStream;

/// The client closes a round trip after it has read the end. A slower one is reset.
const LIMIT: Duration = Duration::from_secs(1);

/// Send `last`, and wait until the client has read it, so that `socket` can be dropped.
pub(super) async fn close(socket: &TcpStream, last: &[u8]) {
    // Best effort, like the rest: the connection is closed in any case. The bytes fit into an empty send buffer.
    let sent = socket.try_write(last);
    let ended = sent.and_then(|_| SockRef::from(socket).shutdown(Shutdown::Write));
    if ended.is_ok() {
        drop(tokio::time::timeout(LIMIT, discard(socket)).await);
    }
}

/// Read until the client has closed its side.
async fn discard(socket: &TcpStream) {
    while socket.readable().await.is_ok() {
        match socket.try_read(&mut [0; 4096]) {
            Ok(0) => return,
            Ok(_) => {}
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Err(_) => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn the_client_reads_the_last_bytes_although_its_own_were_not_read() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let client = tokio::spawn(async move {
            let mut client = TcpStream::connect(address).await.unwrap();
            client.write_all(&[1; 100_000]).await.unwrap();
            let mut read = Vec::new();
            client.read_to_end(&mut read).await.unwrap();
            read
        });
        let (socket, _) = listener.accept().await.unwrap();
        socket.readable().await.unwrap();
        close(&socket, b"bye").await;
        assert_eq!(client.await.unwrap(), b"bye");
    }
}
