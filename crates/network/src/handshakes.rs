//! Counts and limits the connections whose clients have not authenticated yet, so that they leave room for the others.
//!
//! At the limit a listener stops accepting, and new clients wait in its backlog. Idle or slow connections could keep them
//! there for good, so the pause lasts only while logins succeed. Otherwise it is a *flood*, and for a while each new
//! connection takes the place of the oldest one of the address that has the most. So a flood from one address only ends
//! its own handshakes. They also make room when all connections together are at a limit.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex};

use ottla_config::BrokerConfig;
use ottla_node::connection_handle::{ConnectionHandle, Eviction};
use ottla_storage::lock::lock;
use ottla_telemetry::{LimitUsage, ListenerMetrics};
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, timeout_at};

use crate::connection_slots::Full;

/// How long a connection may authenticate while others wait for its slot. Without it, the clients of a broker at its
/// limit could keep each other from getting in.
const UNDISTURBED: Duration = Duration::from_secs(1);
/// How long a paused listener is observed to tell a storm of logins from a flood.
const TRIAL: Duration = Duration::from_secs(5);
/// How long no listener pauses after a flood was detected.
const FLOOD: Duration = Duration::from_secs(60);
/// From this many handshakes on, a listener lets them run after every [`ACCEPTS_AT_ONCE`] connections. If CPU is short, new
/// clients then wait in the backlog, where they delay neither the logins in progress nor the requests of other clients.
const BUSY: usize = 64;
const ACCEPTS_AT_ONCE: u64 = 4;

/// The connections that are authenticating, by TLS or SASL.
#[derive(Debug)]
pub struct Handshakes {
    max: usize,
    open: Mutex<Open>,
    ended: Notify,
}

#[derive(Debug, Default)]
struct Open {
    next_id: u64,
    /// In the order in which they began.
    connections: BTreeMap<u64, Authenticating>,
    /// Their number for each address.
    per_ip: HashMap<IpAddr, usize>,
    per_listener: HashMap<Arc<str>, usize>,
    trial: Option<Trial>,
    flood_until: Option<Instant>,
}

/// The handshakes that have ended since a pause began.
#[derive(Clone, Copy, Debug)]
struct Trial {
    end: Instant,
    logins: usize,
    /// The total time for which those without a login held their places.
    wasted: Duration,
}

