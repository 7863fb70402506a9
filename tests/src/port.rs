//! Ports for nodes that have to know each other's addresses before they start.

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::sync::atomic::{AtomicU32, Ordering};

use tokio::net::TcpSocket;

/// The system gives none of these ports to a connection, so they stay free while a node is down.
const FIRST: u32 = 10_000;
const COUNT: u32 = 10_000;

/// A TCP port on loopback that no other test gets until this is dropped, not even in another process.
#[derive(Debug)]
pub struct Port {
    /// The address on loopback.
    pub address: SocketAddr,
    /// The UDP port of the same number serves as the lock. The system releases it even if the process is killed.
    _lock: UdpSocket,
}

impl Port {
    /// Take a free port.
    pub fn reserve() -> Self {
        // A port is used again as late as possible, because the peers of its last node may still connect to it.
        static TRIED: AtomicU32 = AtomicU32::new(0);
        let start = std::process::id() % 25 * (COUNT / 25);
        let next = |_| FIRST + (start + TRIED.fetch_add(1, Ordering::Relaxed)) % COUNT;
        let mut numbers = (0..COUNT).map(next);
        let found = numbers.find_map(|number| Self::try_reserve(number as u16));
        found.expect("a free port")
    }

    fn try_reserve(number: u16) -> Option<Self> {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, number));
        let lock = UdpSocket::bind(address).ok()?;
        // The probe does not listen: a child that another thread is starting may hold it for a moment longer.
        let probe = TcpSocket::new_v4().ok()?;
        probe.set_reuseaddr(true).ok()?;
        probe.bind(address).ok()?;
        Some(Self {
            address,
            _lock: lock,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::Port;

    #[test]
    fn a_port_is_refused_while_it_is_reserved_or_has_a_listener() {
        let port = Port::reserve();
        let address = port.address;
        assert!(Port::try_reserve(address.port()).is_none());
        let _listener = TcpListener::bind(address).expect("its node can listen");
        drop(port);
        assert!(Port::try_reserve(address.port()).is_none());
    }
}
