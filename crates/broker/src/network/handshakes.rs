//! Counts and limits the connections whose clients have not authenticated yet, so that they leave room for the others.
//!
//! A client authenticates within milliseconds. At their limit a new connection therefore takes the place of the one that
//! has waited longest, among those of the address that has the most. So a flood from one address only ends its own
//! handshakes. They also make room when all connections together are at a limit.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex};

use tokio::time::{Duration, Instant};

use crate::config::BrokerConfig;
use crate::lock::lock;
use crate::network::connection_handle::{ConnectionHandle, Eviction};
use crate::network::connection_slots::Full;
use crate::telemetry::{LimitUsage, ListenerMetrics};

/// How long a connection may authenticate while others wait for its slot. Without it, the clients of a broker at its
/// limit could keep each other from getting in.
const UNDISTURBED: Duration = Duration::from_secs(1);

/// The connections that are authenticating, by TLS or SASL.
#[derive(Debug)]
pub struct Handshakes {
    max: usize,
    open: Mutex<Open>,
}

#[derive(Debug, Default)]
struct Open {
    next_id: u64,
    /// In the order in which they began.
    connections: BTreeMap<u64, Authenticating>,
    /// Their number for each address.
    per_ip: HashMap<IpAddr, usize>,
}

impl Open {
    fn remove(&mut self, id: u64) -> Option<Authenticating> {
        let removed = self.connections.remove(&id)?;
        if let Some(count) = self.per_ip.get_mut(&removed.ip) {
            *count -= 1;
            if *count == 0 {
                self.per_ip.remove(&removed.ip);
            }
        }
        Some(removed)
    }

    /// The oldest connection of the addresses that have the most.
    fn most_dispensable(&self) -> Option<u64> {
        let most = self.per_ip.values().max();
        let mut connections = self.connections.iter();
        let oldest = connections.find(|(_, one)| self.per_ip.get(&one.ip) == most);
        oldest.map(|(id, _)| *id)
    }
}

#[derive(Debug)]
struct Authenticating {
    ip: IpAddr,
    listener: Arc<str>,
    since: Instant,
    connection: Arc<ConnectionHandle>,
}

impl Handshakes {
    /// At most `ottla.handshake.max.connections`, and half of `max.connections`.
    pub fn new(config: &BrokerConfig) -> Arc<Self> {
        let configured = config.ottla.ottla_handshake_max_connections;
        let max = configured.min(config.network.max_connections / 2).max(1);
        Arc::new(Self {
            max: usize::try_from(max).unwrap_or(1),
            open: Mutex::default(),
        })
    }

    /// The connections that are authenticating, and their limit.
    pub(super) fn usage(&self) -> LimitUsage {
        LimitUsage {
            used: lock(&self.open).connections.len(),
            capacity: self.max,
        }
    }

    /// Count a connection of `listener` whose address is not known, until the result is dropped.
    pub fn begin(
        self: &Arc<Self>,
        listener: &Arc<str>,
        connection: &Arc<ConnectionHandle>,
        metrics: &Arc<ListenerMetrics>,
    ) -> Handshake {
        self.begin_from(Ipv4Addr::UNSPECIFIED.into(), listener, connection, metrics)
    }

    /// Count a connection from `ip` on `listener` until the result is dropped.
    pub(super) fn begin_from(
        self: &Arc<Self>,
        ip: IpAddr,
        listener: &Arc<str>,
        connection: &Arc<ConnectionHandle>,
        metrics: &Arc<ListenerMetrics>,
    ) -> Handshake {
        let (mut open, ip) = (lock(&self.open), ip.to_canonical());
        if open.connections.len() >= self.max
            && let Some(id) = open.most_dispensable()
            && let Some(oldest) = open.remove(id)
        {
            oldest.connection.evict(Eviction::NotAuthenticated);
        }
        let id = open.next_id;
        open.next_id += 1;
        *open.per_ip.entry(ip).or_default() += 1;
        let authenticating = Authenticating {
            ip,
            listener: Arc::clone(listener),
            since: Instant::now(),
            connection: Arc::clone(connection),
        };
        open.connections.insert(id, authenticating);
        metrics.authentication_begun();
        Handshake {
            of: Arc::clone(self),
            id,
            metrics: Arc::clone(metrics),
        }
    }

