//! Keeps other programs off the ports of nodes that do not run.

use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream};

use tokio::net::TcpSocket;

/// The voters have to know each other's ports before they start.
pub(super) fn free_addresses(count: u8) -> io::Result<Vec<String>> {
    let sockets = (0..count).map(|_| TcpListener::bind("127.0.0.1:0"));
    let sockets = sockets.collect::<io::Result<Vec<_>>>()?;
    sockets.iter().map(reserve).collect()
}

/// Leaves a closed connection on the port of `listener`. For a minute, the system then gives that port only to a process
/// that asks for it by its number, so no other program gets it before the node listens.
fn reserve(listener: &TcpListener) -> io::Result<String> {
    let address = listener.local_addr()?;
    let _client = TcpStream::connect(address)?;
    // The side that closes first stays in TIME_WAIT.
    drop(listener.accept()?);
    Ok(address.to_string())
}

/// Occupies an address for as long as the result lives. Connections to it are refused, as if nothing were there.
pub(super) fn occupy(address: SocketAddr) -> io::Result<TcpSocket> {
    let socket = match address {
        SocketAddr::V4(_) => TcpSocket::new_v4()?,
        SocketAddr::V6(_) => TcpSocket::new_v6()?,
    };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_the_voters_stay_reserved() {
        for address in free_addresses(3).unwrap() {
            let bind = |reuse| {
                let socket = TcpSocket::new_v4().unwrap();
                socket.set_reuseaddr(reuse).unwrap();
                socket.bind(address.parse().unwrap())
            };
            assert_eq!(bind(false).unwrap_err().kind(), io::ErrorKind::AddrInUse);
            bind(true).unwrap();
        }
    }
}
