//! Connections by listener, and record bytes by the method with which they were sent.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ottla_storage::lock::lock;

use super::catalogue::Name;
use super::client_software::ClientSoftware;
use super::page::Page;
use super::rate::Rates;
use super::refused_clients::RefusedClients;
use super::striped::Counter;

/// Kafka labels connections with their network thread. Ottla has none, so the label is constant.
const PROCESSOR: &str = "0";

/// The counters of a listener.
#[derive(Debug, Default)]
pub struct ListenerMetrics {
    opened: AtomicU64,
    closed: AtomicU64,
    refused: AtomicU64,
    idle_closed: AtomicU64,
    /// Successful and failed authentications, then re-authentications.
    authentications: [AtomicU64; 4],
    expired_closed: AtomicU64,
    authenticating: AtomicU64,
    rates: Rates<2>,
    /// Open connections by client library.
    pub software: Arc<ClientSoftware>,
    /// Clients whose connection the broker closed.
    pub refused_clients: RefusedClients,
}

impl ListenerMetrics {
    /// Call when a connection has been accepted.
    pub fn connection_opened(&self) {
        self.opened.fetch_add(1, Ordering::Relaxed);
    }

    /// Call when an accepted connection is closed, by either side.
    pub fn connection_closed(&self) {
        self.closed.fetch_add(1, Ordering::Relaxed);
    }

    /// Call when a connection is rejected because of a limit. It counts as neither accepted nor closed.
    pub fn connection_refused(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Call when a connection is closed because of connections.max.idle.ms.
    pub fn idle_connection_closed(&self) {
        self.idle_closed.fetch_add(1, Ordering::Relaxed);
    }

    /// Call when a client begins to authenticate, by TLS or SASL.
    pub fn authentication_begun(&self) {
        self.authenticating.fetch_add(1, Ordering::Relaxed);
    }

    /// Call when it has authenticated, or its connection is closed before.
    pub fn authentication_ended(&self) {
        self.authenticating.fetch_sub(1, Ordering::Relaxed);
    }

    /// Call when a client has authenticated, for the first time on its connection or again, or failed to.
    pub fn authenticated(&self, is_successful: bool, is_first: bool) {
        let index = usize::from(!is_successful) + if is_first { 0 } else { 2 };
        self.authentications[index].fetch_add(1, Ordering::Relaxed);
    }

    /// Call when a connection is closed because its client did not re-authenticate in time.
    pub fn expired_connection_closed(&self) {
        self.expired_closed.fetch_add(1, Ordering::Relaxed);
    }

    /// The number of open connections.
    pub fn open(&self) -> u64 {
        self.opened
            .load(Ordering::Relaxed)
            .saturating_sub(self.closed.load(Ordering::Relaxed))
    }

    fn collect(&self, listener: &str, page: &mut Page) {
        let labels = [listener, PROCESSOR];
        let (opened, closed) = (
            self.opened.load(Ordering::Relaxed),
            self.closed.load(Ordering::Relaxed),
        );
        page.integer(
            Name::ConnectionCount,
            &labels,
            opened.saturating_sub(closed),
        );
        page.integer(Name::ConnectionsCreated, &labels, opened);
        page.integer(Name::ConnectionsClosed, &labels, closed);
        let authentications = [
            Name::SuccessfulAuthentications,
            Name::FailedAuthentications,
            Name::SuccessfulReauthentications,
            Name::FailedReauthentications,
        ];
        for (name, count) in authentications.into_iter().zip(&self.authentications) {
            page.integer(name, &labels, count.load(Ordering::Relaxed));
        }
        page.integer(
            Name::ExpiredConnections,
            &labels,
            self.expired_closed.load(Ordering::Relaxed),
        );
        page.integer(
            Name::ConnectionsAuthenticating,
            &[listener],
            self.authenticating.load(Ordering::Relaxed),
        );
        page.integer(Name::AcceptorBlocked, &[listener], 0);
        page.integer(
            Name::ConnectionsRefused,
            &[listener],
            self.refused.load(Ordering::Relaxed),
        );
        page.integer(
            Name::ConnectionsIdleClosed,
            &[listener],
            self.idle_closed.load(Ordering::Relaxed),
        );
        let [created, ended] = self.rates.per_second(page.monotonic, [opened, closed]);
        page.float(Name::ConnectionCreationRate, &labels, created);
        page.float(Name::ConnectionCloseRate, &labels, ended);
        self.software.collect(listener, PROCESSOR, page);
        self.refused_clients.collect(listener, page);
    }
}

/// The counters of all listeners.
#[derive(Debug, Default)]
pub struct NetworkMetrics {
    listeners: Mutex<BTreeMap<String, Arc<ListenerMetrics>>>,
    /// Without TLS, and with TLS by the kernel.
    sendfile_bytes: [Counter; 2],
    copied_bytes: Counter,
    cold_reads: AtomicU64,
    hit_bytes: Counter,
    miss_bytes: Counter,
}

impl NetworkMetrics {
    /// The counters of a listener. Callers keep them rather than looking them up each time.
    pub fn listener(&self, name: &str) -> Arc<ListenerMetrics> {
        let mut listeners = lock(&self.listeners);
        Arc::clone(listeners.entry(name.to_owned()).or_default())
    }

