//! Limits the number of connections: in total, per listener, and per IP address (`ConnectionQuotas`, KIP-402).
//!
//! When the broker or a listener is at its limit, a new connection waits until another one closes. The inter-broker
//! listener never waits for the broker-wide limit: a new connection on it closes the least recently used connection of
//! another listener. Connections from an IP address that is at its limit are refused.

use std::collections::HashMap;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};

use ottla_config::dynamic::Layers;
use ottla_config::{BrokerConfig, ConnectionLimits};
use ottla_metadata::delta::MetadataDelta;
use ottla_metadata::image::{ConfigResource, MetadataImage};
use ottla_metadata::metadata_publisher::MetadataPublisher;
use ottla_node::connection_handle::{ConnectionHandle, Eviction};
use ottla_partition::quota::rate::Windows;
use ottla_runtime::computation::relay::Relay;
use ottla_telemetry::LimitUsage;
use tokio::sync::Notify;
use tokio::time::{Duration, Instant, timeout};

use crate::connection_rate::ConnectionRates;
use crate::revocations::Revocations;
use crate::socket_memory::SocketMemory;

/// A connection that waits for a slot asks again after this time, because unauthenticated ones then make room for it.
const RETRY_AFTER: Duration = Duration::from_millis(500);

/// A limit that keeps a new connection waiting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Full {
    /// That of the broker.
    Broker,
    /// That of the listener.
    Listener,
}

/// Counts connections and enforces their limits.
#[derive(Debug)]
pub struct ConnectionSlots {
    config: Arc<BrokerConfig>,
    counts: Mutex<Counts>,
    /// Notified when a connection has closed or the limits have changed.
    changed: Notify,
    started: Instant,
    relay: OnceLock<Arc<Relay>>,
    /// What the sockets of the connections share.
    pub(super) socket_memory: SocketMemory,
    pub(super) revocations: Revocations,
}

#[derive(Debug, Default)]
struct Counts {
    limits: ConnectionLimits,
    rates: ConnectionRates,
    next_id: u64,
    open: HashMap<u64, Open>,
    per_ip: HashMap<IpAddr, usize>,
    per_listener: HashMap<Arc<str>, usize>,
}

#[derive(Debug)]
struct Open {
    listener: Arc<str>,
    ip: IpAddr,
    handle: Arc<ConnectionHandle>,
}

/// The IP address is at its connection limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{ip} already has {limit} connections (max.connections.per.ip)")]
pub struct TooManyConnections {
    ip: IpAddr,
    limit: usize,
}

/// The result of admitting a new connection.
#[derive(Debug, PartialEq, Eq)]
enum Admission {
    Taken(u64),
    Full(Full),
}

impl ConnectionSlots {
    /// Use the limits of `config` until dynamic configuration changes them.
    pub fn new(config: &Arc<BrokerConfig>) -> Self {
        let counts = Counts {
            limits: ConnectionLimits::new(&Layers::from_config(config)),
            ..Counts::default()
        };
        Self {
            config: Arc::clone(config),
            counts: Mutex::new(counts),
            changed: Notify::new(),
            relay: OnceLock::new(),
            socket_memory: SocketMemory::new(config),
            revocations: Revocations::default(),
            started: Instant::now(),
        }
    }

    /// Count a new connection on `listener`, and return how long it must wait because they come too fast.
    pub fn throttle(&self, listener: &str) -> Duration {
        let quotas = &self.config.quotas;
        let windows = Windows::new(quotas.quota_window_num, quotas.quota_window_size_seconds);
        let now_ms = i64::try_from(self.started.elapsed().as_millis()).unwrap_or(i64::MAX);
        let Counts { limits, rates, .. } = &mut *self.lock();
        rates.record(limits, &windows, listener, now_ms)
    }

    /// Return a slot for a connection from `ip` on `listener`. Calls `when_full` and waits while there is none.
    ///
    /// # Errors
    /// Fails immediately when the IP address is at its connection limit.
    pub async fn take(
        self: &Arc<Self>,
        listener: &Arc<str>,
        ip: IpAddr,
        handle: &Arc<ConnectionHandle>,
        when_full: impl Fn(Full),
    ) -> Result<Slot, TooManyConnections> {
        loop {
            let mut changed = pin!(self.changed.notified());
            changed.as_mut().enable();
            let admission = self.lock().admit(listener, ip, handle)?;
            match admission {
                Admission::Taken(id) => {
                    let slots = Arc::clone(self);
                    return Ok(Slot { slots, id });
                }
                Admission::Full(limit) => {
                    when_full(limit);
                    drop(timeout(RETRY_AFTER, changed).await);
                }
            }
        }
    }

    /// The open connections: their listener, the client's address, and the handle. In no particular order.
    pub fn connections(&self) -> Vec<(Arc<str>, IpAddr, Arc<ConnectionHandle>)> {
        let counts = self.lock();
        let open = counts.open.values();
        open.map(|open| {
            (
                Arc::clone(&open.listener),
                open.ip,
                Arc::clone(&open.handle),
            )
        })
        .collect()
    }