impl Trial {
    /// Whether few have logged in, or others have held three quarters of the `max` places. On a busy broker, enough
    /// logins get through between idle connections while the backlog still grows.
    fn is_flood(&self, max: usize) -> bool {
        let wasted_places = self.wasted.as_millis() / TRIAL.as_millis();
        self.logins < max.div_ceil(4) || wasted_places >= (max - max / 4) as u128
    }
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
        if let Some(count) = self.per_listener.get_mut(&removed.listener) {
            *count -= 1;
        }
        Some(removed)
    }

    fn is_flooded(&self, now: Instant) -> bool {
        self.flood_until.is_some_and(|until| now < until)
    }

    /// Until when `listener` pauses, unless a handshake ends before. It leaves a tenth of `max` to the other listeners.
    fn pause(&mut self, listener: &str, max: usize, now: Instant) -> Option<Instant> {
        let own = self.per_listener.get(listener).copied().unwrap_or(0);
        let has_room = self.connections.len() < max && own < max - max / 10;
        // A flood leaves no place free, which must not pause the listener of the other nodes.
        if has_room || own < max / 10 || self.is_flooded(now) {
            return None;
        }
        match self.trial {
            Some(trial) if now < trial.end => Some(trial.end),
            // A trial that ended long ago says nothing about these connections.
            Some(trial) if now < trial.end + TRIAL && trial.is_flood(max) => {
                ottla_runtime::warn!(
                    listener,
                    logins = trial.logins,
                    "ottla.handshake.max.connections is used up by connections that do not log in: new connections replace them"
                );
                self.flood_until = Some(now + FLOOD);
                None
            }
            _ => {
                let trial = Trial {
                    end: now + TRIAL,
                    logins: 0,
                    wasted: Duration::ZERO,
                };
                Some(self.trial.insert(trial).end)
            }
        }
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
            ended: Notify::new(),
        })
    }

    /// The connections that are authenticating, and their limit.
    pub(super) fn usage(&self) -> LimitUsage {
        LimitUsage {
            used: lock(&self.open).connections.len(),
            capacity: self.max,
        }
    }

    /// Wait until `listener` may begin another handshake, and count it as [`Self::begin`] does.
    pub(super) async fn admit(
        self: &Arc<Self>,
        ip: IpAddr,
        listener: &Arc<str>,
        connection: &Arc<ConnectionHandle>,
        metrics: &Arc<ListenerMetrics>,
    ) -> Handshake {
        if self.must_yield() {
            tokio::task::yield_now().await;
        }
        loop {
            let mut ended = pin!(self.ended.notified());
            ended.as_mut().enable();
            let until = {
                let mut open = lock(&self.open);
                match open.pause(listener, self.max, Instant::now()) {
                    Some(until) => until,
                    None => return self.insert(&mut open, ip, listener, connection, metrics),
                }
            };
            drop(timeout_at(until, ended).await);
        }
    }

    fn must_yield(&self) -> bool {
        let open = lock(&self.open);
        open.connections.len() >= BUSY
            && open.next_id.is_multiple_of(ACCEPTS_AT_ONCE)
            && !open.is_flooded(Instant::now())
    }

    /// Count a connection from `ip` on `listener` until the result is dropped. At the limit it replaces another one.
    pub(super) fn begin(
        self: &Arc<Self>,
        ip: IpAddr,
        listener: &Arc<str>,
        connection: &Arc<ConnectionHandle>,
        metrics: &Arc<ListenerMetrics>,
    ) -> Handshake {
        self.insert(&mut lock(&self.open), ip, listener, connection, metrics)
    }

    fn insert(
        self: &Arc<Self>,
        open: &mut Open,
        ip: IpAddr,
        listener: &Arc<str>,
        connection: &Arc<ConnectionHandle>,
        metrics: &Arc<ListenerMetrics>,
    ) -> Handshake {
        let ip = ip.to_canonical();
        if open.connections.len() >= self.max
            && let Some(id) = open.most_dispensable()
            && let Some(oldest) = open.remove(id)
        {
            oldest.connection.evict(Eviction::NotAuthenticated);
        }
        let id = open.next_id;
        open.next_id += 1;
        *open.per_ip.entry(ip).or_default() += 1;
        *open.per_listener.entry(Arc::clone(listener)).or_default() += 1;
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
    pub(crate) fn make_room(&self, limit: Full, listener: &str, now: Instant) {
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

impl Handshake {
    /// The client has authenticated.
    pub(super) fn succeeded(self) {
        let mut open = lock(&self.of.open);
        open.remove(self.id);
        if let Some(trial) = &mut open.trial {
            trial.logins += 1;
        }
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        let mut open = lock(&self.of.open);
        if let Some(failed) = open.remove(self.id)
            && let Some(trial) = &mut open.trial
        {
            trial.wasted += failed.since.elapsed();
        }
        drop(open);
        self.of.ended.notify_waiters();
        self.metrics.authentication_ended();
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn begin(handshakes: &Arc<Handshakes>, listener: &str) -> (Arc<ConnectionHandle>, Handshake) {
        let connection = Arc::new(ConnectionHandle::new(Instant::now()));
        let handshake = handshakes.begin(
            Ipv4Addr::UNSPECIFIED.into(),
            &listener.into(),
            &connection,
            &Arc::default(),
        );
        (connection, handshake)
    }

    fn limited_to(max: &str) -> Arc<Handshakes> {
        let config = BrokerConfig::with_overrides([("ottla.handshake.max.connections", max)]);
        Handshakes::new(&config.unwrap())
    }

    /// Admits `clients` one after the other, each of which holds its place for `held`. Returns how many were closed.
    async fn serve(
        handshakes: &Arc<Handshakes>,
        listener: &str,
        clients: usize,
        held: Duration,
        logs_in: bool,
    ) -> usize {
        let mut connections = Vec::new();
        for _ in 0..clients {
            let connection = Arc::new(ConnectionHandle::new(Instant::now()));
            let ip = Ipv4Addr::LOCALHOST.into();
            let handshake = handshakes
                .admit(ip, &listener.into(), &connection, &Arc::default())
                .await;
            connections.push(connection);
            tokio::spawn(async move {
                tokio::time::sleep(held).await;
                if logs_in {
                    handshake.succeeded();
                }
            });
            assert!(handshakes.usage().used <= handshakes.max);
        }
        connections.iter().filter(|it| it.is_evicted()).count()
    }

    #[tokio::test(start_paused = true)]
    async fn a_storm_of_logins_closes_none_even_from_one_address() {
        for held in [Duration::from_millis(400), Duration::from_secs(4)] {
            assert_eq!(serve(&limited_to("100"), "A", 5000, held, true).await, 0);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn connections_that_do_not_log_in_pause_a_listener_only_once() {
        // Idle ones, and some that leave before the trial ends.
        for held in [Duration::from_secs(600), Duration::from_secs(2)] {
            let handshakes = limited_to("100");
            let start = Instant::now();
            assert!(serve(&handshakes, "A", 5000, held, false).await > 4000);
            assert_eq!(start.elapsed(), TRIAL);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn listeners_pause_again_after_a_flood() {
        let handshakes = limited_to("100");
        serve(&handshakes, "A", 200, 2 * TRIAL, false).await;
        tokio::time::sleep(FLOOD).await;
        assert_eq!(serve(&handshakes, "A", 1000, UNDISTURBED, true).await, 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_paused_listener_leaves_room_for_the_others() {
        let handshakes = limited_to("100");
        let start = Instant::now();
        let flood = serve(&handshakes, "A", 200, FLOOD, false);
        let replicas = async {
            tokio::time::sleep(UNDISTURBED).await;
            let closed = serve(&handshakes, "B", 10, UNDISTURBED, true).await;
            (closed, start.elapsed())
        };
        assert_eq!(tokio::join!(flood, replicas).1, (0, UNDISTURBED));
    }

    #[tokio::test(start_paused = true)]
    async fn another_listener_does_not_pause_after_a_flood_has_taken_all_places() {
        let handshakes = limited_to("100");
        serve(&handshakes, "A", 200, 2 * FLOOD, false).await;
        tokio::time::sleep(FLOOD).await;
        let start = Instant::now();
        let closed = serve(&handshakes, "B", 10, UNDISTURBED, true).await;
        assert_eq!((closed, start.elapsed()), (0, Duration::ZERO));
    }

    #[tokio::test(start_paused = true)]
    async fn logins_between_idle_connections_do_not_prolong_the_pause() {
        let handshakes = limited_to("100");
        let start = Instant::now();
        let mut longest_wait = Duration::ZERO;
        for arrival in (0..3000).map(|number| start + number * Duration::from_millis(80)) {
            tokio::time::sleep_until(arrival).await;
            serve(&handshakes, "A", 1, 2 * TRIAL, false).await;
            serve(&handshakes, "A", 1, Duration::from_millis(10), true).await;
            longest_wait = longest_wait.max(arrival.elapsed());
        }
        assert!(longest_wait <= TRIAL, "{longest_wait:?}");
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
        let _operator = handshakes.begin(operator, &"A".into(), &connection, &Arc::default());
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