    /// The counters of all listeners, with their names.
    pub fn listeners(&self) -> Vec<(String, Arc<ListenerMetrics>)> {
        let listeners = lock(&self.listeners);
        let listeners = listeners.iter();
        listeners
            .map(|(name, metrics)| (name.clone(), Arc::clone(metrics)))
            .collect()
    }

    /// Counts record bytes that were sent with sendfile. With `is_tls`, the kernel encrypted them.
    pub fn bytes_sent_by_sendfile(&self, is_tls: bool, bytes: u64) {
        self.sendfile_bytes[usize::from(is_tls)].add(bytes);
    }

    /// Counts record bytes that were sent through a buffer.
    pub fn bytes_sent_by_copy(&self, bytes: u64) {
        self.copied_bytes.add(bytes);
    }

    /// Counts a read of records that were not in the page cache.
    pub fn cold_read(&self) {
        self.cold_reads.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts fetched record bytes that were in the page cache, and those that were read from disk.
    pub fn bytes_fetched(&self, hits: u64, misses: u64) {
        self.hit_bytes.add(hits);
        self.miss_bytes.add(misses);
    }

    pub(super) fn collect(&self, page: &mut Page) {
        // Cloned, so that new connections do not have to wait for the lock.
        let listeners = lock(&self.listeners).clone();
        for (name, metrics) in &listeners {
            metrics.collect(name, page);
        }
        for (is_tls, bytes) in ["false", "true"].iter().zip(&self.sendfile_bytes) {
            page.integer(Name::SendfileBytes, &[is_tls], bytes.get());
        }
        page.integer(Name::CopiedBytes, &[], self.copied_bytes.get());
        page.integer(
            Name::ColdReads,
            &[],
            self.cold_reads.load(Ordering::Relaxed),
        );
        for (name, bytes) in [
            (Name::PageCacheHitBytes, &self.hit_bytes),
            (Name::PageCacheMissBytes, &self.miss_bytes),
        ] {
            page.integer(name, &[], bytes.get());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_protocol::ids::Timestamp;
    use std::time::Duration;

    #[test]
    fn connections_are_counted_with_rates() {
        let network = NetworkMetrics::default();
        let listener = network.listener("PLAINTEXT");
        let at = |seconds| {
            let mut page = Page::new(Duration::from_secs(seconds), Timestamp(0), true);
            network.collect(&mut page);
            page.finish()
        };
        (0..60).for_each(|_| listener.connection_opened());
        network.listener("PLAINTEXT").connection_closed();
        let labels = "{listener=\"PLAINTEXT\",networkProcessor=\"0\"}";
        let text = at(30);
        assert!(
            text.contains(&format!("connection_count{labels} 59")),
            "{text}"
        );
        assert!(
            text.contains(&format!("connection_creation_rate{labels} 2\n")),
            "{text}"
        );
        assert!(at(60).contains(&format!("connection_creation_rate{labels} 1\n")));
        assert!(at(90).contains(&format!("connection_creation_rate{labels} 0\n")));
        assert_eq!(listener.open(), 59);
    }
}