    /// Have all connections check whether they should end.
    pub(crate) fn wake_all(&self) {
        let counts = self.lock();
        counts.open.values().for_each(|open| open.handle.wake());
    }

    /// End all connections for their clients now.
    pub fn cut_all(&self) {
        let counts = self.lock();
        counts.open.values().for_each(|open| open.handle.cut());
    }

    /// What wakes the connections for other threads. `None` if there are no descriptors for it yet.
    pub(super) fn relay(&self) -> Option<Arc<Relay>> {
        if self.relay.get().is_none() {
            let started = Relay::start().ok()?;
            self.relay.get_or_init(|| started);
        }
        self.relay.get().cloned()
    }

    /// Number of open connections.
    pub fn taken(&self) -> usize {
        self.lock().open.len()
    }

    /// The open connections and their limit: that of the broker, or that of a listener if it is closer to it.
    pub(super) fn usage(&self) -> LimitUsage {
        let counts = self.lock();
        let of_listeners = counts.per_listener.iter();
        let of_listeners =
            of_listeners.map(|(name, used)| (*used, counts.limits.for_listener(name)));
        let all = (counts.open.len(), counts.limits.max);
        let share = |(used, capacity): (usize, usize)| used as f64 / capacity.max(1) as f64;
        let (used, capacity) =
            of_listeners.fold(all, |fullest, one| match share(one) > share(fullest) {
                true => one,
                false => fullest,
            });
        LimitUsage { used, capacity }
    }

    /// When descriptors are short, a new connection on the inter-broker listener takes the place of the least recently used
    /// one of another listener, as it does at `max.connections`. Returns whether one is closed for it.
    pub(super) fn make_room_for(&self, listener: &Arc<str>) -> bool {
        let counts = self.lock();
        counts.limits.is_protected(listener) && counts.evict_from_others(listener)
    }

    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl MetadataPublisher for ConnectionSlots {
    fn publish(&self, delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        if delta.credentials_changed() {
            let open = || {
                self.connections()
                    .into_iter()
                    .map(|(.., handle)| handle)
                    .collect()
            };
            self.revocations.changed(image, open);
        }
        let node = self.config.node_id();
        let changed = delta.changed_configs();
        if [ConfigResource::broker(node), ConfigResource::all_brokers()]
            .iter()
            .any(|resource| changed.contains(resource))
        {
            self.lock().limits = ConnectionLimits::new(&image.configs.layers(&self.config, &()));
            self.changed.notify_waiters();
        }
    }
}

impl Counts {
    fn admit(
        &mut self,
        listener: &Arc<str>,
        ip: IpAddr,
        handle: &Arc<ConnectionHandle>,
    ) -> Result<Admission, TooManyConnections> {
        // A dual-stack listener reports IPv4 clients as IPv4-mapped addresses.
        let ip = ip.to_canonical();
        let from_ip = self.per_ip.get(&ip).copied().unwrap_or(0);
        let limit = self.limits.for_ip(ip);
        if from_ip >= limit {
            return Err(TooManyConnections { ip, limit });
        }
        let on_listener = self.per_listener.get(listener).copied().unwrap_or(0);
        if on_listener >= self.limits.for_listener(listener) {
            return Ok(Admission::Full(Full::Listener));
        }
        if self.open.len() >= self.limits.max {
            if !self.limits.is_protected(listener) {
                return Ok(Admission::Full(Full::Broker));
            }
            self.evict_from_others(listener);
        }
        let id = self.next_id;
        self.next_id += 1;
        self.per_ip.insert(ip, from_ip + 1);
        self.per_listener
            .insert(Arc::clone(listener), on_listener + 1);
        let open = Open {
            listener: Arc::clone(listener),
            ip,
            handle: Arc::clone(handle),
        };
        self.open.insert(id, open);
        Ok(Admission::Taken(id))
    }

    /// Returns false if the other listeners have no connection.
    fn evict_from_others(&self, listener: &Arc<str>) -> bool {
        let others = self.open.values().filter(|open| open.listener != *listener);
        let least_recent = others
            .map(|open| &open.handle)
            .filter(|handle| !handle.is_evicted())
            .min_by_key(|handle| handle.last_used());
        if let Some(handle) = least_recent {
            handle.evict(Eviction::LeastRecentlyUsed);
        }
        least_recent.is_some()
    }

    fn release(&mut self, id: u64) {
        let Some(open) = self.open.remove(&id) else {
            return;
        };
        if let Some(count) = self.per_listener.get_mut(&open.listener) {
            *count -= 1;
        }
        if let Some(count) = self.per_ip.get_mut(&open.ip) {
            *count -= 1;
            if *count == 0 {
                self.per_ip.remove(&open.ip);
            }
        }
    }
}

/// The slot of one connection; released on drop.
#[derive(Debug)]
pub struct Slot {
    slots: Arc<ConnectionSlots>,
    id: u64,
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.slots.lock().release(self.id);
        self.slots.changed.notify_waiters();
    }
}

#[cfg(test)]
mod tests;
