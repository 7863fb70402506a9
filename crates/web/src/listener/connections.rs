//! The open connections of an HTTP listener, and which of them gives way to a new one.
//!
//! A new connection never waits for a client to leave, because it may be a probe that restarts the broker if it gets no
//! answer. At the limit, the address with the most connections loses the one that it has not used for the longest time. So
//! a client that floods the listener only closes its own connections. Those that have logged in are spared while they are
//! at most half of the connections of their address.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};

use ottla_storage::lock::lock;
use ottla_telemetry::{Collect, LimitUsage, Page};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// Maximum number of connections for metrics, health checks and the status page.
pub(super) const MAX_CONNECTIONS: usize = 64;

/// The connections of a listener.
pub struct Connections {
    /// The least recently used one is the first.
    open: Mutex<Vec<Open>>,
    permits: Arc<Semaphore>,
    /// The name of the limit in the metrics, and the limit.
    name: &'static str,
    capacity: usize,
}

struct Open {
    ip: IpAddr,
    is_logged_in: bool,
    displaced: Arc<Notify>,
}

/// The place of one connection, which is free again when this is dropped.
pub struct Place {
    connections: Arc<Connections>,
    displaced: Arc<Notify>,
    _permit: OwnedSemaphorePermit,
}

impl Connections {
    pub fn new(name: &'static str, capacity: usize) -> Arc<Self> {
        Arc::new(Self {
            open: Mutex::default(),
            permits: Arc::new(Semaphore::new(capacity)),
            name,
            capacity,
        })
    }

    /// A place for a connection from `ip`. At the limit it waits until the connection that gives way is closed.
    pub(crate) async fn admit(self: &Arc<Self>, ip: IpAddr) -> Option<Place> {
        self.make_room();
        let permit = Arc::clone(&self.permits).acquire_owned().await.ok()?;
        let displaced = Arc::new(Notify::new());
        lock(&self.open).push(Open {
            ip: ip.to_canonical(),
            is_logged_in: false,
            displaced: Arc::clone(&displaced),
        });
        Some(Place {
            connections: Arc::clone(self),
            displaced,
            _permit: permit,
        })
    }

    fn make_room(&self) {
        let mut open = lock(&self.open);
        if open.len() >= self.capacity
            && let Some(index) = most_dispensable(&open)
        {
            open.remove(index).displaced.notify_one();
        }
    }
}

/// The index of the connection that gives way.
fn most_dispensable(open: &[Open]) -> Option<usize> {
    let of = |ip: IpAddr| open.iter().filter(move |one| one.ip == ip);
    // Of equal ones the last is chosen, so the order is reversed.
    let ip = open
        .iter()
        .rev()
        .map(|one| one.ip)
        .max_by_key(|ip| of(*ip).count())?;
    let spares_logins = 2 * of(ip).filter(|one| one.is_logged_in).count() <= of(ip).count();
    open.iter()
        .position(|one| one.ip == ip && !(spares_logins && one.is_logged_in))
}

impl Place {
    /// Notes a request, and whether it had the right password.
    pub fn used(&self, is_logged_in: bool) {
        let mut open = lock(&self.connections.open);
        if let Some(index) = open.iter().position(|one| self.is(one)) {
            let own = open.remove(index);
            open.push(Open {
                is_logged_in,
                ..own
            });
        }
    }

    /// Resolves when the connection has to be closed for a new one.
    pub(crate) async fn displaced(&self) {
        self.displaced.notified().await;
    }

    fn is(&self, open: &Open) -> bool {
        Arc::ptr_eq(&self.displaced, &open.displaced)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        lock(&self.connections.open).retain(|one| !self.is(one));
    }
}

impl Collect for Connections {
    fn collect(&self, page: &mut Page) {
        let (used, capacity) = (lock(&self.open).len(), self.capacity);
        LimitUsage { used, capacity }.write(self.name, page);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_with_the_most_connections_gives_way() {
        // Each letter is an address, in upper case if the connection has logged in.
        for (connections, expected) in [
            ("aaa", 0),
            ("abb", 1),
            ("abab", 0),
            ("aBbb", 2),
            ("aBBb", 1),
            ("Ab", 0),
        ] {
            let open = connections.bytes().map(|letter| Open {
                ip: [10, 0, 0, letter.to_ascii_lowercase()].into(),
                is_logged_in: letter.is_ascii_uppercase(),
                displaced: Arc::default(),
            });
            assert_eq!(
                most_dispensable(&open.collect::<Vec<_>>()),
                Some(expected),
                "{connections}"
            );
        }
    }
}