    /// Close the connection that has waited longest, to let in one that `limit` keeps waiting on `listener`.
    pub fn make_room(&self, limit: Full, listener: &str, now: Instant) {
        let mut open = lock(&self.open);
        let has_its_slot =
            |one: &Authenticating| limit == Full::Broker || &*one.listener == listener;
        let mut connections = open.connections.iter();
        let oldest = connections.find(|(_, one)| has_its_slot(one));
        let oldest = oldest.filter(|(_, one)| now >= one.since + UNDISTURBED);
        if let Some(id) = oldest.map(|(id, _)| *id)
            && let Some(oldest) = open.remove(id)
        {
            oldest.connection.evict(Eviction::NotAuthenticated);
        }
    }
}

/// A connection that is authenticating.
#[derive(Debug)]
pub struct Handshake {
    of: Arc<Handshakes>,
    id: u64,
    metrics: Arc<ListenerMetrics>,
}

impl Drop for Handshake {
    fn drop(&mut self) {
        lock(&self.of.open).remove(self.id);
        self.metrics.authentication_ended();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn begin(handshakes: &Arc<Handshakes>, listener: &str) -> (Arc<ConnectionHandle>, Handshake) {
        let connection = Arc::new(ConnectionHandle::new(Instant::now()));
        let handshake = handshakes.begin(&listener.into(), &connection, &Arc::default());
        (connection, handshake)
    }

    #[test]
    fn at_the_limit_the_oldest_handshake_ends() {
        let config = [
            ("ottla.handshake.max.connections", "9"),
            ("max.connections", "5"),
        ];
        let handshakes = Handshakes::new(&BrokerConfig::with_overrides(config).unwrap());
        let (first, of_first) = begin(&handshakes, "A");
        let (second, of_second) = begin(&handshakes, "A");
        drop(of_second);
        let rest = [(); 3].map(|()| begin(&handshakes, "A"));
        drop(of_first);
        let evicted = rest.map(|(connection, _)| connection.is_evicted());
        assert_eq!(evicted, [true, false, false]);
        assert_eq!([first.is_evicted(), second.is_evicted()], [true, false]);
    }

    #[test]
    fn a_flood_from_one_address_ends_only_its_own_handshakes() {
        let config = BrokerConfig::with_overrides([("ottla.handshake.max.connections", "4")]);
        let handshakes = Handshakes::new(&config.unwrap());
        let connection = Arc::new(ConnectionHandle::new(Instant::now()));
        let operator = "10.0.0.1".parse().unwrap();
        let _operator = handshakes.begin_from(operator, &"A".into(), &connection, &Arc::default());
        let flood = [(); 50].map(|()| begin(&handshakes, "A"));
        assert!(!connection.is_evicted());
        assert_eq!(flood.iter().filter(|(one, _)| !one.is_evicted()).count(), 3);
        drop(flood);
        assert_eq!(
            (handshakes.usage().used, lock(&handshakes.open).per_ip.len()),
            (1, 1)
        );
    }

    #[test]
    fn old_handshakes_make_room_where_that_helps() {
        let handshakes = Handshakes::new(&BrokerConfig::default());
        let open = ["A", "B", "B"].map(|listener| begin(&handshakes, listener));
        let evicted = || {
            open.each_ref()
                .map(|(connection, _)| connection.is_evicted())
        };
        let now = Instant::now();
        handshakes.make_room(Full::Broker, "B", now);
        assert_eq!(evicted(), [false; 3]);
        let later = now + UNDISTURBED;
        handshakes.make_room(Full::Listener, "B", later);
        assert_eq!(evicted(), [false, true, false]);
        handshakes.make_room(Full::Broker, "B", later);
        assert_eq!(evicted(), [true, true, false]);
    }
}
